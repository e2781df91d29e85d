"""What Bloom and Cuckoo filters share: both are a few parameters and a growing list of byte tables.

That is how they are saved, and how SCANDUMP and LOADCHUNK transfer them: first the parameters, then
the tables in pieces. Each chunk has a checksum, so a damaged one, or one from Redis, is refused.
"""

from __future__ import annotations

import struct
import zlib
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Final, Self, TypeVar

from pyredis.commands.args import INT64_MAX, integer_in
from pyredis.commands.modules.family import OpaqueType, arity_error
from pyredis.commands.modules.sketches import OBJECT_BYTES, SIZE_MAX, require
from pyredis.data.codec.module_data import Field, FieldReader
from pyredis.engine.context import Context
from pyredis.protocol.resp import OK, Error, Reply

NOT_FOUND: Final = "ERR not found"
EXISTS: Final = "ERR item exists"
CAPACITY_MAX: Final = 1 << 30
EXPANSION_MAX: Final = 32768

_CHUNK_BYTES: Final = 1 << 20
_BAD_DATA: Final = "ERR received bad data"


class Filter(ABC):
    """A filter. ``tables`` are ordered from the oldest to the newest."""

    __slots__ = ("tables",)

    def __init__(self) -> None:
        self.tables: list[bytearray] = []

    @abstractmethod
    def __len__(self) -> int:
        """Return the number of items."""

    @abstractmethod
    def header(self) -> bytes:
        """Return the whole state except the content of the tables."""

    @classmethod
    @abstractmethod
    def from_header(cls, header: bytes) -> tuple[Self, list[int]]:
        """Return a filter without tables, and their sizes. Raises ValueError or struct.error."""

    @classmethod
    def rebuild(cls, header: bytes, table: Callable[[int], bytearray]) -> Self:
        """Return a filter with the tables that ``table(size)`` supplies. Raises ValueError."""
        try:
            value, sizes = cls.from_header(header)
        except struct.error:
            raise ValueError("invalid length of a filter's header") from None
        require(0 < sum(sizes) <= SIZE_MAX, "size of a filter")
        for size in sizes:
            value.tables.append(table(size))
            require(len(value.tables[-1]) == size, "size of a filter")
        return value

    @property
    def table_bytes(self) -> int:
        """The total size of the tables."""
        return sum(map(len, self.tables))

    @property
    def memory_bytes(self) -> int:
        """The memory of the filter."""
        return self.table_bytes + OBJECT_BYTES * (1 + len(self.tables))


F = TypeVar("F", bound=Filter)


class FilterType(OpaqueType[F]):
    """The generic operations of a filter."""

    def length(self, value: F) -> int:
        return len(value)

    def copy(self, value: F) -> F:
        tables = iter(value.tables)
        return value.rebuild(value.header(), lambda size: next(tables)[:])

    def memory_bytes(self, value: F, samples: int = 0) -> int:
        return value.memory_bytes

    def save(self, value: F) -> Iterator[Field]:
        yield value.header()
        yield from map(bytes, value.tables)

    def load(self, fields: FieldReader, version: int) -> F:
        kind: Any = self.classes[0]
        value: F = kind.rebuild(fields.string(), lambda size: bytearray(fields.string()))
        return value


def existing(ctx: Context, key: bytes, kind: type[F]) -> F:
    """Look up a filter for reading. Raises Error if there is none."""
    value = ctx.db.read_as(key, kind)
    if value is None:
        raise Error(NOT_FOUND)
    return value


def parse_options(
    name: str, words: Sequence[bytes], takes_value: Mapping[bytes, bool], has_items: bool = False
) -> tuple[dict[bytes, bytes], list[bytes]]:
    """Return the options of the command ``name``, and the arguments after ``ITEMS``."""
    options: dict[bytes, bytes] = {}
    left = iter(words)
    for word in map(bytes.upper, left):
        if has_items and word == b"ITEMS":
            break
        if word not in takes_value:
            raise Error("ERR Unknown argument received")
        value = next(left, None) if takes_value[word] else b""
        if value is None:
            raise arity_error(name)
        options[word] = value
    items = list(left)
    if has_items and not items:
        raise arity_error(name)
    return options, items


def bounded(argument: bytes, name: str, low: int, high: int) -> int:
    """Parse the integer parameter ``name``."""
    return integer_in(argument, low, high, f"ERR {name} must be in the range [{low}, {high}]")


# The cursor of the header is 1. That of a piece of a table is 1 more than the offset of its end.


def _checksum(kind: type[Filter], cursor: int, data: bytes) -> bytes:
    salt = zlib.crc32(b"%b %d" % (kind.__name__.encode(), cursor))
    return zlib.crc32(data, salt).to_bytes(4, "little")


def _locate(value: Filter, offset: int) -> tuple[bytearray, int]:
    """Return the table that has the byte at ``offset``, empty if none has, and the index in it."""
    for table in value.tables:
        if offset < len(table):
            return table, offset
        offset -= len(table)
    return bytearray(), 0


def scan_dump(ctx: Context, key: bytes, kind: type[Filter], position: bytes) -> Reply:
    """Reply with the cursor and data of the chunk after ``position``; the cursor 0 is the end."""
    value = existing(ctx, key, kind)
    cursor = integer_in(position, 0, INT64_MAX, "ERR Invalid position")
    if cursor == 0:
        cursor, data = 1, value.header()
    else:
        table, at = _locate(value, cursor - 1)
        data = bytes(table[at : at + _CHUNK_BYTES])
        cursor += len(data)
    return [cursor, data + _checksum(kind, cursor, data)] if data else [0, b""]


def load_chunk(
    ctx: Context, key: bytes, kind: type[Filter], position: bytes, chunk: bytes, event: str
) -> Reply:
    """Create a filter from the first chunk of ``scan_dump``, or fill in a later one."""
    cursor = integer_in(position, 1, INT64_MAX, "ERR Invalid position")
    value, data = ctx.db.write_as(key, kind), chunk[:-4]
    if chunk[-4:] != _checksum(kind, cursor, data):
        raise Error(_BAD_DATA)
    if cursor == 1:
        if value is not None:
            raise Error(EXISTS)
        try:
            ctx.db.put(key, kind.rebuild(data, bytearray))
        except ValueError:
            raise Error(_BAD_DATA) from None
    elif value is None:
        raise Error(NOT_FOUND)
    else:
        table, at = _locate(value, cursor - 1 - len(data))
        if not 0 <= at < at + len(data) <= len(table):
            raise Error(_BAD_DATA)
        table[at : at + len(data)] = data
    ctx.db.changed(key, event)
    return OK
