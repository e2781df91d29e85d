"""MULTI, EXEC and WATCH: errors, conditions, and atomic propagation."""

import pytest

from pyredis.protocol.resp import encode_command
from tests.support import DifferentialClient, EngineClient, Listener, NullArray, new_client

TRANSCRIPTS = {
    "empty": "MULTI / EXEC",
    "queue": "MULTI / SET a 1 / INCR a / GET a / EXEC / GET a",
    "discard": "MULTI / SET a 1 / DISCARD / GET a / DISCARD",
    "nothing open": "EXEC / DISCARD / UNWATCH",
    "arity": "MULTI x / EXEC x / DISCARD x / WATCH / UNWATCH x",
    "nested": "MULTI / MULTI / SET a 1 / EXEC",
    "watch inside": "MULTI / WATCH a / UNWATCH / EXEC",
    "unknown command": "MULTI / SET a 1 / NOSUCH a b / SET a 2 / EXEC / GET a / EXEC",
    "bad arity": "MULTI / GET / EXEC",
    "bad subcommand": "MULTI / CLIENT FOO / EXEC",
    "exec's own arity": "MULTI / EXEC x / EXEC",
    "errors inside": "SET a x / MULTI / INCR a / LPUSH a 1 / GET a / EXEC",
    "select": "MULTI / SET a 0 / SELECT 9 / SET a 9 / EXEC / GET a / SELECT 0 / GET a",
    "reset": "MULTI / SET a 1 / RESET / EXEC / GET a",
    "monitor": "MULTI / MONITOR / PING / EXEC / GET a",
    "auth": "MULTI / AUTH x / AUTH default y / EXEC",
    "watch unchanged": "WATCH a b / SET c 1 / MULTI / GET a / EXEC",
    "watch self": "WATCH a / SET a 1 / MULTI / GET a / EXEC / GET a",
    "unwatch": "WATCH a / SET a 1 / UNWATCH / MULTI / GET a / EXEC",
    "exec unwatches": "WATCH a / MULTI / EXEC / SET a 1 / MULTI / EXEC",
    "discard unwatches": "WATCH a / MULTI / DISCARD / SET a 1 / MULTI / PING / EXEC",
    "own writes inside": "WATCH a / MULTI / SET a 1 / SET a 2 / EXEC",
    "spoiled and wrong": "WATCH a / SET a 1 / MULTI / NOSUCH / EXEC",
    "watch when spoiled": "WATCH a / SET a 1 / WATCH b / MULTI / EXEC / MULTI / EXEC",
    "watch twice": "WATCH a a / WATCH a / UNWATCH / MULTI / EXEC",
    "incr": "SET a 1 / WATCH a / INCR a / MULTI / EXEC",
    "failing write": "SET a x / WATCH a / INCR a / MULTI / PING / EXEC",
    "resp3": "HELLO 3 / WATCH a / SET a 1 / MULTI / EXEC",
    "nulls": "MULTI / GET nokey / EXEC",
}


@pytest.mark.parametrize("name", TRANSCRIPTS)
def test_transaction_transcript_matches_redis(both: DifferentialClient, name: str) -> None:
    for line in TRANSCRIPTS[name].split(" / "):
        if line.startswith("HELLO"):
            both.real(*line.split())
            both.ours(*line.split())  # not compared, because the replies contain versions
        else:
            both(*line.split(" "))


@pytest.mark.parametrize(
    "lines",
    [
        "GET a, GET none, get a, GET empty",
        "GET a, GET list, GET a, GET a",
        "SET a 1, SET b 2, SET a 3, SET list 4",
        "SET a 1, SET b 2, SET a 3 NX, SET c 4",
        "MSET a 1 b 2, MSET b 3 c 4, MSET c 5 d 6, MSET a 7 a 8",
        "MSET a 1 b, MSET a 1 b, MSET a 1 b, MSET a 1 b",
        "GET a, GET a, GET a, STRLEN a",
    ],
)
def test_a_transaction_that_repeats_one_command_matches_redis(
    both: DifferentialClient, lines: str
) -> None:
    both("MSET", "a", "x", "empty", "")
    both("RPUSH", "list", "x")
    for line in ("MULTI", *lines.split(", "), "EXEC", "MGET a b c d list"):
        both(*line.split())


@pytest.mark.parametrize(
    "middle", ["INCR a", "GET", "NOSUCH", "SAVE", "MULTI", "WATCH a", "CLIENT GETNAME", "DISCARD"]
)
def test_a_transaction_has_the_same_replies_in_one_input_as_in_many(middle: str) -> None:
    lines = ["MULTI", "SET a 1", "INCR a", "GET a", middle, "INCR a", "GET a", "EXEC", "GET a"]
    together, apart = new_client(), new_client()
    for _ in range(2):  # a command is on the hot path once it has been used
        data = b"".join(encode_command(line.encode().split()) for line in lines)
        together.engine.feed(together.session, data)
        assert together.replies() == [apart(*line.split()) for line in lines]


def test_a_transaction_that_repeats_one_command_is_checked_and_counted(
    client: EngineClient,
) -> None:
    admin = client.another()
    admin("ACL", "SETUSER", "app", "on", "nopass", "+@all", "~*")
    client("AUTH", "app", "any")
    for patterns, refused in (("~*", 0), ("~[abc]", 1)):
        for line in ("MULTI", "GET a", "GET b", "GET c", "GET d"):
            client(*line.split())
        admin("ACL", "SETUSER", "app", "resetkeys", patterns)
        assert client("EXEC").count(None) == 4 - refused
    assert b"cmdstat_get:calls=7," in admin("INFO", "commandstats")


def test_quit_inside_multi_closes_the_connection(client: EngineClient) -> None:
    client("MULTI")
    assert client("QUIT") == b"OK"
    assert client.session.closing


