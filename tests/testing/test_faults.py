"""Faults hit their targets, and fail a test that they miss; the server hides no bug."""

import contextlib
import gc
import queue
import socket
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from pyredis.testing import FakeRedis, FakeServer, Fault, MissedFault, Server, UsageError, actions
from pyredis.testing.channel import Channel
from pyredis.testing.runtime import await_actions
from tests.testing.helpers import wait_until_blocked

INCREMENT = "return redis.call('INCR', KEYS[1])"


@pytest.fixture
def server() -> Iterator[Server]:
    with Server() as server:
        yield server


@pytest.fixture
def client(server: Server) -> Iterator[redis.Redis]:
    """A client that a program would build, which retries once."""
    options = {"retry": Retry(NoBackoff(), 1), "health_check_interval": 60}  # PING on connecting
    with redis.Redis.from_url(server.url, client_name="app", **options) as client:
        yield client


def eval_after_noscript(client: redis.Redis) -> None:
    with pytest.raises(redis.exceptions.NoScriptError):
        client.evalsha("0" * 40, 0)
    client.eval(INCREMENT, 1, "n")


@pytest.mark.parametrize(
    ("trigger", "count", "hit"),
    [
        ({}, lambda c: (c.info(), c.get("n"), c.incr("n")), "INCRBY"),
        ({}, lambda c: c.register_script(INCREMENT)(["n"]), "EVALSHA"),
        ({"command": "EVALSHA"}, lambda c: c.register_script(INCREMENT)(["n"]), "EVALSHA"),
        ({"command": "EVALSHA"}, eval_after_noscript, "EVAL"),
        ({}, lambda c: c.pipeline(False).set("a", 1).incr("n").execute(), "SET"),
        ({"key": "n"}, lambda c: (c.set("a", 1), c.pipeline().incr("n").execute()), "EXEC"),
        ({"nth": 2}, lambda c: (c.set("a", 1), c.get("a"), c.incr("n")), "INCRBY"),
    ],
)
def test_a_lost_reply_counts_twice(
    server: Server, client: redis.Redis, trigger: dict, count: Callable, hit: str
) -> None:
    with server.faults.lose_next_reply(**trigger) as fault:
        count(client)
    assert (client.get("n"), [each.name for each in fault.hits]) == (b"2", [hit])
    assert fault.command is fault.hits[0]


@pytest.mark.parametrize(
    ("inject", "described"),
    [
        (lambda s: s.faults.lose_next_reply(command="incr"), "lose_next_reply(command='INCR')"),
        (lambda s: s.faults.fail_next(key="other"), "fail_next(key=b'other')"),
        (lambda s: s.faults.drop_next(nth=3), "drop_next(nth=3)"),
        (lambda s: s.faults.delay_next_reply(), "delay_next_reply()"),
        (lambda s: s.faults.after_next(s.kill, where=lambda c: False), "after_next(where=...)"),
        (lambda s: s.faults.out_of_memory(), "out_of_memory()"),
    ],
)
def test_a_missed_fault_lists_the_commands(
    server: Server, client: redis.Redis, inject: Callable[[Server], Fault], described: str
) -> None:
    client.ping()
    with pytest.raises(MissedFault) as caught, inject(server):
        client.pipeline(False).get("n").delete("n").execute()
    assert str(caught.value) == f"The fault {described} never fired; the server saw GET n, DEL n."


@pytest.mark.parametrize("check", [Server.close, Server.reset, lambda s: s.faults.check()])
@pytest.mark.parametrize(
    "inject",
    [
        Server.pause,
        lambda s: s.faults.delay(1),
        lambda s: s.faults.drop_connections(),
        lambda s: (s.faults.fail_next(), s.faults.clear()),
    ],
)
def test_a_fault_that_met_no_client_is_missed(
    server: Server, inject: Callable, check: Callable
) -> None:
    inject(server)
    with pytest.raises(MissedFault, match=r"saw no command|no client was connected"):
        check(server)


def test_a_missed_fault_does_not_hide_another_error() -> None:
    with pytest.raises(KeyError), Server() as server, server.faults.fail_next():  # noqa: PT012
        server.faults.drop_next()
        raise KeyError


def test_an_expected_error_does_not_hide_a_missed_fault(server: Server) -> None:
    with pytest.raises(redis.ResponseError), server.faults.fail_next(command="INCR"):
        server.client().incr("n", "x")
    with pytest.raises(MissedFault, match="saw INCRBY n x"):
        server.faults.check()


