"""The replication backlog: the end of the stream, kept for partial resynchronizations.

The backlog is a deque of the same ``bytes`` objects that were sent to the replicas and the AOF, so
a chunk costs a reference, not a copy. Chunks entirely outside the window of ``size`` bytes are
dropped, so the backlog may exceed ``size`` by part of one chunk. If the excess is larger than
``size`` (a long transaction or pipeline came as one chunk), that chunk is truncated.

Offsets count from 1: ``first`` is the offset of the oldest byte held, and the next byte appended
has the offset ``first + length``.
"""

from __future__ import annotations

from collections import deque


class Backlog:
    """A sliding window over the end of the replication stream. ``append`` is amortized O(1).

    Bytes that are buffered for a synchronizing replica anyway can be *pinned*. They then stay
    regardless of ``size``, and are available for partial resyncs of other replicas too.
    """

    __slots__ = ("_pieces", "_pinned", "first", "length", "size")

    def __init__(self, size: int, offset: int) -> None:
        """Create an empty backlog whose first byte will have the offset ``offset + 1``."""
        self.size = size
        self.first = offset + 1
        self.length = 0
        self._pieces: deque[bytes] = deque()
        self._pinned: int | None = None  # bytes from this offset on are never dropped

    def append(self, data: bytes) -> None:
        """Append bytes of the stream, and drop chunks that have left the window."""
        self._pieces.append(data)
        self.length += len(data)
        if self.length > self.size:
            self._trim()

    def resize(self, size: int) -> None:
        """Set the size of the window, in bytes."""
        self.size = size
        self._trim()

    def pin(self, offset: int | None) -> None:
        """Keep all bytes from ``offset`` on, even beyond the backlog's size. None ends that."""
        if offset != self._pinned:
            self._pinned = offset
            self._trim()

    def holds(self, offset: int) -> bool:
        """Return whether a partial resync can start with the byte at ``offset``."""
        return self.first <= offset <= self.first + self.length

    def since(self, offset: int) -> bytes:
        """Return the stream from ``offset`` on. Requires ``holds(offset)``. O(result)."""
        wanted = self.first + self.length - offset
        found: list[bytes] = []
        for piece in reversed(self._pieces):
            if wanted <= 0:
                break
            found.append(piece if len(piece) <= wanted else piece[-wanted:])
            wanted -= len(piece)
        return b"".join(reversed(found))

    def _trim(self) -> None:
        pieces, size = self._pieces, self._wanted
        while pieces and self.length - len(pieces[0]) >= size:
            gone = len(pieces.popleft())
            self.length -= gone
            self.first += gone
        excess = self.length - size
        if excess > size:
            pieces[0] = pieces[0][excess:]
            self.length -= excess
            self.first += excess

    @property
    def _wanted(self) -> int:
        """The number of bytes to retain: ``size``, or more while a syncing replica needs them."""
        if self._pinned is None:
            return self.size
        return max(self.size, self.first + self.length - self._pinned)

    def _check(self) -> None:
        assert self.length == sum(map(len, self._pieces))
        assert not self._pieces or self.length - len(self._pieces[0]) < self._wanted
