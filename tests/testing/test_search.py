"""The search for a fault that breaks a test, run by a second pytest."""

from __future__ import annotations

import re
import sys
import textwrap
from collections.abc import Iterator

import pytest

from pyredis.testing import UsageError, no_faults
from pyredis.testing.search.run import Plan
from tests.testing.conftest import RunPytest

HEADER = """
import asyncio, contextlib, itertools, socket, threading, time, unittest
from concurrent.futures import ThreadPoolExecutor
import pytest, redis
from pyredis.testing import FakeRedis, Server, no_faults
search = pytest.mark.pyredis_search
"""
COUNTER = """
@search
def test_it(pyredis_client):
    pyredis_client.set("other", 1)
    assert pyredis_client.incr("n") == 1
"""


def source_of(text: str) -> str:
    return HEADER + textwrap.dedent(text)


def test_a_plan_is_read_as_it_is_written() -> None:
    plan = Plan("late-reply", "XGROUP-CREATE", 12)
    assert Plan.parse(str(plan)) == plan
    for text in ("", "restart", "restart:SET", "restart:SET:x", "boom:SET:1", "restart:SET:1:2"):
        with pytest.raises(UsageError, match="takes a value such as"):
            Plan.parse(text)


@pytest.mark.slow
def test_a_finding_names_the_option_that_repeats_it(run_pytest_here: RunPytest) -> None:
    output = run_pytest_here(source_of(COUNTER)).stdout
    assert "The test fails if the reply to `INCRBY n 1` (command 2) is lost (Assert" in output
    assert "test_it: 5 of 8 runs in " in output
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
        ("failover:INCRBY:1", "The fault failover:INCRBY:1 never fired"),
        ("nonsense", "--pyredis-fault takes a value such as"),
    ],
)
def test_one_run_is_repeated(run_pytest_here: RunPytest, option: str, expected: str) -> None:
    assert expected in run_pytest_here(source_of(COUNTER), f"--pyredis-fault={option}").stdout


