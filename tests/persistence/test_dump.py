"""DUMP and RESTORE: values round-trip through redis-server."""

import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyredis.data.codec.crc import crc64
from pyredis.protocol.specs.releases import RELEASES
from pyredis.server.inmemory.disk import SimDisk
from tests.support import DifferentialClient, EngineClient, Listener, new_client
from tests.support.processes import system_release
from tests.support.samples import HASHES, SETS, STREAMS, STRINGS, VALUES, ZSETS
from tests.support.simserver import SimServer

BAD_FOOTER = b"ERR DUMP payload version or checksum are wrong"
BAD = b"ERR Bad data format"
NAMES = sorted(VALUES)


def fill(both: DifferentialClient, name: str) -> None:
    """Create the same value at ``k`` on both servers."""
    both.ours.engine.config.enable_debug_command = "yes"
    both.ours.engine.release = RELEASES[system_release()]  # for the digests
    for command in VALUES[name]:
        if command[0] in ("XREADGROUP", "XCLAIM"):
            both.real(*command)
            both.ours(*command)
        else:
            both(*command)


def seal(content: bytes, version: int = 10) -> bytes:
    """Build a valid payload from a type and a body."""
    payload = content + version.to_bytes(2, "little")
    return payload + crc64(payload).to_bytes(8, "little")


@pytest.mark.parametrize("name", NAMES)
def test_real_server_restores_our_dump(both: DifferentialClient, name: str) -> None:
    fill(both, name)
    payload = both.ours("DUMP", "k")
    assert both.real("RESTORE", "copy", 0, payload) == b"OK"
    assert both.real("DEBUG", "DIGEST-VALUE", "copy") == both("DEBUG", "DIGEST-VALUE", "k")
    form = both.real("OBJECT", "ENCODING", "copy")
    if name != "changed-in-place":
        assert form == both.real("OBJECT", "ENCODING", "k")
    if name in STREAMS:
        assert_same_stream(both.real, both.real, "copy", "k")


@pytest.mark.parametrize("name", NAMES)
def test_we_restore_the_dump_of_a_real_server(both: DifferentialClient, name: str) -> None:
    fill(both, name)
    payload = both.real("DUMP", "k")
    assert both.ours("RESTORE", "copy", 0, payload) == b"OK"
    assert both.ours("DEBUG", "DIGEST-VALUE", "copy") == both("DEBUG", "DIGEST-VALUE", "k")
    if name != "changed-in-place":
        assert both.ours("OBJECT", "ENCODING", "copy") == both.ours("OBJECT", "ENCODING", "k")
    if name in STREAMS:
        assert_same_stream(both.ours, both.ours, "copy", "k")
    both.ours.engine.ks._check()
    value = both.ours.engine.ks.dbs[0].data[b"copy"]
    if hasattr(value, "_check"):
        value._check()


def assert_same_stream(one, other, copy: str, key: str) -> None:  # type: ignore[no-untyped-def]
    """Assert that groups and consumers are equal apart from timestamps."""
    for command in (("XINFO", "GROUPS"), ("XLEN",)):
        assert one(*command, copy) == other(*command, key)
    for group in (b"busy", b"idle"):
        if b"busy" in str(one("XINFO", "GROUPS", key)).encode():
            assert one("XPENDING", copy, group) == other("XPENDING", key, group)
    for place in (1, 5, 7, 9):
        assert one("XINFO", "STREAM", copy)[place] == other("XINFO", "STREAM", key)[place]


# Byte-identical to Redis, where neither order nor compression can vary

SAME_BYTES = sorted(
    {**STRINGS, **HASHES, **SETS, **ZSETS}.keys()
    - {
        "set",
        "set-of-long",
        "set-large",
        "set-of-numbers",
        "hash-large",
        "hash-of-long",
        "zset-large",
        "zset-of-long",
        "zset",
        "zset-fractions",
        "zset-edges",
    }
)


@pytest.mark.parametrize("name", SAME_BYTES)
def test_payload_bytes_match_redis(both: DifferentialClient, name: str) -> None:
    both("CONFIG", "SET", "rdbcompression", "no")
    try:
        fill(both, name)
        both("DUMP", "k")
    finally:
        both("CONFIG", "SET", "rdbcompression", "yes")


