"""The fault search, run by a second pytest."""

import contextlib
import queue
import re
import textwrap
from collections.abc import Iterator
from pathlib import Path
from unittest import mock
from xml.etree import ElementTree

import pytest
import redis

from pyredis.testing import Server, UsageError, no_faults, retried
from pyredis.testing.fault_search.cases import Case
from pyredis.testing.fault_search.marks import is_connection_error
from tests.testing.conftest import RunPytest
from tests.testing.searched_programs import source_of

COUNTER = """
@fault_search
def test_it(pyredis_client):
    pyredis_client.set("other", 1)
    assert pyredis_client.incr("n") == 1
"""


class StoreError(Exception):
    """An exception of a program's own."""


@pytest.mark.parametrize(
    ("kind", "link", "wraps"),
    [
        (StoreError, "__cause__", True),
        (StoreError, "__context__", True),
        (KeyError, "__cause__", True),
        (KeyError, "__context__", False),  # This is a bug in the handler.
    ],
)
def test_which_exceptions_wrap_a_connection_error(
    kind: type[Exception], link: str, wraps: bool
) -> None:
    error = kind()
    setattr(error, link, redis.ConnectionError())
    assert is_connection_error(error) == wraps


def test_a_case_is_read_as_it_is_written() -> None:
    case = Case("late-reply", "XGROUP-CREATE", 12)
    assert Case.parse(str(case)) == case
    for text in ("", "restart", "restart:SET", "restart:SET:x", "boom:SET:1", "restart:SET:1:2"):
        with pytest.raises(UsageError, match="takes a value such as"):
            Case.parse(text)


@pytest.mark.slow
def test_a_finding_names_the_option_that_repeats_it(run_pytest_here: RunPytest) -> None:
    output = run_pytest_here(source_of(COUNTER)).stdout
    assert "The test fails if the reply to `INCRBY n 1` (command 2) is lost (Assert" in output
    assert "test_it: 3 of 6 cases survived, 1 broke, 2 not tried" in output
    assert " 1 failed in " in output
    (option,) = set(re.findall(r"--pyredis-fault=\S+", output))
    output = run_pytest_here(source_of(COUNTER), option).stdout
    assert "In this run, the reply to `INCRBY n 1` (command 2) is lost." in output
    assert " 1 failed in " in output


@pytest.mark.slow
@pytest.mark.parametrize(
    ("option", "expected"),
    [
        ("dropped-connection:INCRBY:1", " 1 passed in "),
        ("lost-reply:INCRBY:2", "The fault lost-reply:INCRBY:2 never fired"),
        ("lost-write:INCRBY:1", "The fault lost-write:INCRBY:1 never fired"),
        ("nonsense", "--pyredis-fault takes a value such as"),
    ],
)
def test_one_run_is_repeated(run_pytest_here: RunPytest, option: str, expected: str) -> None:
    assert expected in run_pytest_here(source_of(COUNTER), f"--pyredis-fault={option}").stdout


