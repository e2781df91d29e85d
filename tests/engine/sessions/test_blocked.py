"""Blocked clients: which one is served, when and in what order, and what others observe."""

import random
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from pyredis.protocol.resp import Error, encode_command
from tests.support import (
    EngineClient,
    Listener,
    NullArray,
    RedisProcess,
    ReplyError,
    Status,
    new_client,
)

WRONGTYPE = ReplyError(b"WRONGTYPE Operation against a key holding the wrong kind of value")


class Clients:
    """Several clients of redis-server and as many of pyredis, which must receive the
    same replies.
    """

    def __init__(self, real: RedisProcess, count: int) -> None:
        self.real = [real.client() for _ in range(count)]
        self.real[0]("FLUSHALL")
        first = new_client()
        self.ours = [first, *(first.another() for _ in range(count - 1))]

    def block(self, who: int, *args: Any) -> None:
        """Send a command that must block."""
        number = self.real[who]("CLIENT", "ID")
        self.real[who].send(*args)
        while b"flags=b" not in self.real[0]("CLIENT", "LIST", "ID", number):
            pass
        self.ours[who].send(*args)
        assert self.ours[who].replies() == []

    def run(self, who: int, *args: Any) -> Any:
        """Run a command and assert that the replies are equal."""
        expected, got = self.real[who](*args), self.ours[who](*args)
        assert got == expected, f"{args!r}: redis {expected!r}, ours {got!r}"
        return got

    def run_first(self, *args: Any) -> Any:
        """Run a command as client 0."""
        return self.run(0, *args)

    def receive(self, who: int) -> Any:
        """Return the reply that a blocked client now receives from both servers."""
        expected = self.real[who].read()
        got = self.ours[who].replies()
        assert got == [expected]
        assert type(got[0]) is type(expected)
        return expected

    def assert_blocked(self, who: int) -> None:
        """Assert that a client has received nothing from either server, then unblock it."""
        assert self.ours[who].replies() == []
        assert self.ours[who].session.blocked is not None
        flags = self.real[0]("CLIENT", "LIST", "TYPE", "normal")
        port = self.real[who].socket.getsockname()[1]
        (line,) = [line for line in flags.splitlines() if b":%d laddr" % port in line]
        assert b"flags=b" in line

    def close(self) -> None:
        for real in self.real:
            real.close()
        for client in self.ours:
            client.engine.waiters._check()
            client.engine.disconnect(client.session)
        waiters = self.ours[0].engine.waiters
        assert not waiters.blocked
        assert waiters.key_count == 0
        self.ours[0].engine.ks._check()


@pytest.fixture
def clients(real_redis: RedisProcess) -> Iterator[Clients]:
    """Four clients of each server: client 0 runs commands, and clients 1, 2 and 3 block."""
    clients = Clients(real_redis, 4)
    yield clients
    clients.close()


def transaction(client: Callable[..., Any], *commands: str) -> Any:
    """Run commands in MULTI and EXEC; returns the reply of EXEC."""
    client("MULTI")
    for command in commands:
        client(*command.split())
    return client("EXEC")


# Which client is served


def test_blocked_clients_are_served_in_fifo_order(clients: Clients) -> None:
    for who in (1, 2, 3):
        clients.block(who, "BLPOP", "l", 0)
    clients.run(0, "RPUSH", "l", "a", "b")
    assert clients.receive(1) == [b"l", b"a"]
    assert clients.receive(2) == [b"l", b"b"]
    clients.assert_blocked(3)
    assert clients.run(0, "EXISTS", "l") == 0
    clients.run(0, "LPUSH", "l", "c")
    clients.receive(3)


def test_a_served_client_leaves_all_its_queues(clients: Clients) -> None:
    clients.block(1, "BLPOP", "k1", "k2", 0)
    clients.block(2, "BRPOP", "k2", "k1", 0)
    clients.run(0, "RPUSH", "k2", "a", "b")
    assert clients.receive(1) == [b"k2", b"a"]
    assert clients.receive(2) == [b"k2", b"b"]
    clients.run(0, "RPUSH", "k1", "c")
    assert clients.run(0, "LLEN", "k1") == 1


