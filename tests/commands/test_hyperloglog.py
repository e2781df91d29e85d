"""HyperLogLog: the same bytes, estimates and errors as redis-server."""

import random
import re
import struct

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pyredis.data.structures import hll
from tests.support import DifferentialClient, EngineClient, ReplyError, new_client
from tests.support.observe import Observer

SPARSE_MAX_BYTES = 3000
CORRUPT = b"INVALIDOBJ Corrupted HLL object detected"


def elements(seed: int, count: int) -> list[bytes]:
    rng = random.Random(seed)
    return [rng.randbytes(rng.randrange(30)) for _ in range(count)]


def with_opcodes(*opcodes: int) -> bytes:
    """Build a sparse value from arbitrary opcodes."""
    return b"HYLL\x01\0\0\0" + bytes(7) + b"\x80" + bytes(opcodes)


def non_canonical_sparse(rng: random.Random) -> bytes:
    """Build a valid but non-canonical sparse value: short runs and equal neighbors."""
    left, opcodes = hll.REGISTERS, b""
    while left:
        kind = rng.random()
        if kind < 0.3:
            span = min(left, rng.randrange(1, 65))
            opcodes += bytes([span - 1])
        elif kind < 0.4:
            span = min(left, rng.randrange(1, 3000))
            opcodes += struct.pack(">H", 0x4000 + span - 1)
        else:
            span = min(left, rng.randrange(1, 5))
            opcodes += bytes([0x80 | rng.choice([0, 0, 1, 2, 31]) << 2 | span - 1])
        left -= span
    return with_opcodes(*opcodes)


def same_value(both: DifferentialClient, key: str) -> bytes:
    """Compare the value and its metadata on both servers."""
    value: bytes = both("GET", key)
    both("PFDEBUG", "ENCODING", key)
    both("PFDEBUG", "DECODE", key)
    both("OBJECT", "ENCODING", key)
    return value


# The data structure


@pytest.mark.parametrize("count", [0, 1, 5, 60, 300, 1200, 2000])
def test_registers_are_the_highest_ranks(count: int) -> None:
    plain = [0] * hll.REGISTERS
    sparse, dense = hll.empty(), hll.empty()
    assert hll.make_dense(dense)
    for element in elements(count, count):
        index, rank = hll.register_and_rank(element)
        grew = rank > plain[index]
        plain[index] = max(rank, plain[index])
        assert hll.add(sparse, element, SPARSE_MAX_BYTES) == grew
        assert hll.add(dense, element, SPARSE_MAX_BYTES) == grew
    assert list(hll.registers(sparse)) == list(hll.registers(dense)) == plain
    assert not hll.make_dense(dense)
    hll.make_dense(sparse)
    assert sparse == dense


def test_adding_many_elements_at_once_equals_adding_each() -> None:
    many = [*elements(1, 9000), b"x" * 99]
    at_once, singly = hll.empty(), hll.empty()
    count = sum(hll.add(singly, element, 100) for element in many)
    assert hll.add_all(at_once, many, 100) == count
    assert at_once == singly


@pytest.mark.parametrize("seed", range(20))
def test_updates_by_table_equal_updates_by_search(seed: int) -> None:
    """Crowded registers of few ranks make many runs that are split and joined."""
    rng = random.Random(seed)
    crowds = [0, hll.REGISTERS - 30, *rng.sample(range(hll.REGISTERS - 30), 10 * seed)]
    raised = [(rng.choice(crowds) + rng.randrange(30), rng.choice((1, 1, 2))) for _ in range(900)]
    searched, looked_up = hll.empty(), hll.empty()
    for part in (raised[:300], raised[300:]):
        count = sum(hll._set_sparse(searched, *each, SPARSE_MAX_BYTES, []) for each in part)
        assert hll._set_all(looked_up, part, SPARSE_MAX_BYTES) == count
    assert looked_up == searched


@pytest.mark.parametrize("count", [1, 300, 20_000])
def test_both_encodings_have_the_same_estimate(count: int) -> None:
    value = hll.empty()
    hll.add_all(value, elements(count, count), 30_000)
    assert hll.is_sparse(value)
    expected = hll.cardinality(value)
    hll.make_dense(value)
    assert hll.cardinality(value) == expected


@given(st.dictionaries(st.integers(0, 16383), st.integers(1, 32), max_size=40))
@settings(max_examples=50, deadline=None)
def test_bulk_register_update_equals_single_updates(ranks: dict[int, int]) -> None:
    by_steps, at_once = hll.empty(), hll.empty()
    for index, rank in sorted(ranks.items()):
        hll._set_sparse(by_steps, index, rank, SPARSE_MAX_BYTES, [])
    assert hll._raise_sparse(at_once, sorted(ranks.items()), SPARSE_MAX_BYTES)
    assert by_steps == at_once
    assert list(hll.registers(at_once)) == [ranks.get(at, 0) for at in range(hll.REGISTERS)]


