"""What Bloom and Cuckoo filters share: both are a few parameters and a growing list of byte tables.

That is how SCANDUMP and LOADCHUNK transfer them, in Redis' format: first a *header* with the
parameters, then the tables in pieces.
"""

import struct
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from typing import Final, Self

from pyredis.commands.args import INT64_MAX, integer_in
from pyredis.data.codec.module_data import require
from pyredis.engine.context import Context
from pyredis.modules.family import OpaqueType, arity_error
from pyredis.modules.sketches import OBJECT_BYTES, SIZE_MAX
from pyredis.protocol.resp import OK, Error, Reply

NOT_FOUND: Final = "ERR not found"
EXISTS: Final = "ERR item exists"
CAPACITY_MAX: Final = 1 << 30
EXPANSION_MAX: Final = 32768

_CHUNK_BYTES: Final = 1 << 20
_BAD_DATA: Final = "ERR received bad data"

Admission = Callable[[int], None]
"""Called before a filter grows, with the size that all its tables will have. May raise Error."""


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
        """Return the whole state except the content of the tables, as the first chunk."""

    @classmethod
    @abstractmethod
    def from_header(cls, header: bytes) -> tuple[Self, list[int]]:
        """Return a filter without tables, and their sizes. Raises ValueError or struct.error."""

    @classmethod
    def blank(cls, header: bytes) -> Self:
        """Return the filter that a header describes, with empty tables. Raises ValueError."""
        try:
            value, sizes = cls.from_header(header)
        except struct.error:
            raise ValueError("invalid length of a filter's header") from None
        require(sum(sizes) <= SIZE_MAX, "size of a filter")
        value.tables = list(map(bytearray, sizes))
        return value

    @property
    def table_bytes(self) -> int:
        """The total size of the tables."""
        return sum(map(len, self.tables))

    @property
    def memory_bytes(self) -> int:
        """The memory of the filter."""
        return self.table_bytes + OBJECT_BYTES * (1 + len(self.tables))


class FilterType[F: Filter](OpaqueType[F]):
    """The generic operations of a filter."""

    def length(self, value: F) -> int:
        return len(value)

    def copy(self, value: F) -> F:
        clone, _ = value.from_header(value.header())
        clone.tables = [table[:] for table in value.tables]
        return clone

    def memory_bytes(self, value: F, samples: int = 0) -> int:
        return value.memory_bytes


def existing[F: Filter](ctx: Context, key: bytes, kind: type[F]) -> F:
    """Look up a filter for reading. Raises Error if there is none."""
    value = ctx.db.read_as(key, kind)
    if value is None:
        raise Error(NOT_FOUND)
    return value


def admission(ctx: Context, value: Filter) -> Admission:
    """Return the check that the server has room for the tables that a command adds to a filter."""
    old_count = len(value.tables)
    return lambda size: ctx.engine.require_memory(size - sum(map(len, value.tables[:old_count])))


def propagate_admitted(
    ctx: Context, request: Sequence[bytes], item_count: int, results: Sequence[object]
) -> None:
    """If an insertion has stopped for lack of memory, propagate only the items before that.

    A replica would add all of them. The items are the last ``item_count`` words of the request.
    """
    if isinstance(last := results[-1], Error) and last.text.startswith(b"OOM") and results[:-1]:
        ctx.propagate(*request[: len(request) - item_count + len(results) - 1])


def parse_options(
    name: str, words: Sequence[bytes], takes_value: Mapping[bytes, bool], *, has_items: bool = False
) -> tuple[dict[bytes, bytes], list[bytes]]:
    """Return the options of the command ``name``, and the arguments after ``ITEMS``.

    Raises Error for an unknown option, or if a value or the items are missing.
    """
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


def _locate(value: Filter, offset: int) -> tuple[bytearray, int]:
    """Return the table that has the byte at ``offset``, empty if none has, and the index in it."""
    for table in value.tables:
        if offset < len(table):
            return table, offset
        offset -= len(table)
    return bytearray(), 0


def scan_dump(value: Filter, position: bytes) -> tuple[int, bytes]:
    """Return the cursor and data of the chunk after ``position``; the cursor 0 is the end."""
    cursor = integer_in(position, 0, INT64_MAX, "ERR Invalid position")
    if cursor == 0:
        return 1, value.header()
    table, at = _locate(value, cursor - 1)
    data = bytes(table[at : at + _CHUNK_BYTES])
    return cursor + len(data) if data else 0, data


def load_chunk(
    ctx: Context, key: bytes, kind: type[Filter], position: bytes, data: bytes, event: str
) -> Reply:
    """Create a filter from the first chunk of ``scan_dump``, or fill in a later one.

    Raises Error if the chunk or its position is invalid, or does not suit what the key holds.
    """
    cursor = integer_in(position, 1, INT64_MAX, "ERR Invalid position")
    value = ctx.db.write_as(key, kind)
    if cursor == 1:
        if value is not None:
            raise Error(EXISTS)
        try:
            value = kind.blank(data)
        except ValueError:
            raise Error(_BAD_DATA) from None
        ctx.engine.require_memory(value.table_bytes)
        ctx.db.put(key, value)
    elif value is None:
        raise Error(NOT_FOUND)
    else:
        table, at = _locate(value, cursor - 1 - len(data))
        if not 0 <= at < at + len(data) <= len(table):
            raise Error(_BAD_DATA)
        table[at : at + len(data)] = data
    ctx.db.changed(key, event)
    return OK
