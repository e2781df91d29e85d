"""String commands compared with redis-server; propagation and storage are tested separately."""

import random
import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyredis.commands.args import integer
from pyredis.protocol.resp import Error
from tests.support import DifferentialClient, EngineClient, Listener, new_client

FAR_S, FAR_MS = 99_999_999_999, 99_999_999_999_999


def same_value(both: DifferentialClient, *keys: str) -> None:
    """Assert that both servers hold the same strings, and TTLs on the same keys."""
    for key in keys:
        both("GET", key)
        assert (both.real("PTTL", key) > 0) == (key.encode() in both.ours.session.db.expires)


def propagated(client: EngineClient) -> list[tuple[bytes, ...]]:
    """Return a list that collects the commands propagated from now on."""
    log: list[tuple[bytes, ...]] = []
    client.engine.feeds.append(Listener(lambda commands: log.extend(argv for _, argv in commands)))
    client.engine.update_observers()
    return log


# SET and GET


@pytest.mark.parametrize(
    "options",
    [
        "", "NX", "xx", "NX XX", "NX NX", "GET", "NX GET", "XX GET", "KEEPTTL", "KEEPTTL GET XX",
        f"EXAT {FAR_S}", f"PXAT {FAR_MS} NX", "EX 100", "px 100000 GET", "EX 100 EX 200",
        "EX 100 PX 200", "EX 100 KEEPTTL", "KEEPTTL EX 100", "PERSIST", "EX", "foo", "EX x",
        "EX 0", "EX -1", "PX 0", "EXAT 0", "PXAT -5", f"EX {2**63 - 1}", f"PX {2**63 - 1}",
        f"EXAT {2**63 - 1}", "PXAT 1000", "EX 0 NX", "EX x GET",
    ],
)  # fmt: skip
def test_set_options_match_redis(both: DifferentialClient, options: str) -> None:
    both("SET", "ttl", "old", "EX", 1000)
    both("RPUSH", "list", "x")
    for key in ("missing", "ttl", "list"):
        both("SET", key, "new", *options.split())
        if not (key == "list" and both("TYPE", key) == b"list"):
            same_value(both, key)


def test_set_overwrites_any_type_and_drops_the_ttl(both: DifferentialClient) -> None:
    both("RPUSH", "k", "x")
    both("GET", "k")
    both("SET", "k", "v", "EX", 100)
    both("SET", "k", b"\r\n\0")
    same_value(both, "k")


@pytest.mark.parametrize(
    ("name", "amount"),
    [(n, a) for n in ("SETEX", "PSETEX") for a in (100_000, 0, -1, "x", 2**63 - 1, "", "1.5")],
)
def test_setex_matches_redis(both: DifferentialClient, name: str, amount: object) -> None:
    both(name, "k", amount, "v")
    same_value(both, "k")


def test_setnx_getset_and_getdel_match_redis(both: DifferentialClient) -> None:
    both("RPUSH", "list", "x")
    for _ in range(2):
        both("SETNX", "a", "1")
        both("SETNX", "list", "1")
        both("GETSET", "b", "2")
        both("GETSET", "list", "2")
        both("EXPIRE", "b", 100)
        same_value(both, "a", "b")
    for key in ("a", "a", "list"):
        both("GETDEL", key)
    both("GETSET", "b", "3")
    same_value(both, "a", "b")


@pytest.mark.parametrize(
    "options",
    [
        "", "EX 100", "PX 100000", f"EXAT {FAR_S}", f"pxat {FAR_MS}", "EXAT 1", "PXAT 1", "PERSIST",
        "PERSIST EX 10", "KEEPTTL", "NX", "GET", "EX", "EX 0", "EX x", "EX 1 EX 100", "EXAT -1",
    ],
)  # fmt: skip
def test_getex_matches_redis(both: DifferentialClient, options: str) -> None:
    both("SET", "plain", "v")
    both("SET", "ttl", "5", "EX", 1000)
    both("INCR", "ttl")
    both("RPUSH", "list", "x")
    for key in ("plain", "ttl", "list", "missing"):
        both("GETEX", key, *options.split())
    same_value(both, "plain", "ttl")