def test_key_named_twice_is_served_once(clients: Clients) -> None:
    clients.block(1, "BLPOP", "k", "k", 0)
    clients.run(0, "RPUSH", "k", "a", "b")
    clients.receive(1)
    assert clients.run(0, "LRANGE", "k", 0, -1) == [b"b"]


def test_whole_push_is_applied_before_any_client_is_served(clients: Clients) -> None:
    clients.block(1, "BLPOP", "l", 0)
    assert clients.run(0, "LPUSH", "l", "a", "b", "c") == 3
    assert clients.receive(1) == [b"l", b"c"]


def test_blmpop_pops_several_elements(clients: Clients) -> None:
    clients.block(1, "BLMPOP", 0, 2, "no", "l", "RIGHT", "COUNT", 2)
    clients.block(2, "BLMPOP", 0, 1, "l", "LEFT", "COUNT", 9)
    clients.run(0, "RPUSH", "l", *"abcd")
    assert clients.receive(1) == [b"l", [b"d", b"c"]]
    assert clients.receive(2) == [b"l", [b"a", b"b"]]


def test_other_types_do_not_wake_a_blocked_client(clients: Clients) -> None:
    clients.block(1, "BLPOP", "k", 0)
    clients.run(0, "SET", "k", 1)
    clients.assert_blocked(1)
    clients.run(0, "DEL", "k")
    clients.run(0, "SADD", "k", 1)
    clients.run(0, "DEL", "k")
    clients.assert_blocked(1)
    clients.run(0, "RPUSH", "k", 1)
    clients.receive(1)


def test_clients_blocked_on_another_type_are_skipped(clients: Clients) -> None:
    clients.block(1, "BZPOPMIN", "k", 0)
    clients.block(2, "BLPOP", "k", 0)
    clients.run(0, "RPUSH", "k", 1)
    clients.receive(2)
    clients.assert_blocked(1)
    clients.run(0, "ZADD", "k", 1, "m")
    clients.receive(1)


def test_wrong_type_is_an_error_only_when_the_command_runs(clients: Clients) -> None:
    clients.block(1, "BLPOP", "k1", "k2", 0)
    clients.run(0, "SET", "k1", 1)
    clients.assert_blocked(1)


def test_blmove_to_a_wrong_type_fails_on_wakeup_and_pops_nothing(clients: Clients) -> None:
    clients.run(0, "SET", "s", 1)
    clients.block(1, "BLMOVE", "l", "s", "LEFT", "LEFT", 0)
    clients.block(2, "BLPOP", "l", 0)
    clients.run(0, "RPUSH", "l", "a")
    assert clients.receive(1) == WRONGTYPE
    assert clients.receive(2) == [b"l", b"a"]


# Chains


def test_blmove_wakes_the_next_blocked_client(clients: Clients) -> None:
    clients.block(1, "BLMOVE", "k2", "k3", "LEFT", "RIGHT", 0)
    clients.block(2, "BLPOP", "k3", 0)
    clients.block(3, "BRPOPLPUSH", "k1", "k2", 0)
    assert clients.run(0, "RPUSH", "k1", "a") == 1
    assert clients.receive(3) == b"a"
    assert clients.receive(1) == b"a"
    assert clients.receive(2) == [b"k3", b"a"]


def test_circular_blmove_terminates(clients: Clients) -> None:
    clients.block(1, "BRPOPLPUSH", "k1", "k2", 0)
    clients.block(2, "BRPOPLPUSH", "k2", "k1", 0)
    clients.run(0, "RPUSH", "k1", "a")
    clients.receive(1)
    clients.receive(2)
    assert clients.run(0, "LRANGE", "k1", 0, -1) == [b"a"]


def test_blmove_onto_the_same_list_rotates_it(clients: Clients) -> None:
    clients.block(1, "BLMOVE", "l", "l", "LEFT", "RIGHT", 0)
    clients.run(0, "RPUSH", "l", "a", "b")
    assert clients.receive(1) == b"a"
    assert clients.run(0, "LRANGE", "l", 0, -1) == [b"b", b"a"]


