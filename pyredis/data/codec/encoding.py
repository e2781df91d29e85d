"""The encoding of lengths and strings, the primitives of every RDB record.

The first two bits of a length determine its size:

    00llllll                     0 to 63
    01llllll llllllll            0 to 16383
    10000000 4 bytes             32 bits, big-endian (like the two above)
    10000001 8 bytes             64 bits, big-endian
    11eeeeee                     not a length: a string with the special encoding e follows

A string is either a length followed by that many bytes, or has a special encoding: 0, 1 or 2 for a
decimal number stored as a little-endian integer of 8, 16 or 32 bits; 3 for LZF compression
(compressed length, original length, data).

``Source`` decodes. It raises ``Truncated`` if the data ends too early, which tells a streaming
reader to retry with more input, and ``ValueError`` if the data is invalid. An *inconsistency* is
data that is inconsistent but unambiguous, such as a wrong count; ``Source.report_inconsistency``
decides whether to accept it.

``Encoder`` encodes. Like Redis, it tries to compress strings longer than 20 bytes (``lzf.py``).
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import islice, repeat
from struct import Struct
from struct import error as StructError
from typing import Final

from pyredis.data.codec.lzf import compress, decompress

_ONE_BYTE_LENGTHS: Final = tuple(bytes((size,)) for size in range(64))
_COMPRESSIBLE_BYTES: Final = 21  # shorter strings are not compressed
_SAVING_MIN_BYTES: Final = 4  # less would not pay for the longer header of a compressed string
_INTEGER_DIGITS_MAX: Final = 11
_LZF: Final = 0xC3
_REPEATS_FACTOR: Final = 8
_TEXTS: Final = tuple(b"%d" % number for number in range(-128, 128))
_BATCH: Final = 1024
_LENGTH_MAX: Final = 1 << 32
_SMALL_BYTES: Final = 1 << 14  # shorter strings have a length of one or two bytes

_UINT32: Final = Struct(">I")
_UINT64: Final = Struct(">Q")
_INT16: Final = Struct("<h")
_INT32: Final = Struct("<i")
_DOUBLE: Final = Struct("<d")


class Truncated(Exception):
    """Raised when the data ends in the middle of a record."""

    def __init__(self, needed: int) -> None:
        """Create the error. ``needed`` is the minimum total data length for a retry to succeed."""
        super().__init__("unexpected end of data")
        self.needed = needed


class Unsupported(ValueError):
    """Raised for intact data that contains something this server does not support."""


def unknown(kind: str, number: int, names: Mapping[int, str]) -> Unsupported:
    """Build the error for an unsupported type or opcode, using its name in ``names`` if any."""
    what = names.get(number)
    return Unsupported(f"{what} cannot be read" if what else f"unknown {kind} {number}")


# Writing


def encode_length(length: int) -> bytes:
    """Encode a length in the fewest bytes."""
    if length < 64:
        return _ONE_BYTE_LENGTHS[length]
    if length < 1 << 14:
        return (0x4000 | length).to_bytes(2, "big")
    if length < _LENGTH_MAX:
        return b"\x80" + _UINT32.pack(length)
    return b"\x81" + _UINT64.pack(length)


def encode_integer(number: int) -> bytes:
    """Encode an integer as an RDB string: binary if it fits 32 bits, otherwise decimal text."""
    if -128 <= number < 128:
        return bytes((0xC0, number & 0xFF))
    if -(1 << 15) <= number < 1 << 15:
        return b"\xc1" + _INT16.pack(number)
    if -(1 << 31) <= number < 1 << 31:
        return b"\xc2" + _INT32.pack(number)
    text = b"%d" % number
    return encode_length(len(text)) + text


encode_double: Final[Callable[[float], bytes]] = _DOUBLE.pack
"""Encode a double as eight little-endian bytes."""


class Encoder:
    """An RDB string encoder. With ``compresses``, it compresses the strings that it can."""

    __slots__ = ("_compresses", "key")

    def __init__(self, compresses: bool, key: bytes = b"") -> None:
        # This is the key of the value being encoded. Redis saves it as part of a time series.
        self.key = key
        self._compresses = compresses

    def string(self, text: bytes) -> bytes:
        """Encode one string, as an integer or compressed where possible."""
        size = len(text)
        if size <= _INTEGER_DIGITS_MAX and (text.isdigit() or text[:1] == b"-"):
            number = _integer(text)
            if number is not None:
                return encode_integer(number)
        if size >= _COMPRESSIBLE_BYTES and self._compresses:
            packed = compress(text, size - _SAVING_MIN_BYTES)
            if packed is not None:
                return b"%c%b%b%b" % (_LZF, encode_length(len(packed)), encode_length(size), packed)
        return encode_length(size) + text

    def strings(self, texts: Iterable[bytes]) -> Iterator[bytes]:
        """Encode a sequence of strings, yielding the output in chunks."""
        source = iter(texts)
        while batch := list(islice(source, _BATCH)):
            yield b"".join(map(self.string, batch))


def _integer(text: bytes) -> int | None:
    """Return the 32-bit integer whose canonical decimal form is ``text``, or None."""
    try:
        number = int(text)
    except ValueError:
        return None
    if -(1 << 31) <= number < 1 << 31 and b"%d" % number == text:
        return number
    return None


# Reading


def small_string_at(data: bytes, pos: int) -> tuple[bytes, int]:
    """Return the string at ``pos`` and the offset after it, faster than a ``Source``.

    Raises ValueError unless it is a plain or compressed string of less than 16 kB. For truncated
    data, it raises IndexError or ValueError, or returns an offset beyond the end.
    """
    is_compressed = data[pos] == _LZF
    if is_compressed:
        pos += 1
    stored = data[pos]
    pos += 1
    if stored >= 64:
        stored = (stored - 64) << 8 | data[pos]
        pos += 1
    if not is_compressed:
        if stored >= _SMALL_BYTES:
            raise ValueError("not a small string")
        return data[pos : pos + stored], pos + stored
    size = data[pos]
    pos += 1
    if size >= 64:
        size = (size - 64) << 8 | data[pos]
        pos += 1
    if stored >= _SMALL_BYTES or size >= _SMALL_BYTES:
        raise ValueError("not a small string")
    return decompress(data[pos : pos + stored], size), pos + stored


def _ignore(warn: str) -> None:
    """Discard a warning. This is the default ``warn`` callback of ``Source``."""


class Source:
    """A cursor over RDB data. Its read methods advance ``pos``, and raise Truncated at the end."""

    __slots__ = ("data", "pos", "strict", "templates", "warn")

    def __init__(
        self,
        data: bytes,
        pos: int = 0,
        *,
        strict: bool = True,
        warn: Callable[[str], None] = _ignore,
    ) -> None:
        """Create a cursor at offset ``pos``.

        With ``strict``, every inconsistency (see ``report_inconsistency``) is an error. ``warn`` is
        called with a description of each inconsistency that is tolerated and of any content that is
        dropped.
        """
        self.data = data
        self.pos = pos
        self.strict = strict
        self.warn = warn
        self.templates: dict[int, list[bytes]] = {}  # the field names that a file's hashes share

    def report_inconsistency(self, what: str, *, repairable: bool = True) -> None:
        """Report an inconsistency in the data, described by ``what``.

        Raise ValueError in strict mode or if it is not ``repairable``. Otherwise record a warning
        and return, so that the caller can correct the data.
        """
        if self.strict or not repairable:
            raise ValueError(what)
        self.warn(what)

    def need(self, size: int) -> None:
        """Raise Truncated unless at least ``size`` bytes remain."""
        if self.pos + size > len(self.data):
            raise Truncated(self.pos + size)

    def take(self, size: int) -> bytes:
        """Read ``size`` raw bytes. Raises Truncated if the data ends too soon."""
        pos = self.pos
        end = pos + size
        if end > len(self.data):
            raise Truncated(end)
        self.pos = end
        return self.data[pos:end]

    def byte(self) -> int:
        """Read one byte as an integer. Raises Truncated if the data ends too soon."""
        pos = self.pos
        if pos >= len(self.data):
            raise Truncated(pos + 1)
        self.pos = pos + 1
        return self.data[pos]

    def double(self) -> float:
        """Read an eight-byte little-endian double."""
        number: float = _DOUBLE.unpack(self.take(8))[0]
        return number

    def length(self) -> int:
        """Read a length. Raises ValueError if a specially encoded string is found instead.

        Raises Truncated if the data ends too soon.
        """
        data = self.data
        pos = self.pos
        try:
            first = data[pos]
            if first < 64:
                self.pos = pos + 1
                return first
            if first < 0x80:
                length = (first & 63) << 8 | data[pos + 1]
                self.pos = pos + 2
                return length
        except IndexError:
            raise Truncated(len(data) + 1) from None
        if first >= 0xC0:
            raise ValueError("a length was expected, found an encoded string")
        self.pos = pos + 1
        if first == 0x80:
            return int.from_bytes(self.take(4), "big")
        if first == 0x81:
            return int.from_bytes(self.take(8), "big")
        raise ValueError(f"unknown encoding of a length: {first}")

    def count(self, size_min: int = 1) -> int:
        """Read the number of items that follow, each of which takes at least ``size_min`` bytes.

        Raises Truncated at once if they cannot fit, so that a corrupt count causes no work.
        """
        count = self.length()
        self.need(count * size_min)
        return count

    def string(self) -> bytes:
        """Read a string. An integer-encoded string is returned as decimal text."""
        value = self.value()
        return b"%d" % value if isinstance(value, int) else value

    def value(self) -> bytes | int:
        """Read a string. An integer-encoded string is returned as an int.

        Raises Truncated if the data ends too soon, and ValueError if it is invalid.
        """
        data = self.data
        pos = self.pos
        try:
            first = data[pos]
            if first < 0x80:
                if first < 64:
                    start = pos + 1
                    end = start + first
                else:
                    start = pos + 2
                    end = start + ((first & 63) << 8 | data[pos + 1])
                if end > len(data):
                    raise Truncated(end)
                self.pos = end
                return data[start:end]
        except IndexError:
            raise Truncated(len(data) + 1) from None
        if first < 0xC0:
            return self.take(self.length())
        self.pos = pos + 1
        if first == _LZF:
            packed_size = self.length()
            size = self.length()
            return decompress(self.take(packed_size), size)
        if first == 0xC0:
            number = self.byte()
            return number - 256 if number > 127 else number
        if first == 0xC1:
            return int.from_bytes(self.take(2), "little", signed=True)
        if first == 0xC2:
            return int.from_bytes(self.take(4), "little", signed=True)
        raise ValueError(f"unknown encoding of a string: {first & 63}")

    def block(self) -> tuple[bytes, bool]:
        """Read a string that holds a listpack, ziplist or intset. Return (data, is_repetitive).

        The data counts as repetitive if it was compressed by a factor of more than eight.

        Raises Truncated if the data ends too soon, and ValueError if it is invalid.
        """
        start = self.pos
        data = self.value()
        if isinstance(data, int):
            raise ValueError("an integer where a listpack, ziplist or intset is expected")
        return data, len(data) > _REPEATS_FACTOR * (self.pos - start)

    def strings(self, count: int) -> list[bytes]:
        """Read ``count`` strings. O(bytes).

        Raises Truncated if the data ends too soon, and ValueError if it is invalid.
        """
        self.need(count)
        found: list[bytes] = []
        data = self.data
        pos = self.pos
        size = len(self.data)
        try:
            for _ in repeat(None, count):
                first = data[pos]
                if first < 64:
                    start = pos + 1
                    pos = start + first
                    found.append(data[start:pos])
                elif first == 0xC0:
                    found.append(_TEXTS[data[pos + 1] ^ 0x80])
                    pos += 2
                elif first == 0xC1:
                    found.append(b"%d" % _INT16.unpack_from(data, pos + 1)[0])
                    pos += 3
                elif first == 0xC2:
                    found.append(b"%d" % _INT32.unpack_from(data, pos + 1)[0])
                    pos += 5
                else:
                    self.pos = pos
                    found.append(self.string())
                    pos = self.pos
        except IndexError, StructError:
            raise Truncated(max(pos, size) + 1) from None
        if pos > size:
            raise Truncated(pos)
        self.pos = pos
        return found

    def scored(self, count: int) -> tuple[list[bytes], list[float]]:
        """Read ``count`` pairs of a string and a double. Return (strings, doubles). O(bytes).

        Raises Truncated if the data ends too soon, and ValueError if it is invalid.
        """
        self.need(count * 9)
        found: list[bytes] = []
        numbers: list[float] = []
        data = self.data
        pos = self.pos
        double_at = _DOUBLE.unpack_from
        try:
            for _ in repeat(None, count):
                first = data[pos]
                if first < 64:
                    end = pos + 1 + first
                    found.append(data[pos + 1 : end])
                else:
                    self.pos = pos
                    found.append(self.string())
                    end = self.pos
                numbers.append(double_at(data, end)[0])
                pos = end + 8
        except IndexError, StructError:
            raise Truncated(pos + 9) from None
        self.pos = pos
        return found, numbers