@pytest.mark.parametrize("kinds", ["s", "d", "sss", "ddd", "sdsd"])
def test_a_union_has_the_highest_of_each_register(kinds: str) -> None:
    rng, union, highest = random.Random(kinds), hll.Union(), bytes(hll.REGISTERS)
    for kind in kinds:
        ranks = bytes(rng.choices(range(64), k=hll.REGISTERS))
        value = hll.empty()
        if kind == "s":
            ranks = bytes(rng.choices([0, 1, 32], k=900)).rjust(hll.REGISTERS, b"\0")
            hll._raise_sparse(value, [each for each in enumerate(ranks) if each[1]], 3000)
        else:
            hll._store_dense(value, ranks)
        assert hll.is_sparse(value) == (kind == "s")
        union.add(value)
        highest = bytes(map(max, highest, ranks))
    stored = hll.empty()
    union.store(stored, SPARSE_MAX_BYTES)
    assert (hll.registers(stored), union.any_dense) == (highest, "d" in kinds)
    assert union.estimate() == hll.cardinality(stored) == hll.estimate(highest)


@pytest.mark.parametrize("opcodes", [b"", b"\x40", b"\x7f\xfe", b"\x7f\xfe\x40", b"\x7f\xfe\x81"])
def test_a_union_refuses_another_number_of_registers(opcodes: bytes) -> None:
    with pytest.raises(hll.Corrupt):
        hll.Union().add(hll.empty()[: hll.HEADER_BYTES] + opcodes)


def test_estimates_are_close_to_the_true_count() -> None:
    value = hll.empty()
    for number in range(1, 30_001):
        hll.add(value, b"%d" % number, SPARSE_MAX_BYTES)
        if number in (1, 10, 100, 1000, 3000, 10_000, 30_000):
            assert hll.estimate(hll.registers(value)) == pytest.approx(number, rel=0.03)


def test_impossible_registers_have_the_highest_estimate() -> None:
    assert hll.estimate(bytes([63]) * hll.REGISTERS) == hll.COUNT_MAX


# Adding and counting


@pytest.mark.parametrize("size", range(26))
def test_elements_of_every_length_match_redis(both: DifferentialClient, size: int) -> None:
    for seed in range(3):
        both("PFADD", "h", random.Random(seed).randbytes(size))
    same_value(both, "h")


def test_pfadd_makes_the_same_bytes(both: DifferentialClient) -> None:
    encodings = set()
    added = elements(1, 4000)
    for start in range(0, len(added), 125):
        both("PFADD", "h", *added[start : start + 120])
        both("PFADD", "h", added[start])
        value = same_value(both, "h")
        encodings.add(value[4])
        both("PFCOUNT", "h")
        both("GET", "h")  # now with the cached count
    assert encodings == {0, 1}


def test_pfadd_without_elements_matches_redis(both: DifferentialClient) -> None:
    both("PFADD", "h")
    same_value(both, "h")
    both("PFADD", "h")
    both("PFCOUNT", "h")
    same_value(both, "h")
    both("PFADD", "h", "")
    both("PFADD", "h", "")
    same_value(both, "h")


@pytest.mark.parametrize("limit", [0, 18, 40, 16000])
def test_sparse_size_limit_matches_redis(both: DifferentialClient, limit: int) -> None:
    both("CONFIG", "SET", "hll-sparse-max-bytes", limit)
    try:
        for element in elements(3, 60):
            both("PFADD", "h", element)
            same_value(both, "h")
    finally:
        both("CONFIG", "SET", "hll-sparse-max-bytes", SPARSE_MAX_BYTES)


def test_a_high_rank_makes_a_value_dense(both: DifferentialClient) -> None:
    for element in (b"%d" % number for number in range(10**9)):
        if hll.register_and_rank(element)[1] > 16:
            break
    both("PFADD", "h", element)
    same_value(both, "h")
    value = hll.empty()
    assert hll._set_sparse(value, 7, 33, SPARSE_MAX_BYTES, [])
    assert not hll.is_sparse(value)
    assert hll.registers(value)[6:9] == bytes([0, 33, 0])