# What makes a key ready


@pytest.mark.parametrize(
    "command",
    [
        "RENAME src k", "RENAMENX src k", "COPY src k", "LMOVE src k LEFT LEFT",
        "RPOPLPUSH src k", "SORT src ALPHA STORE k", "LINSERT k BEFORE a b", "LPUSHX k a",
    ],
)  # fmt: skip
def test_any_command_that_creates_the_key_wakes_the_client(clients: Clients, command: str) -> None:
    clients.run(0, "RPUSH", "src", "b", "a")
    clients.block(1, "BLPOP", "k", 0)
    clients.run(0, *command.split())
    if command.startswith(("LINSERT", "LPUSHX")):
        clients.assert_blocked(1)
    else:
        clients.receive(1)


def test_key_replacing_another_type_wakes_the_client(clients: Clients) -> None:
    for command in ("RENAME src k", "COPY src k REPLACE"):
        clients.run(0, "RPUSH", "src", "b", "a")
        clients.block(1, "BLPOP", "k", 0)
        clients.run(0, "SET", "k", 1)
        clients.run(0, *command.split())
        clients.receive(1)
        clients.run(0, "DEL", "k")


def test_key_from_another_database_wakes_the_client(clients: Clients) -> None:
    clients.run(0, "SELECT", 9)
    clients.run(0, "RPUSH", "k", "a", "b")
    clients.block(1, "BLPOP", "k", 0)
    clients.block(2, "BLPOP", "k", 0)
    clients.run(0, "MOVE", "k", 0)
    clients.receive(1)
    clients.receive(2)
    clients.block(3, "BLPOP", "j", 0)
    clients.run(0, "RPUSH", "j", "c")
    clients.assert_blocked(3)
    clients.run(0, "SWAPDB", 0, 9)
    clients.receive(3)


def test_restored_key_wakes_the_client(clients: Clients) -> None:
    clients.block(1, "BLPOP", "k", 0)
    clients.real[0]("RPUSH", "src", "a", "b")
    dump = clients.real[0]("DUMP", "src")
    clients.run(0, "RESTORE", "k", 0, dump)
    clients.receive(1)


# Transactions


def test_transaction_completes_before_any_client_is_served(clients: Clients) -> None:
    clients.block(1, "BLPOP", "l", 0)
    replies = transaction(clients.run_first, "LPUSH l a", "LPUSH l b", "LRANGE l 0 -1")
    assert replies == [1, 2, [b"b", b"a"]]
    assert clients.receive(1) == [b"l", b"b"]


def test_push_undone_in_the_same_transaction_wakes_no_client(clients: Clients) -> None:
    clients.block(1, "BLPOP", "l", 0)
    transaction(clients.run_first, "LPUSH l a", "DEL l")
    clients.assert_blocked(1)
    transaction(clients.run_first, "LPUSH l a", "DEL l", "SET l 1")
    clients.assert_blocked(1)
    transaction(clients.run_first, "DEL l", "LPUSH l b")
    assert clients.receive(1) == [b"l", b"b"]


def test_key_order_of_the_blocked_command_decides(client: EngineClient) -> None:
    """A woken client is served from the first ready key in its command's argument order.

    This is new in Redis 7.2, which executes the whole command again.
    """
    waiter, mover = client.another(), client.another()
    waiter.send("BLPOP", "k1", "k2", 0)
    transaction(client, "LPUSH k2 b", "LPUSH k1 a")
    assert waiter.replies() == [[b"k1", b"a"]]
    client("LPOP", "k2")
    mover.send("BLMOVE", "k2", "k1", "LEFT", "LEFT", 0)
    waiter.send("BLPOP", "k1", "k2", 0)
    client("RPUSH", "k2", "a", "b")
    assert mover.replies() == [b"a"]
    assert waiter.replies() == [[b"k1", b"a"]]


