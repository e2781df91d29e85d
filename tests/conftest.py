"""Fixtures shared by all tests, and the markers that decide where a test runs.

``make test`` runs the tests that are not marked ``slow``. It needs nothing but Python and must
finish within three minutes on two cores. A test is slow if

- it is marked ``slow``, because it takes more than about a second, or is one of many simulations
  of its kind and takes more than a quarter of one;
- it starts other programs, declared by ``needs("redis-cli")`` or by the fixture ``redis_server``;
- it is a case of a parametrized test marked ``sample(n)`` and not one of the n sampled cases.

A test gets the marker ``redis`` if it compares with Redis 8.8 through the fixture
``reference_server``, directly or through another fixture. That does not make it slow. It is skipped
unless that release is installed, which ``python -m compat.environments`` does.

``.ci/run`` adds the tests with the marker ``gate``: those that carry it, all that are marked
``redis``, and a fixed sample of each file's other slow tests. That sample leaves out the tests
marked ``long``, which take about half a minute or more. ``make test-long`` runs all slow tests.

A quick test that cannot run on every system is marked ``linux`` or ``unix``, with the reason.
"""

from __future__ import annotations

import contextlib
import gc
import importlib
import math
import os
import shutil
import signal
import sys
import zlib
from collections import defaultdict
from collections.abc import Generator, Iterator
from pathlib import Path

import pytest
from hypothesis import settings

from compat import environments
from pyredis.base.system.usage import raise_descriptor_limit
from pyredis.lab.simulator import reduced_gc
from tests.support import (
    ROOT,
    DifferentialClient,
    EngineClient,
    PyredisProcess,
    RedisProcess,
    new_client,
)

GATE_ONE_IN = 10

# Test machines vary in speed and load, so no Hypothesis example fails for being slow.
settings.register_profile("patient", deadline=None)
settings.load_profile("patient")

# A shell's background job ignores SIGINT, and the programs that tests start would inherit that.
signal.signal(signal.SIGINT, signal.default_int_handler)


@pytest.hookimpl(wrapper=True)
def pytest_collection(session: pytest.Session) -> Generator[None, object, object]:
    """Pause the garbage collector, which would take a quarter of the time of collecting tests."""
    gc.disable()
    try:
        if getattr(session.config, "workerinput", {}).get("workerid") == "gw1":
            _import_backwards(session.config.args)
        return (yield)
    finally:
        gc.enable()


def _import_backwards(folders: list[str]) -> None:
    """Import the test modules in these folders, from the last to the first.

    Every worker collects all tests, and most of that time goes into rewriting their assertions. The
    result is cached, so two workers that start at opposite ends each do only half of it.
    """
    paths = [path for folder in folders for path in Path(folder).resolve().rglob("test_*.py")]
    for path in sorted(paths, reverse=True):
        with contextlib.suppress(Exception, pytest.skip.Exception):  # collection reports them
            importlib.import_module(".".join(path.relative_to(ROOT).with_suffix("").parts))


@pytest.hookimpl(wrapper=True)
def pytest_runtestloop() -> Generator[None, object, object]:
    """Keep the garbage collector from visiting the collected tests again and again."""
    gc.collect()
    with reduced_gc():
        return (yield)


@pytest.fixture(scope="module", autouse=True)
def _freeze_survivors() -> Iterator[None]:
    """Exempt what outlives a test module, such as imports and reports, from later collections."""
    yield
    gc.collect()
    gc.freeze()


@pytest.hookimpl(tryfirst=True)  # before -m deselects by marker
def pytest_collection_modifyitems(items: list[pytest.Function]) -> None:
    for item in items:
        if item.get_closest_marker("needs") or "redis_server" in item.fixturenames:
            item.add_marker("slow")
        if item.get_closest_marker("long"):
            item.add_marker("slow")
        if "reference_server" in item.fixturenames:
            item.add_marker("redis")
        if item.get_closest_marker("redis"):
            item.add_marker("gate")
    _mark_unsampled_cases(items)
    _mark_gate_sample(items)


