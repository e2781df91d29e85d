"""Bitmap commands compared with redis-server: every option, error and range boundary."""

import random
import re

import pytest

from tests.support import DifferentialClient, EngineClient, new_client

SMALL = {"foo": b"foobar", "mixed": b"\xff\xf0\x00\x0f", "zeros": bytes(3), "ones": b"\xff" * 3,
         "bit": b"\x10", "empty": b""}  # fmt: skip


def fill(both: DifferentialClient) -> None:
    for key, value in SMALL.items():
        both("SET", key, value)
    both("INCRBY", "number", 121)
    both("RPUSH", "list", "x")


def modified(both: DifferentialClient, *args: object) -> None:
    """Run a command on both servers, and compare how many changes each counts for it."""

    def count() -> int:
        found = re.search(rb"rdb_changes_since_last_save:(\d+)", both.real("INFO", "persistence"))
        assert found is not None
        return int(found[1])

    def length() -> object:
        return both.real("STRLEN", args[1]) if "FAIL" in args else None

    before, before_ours, length_before = count(), both.ours.engine.ks.dirty, length()
    both(*args)
    # Redis does not count a BITFIELD whose writes all fail, even if it has extended the string.
    expected = count() - before or int(length() != length_before)
    assert both.ours.engine.ks.dirty - before_ours == expected, args


# Single bits


def test_setbit_and_getbit_match_redis(both: DifferentialClient) -> None:
    fill(both)
    for key in ("missing", "foo", "number", "empty"):
        for offset in (0, 7, 8, 23, 100):
            for bit in (1, 1, 0, 0):
                modified(both, "SETBIT", key, offset, bit)
                both("GETBIT", key, offset)
            both("GET", key)
    modified(both, "SETBIT", "zeros", 24, 0)
    both("STRLEN", "zeros")


@pytest.mark.parametrize("offset", ["-1", "x", "", "01", "#1", 2**32, 2**32 + 1, 2**63, 2**62])
def test_invalid_bit_offsets_are_rejected(both: DifferentialClient, offset: object) -> None:
    fill(both)
    for key in ("missing", "foo", "list"):
        both("GETBIT", key, offset)
        both("SETBIT", key, offset, 1)
        both("SETBIT", key, offset, "x")


def test_invalid_bit_values_are_rejected(both: DifferentialClient) -> None:
    fill(both)
    for bit in ("2", "-1", "x", "", "01"):
        both("SETBIT", "foo", 1, bit)
        both("SETBIT", "list", 1, bit)
    both("SETBIT", "list", 1, 1)
    both("GETBIT", "list", 1)
    both("GETBIT", "foo", 2**32 - 1)


def test_setbit_modifies_the_string_in_place(client: EngineClient) -> None:
    client("SETBIT", "k", 8 * 1024 * 1024, 1)
    value = client.session.db.data[b"k"]
    assert type(value) is bytearray
    client("SETBIT", "k", 3, 1)
    assert client.session.db.data[b"k"] is value
    assert client("BITPOS", "k", 1) == 3


def test_offsets_follow_the_configured_limit() -> None:
    client = new_client(proto_max_bulk_len=1024 * 1024)
    last = 8 * 1024 * 1024 - 1
    assert client("SETBIT", "k", last, 1) == 0
    assert client("GETBIT", "k", last) == 1
    error = b"ERR bit offset is not an integer or out of range"
    assert client("SETBIT", "k", last + 1, 1) == error
    assert client("BITFIELD", "k", "GET", "u1", last + 1) == error


# Whole strings


@pytest.mark.parametrize("key", [*SMALL, "number", "missing"])
def test_bitcount_and_bitpos_match_redis_for_every_range(
    both: DifferentialClient, key: str
) -> None:
    fill(both)
    both("BITCOUNT", key)
    for bit in (0, 1):
        both("BITPOS", key, bit)
    for unit, places in (("", (0, 1, 3, 5, -1, -2, -7)), ("BIT", (0, 5, 8, 11, 60, -1, -9, -30))):
        for start in places:
            for bit in (0, 1):
                both("BITPOS", key, bit, start)
            for end in places:
                options = (start, end, *unit.split())
                both("BITCOUNT", key, *options)
                for bit in (0, 1):
                    both("BITPOS", key, bit, *options)