NOT_SURVIVED = {
    "ConnectionError ended the test: lost-reply:INCRBY:1, dropped-connection:INCRBY:1": """
        @fault_search
        def test_it(pyredis_server, pyredis_client):
            with redis.from_url(pyredis_server.url) as client:
                client.incr("n")
            assert pyredis_client.get("n") == b"1"
        """,
    "Unavailable ended the test": """
        class Unavailable(Exception): ...

        class TestIt(unittest.TestCase):
            @fault_search(faults="lost-reply")
            def test_it(self):
                try:
                    FakeRedis().incr("n")
                except redis.RedisError:
                    raise Unavailable()
        """,
    "ConnectionError ended a thread or a task": """
        @fault_search(faults="dropped-connection")
        def test_it(pyredis_server):
            client = pyredis_server.client(retry=None)
            (thread := threading.Thread(target=client.incr, args=["n"])).start()
            thread.join()
        """,
    "TimeoutError ended a thread or a task": """
        @fault_search(faults="dropped-connection")
        def test_it():
            def consume():
                if not jobs: raise TimeoutError
            jobs = []
            with ThreadPoolExecutor() as threads:
                try:
                    jobs.append(FakeRedis().get("job"))
                finally:
                    threads.submit(consume)
        """,
    "ConnectionError ended the teardown": """
        @pytest.fixture
        def client(pyredis_server):
            client = pyredis_server.client(retry=None, single_connection_client=True)
            yield client
            assert client.get("key")

        @fault_search(faults="restart")
        def test_it(client): client.set("key", 1)
        """,
    "ConnectionError ended the test: outage:SET:1": """
        @fault_search(faults=["dropped-connection", "restart", "outage"], delay=60)
        def test_it(pyredis_server):
            pyredis_server.client(retry=redis.retry.Retry(redis.backoff.NoBackoff(), 1)).set("a", 1)
        """,
    "ConnectionError ended the test: outage:GET:1": """
        @fault_search(faults="outage", delay=60)
        def test_it(pyredis_session_server):
            pyredis_session_server.client(retry=None).get("key")
        """,
    "Skipped ended the test": """
        @fault_search
        def test_it(pyredis_client): pyredis_client.incr("n") == 1 or pytest.skip()
        """,
    "XFailed ended the test": """
        @fault_search
        def test_it(pyredis_client): pyredis_client.incr("n") == 1 or pytest.xfail()
        """,
    "Not tried, since max_runs is 2: lost-reply:SET:2\n": """
        @fault_search(faults="lost-reply", max_runs=2)
        def test_it(pyredis_client):
            for key in ("item:1", "item:2", "lock"):
                pyredis_client.set(key, 1)
        """,
    "the command did not recur: restart:GET:1": """
        runs = itertools.count()

        @fault_search(faults="restart")
        def test_it(pyredis_client):
            next(runs) or pyredis_client.get("key")
        """,
    "the test sent no command": "@fault_search\ndef test_it(pyredis_client): pyredis_client.ping()",
    "the chosen faults apply to no command": """
        @fault_search(faults="lost-write")
        def test_it(pyredis_client): pyredis_client.set("key", 1)
        """,
}


@pytest.mark.parametrize("expected", NOT_SURVIVED)
@pytest.mark.sample(2)
def test_only_strict_fails_a_test_that_nothing_breaks(
    run_pytest_here: RunPytest, expected: str
) -> None:
    output = run_pytest_here(source_of(NOT_SURVIVED[expected])).stdout
    summary = output.partition("test_it: ")[2]
    assert expected in re.sub(r" from \S+test_program.py:\d+", "", summary)
    assert "= 1 passed in " in output
    output = run_pytest_here(source_of(NOT_SURVIVED[expected], strict=True)).stdout
    assert "= 1 failed in " in output


@pytest.mark.slow
def test_junit_has_the_counts_and_the_lines(run_pytest: RunPytest, tmp_path: Path) -> None:
    (tmp_path / "site-packages").mkdir()
    (tmp_path / "site-packages" / "library.py").write_text("def read(client): client.get('key')")
    source = """\
        import library, pytest

        def application(client):
            library.read(client)

        @pytest.mark.pyredis_fault_search
        def test_it(pyredis_server):
            application(pyredis_server.client(retry=None))
    """
    run_pytest(source, "--junitxml=junit.xml", "-opythonpath=site-packages")
    ((properties,),) = ElementTree.parse(tmp_path / "junit.xml").iter("testcase")
    assert {each.get("name"): each.get("value") for each in properties} == {
        "pyredis_fault_search": (
            "1 of 3 cases survived, 2 let an error reach the test\n"
            "  ConnectionError from test_program.py:4 via library.py:1 ended the test: "
            "lost-reply:GET:1, dropped-connection:GET:1\n"
            "  Faults not tried: "
            "script-flush, late-reply, outage, empty-restart, lost-write, slot-move"
        ),
        "pyredis_cases": "3",
        "pyredis_cases_survived": "1",
        "pyredis_cases_error": "2",
        "pyredis_cases_broke": "0",
    }


@pytest.mark.slow
@pytest.mark.parametrize("place", ["a thread or a task", "the teardown"])
def test_a_repeated_run_shows_the_error_that_strict_forbids(
    run_pytest_here: RunPytest, place: str
) -> None:
    source = source_of(NOT_SURVIVED[f"ConnectionError ended {place}"], strict=True)
    (option,) = set(re.findall(r"--pyredis-fault=\S+", run_pytest_here(source).stdout))
    result = run_pytest_here(source, option, "--tb=native")
    assert "redis.exceptions.ConnectionError" in result.stdout
    assert result.returncode == 1


