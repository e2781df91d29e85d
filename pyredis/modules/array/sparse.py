"""The sparse array."""

from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from sortedcontainers import SortedDict

from pyredis.data.structures.allocation import allocated_bytes, total_allocated_bytes

INDEX_MAX: Final = (1 << 64) - 2
"""The highest index. The length and the cursor, which may be one more, still fit in 64 bits."""


class Slice(NamedTuple):
    """The elements of one slice: ascending offsets from its first index, and their values."""

    offsets: array[int]
    values: list[bytes]

    def between(self, low: int, high: int) -> slice:
        """Return the positions in both sequences of the offsets from ``low`` to ``high``."""
        return slice(bisect_left(self.offsets, low), bisect_right(self.offsets, high))


class SparseArray:
    """A mapping from indexes to strings, in order. Ranges include both of their ends."""

    __slots__ = ("count", "cursor", "payload", "slice_size", "slices")

    def __init__(self, slice_size: int) -> None:
        self.slice_size = slice_size
        self.slices = SortedDict()  # index // slice_size -> a Slice that is not empty
        self.count = 0
        self.payload = 0  # the memory of the strings, in bytes
        self.cursor = 0

    @property
    def length(self) -> int:
        """The highest index that has an element, plus one."""
        if not self.count:
            return 0
        number, last = self.slices.peekitem()
        return int(number * self.slice_size + last.offsets[-1] + 1)

    def copy(self) -> SparseArray:
        """Return an independent copy."""
        clone = SparseArray(self.slice_size)
        clone.count = self.count
        clone.payload = self.payload
        clone.cursor = self.cursor
        clone.slices.update(
            {
                number: Slice(piece.offsets[:], piece.values[:])
                for number, piece in self.slices.items()
            }
        )
        return clone

    def get(self, index: int) -> bytes | None:
        """Return the element at an index, or None."""
        number, offset = divmod(index, self.slice_size)
        found: Slice | None = self.slices.get(number)
        if found is None:
            return None
        offsets, values = found
        at = bisect_left(offsets, offset)
        return values[at] if at < len(offsets) and offsets[at] == offset else None

    def put(self, index: int, value: bytes) -> bool:
        """Set the element at an index, and return whether the position was empty."""
        number, offset = divmod(index, self.slice_size)
        found = self.slices.get(number)
        if found is None:
            found = self.slices[number] = Slice(array("H"), [])
        offsets, values = found
        at = bisect_left(offsets, offset)
        self.payload += allocated_bytes(value)
        if at < len(offsets) and offsets[at] == offset:
            self.payload -= allocated_bytes(values[at])
            values[at] = value
            return False
        offsets.insert(at, offset)
        values.insert(at, value)
        self.count += 1
        return True

    def put_all(self, start: int, values: Sequence[bytes]) -> int:
        """Set consecutive elements, and return how many of the positions were empty."""
        return sum(map(self.put, range(start, start + len(values)), values))

    def delete(self, start: int, end: int) -> int:
        """Delete the elements in a range, and return their number."""
        before = self.count
        for base, piece, part in list(self._parts(start, end)):
            removed = piece.values[part]
            self.count -= len(removed)
            self.payload -= total_allocated_bytes(removed)
            del piece.offsets[part], piece.values[part]
            if not piece.values:
                del self.slices[base // self.slice_size]
        return before - self.count

    def items(self, start: int = 0, end: int = INDEX_MAX) -> Iterator[tuple[int, bytes]]:
        """Yield the (index, value) pairs in a range; in descending order if ``start > end``."""
        step = -1 if start > end else 1
        for base, (offsets, values), part in self._parts(start, end):
            for at in range(part.start, part.stop)[::step]:
                yield base + offsets[at], values[at]

    def window(self, low: int, high: int) -> list[bytes | None]:
        """Return every position in a range, with None for the empty ones."""
        found: list[bytes | None] = [None] * (high - low + 1)
        for index, value in self.items(low, high):
            found[index - low] = value
        return found

    def _parts(self, start: int, end: int) -> Iterator[tuple[int, Slice, slice]]:
        """Yield each slice that a range touches, with its first index and its part in the range."""
        low = min(start, end)
        high = max(start, end)
        size = self.slice_size
        for number in self.slices.irange(low // size, high // size, reverse=start > end):
            touched = self.slices[number]
            base = number * size
            yield base, touched, touched.between(low - base, high - base)

    def backwards_from(self, index: int) -> Iterator[bytes | None]:
        """Yield the positions from ``index`` down to 0, then from the last one down, endlessly."""
        last = self.length - 1
        while True:
            yield self.get(index)
            index = index - 1 if index else last