def test_non_canonical_values_match_redis(both: DifferentialClient) -> None:
    rng = random.Random(4)
    for _ in range(60):
        both("SET", "x", non_canonical_sparse(rng))
        both("SET", "y", non_canonical_sparse(rng))
        both("PFADD", "x", *(rng.randbytes(5) for _ in range(rng.randrange(30))))
        both("GET", "x")
        both("PFCOUNT", "x")
        both("PFMERGE", "x", "y")
        same_value(both, "x")


def test_values_are_portable_between_the_servers(both: DifferentialClient) -> None:
    for count in (50, 3000):
        both.ours("PFADD", "a", *elements(count, count))
        both.real("PFADD", "b", *elements(count + 1, count))
        both("SET", "c", both.ours("GET", "a"))
        both("SET", "d", both.real("GET", "b"))
        both("PFCOUNT", "c")
        both("PFCOUNT", "c", "d", "missing")
        both("PFADD", "c", "more")
        both("PFMERGE", "d", "c")
        same_value(both, "d")


def test_pfcount_matches_redis(both: DifferentialClient) -> None:
    both("PFCOUNT", "missing")
    both("PFCOUNT", "missing", "missing")
    for key, seed in (("a", 1), ("b", 2), ("c", 1)):
        both("PFADD", key, *elements(seed, 1500))
    for keys in ("a b", "a c", "a a", "a b c missing"):
        both("PFCOUNT", *keys.split())


# Merging


@pytest.mark.parametrize("sizes", [(3, 4), (0, 200), (500, 500), (900, 900), (5, 3000), (3000, 5)])
def test_pfmerge_makes_the_same_bytes(both: DifferentialClient, sizes: tuple[int, int]) -> None:
    for key, size in zip("ab", sizes, strict=True):
        both("PFADD", key, *elements(size, size))
    for destination in ("new", "a", "b", "new"):
        both("PFMERGE", destination, "a", "b", "missing")
        same_value(both, destination)
        both("PFCOUNT", destination)
    both("PFMERGE", "empty")
    same_value(both, "empty")


def test_pfmerge_keeps_the_time_to_live(client: EngineClient) -> None:
    client("PFADD", "a", "x")
    client("PFADD", "b", "y")
    client("PEXPIRE", "a", 1000)
    client("PFMERGE", "a", "b")
    client("PFADD", "a", "z")
    assert client("PFCOUNT", "a") == 3
    assert client("PTTL", "a") == 1000


# Errors


@pytest.mark.parametrize(
    "value",
    [
        b"",
        b"x",
        "12345",
        b"HYLL",
        b"HYLL" + bytes(11),
        b"hyll\1" + bytes(13),
        b"HYLL\2" + bytes(13),
        b"HYLL\0" + bytes(12299 - 1),
        b"HYLL\0" + bytes(12299 + 1),
    ],
    ids=len,
)
def test_non_hll_strings_are_rejected(both: DifferentialClient, value: bytes) -> None:
    both("SET", "s", value)
    both("PFADD", "good", "x")
    for request in ("PFADD s x", "PFADD s", "PFCOUNT s", "PFCOUNT good s", "PFMERGE s good",
                    "PFMERGE good s", "PFMERGE new s", "PFDEBUG ENCODING s"):  # fmt: skip
        assert both(*request.split()).startswith(b"WRONGTYPE Key is not a valid HyperLogLog")
    both("GET", "s")
    both("EXISTS", "new")


@pytest.mark.parametrize(
    "opcodes",
    [
        (),
        (0x7F,),
        (0x7F, 0xFE),
        (0x7F, 0xFF, 0x00),
        (0x80,),
        (0x7F, 0xFE, 0x81),
        (0x7F, 0xFF, 0x40),
    ],
    ids=str,
)
def test_corrupt_values_match_redis(both: DifferentialClient, opcodes: tuple[int, ...]) -> None:
    for request in ("PFCOUNT s", "PFCOUNT s good", "PFMERGE new s", "PFMERGE s good",
                    "PFDEBUG GETREG s", "PFDEBUG TODENSE s"):  # fmt: skip
        both("SET", "s", with_opcodes(*opcodes))
        both("PFADD", "good", "x")
        assert both(*request.split()) == CORRUPT
        both("EXISTS", "new")


def test_corrupt_values_with_huge_runs_are_rejected(client: EngineClient) -> None:
    for opcode in (b"\x7f\xff", b"\x3f"):
        client("SET", "s", with_opcodes() + opcode * 1_000_000)
        assert client("PFCOUNT", "s") == CORRUPT


def test_pfadd_beyond_the_end_of_a_corrupt_value_matches_redis(both: DifferentialClient) -> None:
    both("SET", "s", with_opcodes(0x40, 0x00))
    assert both("PFADD", "s", "x") == CORRUPT
    both("GET", "s")


