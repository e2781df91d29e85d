"""The pytest plugin: fixtures with a fresh server, group or cluster for each test.

pytest loads this module in every environment in which pyredis is installed. It therefore imports
nothing of the server or of redis-py until a fixture is used, and all its names start with
``pyredis``. PYTEST_DONT_REWRITE
"""

from __future__ import annotations

import contextlib
import functools
from collections.abc import Callable, Generator, Iterator
from typing import TYPE_CHECKING, Any, Final, NoReturn

import pytest

from pyredis import testing
from pyredis.base.starting import importing, load
from pyredis.testing import current
from pyredis.testing.errors import UNCHECKED, MissedFault, UsageError, check_faults, require
from pyredis.testing.session.environment import Environment

if TYPE_CHECKING:
    import redis
    import redis.asyncio

    from pyredis.testing import Cluster, RaftGroup, SentinelGroup, Server
    from pyredis.testing.external import DataPolicy
    from pyredis.testing.session.parent import SessionServer


_REPORTED_COMMANDS: Final = 20
_REPORTED_LINES: Final = 40
_OF_SENTINEL_GROUPS: Final = (
    "sentinels name quorum sentinel-port sentinel-password sentinel-config".split()
)
_SESSION_OPTIONS: Final = ("pyredis_env", "pyredis_config")
_ENVIRONMENT: Final = "pyredis-environment"  # the name of a second plugin
_MISUSE: Final = "pyredis_is_misuse"  # an attribute of an exception of pytest.fail


def pytest_addoption(parser: pytest.Parser, pluginmanager: pytest.PytestPluginManager) -> None:
    """Add the options of the command line and of the configuration file."""
    # pytest would rewrite the assertions of every module in a plugin's distribution, which takes
    # seconds. It has no public way to exempt a package.
    getattr(pluginmanager.rewrite_hook, "_must_rewrite", set()).discard("pyredis")
    pluginmanager.register(Environment(), _ENVIRONMENT)
    parser.addini(
        "pyredis_env",
        "environment variables that get the URL of the session's server: NAME or NAME={url}/1",
        type="linelist",
    )
    parser.addini("pyredis_config", "lines of redis.conf for the session's server", type="linelist")
    parser.addini(
        "pyredis_reset",
        "undo the changes of all tests (true) or of none (false) on the session's server; "
        "by default, those of the tests that use a fixture or a marker of pyredis",
        type="bool",
        default=None,
    )
    group = parser.getgroup("pyredis", "Redis fixtures of pyredis")
    group.addoption(
        "--pyredis-url",
        metavar="URL",
        help="use the Redis server at this URL instead of pyredis; "
        "all its databases are flushed after each test",
    )
    group.addoption(
        "--pyredis-seed",
        type=int,
        metavar="N",
        help="repeat the random choices, such as the order of KEYS, that a failure reports",
    )
    group.addoption(
        "--pyredis-flush",
        action="store_true",
        help="allow deleting the data that the server at --pyredis-url already holds",
    )
    group.addoption(
        "--pyredis-fault",
        metavar="FAULT:COMMAND:N",
        help="repeat one run of a test marked pyredis_fault_search, as its failure has named it",
    )


@pytest.hookimpl(hookwrapper=True)  # to precede pytest-django, which reads the settings here
def pytest_load_initial_conftests(early_config: pytest.Config) -> Iterator[None]:
    """Start the session's server and export its URL, before anything is imported."""
    if any(map(early_config.getini, _SESSION_OPTIONS)):
        try:
            url = early_config.known_args_namespace.pyredis_url or _session_server(early_config).url
        except UsageError as error:
            raise pytest.UsageError(str(error)) from None
        environment = early_config.pluginmanager.get_plugin(_ENVIRONMENT)
        assert isinstance(environment, Environment)
        environment.export(early_config, url)
    yield


