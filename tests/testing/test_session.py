"""The server of a session: a child process that returns to the state of the wider fixtures."""

from __future__ import annotations

import gc
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import freezegun
import pytest
import redis

from pyredis.local import wait_until
from pyredis.testing import FakeRedis, MissedFault, Server, UsageError
from pyredis.testing.session.parent import SessionServer
from tests.testing.conftest import RunPytest
from tests.testing.helpers import wait_until_blocked

LIBRARY = "#!lua name=library\nredis.register_function('one', function() return 1 end)"


@pytest.fixture(scope="module")
def session() -> Iterator[SessionServer]:
    """A server on which a program has done its set-up."""
    server = SessionServer(["requirepass secret"], resets=True)
    client = server.client()
    client.set("kept", 1, ex=3600)
    client.xgroup_create("events", "workers", mkstream=True)
    client.script_load("return 1")
    client.function_load(LIBRARY)
    client.config_set("notify-keyspace-events", "Ex")
    client.execute_command("ACL SETUSER ada on nopass +@all")
    yield server
    server.stop()


@pytest.fixture
def server(session: SessionServer) -> Iterator[SessionServer]:
    with session.for_test():
        yield session


def state(client: redis.Redis) -> object:
    groups = client.xinfo_groups("events")
    scripts = client.info()["number_of_cached_scripts"]
    settings = client.config_get("notify-keyspace-events", "hz")
    keys = sorted(client.keys()), client.get("kept"), client.pexpiretime("kept")
    return keys, groups, scripts, settings, client.acl_list(), client.fcall("one", 0)


@pytest.mark.parametrize(
    "change",
    [
        lambda server: server.client().flushall(),
        lambda server: server.client().incr("kept"),
        lambda server: server.client().xgroup_destroy("events", "workers"),
        lambda server: server.client().script_flush(),
        lambda server: server.client().eval("return 2", 0),
        lambda server: server.client().function_flush(),
        lambda server: server.client().config_set("hz", 20),
        lambda server: server.client().acl_deluser("ada"),
        lambda server: server.client().replicaof("127.0.0.1", 1),
        lambda server: server.time.advance(days=1),
        lambda server: server.faults.out_of_memory(optional=True),
        lambda server: server.pause(optional=True),
        lambda server: server.restart(keep_data=False),
        lambda server: server.close(),
    ],
)
def test_a_test_leaves_the_state_that_it_has_found(session: SessionServer, change) -> None:
    with session.for_test():
        before = state(session.client())
        change(session)
    with session.for_test():
        assert state(session.client()) == before
        assert session.client().set("new", 1)


def test_the_options_of_a_marker_add_to_the_state(session: SessionServer) -> None:
    with session.for_test(hz=20, appendonly=True):
        client = session.client()
        assert (client.config_get("hz"), client.incr("kept")) == ({"hz": "20"}, 2)
        session.restart()
        assert client.get("kept") == b"2"
    with pytest.raises(UsageError, match="Invalid directive 'hz'"), session.for_test(hz="fast"):
        pass
    assert (client.config_get("hz"), client.get("kept")) == ({"hz": "10"}, b"1")


def test_a_blocked_consumer_outlasts_a_reset(session: SessionServer) -> None:
    consumer = session.client(retry=None, socket_timeout=None)
    with ThreadPoolExecutor() as threads:
        with session.for_test():
            reply = threads.submit(consumer.xreadgroup, "workers", "me", {"events": ">"}, block=0)
            wait_until_blocked(session.client())
        with session.for_test():
            session.client().xadd("events", {"order": 1}, id="1-1")
            assert "1-1" in str(reply.result(timeout=60))


def test_a_write_between_two_tests_is_undone(session: SessionServer) -> None:
    with session.for_test():
        pass
    session.client().set("late", 1)
    with session.for_test():
        assert not session.client().exists("late")


def test_it_ignores_a_frozen_clock_and_follows_advance(server: SessionServer) -> None:
    client, start = server.client(), time.time()
    with freezegun.freeze_time("2040-01-01"):
        assert client.exists("kept")
    server.time.advance(hours=2)
    assert not client.exists("kept")
    assert (time.time() - start) // 3600 == (server.time.now().timestamp() - start) // 3600 == 2
    server.time.rewind()
    assert client.time()[0] - start < 3600


def test_the_functions_of_a_fault_run_in_the_test(server: SessionServer) -> None:
    client, rival = server.client(), server.client()
    aim = {"where": lambda call: call.queued and call.queued[1].keys == (b"n",)}
    with server.faults.before_next(lambda: rival.set("n", 10), **aim) as fault:
        assert not fault.fired
        assert client.pipeline().incr("n").execute() == [11]
    assert (fault.fired, str(fault.command)) == (True, "EXEC")
    with pytest.raises(KeyError), server.faults.after_next(lambda: {}["failed"]):
        client.incr("n")
    with server.faults.after_next(server.kill):
        client.incr("n")
    with pytest.raises(redis.ConnectionError):
        server.client(retry=None).ping()


