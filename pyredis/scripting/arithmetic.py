"""Arithmetic that Lua 5.1 lacks: some bit operations, float packing and Redis' random numbers.

These functions are called from Lua with numbers and cannot fail. Whole numbers arrive as ints, all
others as floats.

Random numbers come from the 48-bit linear congruential generator of C's lrand48, which Redis
bundles so that math.random behaves identically on all platforms.
"""

import math
import struct
from functools import cache
from typing import Final

Number = int | float

_WORD: Final = 0xFFFFFFFF


# Bits


def huge_word(number: Number) -> int:
    """Return the 32 bits that Lua BitOp takes from a number, also from one beyond 2**51."""
    # Adding 2**52 + 2**51 leaves the integer in the low bits, while there is one.
    low: int = struct.unpack("<Q", struct.pack("<d", float(number) + 6755399441055744.0))[0]
    return low & _WORD


@cache
def and_table() -> bytes:
    """Return ``a & b`` for all pairs of bytes, at the offset ``256 * a + b``."""
    every_b = int.from_bytes(bytes(range(256)))
    return b"".join((int.from_bytes(bytes([a]) * 256) & every_b).to_bytes(256) for a in range(256))


# Floats


def pack_double(number: Number) -> bytes:
    """Encode a MessagePack float: as float32 if that is lossless, otherwise as float64."""
    value = float(number)
    try:
        short = struct.pack(">f", value)
        if struct.unpack(">f", short)[0] == value:
            return b"\xca" + short
    except OverflowError:
        pass  # too large for four bytes
    if math.isnan(value):
        return b"\xcb\xff\xf8\x00\x00\x00\x00\x00\x00"
    return b"\xcb" + struct.pack(">d", value)


def pack_float(number: Number, size: int) -> bytes:
    """Pack a big-endian float of `size` bytes (4 or 8). Overflow yields infinity."""
    try:
        return struct.pack(">f" if size == 4 else ">d", number)
    except OverflowError:
        return struct.pack(">f", math.copysign(math.inf, number))


def unpack_double(raw: bytes) -> float:
    """Unpack a big-endian float of 4 or 8 bytes."""
    value: float = struct.unpack(">f" if len(raw) == 4 else ">d", raw)[0]
    return value


# Random numbers


class RandomNumbers:
    """The lrand48 generator: X' = X * 25214903917 + 11 modulo 2**48; yields the top 31 bits."""

    __slots__ = ("state",)

    def __init__(self) -> None:
        self.state = 0x1234ABCD330E

    def seed(self, number: Number) -> None:
        """Seed the generator like srand48. Infinity and NaN count as 0."""
        whole = int(number) if math.isfinite(number) else 0
        self.state = (whole & _WORD) << 16 | 0x330E

    def random31(self) -> int:
        """Return the next pseudo-random 31-bit integer."""
        self.state = (self.state * 0x5DEECE66D + 0xB) & 0xFFFFFFFFFFFF
        return self.state >> 17