def test_commands_do_not_block_in_a_transaction(clients: Clients) -> None:
    replies = transaction(
        clients.run_first, "BLPOP l 0", "BRPOP l 1", "BLMOVE l m LEFT LEFT 0", "BRPOPLPUSH l m 0",
        "BLMPOP 0 1 l LEFT", "BLPOP l x", "RPUSH l a b", "BLPOP l 0", "BLMOVE l m LEFT LEFT 0",
    )  # fmt: skip
    assert replies[:5] == [NullArray(), NullArray(), None, None, NullArray()]


def test_serving_a_blocked_client_invalidates_watch(clients: Clients) -> None:
    clients.run(1, "WATCH", "l")
    clients.run(1, "WATCH", "m")
    clients.block(2, "BLMOVE", "l", "m", "LEFT", "LEFT", 0)
    clients.run(0, "RPUSH", "l", "a")
    clients.receive(2)
    clients.run(1, "MULTI")
    clients.run(1, "PING")
    assert clients.run(1, "EXEC") == NullArray()


# Input from a blocked client


def test_pipelined_commands_run_after_the_wait(client: EngineClient) -> None:
    waiter = client.another()
    wire = b"".join(
        encode_command(command.split())
        for command in (b"BLPOP l 0", b"LLEN l", b"BLPOP l 0", b"PING")
    )
    for cut in (len(wire), 30, 5):
        first, rest = wire[:cut], wire[cut:]
        assert waiter.raw(first) == b""
        assert waiter.raw(rest) == b""
        client("RPUSH", "l", "a")
        assert waiter.replies() == [[b"l", b"a"], 0]
        client("RPUSH", "l", "b")
        assert waiter.replies() == [[b"l", b"b"], Status(b"PONG")]


def test_pipelined_pushes_serve_one_by_one(client: EngineClient) -> None:
    one, two = client.another(), client.another()
    one.send("BLPOP", "l", 0)
    two.send("BLPOP", "l", 0)
    push = b"*3\r\n$5\r\nLPUSH\r\n$1\r\nl\r\n$1\r\n%d\r\n"
    assert client.raw(push % 1 + push % 2) == b":1\r\n:1\r\n"
    assert one.replies() == [[b"l", b"1"]]
    assert two.replies() == [[b"l", b"2"]]


def test_disconnected_client_pops_nothing(client: EngineClient) -> None:
    one, two = client.another(), client.another()
    one.send("BLPOP", "l", "m", 5)
    two.send("BLPOP", "l", 5)
    client.engine.disconnect(one.session)
    client.engine.waiters._check()
    client("RPUSH", "l", "a")
    assert two.replies() == [[b"l", b"a"]]
    assert client.engine.deadline_ms() is None


def test_closing_client_pops_nothing(client: EngineClient) -> None:
    waiter = client.another()
    waiter.send("BLPOP", "l", 0)
    client.engine.close(waiter.session, "now")
    client("RPUSH", "l", "a")
    assert client("LLEN", "l") == 1


# Time


def test_timeout_returns_null(client: EngineClient) -> None:
    for command in (
        "BLPOP l 0.1", "BRPOP l m 0.1", "BLMPOP 0.1 1 l LEFT", "BLMOVE l m LEFT LEFT 0.1",
        "BRPOPLPUSH l m 0.1",
    ):  # fmt: skip
        client.send(*command.split())
        client.tick(99)
        assert client.replies() == []
        assert client.engine.deadline_ms() == client.clock.monotonic_ms + 1
        client.tick(1)
        assert client.replies() == [NullArray()]
        client.session.resp3 = True
        client.send(*command.split())
        client.tick(100)
        assert client.take() == b"_\r\n"
        client.session.resp3 = False
    client.engine.waiters._check()


def test_timeout_replies_match_redis(clients: Clients) -> None:
    for command in (
        "BLPOP l 0.001", "BLMPOP 0.001 1 l LEFT", "BLMOVE l m LEFT LEFT 0.001",
        "BRPOPLPUSH l m 0.001",
    ):  # fmt: skip
        clients.real[1].send(*command.split())
        clients.ours[1].send(*command.split())
        clients.ours[1].tick(10)
        clients.receive(1)