@pytest.mark.slow
def test_a_marked_test_runs_once_on_another_server(
    run_pytest: RunPytest, pyredis_server: Server
) -> None:
    output = run_pytest(source_of(COUNTER), f"--pyredis-url={pyredis_server.url}").stdout
    assert "test_it: no cases with --pyredis-url" in output
    assert "= 1 passed in " in output


@pytest.mark.slow
def test_a_strict_test_fails_on_another_server(
    run_pytest: RunPytest, pyredis_server: Server
) -> None:
    source = source_of(COUNTER, strict=True)
    output = run_pytest(source, f"--pyredis-url={pyredis_server.url}").stdout
    assert "--pyredis-url allows no faults" in output
    assert "= 1 failed in " in output


@pytest.mark.slow
def test_a_failover_is_not_tried_if_the_client_has_not_waited(run_pytest_here: RunPytest) -> None:
    source = """
        @fault_search(faults="lost-write")
        def test_it(pyredis_sentinel):
            primary = pyredis_sentinel.primary
            with socket.create_connection(("127.0.0.1", primary.port)) as connection:
                connection.sendall(b"SET key 1\\n")
                connection.shutdown(socket.SHUT_WR)
                connection.recv(100)
    """
    assert "Not tried, since the client's timeout" in run_pytest_here(source_of(source)).stdout


@pytest.mark.slow
def test_a_restart_raises_no_alarm_in_asyncio(run_pytest_here: RunPytest) -> None:
    source = """
        @fault_search(faults="restart")
        def test_it(pyredis_server):
            async def main():
                async with redis.asyncio.from_url(pyredis_server.url) as client:
                    await client.set("a", 1)
                    with no_faults():
                        await client.get("a")
            asyncio.run(main())
    """
    assert run_pytest_here(source_of(source)).returncode == 0


@pytest.mark.parametrize(("errors", "calls"), [(0, 1), (4, 5), (5, 5)])
def test_an_operation_is_called_at_most_five_times(errors: int, calls: int) -> None:
    operation = mock.Mock(side_effect=[redis.TimeoutError] * errors + ["done"])
    with contextlib.suppress(redis.TimeoutError):
        assert retried(operation, 1, b=2) == "done"
    assert operation.mock_calls == [mock.call(1, b=2)] * calls


def test_an_operation_is_repeated_after_an_error_that_lists_connection_errors() -> None:
    no_quorum = RuntimeError("lock", [redis.ConnectionError()])
    assert retried(mock.Mock(side_effect=[no_quorum, "done"])) == "done"


def test_an_operation_is_not_repeated_after_another_error() -> None:
    with pytest.raises(redis.ResponseError):
        retried(mock.Mock(side_effect=[redis.ResponseError, "done"]))


@pytest.mark.parametrize("kind", [redis.ResponseError, queue.Full])
def test_a_failure_in_a_handler_is_no_connection_error(kind: type[Exception]) -> None:
    error = kind()
    error.__context__ = redis.ConnectionError()
    with pytest.raises(kind):
        retried(mock.Mock(side_effect=[error, "done"]))


def test_no_attempt_is_made_while_the_search_replaces_a_server() -> None:
    steps = mock.MagicMock()
    steps.operation.side_effect = [redis.ConnectionError, "done"]
    with mock.patch("pyredis.testing.fault_search.marks.fault_in_progress", steps.lock):
        retried(steps.operation)
    attempt = ["lock.__enter__", "lock.__exit__", "operation"]
    assert [name for name, _, _ in steps.mock_calls] == attempt * 2


