"""SplitMix64, the random numbers of Top-K.

Redis sends only a seed to its replicas, so they must all use this generator. Its n-th number is a
hash of ``seed + n * GAMMA``, and depends on no earlier one. So numbers can be skipped for free, and
many can be computed at once, as 128-bit *lanes* of one long integer. A product of two 64-bit
numbers stays within its lane.

Source: Steele, Lea and Flood, "Fast splittable pseudorandom number generators" (2014).
"""

import struct
from functools import cache
from typing import Final

from pyredis.modules.sketches import UINT64_MAX

_GAMMA: Final = 0x9E3779B97F4A7C15
_BATCH_MIN: Final = 8  # enough for one item in a sketch of the default depth
_BATCH_MAX: Final = 512


class RandomNumbers:
    """The endless sequence of 64-bit numbers for a seed."""

    def __init__(self, seed: int) -> None:
        self._state = seed  # from which the numbers after those of ``_unused`` follow
        self._unused: list[int] = []  # the last one comes next
        self._batch = _BATCH_MIN

    def next(self) -> int:
        """Return the next number."""
        if not self._unused:
            self._unused = list(reversed(_numbers(self._state, self._batch)))
            self._state = (self._state + self._batch * _GAMMA) & UINT64_MAX
            self._batch = min(2 * self._batch, _BATCH_MAX)
        return self._unused.pop()

    def skip(self, count: int) -> None:
        """Pass over so many numbers. O(1)."""
        computed = min(count, len(self._unused))
        del self._unused[len(self._unused) - computed :]
        self._state = (self._state + (count - computed) * _GAMMA) & UINT64_MAX


def _numbers(state: int, count: int) -> tuple[int, ...]:
    lanes, ones, steps, mask = _constants(count)
    mixed = (state * ones + steps) & mask
    mixed = ((mixed ^ (mixed >> 30)) & mask) * 0xBF58476D1CE4E5B9 & mask
    mixed = ((mixed ^ (mixed >> 27)) & mask) * 0x94D049BB133111EB & mask
    return lanes.unpack((mixed ^ (mixed >> 31)).to_bytes(lanes.size, "little"))


@cache
def _constants(count: int) -> tuple[struct.Struct, int, int, int]:
    """Return the layout of so many lanes, and lanes of 1, of n * GAMMA and of 64 set bits."""
    lanes = struct.Struct("<" + "Q8x" * count)
    ones = int.from_bytes(lanes.pack(*[1] * count), "little")
    steps = _GAMMA * int.from_bytes(lanes.pack(*range(1, count + 1)), "little")
    return lanes, ones, steps, ones * UINT64_MAX