def test_timeouts_fire_in_deadline_order(client: EngineClient) -> None:
    waiters = [client.another() for _ in range(5)]
    for waiter, timeout_s in zip(waiters, (5, 3, 0, 4, 3), strict=True):
        waiter.send("BLPOP", "l", timeout_s)
    client.tick(3000)
    assert [len(waiter.replies()) for waiter in waiters] == [0, 1, 0, 0, 1]
    client("RPUSH", "l", "a")
    assert [len(waiter.replies()) for waiter in waiters] == [1, 0, 0, 0, 0]
    client.tick(3_600_000)
    assert [len(waiter.replies()) for waiter in waiters] == [0, 0, 0, 1, 0]


def test_equal_deadlines_of_one_client_each_fire(client: EngineClient) -> None:
    waiter = client.another()
    for key in ("a", "b", "c"):
        waiter.send("BLPOP", key, 5)
        client("RPUSH", key, 1)
    waiter.send("BLPOP", "d", 5)
    assert len(waiter.replies()) == 3
    client.tick(5000)
    assert waiter.replies() == [NullArray()]


def test_canceled_deadlines_do_not_accumulate(client: EngineClient) -> None:
    waiter = client.another()
    for _ in range(500):
        waiter.send("BLPOP", "l", 3600)
        client("RPUSH", "l", "a")
    assert len(client.engine.waiters._deadlines._heap) < 140
    client.engine.waiters._check()


def test_expired_key_serves_no_client(client: EngineClient) -> None:
    waiter = client.another()
    waiter.send("BLPOP", "l", 0)
    transaction(client, "RPUSH l a", "PEXPIREAT l 1")
    assert waiter.replies() == []


# Side effects


def test_served_commands_are_propagated_and_emit_events(client: EngineClient) -> None:
    units: list[list[str]] = []
    engine = client.engine
    engine.feeds.append(
        Listener(lambda commands: units.append([b" ".join(argv).decode() for _, argv in commands]))
    )
    engine.update_observers()
    waiters = [client.another() for _ in range(4)]
    waiters[0].send("BLMOVE", "k1", "k2", "left", "RIGHT", 0)
    waiters[1].send("BLMPOP", 0, 1, "k2", "RIGHT", "COUNT", 5)
    waiters[2].send("BRPOP", "k1", 0)
    waiters[3].send("BRPOPLPUSH", "k1", "k3", 0)
    client("RPUSH", "k1", "a", "b", "c")
    assert units == [
        ["RPUSH k1 a b c"], ["LMOVE k1 k2 left RIGHT"], ["RPOP k1"], ["RPOPLPUSH k1 k3"],
        ["RPOP k2 1"],
    ]  # fmt: skip
    units.clear()
    waiters[0].send("BLPOP", "l", 1)
    client.tick(1000)
    assert units == []
    waiters[0].replies()
    waiters[0].send("BLPOP", "l", 0)
    transaction(client, "RPUSH l a", "SET x 1")
    assert units == [["MULTI", "RPUSH l a", "SET x 1", "EXEC"], ["LPOP l"]]


def test_expiry_is_propagated_before_the_client_blocks(client: EngineClient) -> None:
    units: list[Any] = []
    client("RPUSH", "l", "a")
    client("PEXPIRE", "l", 10)
    client.engine.feeds.append(Listener(units.append))
    client.engine.update_observers()
    client.clock.advance(11)
    client.send("BLPOP", "l", 0)
    assert units == [[(0, (b"DEL", b"l"))]]


def test_blocked_command_is_counted_once(client: EngineClient) -> None:
    waiter = client.another()
    entry = client.engine.table.entries["BLPOP"]
    waiter.send("BLPOP", "l", 0)
    assert entry.calls == 0
    client("RPUSH", "l", "a")
    assert entry.calls == 1
    waiter.send("BLPOP", "l", 1)
    client.tick(1000)
    assert entry.calls == 2
    assert entry.failed == 0


