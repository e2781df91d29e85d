"""The pytest plugin: fixtures with a fresh server, Sentinel group or cluster for each test.

pytest loads this module in every environment in which pyredis is installed. It therefore imports
nothing of the server or of redis-py until a fixture is used, and all its names start with
``pyredis``.
"""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Callable, Generator, Iterator
from typing import TYPE_CHECKING, Any, Final, TypeVar

import pytest

if TYPE_CHECKING:
    import redis
    import redis.asyncio

    from pyredis.testing import Cluster, SentinelGroup, Server
    from pyredis.testing.external import ExternalServer

T = TypeVar("T")

_REPORTED_COMMANDS: Final = 20
_OF_SENTINEL_GROUPS: Final = ("sentinels", "name", "quorum", "sentinel-password", "sentinel-config")
_HISTORIES: Final = pytest.StashKey[dict[str, Any]]()
"""The servers of a test by name. Each has ``commands``, for the report of a failure."""


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add ``--pyredis-url`` and ``--pyredis-flush``."""
    group = parser.getgroup("pyredis", "Redis fixtures of pyredis")
    group.addoption(
        "--pyredis-url",
        metavar="URL",
        help="use the Redis server at this URL instead of one inside the test process; "
        "all its databases are flushed after each test",
    )
    group.addoption(
        "--pyredis-flush",
        action="store_true",
        help="allow deleting the data that the server at --pyredis-url already holds",
    )


def pytest_configure(config: pytest.Config) -> None:
    """Register the marker."""
    config.addinivalue_line(
        "markers",
        "pyredis(**options): options and redis.conf directives for the pyredis_* fixtures, "
        "such as maxmemory='1mb' or password='secret'",
    )


@pytest.hookimpl(tryfirst=True)
def pytest_sessionstart(session: pytest.Session) -> None:
    """Refuse a ``--pyredis-url`` that is unreachable or holds data, before any test runs."""
    config = session.config
    url, flush = config.getoption("pyredis_url"), config.getoption("pyredis_flush")
    if flush and url is None:
        raise pytest.UsageError("--pyredis-flush needs --pyredis-url.")
    # Under xdist only the controller checks, because a worker could see the keys of another.
    if url is None or hasattr(config, "workerinput") or config.option.collectonly:
        return
    from pyredis.testing.errors import UsageError

    try:
        from pyredis.testing.external import claim

        claim(url, flush=flush)
    except (UsageError, ImportError) as error:
        raise pytest.UsageError(str(error)) from None


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, Any, None]:
    """Add the last commands that each server received to the report of a failing test."""
    report = (yield).get_result()
    if report.failed:
        for name, server in item.stash.get(_HISTORIES, {}).items():
            if commands := server.commands[-_REPORTED_COMMANDS:]:
                report.sections.append((f"Last commands of {name}", "\n".join(map(str, commands))))
    if report.when == "teardown":
        item.stash[_HISTORIES] = {}  # pytest keeps all items until the end of the session


@pytest.fixture
def pyredis_server(request: pytest.FixtureRequest) -> Iterator[Server | ExternalServer]:
    """A new ``pyredis.testing.Server``, configured by the ``pyredis`` marker.

    With ``--pyredis-url`` it stands for that server instead, and a test that moves time or injects
    faults is skipped.
    """
    url = request.config.getoption("pyredis_url")
    if url is None:
        from pyredis.testing import Server

        with _create(Server, "pyredis_server", request) as server:
            _histories(request)["pyredis_server"] = server
            yield server
    else:
        from pyredis.testing.external import ExternalServer

        connect = functools.partial(ExternalServer, url)
        with _exclusive(request), _create(connect, "pyredis_server", request) as external:
            yield external


@pytest.fixture
def pyredis_client(pyredis_server: Server) -> Iterator[redis.Redis]:
    """A ``redis.Redis`` connected to ``pyredis_server``."""
    with _plainly(pyredis_server.client) as client:
        yield client


@pytest.fixture
def pyredis_async_client(pyredis_server: Server) -> redis.asyncio.Redis:
    """A ``redis.asyncio.Redis`` connected to ``pyredis_server``.

    The fixture itself is synchronous, so it works with pytest-asyncio, anyio and ``asyncio.run``.
    """
    return _plainly(pyredis_server.async_client)


@pytest.fixture
def pyredis_sentinel(request: pytest.FixtureRequest) -> Iterator[SentinelGroup]:
    """A new ``pyredis.testing.SentinelGroup``, configured by the ``pyredis`` marker."""
    from pyredis.testing import SentinelGroup

    yield from _group(SentinelGroup, request)


@pytest.fixture
def pyredis_cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """A new ``pyredis.testing.Cluster``, configured by the ``pyredis`` marker."""
    from pyredis.testing import Cluster

    yield from _group(Cluster, request)


def _group(kind: Callable[..., Any], request: pytest.FixtureRequest) -> Iterator[Any]:
    if request.config.getoption("pyredis_url") is not None:
        pytest.skip(f"{request.fixturename} cannot run on the single server of --pyredis-url")
    with _create(kind, str(request.fixturename), request) as group:
        _histories(request).update({node.name: node for node in group.nodes})
        yield group


def _histories(request: pytest.FixtureRequest) -> dict[str, Any]:
    histories: dict[str, Any] = request.node.stash.setdefault(_HISTORIES, {})
    return histories


def _create(kind: Callable[..., T], fixture: str, request: pytest.FixtureRequest) -> T:
    """Call ``kind`` with the options of all ``pyredis`` markers. The closest marker wins.

    An option of other fixtures is left out if the test uses one of them, or if it is set for a
    whole class or module.
    """
    options: dict[str, Any] = {}
    for marker in reversed(list(request.node.iter_markers("pyredis"))):
        if marker.args:
            pytest.fail("The pyredis marker takes only keyword arguments.", pytrace=False)
        for name, value in marker.kwargs.items():
            takers = _fixtures_that_take(name)
            if not takers or fixture in takers:
                options[name] = value
            elif marker in request.node.own_markers and not set(takers) & {*request.fixturenames}:
                message = f"The option {name!r} is for {' and '.join(takers)}, not for {fixture}."
                pytest.fail(message, pytrace=False)
    return _plainly(lambda: kind(**options))


def _fixtures_that_take(option: str) -> tuple[str, ...]:
    """Return the only fixtures to which an option applies, or () if it applies to all."""
    from pyredis.sentinel.configuration import DIRECTIVES
    from pyredis.testing.directives import directive_name

    name = directive_name(option)
    if name in ("host", "port"):
        return ("pyredis_server",)
    if name == "replicas":
        return ("pyredis_sentinel", "pyredis_cluster")
    if name == "shards":
        return ("pyredis_cluster",)
    if name in _OF_SENTINEL_GROUPS or (name in DIRECTIVES and name != "rename-command"):
        return ("pyredis_sentinel",)
    return ()


def _plainly(create: Callable[[], T]) -> T:
    """Return ``create()``, and report bad use as one sentence without a traceback."""
    from pyredis.testing.errors import UsageError

    try:
        return create()
    except (UsageError, ImportError) as error:
        message = str(error)
    pytest.fail(message, pytrace=False)


@contextlib.contextmanager
def _exclusive(request: pytest.FixtureRequest) -> Iterator[None]:
    """Let only one xdist worker at a time use the external server.

    Separate databases would not be enough: channels, scripts and settings are server-wide.
    """
    if not hasattr(request.config, "workerinput"):
        yield
        return
    import sqlite3  # the standard library's only file lock that works on every system

    shared = request.getfixturevalue("tmp_path_factory").getbasetemp().parent
    with contextlib.closing(sqlite3.connect(shared / "pyredis.lock", timeout=86400)) as lock:
        lock.execute("BEGIN EXCLUSIVE")
        yield
