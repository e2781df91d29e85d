"""The Cuckoo filter, and its data type record."""

from __future__ import annotations

import struct
from collections.abc import Iterator
from typing import Any, Final, Self

from pyredis.commands.modules.filters import EXPANSION_MAX, Filter, FilterType
from pyredis.commands.modules.sketches import MODULUS, MULTIPLIER, SIZE_MAX, hash_of, require
from pyredis.data.datatypes.base import Text
from pyredis.data.datatypes.registry import register

TABLES_MAX: Final = 32
"""The default of ``cf-max-expansions`` in Redis."""
COUNT_MAX: Final = 1 << 62
"""The counters stop here. Only a forged filter gets so far, but it must stay loadable."""

_HEADER: Final = struct.Struct("<IBHHQQB")
_SPARSE_TABLE_MAX: Final = 4 << 20
_EMPTY: Final = 0
_EMPTY_BLOCK: Final = bytes(4096)
_MARKS: Final = b"\0" + b"\1" * 255  # translates every fingerprint to 1


def power_of_two(number: int) -> int:
    """Round up to a power of two, except that 0 stays 0."""
    return 1 << (number - 1).bit_length() if number else 0


def _other(bucket: int, fingerprint: int) -> int:
    """Return the other bucket of a fingerprint, before reduction to the size of a table."""
    return bucket ^ fingerprint * 0x5BD1E995


