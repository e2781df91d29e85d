"""Keys and slots: the documentation's examples, and sets of slots against Python's own."""

from itertools import pairwise
from random import Random

import pytest

from pyredis.cluster.model import slots


@pytest.mark.parametrize(
    ("key", "slot"),
    [
        (b"123456789", 0x31C3),  # the check value of CRC16-XMODEM
        (b"", 0),
        (b"foo", 12182),
        (b"{user1000}.following", 3443),
        (b"foo{}{bar}", 8363),
        (b"foo{{bar}}zap", slots.slot_of(b"{bar")),
        (b"foo{bar}{zap}", slots.slot_of(b"bar")),
        (b"foo{bar", 15278),
        (b"foo}bar{", 11073),
    ],
)
def test_slot_of_a_key(key: bytes, slot: int) -> None:
    assert slots.slot_of(key) == slot


@pytest.mark.slow
def test_slot_bitmaps_match_python_sets() -> None:
    rng = Random(1)
    for _ in range(200):
        chosen: set[int] = set()
        for _ in range(rng.randrange(6)):
            first = rng.choice((0, 1, 16383, rng.randrange(16384)))
            last = rng.choice((first, 16383, rng.randrange(first, 16384)))
            chosen |= set(range(first, last + 1))
            assert slots.of(range(first, last + 1)) == slots.span(first, last)
        found = slots.of(chosen)
        assert list(slots.members(found)) == sorted(chosen)
        runs = list(slots.ranges(found))
        assert all(one[1] + 1 < other[0] for one, other in pairwise(runs))
        bitmap = slots.to_bitmap(found)
        assert all(bool(bitmap[n // 8] >> n % 8 & 1) == (n in chosen) for n in range(16384))
        assert slots.from_bitmap(bitmap) == found


def test_description() -> None:
    assert slots.describe(slots.ALL) == "0-16383"
    assert slots.describe(slots.of((0, 2, 3, 9))) == "0 2-3 9"
    assert slots.describe(0) == ""