def test_bitcount_and_bitpos_errors_match_redis(both: DifferentialClient) -> None:
    fill(both)
    for rest in (
        "0", "x", "0 x", "x 0", "0 1 foo", "0 1 byte", "0 1 BIT BIT", "x 1 foo", "0 x foo",
        f"0 {2**63}", f"{-(2**63)} {2**63 - 1}",
    ):  # fmt: skip
        both("BITCOUNT", "foo", *rest.split())
        for bit in ("1", "0", "2", "x"):
            both("BITPOS", "foo", bit, *rest.split())


@pytest.mark.parametrize("key", ["foo", "missing", "list"])
@pytest.mark.parametrize(
    "command",
    [
        "BITCOUNT {} 0", "BITCOUNT {} a b", "BITCOUNT {} 1 a XX", "BITCOUNT {} -1 -5 XX",
        "BITCOUNT {} 0 1 BIT y", "BITPOS {} 0 x", "BITPOS {} 0 0 1 XX", "BITPOS {} 0 0 a",
        "BITPOS {} 1 0 1 BIT y",
    ],
)  # fmt: skip
def test_arguments_are_read_before_the_key_is_looked_up(command: str, key: str) -> None:
    client = new_client()
    client("SET", "foo", "abc")
    client("RPUSH", "list", "x")
    number = ("BITCOUNT {} a b", "BITCOUNT {} 1 a XX", "BITPOS {} 0 x", "BITPOS {} 0 0 a")
    error = "value is not an integer or out of range" if command in number else "syntax error"
    assert client(*command.format(key).split()) == b"ERR " + error.encode()
    assert client.engine.ks.hits == client.engine.ks.misses == 0


@pytest.mark.parametrize("operation", ["AND", "or", "XOR"])
def test_bitop_matches_redis(both: DifferentialClient, operation: str) -> None:
    fill(both)
    for keys in ("foo", "foo mixed", "mixed foo ones", "foo missing", "missing", "foo number empty",
                 "foo list", "list", "empty missing"):  # fmt: skip
        both("SET", "to", "old", "EX", 1000)
        modified(both, "BITOP", operation, "to", *keys.split())
        both("GET", "to")
        assert (both.real("PTTL", "to") > 0) == (b"to" in both.ours.session.db.expires)
    modified(both, "BITOP", operation, "list", "foo")
    both("GET", "list")


def test_bitop_not_and_bitop_errors_match_redis(both: DifferentialClient) -> None:
    fill(both)
    for key in SMALL:
        modified(both, "BITOP", "NOT", "to", key)
        both("GET", "to")
    both("BITOP", "not", "number", "number")
    both("GET", "number")
    both("BITOP", "NOT", "to", "foo", "bit")
    both("BITOP", "NOT", "list", "missing")
    both("GET", "list")
    both("BITOP", "NAND", "to", "foo")
    modified(both, "BITOP", "NOT", "missing", "empty")


