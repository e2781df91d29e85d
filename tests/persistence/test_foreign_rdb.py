"""RDB files of Redis 8, Valkey 9, KeyDB and Dragonfly are loaded, or rejected with a reason."""

from typing import Any

import pytest

from pyredis.config.config import Config
from pyredis.data.codec.encoding import encode_length
from pyredis.persistence.rdb.dataset import Dataset, load
from pyredis.persistence.rdb.format import RdbError, UnreadableError
from pyredis.persistence.rdb.reader import Reader
from tests.support import EngineClient, new_client
from tests.support.payloads import file, group, node, packed, seal, stream, string

LATE_MS = 9_000_000_000_000
LATE = LATE_MS.to_bytes(8, "little")
REDIS_8 = b"REDIS0015"
VALKEY = b"VALKEY080"


def aux(name: bytes, value: bytes) -> bytes:
    return b"\xfa" + string(name) + string(value)


def read(*records: bytes, head: bytes = b"REDIS0009") -> Dataset:
    """Return the contents of the file, checking that they do not depend on fragmentation."""
    data = file(*records, head=head)
    whole = load([data], Config(), 16)
    pieces = load([data[at : at + 1] for at in range(len(data))], Config(), 16)
    assert [each.expires for each in whole.dbs.values()] == [
        each.expires for each in pieces.dbs.values()
    ]
    assert [[*each.data] for each in whole.dbs.values()] == [
        [*each.data] for each in pieces.dbs.values()
    ]
    return whole


# Records between a key's metadata and the key


@pytest.mark.parametrize(
    "between",
    [
        aux(b"mvcc-tstamp", b"12"),
        aux(b"a", b"b") + aux(b"c", b"d"),
        b"\xfb\1\1",
        b"\xf4\1\1\1",
        b"\xf5\x05#!lua",
        b"\xfe\3",
    ],
)
def test_metadata_apply_to_the_next_key(between: bytes) -> None:
    expiry = b"\xfc" + LATE
    for marks in (expiry, b"\xf8\x05" + expiry, b"\xf9\x07" + expiry, expiry + b"\xf8\x05"):
        dataset = read(b"\0\1z\1v", marks + between + b"\0\1a\1v", b"\0\1b\1v")
        db = dataset.dbs[3 if between == b"\xfe\3" else 0]
        assert db.expires == {b"a": LATE_MS}
        assert db.idle_s == ({b"a": 5} if b"\xf8" in marks else {})
        assert db.frequencies == ({b"a": 7} if b"\xf9" in marks else {})
        assert b"b" in db.data


# KeyDB


def member_expiry(member: bytes) -> bytes:
    return aux(b"keydb-subexpire-key", member) + aux(b"keydb-subexpire-when", b"%d" % LATE_MS)


def test_keydb_member_expiry_follows_the_key() -> None:
    dataset = read(
        b"\4\1h\2\1f\1v\1g\1w" + member_expiry(b"f"),
        b"\xf8\5\4\1i\1\1f\1v" + member_expiry(b"f"),
        b"\2\1s\1\1m" + member_expiry(b"m"),
        b"\0\1a\1v",
    )
    data: dict[bytes, Any] = dataset.dbs[0].data
    assert data[b"h"].deadlines.when == data[b"i"].deadlines.when == {b"f": LATE_MS}
    assert dataset.warnings == {b"s": "the expiration time of a member was dropped"}


def test_keydb_expiry_of_a_missing_field_is_dropped() -> None:
    dataset = read(b"\4\1h\1\1f\1v" + member_expiry(b"g"))
    assert list(dataset.warnings) == [b"h"]


def test_keydb_payload_is_restored(client: EngineClient) -> None:
    payload = seal(b"\0\1v" + aux(b"mvcc-tstamp", b"12"), 9)
    assert client("RESTORE", "k", 0, payload) == b"OK"
    assert client("GET", "k") == b"v"


# Valkey, and Dragonfly, which writes Redis' version 9


@pytest.mark.parametrize("head", [VALKEY, b"VALKEY082", b"REDIS0009"])
def test_foreign_hash_with_field_ttls_is_loaded(head: bytes) -> None:
    body = b"\x16\1h\2\1f\1v" + LATE + b"\1g\1w" + b"\xff" * 8
    value: Any = read(body, head=head).dbs[0].data[b"h"]
    assert value.fields == {b"f": b"v", b"g": b"w"}
    assert value.deadlines.when == {b"f": LATE_MS}


def test_dragonfly_key_flags_are_accepted() -> None:
    flags = b"\xdc\1\0\0\0"
    memcached = b"\xdc\2\0\0\0\x09\0\0\0"
    assert read(flags + b"\0\1a\1v", memcached + b"\0\1b\1w").keys == 2


def test_valkey_payload_is_restored(client: EngineClient) -> None:
    hash_with_ttl = b"\x16\1\1f\1v" + LATE
    assert client("RESTORE", "k", 0, seal(hash_with_ttl, 80)) == b"OK"
    assert client("HPEXPIRETIME", "k", "FIELDS", 1, "f") == [LATE_MS]
    for version in (0, 1000):
        reply = client("RESTORE", "k", 0, seal(b"\0\1v", version), "REPLACE")
        assert reply == b"ERR DUMP payload version or checksum are wrong"