def test_client_unblock_ends_the_wait(clients: Clients) -> None:
    for reason, reply in (
        ("TIMEOUT", NullArray()),
        ("ERROR", b"UNBLOCKED client unblocked via CLIENT UNBLOCK"),
    ):
        clients.block(1, "BLPOP", "l", 0)
        real_id = clients.real[0]("CLIENT", "LIST", "TYPE", "normal")
        port = clients.real[1].socket.getsockname()[1]
        (line,) = [line for line in real_id.splitlines() if b":%d laddr" % port in line]
        number = line.split()[0].removeprefix(b"id=")
        assert clients.real[0]("CLIENT", "UNBLOCK", number, reason) == 1
        ours = clients.ours[1].session.id
        assert clients.ours[0]("CLIENT", "UNBLOCK", ours, reason) == 1
        assert clients.receive(1) == reply
        assert clients.ours[0]("CLIENT", "UNBLOCK", ours, reason) == 0


def test_notifications_to_the_pushing_client_keep_their_order() -> None:
    """The pushing client receives the event of its push before those of the resulting pops."""
    client = new_client(notify_keyspace_events="El")
    client.send("HELLO", 3)
    client.send("PSUBSCRIBE", "*")
    client.replies()
    waiter = client.another()
    waiter.send("BLPOP", "l", 0)
    client.send("RPUSH", "l", "a", "b")
    reply, *messages = client.replies()
    assert reply == 2
    assert [message[2] for message in messages] == [
        b"__keyevent@0__:rpush", b"__keyevent@0__:lpop"
    ]  # fmt: skip


def test_pause_delays_a_command_that_was_already_blocked(client: EngineClient) -> None:
    waiter = client.another()
    waiter.send("BLPOP", "l", 0)
    transaction(client, "RPUSH l a", "CLIENT PAUSE 1000")
    assert waiter.replies() == []
    assert all(session.postponed for session in client.engine.waiters.blocked)
    client.tick(1000)
    assert waiter.replies() == [[b"l", b"a"]]
    client.engine.waiters._check()


def test_permissions_are_checked_again_on_wakeup(client: EngineClient) -> None:
    waiter = client.another()
    waiter.send("BLPOP", "l", 0)
    waiter.session.gates = (lambda *_: Error("NOPERM no more"),)
    client("RPUSH", "l", "a")
    assert waiter.replies() == [ReplyError(b"NOPERM no more")]
    assert client("LLEN", "l") == 1


def test_random_traffic_loses_and_duplicates_nothing() -> None:
    rng = random.Random(11)
    client = new_client()
    workers = [client.another() for _ in range(6)]
    keys = ["k1", "k2", "k3"]
    pushed, popped = 0, 0
    for _ in range(800):
        worker = rng.choice(workers)
        if worker.session.blocked is None and rng.random() < 0.6:
            key, other = rng.sample(keys, 2)
            worker.send(*rng.choice((
                ["BLPOP", key, other, 1], ["BRPOP", key, 2], ["BLMPOP", 3, 1, key, "LEFT"],
                ["BLMOVE", key, other, "LEFT", "RIGHT", 1],
            )))  # fmt: skip
        elif rng.random() < 0.7:
            count = rng.randint(1, 3)
            client("RPUSH", rng.choice(keys), *range(pushed, pushed + count))
            pushed += count
        else:
            client.tick(rng.randint(0, 700))
        for worker in workers:
            popped += sum(isinstance(reply, list) for reply in worker.replies())
        client.engine.waiters._check()
        client.engine.ks._check()
    assert popped + sum(client("LLEN", key) for key in keys) == pushed
    assert popped > 100


def test_key_created_already_expired_wakes_no_client() -> None:
    client = new_client(notify_keyspace_events="KEA")
    waiter, listener = client.another(), client.another()
    listener("PSUBSCRIBE", "__keyevent*")
    waiter.send("BRPOPLPUSH", "l", "other", 1)
    client("SET", "l", 1, "EXAT", 1)
    assert not any(b"expired" in message[2] for message in listener.replies())
    assert waiter.replies() == []