FAILING = {
    "comes after the client's timeout (TimeoutError": """
        @search(faults="late-reply")
        def test_it(pyredis_server):
            async def get():
                async with asyncio.timeout(30):
                    await pyredis_server.async_client(socket_timeout=None).get("key")
            asyncio.run(get())
        """,
    "`GET key` (command 1) comes after the client's timeout (TimeoutError: Timeout": """
        @search(faults="late-reply")
        @pytest.mark.pyredis(tls=True)
        def test_it(pyredis_server):
            pyredis_server.client(socket_timeout=50, retry=None).get("key")
        """,
    "`INCRBY n 1` (command 1) comes after": """
        @search(faults="late-reply")
        def test_it():
            assert FakeRedis(socket_timeout=50).incr("n") == 1
        """,
    "`MULTI; INCRBY n 1; EXEC` (command 1) is lost": """
        class TestIt(unittest.TestCase):
            @search
            def test_it(self):
                with Server() as server:
                    self.assertEqual(server.client().pipeline().incr("n").execute(), [1])
        """,
    "is lost (Failed: it has not ended after 1 seconds": """
        @search(timeout=1)
        def test_it(pyredis_server):
            client = pyredis_server.client(socket_timeout=None)
            with no_faults():
                client.rpush("jobs", "a")
            client.blpop("jobs")
        """,
    "the reply to `INCRBY n 1` (command 1) is lost (AssertionError: twice": """
        @pytest.fixture
        def checked(pyredis_client):
            yield
            assert int(pyredis_client.get("n") or 0) <= 1, "twice"

        @search(accept=KeyError)
        def test_it(pyredis_client, checked):
            {1: None}[pyredis_client.incr("n")]
        """,
    "`SET key 1` (command 1), before that write is replicated": """
        @search(faults="failover")
        def test_it(pyredis_cluster):
            client = pyredis_cluster.client(socket_timeout=2)  # a retry would write again
            client.set("key", 1)
            assert client.get("key")
        """,
    "is lost (Failed: it has not ended after 1.1 seconds": """
        @search(timeout=1.1)
        def test_it(pyredis_server):
            client = pyredis_server.client(socket_timeout=None)
            with no_faults():
                client.rpush("jobs", "a")
            with ThreadPoolExecutor() as threads:
                threads.submit(client.blpop, "jobs").result()
        """,
    "is lost (Failed: it has not ended after 1.2 seconds": """
        @pytest.fixture
        def worker(pyredis_server):
            yield
            pyredis_server.client(socket_timeout=None).blpop("jobs")

        @search(timeout=1.2)
        def test_it(pyredis_client, worker):
            if pyredis_client.setnx("lock", 1):
                pyredis_client.rpush("jobs", "a")
        """,
    "is lost (AssertionError: in a thread": """
        @search
        def test_it(pyredis_client):
            def count():
                assert pyredis_client.incr("n") == 1, "in a thread"
            (thread := threading.Thread(target=count)).start()
            thread.join()
        """,
    "comes after the client's timeout (AssertionError: slow": """
        from time import monotonic

        @search(faults="late-reply")
        def test_it(pyredis_server):
            start = monotonic()
            pyredis_server.client(socket_timeout=None).get("key")
            assert monotonic() - start < 50, "slow"
        """,
    "is lost (AssertionError: in a task": """
        @search(accept=KeyError)
        def test_it(pyredis_client):
            if pyredis_client.incr("n") != 1:
                raise ExceptionGroup("tasks", [KeyError(), AssertionError("in a task")])
        """,
    "is lost (AssertionError: before the cleanup": """
        @search(accept=KeyError)
        def test_it(pyredis_client):
            try:
                assert (count := pyredis_client.incr("n")) == 1, "before the cleanup"
            finally:
                {1: None}[count]
        """,
    "is lost (Failed: in a thread": """
        @search
        def test_it(pyredis_client):
            count = lambda: pyredis_client.incr("n") == 1 or pytest.fail("in a thread")
            (thread := threading.Thread(target=count)).start()
            thread.join()
        """,
    "0` (command 3) is lost": """
        @search(faults="lost-reply", max_runs=2)
        def test_it(pyredis_client):
            for script in ("return 1", "return 1", "return redis.call('incr','n')"):
                assert pyredis_client.eval(script, 0) == 1
        """,
    "Accepting ExceptionGroup would": "@search(accept=ExceptionGroup)\ndef test_it(): pass",
    "The test fails without a fault": """
        runs = itertools.count()

        @search
        def test_it(pyredis_client):
            assert pyredis_client.set("key", 1) and next(runs)
        """,
    "It passed at first, but cannot be repeated": """
        runs = itertools.count()

        @search
        def test_it(pyredis_client):
            assert pyredis_client.set("key", 1) and not next(runs)
        """,
    "No fault fired, since the test sends other commands": """
        runs = itertools.count()

        @search
        def test_it(pyredis_client):
            next(runs) or pyredis_client.get("key")
        """,
    "The test sent no command": "@search\ndef test_it(pyredis_client): pyredis_client.ping()",
    "No command of the test can meet failover": """
        @search(faults="failover")
        def test_it(pyredis_client): pyredis_client.set("key", 1)
        """,
    "takes only the keywords accept, faults": "@search(runs=1)\ndef test_it(): pass",
    "would accept failed assertions": "@search(accept=Exception)\ndef test_it(): pass",
    "The option faults takes some of": "@search(faults=['fire'])\ndef test_it(): pass",
}


@pytest.mark.slow
@pytest.mark.parametrize("expected", FAILING)
def test_a_failure_is_explained(run_pytest_here: RunPytest, expected: str) -> None:
    output = run_pytest_here(source_of(FAILING[expected])).stdout
    assert expected in output
    assert " 1 failed in " in output


