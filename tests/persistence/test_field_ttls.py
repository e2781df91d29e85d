"""Hashes with field TTLs in the RDB format of Redis 7.4."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyredis.config.config import Config
from pyredis.data.codec.encoding import Encoder, Source
from pyredis.data.datatypes.registry import type_of
from pyredis.data.structures.hashes import Hash
from pyredis.persistence.rdb.values import decode_value
from tests.support import EngineClient, new_client

LIMITS = Config()


def body(value: Hash) -> tuple[int, bytes]:
    """Return the serialized type and body, whichever RDB version they need."""
    kind = type_of(value).rdb_type(value, 10)
    return kind, b"".join(type_of(value).encode(value, kind, Encoder(False)))


def read(kind: int, data: bytes) -> Hash | None:
    return decode_value(kind, Source(data), LIMITS)


@given(
    st.dictionaries(st.binary(max_size=5), st.binary(max_size=5), min_size=1, max_size=9),
    st.lists(st.integers(1, 2**46 - 1), max_size=9),
    st.booleans(),
)
def test_field_ttls_round_trip(fields: dict[bytes, bytes], times: list[int], large: bool) -> None:
    value = Hash.of(fields, LIMITS)
    value.hashtable = large
    for field, when_ms in zip(fields, times, strict=False):
        value.set_deadline(field, when_ms)
    loaded = read(*body(value))
    assert loaded is not None
    loaded._check()
    assert loaded.fields == fields
    assert [loaded.deadline(field) for field in fields] == [
        value.deadline(field) for field in fields
    ]


def test_field_ttls_have_the_expected_encoding() -> None:
    value = Hash.of({b"a": b"x", b"b": b"y", b"c": b"z"}, LIMITS)
    value.set_deadline(b"c", 1000)
    value.set_deadline(b"b", 1005)
    first = b"\xe8\x03" + bytes(6)
    assert body(value) == (
        25,
        first + b"\x21" + b"\x21\x00\x00\x00\x09\x00"
        b"\x81c\x02\x81z\x02\xc3\xe8\x02"
        b"\x81b\x02\x81y\x02\xc3\xed\x02"
        b"\x81a\x02\x81x\x02\x00\x01\xff",
    )
    value.hashtable = True
    rows = b"\x00\x01a\x01x", b"\x06\x01b\x01y", b"\x01\x01c\x01z"
    assert body(value) == (24, first + b"\x03" + b"".join(rows))


def test_hash_without_ttls_is_a_plain_hash_in_older_formats() -> None:
    value = Hash.of({b"a": b"x"}, LIMITS)
    value.set_deadline(b"a", 1000)
    value.persist(b"a")
    assert (type_of(value).rdb_type(value, 10), type_of(value).rdb_type(value, 12)) == (16, 25)


def test_dump_after_an_hexpire_that_set_nothing() -> None:
    client = new_client()
    client("HSET", "h", 1, 1)
    client("HEXPIRE", "h", 1, "FIELDS", 1, "missing")
    payload = client("DUMP", "h")
    assert payload.hex() == (  # from Redis 7.4.7
        "1900000000000000000d0d0000000300010101010001ff0c0076d7981a822a1cfc"
    )
    client("RESTORE", "copy", 0, payload)
    assert client("OBJECT", "ENCODING", "copy") == b"listpackex"


@pytest.mark.parametrize(
    ("kind", "data", "reason"),
    [
        (24, bytes(8) + b"\x02\0\1a\1x\0\1a\1y", "twice"),
        (24, b"\xff" * 8 + b"\x01\2\1a\1x", "invalid expiration time"),
        (24, bytes(8) + b"\x01\1\1a\1x", "invalid expiration time"),
        (25, bytes(8) + b"\x0c\x0c\0\0\0\2\0\x81a\2\0\1\xff", "without a value"),
    ],
)
def test_damaged_field_ttls_are_rejected(kind: int, data: bytes, reason: str) -> None:
    with pytest.raises(ValueError, match=reason):
        read(kind, data)


@pytest.mark.parametrize("entries", [0, 512])
def test_dump_and_restore_keep_field_ttls(entries: int) -> None:
    client: EngineClient = new_client(hash_max_listpack_entries=entries)
    client("HSET", "h", "a", 1, "b", 2)
    client("HEXPIRE", "h", 10, "FIELDS", 1, "a")
    payload = client("DUMP", "h")
    client("DEL", "h")
    client.clock.advance(5000)
    client("RESTORE", "h", 0, payload)
    client.engine.ks._check()
    assert client("HTTL", "h", "FIELDS", 2, "a", "b") == [5, -1]
    client.tick(5001)
    client.engine.cron()
    assert client("HLEN", "h") == 1
