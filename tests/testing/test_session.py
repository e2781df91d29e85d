"""The server of a session: a child process that undoes the changes of the tests that ask."""

import contextlib
import gc
import random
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
    server = SessionServer(["requirepass secret"])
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
        lambda server: server.client().client_pause(10**6),
        lambda server: server.client().config_set("requirepass", "other"),
        lambda server: server.client().config_set("maxmemory", 1),
        lambda server: server.client().config_set("appendonly", "yes"),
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
        session.restart(keep_data=False)
        assert client.config_get("hz") == {"hz": "20"}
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


def test_a_directive_that_needs_a_restart_keeps_the_state(session: SessionServer) -> None:
    client = session.client()
    before = state(client)
    with session.for_test(databases=20):
        assert session.client(db=19).set("key", 1)
        assert state(client) == before
    assert (state(client), client.config_get("databases")) == (before, {"databases": "16"})


def test_listeners_and_scripts_outlast_a_reset(session: SessionServer) -> None:
    client = session.client(retry=None)
    with client.pubsub() as listener:
        listener.subscribe("news")
        assert listener.get_message(timeout=60)
        with session.for_test(maxmemory_policy="allkeys-lfu", users={"bob": "on nopass"}):
            assert client.acl_getuser("bob")
            client.config_set("hz", 20)
            client.slowlog_get()
            client.save()
            sha = client.script_load("return 2")
        assert (client.publish("news", "hello"), client.evalsha(sha, 0)) == (1, 2)
        assert not client.acl_getuser("bob")


def test_the_data_is_loaded_only_after_a_change(session: SessionServer) -> None:
    with session.client().pipeline() as transaction:
        transaction.watch("kept")  # a load would abort the transaction
        with session.for_test():
            session.client().get("kept")
        transaction.multi()
        assert transaction.ping().execute() == [True]


REQUESTS = [
    "SET s{n} {m}",
    "INCR s{n}",
    "DEL s{n}",
    "RPUSH l{n} {m}",
    "LPOP l{n}",
    "HSET h{n} f {m}",
    "HDEL h{n} f",
    "PEXPIREAT s{n} 900000000000{m}",
    "MOVE s{n} 1",
    "SWAPDB 0 1",
    "FLUSHDB",
    "CONFIG SET hz 2{m}",
    "EVAL redis.call('incr','s0');redis.call('incr','s{n}') 0",
    "CONFIG SET timeout 90{m}",
    "ACL SETUSER u{n} reset ~{m}",
    "ACL DELUSER u{n}",
]
# A late fixture sees the changes of its test, so it gets the requests that do not depend on them.
OF_LATE_FIXTURES = [
    each for each in REQUESTS if each.split()[0] in ("SET", "INCR", "RPUSH", "EVAL")
]


@pytest.mark.slow
def test_it_equals_a_server_that_has_never_seen_the_undone_tests() -> None:
    def send(requests: list[str], *clients: redis.Redis) -> None:
        for request in rng.choices(requests, k=rng.randrange(3)):
            words = request.format(n=rng.randrange(2), m=rng.randrange(9)).split()
            for client in clients:
                client.execute_command(*words)

    def digest(client: redis.Redis) -> object:
        keys = {key: (client.dump(key), client.pexpiretime(key)) for key in client.scan_iter()}
        return keys, client.config_get("hz", "timeout"), client.acl_list()

    rng = random.Random(1)
    session = SessionServer([])
    ours, plain = session.client(), FakeRedis()
    try:
        for _ in range(200):
            with session.for_plain_test():
                send(REQUESTS, ours, plain)
            with session.for_test():
                send(REQUESTS, ours)
                if rng.random() < 0.1:
                    session.restart(keep_data=False)
                if rng.random() < 0.3:
                    with session.for_wide_fixture():
                        send(OF_LATE_FIXTURES, ours, plain)
                send(REQUESTS, ours)
            assert digest(ours) == digest(plain)
    finally:
        session.stop()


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
    trigger = {"where": lambda call: call.queued and call.queued[1].keys == (b"n",)}
    with server.faults.before_next(lambda: rival.set("n", 10), **trigger) as fault:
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


def test_a_fake_client_does_not_find_a_stopped_server() -> None:
    server = SessionServer([])
    server.stop()
    assert FakeRedis("localhost", server.port).ping()  # A new FakeServer replies.


def test_a_stranger_cannot_control_it(server: SessionServer) -> None:
    with socket.create_connection(("127.0.0.1", server._control_port)) as sock:
        sock.sendall(bytes(16))
        assert sock.recv(1) == b""


@pytest.mark.slow
@pytest.mark.linux("limits the descriptors of another process")
def test_strangers_cannot_use_up_its_descriptors_for_good() -> None:
    import resource

    with contextlib.ExitStack() as stack:
        server = SessionServer([])
        stack.callback(server.stop)
        resource.prlimit(server._process.pid, resource.RLIMIT_NOFILE, (40, 40))
        for _ in range(40):
            stack.enter_context(socket.create_connection(("127.0.0.1", server._control_port)))
        server._idle.clear()  # so that the next call needs a new connection
        assert server.commands == []


@pytest.mark.slow
def test_a_bad_configuration_is_one_sentence() -> None:
    with pytest.raises(UsageError, match="no option or directive 'maxmemroy'"):
        SessionServer(["maxmemroy 1"])


