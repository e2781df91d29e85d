"""Fixtures shared by all tests, and the checks of what a test needs from its system."""

from tests.requirements import exit_unless_installed

exit_unless_installed()  # The imports below need the packages.
# ruff: noqa: E402

import os
import shutil
import signal
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import NoReturn

import pytest
from hypothesis import settings

from compat import environments
from pyredis.base.system.usage import raise_descriptor_limit
from pyredis.tools.checkout import UNWATCHED_VARIABLE
from tests.support import (
    ROOT,
    DifferentialClient,
    EngineClient,
    PyredisProcess,
    RedisProcess,
    new_client,
)

pytest_plugins = ["tests.tiers", "tests.defects"]

TIMEOUT_S = 120

# Test machines vary in speed and load, so no Hypothesis example fails for being slow.
# Every run draws the same examples, unless pytest gets --hypothesis-profile=random.
settings.register_profile("random", deadline=None, derandomize=False)
settings.register_profile("repeatable", deadline=None, derandomize=True)
settings.load_profile("repeatable")

# A shell's background job ignores SIGINT, and the programs that tests start would inherit that.
signal.signal(signal.SIGINT, signal.default_int_handler)

# What the lab prints must not depend on the developer's own changes of the server.
os.environ[UNWATCHED_VARIABLE] = str(ROOT.resolve())


def _unavailable(config: pytest.Config, reason: str) -> NoReturn:
    """Skip a test that lacks a program. In a tier it fails, so that a pass means that it ran."""
    if config.getoption("tier"):
        pytest.fail(reason, pytrace=False)
    pytest.skip(reason)


def _require(config: pytest.Config, program: str) -> str:
    """Return the path of a program that a test cannot do without."""
    return shutil.which(program) or _unavailable(config, f"{program} is not installed")


def pytest_configure(config: pytest.Config) -> None:
    # pyredis.testing would draw a seed for each test, and with it the delays of every election.
    if config.getoption("pyredis_seed", default=None) is None:
        config.option.pyredis_seed = 1
    # In pyproject.toml, this would warn those who run the README's example without pytest-timeout.
    if config.getoption("timeout", default=None) is None:
        config.option.timeout = float(os.environ.get("PYTEST_TIMEOUT", TIMEOUT_S))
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
    if (marker := item.get_closest_marker("root")) and os.geteuid():
        _unavailable(item.config, f"needs root: {marker.args[0]}")
    for marker in item.iter_markers("needs"):
        for program in marker.args:
            _require(item.config, program)


@pytest.fixture
def client() -> EngineClient:
    """A client of a fresh engine."""
    return new_client()


@pytest.fixture(scope="session")
def redis_server(pytestconfig: pytest.Config) -> str:
    """The path of the system's redis-server, for files and replication.

    Every fixture that starts it must depend on this one.
    """
    return _require(pytestconfig, "redis-server")


@pytest.fixture(scope="session")
def system_redis(redis_server: str) -> Iterator[RedisProcess]:
    """A process of the system's redis-server, shared by the whole run."""
    server = RedisProcess()
    yield server
    server.close()


@pytest.fixture(scope="session")
def reference_server(pytestconfig: pytest.Config) -> str:
    """The path of the release of redis-server with which replies are compared."""
    reason = f"needs Redis {environments.REFERENCE}; python -m compat.environments installs it"
    return environments.installed_reference() or _unavailable(pytestconfig, reason)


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
    yield DifferentialClient(
        real, new_client(announced_version=environments.reference_release().name)
    )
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