def test_keys_expire_at_their_deadline(client: EngineClient) -> None:
    client("SET", "a", "1", "PX", 1500)
    client("SETEX", "b", 1, "1")
    client.clock.advance(1500)
    assert client("MGET", "a", "b") == [b"1", None]
    assert client("SET", "a", "2", "KEEPTTL", "GET") == b"1"
    client.clock.advance(1)
    assert client("GET", "a") is None
    assert client("SET", "a", "3", "XX") is None
    assert client("INCR", "b") == 1
    client.clock.advance(10_000)
    assert client("MGET", "a", "b") == [None, b"1"]


def test_multi_key_commands_match_redis(both: DifferentialClient) -> None:
    both("MSET", "a", "1", "b", "2", "a", "3")
    both("INCR", "a")
    both("APPEND", "b", "x")
    both("RPUSH", "list", "x")
    both("MGET", "a", "b", "list", "missing", "a")
    both("MGET", "a", "a")
    both("MSETNX", "c", "1", "a", "2")
    both("MSETNX", "c", "1", "d", "2", "c", "3")
    both("MSET", "list", "now a string", "c", "9")
    both("MGET", "a", "b", "c", "d", "list")
    for name in ("MSET", "MSETNX"):
        both(name, "a")
        both(name, "a", "1", "b")


def test_mset_clears_ttls_and_notifies_each_key(client: EngineClient) -> None:
    log = propagated(client)
    client("SET", "a", "1", "EX", 10)
    client("MSET", "a", "2", "b", "3")
    assert not client.session.db.expires
    assert client.engine.ks.dirty == 3
    assert log[1:] == [(b"MSET", b"a", b"2", b"b", b"3")]


# Bytes by position


def test_append_and_strlen_match_redis(both: DifferentialClient) -> None:
    both("SET", "n", "10")
    both("INCR", "n")
    both("RPUSH", "list", "x")
    for key in ("n", "new", "list", "empty"):
        for value in ("", "5", "", "xyz") if key != "empty" else ("",):
            both("APPEND", key, value)
            both("STRLEN", key)
    both("MGET", "n", "new", "empty")
    both("INCR", "n")


@pytest.mark.parametrize("offset", [0, 1, 3, 10, -1, "x", 2**29 - 1, 2**62, 2**63])
def test_setrange_matches_redis(both: DifferentialClient, offset: object) -> None:
    both("MSET", "text", "hello", "n", "10")
    both("INCR", "n")
    both("RPUSH", "list", "x")
    for key in ("text", "n", "missing", "list"):
        for value in ("", "ab"):
            if offset == 2**29 - 1 and not value:
                continue
            both("SETRANGE", key, offset, value)
    both("MGET", "text", "n", "missing")


def test_getrange_matches_redis_for_all_signs(both: DifferentialClient) -> None:
    both("MSET", "text", "hello", "one", "x", "n", "12")
    both("INCR", "n")
    both("APPEND", "text", " you")
    positions = [0, 1, 4, 8, 9, 100, -1, -2, -9, -10, -100, 2**63 - 1, -(2**63)]
    for key in ("text", "one", "n", "missing"):
        for start in positions:
            for end in positions:
                both("GETRANGE", key, start, end)
    both("RPUSH", "list", "x")
    both("SUBSTR", "text", 1, 3)
    both("GETRANGE", "text", "x", "1")
    both("GETRANGE", "text", "1", "")
    both("GETRANGE", "list", 0, "x")
    both("GETRANGE", "list", 0, 1)


def test_lengths_are_limited() -> None:
    client = new_client(proto_max_bulk_len=1024 * 1024)
    too_long = b"ERR string exceeds maximum allowed size (proto-max-bulk-len)"
    assert client("SETRANGE", "k", 1024 * 1024 - 1, "x") == 1024 * 1024
    assert client("APPEND", "k", "") == 1024 * 1024
    assert client("APPEND", "k", "x") == too_long
    assert client("SETRANGE", "k", 1024 * 1024, "x") == too_long
    assert client("SETRANGE", "missing", 1024 * 1024, "x") == too_long
    assert client("EXISTS", "missing") == 0


