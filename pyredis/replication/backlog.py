"""The replication backlog: the end of the stream, kept for partial resynchronizations.

The backlog is a deque of the same ``bytes`` objects that were sent to the replicas and the AOF, so
each such *piece* costs a reference, not a copy. A piece is dropped when it lies entirely outside
the last ``size`` bytes, so the backlog may exceed ``size`` by a part of its oldest piece.

The bytes of the stream are numbered from 1. The backlog holds those from ``first`` up to, but not
including, ``end``.
"""

from collections import deque


class Backlog:
    """A sliding window over the end of the replication stream. ``append`` is amortized O(1).

    The bytes that wait for a replica during its full sync are in memory anyway. They can be
    *pinned*: they then stay regardless of ``size``, and serve other replicas' partial resyncs.
    """

    def __init__(self, size: int, offset: int) -> None:
        """Create an empty backlog whose first byte will have the offset ``offset + 1``."""
        self.size = size
        self.first = offset + 1
        self.length = 0
        self._pieces: deque[bytes] = deque()
        self._pinned: int | None = None  # bytes from this offset on are never dropped

    @property
    def end(self) -> int:
        """The offset that the next appended byte will have."""
        return self.first + self.length

    def append(self, data: bytes) -> None:
        """Append bytes of the stream, and drop the pieces that have left the window."""
        self._pieces.append(data)
        self.length += len(data)
        if self.length > self.size:
            self._trim()

    def resize(self, size: int) -> None:
        """Set the size of the window, in bytes."""
        self.size = size
        self._trim()

    def pin(self, offset: int | None) -> None:
        """Keep all bytes from ``offset`` on, even beyond ``size``. None removes the pin."""
        if offset != self._pinned:
            self._pinned = offset
            self._trim()

    def since(self, offset: int) -> bytes:
        """Return the stream from ``offset`` on. Requires ``first <= offset <= end``. O(result)."""
        missing = self.end - offset
        newest_first: list[bytes] = []
        for piece in reversed(self._pieces):
            if missing <= 0:
                break
            newest_first.append(piece[-missing:])  # all of the piece, unless it is longer
            missing -= len(piece)
        return b"".join(reversed(newest_first))

    def _trim(self) -> None:
        pieces = self._pieces
        keep = self._bytes_to_keep()
        while pieces and self.length - len(pieces[0]) >= keep:
            dropped = len(pieces.popleft())
            self.length -= dropped
            self.first += dropped
        # Cutting a piece copies it. That is worthwhile only if the piece, such as a long
        # transaction, makes the backlog more than twice as large as it should be.
        excess = self.length - keep
        if excess > keep:
            pieces[0] = pieces[0][excess:]
            self.length -= excess
            self.first += excess

    def _bytes_to_keep(self) -> int:
        if self._pinned is None:
            return self.size
        return max(self.size, self.end - self._pinned)

    def _check(self) -> None:
        assert self.length == sum(map(len, self._pieces))
        assert not self._pieces or self.length - len(self._pieces[0]) < self._bytes_to_keep()
