"""The Cuckoo filter, and its ``DataType``. The saved fields are those of Redis:

    tables; buckets; items; since version 4: deletions, bucket size, iterations, expansion
    for each table: its buckets (since version 4), the slots as a string

Slots are chosen in the same order as in Redis, so the same commands give the same tables.
"""

import struct
from collections.abc import Iterable, Iterator
from typing import Any, Final, Self

from pyredis.data.codec.module_data import Field, FieldReader, require
from pyredis.data.datatypes.base import Text
from pyredis.data.datatypes.registry import register
from pyredis.modules.filters import EXPANSION_MAX, Admission, Filter, FilterType
from pyredis.modules.sketches import MIX_32, SIZE_MAX, murmur64

TABLES_MAX: Final = 32
"""The default of ``cf-max-expansions`` in Redis."""
COUNT_MAX: Final = 1 << 62
"""The counters stop here. Only a forged filter gets so far, but it must stay loadable."""

_HEADER: Final = struct.Struct("<QQQQHHH")
_SPARSE_TABLE_MAX: Final = 4 << 20
_EMPTY: Final = 0
_EMPTY_BLOCK: Final = bytes(4096)
_MARKS: Final = b"\0" + b"\1" * 255  # translates every fingerprint to 1


def power_of_two(number: int) -> int:
    """Round up to a power of two, except that 0 stays 0."""
    return 1 << (number - 1).bit_length() if number else 0


def _other(bucket: int, fingerprint: int) -> int:
    """Return the other bucket of a fingerprint, before reduction to the size of a table."""
    return bucket ^ fingerprint * MIX_32


