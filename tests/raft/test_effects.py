"""A sample of the fuzzer of logged effects, and the faults that it has led to."""

import struct

import pytest

from compat.differential.sequences import Step, text
from pyredis.engine.context import Context
from pyredis.protocol.quoting import split_args
from tests.raft.effects.__main__ import Fuzzer
from tests.raft.effects.members import FOLLOWER_CLIENT, RELOAD, Pair
from tests.support.payloads import seal

SHORT_HLL = r"HYLL\x01" + 11 * r"\x00" + r"\x78\x00"
LONG_MEMBER = "x" * 70
CASES = {
    "failed PFADD": f'SET h "{SHORT_HLL}"; PFADD h a b',
    "-0 after a read has changed the encoding": "ZADD z 1 1; SORT z; ZADD z -0 a; "
    "ZADD z -0 b -0 c; ZINCRBY z -0 d",
    "-0 in a set that shrinks": f"ZADD z 0 a 0 {LONG_MEMBER}; ZUNIONSTORE z 1 z WEIGHTS -1; "
    f"ZREM z {LONG_MEMBER}",
    "more entries read than added": "XADD s 1 a 1; XADD s 2 a 1; "
    "XGROUP CREATE s g 1 ENTRIESREAD 2; XREADGROUP GROUP g c STREAMS s >",
    "a setting that shapes the data": "CONFIG SET hll-sparse-max-bytes 20; PFADD h a b",
}


@pytest.mark.parametrize("name", CASES)
def test_a_follower_gets_the_data_of_its_leader(name: str) -> None:
    pair = Pair(clock_offset_ms=0)
    for line in CASES[name].split(";"):
        pair.run(Step(0, [split_args(line.encode())]))
    pair.run(Step(FOLLOWER_CLIENT, [RELOAD]))


def test_a_payload_that_a_follower_could_refuse_is_not_logged() -> None:
    pair = Pair(clock_offset_ms=0)
    pair.run(Step(FOLLOWER_CLIENT, [b"CONFIG SET sanitize-dump-payload yes".split()]))
    hash_with_wrong_count = seal(b"\x10\x0d\x0d\0\0\0\x03\0\x81a\x02\x81b\x02\xff")
    assert not pair.run(Step(0, [[b"RESTORE", b"k", b"0", hash_with_wrong_count]]))


def test_a_restored_score_of_minus_zero_is_the_same_under_any_limits() -> None:
    pair = Pair(clock_offset_ms=0)
    pair.run(Step(0, [b"CONFIG SET zset-max-listpack-entries 0".split()]))
    payload = seal(b"\x05\x01\x01a" + struct.pack("<d", -0.0))
    assert pair.run(Step(0, [[b"RESTORE", b"z", b"0", payload]]))
    assert pair.run(Step(0, [b"GEOSEARCHSTORE copy z FROMMEMBER a BYRADIUS 1 km".split()]))
    pair.run(Step(FOLLOWER_CLIENT, [RELOAD]))


@pytest.mark.slow
def test_random_requests_keep_the_members_equal() -> None:
    fuzzer = Fuzzer()
    for seed in range(1, 31):
        failure = fuzzer.run(seed)
        assert failure is None, f"{failure.reason}\n{text(failure.steps)}"


@pytest.mark.slow
def test_the_fuzzer_notices_a_request_that_is_logged_in_place_of_its_outcome(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(Context, "propagate", lambda *argv, **options: None)
    fuzzer = Fuzzer()
    assert any(fuzzer.run(seed) for seed in range(1, 31))