def test_replies_are_safe_from_later_changes(client: EngineClient) -> None:
    client("SET", "k", "a")
    client("APPEND", "k", "b")
    client("APPEND", "k", "c")
    assert type(client.session.db.data[b"k"]) is bytearray
    ctx = client.engine.ctx
    handlers = client.engine.table.entries
    for name, args in [("GET", []), ("MGET", [b"k"]), ("GETRANGE", [b"0", b"9"]), ("GETEX", [])]:
        reply = handlers[name].handler(ctx, b"k", *args)
        assert all(type(item) is bytes for item in (reply if name == "MGET" else [reply]))


# Counters


@pytest.mark.parametrize(
    "value",
    ["10", "0", "-1", "-0", "+1", " 1", "1 ", "01", "", "x", "1.0", "1_0", 2**63 - 1, 2**63,
     -(2**63), -(2**63) - 1, "9" * 30],
)  # fmt: skip
def test_counters_match_redis(both: DifferentialClient, value: object) -> None:
    both("RPUSH", "list", "x")
    for name in ("INCR", "DECR"):
        both("SET", "k", value)
        both("INCR", "list")
        both(name, "k")
        both(name, "k")
        both("GET", "k")
    for name in ("INCRBY", "DECRBY"):
        both("DEL", "k")
        both(name, "list", value)
        both(name, "k", value)
        both(name, "k", value)
        both(name, "k", -5)
        both("GET", "k")


def test_a_counter_is_a_string_to_every_command(both: DifferentialClient) -> None:
    both("SET", "n", "98", "EX", 1000)
    both("INCR", "n")
    both("INCR", "n")
    same_value(both, "n")
    for args in (
        "STRLEN n", "GETRANGE n 0 0", "GETBIT n 3", "BITCOUNT n", "BITPOS n 1", "LCS n n",
        "BITFIELD n GET u8 0", "GETEX n", "INCRBYFLOAT n 0.5", "SET n 7 GET", "INCRBY n 1",
        "SETRANGE n 1 x", "DEL n", "INCR n", "SETBIT n 7 0", "GET n", "INCR n", "APPEND n 5",
        "INCR n", "BITOP NOT m n", "MGET n m", "INCR n", "GETSET n 1", "INCR n", "GETDEL n",
    ):  # fmt: skip
        both(*args.split())


@pytest.mark.parametrize(
    "increment",
    ["0.1", "-3.25", "1e5", "5.0e3", "0x10", "1e4000", "1e5000", "inf", "-inf", "nan", "x", "",
     " 1", "1 ", "3", "1e-17", "0"],
)  # fmt: skip
def test_incrbyfloat_matches_redis(both: DifferentialClient, increment: str) -> None:
    both("RPUSH", "list", "x")
    both("SET", "ttl", "3.0e3", "EX", 1000)
    both("MSET", "text", "x", "long", "9" * 40)
    both("INCR", "n")
    for key in ("missing", "ttl", "text", "list", "n", "long"):
        both("INCRBYFLOAT", key, increment)
        both("INCRBYFLOAT", key, increment)
    same_value(both, "missing", "ttl", "text", "n", "long")


@given(st.one_of(st.integers(), st.floats(allow_nan=False), st.text(" +-_0123456789x", max_size=9)))
def test_only_canonical_integers_are_integers(number: object) -> None:
    text = str(number).encode()
    try:
        got: int | None = integer(text)
    except Error:
        got = None
    canonical = re.fullmatch(rb"0|-?[1-9][0-9]*", text) is not None
    assert got == (int(text) if canonical and -(2**63) <= int(text) < 2**63 else None)


# LCS


@pytest.mark.parametrize("protocol", [2, 3])
def test_lcs_matches_redis(both: DifferentialClient, protocol: int) -> None:
    both.real("HELLO", protocol)
    both.ours.session.resp3 = protocol == 3
    both("MSET", "a", "ohmytext", "b", "mynewtext", "empty", "", "n", "1")
    both("INCR", "n")
    both("APPEND", "b", "s")
    both("RPUSH", "list", "x")
    for options in (
        "", "LEN", "IDX", "IDX MINMATCHLEN 4", "idx withmatchlen", "IDX MINMATCHLEN 4 WITHMATCHLEN",
        "LEN WITHMATCHLEN", "IDX LEN", "MINMATCHLEN", "MINMATCHLEN x", "IDX MINMATCHLEN -4",
        "MINMATCHLEN 4", "foo", "IDX MINMATCHLEN 99",
    ):  # fmt: skip
        for keys in ("a b", "b a", "a missing", "empty a", "n n", "a list", "missing list"):
            both("LCS", *keys.split(), *options.split())