def _mark_unsampled_cases(items: list[pytest.Function]) -> None:
    """Mark as slow all cases of a ``sample(n)`` test but n evenly spaced ones."""
    sampled: defaultdict[tuple[str, int], list[pytest.Function]] = defaultdict(list)
    for item in items:
        if sample := item.get_closest_marker("sample"):
            sampled[item.nodeid.partition("[")[0], sample.args[0]].append(item)
    for (_, size), cases in sampled.items():
        quick = {number * len(cases) // size for number in range(size)}
        for index, case in enumerate(cases):
            if index not in quick:
                case.add_marker("slow")


def _mark_gate_sample(items: list[pytest.Function]) -> None:
    """Mark one in ``GATE_ONE_IN`` of each file's other slow tests for the gate, and at least one.

    A checksum of the names chooses them, so that a new test displaces at most one other.
    """
    by_file: defaultdict[Path, list[pytest.Function]] = defaultdict(list)
    for item in items:
        markers = {marker.name for marker in item.iter_markers()}
        if "slow" in markers and markers.isdisjoint({"gate", "long"}):
            by_file[item.path].append(item)
    for tests in by_file.values():
        tests.sort(key=lambda test: zlib.crc32(test.name.encode()))
        for test in tests[: math.ceil(len(tests) / GATE_ONE_IN)]:
            test.add_marker("gate")


def _require(program: str) -> str:
    """Return the path of a program, or skip the test if it is not installed."""
    return shutil.which(program) or pytest.skip(f"{program} is not installed")


def pytest_configure() -> None:
    if sys.platform == "win32" and not sys.flags.utf8_mode:
        raise pytest.UsageError("On Windows, the tests need the environment variable PYTHONUTF8=1.")
    if sys.platform == "darwin":
        # The default folder is too deep for the path of a Unix socket, and the default limit low.
        os.environ.setdefault("PYTEST_DEBUG_TEMPROOT", "/tmp")
        raise_descriptor_limit(4096)


def pytest_runtest_setup(item: pytest.Item) -> None:
    for system, is_here in ("linux", sys.platform == "linux"), ("unix", sys.platform != "win32"):
        if not is_here and (only := item.get_closest_marker(system)):
            pytest.skip(f"needs {system.title()}: {only.args[0]}")
    for marker in item.iter_markers("needs"):
        for program in marker.args:
            _require(program)


@pytest.fixture
def client() -> EngineClient:
    """A client of a fresh engine."""
    return new_client()


@pytest.fixture(scope="session")
def redis_server() -> str:
    """The path of the system's redis-server, for files and replication.

    Every fixture that starts it must depend on this one.
    """
    return _require("redis-server")


@pytest.fixture(scope="session")
def system_redis(redis_server: str) -> Iterator[RedisProcess]:
    """A process of the system's redis-server, shared by the whole run."""
    server = RedisProcess()
    yield server
    server.close()


@pytest.fixture(scope="session")
def reference_server() -> str:
    """The path of the release of redis-server with which replies are compared."""
    reason = f"needs Redis {environments.REFERENCE}; python -m compat.environments installs it"
    return environments.installed_reference() or pytest.skip(reason)


@pytest.fixture(scope="module")
def real_redis(reference_server: str) -> Iterator[RedisProcess]:
    """A process of the reference. Each module has its own, so that no setting outlasts it."""
    server = RedisProcess(program=reference_server)
    yield server
    server.close()


@pytest.fixture
def both(real_redis: RedisProcess) -> Iterator[DifferentialClient]:
    """Connections to redis-server and to a fresh engine, both with empty databases."""
    real = real_redis.client()
    # The server may not have noticed yet that the previous test's clients have disconnected.
    for kind in ("normal", "pubsub"):
        real("CLIENT", "KILL", "TYPE", kind)
    real("FLUSHALL")
    real("CONFIG", "RESETSTAT")
    yield DifferentialClient(real, new_client())
    real.close()


@pytest.fixture(scope="session")
def samples() -> Path:
    """The folder of outside samples. A test must fail if its file is missing from that folder."""
    folder = os.environ.get("PYREDIS_SAMPLES")
    if not folder:
        pytest.skip("PYREDIS_SAMPLES is not set; compat/README.md describes that folder")
    return ROOT / folder


@pytest.fixture
def node() -> Iterator[PyredisProcess]:
    """A pyredis-server process with default settings."""
    server = PyredisProcess("--save", "")
    yield server
    server.close()