def test_wrong_type_errors_match_redis(both: DifferentialClient) -> None:
    both("RPUSH", "l", "x")
    both("PFADD", "good", "x")
    for request in ("PFADD l x", "PFCOUNT l", "PFCOUNT good l", "PFMERGE l good", "PFMERGE good l",
                    "PFDEBUG ENCODING l"):  # fmt: skip
        both(*request.split())


# Effects


def dirt_of(both: DifferentialClient, *args: object) -> None:
    """Run a command on both servers, and compare the changes, hits and misses that they count."""

    def figures() -> tuple[bytes, ...]:
        info = both.real("INFO", "everything")
        names = ("rdb_changes_since_last_save", "keyspace_hits", "keyspace_misses")
        return tuple(re.search(rb"%b:(\d+)" % name.encode(), info)[1] for name in names)  # type: ignore[index]

    def ours() -> tuple[int, ...]:
        ks = both.ours.engine.ks
        return ks.dirty, ks.hits, ks.misses

    before, before_ours = figures(), ours()
    both(*args)
    moved = [int(b) - int(a) for a, b in zip(before, figures(), strict=True)]
    assert [b - a for a, b in zip(before_ours, ours(), strict=True)] == moved, args


def test_dirty_counter_matches_redis(both: DifferentialClient) -> None:
    for request in ("PFADD a x y z", "PFADD a x y", "PFADD a x v w", "PFADD b", "PFADD b",
                    "PFCOUNT a", "PFCOUNT a", "PFCOUNT b", "PFCOUNT a b none", "PFMERGE c a b none",
                    "PFMERGE c", "PFDEBUG ENCODING c", "PFDEBUG TODENSE c", "PFDEBUG TODENSE c",
                    "PFDEBUG GETREG b", "PFDEBUG GETREG b"):  # fmt: skip
        dirt_of(both, *request.split())


def test_hll_commands_emit_events_and_are_propagated(client: EngineClient) -> None:
    observer = Observer(client)
    assert observer.after("PFADD", "h", "x") == (["0:h new", "0:h pfadd"], ["0:PFADD h x"])
    assert observer.after("PFADD", "h", "x") == ([], [])
    assert observer.after("PFCOUNT", "h") == ([], ["0:PFCOUNT h"])
    assert observer.after("PFCOUNT", "h") == ([], [])
    assert observer.after("PFCOUNT", "h", "h") == ([], [])
    assert observer.after("PFMERGE", "h") == (["0:h pfadd"], ["0:PFMERGE h"])
    assert observer.after("PFDEBUG", "todense", "h") == ([], ["0:PFDEBUG todense h"])
    assert observer.after("PFDEBUG", "TODENSE", "h") == ([], [])


def test_counting_touches_a_watched_key(both: DifferentialClient) -> None:
    other = both.another()
    both("PFADD", "h", "x")
    for touched in (True, False):  # the second time, the count is cached
        other("WATCH", "h")
        both("PFCOUNT", "h")
        other("MULTI")
        assert (other("EXEC") != []) == touched


# Debugging commands


def test_pfdebug_matches_redis(both: DifferentialClient) -> None:
    both("PFADD", "h", *elements(9, 50))
    for request in ("decode h", "encoding h", "nonsense h", "GETREG h", "DECODE h", "ENCODING h",
                    "TODENSE h", "GETREG none"):  # fmt: skip
        both("PFDEBUG", *request.split())
    both("PFDEBUG", "GETREG")


def test_pfselftest_passes(both: DifferentialClient) -> None:
    both("PFSELFTEST")


def test_pfselftest_finds_a_fault(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(hll, "estimate", lambda registers: 5)
    reply = new_client()("PFSELFTEST")
    assert isinstance(reply, ReplyError)
    assert reply.startswith(b"TESTFAILED")


@pytest.mark.parametrize(("runs", "reply"), [(hll.REGISTERS, 0), (hll.REGISTERS + 1, CORRUPT)])
def test_the_longest_sparse_value_has_two_bytes_for_each_register(
    client: EngineClient, runs: int, reply: object
) -> None:
    client("SET", "long", with_opcodes(*[0x40, 0] * runs))  # Each XZERO covers one register.
    assert client("PFCOUNT", "long", "missing") == reply


def test_simd_is_always_disabled(both: DifferentialClient) -> None:
    assert both.ours("PFDEBUG", "SIMD", "x") == b"ERR Argument must be ON or OFF"
    assert both("PFDEBUG", "simd", "off") == both.ours("PFDEBUG", "SIMD", "ON") == b"disabled"
    both.real("PFDEBUG", "SIMD", "ON")