def test_write_by_another_client_invalidates_watch(both: DifferentialClient) -> None:
    other = both.another()
    both("SET", "a", "1")
    both("WATCH", "a")
    other("SET", "a", "1")
    both("MULTI")
    assert both("EXEC") == NullArray()


def test_watch_applies_to_one_database(both: DifferentialClient) -> None:
    other = both.another()
    both("WATCH", "a")
    other("SELECT", 1)
    other("SET", "a", "1")
    both("MULTI")
    assert both("EXEC") == []


def test_hello_inside_changes_the_protocol_from_there_on(client: EngineClient) -> None:
    for line in ("MULTI", "GET nokey", "HELLO 3", "GET nokey"):
        client(*line.split())
    wire = client.raw(b"EXEC\r\n")
    assert wire.startswith(b"*3\r\n$-1\r\n%7\r\n")
    assert wire.endswith(b"_\r\n")


def test_replies_reflect_the_state_when_each_command_ran(both: DifferentialClient) -> None:
    both("SET", "a", "x")
    both("APPEND", "a", "y")
    both("MULTI")
    both("GET", "a")
    both("APPEND", "a", "z")
    assert both("EXEC") == [b"xy", 3]


def expiring(client: EngineClient, key: str, after_ms: int) -> None:
    """Set a key's TTL directly, without the EXPIRE command."""
    client("SET", key, "v")
    db = client.session.db
    db.set_expiry(key.encode(), client.engine.now_ms + after_ms)


def test_expiry_of_a_watched_key_aborts_exec(client: EngineClient) -> None:
    expiring(client, "a", 100)
    client("WATCH", "a")
    client.clock.advance(101)
    client("MULTI")
    assert client("EXEC") == NullArray()


def test_deleting_an_already_expired_key_does_not_abort_exec(client: EngineClient) -> None:
    expiring(client, "a", 100)
    client.clock.advance(101)
    client("WATCH", "a")
    client.another()("GET", "a")
    assert b"a" not in client.session.db.data
    client("MULTI")
    assert client("EXEC") == []


def test_recreating_an_already_expired_key_aborts_exec(client: EngineClient) -> None:
    expiring(client, "a", 100)
    client.clock.advance(101)
    client("WATCH", "a")
    client.another()("SET", "a", "new")
    client("MULTI")
    assert client("EXEC") == NullArray()


def test_flush_aborts_only_clients_that_watch_an_existing_key(client: EngineClient) -> None:
    other = client.another()
    client("SET", "a", "1")
    client("WATCH", "a")
    other("WATCH", "b")
    client.engine.watches.touch_all(client.session.db)
    for each in (client, other):
        each("MULTI")
    assert client("EXEC") == NullArray()
    assert other("EXEC") == []


def test_exec_is_propagated_as_one_unit(client: EngineClient) -> None:
    units: list[list[tuple[int, tuple[bytes, ...]]]] = []
    client.engine.feeds.append(Listener(units.append))
    client.engine.update_observers()
    for line in ("MULTI", "SET a 1", "GET a", "SELECT 2", "SET b 2", "EXEC"):
        client(*line.split())
    # It arrives in two parts, because the consumer has to select a database between them.
    assert units == [
        [(0, (b"MULTI",)), (0, (b"SET", b"a", b"1"))],
        [(2, (b"SET", b"b", b"2")), (2, (b"EXEC",))],
    ]


def test_single_write_is_propagated_without_multi(client: EngineClient) -> None:
    units: list[list[tuple[int, tuple[bytes, ...]]]] = []
    client.engine.feeds.append(Listener(units.append))
    client.engine.update_observers()
    for line in ("MULTI", "GET a", "SET a 1", "EXEC", "MULTI", "GET a", "EXEC"):
        client(*line.split())
    assert units == [[(0, (b"SET", b"a", b"1"))]]


def test_blocking_commands_do_not_block(both: DifferentialClient) -> None:
    both("MULTI")
    both("BLPOP", "nokey", "0")
    both("SET", "a", "1")
    assert both("EXEC") == [NullArray(), b"OK"]


def test_waiting_clients_are_served_after_the_whole_unit(both: DifferentialClient) -> None:
    waiting = both.another()
    both.block(waiting, "BLPOP", "l", "0")
    both("MULTI")
    both("LPUSH", "l", "a")
    both("LPUSH", "l", "b")
    both("EXEC")
    assert waiting.messages(1) == [[b"l", b"b"]]
    assert both("LLEN", "l") == 1


def test_aborted_transaction_releases_its_queue(client: EngineClient) -> None:
    client("MULTI")
    client("SET", "a", "x" * 100)
    assert client.session.transaction_size().argument_bytes == 104
    client("NOSUCH")
    client("SET", "b", "x" * 100)
    assert client.session.multi is not None
    assert len(client.session.multi) == 1
    client("DISCARD")
    assert client.session.transaction_size().argument_bytes == 0
    assert not client.session.gates


@pytest.mark.parametrize("here", ["missing", "expired", "live"])
@pytest.mark.parametrize("there", ["missing", "expired", "live"])
def test_swapdb_fails_a_transaction_only_if_a_live_key_comes_or_goes(
    client: EngineClient, here: str, there: str
) -> None:
    client.engine.expire.enabled = False
    for index, state in ((1, there), (0, here)):
        client("SELECT", index)
        if state != "missing":
            client("SET", "k", 1, "PX", 1 if state == "expired" else 1000)
    client.tick(2)
    client("WATCH", "k")
    client.another()("SWAPDB", 0, 1)
    client("MULTI")
    assert (client.raw(b"EXEC\r\n") == b"*-1\r\n") == ("live" in (here, there))