PASSING = """
starts = []

@pytest.fixture(scope="module")
def wide():
    starts.append(1)

@pytest.fixture
def prepared(pyredis_client):
    assert pyredis_client.incr("n") == 1

@search(accept=(redis.ConnectionError, redis.TimeoutError))
def test_accepted(pyredis_server, prepared, wide, tmp_path, caplog):
    assert len(starts) == 1 and not list(tmp_path.iterdir())
    (tmp_path / "file").touch()
    assert pyredis_server.client(retry=None).incr("n") == 2

@search(max_runs=5)
def test_bounded(pyredis_client):
    for _ in range(3):
        pyredis_client.set("key", 1)

class TestInstance:
    @search(faults="restart")
    def test_is_new(self, pyredis_client):
        assert not vars(self)
        self.value = pyredis_client.get("key")

class TestCase(unittest.TestCase):
    def setUp(self):
        self.client = self.enterContext(Server()).client()
        assert self.client.incr("n") == 1

    @search(faults="lost-reply")
    def test_set_up_is_a_fixture(self):
        self.client.get("n")

@search
@pytest.mark.xfail(strict=True)
def test_known_bug(pyredis_client):
    assert pyredis_client.incr("n") == 1

@search(faults="restart")
def test_own_patch(pyredis_client, monkeypatch):
    monkeypatch.setattr(time, "monotonic", time.monotonic)
    pyredis_client.get("key")

clocks = time.monotonic, socket.socket.recv

def test_nothing_stays_patched():
    assert time.monotonic is clocks[0] and socket.socket.recv is clocks[1]
"""


@pytest.mark.slow
def test_runs_are_counted_bounded_and_isolated(run_pytest_here: RunPytest) -> None:
    output = run_pytest_here(source_of(PASSING)).stdout
    assert " 6 passed, 1 xfailed in " in output
    assert re.search(r"test_accepted: 4 of 4 runs in .* s, 3 with an accepted exception\n", output)
    assert re.search(r"test_bounded: 5 of 12 runs in .* s, limited by max_runs\n", output)


@pytest.mark.slow
def test_the_search_works_with_other_plugins(run_pytest: RunPytest) -> None:
    source = """
        @pytest.fixture
        def anyio_backend():
            return "asyncio"

        @search
        @pytest.mark.anyio
        async def test_it(pyredis_async_client):
            await pyredis_async_client.set("other", 1)
            assert await pyredis_async_client.incr("n") == 1
        """
    plugins = ["-pxdist.plugin", "-n1", "-ppytest_timeout", "--timeout=60", "-panyio.pytest_plugin"]
    output = run_pytest(source_of(source), *plugins).stdout
    assert "The test fails if the reply to `INCRBY n 1` (command 2) is lost" in output
    assert "test_it: 5 of 8 runs in " in output


def test_the_commands_of_an_action_are_not_searched(run_pytest_here: RunPytest) -> None:
    source = """
        @search(faults="lost-reply")
        def test_it(pyredis_server, pyredis_client):
            rival = pyredis_server.client()
            pyredis_server.faults.before_next(lambda: rival.incr("n"))
            assert pyredis_client.get("n") == b"1"
    """
    output = run_pytest_here(source_of(source)).stdout
    assert "test_it: 1 of 1 runs in " in output
    assert " 1 passed in " in output


def test_a_missing_package_is_not_blamed_on_the_program(
    run_pytest_here: RunPytest, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(sys.modules, "time_machine", None)
    output = run_pytest_here(source_of(COUNTER)).stdout
    assert "\nThe search needs the package time_machine: run pip install time-machine.\n" in output
    assert " 1 failed in " in output


def test_no_faults_refuses_a_function_whose_body_runs_later() -> None:
    async def coroutine() -> None: ...

    def generator() -> Iterator[None]:
        yield

    for function in (coroutine, generator):
        with pytest.raises(UsageError, match="with no_faults"):
            no_faults()(function)