# Options and errors


def test_dump_of_a_missing_key_matches_redis(both: DifferentialClient) -> None:
    both("DUMP", "missing")


def test_restore_options_match_redis(both: DifferentialClient) -> None:
    both("SET", "k", "v")
    payload = both("DUMP", "k")
    both("RESTORE", "k", 0, payload)
    both("RESTORE", "k", 0, payload, "replace")
    both("RESTORE", "t", 100000, payload)
    assert 0 < both.ours("PTTL", "t") <= 100000
    both("RESTORE", "a", 99999999999999, payload, "ABSTTL")
    both("PEXPIRETIME", "a")
    both("RESTORE", "past", 1, payload, "ABSTTL")
    both("EXISTS", "past")
    both("RESTORE", "k", 1, payload, "ABSTTL", "REPLACE")
    both("EXISTS", "k")
    both("RESTORE", "idle", 0, payload, "IDLETIME", 1000)
    assert both.ours("OBJECT", "IDLETIME", "idle") == 1000
    both("RESTORE", "f", 0, payload, "FREQ", 10)


@pytest.mark.parametrize(
    "args",
    [
        ("0", "?"),
        ("x", "?"),
        ("-1", "?"),
        ("0", "?", "NONSENSE"),
        ("0", "?", "IDLETIME"),
        ("0", "?", "IDLETIME", "-1"),
        ("0", "?", "IDLETIME", "x"),
        ("0", "?", "FREQ", "256"),
        ("0", "?", "FREQ", "x"),
        ("0", "?", "FREQ", "1", "IDLETIME", "1"),
        ("0", "?", "IDLETIME", "1", "FREQ", "1"),
        ("-1", "?", "REPLACE"),
        ("99999999999999999999", "?", "REPLACE"),
    ],
)
def test_restore_errors_match_redis(both: DifferentialClient, args: tuple[str, ...]) -> None:
    both("SET", "old", "v")
    both("RESTORE", "new", *args)
    both("RESTORE", "old", *args)
    both("RESTORE", "new", args[0], seal(b"\0\1v"), *args[2:])
    both("GET", "new")


def test_a_checksum_of_zero_is_not_verified() -> None:
    """Redis 8.8 sends such payloads when it moves whole slots."""
    client = new_client()
    assert client("RESTORE", "k", 0, seal(b"\0\1v")[:-8] + bytes(8)) == b"OK"
    assert client("GET", "k") == b"v"
    assert client("RESTORE", "l", 0, seal(b"\0\1v")[:-8] + bytes(7) + b"\1") == BAD_FOOTER
    assert client("RESTORE", "l", 0, seal(b"\0\1v", 2000)[:-8] + bytes(8)) == BAD_FOOTER


def test_bad_version_or_checksum_is_rejected(both: DifferentialClient) -> None:
    good = seal(b"\0\1v")
    for payload in (b"", b"x", good[:9], good[:-1], good + b"x", good[:-1] + b"x"):
        assert both("RESTORE", "k", 0, payload) == BAD_FOOTER
    assert both("RESTORE", "k", 0, seal(b"\0\1v", 2000)) == BAD_FOOTER
    for version in (1, 9, 10):
        assert both("RESTORE", "k", 0, seal(b"\0\1v", version), "REPLACE") == b"OK"


@pytest.mark.parametrize(
    "body",
    [
        b"",
        b"\0",
        b"\0\x0fabc",
        b"\1\0",
        b"\2\0",
        b"\4\0",
        b"\4\1\1f",
        b"\x63\1a",
        b"\x0b\1a",
        b"\2\2\1a\1a",
        b"\5\1\1m" + b"\0" * 6 + b"\xf8\x7f",
        b"\x12\0",
        b"\x02\x81" + b"\xff" * 8,
    ],
)
def test_malformed_body_is_rejected(both: DifferentialClient, body: bytes) -> None:
    both("SET", "k", "old")
    assert both("RESTORE", "k", 0, seal(body), "REPLACE") == BAD
    assert both("GET", "k") == b"old"


def test_unsupported_type_is_rejected(client: EngineClient) -> None:
    for kind in (6, 7, 8, 24, 25, 29, 64, 99, 244, 255):
        assert client("RESTORE", "k", 0, seal(bytes((kind,)) + b"\1" * 50)) == BAD


