"""Listpacks: Redis' compact encoding of small collections, stored verbatim in RDB files.

    total bytes (4), number of entries (2; 65535 for "unknown"), entries..., 0xFF

An entry consists of a header, the data, and the length of both (the *back length*), which allows
backward traversal. A string that is a canonical 64-bit integer is stored as an integer. The headers
are:

    0nnnnnnn                     integer from 0 to 127
    10llllll                     string of up to 63 bytes
    110nnnnn nnnnnnnn            integer of 13 bits
    1110llll llllllll            string of up to 4095 bytes
    F0 + 4 bytes                 string, length little-endian
    F1, F2, F3, F4               integer of 16, 24, 32, 64 bits, little-endian

The back length is stored in groups of seven bits, most significant first. All bytes but the first
have the top bit set. Three sizes fill their groups exactly, such as 16,383. Most releases give them
a leading zero group, but Redis 8.8 and 8.10 and Valkey 9.1 left it out, and at first could not read
it. Both forms are read here, and ``is_portable`` lets a writer avoid those sizes.

Encoding and decoding cost O(bytes), a fraction of a microsecond per entry. The common entries
(short strings, integers up to 127) use lookup tables.
"""

from collections.abc import Callable, Iterable, Sequence
from struct import Struct
from struct import error as StructError
from typing import Any, Final, cast

from pyredis.data.codec.repeated import Layout, Read, read_repeated

Entry = bytes | int

HEADER_BYTES: Final = 6
END: Final = 0xFF
_COUNT_UNKNOWN: Final = 0xFFFF
_MANY: Final = 1024
_DIGITS_MAX: Final = 20
_ZERO: Final = ord("0")
_INT64_MAX: Final = (1 << 63) - 1
_INT64_MIN: Final = -(1 << 63)
_FULL_SIZES: Final = frozenset((1 << bits) - 1 for bits in (14, 21, 28))
_FULL_LENGTHS: Final = frozenset(size - 5 for size in _FULL_SIZES)  # without the string's header

_BACKS: Final = tuple(bytes((size,)) for size in range(128))
# The header and the back length of a short string, by its length: ``text.join`` puts it between.
_FRAMES: Final = tuple((bytes((0x80 | size,)), _BACKS[size + 1]) for size in range(64))
_SMALL: Final = tuple(bytes((number, 1)) for number in range(128))
_TEXT_STEPS: Final = tuple(
    (head & 63) + 2 if head & 0xC0 == 0x80 else 0 for head in range(256)
)  # the total size of a short string entry, indexed by its header byte
INTEGER_WIDTHS: Final = {0xF1: 2, 0xF2: 3, 0xF3: 4, 0xF4: 8}
# Whole entries: header, integer, back length. An integer of 24 bits shares a word with its header.
_ENTRY_16, _ENTRY_24, _ENTRY_32, _ENTRY_64 = map(Struct, ("<BhB", "<iB", "<BiB", "<BqB"))
_WIDE_ENTRIES: Final = {0xF1: _ENTRY_16, 0xF3: _ENTRY_32, 0xF4: _ENTRY_64}

INTEGER_PATTERN: Final = (
    rb"[\x00-\x7f]\x01|[\xc0-\xdf].\x02|\xf1..\x03|\xf2...\x04|\xf3....\x05|\xf4.{8}\x09"
)
"""A regular expression, for use with DOTALL, that matches one valid integer entry."""
SHORT_PATTERN: Final = b"|".join(
    [INTEGER_PATTERN, *(rb"\x%02x.{%d}\x%02x" % (0x80 | n, n, n + 1) for n in range(64))]
)
"""The same for an integer or a string of up to 63 bytes. The first byte selects the alternative."""


def encode(entries: Iterable[Entry]) -> bytes:
    """Encode ``entries`` as a listpack."""
    return pack(encode_entries(entries))


def pack(encoded: list[bytes]) -> bytes:
    """Build a listpack from entries already encoded by ``encode_entry``."""
    body = b"".join(encoded)
    count = min(len(encoded), _COUNT_UNKNOWN)
    size = HEADER_BYTES + len(body) + 1
    return b"%b%b%b\xff" % (size.to_bytes(4, "little"), count.to_bytes(2, "little"), body)


def encode_entries(entries: Iterable[Entry]) -> list[bytes]:
    """Encode each entry separately."""
    return list(map(encode_entry, entries))


def encode_entry(entry: Entry) -> bytes:
    """Encode one listpack entry. An int and its decimal string give the same result."""
    if isinstance(entry, int):
        return _encode_integer(entry)
    size = len(entry)
    # The canonical form of an integer has no leading zero, and there is no negative zero.
    if size <= _DIGITS_MAX and (
        (entry[0] != _ZERO or size == 1)
        if entry.isdigit()
        else entry[:1] == b"-" and entry[1:].isdigit() and entry[1] != _ZERO
    ):
        number = int(entry)
        if size < _DIGITS_MAX - 1 or _INT64_MIN <= number <= _INT64_MAX:
            return _encode_integer(number)
    if size < 64:
        return entry.join(_FRAMES[size])
    if size < 4096:
        head = (0xE000 | size).to_bytes(2, "big")
    else:
        head = b"\xf0" + size.to_bytes(4, "little")
    return b"%b%b%b" % (head, entry, _back(len(head) + size))


