"""Prefixes none of which begins with another, in order.

In such a set whatever has to do with a string is next to it. A prefix of it is the
last member that is not behind it: all strings between the two begin with that prefix, too, and so
cannot be members. Members that begin with the string follow its place, for the same reason. So
each question is a binary search, however many members there are and however long.

    >>> prefixes = Prefixes([b"user:", b"job:"])
    >>> prefixes.of(b"user:17"), prefixes.of(b"use")
    (b'user:', None)
    >>> prefixes.overlap(b"use")
    b'user:'
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import pairwise


class Prefixes:
    """The set. Whoever adds a prefix has asked ``overlap`` before."""

    __slots__ = ("_order",)

    def __init__(self, prefixes: Iterable[bytes] = ()) -> None:
        from sortedcontainers import SortedList  # half a megabyte that few servers need

        self._order = SortedList(prefixes)

    def __len__(self) -> int:
        return len(self._order)

    def __iter__(self) -> Iterator[bytes]:
        yield from self._order

    def of(self, text: bytes) -> bytes | None:
        """The member that a string begins with, None if there is none. O(log n)."""
        place = self._order.bisect_right(text)
        if place:
            prefix: bytes = self._order[place - 1]
            if text.startswith(prefix):
                return prefix
        return None

    def overlap(self, prefix: bytes) -> bytes | None:
        """The first member that begins with the prefix or the other way round. O(log n)."""
        found = self.of(prefix)
        if found is None:
            place = self._order.bisect_left(prefix)
            if place < len(self._order) and self._order[place].startswith(prefix):
                found = self._order[place]
        return found

    def add(self, prefix: bytes) -> None:
        """Take in a prefix that overlaps with no member. O(log n)."""
        self._order.add(prefix)

    def remove(self, prefix: bytes) -> None:
        """Let go of a member. O(log n)."""
        self._order.remove(prefix)

    def _check(self) -> None:
        """Assert that no member begins with its neighbour."""
        members = list(self._order)
        for former, latter in pairwise(members):
            assert former < latter
            assert not latter.startswith(former)
