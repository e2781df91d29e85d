"""Inconsistent values are accepted or rejected as by redis-server 7.0 and 8.2, and are repaired.

The expected verdicts were checked against both versions. Redis may crash later on such a value.
"""

from typing import Any

import pytest

from pyredis.config.config import Config
from pyredis.persistence.rdb.dataset import load
from pyredis.server.inmemory.disk import SimDisk
from tests.support import EngineClient, new_client
from tests.support.payloads import file, group, intset, node, packed, seal, stream
from tests.support.simserver import SimServer

BAD = b"ERR Bad data format"
READ = {
    b"hash": ("HGETALL",),
    b"list": ("LRANGE", 0, -1),
    b"set": ("SMEMBERS",),
    b"zset": ("ZRANGE", 0, -1, "WITHSCORES"),
}
V1, V2 = [b"1-0", [b"f", b"v1"]], [b"2-0", [b"f", b"v2"]]
CONSISTENT = node(1, 1, 2)

# Name, payload and repaired value. These are rejected with sanitize-dump-payload.
LOOSE: list[tuple[str, bytes, Any]] = [
    ("hash: count", b"\x10" + packed(b"a", 1, b"b", 2, count=2), [b"a", b"1", b"b", b"2"]),
    ("hash: field twice", b"\x10" + packed(b"a", 1, b"a", 2), [b"a", b"1"]),
    ("hash, plain: field twice", b"\4\2\1a\1x\1a\1y", [b"a", b"x"]),
    ("hash with TTLs: count", b"\x19" + bytes(8) + packed(b"a", 1, 0, count=9), [b"a", b"1"]),
    ("hash with TTLs: twice", b"\x19" + bytes(8) + packed(b"a", 1, 0, b"a", 2, 0), [b"a", b"1"]),
    ("zset: count", b"\x11" + packed(b"a", 1, b"b", 2, count=6), [b"a", b"1", b"b", b"2"]),
    ("zset: member twice", b"\x11" + packed(b"a", 1, b"a", 2), [b"a", b"1"]),
    ("set: count", b"\x14" + packed(b"a", b"b", count=1), [b"a", b"b"]),
    ("set: member twice", b"\x14" + packed(b"a", b"b", b"a"), [b"a", b"b"]),
    ("list: count", b"\x12\1\2" + packed(b"a", b"b", count=1), [b"a", b"b"]),
    ("intset: order", b"\x0b" + intset(3, 1, 2), [b"1", b"2", b"3"]),
    ("intset: twice", b"\x0b" + intset(1, 1, 2), [b"1", b"2"]),
    ("stream: node's count", stream([node(1, 1, 2, count=1)], 2), [V1, V2]),
    ("stream: node's count", stream([node(1, 1, 2, count=3)], 2), [V1, V2]),
    ("stream: entry's size", stream([node(1, 1, 2, entry_size=9)], 2), [V1, V2]),
    ("stream: nobody's", stream([CONSISTENT], 2, groups=[group([1, 2], {b"c": [1]})]), [V1, V2]),
    ("stream: nobody's", stream([CONSISTENT], 2, groups=[group([1, 2], {})]), [V1, V2]),
]  # fmt: skip

# These are always accepted.
USUAL: list[tuple[str, bytes, Any]] = [
    ("stream: length", stream([CONSISTENT], 3), [V1, V2]),
    ("stream: length", stream([CONSISTENT], 1), [V1, V2]),
    ("stream: length", stream([CONSISTENT], 0), [V1, V2]),
    ("stream: length", stream([CONSISTENT], 7, kind=19), [V1, V2]),
    ("stream: last ID", stream([CONSISTENT], 2, last_ms=1), [V1, V2]),
    ("stream: order of nodes", stream([node(2, 2), node(1, 1)], 2), [V1, V2]),
    ("stream: nodes overlap", stream([node(1, 1, 3), node(2, 2)], 3),
     [V1, V2, [b"3-0", [b"f", b"v3"]]]),
    ("stream: order in a node", stream([node(1, 2, 1)], 2), [V1, V2]),
    ("hash: order of deadlines is only for small ones", b"\x18" + bytes(8) + b"\1\0\1a\1x",
     [b"a", b"x"]),
]  # fmt: skip

# Redis always rejects these, because it builds a hash table from them or parses them anyway.
NEVER = [
    b"\2\2\1a\1a",
    b"\5\2\1a" + bytes(8) + b"\1a" + bytes(8),
    b"\4\2\1a" + b"\x40\x50" + b"x" * 80 + b"\1a\1y",
    b"\x10" + packed(*[b"a", 1] * 600),
    b"\x11" + packed(*[b"a", 1] * 600),
    b"\x14" + packed(*[b"a"] * 600),
    b"\x0b" + intset(*[1] * 600),
    b"\x10" + packed(b"a", 1, b"b"),
    stream([], 2),
    stream([CONSISTENT, CONSISTENT], 4),
    stream([CONSISTENT], 2, groups=[group([1], {b"c": [1], b"d": [1]})]),
    stream([CONSISTENT], 2, groups=[group([1], {b"c": [1, 1]})]),
    stream([CONSISTENT], 2, groups=[group([1], {b"c": [2]})]),
    stream([CONSISTENT], 2, groups=[group([1, 1], {b"c": [1]})]),
]