def pytest_configure(config: pytest.Config) -> None:
    """Register the markers."""
    config.addinivalue_line(
        "markers",
        "pyredis(**options): options and redis.conf directives for the pyredis_* fixtures, "
        "such as appendonly=True or decode_responses=True",
    )
    config.addinivalue_line(
        "markers",
        "pyredis_fault_search(strict=False, accept=(), faults=None, max_runs=200, timeout=None, "
        "delay=0.5): repeat the test with each fault at each of its Redis commands",
    )


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Load the fault search if a test needs it."""
    marked = [item for item in items if item.get_closest_marker("pyredis_fault_search")]
    if marked:
        plugins = load("pyredis.testing.fault_search.plugin")
        is_in_process = config.getoption("pyredis_url") is None
        config.pluginmanager.register(
            plugins.FaultSearch() if is_in_process else plugins.NoFaultSearch()
        )
    elif config.getoption("pyredis_fault") is not None:
        raise pytest.UsageError("--pyredis-fault needs a test that is marked pyredis_fault_search.")


def pytest_terminal_summary(terminalreporter: Any) -> None:
    """Print the summary of each fault search."""
    lines = [
        f"{report.nodeid}: {value}"
        for outcome in ("passed", "failed", "xfailed", "xpassed")
        for report in terminalreporter.stats.get(outcome, ())
        for name, value in getattr(report, "user_properties", ())
        if name == "pyredis_fault_search"
    ]
    lines = list(dict.fromkeys(lines))  # each subtest has a report
    if lines:
        terminalreporter.section("fault search")
        terminalreporter.line("\n".join(lines))


@pytest.hookimpl(tryfirst=True)
def pytest_sessionstart(session: pytest.Session) -> None:
    """Refuse options that cannot work, such as the URL of a server that holds data."""
    config = session.config
    url = config.getoption("pyredis_url")
    flush = config.getoption("pyredis_flush")
    try:
        config.getini("pyredis_reset")
    except ValueError, TypeError, pytest.UsageError:  # the class depends on pytest's version
        raise pytest.UsageError("pyredis_reset must be true or false.") from None
    if url is None:
        _refuse_fixed_address_with_xdist(config)
    elif config.getoption("pyredis_fault") is not None:
        raise pytest.UsageError("--pyredis-fault cannot disturb the server of --pyredis-url.")
    if flush and url is None:
        raise pytest.UsageError("--pyredis-flush needs --pyredis-url.")
    # Under xdist only the controller checks, because a worker could see the keys of another.
    if url is None or hasattr(config, "workerinput") or config.option.collectonly:
        return
    try:
        _external().claim(url, flush=flush)
    except (UsageError, ImportError) as error:
        raise pytest.UsageError(str(error)) from None

    @config.add_cleanup
    def delete_what_fixtures_have_left() -> None:
        with contextlib.suppress(UsageError):
            _external().claim(url, flush=True)


def _refuse_fixed_address_with_xdist(config: pytest.Config) -> None:
    """Raise pytest.UsageError if several servers would have to listen at one address."""
    if not config.getoption("tx", None):
        return
    for line in config.getini("pyredis_config"):
        name, *values = line.lower().split()
        if name in ("port", "tls-port", "unixsocket") and values != ["0"]:
            raise pytest.UsageError(
                "Each process of xdist has its own server, so pyredis_config cannot fix "
                f"the {name}."
            )


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Iterator[None]:
    """Give the test a seed, which stays the same if another plugin repeats the test."""
    outer, seed = current.seed, item.config.option.pyredis_seed
    current.seed = current.random_seed() if seed is None else abs(seed)
    yield
    current.seed = outer


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: Any) -> None:
    """Prepare the session's server before the test's first fixture of function scope."""
    current.shuffled.clear()
    current.timeline.clear()
    if hasattr(item, "_fixtureinfo") and _shares_server(item):
        # An autouse fixture would slow down the tests of all who do not use this plugin.
        names, definitions = item.fixturenames, item._fixtureinfo.name2fixturedefs
        wide = [
            name
            for name in names
            if name in definitions and definitions[name][-1].scope != "function"
        ]
        own = "_pyredis_server" if _asks_for_server(item) else "_pyredis_plain_server"
        names[:] = dict.fromkeys([*wide, own, *names])


@pytest.hookimpl(hookwrapper=True)
def pytest_fixture_setup(fixturedef: Any, request: pytest.FixtureRequest) -> Iterator[None]:
    """Let the data, faults and moved time of a fixture with a wider scope outlast the test."""
    if fixturedef.scope == "function":
        yield
        return
    start = len(current.cleanups)
    session = current.session
    with session.for_wide_fixture() if session else contextlib.nullcontext():
        yield
    while len(current.cleanups) > start:
        request.addfinalizer(current.cleanups.pop(start))


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Iterator[None]:
    """Note that reports are those of subtests, after which a fault may still fire."""
    vars(item)["_pyredis_is_running"] = True
    yield
    del vars(item)["_pyredis_is_running"]


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, Any]:
    """Fail a test whose fault never fired, and add the servers' records to a failure's report."""
    has_ended = "_pyredis_is_running" not in vars(item) and (call.when != "setup" or call.excinfo)
    if has_ended and (UNCHECKED or current.cleanups or current.actions):
        check = functools.partial(_end_phase, call.when, has_failed=call.excinfo is not None)
        call.excinfo = type(call).from_call(check, call.when).excinfo or call.excinfo
    # A unittest.TestCase closes its servers without telling them that it has failed or is skipped.
    if outcomes := getattr(item, "_excinfo", None):
        outcomes[1:] = [each for each in outcomes[1:] if not each.errisinstance(MissedFault)]
    report = (yield).get_result()
    error = call.excinfo and call.excinfo.value
    is_own = isinstance(error, MissedFault | UsageError) or getattr(error, _MISUSE, False)
    if is_own and vars(report).pop("wasxfail", None) is not None:
        report.outcome = "failed"  # the test has not shown the bug that its xfail stands for
    # A report of the fault search already has the records of the run that has failed.
    if report.failed and not hasattr(report, "pyredis_is_of_fault_search"):
        try:
            has_commands = hasattr(report, "pyredis_has_commands")
            report.sections.extend(_records(item, with_commands=not has_commands))
        except Exception as problem:  # an exception of a hook would end the whole run
            report.sections.append(("Records of pyredis", f"They are not available: {problem!r}"))
    if report.when == "teardown":
        _reported_servers(item).clear()  # pytest keeps all items until the end of the session


def _end_phase(phase: str, *, has_failed: bool) -> None:
    __tracebackhide__ = True
    with contextlib.ExitStack() as afterwards:
        if phase == "teardown":
            afterwards.callback(current.clean_up)
            for thread in list(current.actions):  # so that their own test gets their errors
                thread.join()
        check_faults(ignore_missed=has_failed)


def _records(item: pytest.Item, *, with_commands: bool) -> Iterator[tuple[str, str]]:
    """Yield the titles and the texts of the sections for a failure's report."""
    log = current.timeline.lines()
    has_shuffled = bool(current.shuffled)
    for name, server in _reported_servers(item).items():
        if with_commands and (commands := server.commands[-_REPORTED_COMMANDS:]):
            yield f"Last commands of {name}", "\n".join(map(str, commands))
        if server is current.session:
            log += (f"port {server.port}  {line}" for line in server.log[-_REPORTED_LINES:])
            has_shuffled |= server.call("describe", "has_shuffled")
            if undone := server.resets.explain(item.nodeid, server.commands):
                yield "Undone on the session's server", undone
    if log:
        yield "Log of the servers (seconds; >>> is a fault)", "\n".join(log)
    if has_shuffled:
        advice = f"The servers have made random choices: --pyredis-seed={current.seed}"
        yield current.SEED_SECTION, advice


