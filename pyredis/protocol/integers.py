"""Integer parsing that matches C's library functions, in linear time for any input length.

Redis parses most integers strictly, accepting only their canonical form. In some places it uses
strtoull, strtoll or atoi instead, which also accept leading whitespace, a sign and leading zeros.
Python's int() is unsuitable for that: it accepts underscores, rejects more than 4300 digits, and
takes quadratic time. These functions skip leading zeros and convert only a bounded number of
digits.
"""

import re
from typing import Final

_NUMBER: Final = re.compile(rb"[ \t-\r]*+([+-]?)(?=[0-9])0*+([0-9]*+)")
_DIGITS_MAX: Final = 20  # the number of digits of 2**64 - 1
_INT64_MAX: Final = (1 << 63) - 1
_UINT64_MAX: Final = (1 << 64) - 1


def parse_unsigned(text: bytes, *, is_replay: bool = False) -> int | None:
    """Parse an unsigned 64-bit integer as strtoull does; return None if it is invalid or negative.

    Redis rejects only the canonical form of a negative number, and takes "-05" for 2**64 - 5. With
    ``is_replay``, which is for a command of the primary or the AOF, so does this function.
    """
    if text.isdigit() and len(text) <= _DIGITS_MAX:
        number = int(text)
        return number if number <= _UINT64_MAX else None
    found = _NUMBER.fullmatch(text)
    if found is None or len(found[2]) > _DIGITS_MAX:
        return None
    number = int(found[2] or b"0")
    if number > _UINT64_MAX:
        return None
    if found[1] != b"-" or not number:
        return number
    return -number & _UINT64_MAX if is_replay else None


def parse_saturating(text: bytes) -> int | None:
    """Parse a signed 64-bit integer as strtoll does; return None if the text is invalid.

    A value out of range is clamped to the minimum or maximum.
    """
    found = _NUMBER.fullmatch(text)
    return None if found is None else _saturated(found)


def leading_integer(text: bytes) -> int:
    """Return the integer at the start of a text, as atoi does, or 0 if there is none."""
    found = _NUMBER.match(text)
    return 0 if found is None else _saturated(found)


def _saturated(found: re.Match[bytes]) -> int:
    number = int(found[2][:_DIGITS_MAX] or b"0")
    if found[1] == b"-":
        return -min(number, _INT64_MAX + 1)
    return min(number, _INT64_MAX)