def test_a_fault_that_saw_only_health_checks_says_so(server: Server, client: redis.Redis) -> None:
    client.ping()
    with pytest.raises(MissedFault, match="such as PING"), server.faults.fail_next():
        client.ping()


@pytest.mark.parametrize("method", ["refuse_connections", "ignore_connections"])
def test_only_a_server_without_a_port_knows_that_nobody_has_connected(
    server: Server, method: str
) -> None:
    with getattr(server.faults, method)():
        pass
    client = FakeRedis(server=(fake := FakeServer()))
    client.ping()
    with pytest.raises(MissedFault, match="saw GET n"), getattr(fake.faults, method)():
        client.get("n")


async def nothing(*args: object) -> None:
    pass


@pytest.mark.parametrize(
    ("action", "where"), [(nothing, None), (lambda: nothing("x"), None), (print, nothing)]
)
def test_a_coroutine_is_not_silently_dropped(
    server: Server, client: redis.Redis, action: Callable, where: Callable | None
) -> None:
    with pytest.raises(UsageError, match="await"), server.faults.after_next(action, where=where):
        client.set("key", 1)


def test_a_generator_is_not_silently_dropped(server: Server, client: redis.Redis) -> None:
    with pytest.raises(UsageError, match="generator"), server.faults.after_next(client.scan_iter):
        client.set("key", 1)


def test_a_fault_must_fire_as_often_as_the_test_says(server: Server, client: redis.Redis) -> None:
    with server.faults.after_next(int, times=3, optional=True):
        client.set("key", 1)
    message = r"after_next\(times=3\) fired 1 of 3 times; the server saw SET key 1"
    with pytest.raises(MissedFault, match=message), server.faults.after_next(int, times=3):
        client.set("key", 1)


