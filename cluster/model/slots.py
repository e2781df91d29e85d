"""Sets of hash slots. ``pyredis/protocol/hash_slots.py`` maps a key to its slot.

A set of slots is a bitmap: an ``int`` whose bit n stands for slot n. So ``a & b`` is the
intersection of two sets, ``a | b`` their union, and ``without(a, b)`` their difference. On the bus
the bitmap takes 2048 bytes, lowest slot first.
"""

from array import array
from collections.abc import Iterable, Iterator
from functools import cache
from typing import Final

from pyredis.protocol import nodes
from pyredis.protocol.hash_slots import slot_of as slot_of

SLOTS: Final = nodes.SLOTS
ALL: Final = (1 << SLOTS) - 1
_TAG_NUMBERS: Final = 110_000  # enough to reach every slot
BITMAP_BYTES: Final = SLOTS // 8


def tag_of(slot: int) -> bytes:
    """Return a short hash tag that maps to ``slot``. The first call searches by brute force."""
    return b"%d" % _lowest_numbers()[slot]


@cache
def _lowest_numbers() -> array[int]:
    """Return for each slot the lowest number whose decimal digits hash to it."""
    found = array("I", [0]) * SLOTS
    for number in reversed(range(_TAG_NUMBERS)):
        found[slot_of(b"%d" % number)] = number
    return found


def span(first: int, last: int) -> int:
    """Return the bitmap of the slots from ``first`` to ``last``, inclusive."""
    return (2 << last) - (1 << first)


def contains(slots: int, slot: int) -> bool:
    """Return whether ``slot`` is in the bitmap ``slots``."""
    return bool(slots >> slot & 1)


def without(slots: int, removed: int) -> int:
    """Return the bitmap of those ``slots`` that are not in ``removed``."""
    return slots & ~removed


def members(slots: int) -> Iterator[int]:
    """Yield the slot numbers in a bitmap, in ascending order."""
    for first, last in ranges(slots):
        yield from range(first, last + 1)


def ranges(slots: int) -> Iterator[tuple[int, int]]:
    """Yield ``(first, last)`` for each run of consecutive slots in a bitmap. O(runs)."""
    # Searching a string avoids shifting a 2 KB integer once for each run.
    bits = f"0{slots:b}"[::-1]
    end = 0
    while (first := bits.find("1", end)) >= 0:
        end = bits.find("0", first)
        yield first, end - 1


def describe(slots: int) -> str:
    """Format a bitmap as in CLUSTER NODES and ``nodes.conf``: ``0-5460 5462``."""
    return " ".join(f"{a}-{b}" if a != b else str(a) for a, b in ranges(slots))


def parse(text: str) -> int:
    """Parse slot ranges such as ``0-5460 5462`` into a bitmap. Raises ValueError."""
    found = 0
    for part in text.split():
        found |= nodes.read_range(part)
    return found


def from_bitmap(bitmap: bytes) -> int:
    """Decode the 2048-byte slot bitmap of a bus packet."""
    return int.from_bytes(bitmap, "little")


def to_bitmap(slots: int) -> bytes:
    """Encode a set of slots as the 2048-byte bitmap of a bus packet."""
    return slots.to_bytes(BITMAP_BYTES, "little")


def of(slots: Iterable[int]) -> int:
    """Return the bitmap of the given slot numbers."""
    found = 0
    for slot in slots:
        found |= 1 << slot
    return found
