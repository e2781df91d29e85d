"""What the probabilistic types share: hashing, the limit on their size, and arrays as bytes.

Hashes depend only on the item, so a sketch is the same on replicas, after a restart and in the
simulator. They differ from those of Redis, so the two servers have different false positives.
"""

from __future__ import annotations

import sys
from array import array
from hashlib import blake2b
from typing import Any, Final

from pyredis.protocol.resp import Error

SIZE_MAX: Final = 256 << 20
"""The most bytes in one sketch. Its DUMP payload then fits in a request of the default limit."""

OBJECT_BYTES: Final = 192
"""The approximate memory of a sketch's object and fields, or of one of its buffers, when empty."""

MODULUS: Final = (1 << 61) - 1
MULTIPLIER: Final = 0x1E3779B97F4A7C15
"""``state * MULTIPLIER % MODULUS`` derives one hash from the last (a Lehmer generator).

The usual double hashing, ``a + i * b`` modulo the table size m, has only m² different sequences,
which in a small filter causes more false positives than was asked for.
"""


def hash_of(item: bytes) -> int:
    """Return a hash from 1 to ``MODULUS - 1``."""
    return int.from_bytes(blake2b(item, digest_size=8).digest(), "little") % (MODULUS - 1) + 1


def cells_of(state: int, width: int, depth: int) -> list[int]:
    """Return one index in each row of a matrix that is stored row by row, from an item's hash."""
    cells = []
    for row in range(0, width * depth, width):
        state = state * MULTIPLIER % MODULUS
        cells.append(row + state % width)
    return cells


def check_size(size_bytes: float) -> None:
    """Raise Error if a sketch of this size is not allowed."""
    if size_bytes > SIZE_MAX:
        raise Error(f"ERR a filter or sketch cannot take more than {SIZE_MAX >> 20} MB of memory")


def require(is_valid: bool, what: str) -> None:
    """Raise ValueError unless loaded data is valid."""
    if not is_valid:
        raise ValueError(f"invalid {what}")


def to_bytes(numbers: array[Any]) -> bytes:
    """Return the content of an array in little-endian order."""
    if sys.byteorder == "big":
        numbers = numbers[:]
        numbers.byteswap()
    return numbers.tobytes()


def from_bytes(typecode: str, data: bytes) -> array[Any]:
    """Invert ``to_bytes``. Raises ValueError if the length does not suit the type."""
    numbers = array(typecode, data)
    if sys.byteorder == "big":
        numbers.byteswap()
    return numbers
