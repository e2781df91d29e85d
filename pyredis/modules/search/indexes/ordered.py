"""The ordered index of one NUMERIC or GEO field: (number, document) pairs in ascending order.

The documents with a number in an interval are adjacent, so two binary searches find and count them.
A place is stored as its geohash, as GEOADD stores it. A circle is then covered by a few intervals
(``pyredis/data/structures/geohash.py``).
"""

from collections.abc import Iterable, Iterator
from math import inf
from typing import Final, NamedTuple

from sortedcontainers import SortedList

from pyredis.modules.search.work import Work

_NUMBER_BYTES: Final = 110
_DOCUMENT_BYTES: Final = 90


class Interval(NamedTuple):
    """The numbers from ``low`` to ``high``, inclusive. It is empty if ``low`` is greater."""

    low: float
    high: float


class OrderedIndex:
    """The numbers of each document, and the documents in the order of their numbers."""

    def __init__(self) -> None:
        self._pairs = SortedList()
        self._numbers_by_document: dict[int, tuple[float, ...]] = {}

    def __len__(self) -> int:
        return len(self._pairs)

    @property
    def memory_bytes(self) -> int:
        """An estimate of the memory in use. O(1)."""
        return _NUMBER_BYTES * len(self) + _DOCUMENT_BYTES * len(self._numbers_by_document)

    def add(self, document: int, numbers: Iterable[float]) -> Work:
        """Add a new document. O(log n) for each number."""
        added = []
        for number in numbers:
            self._pairs.add((number, document))
            added.append(number)
            yield
        self._numbers_by_document[document] = tuple(added)

    def discard(self, document: int) -> Work:
        """Remove a document if it is present. O(log n) for each number."""
        for number in self._numbers_by_document.pop(document, ()):
            self._pairs.remove((number, document))
            yield

    def numbers_of(self, document: int) -> tuple[float, ...]:
        """Return the numbers of a document. O(1)."""
        return self._numbers_by_document.get(document, ())

    def count(self, interval: Interval) -> int:
        """Return how many numbers are in an interval. O(log n)."""
        start: int = self._pairs.bisect_left((interval.low, -inf))
        stop: int = self._pairs.bisect_right((interval.high, inf))
        return max(0, stop - start)

    def scan(self, interval: Interval) -> Iterator[tuple[float, int]]:
        """Iterate over the (number, document) pairs in an interval. O(log n) to begin."""
        yield from self._pairs.irange((interval.low, -inf), (interval.high, inf))