@pytest.fixture(scope="session")
def pyredis_session_server(request: pytest.FixtureRequest) -> Iterator[Any]:
    """One server in a child process, with a stable URL, for fixtures that outlive a test.

    It has the interface of ``Server``, and is the ``pyredis_server`` of each test that depends on
    it. Like a container, it keeps what tests write. Only a test that uses ``pyredis_server``, one
    of its clients or a marker of pyredis has its changes undone; see the option ``pyredis_reset``.

    The option ``pyredis_config`` configures it. If its process ends, its methods raise UsageError.

    Raises:
        pytest.fail.Exception: A line of ``pyredis_config`` is invalid, or the server cannot start.
    """
    if (url := request.config.getoption("pyredis_url")) is None:
        yield _without_traceback(lambda: _session_server(request.config))
    else:
        with _exclusive(request):
            external = _external().ExternalServer(url, data="restore")
        yield external
        with _exclusive(request):
            external.close()


@pytest.fixture
def pyredis_server(_pyredis_server: Server) -> Server:
    """A new ``pyredis.testing.Server``, configured by the ``pyredis`` marker.

    The marker takes the arguments of ``Server``. With ``--pyredis-url``, the fixture stands for the
    server at that URL instead, and a test that moves time or injects faults is skipped.

    Raises:
        pytest.fail.Exception: An option of the marker is unknown or invalid, or a package that it
            needs is not installed.
        pytest.skip.Exception: An option cannot be applied to the server at ``--pyredis-url``.
    """
    return _pyredis_server


