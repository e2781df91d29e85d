"""Validating a small listpack without decoding it, so that it can be kept as it is.

Stepping over an entry takes a table lookup, about a fifth of the time for decoding it. (A regular
expression over the entries is no faster.) Each function returns the number of elements if the
listpack is certain to decode without an error or inconsistency, and 0 in all other cases, which are
left to the decoder: it tells damage from what is merely unusual. For damaged data they may also
raise IndexError or struct.error.

The loops count down, because creating a ``range`` costs as much as two entries.

Names (fields and members) are compared in their encoded form. So a name that occurs twice in
different encodings, which no server writes, is found only by the decoder; it keeps the first. With
``strict``, all listpacks in which that is possible are left to the decoder.
"""

import re
from struct import Struct
from typing import Final

from pyredis.data.codec.listpack import END, HEADER_BYTES, INTEGER_WIDTHS, back_bytes

_BEYOND: Final = 1 << 32  # a step past the end of any listpack
_header: Final = Struct("<IH").unpack_from
_is_score: Final = re.compile(rb"-?+\d++\.?+\d*+(?:e[-+]\d\d?)?+|-?inf").fullmatch


def _fixed_step(head: int) -> int:
    """Return the size of an entry from its first byte, or 0 if the second is needed too."""
    if head < 0x80:
        return 2
    if head < 0xC0:
        return (head & 63) + 2
    if head < 0xE0:
        return 3
    if head < 0xF0:
        return 0
    return INTEGER_WIDTHS[head] + 2 if head in INTEGER_WIDTHS else _BEYOND


_STEPS: Final = tuple(map(_fixed_step, range(256)))


def _long_step(data: bytes, pos: int) -> int:
    """Return the size of the entry at ``pos``, a string of up to 4095 bytes."""
    size = 2 + ((data[pos] & 15) << 8 | data[pos + 1])
    return size + back_bytes(size)


def _are_different_texts(names: set[bytes]) -> bool:
    """Return whether the entries are short strings that differ in more than their back lengths."""
    return len({name[:-1] for name in names if 0x80 <= name[0] < 0xC0}) == len(names)


def count_items(data: bytes) -> int:
    """Validate the listpack of a list."""
    size, count = _header(data)
    pos = HEADER_BYTES
    left = count
    while left:
        pos += _STEPS[data[pos]] or _long_step(data, pos)
        left -= 1
    return count if data[pos] == END and pos + 1 == size == len(data) else 0


def count_members(data: bytes, *, strict: bool = False) -> int:
    """Validate the listpack of a set."""
    size, count = _header(data)
    pos = HEADER_BYTES
    left = count
    names = set()
    while left:
        start = pos
        pos += _STEPS[data[pos]] or _long_step(data, pos)
        names.add(data[start:pos])
        left -= 1
    if strict and not _are_different_texts(names):
        return 0
    return count if data[pos] == END and pos + 1 == size == len(data) and len(names) == count else 0


def count_fields(data: bytes, *, strict: bool = False) -> int:
    """Validate the listpack of a hash."""
    size, count = _header(data)
    pos = HEADER_BYTES
    left = count
    names = set()
    while left > 0:
        end = pos + (_STEPS[data[pos]] or _long_step(data, pos))
        names.add(data[pos:end])
        pos = end + (_STEPS[data[end]] or _long_step(data, end))
        left -= 2
    if strict and not _are_different_texts(names):
        return 0
    pairs = len(names)
    return pairs if data[pos] == END and pos + 1 == size == len(data) and 2 * pairs == count else 0


def count_scored(data: bytes, *, strict: bool = False) -> int:
    """Validate the listpack of a sorted set. Like Redis, this does not check the order."""
    size, count = _header(data)
    pos = HEADER_BYTES
    left = count
    names = set()
    while left > 0:
        end = pos + (_STEPS[data[pos]] or _long_step(data, pos))
        names.add(data[pos:end])
        head = data[end]
        pos = end + (_STEPS[head] or _BEYOND)
        if 0x80 <= head < 0xC0 and not _is_score(data, end + 1, pos - 1):  # a short string
            return 0
        left -= 2
    if strict and not _are_different_texts(names):
        return 0
    pairs = len(names)
    return pairs if data[pos] == END and pos + 1 == size == len(data) and 2 * pairs == count else 0