def test_version_11_keeps_sets_and_consumers(client: EngineClient) -> None:
    body = b"\x14\x0d" + b"\x0d\0\0\0\2\0\x81a\2\x81b\2\xff"
    assert client("RESTORE", "k", 0, seal(body, 11)) == b"OK"
    assert client("SMEMBERS", "k") == [b"a", b"b"]
    assert client("OBJECT", "ENCODING", "k") == b"listpack"


def test_restore_propagates_an_absolute_ttl(client: EngineClient) -> None:
    payload = seal(b"\0\1v")
    sent: list[tuple[bytes, ...]] = []
    client.engine.feeds.append(Listener(lambda unit: sent.extend(argv for _, argv in unit)))
    client.engine.update_observers()
    client("RESTORE", "a", 1000, payload)
    client("RESTORE", "b", 0, payload)
    client("RESTORE", "a", 1, payload, "REPLACE", "ABSTTL")
    client("RESTORE", "c", 1, payload, "ABSTTL")
    at_ms = b"%d" % (client.clock.time_ms + 1000)
    assert sent == [
        (b"RESTORE", b"a", at_ms, payload, b"ABSTTL"),
        (b"RESTORE", b"b", b"0", payload),
        (b"DEL", b"a"),
    ]


# Fuzzing: any bytes get a reply and leave the data consistent


@given(st.data())
def test_mutated_payload_is_handled_safely(data: st.DataObject) -> None:
    payload = data.draw(st.sampled_from(PAYLOADS))
    content = bytearray(payload[:-10])
    for _ in range(data.draw(st.integers(1, 4))):
        at = data.draw(st.integers(0, len(content) - 1))
        content[at] = data.draw(st.integers(0, 255))
    restore_anything(seal(bytes(content[: data.draw(st.integers(1, len(content)))]), 11))


@pytest.mark.slow
def test_many_mutated_payloads_are_handled_safely() -> None:
    rng = random.Random(7)
    for _ in range(4000):
        content = bytearray(rng.choice(PAYLOADS)[:-10])
        for _ in range(rng.randint(1, 3)):
            at = rng.randrange(len(content))
            content[at] = rng.choice((0, 1, 127, 128, 255, rng.randrange(256)))
        restore_anything(seal(bytes(content), 11))


@given(st.integers(0, 30), st.binary(max_size=60))
def test_arbitrary_payload_is_handled_safely(kind: int, body: bytes) -> None:
    restore_anything(seal(bytes((kind,)) + body, 11))


def restore_anything(payload: bytes) -> None:
    """RESTORE a payload; an accepted value must be consistent and survive DUMP."""
    assert CLIENT("RESTORE", "k", 0, payload, "REPLACE") in (b"OK", BAD)
    value = CLIENT.engine.ks.dbs[0].data.get(b"k")
    if value is not None:
        if hasattr(value, "_check"):
            value._check()
        digest = CLIENT("DEBUG", "DIGEST-VALUE", "k")
        assert CLIENT("RESTORE", "k", 0, CLIENT("DUMP", "k"), "REPLACE") == b"OK"
        assert CLIENT("DEBUG", "DIGEST-VALUE", "k") == digest


def _payloads() -> list[bytes]:
    client = new_client()
    found = []
    for name in NAMES:
        client("DEL", "k")
        for command in VALUES[name]:
            client(*command)
        payload = client("DUMP", "k")
        if len(payload) < 3000:
            found.append(payload)
    return found


CLIENT = new_client()
CLIENT.engine.config.enable_debug_command = "yes"
PAYLOADS = _payloads()


@pytest.mark.parametrize(
    ("body", "words"),
    [
        (b"\x0a\1a", "List ziplist integrity check failed"),
        (b"\x0c\1a", "Zset ziplist integrity check failed"),
        (b"\x14\1a", "Set listpack integrity check failed"),
        (b"\x0f\1\x10" + bytes(16) + b"\1a", "Stream listpack integrity check failed"),
    ],
)
def test_log_describes_the_damage(body: bytes, words: str) -> None:
    server = SimServer(SimDisk())
    assert server("RESTORE", "k", 0, seal(body)) == BAD
    assert words in server.log[-1]