@pytest.mark.slow
@pytest.mark.unix("forks")
@pytest.mark.parametrize("forks", [False, True])
def test_it_dies_with_a_parent_that_is_killed(forks: bool) -> None:
    program = f"""if True:
        import os, sys
        from pyredis.testing.session.parent import SessionServer
        print((server := SessionServer([])).port, flush=True)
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
WHO_IS_RESET = """
import os, pytest, redis

app = redis.Redis.from_url(os.environ["URL"])

def test_plain():
    assert app.incr("n") == 1

def test_with_a_fixture(pyredis_client):
    assert app.incr("n") == 2

@pytest.mark.pyredis
def test_with_a_marker():
    assert app.incr("n") == 2

def test_with_a_late_fixture(request):
    assert request.getfixturevalue("pyredis_client").incr("n") == 2

def test_with_the_sessions_fixture(pyredis_session_server):
    assert app.incr("n") == 2

def test_plain_again():
    assert app.incr("n") == 3
    app.close()
"""
LATE = """
@pytest.mark.parametrize("number", range(2))
def test_with_a_late_fixture(request, number):
    assert client.incr("cart") == 1
    request.getfixturevalue("late")
    assert client.incr("late") == 2
"""


@pytest.mark.slow
def test_what_fixtures_set_up_outlasts_the_tests(run_pytest: RunPytest) -> None:
    output = run_pytest(SET_UP + LATE, "-opyredis_env=URL", "-opyredis_reset=true").stdout
    assert " 5 passed in " in output


@pytest.mark.slow
def test_it_also_does_on_the_server_of_a_url(run_pytest: RunPytest) -> None:
    with Server() as server:
        options = "-opyredis_env=URL", f"--pyredis-url={server.url}"
        assert " 3 passed in " in run_pytest(SET_UP, *options, "-opyredis_reset=true").stdout
        assert " 6 passed in " in run_pytest(WHO_IS_RESET, *options).stdout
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
    assert "  abc\n" in output
    assert "The process of the session's server has ended." in output
    assert "INTERNALERROR" not in output


def test_only_a_test_that_asks_is_undone(run_pytest_here: RunPytest) -> None:
    assert " 6 passed in " in run_pytest_here(WHO_IS_RESET, "-opyredis_env=URL").stdout


@pytest.mark.slow
def test_a_failure_says_what_was_undone(run_pytest_here: RunPytest) -> None:
    source = """
        import pytest

        def test_first(pyredis_server, pyredis_client):
            pyredis_server.time.advance(hours=1)
            pyredis_client.config_set("hz", 20)
            pyredis_client.xadd("events", {"a": 1})

        @pytest.mark.parametrize("number", range(5))
        def test_between(pyredis_client, number):
            pyredis_client.set("other", 1)

        def test_last(pyredis_session_server):
            assert pyredis_session_server.client().xlen("events")
    """
    output = run_pytest_here(source, "-opyredis_env=URL").stdout
    assert "::test_first: CONFIG SET hz, XADD events\nThe clock was set back" in output
    assert output.count(": SET other\n") == 3
    assert "set pyredis_reset = false" in output


@pytest.mark.slow
@pytest.mark.unix("listens on a Unix socket")
def test_pyredis_config_alone_starts_it_before_collection(run_pytest: RunPytest) -> None:
    source = """
        import redis

        with redis.Redis(unix_socket_path="s") as client:
            client.ping()

        def test_it(): ...
    """
    assert " 1 passed in " in run_pytest(source, "-opyredis_config=unixsocket s").stdout


REDIRECT = "import os; os.environ['URL'] = 'redis://:secret@localhost/0'\n"
LIKE_PYTEST_ENV = f"""
import pytest

@pytest.hookimpl(tryfirst=True)
def pytest_load_initial_conftests():
    {REDIRECT}
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("plugin", "module", "options", "message"),
    [
        (LIKE_PYTEST_ENV, "", [], "A plugin has pointed URL at 127.0.0.1:6379, but"),
        (f"def pytest_sessionstart(): {REDIRECT}", "", [], "or a conftest has pointed URL"),
        ("", REDIRECT, [], "Importing test_program.py has pointed URL"),
        ("", REDIRECT, ["-pxdist", "-n1"], "Importing test_program.py has pointed URL"),
        ("", "import os; del os.environ['URL']\n", [], "has cleared URL"),
    ],
    ids=["early plugin", "late plugin", "module", "module under xdist", "deleted"],
)
def test_a_redirected_variable_stops_the_run(
    run_pytest: RunPytest, plugin: str, module: str, options: list[str], message: str
) -> None:
    source = f"{module}def test_it(): ..."
    result = run_pytest(source, "-opyredis_env=URL", *options, first_plugin=plugin)
    assert result.returncode
    assert message in result.stdout, result.stdout
    assert [word for word in ("passed", "secret", "INTERNALERROR") if word in result.stdout] == []


@pytest.mark.slow
def test_a_variable_may_select_another_database(run_pytest_here: RunPytest) -> None:
    source = """
        import os

        os.environ["URL"] = os.environ["URL"].replace("127.0.0.1", "localhost") + "/5"

        def test_it(): ...
    """
    assert " 1 passed in " in run_pytest_here(source, "-opyredis_env=URL={url}").stdout