PASSING = """
starts = []

@pytest.fixture(scope="module")
def wide():
    starts.append(1)

@pytest.fixture
def prepared(pyredis_client):
    assert pyredis_client.incr("n") == 1

@fault_search(accept=KeyError, strict=False)
def test_accepted(pyredis_server, prepared, wide, tmp_path, caplog):
    assert len(starts) == 1 and not list(tmp_path.iterdir())
    (tmp_path / "file").touch()
    client = pyredis_server.client()
    {2: None}[client.incr("n")]
    assert client.get("n") == b"2"

@fault_search
def test_idempotent(pyredis_server):
    client = pyredis_server.client(retry=None)
    retried(client.sadd, "visits", "id")
    with no_faults():
        assert retried(client.scard, "visits") == 1

@fault_search
def test_random_keys(pyredis_client):
    for _ in range(2):
        pyredis_client.set(f"session:{uuid.uuid4()}", time.time())

@fault_search
def test_error_of_a_future_is_handled(pyredis_server):
    with ThreadPoolExecutor() as threads, contextlib.suppress(redis.ConnectionError):
        threads.submit(pyredis_server.client(retry=None).get, "key").result()

@fault_search(faults="lost-reply")
def test_late_fixture(request, pyredis_client):
    request.getfixturevalue("prepared")
    pyredis_client.get("n")

@pytest.fixture(scope="module")
def script():
    with Server() as server:
        server.client().script_load("return 1")
        yield server.client().register_script("return 1")

@fault_search(faults=["restart", "script-flush"])
def test_script_is_loaded_again(script):
    assert script() == script() == 1

@fault_search
def test_pipeline_asks_for_its_script(pyredis_client):
    pyredis_client.register_script("return 1")(client=pyredis_client.pipeline()).execute()

@pytest.fixture
def worker_that_always_raises():
    yield
    with ThreadPoolExecutor() as threads:
        threads.submit([].pop)

@fault_search(faults="lost-reply")
def test_worker_ends_as_usual(pyredis_client, worker_that_always_raises):
    pyredis_client.get("key")

@fault_search(faults="restart")
def test_restart_refuses_nobody(pyredis_server, pyredis_client, monkeypatch):
    address = ("127.0.0.1", pyredis_server.port)
    connect = lambda: socket.create_connection(address).close()
    monkeypatch.setattr(pyredis_server._node, "on_stop", [connect])
    pyredis_client.get("key")

@fault_search(max_runs=5, strict=False)
def test_bounded(pyredis_client):
    for _ in range(3):
        pyredis_client.set("key", 1)

@pytest.fixture(scope="module")
def lasting_clients():
    with Server() as server:
        yield [server.client(retry=None, single_connection_client=True) for _ in range(2)]

@fault_search(faults="restart", strict=False)
def test_clients_outlive_the_runs(lasting_clients):
    for client in lasting_clients:
        client.set("key", 1)

@fault_search(faults="outage", delay=0.05)
def test_an_outage_is_waited_for():
    client = FakeRedis()
    retried(client.incr, "n")
    with contextlib.suppress(redis.ConnectionError):
        client.get("n")
    with no_faults():
        assert client.get("n") == b"1"

@fault_search
def test_skips_itself():
    pytest.skip()

@fault_search(faults="restart")
def test_always_skips_a_part(pyredis_client, subtests):
    with subtests.test():
        pytest.skip()
    pyredis_client.get("key")

class TestInstance:
    @fault_search(faults="restart")
    def test_is_new(self, pyredis_client):
        assert not vars(self)
        self.value = pyredis_client.get("key")

class TestCase(unittest.TestCase):
    def setUp(self):
        self.client = self.enterContext(Server()).client()
        assert self.client.incr("n") == 1

    @fault_search(faults="lost-reply")
    def test_set_up_is_a_fixture(self):
        self.client.get("n")

@fault_search
@pytest.mark.xfail(run=False)
def test_is_never_run():
    pytest.exit("it has run")

@fault_search
@pytest.mark.xfail(strict=True, raises=AssertionError)
def test_known_bug(pyredis_client):
    assert pyredis_client.incr("n") == 1
"""


@pytest.mark.slow
def test_runs_are_counted_bounded_and_isolated(run_pytest_here: RunPytest) -> None:
    output = run_pytest_here(source_of(PASSING, strict=True)).stdout
    assert "= 15 passed, 1 skipped, 2 xfailed in " in output
    assert "test_accepted: 5 of 6 cases survived, 1 let an error reach the test\n" in output
    assert "test_idempotent: 3 of 3 cases survived; 1 command exempt\n" in output
    assert "test_bounded: 5 of 9 cases survived, 4 not tried\n" in output