def test_strings_spanning_many_chunks_match_redis(both: DifferentialClient) -> None:
    rng = random.Random(7)
    piece = 1 << 16
    both("SET", "a", rng.randbytes(3 * piece + 1))
    both("SET", "b", rng.randbytes(piece))
    both("SET", "zeros", bytes(2 * piece) + b"\x04")
    both("SET", "ones", b"\xff" * (2 * piece) + b"\xf8")
    both("BITCOUNT", "a")
    for operation in ("AND", "OR", "XOR"):
        both("BITOP", operation, "to", "a", "b", "zeros", "ones")
        both("GET", "to")
    both("BITOP", "NOT", "to", "a")
    both("GET", "to")
    both("BITPOS", "zeros", 1)
    both("BITPOS", "ones", 0)
    for _ in range(60):
        low, high = sorted(rng.randrange(2 * piece * 8 + 8) for _ in range(2))
        for start, end in ((low, high), (low, -1), (piece * 8, high), (low, piece * 8 - 1)):
            both("BITCOUNT", "a", start, end, "BIT")
            both("BITPOS", "zeros", 1, start, end, "BIT")
            both("BITPOS", "ones", 0, start, end, "BIT")
            both("BITPOS", "ones", 0, start // 8)


# Bit fields


@pytest.mark.parametrize("kind", ["u1", "i1", "u4", "i5", "u8", "i8", "u33", "u63", "i63", "i64"])
@pytest.mark.parametrize("overflow", ["WRAP", "SAT", "FAIL"])
def test_bitfield_overflow_matches_redis(
    both: DifferentialClient, kind: str, overflow: str
) -> None:
    fill(both)
    width = int(kind[1:])
    # When saturating at even lower values, Redis compares with a difference that overflows 64 bits.
    least = -(2**63) + (2 ** (width - 1) if kind[0] == "i" and overflow == "SAT" else 0)
    operands = {0, 1, -1, 2**width - 1, 2 ** (width - 1), -(2 ** (width - 1)), 200, least,
                2**63 - 1}  # fmt: skip
    for operand in sorted(operands):
        if -(2**63) <= operand < 2**63:
            # In a SET, Redis takes a negative number for a huge one; see test_redis_bugs.py.
            wraps = kind[0] == "u" and overflow == "SAT" and operand < 0
            for operation in ("INCRBY" if wraps else "SET", "INCRBY", "INCRBY"):
                modified(
                    both, "BITFIELD", "k", "OVERFLOW", overflow, operation, kind, 5, operand,
                    operation, kind, "#1", operand, "GET", kind, 5, "GET", "u16", 3,
                )  # fmt: skip
    both("GET", "k")


@pytest.mark.parametrize(
    "words",
    [
        "", "GET u8 0", "GET u8", "GET", "SET u8 0", "INCRBY i8 0", "OVERFLOW", "OVERFLOW x",
        "foo u8 0", "GET u64 0", "GET i65 0", "GET u0 0", "GET x8 0", "GET U8 0", "GET u 0",
        "GET u08 0", "GET i64 #0", "GET u8 -1", "GET u8 #-1", "GET u8 #", "GET u8 x",
        f"GET u8 {2**32}", f"GET u8 {2**32 - 1}", f"GET u8 #{2**29}", f"GET u8 #{2**60}",
        "SET u8 0 x", "SET u8 x x", "SET z8 x x", "set u8 0 5 get u8 0", "SET u8 0 5 SET u8 0 x",
        "SET i8 0 128 GET i8 0", "GET u8 1000", "SET u8 #3 65 GET u63 20",
        "OVERFLOW FAIL SET u2 0 9", "OVERFLOW FAIL SET u2 500 9", "SET u8 0 102",
        "OVERFLOW sat SET u8 0 256 OVERFLOW wrap SET u8 0 -1 OVERFLOW FAIL SET u8 0 -1",
    ],
)  # fmt: skip
def test_bitfield_argument_parsing_matches_redis(both: DifferentialClient, words: str) -> None:
    fill(both)
    for name in ("BITFIELD", "BITFIELD_RO"):
        for key in ("foo", "number", "missing", "list"):
            modified(both, name, key, *words.split())
            both("EXISTS", key)
            if key != "list":
                both("GET", key)


@pytest.mark.parametrize("seed", range(3))
def test_random_bitmap_commands_match_redis(both: DifferentialClient, seed: int) -> None:
    rng = random.Random(seed)
    keys = ["a", "b", "c"]
    for _ in range(200):
        offset, bit = rng.randrange(70), rng.randrange(2)
        kind = rng.choice("ui") + str(rng.randrange(1, 64))
        key, other, number = rng.choice(keys), rng.choice(keys), rng.randrange(-300, 300)
        request = rng.choice(
            [
                ("SETBIT", key, offset, bit), ("GETBIT", key, offset), ("APPEND", key, number),
                ("BITCOUNT", key, -offset, number, "BIT"), ("BITPOS", key, bit, number, offset),
                ("BITOP", rng.choice(["AND", "OR", "XOR"]), key, other, "a", "b"), ("INCR", key),
                ("BITOP", "NOT", key, other), ("BITFIELD", key, "GET", kind, offset),
                ("BITFIELD", key, "SET", kind, f"#{bit}", number, "OVERFLOW", "SAT", "INCRBY",
                 kind, offset, number, "OVERFLOW", "FAIL", "INCRBY", "i8", offset, number),
                ("BITPOS", key, bit), ("SETRANGE", key, offset // 8, number),
            ]
        )  # fmt: skip
        modified(both, *request)
        both("MGET", *keys)
    both.ours.session.db._check()


# Operations new in Redis 8.2; the reference lacks them, so expectations follow the documentation


@pytest.mark.parametrize(
    ("operation", "result"),
    [
        ("DIFF", 0b1000_0000_0000_0011),
        ("DIFF1", 0b0000_1011_0011_0000),
        ("andor", 0b0111_0000_0100_0000),
        ("ONE", 0b1000_1010_0001_0011),
    ],
)
def test_new_bitop_operations_compute_set_operations(
    client: EngineClient, operation: str, result: int
) -> None:
    x, y, z = 0b1111_0000_0100_0011, 0b0110_0011_0110_0000, 0b0011_1001_0011_0000
    for key, bits in (("x", x), ("y", y), ("z", z)):
        client("SET", key, bits.to_bytes(2, "big"))
    assert client("BITOP", operation, "r", "x", "y", "z") == 2
    assert f"{int.from_bytes(client('GET', 'r'), 'big'):016b}" == f"{result:016b}"


@pytest.mark.parametrize("operation", "AND OR XOR DIFF DIFF1 ANDOR ONE".split())
def test_bitop_counts_a_repeated_key_like_its_copies(client: EngineClient, operation: str) -> None:
    keys = list("a" + "b" * 7 + "c" * 8 + "ad")
    values = dict(zip("abcd", (b"\x55\x55", b"\x33\x33", b"\x0f\x0f", b"\xff\0"), strict=True))
    for number, key in enumerate(keys):
        client("MSET", key, values[key], number, values[key])
    client("BITOP", operation, "repeated", *keys)
    client("BITOP", operation, "copied", *range(len(keys)))
    assert client("GET", "repeated") == client("GET", "copied")


def test_new_bitop_operations_handle_different_lengths(client: EngineClient) -> None:
    client("SET", "short", b"\xff")
    client("SET", "long", b"\x0f\x0f")
    for operation, keys, result in (
        ("DIFF", ("long", "short"), b"\x00\x0f"),
        ("DIFF", ("short", "long", "no"), b"\xf0\x00"),
        ("DIFF1", ("long", "short"), b"\xf0\x00"),
        ("ANDOR", ("long", "short", "no"), b"\x0f\x00"),
        ("ONE", ("long", "short"), b"\xf0\x0f"),
        ("ONE", ("long",), b"\x0f\x0f"),
    ):
        assert client("BITOP", operation, "r", *keys) == 2
        assert client("GET", "r") == result
    for operation in ("DIFF", "diff1", "ANDOR"):
        error = f"ERR BITOP {operation.upper()} must be called with at least two source keys."
        assert client("BITOP", operation, "r", "long") == error.encode()
    assert client("BITOP", "ONE", "r", "no", "no") == 0
    assert client("EXISTS", "r") == 0


@pytest.mark.parametrize("has_numpy", [True, False])
def test_a_large_bitmap_is_counted_with_or_without_numpy(
    monkeypatch: pytest.MonkeyPatch, has_numpy: bool
) -> None:
    if not has_numpy:
        monkeypatch.setattr("pyredis.commands.numerics._module_or_problem", lambda: "missing")
    client = new_client()
    value = random.Random(1).randbytes(1_200_003)
    client("SET", "k", value)
    client("SETBIT", "k", 0, value[0] >> 7)  # The string can now be changed in place.
    bits = f"{int.from_bytes(value):0{8 * len(value)}b}"
    for first, last in (0, len(bits) - 1), (13, 9_500_001), (64, 64 + 8 * 2**20 - 1):
        assert client("BITCOUNT", "k", first, last, "BIT") == bits.count("1", first, last + 1)
    assert client("APPEND", "k", "x" * 10**6) == len(value) + 10**6