def _encode_integer(number: int) -> bytes:
    magnitude = number if number >= 0 else ~number
    if magnitude < 4096:
        if 0 <= number < 128:
            return _SMALL[number]
        return (0xC00002 | (number & 0x1FFF) << 8).to_bytes(3, "big")
    if magnitude < 1 << 15:
        return _ENTRY_16.pack(0xF1, number, 3)
    if magnitude < 1 << 23:
        return _ENTRY_24.pack(number << 8 | 0xF2, 4)
    if magnitude < 1 << 31:
        return _ENTRY_32.pack(0xF3, number, 5)
    return _ENTRY_64.pack(0xF4, number, 9)


def _back(size: int) -> bytes:
    """Encode the trailing length that lets a listpack be read backwards, for ``size`` bytes."""
    if size < 128:
        return _BACKS[size]
    shifts = range(7 * (back_bytes(size) - 1), -1, -7)
    first, *others = (size >> shift & 127 for shift in shifts)
    return bytes((first, *(group | 0x80 for group in others)))


def back_bytes(size: int) -> int:
    """Return the size of the trailing length field of a listpack entry of ``size`` bytes.

    As in Redis, the sizes 2**14 - 1, 2**21 - 1 and 2**28 - 1 take one byte more than necessary.
    """
    if size < 128:
        return 1
    if size < 16383:
        return 2
    if size < 2097151:
        return 3
    return 4 if size < 268435455 else 5


def is_portable(strings: Iterable[bytes]) -> bool:
    """Return whether all releases agree on the form of a listpack with these strings."""
    return _FULL_LENGTHS.isdisjoint(map(len, strings))


def texts(entries: Sequence[Entry]) -> Sequence[bytes]:
    """Return ``entries`` with integers converted to decimal strings."""
    if int not in map(type, entries):
        return cast(Sequence[bytes], entries)
    if len(entries) < _MANY:
        return [b"%d" % entry if isinstance(entry, int) else entry for entry in entries]
    # So many may come from a tiny compressed payload, and are then mostly equal.
    spelled = {entry: b"%d" % entry if isinstance(entry, int) else entry for entry in set(entries)}
    return list(map(spelled.__getitem__, entries))


def count_matches(data: bytes, count: int) -> bool:
    """Return whether the entry count in a listpack's header is ``count`` or "unknown"."""
    return data[4] | data[5] << 8 in (count, _COUNT_UNKNOWN)


def _reader(as_strings: bool) -> Read[Entry]:
    """Build an entry parser. With ``as_strings``, it returns integers as decimal strings."""
    small: tuple[Entry, ...] = tuple(
        b"%d" % number if as_strings else number for number in range(128)
    )

    def read(data: bytes, pos: int, last: int, before: int) -> tuple[list[Entry], int, int]:
        entries: list[Entry] = []
        steps = _TEXT_STEPS
        while pos < last:
            head = data[pos]
            if step := steps[head]:
                start = pos + 1
                pos += step
                entries.append(data[start : pos - 1])
            elif head < 0x80:
                entries.append(small[head])
                pos += 2
            elif head < 0xE0:
                number = (head & 31) << 8 | data[pos + 1]
                if number >= 4096:
                    number -= 8192
                entries.append(b"%d" % number if as_strings else number)
                pos += 3
            elif head < 0xF1:
                if head < 0xF0:
                    start = pos + 2
                    stop = start + ((head & 15) << 8 | data[pos + 1])
                else:
                    start = pos + 5
                    stop = start + int.from_bytes(data[pos + 1 : start], "little")
                entries.append(data[start:stop])
                size = stop - pos
                pos = stop + back_bytes(size)
                if size in _FULL_SIZES and data[stop : stop + 1] == b"\x7f":
                    pos -= 1  # the form without the zero group
            else:
                if head == 0xF2:
                    number = _ENTRY_24.unpack_from(data, pos)[0] >> 8
                    pos += 5
                elif head in _WIDE_ENTRIES:
                    layout = _WIDE_ENTRIES[head]
                    number = layout.unpack_from(data, pos)[1]
                    pos += layout.size
                else:
                    raise ValueError("listpack entry with an unknown encoding")
                entries.append(b"%d" % number if as_strings else number)
        return entries, pos, before

    return read


_read_entries: Final = _reader(as_strings=False)


def decode_valid(entries: bytes) -> list[Entry]:
    """Decode consecutive entries that are known to be valid, with integers as ints."""
    return _read_entries(entries, 0, len(entries), 0)[0]


def is_framed(data: bytes) -> bool:
    """Return whether a listpack has the size that its header states, and the end mark."""
    size = len(data)
    return size > HEADER_BYTES and int.from_bytes(data[:4], "little") == size and data[-1] == END


def _decoder(as_strings: bool) -> Callable[..., Any]:
    """Build a function that decodes a listpack; with ``as_strings``, integers become strings."""
    read = _reader(as_strings)

    def decode(data: bytes, layout: Layout | None = None) -> Sequence[Entry]:
        last = len(data) - 1
        if not is_framed(data):
            raise ValueError("listpack with an invalid header or terminator")
        entries: Sequence[Entry]
        try:
            if layout is None:
                entries, pos, _ = read(data, HEADER_BYTES, last, 0)
            else:
                entries, pos, _ = read_repeated(data, HEADER_BYTES, last, read, layout)
        except StructError:
            raise ValueError("listpack entries do not match its size") from None
        if pos != last:
            raise ValueError("listpack entries do not match its size")
        return entries

    return decode


decode: Final[Callable[..., Sequence[bytes]]] = _decoder(as_strings=True)
"""``decode(data, layout=None)``: return a listpack's entries, with integers as decimal strings.

With a layout, repeated byte ranges are parsed only once. Raises ValueError for a corrupt listpack.
"""

decode_entries: Final[Callable[..., Sequence[Entry]]] = _decoder(as_strings=False)
"""Like ``decode``, but return integers as ints."""