def test_a_finalizer_never_runs_in_the_thread_that_the_server_waits_for(
    server: SessionServer,
) -> None:
    def makes_no_collection(call: object) -> bool:
        before = gc.get_stats()
        kept = [[] for _ in range(10_000)]
        return bool(kept) and gc.get_stats() == before

    with server.faults.record(where=makes_no_collection, optional=False):
        server.client().get("key")


def test_faults_are_checked_as_on_any_server(server: SessionServer) -> None:
    with pytest.raises(UsageError, match="no command 'GTE'"):
        server.faults.fail_next(command="GTE")
    with pytest.raises(MissedFault, match="saw INCRBY n 1"), server.faults.drop_next(command="DEL"):
        server.client().incr("n")
    with server.faults.lose_next_reply():
        assert server.client().incr("n") == 3
    assert str(server.commands[-1]) == "INCRBY n 1"


def test_it_has_the_interface_of_a_server(server: SessionServer) -> None:
    assert [name for name in dir(Server) if name[0] != "_" and not hasattr(server, name)] == []
    assert FakeRedis.from_url(server.url).incr("kept") == 2
    assert FakeRedis(server=server, password="secret").incr("kept") == 3
    server.reset()
    assert server.client().get("kept") == b"1"


def test_a_stranger_cannot_control_it(server: SessionServer) -> None:
    with socket.create_connection(("127.0.0.1", server._control_port)) as sock:
        sock.sendall(bytes(16))
        assert sock.recv(1) == b""


@pytest.mark.slow
def test_a_bad_configuration_is_one_sentence() -> None:
    with pytest.raises(UsageError, match="no option or directive 'maxmemroy'"):
        SessionServer(["maxmemroy 1"], resets=True)


@pytest.mark.slow
@pytest.mark.unix("forks")
@pytest.mark.parametrize("forks", [False, True])
def test_it_dies_with_a_parent_that_is_killed(forks: bool) -> None:
    program = f"""if True:
        import os, sys
        from pyredis.testing.session.parent import SessionServer
        print((server := SessionServer([], resets=True)).port, flush=True)
        if {forks} and not os.fork():
            sys.stdin.read()  # this process keeps the pipe to the server open
            os._exit(0)
        os.kill(os.getpid(), {int(signal.SIGKILL)})
    """
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen([sys.executable, "-c", program], **pipes) as parent:
        address = "127.0.0.1", int(parent.stdout.readline())

        def is_refused() -> bool:
            with socket.socket() as sock:
                return sock.connect_ex(address) != 0

        wait_until(is_refused)


SET_UP = """
import os, pytest, redis

client = redis.Redis.from_url(os.environ["URL"])
client.set("at import", 1)

@pytest.fixture(scope="module")
def program():
    client.xgroup_create("events", "workers", mkstream=True)
    yield client.script_load("return 1")
    client.close()

@pytest.fixture(scope="module")
def late():
    client.set("late", 1)

def test_first():
    assert client.incr("n") == 1

@pytest.mark.parametrize("number", range(2))
def test_with_the_program(program, number):
    assert (client.incr("n"), client.incr("at import"), client.evalsha(program, 0)) == (1, 2, 1)
    client.xadd("events", {"number": number})
    assert client.xreadgroup("workers", "me", {"events": ">"})
"""
LATE = """
@pytest.mark.parametrize("number", range(2))
def test_with_a_late_fixture(request, number):
    request.getfixturevalue("late")
    assert client.incr("late") == 2
"""


@pytest.mark.slow
def test_what_fixtures_set_up_outlasts_the_tests(run_pytest: RunPytest) -> None:
    assert " 5 passed in " in run_pytest(SET_UP + LATE, "-opyredis_env=URL").stdout


@pytest.mark.slow
def test_it_also_does_on_the_server_of_a_url(run_pytest: RunPytest) -> None:
    with Server() as server:
        output = run_pytest(SET_UP, "-opyredis_env=URL", f"--pyredis-url={server.url}").stdout
        assert " 3 passed in " in output
        assert server.client().dbsize() == 0


@pytest.mark.slow
def test_the_reset_can_be_turned_off(run_pytest: RunPytest) -> None:
    source = """
        import pytest

        @pytest.mark.parametrize("number", [1, 2])
        def test_it(pyredis_session_server, pyredis_client, number):
            assert pyredis_client.incr("n") == number
    """
    assert " 2 passed in " in run_pytest(source, "-opyredis_reset=false").stdout


@pytest.mark.slow
def test_the_end_of_its_process_fails_tests_but_not_pytest(run_pytest: RunPytest) -> None:
    source = """
        import pytest

        @pytest.fixture(scope="module")
        def wide(): ...

        def test_log(pyredis_client):
            assert pyredis_client.eval("redis.log(redis.LOG_WARNING, 'a' .. 'bc')", 0)

        def test_kills(pyredis_server, request):
            pyredis_server.faults.fail_next()
            pyredis_server._process.kill()
            pyredis_server._process.wait()
            request.getfixturevalue("wide")

        @pytest.mark.pyredis_fault_search
        def test_later(): ...
    """
    output = run_pytest(source, "-opyredis_env=URL").stdout
    assert ": abc\n" in output
    assert "The process of the session's server has ended." in output
    assert "INTERNALERROR" not in output
