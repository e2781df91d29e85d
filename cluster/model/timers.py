"""A timer heap with the next deadline of each peer.

A peer has at most one valid entry: the one that equals its ``due_ms``. Superseded entries stay
in the heap, and are dropped when they reach the top.
"""

from __future__ import annotations

import heapq
from typing import TYPE_CHECKING, Final

from pyredis.base.timers import NEVER

if TYPE_CHECKING:
    from pyredis.cluster.model.nodes import Peer

_AT_ONCE: Final = 0  # earlier than any reading of the clock
_REMOVED: Final = -1  # earlier than any deadline, so that ``schedule`` has no effect


class TimerHeap:
    """A priority queue of peers, ordered by the time at which their rules must run."""

    def __init__(self) -> None:
        self._heap: list[tuple[int, int, Peer]] = []
        self._count = 0

    def add(self, peer: Peer) -> None:
        """Schedule a new peer to run immediately."""
        self.reschedule(_AT_ONCE, peer)

    def schedule_now(self, peer: Peer) -> None:
        """Make a peer due immediately, unless it has been removed."""
        self.schedule(_AT_ONCE, peer)

    def reschedule(self, at_ms: int, peer: Peer) -> None:
        """Set a peer's deadline to ``at_ms``, even if it had an earlier one."""
        peer.due_ms = NEVER
        self.schedule(at_ms, peer)

    def remove(self, peer: Peer) -> None:
        """Cancel a peer's deadline, and ignore later calls of ``schedule`` for it."""
        peer.due_ms = _REMOVED

    def schedule(self, at_ms: int, peer: Peer) -> None:
        """Set a peer's deadline to ``at_ms``, unless it has an earlier one."""
        if at_ms < peer.due_ms:
            peer.due_ms = at_ms
            self._count += 1
            heapq.heappush(self._heap, (at_ms, self._count, peer))

    def next_ms(self) -> int:
        """Return the earliest deadline, or ``NEVER``."""
        heap = self._heap
        while heap and heap[0][2].due_ms != heap[0][0]:
            heapq.heappop(heap)
        return heap[0][0] if heap else NEVER

    def pop(self, now_ms: int) -> Peer | None:
        """Remove and return a peer whose deadline has passed, or return None."""
        if self.next_ms() > now_ms:
            return None
        peer = heapq.heappop(self._heap)[2]
        peer.due_ms = NEVER
        return peer
