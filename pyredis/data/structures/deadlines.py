"""A priority queue of deadlines that also supports lookup, update and removal by name.

A dict maps each name to its deadline, and a binary heap of (time, name) yields the earliest one.
Deletion is lazy: removing or changing a deadline leaves a *stale* heap entry, one that disagrees
with the dict. A stale entry is dropped when it reaches the top, or when the heap is rebuilt because
the stale entries may take more memory than the others. Every change therefore costs amortized
O(log n), and none searches the heap.

Used for the TTLs of hash fields and set members, for the keys that have such TTLs, and for the
timeouts of blocked clients.
"""

from heapq import heapify, heappop, heappush
from typing import Any, Final

_NO_ENTRIES: Final[list[Any]] = []  # shared: most databases of a server are never used
_ENTRY_BYTES: Final = 100  # about the size of a heap entry with a short name


class Deadlines[Name: (bytes, int)]:
    """Deadlines in ms by name. Read `when` directly, but modify it only through the methods."""

    __slots__ = ("_heap", "_stale_bytes", "when")

    def __init__(self) -> None:
        """Create an empty collection."""
        self.when: dict[Name, int] = {}
        self._heap: list[tuple[int, Name]] = _NO_ENTRIES
        # the size of the entries that have become stale since the last rebuild
        self._stale_bytes = 0

    def __len__(self) -> int:
        """Return the number of names."""
        return len(self.when)

    def copy(self) -> Deadlines[Name]:
        """Return an independent collection with the same deadlines. O(n)."""
        clone: Deadlines[Name] = Deadlines()
        clone.when = self.when.copy()
        clone._compact()
        return clone

    def set(self, name: Name, when_ms: int) -> None:
        """Set the deadline of a name, replacing any previous one. O(log n)."""
        old_ms = self.when.get(name)
        if old_ms == when_ms:
            return
        self.when[name] = when_ms
        if not self._heap:
            self._heap = []  # never ``_NO_ENTRIES``
        heappush(self._heap, (when_ms, name))
        if old_ms is not None:
            self._count_stale(name)

    def discard(self, name: Name) -> bool:
        """Remove the deadline of a name; return whether it had one. Amortized O(1)."""
        if self.when.pop(name, None) is None:
            return False
        self._count_stale(name)
        return True

    def next_ms(self) -> int | None:
        """Return the earliest deadline, None if there is none. O(log n), amortized."""
        heap = self._heap
        when = self.when
        while heap:
            when_ms, name = heap[0]
            if when.get(name) == when_ms:
                return when_ms
            heappop(heap)
        return None

    def is_due(self, now_ms: int) -> bool:
        """Return whether any deadline is <= `now_ms`. O(log n), amortized."""
        next_ms = self.next_ms()
        return next_ms is not None and next_ms <= now_ms

    def due(self, now_ms: int, count: int) -> list[Name]:
        """Remove and return up to `count` names with deadlines <= `now_ms`, earliest first.

        A caller that wants to keep one of them must `set` it again. O(count * log n).
        """
        found: list[Name] = []
        heap = self._heap
        when = self.when
        while heap and heap[0][0] <= now_ms and len(found) < count:
            when_ms, name = heappop(heap)
            if when.get(name) == when_ms:
                del when[name]
                found.append(name)
        return found

    def _count_stale(self, name: Name) -> None:
        """Count an entry that has just become stale, and rebuild the heap if that is due."""
        self._stale_bytes += _ENTRY_BYTES + (len(name) if isinstance(name, bytes) else 0)
        if self._stale_bytes > _ENTRY_BYTES * len(self.when):
            self._compact()

    def _compact(self) -> None:
        self._heap = [(when_ms, name) for name, when_ms in self.when.items()]
        heapify(self._heap)
        self._stale_bytes = 0

    def _check(self) -> None:
        """Assert that the internal data structures are consistent. For tests."""
        heap = self._heap
        assert all(heap[(at - 1) // 2] <= heap[at] for at in range(1, len(heap)))
        assert {(when_ms, name) for name, when_ms in self.when.items()} <= set(heap)
        assert (len(heap) - len(self.when)) * _ENTRY_BYTES <= self._stale_bytes
