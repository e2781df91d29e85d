"""A sorted, prefix-free set of byte strings: no member is a prefix of another.

In such a set, the members related to a string are adjacent to it in sort order. If a member is a
prefix of the string, it is the last member <= the string: everything between the two starts with
that prefix too, and so cannot be a member. Likewise, members that start with the string directly
follow its position. Every query is therefore a binary search, regardless of the number and length
of the members.

    >>> prefixes = Prefixes([b"user:", b"job:"])
    >>> prefixes.of(b"user:17"), prefixes.of(b"use")
    (b'user:', None)
    >>> prefixes.overlap(b"use")
    b'user:'
"""

from bisect import bisect_left, bisect_right, insort
from collections.abc import Iterable, Iterator
from itertools import pairwise
from typing import Any, Final

from pyredis.base.starting import load

_LIST_MAX: Final = 1000


class Prefixes:
    """A prefix-free set of byte strings. Callers must check ``overlap`` before calling ``add``."""

    __slots__ = ("_order",)

    def __init__(self, prefixes: Iterable[bytes] = ()) -> None:
        self._order: Any = []  # with more than _LIST_MAX members, a SortedList
        for prefix in prefixes:
            self.add(prefix)

    def __len__(self) -> int:
        return len(self._order)

    def __iter__(self) -> Iterator[bytes]:
        members: Iterator[bytes] = iter(self._order)
        return members

    def of(self, text: bytes) -> bytes | None:
        """Return the member that is a prefix of ``text``, or None. O(log n)."""
        place = bisect_right(self._order, text)
        if place:
            prefix: bytes = self._order[place - 1]
            if text.startswith(prefix):
                return prefix
        return None

    def overlap(self, prefix: bytes) -> bytes | None:
        """Return the first member that starts with ``prefix`` or is a prefix of it, or None.

        O(log n).
        """
        found = self.of(prefix)
        if found is None and self._order:
            place = bisect_left(self._order, prefix)
            if place < len(self._order) and self._order[place].startswith(prefix):
                found = self._order[place]
        return found

    def add(self, prefix: bytes) -> None:
        """Add a prefix, which must not overlap any member. O(log n)."""
        if type(self._order) is not list:
            self._order.add(prefix)
            return
        insort(self._order, prefix)
        if len(self._order) > _LIST_MAX:
            self._order = load("sortedcontainers").SortedList(self._order)  # 0.5 MB, rarely needed

    def remove(self, prefix: bytes) -> None:
        """Remove a member. O(log n)."""
        del self._order[bisect_left(self._order, prefix)]

    def _check(self) -> None:
        """Assert that no member begins with its neighbour."""
        members = list(self._order)
        for former, latter in pairwise(members):
            assert former < latter
            assert not latter.startswith(former)