# Redis 8


@pytest.mark.parametrize("kind", [26, 27])
def test_redis_8_stream_is_restored(kind: int) -> None:
    given_back = b"\0" if kind == 27 else b""
    groups = [group([1, 2], {b"c": [1, 2]}, kind, given_back)]
    producers = b"\x40\x64\x40\x64\2" + b"\1p\1\1i\1\0" + b"\1q\0" + b"\1\0"
    client = new_client()
    body = stream([node(1, 1, 2)], 2, groups=groups, kind=kind, more=producers)
    assert client("RESTORE", "k", 0, seal(body, 15)) == b"OK"
    assert client("XRANGE", "k", "-", "+") == [[b"1-0", [b"f", b"v1"]], [b"2-0", [b"f", b"v2"]]]
    assert client("XPENDING", "k", "g")[0] == 2
    assert client("RESTORE", "k", 0, client("DUMP", "k"), "REPLACE") == b"OK"
    dataset = read(body[:1] + b"\1s" + body[1:], head=REDIS_8)
    assert not dataset.warnings
    assert list(dataset.dbs[0].data[b"s"].producers) == [(b"p", b"i", 1 << 64)]


def test_released_entries_are_pending_without_a_consumer() -> None:
    id_2 = (2 << 64).to_bytes(16, "big")
    groups = [group([1, 2], {b"c": [1]}, 27, b"\1" + id_2)]
    body = stream([node(1, 1, 2)], 2, groups=groups, kind=27, more=b"\1\1\0\0\0")
    client = new_client(sanitize_dump_payload="yes")
    assert client("RESTORE", "k", 0, seal(body, 15)) == b"OK"
    assert [row[:2] for row in client("XPENDING", "k", "g", "-", "+", 9)] == [
        [b"1-0", b"c"], [b"2-0", b""],
    ]  # fmt: skip
    taken = stream([node(1, 1, 2)], 2, groups=[group([1], {b"c": [1]}, 27, b"\1" + id_2)], kind=27)
    assert client("RESTORE", "x", 0, seal(taken + b"\1\1\0\0\0", 15)) == b"ERR Bad data format"


# Unsupported content


@pytest.mark.parametrize(
    ("head", "record", "words"),
    [
        (REDIS_8, b"\xf3\1abcd\2\1\0\0\1k\1v", "key metadata of a module"),
        (REDIS_8, b"\x07\1k\x81" + (0x98F0B2FA5D16C803).to_bytes(8, "big") + b"\0", "the module"),
        (REDIS_8, b"\x30\1k\0", "unknown value type 48"),
        (VALKEY, b"\x17\1k\0", "a hash of paths"),
        (VALKEY, b"\x18\1k\0", "a set whose members have TTLs"),
        (VALKEY, b"\x19\1k\0", "unknown value type 25"),
        (b"REDIS0009", b"\x40\1k\0", "a cron job"),
        (b"REDIS0009", b"\x1e\1k\0", "a JSON document"),
    ],
)
def test_unsupported_value_is_rejected_with_its_type_and_key(
    head: bytes, record: bytes, words: str
) -> None:
    with pytest.raises(UnreadableError, match=words) as caught:
        load([file(b"\0\1a\1v", record, head=head)], Config(), 16)
    assert caught.value.key == b"k"


@pytest.mark.parametrize(
    ("head", "record", "words"),
    [
        (REDIS_8, b"\xf0\1k\0", "unknown opcode 240"),
        (VALKEY, b"\xf3\1k\0", "a slot that is being imported"),
        (b"REDIS0009", b"\xc9\1k\0", "data compressed as a whole"),
        (b"REDIS0080", b"", "cannot read RDB format version 80"),
        (b"VALKEY011", b"", "cannot read RDB format version 11"),
    ],
)
def test_unsupported_record_is_rejected_with_its_name(
    head: bytes, record: bytes, words: str
) -> None:
    with pytest.raises(UnreadableError, match=words):
        load([file(record, head=head)], Config(), 16)


def test_damage_is_distinguished_from_unsupported_content() -> None:
    for record in (b"\x10\1k\1x", b"\0\1k\xc3\1\5\0"):
        with pytest.raises(RdbError) as caught:
            load([file(record)], Config(), 16)
        assert not isinstance(caught.value, UnreadableError)


def test_a_record_larger_than_its_file_is_refused_at_once() -> None:
    for size in (1 << 40, 1 << 63):
        data = file(b"\0\1a\1v", b"\0\1k\x81" + size.to_bytes(8, "big"))
        reader = Reader(Config(), total_bytes=len(data))
        reader.feed(data[:-20] + data[-20:-9])
        with pytest.raises(RdbError, match="unexpected end of data at offset 14 in key b'k'"):
            reader.feed(b"more")


def test_tools_skip_values_that_they_cannot_show() -> None:
    reader = Reader(Config(), details=True)
    metadata = b"\xf3" + encode_length(1) + b"abcd\2\1\0"
    events = reader.feed(file(metadata + b"\0\1k\1v", b"\x10\1h" + packed(b"f", 1), head=REDIS_8))
    assert [event[0] for event in events[1:-1]] == [b"k", b"h"]