def names(rows: list[tuple[str, bytes, Any]]) -> list[str]:
    """Return the pytest IDs of the cases."""
    return [name for name, _, _ in rows]


def content(client: EngineClient) -> Any:
    """Return the value at ``k``; for a stream, only the entries, after checking its metadata."""
    client.engine.ks._check()
    value = client.engine.ks.dbs[0].data[b"k"]
    if hasattr(value, "_check"):
        value._check()
    kind = client("TYPE", "k")
    if kind == b"stream":
        entries = client("XRANGE", "k", "-", "+")
        assert client("XLEN", "k") == len(entries)
        last = client("XINFO", "STREAM", "k")[7]
        assert int(last.split(b"-")[0]) >= int(entries[-1][0].split(b"-")[0])
        return entries
    name, *options = READ[kind]
    return client(name, "k", *options)


@pytest.mark.parametrize(("body", "expected"), [row[1:] for row in LOOSE], ids=names(LOOSE))
def test_inconsistent_value_is_accepted_unless_sanitized(body: bytes, expected: Any) -> None:
    client = new_client()
    assert client("RESTORE", "k", 0, seal(body, 12)) == b"OK"
    assert content(client) == expected
    client("CONFIG", "SET", "sanitize-dump-payload", "yes")
    assert client("RESTORE", "k", 0, seal(body, 12), "REPLACE") == BAD


@pytest.mark.parametrize(("body", "expected"), [row[1:] for row in USUAL], ids=names(USUAL))
def test_harmless_inconsistency_is_always_accepted(body: bytes, expected: Any) -> None:
    for mode in ("no", "yes"):
        client = new_client(sanitize_dump_payload=mode)
        assert client("RESTORE", "k", 0, seal(body, 12)) == b"OK"
        assert content(client) == expected


@pytest.mark.parametrize("body", NEVER, ids=range(len(NEVER)))
def test_severe_inconsistency_is_always_rejected(body: bytes) -> None:
    assert new_client()("RESTORE", "k", 0, seal(body, 12)) == BAD


def test_sanitization_can_apply_to_clients_only() -> None:
    client = new_client(sanitize_dump_payload="clients")
    payload = seal(LOOSE[0][1], 12)
    assert client("RESTORE", "k", 0, payload) == BAD
    client("ACL", "SETUSER", "ann", "on", "nopass", "+@all", "~*", "skip-sanitize-payload")
    client("AUTH", "ann", "")
    assert client("RESTORE", "k", 0, payload) == b"OK"


def test_pending_entries_without_a_consumer_can_be_claimed(client: EngineClient) -> None:
    body = stream([CONSISTENT], 2, groups=[group([2, 1], {b"c": [1]})])
    client("RESTORE", "k", 0, seal(body))
    assert [row[:2] for row in client("XPENDING", "k", "g", "-", "+", 9)] == [
        [b"1-0", b"c"], [b"2-0", b""],
    ]  # fmt: skip
    assert client("XAUTOCLAIM", "k", "g", "d", 0, "2", "JUSTID")[1] == [b"2-0"]
    assert client("XACK", "k", "g", "1-0", "2-0") == 2


def test_inconsistent_file_is_loaded_with_a_warning() -> None:
    records = b"\0\1a\1v", b"\x0f\1s" + stream([CONSISTENT], 3)[1:], b"\x10\1h" + LOOSE[1][1][1:]
    disk = SimDisk()
    disk.create("dump.rdb").write(file(*records))
    server = SimServer(disk, appendonly="no")
    assert (server("XLEN", "s"), server("HLEN", "h"), server("GET", "a")) == (2, 1, b"v")
    assert "Key loaded with a warning: h: hash with a field that occurs twice" in server.log
    assert "Keys of the RDB file corrected while loading: 2." in server.log
    hidden = SimServer(disk, appendonly="no", hide_user_data_from_log="yes")
    assert not any("with a warning" in line for line in hidden.log)


def test_files_can_be_sanitized_like_payloads() -> None:
    data = file(b"\x10\1h" + LOOSE[1][1][1:])
    assert load([data], Config(), 16).warnings == {b"h": "hash with a field that occurs twice"}
    disk = SimDisk()
    disk.create("dump.rdb").write(data)
    with pytest.raises(
        Exception, match=("integrity check failed: hash with a field that occurs twice")
    ):
        SimServer(disk, appendonly="no", sanitize_dump_payload="yes")
