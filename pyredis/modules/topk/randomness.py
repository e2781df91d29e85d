"""SplitMix64, the random numbers of Top-K.

Redis sends only a seed to its replicas, so they must all use this generator. Its n-th number is a
hash of ``seed + n * GAMMA``, and depends on no earlier one. So many numbers can be computed at
once, as 128-bit *lanes* of one long integer; a product of two 64-bit numbers stays within its lane.

Source: Steele, Lea and Flood, "Fast splittable pseudorandom number generators" (2014).
"""

import struct
from collections.abc import Iterator
from functools import cache
from itertools import chain
from typing import Final

from pyredis.modules.sketches import UINT64_MAX

_GAMMA: Final = 0x9E3779B97F4A7C15
_BATCH_MIN: Final = 8  # enough for one item in a sketch of the default depth
_BATCH_MAX: Final = 512


def random_numbers(seed: int) -> Iterator[int]:
    """Return the endless sequence of 64-bit numbers for a seed."""
    return chain.from_iterable(_batches(seed))


def _batches(state: int) -> Iterator[tuple[int, ...]]:
    count = _BATCH_MIN
    while True:
        lanes, ones, steps, mask = _constants(count)
        mixed = (state * ones + steps) & mask
        mixed = ((mixed ^ (mixed >> 30)) & mask) * 0xBF58476D1CE4E5B9 & mask
        mixed = ((mixed ^ (mixed >> 27)) & mask) * 0x94D049BB133111EB & mask
        yield lanes.unpack((mixed ^ (mixed >> 31)).to_bytes(lanes.size, "little"))
        state = (state + count * _GAMMA) & UINT64_MAX
        count = min(2 * count, _BATCH_MAX)


@cache
def _constants(count: int) -> tuple[struct.Struct, int, int, int]:
    """Return the layout of so many lanes, and lanes of 1, of n * GAMMA and of 64 set bits."""
    lanes = struct.Struct("<" + "Q8x" * count)
    ones = int.from_bytes(lanes.pack(*[1] * count), "little")
    steps = _GAMMA * int.from_bytes(lanes.pack(*range(1, count + 1)), "little")
    return lanes, ones, steps, ones * UINT64_MAX