def test_lcs_rejects_inputs_that_exceed_the_memory_limit_of_redis() -> None:
    client = new_client(proto_max_bulk_len=1024 * 1024)
    client("MSET", "a", "x" * 511, "b", "x" * 511, "c", "x" * 512)
    assert client("LCS", "a", "b", "LEN") == 511
    assert client("LCS", "a", "c", "LEN") == (
        b"ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len"
    )


# Effects


def test_relative_expiry_is_propagated_as_an_absolute_time(client: EngineClient) -> None:
    log = propagated(client)
    now = client.clock.time_ms
    story: list[tuple[str, str]] = [
        ("SET k 1", "SET k 1"),
        ("SET k 1 EX 10", f"SET k 1 PXAT {now + 10_000}"),
        ("SET k 1 nx get", ""),
        ("SET k 1 xx Get", "SET k 1 xx"),
        (f"set k 1 XX pxat {now + 10_000} GET", f"set k 1 XX pxat {now + 10_000} GET"),
        ("SETEX k 10 1", f"SET k 1 PXAT {now + 10_000}"),
        ("PSETEX k 10000 1", f"SET k 1 PXAT {now + 10_000}"),
        ("GETEX k", ""),
        ("GETEX k PERSIST", "PERSIST k"),
        ("GETEX k PERSIST", ""),
        ("GETEX k EX 10", f"PEXPIREAT k {now + 10_000}"),
        ("INCRBYFLOAT k 0.5", "SET k 1.5 KEEPTTL"),
        ("GETSET k 2", "SET k 2"),
        ("GETEX k PXAT 1", "DEL k"),
        ("GETDEL k", ""),
        ("INCR k", "INCR k"),
        ("GETDEL k", "DEL k"),
        ("SETRANGE k 5 x", "SETRANGE k 5 x"),
        ("SETRANGE k 5 ", ""),
        ("SETNX k 1", ""),
        ("MSETNX k 1", ""),
    ]
    for request, expected in story:
        client(*request.split(" "))
        assert b" ".join(b" ".join(argv) for argv in log) == expected.encode(), request
        log.clear()


class Events(list[str]):
    """A stub that records keyspace notifications."""

    def __init__(self) -> None:
        self.channels = {b"a channel": "its subscribers"}

    def publish(self, channel: bytes, event: bytes) -> int:
        self.append(event.decode())
        return 0


def test_string_commands_emit_events() -> None:
    client = new_client(notify_keyspace_events="KA")
    client.engine.pubsub = events = Events()  # type: ignore[assignment]
    for request, expected in [
        ("SET k 1 EX 10", "set expire"),
        ("GETEX k PERSIST", "persist"),
        ("GETEX k EX 9", "expire"),
        ("INCR k", "incrby"),
        ("DECRBY k 2", "incrby"),
        ("INCRBYFLOAT k 2", "incrbyfloat"),
        ("APPEND k x", "append"),
        ("SETRANGE k 1 x", "setrange"),
        ("GETEX k PXAT 1", "del"),
        ("MSET k 1 k 2", "set set"),
        ("GETDEL k", "del"),
    ]:
        client(*request.split())
        assert " ".join(events) == expected, request
        events.clear()


@pytest.mark.parametrize("seed", range(3))
def test_random_string_commands_match_redis(both: DifferentialClient, seed: int) -> None:
    rng = random.Random(seed)
    values = ["", "a", "10", "-5", "3.5", "x" * 30, " 1", str(2**63 - 1)]
    both("RPUSH", "list", "x")
    for _ in range(250):
        key = rng.choice(["a", "b", "c", "list"])
        value = rng.choice(values)
        number = rng.choice([0, 1, -1, 3, -7, 20, 2**63 - 1])
        request = rng.choice(
            [
                ("SET", key, value, *rng.choice([(), ("NX",), ("XX", "GET"), ("EX", 1000)])),
                ("GET", key), ("GETSET", key, value), ("GETDEL", key), ("APPEND", key, value),
                ("SETRANGE", key, rng.randrange(9), value), ("GETRANGE", key, number, 20),
                ("INCRBY", key, number), ("DECRBY", key, number), ("INCRBYFLOAT", key, value),
                ("MGET", key, "a", "b"), ("MSETNX", key, value, "c", value), ("LCS", key, "a"),
                ("STRLEN", key), ("GETEX", key, "PERSIST"),
            ]
        )  # fmt: skip
        if key == "list" and request[0] in ("SET", "MSETNX"):
            continue
        both(*request)
        both("MGET", "a", "b", "c")
    both.ours.session.db._check()
    same_value(both, "a", "b", "c")


