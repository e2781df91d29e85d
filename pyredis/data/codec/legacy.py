"""Ziplists and zipmaps, the compact encodings found in old RDB files, and intsets.

ziplist     total bytes (4), offset of the last entry (4), number of entries (2; 65535 for
            "unknown"), entries..., 0xFF. An entry is the previous entry's length (one
            byte, or 0xFE and four bytes), a header, and data:

                00llllll                  string of up to 63 bytes
                01llllll llllllll         string of up to 16383 bytes
                10000000 + 4 bytes        string, length big-endian
                C0, D0, E0, F0, FE        integer of 16, 32, 64, 24, 8 bits, little-endian
                1111nnnn                  the integer n-1, from 0 to 12

zipmap      number of pairs (1; 254 for "unknown"), then for each pair: key length, key,
            value length, padding length (1), value, padding; then 0xFF. Lengths of 254 or
            more take five bytes: 0xFE and four bytes.

intset      bytes per integer (4), count (4), the integers in ascending order; all little-endian

All three can be read, but only intsets are written.
"""

from collections.abc import Iterable, Sequence
from struct import calcsize, pack, unpack_from
from typing import Final

from pyredis.data.codec.repeated import Layout, read_repeated

_ZIPLIST_HEADER_BYTES: Final = 10
_COUNT_UNKNOWN: Final = 0xFFFF
_PAIRS_UNKNOWN: Final = 254
_LONG: Final = 0xFE
_END: Final = 0xFF
_ZIPLIST_WIDTHS: Final = {0xC0: 2, 0xD0: 4, 0xE0: 8, 0xF0: 3, 0xFE: 1}
_SMALL: Final = tuple(b"%d" % number for number in range(13))

_INTSET_HEAD: Final = "<II"
_INTSET_HEADER_BYTES: Final = calcsize(_INTSET_HEAD)
INTSET_CODES: Final = {2: "h", 4: "i", 8: "q"}


def decode_ziplist(data: bytes, layout: Layout | None = None) -> Sequence[bytes]:
    """Return a ziplist's entries, integers as decimal strings. Raises ValueError if corrupt.

    With a layout, repeated byte ranges are parsed only once (see ``repeated``).
    """
    last = len(data) - 1
    if (
        last < _ZIPLIST_HEADER_BYTES
        or int.from_bytes(data[:4], "little") != len(data)
        or data[last] != _END
    ):
        raise ValueError("ziplist with an invalid header or terminator")
    entries: Sequence[bytes]
    if layout is None:
        entries, pos, size = _read_ziplist(data, _ZIPLIST_HEADER_BYTES, last, 0)
    else:
        first = _ZIPLIST_HEADER_BYTES
        entries, pos, size = read_repeated(data, first, last, _read_ziplist, layout)
    count = int.from_bytes(data[8:_ZIPLIST_HEADER_BYTES], "little")
    if pos != last or count not in (len(entries), _COUNT_UNKNOWN):
        raise ValueError("ziplist entries do not match its header")
    if int.from_bytes(data[4:8], "little") != pos - size:
        raise ValueError("ziplist with an invalid tail offset")
    return entries


def _read_ziplist(data: bytes, pos: int, last: int, previous: int) -> tuple[list[bytes], int, int]:
    """Parse the entries that start before ``last``. Return (entries, end, last entry's size)."""
    entries: list[bytes] = []
    append = entries.append
    while pos < last:
        start = pos
        behind = data[pos]
        pos += 1
        if behind == _LONG:
            behind = int.from_bytes(data[pos : pos + 4], "little")
            pos += 4
        if behind != previous or pos >= len(data):
            raise ValueError("ziplist entries do not match its header")
        head = data[pos]  # at worst the terminator, which is not a valid header
        pos += 1
        if head < 0xC0:
            if head < 0x40:
                size = head
            elif head < 0x80:
                size = (head & 63) << 8 | data[pos]
                pos += 1
            elif head == 0x80:
                size = int.from_bytes(data[pos : pos + 4], "big")
                pos += 4
            else:
                raise ValueError("ziplist entry with an unknown encoding")
            append(data[pos : pos + size])
            pos += size
        elif 0xF1 <= head <= 0xFD:
            append(_SMALL[head - 0xF1])
        else:
            width = _ZIPLIST_WIDTHS.get(head)
            if width is None:
                raise ValueError("ziplist entry with an unknown encoding")
            append(b"%d" % int.from_bytes(data[pos : pos + width], "little", signed=True))
            pos += width
        previous = pos - start
    return entries, pos, previous


def decode_zipmap(data: bytes) -> dict[bytes, bytes]:
    """Return a zipmap's fields and values. Raises ValueError if it is corrupt."""
    last = len(data) - 1
    if last < 2 or data[last] != _END:
        raise ValueError("zipmap is empty or has an invalid terminator")
    pairs: dict[bytes, bytes] = {}
    pos = 1
    while pos < last:
        key, pos = _zipmap_text(data, pos, last)
        if key in pairs:
            raise ValueError("zipmap with a duplicate key")
        pairs[key], pos = _zipmap_text(data, pos, last, is_value=True)
    if pos != last or data[0] not in (len(pairs), _PAIRS_UNKNOWN, _END):
        raise ValueError("zipmap entries do not match its header")
    return pairs


def _zipmap_text(data: bytes, pos: int, last: int, *, is_value: bool = False) -> tuple[bytes, int]:
    """Parse a zipmap key or value. Return it and the offset after it."""
    size = data[pos] if pos < last else _END
    pos += 1
    if size == _END:
        raise ValueError("truncated zipmap entry")
    if size == _LONG:
        size = int.from_bytes(data[pos : pos + 4], "little")
        pos += 4
    unused = 0
    if is_value:  # only a value has padding
        unused = data[pos] if pos < last else 0
        pos += 1
    return data[pos : pos + size], pos + size + unused


def decode_intset(data: bytes) -> tuple[int, ...]:
    """Return an intset's integers, without checking their order. Raises ValueError if corrupt."""
    if len(data) < _INTSET_HEADER_BYTES:
        raise ValueError("intset without a header")
    width, count = unpack_from(_INTSET_HEAD, data)
    if width not in INTSET_CODES or len(data) != _INTSET_HEADER_BYTES + width * count:
        raise ValueError("intset with an invalid header")
    if width == 2 and count > 1 << 16:
        raise ValueError("intset has more entries than its integer width allows")
    numbers: tuple[int, ...] = unpack_from(
        f"<{count}{INTSET_CODES[width]}", data, _INTSET_HEADER_BYTES
    )
    return numbers


def intset_width(lowest: int, highest: int) -> int:
    """Return the bytes per integer of an intset with these extremes."""
    widest = highest if highest > ~lowest else ~lowest
    if widest < 1 << 15:
        return 2
    return 4 if widest < 1 << 31 else 8


def encode_intset(numbers: Iterable[int]) -> bytes:
    """Encode distinct 64-bit integers, at least one, as an intset."""
    ordered = sorted(numbers)
    width = intset_width(ordered[0], ordered[-1])
    count = len(ordered)
    return pack(f"{_INTSET_HEAD}{count}{INTSET_CODES[width]}", width, count, *ordered)
