"""Arithmetic that Lua 5.1 lacks: 32-bit operations, float packing and Redis' random numbers.

These functions are called from Lua with numbers and cannot fail. Whole numbers arrive as ints, all
others as floats. Bit operations follow Lua BitOp: arguments are rounded half to even and wrapped to
32 bits, and results are signed.

Random numbers come from the 48-bit linear congruential generator of C's lrand48, which Redis
bundles so that math.random behaves identically on all platforms.
"""

from __future__ import annotations

import math
import struct
from collections.abc import Callable
from typing import Any, Final

Number = int | float

_WORD: Final = 0xFFFFFFFF
_SIGN: Final = 0x80000000
_EXACT: Final = 2.0**51  # beyond it BitOp's conversion depends on the bits of a double


# Bits


def wrap(number: Number) -> int:
    """Convert a number to an unsigned 32-bit integer, matching BitOp even for huge doubles."""
    if type(number) is int and -(1 << 51) <= number <= 1 << 51:
        return number & _WORD
    if -_EXACT < number < _EXACT:
        return round(number) & _WORD
    # Adding 2**52 + 2**51 leaves the integer in the low bits, while there is one.
    low: int = struct.unpack("<Q", struct.pack("<d", float(number) + 6755399441055744.0))[0]
    return low & _WORD


def signed(word: int) -> int:
    """Interpret an unsigned 32-bit word as a signed integer."""
    return word - (1 << 32) if word & _SIGN else word


def _on_words(work: Callable[..., int]) -> Callable[..., int]:
    def call(*numbers: Number) -> int:
        return signed(work(*map(wrap, numbers)) & _WORD)

    return call


def _rotate(word: int, by: int) -> int:
    by &= 31
    return word << by | word >> (32 - by)


def _tohex(number: Number, width: Number) -> bytes:
    """Return the last abs(width) hex digits of a number, in upper case if width is negative."""
    digits = signed(wrap(width))
    text = b"%08X" % wrap(number) if digits < 0 else b"%08x" % wrap(number)
    return text[8 - min(abs(digits), 8) :]


BIT_OPERATIONS: Final[dict[str, Callable[..., Any]]] = {
    "tobit": _on_words(lambda a: a),
    "bnot": _on_words(lambda a: ~a),
    "bswap": _on_words(lambda a: int.from_bytes(a.to_bytes(4, "little"), "big")),
    "band": _on_words(lambda a, b: a & b),
    "bor": _on_words(lambda a, b: a | b),
    "bxor": _on_words(lambda a, b: a ^ b),
    "lshift": _on_words(lambda a, n: a << (n & 31)),
    "rshift": _on_words(lambda a, n: a >> (n & 31)),
    "arshift": _on_words(lambda a, n: signed(a) >> (n & 31)),
    "rol": _on_words(_rotate),
    "ror": _on_words(lambda a, n: _rotate(a, -n)),
    "tohex": _tohex,
}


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