class CuckooFilter(Filter):
    """A Cuckoo filter whose first table has ``buckets`` buckets.

    That number and ``expansion`` are powers of two, so items that share their buckets in a table
    also share them in all older tables. This makes it safe to delete from the newest match.
    """

    __slots__ = ("bucket_size", "buckets", "count", "deleted", "expansion", "max_moves")

    def __init__(self, buckets: int, bucket_size: int, max_moves: int, expansion: int) -> None:
        super().__init__()
        self.buckets, self.bucket_size = buckets, bucket_size
        self.max_moves, self.expansion = max_moves, expansion
        self.count = self.deleted = 0

    def _table_size(self, number: int) -> int:
        return int(self.buckets * self.bucket_size * self.expansion**number)

    def grow(self) -> bool:
        """Add a table unless that would exceed a limit, and return whether it was added."""
        size = self._table_size(len(self.tables))
        if size == 0 or len(self.tables) >= TABLES_MAX or self.table_bytes + size > SIZE_MAX:
            return False
        # Every few copies of one item need a new table, so a hundred could take all memory.
        is_almost_empty = 100 * self.count < self.table_bytes
        if is_almost_empty and size > max(_SPARSE_TABLE_MAX, self._table_size(0)):
            return False
        self.tables.append(bytearray(size))
        return True

    def __len__(self) -> int:
        return self.count

    def _buckets(self, bucket: int, fingerprint: int) -> Iterator[tuple[bytearray, int]]:
        """Yield the table and the offset of each bucket of an item, from the newest table."""
        size, other = self.bucket_size, _other(bucket, fingerprint)
        for table in reversed(self.tables):
            mask = len(table) // size - 1
            yield table, (bucket & mask) * size
            if (bucket ^ other) & mask:
                yield table, (other & mask) * size

    def _replace(self, bucket: int, fingerprint: int, old: int, new: int) -> bool:
        """Overwrite one slot that has ``old`` in the buckets of an item, if there is one."""
        for table, start in self._buckets(bucket, fingerprint):
            at = table.find(old, start, start + self.bucket_size)
            if at >= 0:
                table[at] = new
                return True
        return False

    def occurrences(self, item: bytes) -> int:
        """Return how often an item may have been added; never less than the true number."""
        bucket, fingerprint = _split(item)
        size, places = self.bucket_size, self._buckets(bucket, fingerprint)
        return sum(table.count(fingerprint, start, start + size) for table, start in places)

    def delete(self, item: bytes) -> bool:
        """Remove one occurrence of an item, and return whether there was one."""
        bucket, fingerprint = _split(item)
        if not self._replace(bucket, fingerprint, fingerprint, _EMPTY):
            return False
        self.count = max(0, self.count - 1)  # a loaded filter may have an untrue count
        self.deleted = min(self.deleted + 1, COUNT_MAX)
        return True

    def add(self, item: bytes, moves_max: int) -> tuple[bool, int]:
        """Add an item. Return whether there was room, and the number of moves that were tried."""
        bucket, fingerprint = _split(item)
        is_added, moves = self._replace(bucket, fingerprint, _EMPTY, fingerprint), 0
        if not is_added:
            is_added, moves = self._displace(bucket, fingerprint, min(moves_max, self.max_moves))
        if not is_added and self.grow():
            is_added = self._replace(bucket, fingerprint, _EMPTY, fingerprint)
        self.count = min(self.count + is_added, COUNT_MAX)
        return is_added, moves

    def _displace(self, bucket: int, fingerprint: int, moves_max: int) -> tuple[bool, int]:
        """Make room in the newest table by a pseudorandom walk; if that fails, undo it."""
        table, size = self.tables[-1], self.bucket_size
        mask, state = len(table) // size - 1, bucket + 1
        trail: list[int] = []
        while len(trail) < moves_max:
            state = state * MULTIPLIER % MODULUS
            at = (bucket & mask) * size + state % size
            trail.append(at)
            fingerprint, table[at] = table[at], fingerprint
            bucket = _other(bucket, fingerprint)
            start = (bucket & mask) * size
            free = table.find(_EMPTY, start, start + size)
            if free >= 0:
                table[free] = fingerprint
                return True, len(trail)
        for at in reversed(trail):
            fingerprint, table[at] = table[at], fingerprint
        return False, len(trail)

    def compact(self, probes_max: int) -> None:
        """Move fingerprints from the newest table to older ones, and drop each table that empties.

        Stop at a fingerprint that finds no room, or after searching tables ``probes_max`` times.
        """
        self.deleted = 0
        while len(self.tables) > 1:
            newest = self.tables.pop()
            for at in _occupied(newest):
                probes_max -= len(self.tables)
                bucket, fingerprint = at // self.bucket_size, newest[at]
                if probes_max < 0 or not self._replace(bucket, fingerprint, _EMPTY, fingerprint):
                    self.tables.append(newest)
                    return
                newest[at] = _EMPTY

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
        parameters = self.buckets, self.bucket_size, self.max_moves, self.expansion
        return _HEADER.pack(*parameters, self.count, self.deleted, len(self.tables))

    @classmethod
    def from_header(cls, header: bytes) -> tuple[Self, list[int]]:
        *parameters, count, deleted, tables = _HEADER.unpack(header)
        value = cls(*parameters)
        value.count, value.deleted = count, deleted
        require(value.buckets == power_of_two(value.buckets), "number of buckets")
        require(value.expansion == power_of_two(value.expansion) <= EXPANSION_MAX, "expansion")
        require(max(count, deleted) <= COUNT_MAX, "number of items")
        sizes = [value._table_size(number) for number in range(tables)]
        require(tables <= TABLES_MAX and all(sizes), "number of tables")
        return value, sizes


def _occupied(table: bytearray) -> Iterator[int]:
    """Yield the offset of each fingerprint. A large table may be almost empty."""
    for start in range(0, len(table), len(_EMPTY_BLOCK)):
        if not table.startswith(_EMPTY_BLOCK, start):
            marks, at = table[start : start + len(_EMPTY_BLOCK)].translate(_MARKS), -1
            while (at := marks.find(1, at + 1)) >= 0:
                yield start + at


def _split(item: bytes) -> tuple[int, int]:
    """Return an item's first bucket and its fingerprint, from 1 to 255."""
    bucket, remainder = divmod(hash_of(item), 255)
    return bucket, remainder + 1


class CuckooType(FilterType[CuckooFilter]):
    name = b"MBbloomCF"
    stored_name = "pyr-cucko"
    classes = (CuckooFilter,)

    def to_json(self, value: CuckooFilter, text: Text) -> Any:
        return {text(name): number for name, number in value.info().items()}


register(CuckooType())