@pytest.mark.parametrize(
    "line",
    [
        *("SET k 10|INCRBYFLOAT k 1", "INCRBYFLOAT k 5", "SET k 1|INCRBYFLOAT k 0.5"),
        *("INCRBYFLOAT k 1e39", "INCRBYFLOAT k 1e300", "INCRBYFLOAT k 5|COPY k l|RENAME l k"),
        *("INCRBYFLOAT k 5|GETEX k EX 100", "MULTI|INCRBYFLOAT k 5|EXEC", "INCRBYFLOAT k 5|INCR k"),
        *("INCRBYFLOAT k 5|SET k 5", "INCRBYFLOAT k 5|GETSET k 7", "INCRBYFLOAT k 5|APPEND k 1"),
        *("INCRBYFLOAT k 5|DECRBY k 2", "INCRBYFLOAT k 5|SETRANGE k 1 2", "INCRBYFLOAT k 5|GET k"),
        *("INCRBYFLOAT k 5|MGET k k", "INCRBYFLOAT k 5|SETBIT k 7 0", "INCRBYFLOAT k 5|TOUCH k"),
        *("INCRBYFLOAT k 5|INCRBYFLOAT k 7", "INCRBYFLOAT k 5|STRLEN k", "INCRBYFLOAT k 5|TYPE k"),
        *("INCRBYFLOAT k 5|LPUSH k 1", "INCRBYFLOAT k 5|SUBSTR k 0 0", "INCRBYFLOAT k 5|LCS k k"),
        *("INCRBYFLOAT k 5|MOVE k 1|SELECT 1|MOVE k 0|SELECT 0", "INCRBYFLOAT k 5|BITCOUNT k"),
        *("INCRBYFLOAT k 5|SET k 6 GET", "INCRBYFLOAT k 5|GETDEL k", "INCRBYFLOAT k 5|PFADD k a"),
    ],
)
def test_encoding_after_incrbyfloat_matches_redis(both: DifferentialClient, line: str) -> None:
    for command in line.split("|"):
        both(*command.split())
    both("OBJECT", "ENCODING", "k")


@pytest.mark.parametrize("options", [(), ("EX", 100)])
def test_set_wakes_a_consumer_that_is_blocked_on_the_key(
    client: EngineClient, options: tuple[object, ...]
) -> None:
    client("XGROUP", "CREATE", "k", "group", "$", "MKSTREAM")
    client.send("XREADGROUP", "GROUP", "group", "me", "BLOCK", 0, "STREAMS", "k", ">")
    client.another()("SET", "k", "text", *options)
    assert [reply[:9] for reply in client.replies()] == [b"WRONGTYPE"]


@pytest.mark.parametrize("unit", ["EX", "px"])
@pytest.mark.parametrize("before", ["PING", "SET k old EX 7", "SET k old PX 1", "RPUSH k old"])
def test_a_lone_ttl_acts_like_one_among_other_options(unit: str, before: str) -> None:
    def effects(repetitions: int) -> list[object]:
        client = new_client(notify_keyspace_events="KEAnm")
        subscriber = client.another()
        subscriber("PSUBSCRIBE", "*")
        seen: list[object] = []
        log = propagated(client)
        for amount in (1, 100, 0, -1, "1.5", "", 2**63 // 1000, 2**63 - 1):
            client("DEL", "k")
            client(*before.split())
            client.clock.advance(2)
            seen.append(client("SET", "k", "new", *[unit, amount] * repetitions))
            seen.append(client("PTTL", "k"))
        return [seen, log, subscriber.replies()]

    # An option may be repeated. That changes nothing, but needs the parser of all options.
    assert effects(repetitions=1) == effects(repetitions=2)