@pytest.fixture
def _pyredis_server(request: pytest.FixtureRequest) -> Iterator[Any]:
    """The server of ``pyredis_server``, under a name that no project overrides."""
    item = request.node
    # The runs of a fault search must all start from the same state.
    is_searched = item.get_closest_marker("pyredis_fault_search") is not None
    if not _shares_server(item):
        yield from _server(request, "flush")
    elif request.config.getini("pyredis_reset") is False and not is_searched:
        yield from _server(request, "keep")
    else:
        yield from _server(request, "restore")


@pytest.fixture
def _pyredis_plain_server(request: pytest.FixtureRequest) -> Iterator[Any]:
    """The session's server, for a test that has not asked for more than a container offers."""
    yield from _server(request, "keep")


def _server(request: pytest.FixtureRequest, data: DataPolicy) -> Iterator[Any]:
    """Yield the server of a test. ``data`` says what becomes of its data afterwards."""
    url = request.config.getoption("pyredis_url")
    kind: Callable[..., Any]
    if url is not None:
        lines = request.config.getini("pyredis_config")
        kind = functools.partial(_external().ExternalServer, url, lines, data=data)
    elif data == "flush":
        kind = testing.Server
    else:
        session = _without_traceback(lambda: _session_server(request.config))
        undoing = functools.partial(session.for_test, request.node.nodeid)
        kind = undoing if data == "restore" else session.for_plain_test
    with contextlib.ExitStack() as stack:
        if url is not None:
            stack.enter_context(_exclusive(request))
        server: Any = _create(
            lambda **options: stack.enter_context(kind(**options)), "pyredis_server", request
        )
        if url is None:
            _reported_servers(request.node)["pyredis_server"] = server
        yield server


@pytest.fixture
def pyredis_client(request: pytest.FixtureRequest, pyredis_server: Server) -> Iterator[redis.Redis]:
    """A ``redis.Redis`` connected to ``pyredis_server``.

    The ``pyredis`` marker can set ``decode_responses``, ``db``, ``protocol``, ``retry``, and
    ``socket_timeout`` in seconds.

    Raises:
        pytest.fail.Exception: redis-py is not installed, or does not have an option of the marker.
    """
    with _create(pyredis_server.client, "pyredis_client", request) as client:
        yield client


@pytest.fixture
def pyredis_async_client(
    request: pytest.FixtureRequest, pyredis_server: Server
) -> redis.asyncio.Redis:
    """A ``redis.asyncio.Redis`` connected to ``pyredis_server``.

    The fixture itself is synchronous, so it works with pytest-asyncio, anyio and ``asyncio.run``.

    The ``pyredis`` marker configures it like ``pyredis_client``.

    Raises:
        pytest.fail.Exception: redis-py is not installed, or does not have an option of the marker.
    """
    return _create(pyredis_server.async_client, "pyredis_async_client", request)


@pytest.fixture
def pyredis_sentinel(request: pytest.FixtureRequest) -> Iterator[SentinelGroup]:
    """A new ``pyredis.testing.SentinelGroup``, with the arguments of the ``pyredis`` marker.

    Raises:
        pytest.fail.Exception: An option of the marker is unknown or invalid, or a package that it
            needs is not installed.
        pytest.skip.Exception: pytest runs with ``--pyredis-url``.
    """
    yield from _group(testing.SentinelGroup, request)


@pytest.fixture
def pyredis_raft(request: pytest.FixtureRequest) -> Iterator[RaftGroup]:
    """A new ``pyredis.testing.RaftGroup``, with the arguments of the ``pyredis`` marker.

    Raises:
        pytest.fail.Exception: An option of the marker is unknown or invalid, or a package that it
            needs is not installed.
        pytest.skip.Exception: pytest runs with ``--pyredis-url``.
    """
    yield from _group(testing.RaftGroup, request)


@pytest.fixture
def pyredis_cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """A new ``pyredis.testing.Cluster``, with the arguments of the ``pyredis`` marker.

    Raises:
        pytest.fail.Exception: An option of the marker is unknown or invalid, or a package that it
            needs is not installed.
        pytest.skip.Exception: pytest runs with ``--pyredis-url``.
    """
    yield from _group(testing.Cluster, request)


def _group(kind: Callable[..., Any], request: pytest.FixtureRequest) -> Iterator[Any]:
    if request.config.getoption("pyredis_url") is not None:
        pytest.skip(f"{request.fixturename} cannot run on the single server of --pyredis-url")
    with _create(kind, str(request.fixturename), request) as group:
        _reported_servers(request.node).update({node.name: node for node in group.nodes})
        yield group