@pytest.mark.slow
def test_the_search_works_with_other_plugins(run_pytest: RunPytest) -> None:
    pytest.importorskip("anyio", reason="needs the extra 'frameworks'")
    source = """
        @pytest.fixture
        def anyio_backend():
            return "asyncio"

        @fault_search
        @pytest.mark.anyio
        async def test_it(pyredis_async_client):
            await pyredis_async_client.set("other", 1)
            assert await pyredis_async_client.incr("n") == 1
        """
    plugins = ["-pxdist.plugin", "-n1", "-ppytest_timeout", "--timeout=60", "-panyio.pytest_plugin"]
    output = run_pytest(source_of(source), *plugins).stdout
    assert "The test fails if the reply to `INCRBY n 1` (command 2) is lost" in output
    assert "test_it: 3 of 6 cases survived, 1 broke, 2 not tried" in output


@pytest.mark.slow
def test_a_plugin_can_fail_a_run_without_an_exception(run_pytest: RunPytest) -> None:
    plugin = """
        import pytest
        counts = []

        @pytest.hookimpl(wrapper=True)
        def pytest_runtest_makereport():
            report = yield
            if counts and counts.pop() != 1:
                report.outcome, report.longrepr = "failed", "counted twice"
            return report
        """
    source = """
        from first import counts

        @fault_search
        def test_it(pyredis_client): counts.append(pyredis_client.incr("n"))
        """
    output = run_pytest(source_of(source), first_plugin=textwrap.dedent(plugin)).stdout
    assert "The test fails if the reply to `INCRBY n 1` (command 1) is lost (counted" in output


@pytest.mark.slow
def test_a_test_without_cases_runs_once(run_pytest_here: RunPytest) -> None:
    source = """
        runs = itertools.count()

        @pytest.fixture(scope="class")
        def wide():
            yield
            raise KeyError("in the teardown")

        class TestFirst:
            @fault_search
            def test_it(self, wide): assert next(runs) == 0

        @fault_search
        def test_second(): assert next(runs) == 1
    """
    output = run_pytest_here(source_of(source)).stdout
    assert "ERROR at teardown of TestFirst.test_it" in output
    assert "= 2 passed, 1 error in " in output


def test_the_commands_of_an_action_are_not_searched(run_pytest_here: RunPytest) -> None:
    source = """
        @fault_search(faults="lost-reply")
        def test_it(pyredis_server, pyredis_client):
            rival = pyredis_server.client()
            pyredis_server.faults.before_next(lambda: rival.incr("n"))
            assert pyredis_client.get("n") == b"1"
    """
    output = run_pytest_here(source_of(source)).stdout
    assert "test_it: 1 of 1 case survived" in output
    assert " 1 passed in " in output


def test_a_missing_package_is_not_blamed_on_the_program(
    run_pytest_here: RunPytest, monkeypatch: pytest.MonkeyPatch
) -> None:
    missing = mock.Mock(side_effect=ModuleNotFoundError(name="time_machine"))
    monkeypatch.setattr("pyredis.testing.errors.load", missing)
    output = run_pytest_here(source_of(COUNTER)).stdout
    assert "time_machine, of the extra 'testing': run pip install time-machine." in output
    assert " 1 failed in " in output


def test_no_faults_refuses_a_function_whose_body_runs_later() -> None:
    async def coroutine() -> None: ...

    def generator() -> Iterator[None]:
        yield

    for function in (coroutine, generator):
        with pytest.raises(UsageError, match="with no_faults"):
            no_faults()(function)


@pytest.mark.parametrize(
    "fixture", ["pyredis_server", pytest.param("pyredis_session_server", marks=pytest.mark.slow)]
)
def test_a_report_marks_the_hit_and_has_no_handshakes(run_pytest_here: RunPytest, fixture) -> None:
    source = f"""
        import pytest

        @pytest.mark.pyredis_fault_search(faults="lost-reply")
        def test_it({fixture}):
            client = {fixture}.client()
            client.set("count", 0)
            client.incr("count")
            assert client.get("count") == b"1"
    """
    output = run_pytest_here(source).stdout
    assert "-\n    SET count 0\n>>> INCRBY count 1\n    INCRBY count 1\n    GET count\n" in output
    assert "SETINFO" not in output
