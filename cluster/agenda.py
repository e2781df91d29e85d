"""Whom to look at next, and when.

A contact has at most one valid entry: that of its ``tend_ms``. Entries that were overtaken stay in
the heap until their time comes, and are dropped then.
"""

from __future__ import annotations

import heapq
from typing import TYPE_CHECKING, Final

from pyredis.pace import NEVER

if TYPE_CHECKING:
    from cluster.nodes import Contact

_GONE: Final = -1


class Agenda:
    """The instants at which the rules want to look at contacts."""

    def __init__(self) -> None:
        self._heap: list[tuple[int, int, Contact]] = []
        self._count = 0

    def add(self, contact: Contact) -> None:
        """Look at somebody new at once."""
        self.move(0, contact)

    def move(self, at_ms: int, contact: Contact) -> None:
        """Look at somebody at that time, whatever was planned."""
        contact.tend_ms = NEVER
        self.put(at_ms, contact)

    def remove(self, contact: Contact) -> None:
        """Never look at somebody again."""
        contact.tend_ms = _GONE

    def put(self, at_ms: int, contact: Contact) -> None:
        """Look at somebody at that time, or earlier if that is planned already."""
        if at_ms < contact.tend_ms:
            contact.tend_ms = at_ms
            self._count += 1
            heapq.heappush(self._heap, (at_ms, self._count, contact))

    def next_ms(self) -> int:
        """When somebody is due."""
        heap = self._heap
        while heap and heap[0][2].tend_ms != heap[0][0]:
            heapq.heappop(heap)
        return heap[0][0] if heap else NEVER

    def pop(self, now_ms: int) -> Contact | None:
        """Somebody who is due, and has no entry any more; None if nobody is."""
        if self.next_ms() > now_ms:
            return None
        contact = heapq.heappop(self._heap)[2]
        contact.tend_ms = NEVER
        return contact