def _reported_servers(item: pytest.Item) -> dict[str, Any]:
    """Return a test's servers by name. Each has ``commands``, for the report of a failure."""
    servers: dict[str, Any] = vars(item).setdefault("_pyredis_reported_servers", {})
    return servers


def _shares_server(item: Any) -> bool:
    """Return whether a test uses the session's server."""
    is_configured = any(map(item.config.getini, _SESSION_OPTIONS))
    return is_configured or "pyredis_session_server" in item.fixturenames


def _asks_for_server(item: Any) -> bool:
    """Return whether a test uses ``pyredis_server``, or is to be treated as if it did."""
    return (
        "_pyredis_server" in item.fixturenames
        or any(map(item.get_closest_marker, ("pyredis", "pyredis_fault_search")))
        or item.config.getini("pyredis_reset") is True
    )


def _session_server(config: pytest.Config) -> SessionServer:
    """Return the session's server, which the first call starts."""
    if "_pyredis_server" not in vars(config):
        kind = load("pyredis.testing.session.parent").SessionServer
        started = kind(config.getini("pyredis_config"))
        vars(config)["_pyredis_server"] = current.session = started
        config.add_cleanup(started.stop)
        config.add_cleanup(lambda: setattr(current, "session", None))
    server: SessionServer = vars(config)["_pyredis_server"]
    return server


def _external() -> Any:
    require("redis", "--pyredis-url")
    return load("pyredis.testing.external")


def _create[T](kind: Callable[..., T], fixture: str, request: pytest.FixtureRequest) -> T:
    """Call ``kind`` with the options of all ``pyredis`` markers. The closest marker wins.

    An option of other fixtures is left out if the test uses one of them, or if it is set for a
    whole class or module.
    """
    options: dict[str, Any] = {}
    for marker in reversed(list(request.node.iter_markers("pyredis"))):
        if marker.args:
            _refuse("The pyredis marker takes only keyword arguments.")
        is_own = marker in request.node.own_markers
        for name, value in marker.kwargs.items():
            takers = _fixtures_that_take(name)
            applies = fixture in takers if takers else not fixture.endswith("_client")
            if applies:
                options[name] = value
            elif takers and is_own and set(takers).isdisjoint(request.fixturenames):
                _refuse(f"The option {name!r} is for {' and '.join(takers)}, not for {fixture}.")
    return _without_traceback(lambda: kind(**options))


def _fixtures_that_take(option: str) -> tuple[str, ...]:
    """Return the only fixtures to which an option applies, or () if it is for all servers."""
    with importing():
        from pyredis.sentinel.configuration import DIRECTIVES
        from pyredis.testing.directives import OF_CLIENTS, directive_name

    name = directive_name(option)
    if name in OF_CLIENTS and name != "username":  # a user would need a password, too
        return ("pyredis_client", "pyredis_async_client")
    if name in ("host", "seed", "unixsocket"):
        return ("pyredis_server",)
    if name == "speed":
        return ("pyredis_sentinel", "pyredis_cluster", "pyredis_raft")
    if name == "members":
        return ("pyredis_raft",)
    if name == "replicas":
        return ("pyredis_sentinel", "pyredis_cluster")
    if name == "shards":
        return ("pyredis_cluster",)
    if name in _OF_SENTINEL_GROUPS or (name in DIRECTIVES and name != "rename-command"):
        return ("pyredis_sentinel",)
    return ()


def _without_traceback[T](create: Callable[[], T]) -> T:
    """Return ``create()``, and report bad use as one sentence without a traceback."""
    try:
        return create()
    except (UsageError, ImportError) as error:
        message = str(error)
    _refuse(message)


def _refuse(message: str) -> NoReturn:
    failure = pytest.fail.Exception(message, pytrace=False)
    setattr(failure, _MISUSE, True)
    raise failure


@contextlib.contextmanager
def _exclusive(request: pytest.FixtureRequest) -> Iterator[None]:
    """Let only one xdist worker at a time use the external server.

    Separate databases would not be enough: channels, scripts and settings are server-wide.
    """
    config = vars(request.config)
    if "workerinput" not in config or "_pyredis_has_lock" in config:
        yield
        return
    shared = request.getfixturevalue("tmp_path_factory").getbasetemp().parent
    with require("filelock", "--pyredis-url with xdist").FileLock(shared / "pyredis.lock"):
        config["_pyredis_has_lock"] = True  # a test may ask for another fixture while it runs
        try:
            yield
        finally:
            del config["_pyredis_has_lock"]