class CuckooFilter(Filter):
    """A Cuckoo filter whose first table has ``buckets`` buckets.

    That number and ``expansion`` are powers of two, so items that share their buckets in a table
    also share them in all older tables. This makes it safe to delete from the newest match.
    """

    __slots__ = ("bucket_size", "buckets", "count", "deleted", "expansion", "max_moves")

    def __init__(self, buckets: int, bucket_size: int, max_moves: int, expansion: int) -> None:
        super().__init__()
        self.buckets = buckets
        self.bucket_size = bucket_size
        self.max_moves = max_moves
        self.expansion = expansion
        self.count = self.deleted = 0

    def _table_size(self, number: int) -> int:
        return int(self.buckets * self.bucket_size * self.expansion**number)

    def grow(self, admit: Admission | None = None) -> bool:
        """Add a table unless that would exceed a limit, and return whether it was added."""
        size = self._table_size(len(self.tables))
        if size == 0 or len(self.tables) >= TABLES_MAX or self.table_bytes + size > SIZE_MAX:
            return False
        # Every few copies of one item need a new table, so a hundred could take all memory.
        is_almost_empty = 100 * self.count < self.table_bytes
        if is_almost_empty and size > max(_SPARSE_TABLE_MAX, self._table_size(0)):
            return False
        if admit is not None:
            admit(self.table_bytes + size)
        self.tables.append(bytearray(size))
        return True

    def __len__(self) -> int:
        return self.count

    def _replace(
        self, tables: Iterable[bytearray], bucket: int, fingerprint: int, old: int, new: int
    ) -> bool:
        """Overwrite the first slot that has ``old`` in the buckets of an item, if there is one."""
        size = self.bucket_size
        one, other = bucket * size, _other(bucket, fingerprint) * size
        for table in tables:
            for start in one % len(table), other % len(table):
                if (at := table.find(old, start, start + size)) >= 0:
                    table[at] = new
                    return True
        return False

    def occurrences(self, item: bytes) -> int:
        """Return how often an item may have been added; never less than the true number.

        As in Redis, a bucket counts twice if it is both buckets of the item.
        """
        bucket, fingerprint = _split(item)
        size = self.bucket_size
        total = 0
        one, other = bucket * size, _other(bucket, fingerprint) * size
        for table in self.tables:
            for start in one % len(table), other % len(table):
                total += table.count(fingerprint, start, start + size)
        return total

    def delete(self, item: bytes) -> bool:
        """Remove one occurrence of an item, and return whether there was one."""
        bucket, fingerprint = _split(item)
        if not self._replace(reversed(self.tables), bucket, fingerprint, fingerprint, _EMPTY):
            return False
        self.count = max(0, self.count - 1)  # a loaded filter may have an untrue count
        self.deleted = min(self.deleted + 1, COUNT_MAX)
        if len(self.tables) > 1 and self.deleted > 0.1 * self.count:
            self.compact(is_thorough=False)
        return True

    def add(self, item: bytes, moves_max: int, admit: Admission | None = None) -> tuple[bool, int]:
        """Add an item. Return whether there was room, and the number of moves that were tried."""
        bucket, fingerprint = _split(item)
        is_added = self._replace(reversed(self.tables), bucket, fingerprint, _EMPTY, fingerprint)
        moves = 0
        if not is_added:
            is_added, moves = self._displace(bucket, fingerprint, min(moves_max, self.max_moves))
        if not is_added and self.grow(admit):
            is_added = self._replace(self.tables[-1:], bucket, fingerprint, _EMPTY, fingerprint)
        if is_added:
            self.count = min(self.count + 1, COUNT_MAX)
        return is_added, moves

    def _displace(self, bucket: int, fingerprint: int, moves_max: int) -> tuple[bool, int]:
        """Make room in the newest table by moving fingerprints; if that fails, undo it."""
        table = self.tables[-1]
        size = self.bucket_size
        start = bucket * size % len(table)
        swapped: list[int] = []
        for move in range(moves_max):
            at = start + move % size
            swapped.append(at)
            fingerprint, table[at] = table[at], fingerprint
            bucket = _other(bucket, fingerprint)
            start = bucket * size % len(table)
            free = table.find(_EMPTY, start, start + size)
            if free >= 0:
                table[free] = fingerprint
                return True, len(swapped)
        for at in reversed(swapped):
            fingerprint, table[at] = table[at], fingerprint
        return False, len(swapped)

    def compact(self, *, is_thorough: bool) -> None:
        """Move fingerprints to older tables, and drop the newest table as long as it empties.

        Unless ``is_thorough``, stop after a table that does not.
        """
        self.deleted = 0
        for number in range(len(self.tables) - 1, 0, -1):
            table = self.tables[number]
            older = self.tables[:number]
            is_empty = True
            for at in _occupied(table):
                if self._replace(older, at // self.bucket_size, table[at], _EMPTY, table[at]):
                    table[at] = _EMPTY
                else:
                    is_empty = False
            if is_empty and table is self.tables[-1]:
                self.tables.pop()
            elif not is_thorough:
                return

    def info(self) -> dict[bytes, int]:
        """Return the fields of CF.INFO."""
        return {
            b"Size": self.memory_bytes,
            b"Number of buckets": self.buckets,
            b"Number of filters": len(self.tables),
            b"Number of items inserted": self.count,
            b"Number of items deleted": self.deleted,
            b"Bucket size": self.bucket_size,
            b"Expansion rate": self.expansion,
            b"Max iterations": self.max_moves,
        }

    def header(self) -> bytes:
        return _HEADER.pack(
            self.count,
            self.buckets,
            self.deleted,
            len(self.tables),
            self.bucket_size,
            self.max_moves,
            self.expansion,
        )

    @classmethod
    def from_header(cls, header: bytes) -> tuple[Self, list[int]]:
        count, buckets, deleted, tables, bucket_size, max_moves, expansion = _HEADER.unpack(header)
        value = cls(buckets, bucket_size, max_moves, expansion)
        value.count = count
        value.deleted = deleted
        return value, value.checked_sizes(tables)

    def checked_sizes(self, tables: int) -> list[int]:
        """Return the sizes of a loaded filter's tables. Raises ValueError unless it is valid."""
        require(0 < self.buckets == power_of_two(self.buckets), "number of buckets")
        require(0 < self.bucket_size < 1 << 8 and 0 < self.max_moves < 1 << 16, "Cuckoo filter")
        require(self.expansion == power_of_two(self.expansion) <= EXPANSION_MAX, "expansion")
        require(max(self.count, self.deleted) <= COUNT_MAX, "number of items")
        require(0 < tables <= {0: 1, 1: 0xFFFF}.get(self.expansion, 64), "number of tables")
        return list(map(self._table_size, range(tables)))


def _occupied(table: bytearray) -> Iterator[int]:
    """Yield the offset of each fingerprint. A large table may be almost empty."""
    for start in range(0, len(table), len(_EMPTY_BLOCK)):
        if not table.startswith(_EMPTY_BLOCK, start):
            marks = table[start : start + len(_EMPTY_BLOCK)].translate(_MARKS)
            at = -1
            while (at := marks.find(1, at + 1)) >= 0:
                yield start + at


def _split(item: bytes) -> tuple[int, int]:
    """Return an item's first bucket and its fingerprint, from 1 to 255."""
    number = murmur64(item, 0)
    return number, number % 255 + 1


class CuckooType(FilterType[CuckooFilter]):
    name = b"MBbloomCF"
    version = 4
    classes = (CuckooFilter,)

    def save(self, value: CuckooFilter) -> Iterator[Field]:
        yield from (len(value.tables), value.buckets, value.count, value.deleted)
        yield from (value.bucket_size, value.max_moves, value.expansion)
        for table in value.tables:
            yield from (len(table) // value.bucket_size, bytes(table))

    def load(self, fields: FieldReader, version: int) -> CuckooFilter:
        tables, buckets, count = fields.unsigneds(3)
        if version >= 4:
            deleted, bucket_size, max_moves, expansion = fields.unsigneds(4)
        else:
            deleted = 0
            bucket_size = 2
            max_moves = 20
            expansion = 1
        value = CuckooFilter(buckets, bucket_size, max_moves, expansion)
        value.count = count
        value.deleted = deleted
        for size in value.checked_sizes(tables):
            if version >= 4:
                require(fields.unsigned() * value.bucket_size == size, "number of buckets")
            value.tables.append(bytearray(fields.string()))
            require(len(value.tables[-1]) == size, "size of a table")
        return value

    def to_json(self, value: CuckooFilter, text: Text) -> Any:
        return {text(name): number for name, number in value.info().items()}


register(CuckooType())
