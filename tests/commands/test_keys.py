"""Generic key commands, compared with redis-server where it supports them."""

from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pyredis.data.datatypes.registry import type_of
from pyredis.data.structures.hashes import Hash
from pyredis.data.structures.lists import List
from pyredis.data.structures.sets import Set
from pyredis.data.structures.zset import ZSet
from tests.support import DifferentialClient, EngineClient, new_client
from tests.support.observe import Observer


def test_existence_commands_match_redis(both: DifferentialClient) -> None:
    both("MSET", "a", 1, "b", 2)
    both("RPUSH", "l", "x")
    for name in ("EXISTS", "TOUCH", "DEL", "UNLINK"):
        both(name)
        both(name, "nothing")
    both("EXISTS", "a", "a", "b", "c")
    both("TOUCH", "a", "a", "b", "c")
    for key in ("a", "l", "c"):
        both("TYPE", key)
    both("DEL", "a", "a", "c")
    both("UNLINK", "b", "l", "c")
    both("DBSIZE")


def test_keys_matches_redis(both: DifferentialClient) -> None:
    for key in ("", "hello", "hallo", "h*llo", "hxlo", "a\x00b"):
        both("SET", key, 1)
    for pattern in ("*", "h*", "h?llo", "h\\*llo", "h[ae]llo", "[", "", "**", "nothing"):
        both.unordered("KEYS", pattern)
    both("KEYS")


@pytest.mark.parametrize(
    "cursor", ["0", "+0", "-0", "7x", "1 ", "18446744073709551615", "18446744073709551616"]
)
def test_scan_cursor_parsing_matches_redis(both: DifferentialClient, cursor: str) -> None:
    both("SCAN", cursor)  # in an empty database, any cursor is at the end


@pytest.mark.parametrize(
    "options",
    [
        ("MATCH", "k*"), ("COUNT", "100"), ("TYPE", "string"), ("TYPE", "LIST"), ("TYPE", "bogus"),
        ("COUNT", "0"), ("COUNT", "x"), ("COUNT",), ("WRONG", "1"), ("match", "k1", "type", "hash"),
        ("COUNT", "1000", "MATCH", "*", "TYPE", "string"), ("COUNT", "9223372036854775807"),
    ],
)  # fmt: skip
def test_scan_options_match_redis(both: DifferentialClient, options: tuple[str, ...]) -> None:
    both("MSET", "k1", 1, "k2", 2, "x", 3)
    both("RPUSH", "list", 1)
    expected, got = both.real("SCAN", 0, *options), both.ours("SCAN", 0, *options)
    if isinstance(expected, list):
        expected[1].sort()
        got[1].sort()
    assert got == expected


@settings(max_examples=30, deadline=None)
@given(st.data())
def test_scan_returns_every_key_that_stays(data: st.DataObject) -> None:
    client = new_client()
    stay = {b"stay%d" % n for n in range(data.draw(st.integers(0, 60)))}
    for key in stay:
        client("SET", key, 1)
    seen: set[bytes] = set()
    cursor, step = b"0", 0
    while True:
        cursor, page = client("SCAN", cursor, "COUNT", data.draw(st.integers(1, 20)))
        seen.update(page)
        if cursor == b"0":
            break
        for _ in range(data.draw(st.integers(0, 4))):
            step += 1
            client("SET", f"comes{step}", 1)
            client("DEL", f"comes{data.draw(st.integers(1, step))}")
    assert stay <= seen
    client.engine.ks._check()


def test_scan_deletes_expired_keys(client: EngineClient) -> None:
    client("SET", "short", 1)
    client("PEXPIRE", "short", 10)
    client("SET", "long", 1)
    client.clock.advance(11)
    observer = Observer(client)
    assert client("DBSIZE") == 2
    assert client("KEYS", "*") == [b"long"]
    assert client("SCAN", 0) == [b"0", [b"long"]]
    assert client("DBSIZE") == 1
    assert observer.events() == ["0:short expired"]
    assert observer.propagated() == ["0:DEL short"]


def test_randomkey_returns_live_keys(client: EngineClient) -> None:
    assert client("RANDOMKEY") is None
    for key in "abc":
        client("SET", key, 1)
    client("PEXPIRE", "a", 1)
    client.clock.advance(2)
    assert {client("RANDOMKEY") for _ in range(50)} == {b"b", b"c"}


@pytest.mark.parametrize("live_key", [None, b"live"])
def test_randomkey_passes_any_number_of_expired_keys(
    client: EngineClient, live_key: bytes | None
) -> None:
    for number in range(1000):
        client("SET", number, 1, "PX", 1)
    if live_key:
        client("SET", live_key, 1)
    client.clock.advance(2)
    assert client("RANDOMKEY") == live_key


def test_randomkey_finds_the_live_key_among_many_that_cannot_be_deleted(
    client: EngineClient,
) -> None:
    for number in range(1000):
        client("SET", number, 1, "PX", 1)
    client("SET", "live", 1)
    client.clock.advance(2)
    client.engine.ks.may_expire = False
    assert {client("RANDOMKEY") for _ in range(5)} == {b"live"}


def test_randomkey_terminates_when_expired_keys_cannot_be_deleted(client: EngineClient) -> None:
    client("SET", "a", 1)
    client("PEXPIRE", "a", 1)
    client.clock.advance(2)
    client.engine.ks.may_expire = False
    assert client("RANDOMKEY") == b"a"