def test_where_cannot_use_a_client(
    server: Server, client: redis.Redis, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pyredis.testing.faults._WHERE_LIMIT_S", 0.01)
    rival = server.client(socket_timeout=5, retry=None)
    fault = server.faults.drop_next(where=lambda call: rival.exists("key"))
    with pytest.raises(UsageError, match="cannot use a client"), fault:
        client.get("key")


def is_connected(channel: Channel) -> bool:
    return (own := channel.proxy) is not None and not own.is_abandoned()


@pytest.mark.parametrize(("limit", "timeout"), [("_STUCK_TICKS", None), ("_ABANDONED_TICKS", 0.01)])
def test_an_action_that_waits_for_its_client_fails_the_test(
    server: Server, monkeypatch: pytest.MonkeyPatch, limit: str, timeout: float | None
) -> None:
    monkeypatch.setattr(actions, limit, 0)
    has_returned = threading.Event()
    server.faults.before_next(has_returned.wait)
    with socket.create_connection((server.host, server.port)) as sock:
        sock.sendall(b"GET key\r\n")
        sock.settimeout(timeout)
        with contextlib.suppress(TimeoutError):
            sock.recv(10)
    while not server.commands or any(map(is_connected, list(server._node.channels))):
        time.sleep(0.001)
    has_returned.set()
    with pytest.raises(UsageError, match="The action of before_next has kept its command waiting"):
        server.close()


def test_closing_waits_for_an_action_and_raises_its_exception(server: Server) -> None:
    def action() -> None:
        has_begun.set()
        time.sleep(0.05)
        raise KeyError

    has_begun = threading.Event()
    server.faults.before_next(action)
    with socket.create_connection((server.host, server.port)) as sock:
        sock.sendall(b"GET key\r\n")
        has_begun.wait()
    with pytest.raises(KeyError):
        server.close()


def test_the_seed_repeats_random_picks() -> None:
    def picks(server: Server) -> object:
        client = server.client()
        client.sadd("set", *range(1000))
        return client.srandmember("set", 5), client.spop("set", 5)

    with Server(seed=1) as server, Server(seed=2) as other:
        first = picks(server)
        server.reset()
        assert picks(server) == first != picks(other)


def test_faults_see_what_a_script_does(server: Server, client: redis.Redis) -> None:
    with server.faults.out_of_memory():
        assert client.eval("return redis.pcall('SET', 'key', 1).err and 1", 0) == 1
    with server.faults.lose_next_reply():
        client.eval("return redis.call('PUBLISH', 'news', 1)", 0)


def test_a_short_delay_does_not_end_a_longer_one(server: Server) -> None:
    server.faults.delay_next_reply(command=b"SET")
    server.faults.delay_next_reply(1)
    with socket.create_connection((server.host, server.port), 0.01) as sock:
        sock.sendall(b"SET a 1\r\nINCR n\r\n")
        server.time.advance(2)
        with pytest.raises(TimeoutError):
            sock.recv(10)


@pytest.mark.parametrize("command", [b"BLPOP jobs 0\r\n", b"SUBSCRIBE news\r\n"])
def test_a_hang_affects_a_client_that_waits_already(server: Server, command: bytes) -> None:
    with socket.create_connection((server.host, server.port)) as sock:
        sock.sendall(command)
        assert server.pause().fired


def test_a_hang_can_begin_at_a_command(server: Server) -> None:
    paused = queue.Queue()
    server.faults.before_next(lambda: paused.put(server.pause()))
    with socket.create_connection((server.host, server.port)) as sock:
        sock.sendall(b"INCR n\r\n")
        fault = paused.get(timeout=60)
        await_actions()
        assert fault.fired


def test_record_describes_each_command(server: Server, client: redis.Redis) -> None:
    record = server.faults.record()
    client.register_script(INCREMENT)(["n"])
    client.pipeline().get("n").execute()
    client.pipeline(False).lpush("n", 1).execute(raise_on_error=False)
    assert [(c.name, c.keys, c.changed_data, (c.error or "")[:9]) for c in record.hits] == [
        ("EVALSHA", (b"n",), True, ""),
        ("EXEC", (), False, ""),
        ("LPUSH", (b"n",), False, "WRONGTYPE"),
    ]
    assert list(map(str, record.hits[1].queued)) == ["MULTI", "GET n"]
    assert {each.port for each in record.hits} == {server.port}


def test_an_action_may_use_the_server(server: Server, client: redis.Redis) -> None:
    rival = server.client()
    server.faults.before_next(lambda: rival.set("n", 10), key="n", times=None)
    assert client.pipeline(False).incr("n").incr("other").incr("n").execute() == [11, 1, 11]


def test_the_reply_arrives_although_the_action_kills_the_server(server: Server) -> None:
    client = server.client(retry=None)
    server.faults.after_next(server.kill)
    assert client.set("key", 1)
    with pytest.raises(redis.ConnectionError):
        client.get("key")
    server.restart()
    assert client.get("key") is None


@pytest.mark.parametrize("trigger", [{}, {"where": lambda call: {}["failed"]}])
def test_an_exception_of_an_action_fails_the_test(
    server: Server, client: redis.Redis, trigger: dict
) -> None:
    with pytest.raises(KeyError), server.faults.after_next(lambda: {}["failed"], **trigger):
        client.set("key", 1)


def test_an_exception_of_an_action_is_not_hidden_by_its_consequence() -> None:
    with pytest.raises(KeyError), Server() as server:  # noqa: PT012
        server.faults.before_next(lambda: {}["failed"])
        assert server.client().get("key")
    assert repr(server).endswith("closed>")


def test_nth_counts_a_command_that_another_fault_hits(server: Server) -> None:
    faults = [server.faults.fail_next(nth=nth) for nth in (1, 3)]
    server.client().pipeline(False).get("a").get("b").get("c").get("d").execute(False)
    assert [str(each.command) for each in faults] == ["GET a", "GET c"]


def test_a_slow_reset_keeps_connections_and_forgets_denied_logins(server: Server) -> None:
    client = server.client(retry=None)
    with pytest.raises(redis.AuthenticationError):
        client.auth("wrong", "nobody")
    client.client_setname("kept")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("pyredis.engine.hotpath.TIME_SLICE_NS", -1)
        server.reset(keep_connections=True)
    assert (client.client_getname() in ("kept", b"kept"), client.acl_log()) == (True, [])


def test_a_command_that_is_blocked_already_can_lose_its_reply(server: Server) -> None:
    client = server.client(retry=None)
    with ThreadPoolExecutor() as threads:
        popped = threads.submit(client.blpop, "jobs", 0)
        wait_until_blocked(client)
        server.faults.lose_next_reply(nth=2)
        client.rpush("jobs", "job")
        assert isinstance(popped.exception(), redis.ConnectionError)


@pytest.mark.parametrize("reset", [False, True])
def test_a_connection_ends_before_its_command(server: Server, reset: bool) -> None:
    server.faults.drop_next(reset=reset)
    with socket.create_connection((server.host, server.port)) as sock:
        sock.sendall(b"INCR n\r\n")
        if reset:
            with pytest.raises(ConnectionResetError):
                sock.recv(1)
        else:
            assert sock.recv(1) == b""
    assert server.client().get("n") is None


def test_a_late_reply_arrives_when_its_time_has_passed(server: Server) -> None:
    server.faults.delay_next_reply(3600)
    with socket.create_connection((server.host, server.port), 0.01) as sock:
        sock.sendall(b"INCR n\r\n")
        server.time.advance(minutes=59)
        with pytest.raises(TimeoutError):
            sock.recv(10)
        assert server.client().get("n") == b"1"
        server.time.advance(minutes=1)
        sock.settimeout(None)
        assert sock.recv(10) == b":1\r\n"


def test_a_paused_server_executes_its_input_afterwards(server: Server) -> None:
    with socket.create_connection((server.host, server.port), 0.01) as sock:
        server.pause()
        sock.sendall(b"INCR n\r\n")
        with pytest.raises(TimeoutError):
            sock.recv(10)
        assert server.commands == []
        server.resume()
    assert server.client().get("n") == b"1"


def test_a_connect_times_out(server: Server, client: redis.Redis) -> None:
    client.ping()
    with server.faults.ignore_connections():
        assert client.get("key") is None
        with pytest.raises(TimeoutError):
            socket.create_connection((server.host, server.port), 0.01)
    assert server.client(retry=None).ping()


@pytest.mark.unix("Windows refuses a connection when the queue is full")
def test_a_connect_to_a_vanished_host_times_out(server: Server) -> None:
    with server.faults.ignore_connections():
        server.kill()
        with pytest.raises(TimeoutError):
            socket.create_connection((server.host, server.port), 0.01)
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection((server.host, server.port))


@pytest.mark.parametrize("method", ["refuse_connections", "ignore_connections"])
def test_a_fault_of_the_port_may_last_until_the_server_closes(method: str) -> None:
    with Server() as server:
        getattr(server.faults, method)()
        with pytest.raises((ConnectionRefusedError, TimeoutError)):
            socket.create_connection((server.host, server.port), 0.01)


def test_a_reply_is_lost_with_tls() -> None:
    with Server(tls=True) as server, server.faults.lose_next_reply():
        client = server.client(retry=Retry(NoBackoff(), 1))
        assert client.pipeline(False).set("a", 1).incr("n").execute() == [True, 2]


@pytest.mark.parametrize(
    "inject",
    [
        lambda faults: faults.fail_next(keys="a"),
        lambda faults: faults.fail_next(key=["a"]),
        lambda faults: faults.drop_next(nth=0),
        lambda faults: faults.record(where="SET"),
        lambda faults: faults.after_next(None),
        lambda faults: faults.delay(),
        lambda faults: faults.delay_next_reply(0),
    ],
)
def test_a_bad_trigger_is_refused(server: Server, inject: Callable) -> None:
    with pytest.raises(UsageError):
        inject(server.faults)


# What else could hide a bug, or make one up


def test_the_collector_does_not_start_inside_the_server(server: Server) -> None:
    def makes_no_collection(call: object) -> bool:
        before = gc.get_stats()
        kept = [[] for _ in range(10_000)]
        return bool(kept) and gc.get_stats() == before

    with server.faults.record(where=makes_no_collection, optional=False):
        FakeRedis(server=server).get("key")


def test_the_collector_runs_again_after_a_server() -> None:
    before, threads = gc.get_threshold(), threading.active_count()
    with Server() as server:
        server.client().ping()
    assert (gc.get_threshold(), threading.active_count()) == (before, threads)


def test_unordered_replies_follow_the_seed() -> None:
    def replies(seed: int) -> list[list]:
        with Server(seed=seed, set_max_listpack_entries=30, hash_max_listpack_entries=30) as server:
            client = server.client(decode_responses=True, protocol=2)
            client.set_response_callback("SMEMBERS", list)
            client.set_response_callback("SUNION", list)
            client.mset(dict.fromkeys(names, 1))
            found = [client.keys(), list(client.scan_iter())]
            client.sadd("set", *names)
            client.sadd("small", *names[:20])
            client.hset("hash", mapping=dict(zip(names, names, strict=True)))
            assert client.smembers("small") == names[:20]  # as in Redis
            assert client.hkeys("hash") == client.hvals("hash") == list(client.hgetall("hash"))
            assert all(field == value for field, value in client.hscan_iter("hash"))
            fields = list(client.hscan_iter("hash", no_values=True))
            return [*found, client.smembers("set"), client.sunion("small", "set"), fields]

    names = [f"n{number:02}" for number in range(40)]
    first = replies(1)
    assert first == replies(1)
    for one, other in zip(first, replies(2), strict=True):
        assert sorted(one) == sorted(other) == names
        assert {*one[:10]} != {*other[:10]}


def test_time_moves_for_the_program_until_the_last_server_ends() -> None:
    start = time.time()
    with Server() as first:
        with Server() as second:
            first.time.advance(days=1)
            second.time.advance(days=1)
        assert (time.time() - start) // 86400 == 2
        assert first.client().time()[0] <= time.time()
    assert time.time() - start < 86400


def test_a_fake_server_has_time_and_faults() -> None:
    server, start = FakeServer(), time.time()
    client = FakeRedis(server=server, retry=Retry(NoBackoff(), 1))
    server.faults.lose_next_reply()
    assert client.pipeline(False).set("a", 1, ex=60).incr("n").execute() == [True, 2]
    server.faults.after_next(lambda: server.time.advance(days=1))
    assert (client.incr("n"), client.get("a")) == (3, None)
    server.time.rewind()
    assert time.time() - start < 86400


@pytest.mark.unix("uses a Unix socket")
def test_a_unix_socket_and_a_fake_client_reach_the_server(tmp_path: Path) -> None:
    path = tmp_path / "s"
    with Server(unixsocket=path) as server:
        with redis.Redis(unix_socket_path=str(path), retry=None) as client:
            FakeRedis.from_url(server.url).incr("n")
            server.restart()
            assert (client.incr("n"), client.client_info()["flags"]) == (2, "U")
        with pytest.raises(UsageError, match="already in use"):
            Server(unixsocket=path)
        server.kill()
    assert not path.exists()


@pytest.mark.parametrize(("command", "is_kept"), [("SCRIPT LOAD return", True), ("SAVE", False)])
def test_reset_keeps_connections_unless_more_than_data_may_have_changed(
    command: str, is_kept: bool
) -> None:
    with Server(password="secret") as server:
        client = server.client(retry=None)
        for _ in range(2):
            client.client_setname("kept")
            client.set("key", 1)
            client.execute_command(*command.split())
            server.reset(keep_connections=True)
            assert (client.dbsize(), client.info()["number_of_cached_scripts"]) == (0, 0)
            assert bool(client.client_getname()) == is_kept


@pytest.mark.parametrize(
    "transport", ["tcp", "memory", pytest.param("tls", marks=pytest.mark.slow)]
)
def test_the_commands_of_an_action_use_up_no_fault(transport: str) -> None:
    with Server(tls=transport == "tls") as server:
        rival = FakeRedis(server=server) if transport == "memory" else server.client()
        server.faults.before_next(lambda: rival.incr("rival"))
        fault = server.faults.lose_next_reply()
        with pytest.raises(redis.ConnectionError):
            server.client(retry=None).set("own", 1)
        assert str(fault.command) == "SET own 1"
        with server.faults.fail_next(), pytest.raises(redis.ResponseError):
            rival.get("rival")


def test_faults_hit_other_threads_while_an_action_runs(server: Server) -> None:
    both = threading.Barrier(2, timeout=10)
    for key in ("key0", "key1"):
        server.faults.before_next(both.wait, key=key)
    other = threading.Thread(target=server.client().get, args=["key0"])
    other.start()
    server.client().get("key1")
    other.join()


def test_a_reset_that_keeps_connections_restarts_the_uptime(server: Server) -> None:
    server.time.advance(days=1)
    server.reset(keep_connections=True)
    assert server.client().info("server")["uptime_in_days"] == 0


def test_a_targeted_fault_hits_while_an_action_runs(server: Server) -> None:
    shared, both = server.client(), threading.Barrier(2, timeout=10)
    server.faults.before_next(lambda: (shared.incr("rival"), both.wait(), both.wait()))
    other = threading.Thread(target=server.client().get, args=["key"])
    other.start()
    both.wait()
    try:
        with server.faults.fail_next(key="own"), pytest.raises(redis.ResponseError):
            shared.incr("own")
    finally:
        both.wait()
        other.join()