def test_rename_matches_redis(both: DifferentialClient) -> None:
    both("RENAME", "nothing", "x")
    both("RENAMENX", "nothing", "nothing")
    both("SET", "a", 1)
    both("EXPIRE", "a", 100)
    both("RENAME", "a", "a")
    both("RENAMENX", "a", "a")
    both("SET", "b", 2)
    both("RENAMENX", "a", "b")
    both("RENAME", "a", "b")
    both("GET", "b")
    both("TTL", "b")
    both("RENAMENX", "b", "c")
    both("TTL", "c")
    both("SET", "plain", 1)
    both("RENAME", "plain", "c")
    both("TTL", "c")
    both.unordered("KEYS", "*")


def test_copy_matches_redis(both: DifferentialClient) -> None:
    both("COPY", "nothing", "x")
    both("SET", "a", 1)
    both("EXPIRE", "a", 100)
    both("COPY", "a", "b")
    both("COPY", "a", "b")
    both("TTL", "b")
    both("SET", "c", 3)
    both("COPY", "c", "b", "REPLACE")
    both("TTL", "b")
    both("COPY", "a", "a")
    both("COPY", "a", "a", "DB", 1)
    both("COPY", "a", "a", "DB", 1)
    both("COPY", "a", "a", "db", 1, "replace")
    for options in (("DB",), ("DB", "x"), ("DB", 16), ("DB", -1), ("DB", 1 << 40), ("WHAT",)):
        both("COPY", "a", "z", *options)


def test_copies_share_nothing() -> None:
    values: list[Any] = [
        bytearray(b"raw"),
        List.of([b"a", b"b"], -2),
        _filled(Set(), "members", {b"a": None}),
        _filled(Hash(), "fields", {b"a": b"1"}),
        ZSet.of([(b"a", 1.0)], 128, 64),
    ]
    for value in values:
        clone = type_of(value).copy(value)
        assert clone is not value
        assert type(clone) is type(value)
        assert len(clone) == len(value)
        for name in ("items", "members", "fields", "scores", "order"):
            if hasattr(value, name):
                assert getattr(clone, name) == getattr(value, name)
                assert getattr(clone, name) is not getattr(value, name)


def _filled(value: Any, name: str, content: object) -> Any:
    setattr(value, name, content)
    return value


def test_move_matches_redis(both: DifferentialClient) -> None:
    both("MOVE", "nothing", 1)
    both("SET", "a", 1)
    both("EXPIRE", "a", 100)
    for db in (0, 16, -1, "x", 1 << 40):
        both("MOVE", "a", db)
    both("MOVE", "a", 1)
    both("EXISTS", "a")
    both("SET", "a", 2)
    both("MOVE", "a", 1)


@pytest.mark.parametrize(
    ("args", "events", "commands"),
    [
        (("DEL", "a", "x", "b"), ["0:a del", "0:b del"], ["0:DEL a x b"]),
        (("UNLINK", "a"), ["0:a del"], ["0:UNLINK a"]),
        (("DEL", "x"), [], []),
        (("EXISTS", "x", "a"), ["0:x keymiss"], []),
        (("OBJECT", "ENCODING", "x"), [], []),
        (("RENAME", "a", "z"), ["0:z new", "0:a rename_from", "0:z rename_to"], ["0:RENAME a z"]),
        (("RENAME", "a", "a"), [], []),
        (("RENAMENX", "a", "b"), [], []),
        (("COPY", "a", "z", "DB", "2"), ["2:z new", "2:z copy_to"], ["0:COPY a z DB 2"]),
        (("MOVE", "a", "1"), ["1:a new", "0:a move_from", "1:a move_to"], ["0:MOVE a 1"]),
    ],
)
def test_key_commands_emit_events_and_are_propagated(
    client: EngineClient, args: tuple[str, ...], events: list[str], commands: list[str]
) -> None:
    client("SET", "a", 1)
    client("SET", "b", 1)
    assert Observer(client).after(*args) == (events, commands)


@pytest.mark.parametrize(
    ("request_", "told"),
    [
        ("SCAN 0", ["0:DEL a", "0:DEL b"]),
        ("SCAN 0 TYPE string", ["0:DEL a", "0:DEL b"]),
        ("RANDOMKEY", ["0:DEL a", "0:DEL b"]),
        ("EXISTS a b", ["0:MULTI", "0:DEL a", "0:DEL b", "0:EXEC"]),
        ("EVAL return{redis.call('scan',0)} 0", ["0:MULTI", "0:DEL a", "0:DEL b", "0:EXEC"]),
    ],
)
def test_keys_expired_in_passing_are_propagated_individually(
    client: EngineClient, request_: str, told: list[str]
) -> None:
    client("SET", "a", 1, "PX", 1)
    client("SET", "b", 1, "PX", 1)
    client.clock.advance(2)
    assert sorted(Observer(client).after(*request_.split())[1]) == sorted(told)
    assert Observer(client).after("MSET", "c", 1)[1] == ["0:MSET c 1"]


def test_hits_and_accesses_are_counted(client: EngineClient) -> None:
    ks = client.engine.ks
    client("SET", "a", 1)
    client.clock.advance(9000)
    for name in ("EXISTS", "TYPE", "TTL"):
        client(name, "a")
        client(name, "x")
    client("OBJECT", "IDLETIME", "x")
    assert client("OBJECT", "IDLETIME", "a") == 9
    assert (ks.hits, ks.misses) == (4, 4)
    client("TOUCH", "a")
    assert client("OBJECT", "IDLETIME", "a") == 0
    client("DEL", "x")
    assert (ks.hits, ks.misses) == (6, 4)


def test_rename_keeps_the_lfu_counter(client: EngineClient) -> None:
    client.engine.config.set([("maxmemory-policy", "allkeys-lfu")])
    client("SET", "a", 1)
    client.engine.ks.dbs[0].access.set_frequency(b"a", 200)
    client("RENAME", "a", "b")
    assert client("OBJECT", "FREQ", "b") >= 200
    client("COPY", "b", "c")
    assert client("OBJECT", "FREQ", "c") == 5
