"""Follows the position of a server's data (``persistence/position.py``) as it is written.

A primary and its replicas must arrive at the same position, so both derive it from the bytes of the
stream. What changes no data, such as a PING or a Sentinel's PUBLISH, does not advance it.
"""

import re
from typing import TYPE_CHECKING, Final

from pyredis.persistence.position import UNWRITTEN, Position

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine
    from pyredis.replication.history import ReplicationHistory

_WRITE: Final = re.compile(
    rb"\*\d+\r\n\$\d+\r\n(?!(?i:PING|SELECT|MULTI|EXEC|REPLCONF|S?PUBLISH)\r\n)"
)
_COMMAND: Final = re.compile(rb"\*\d+\r\n\$")  # A line of an argument can begin with "*", too.


def end_of_writes(wire: bytes) -> int:
    """Return the length of these commands without those at the end that change no data."""
    start = end = len(wire)
    while start and not _WRITE.match(wire, start := wire.rfind(b"\n*", 0, start) + 1):
        if _COMMAND.match(wire, start):
            end = start
    return end


class PositionTracker:
    """The position of this server's data."""

    def __init__(self, engine: Engine, history: ReplicationHistory) -> None:
        self._engine = engine
        self._history = history
        self._has_stream = False
        self._position = UNWRITTEN
        # This is the replication ID of the latest writes, or "" if ``_position`` includes them
        # already.
        self._replid = ""
        self._offset = 0  # the offset of the last of these writes
        self._dirty = 0  # the count of changes, when it was last compared

    def current(self) -> Position | None:
        """Return the position, or None if this server notes none."""
        if not self._engine.config.notes_positions:
            return None
        self._count_changes()
        self._settle()
        return self._position

    def adopt(self, position: Position | None) -> None:
        """Take the position of data that has been loaded. If it has none, begin a history."""
        self._position, self._replid = position or UNWRITTEN, ""
        self._dirty = self._engine.ks.dirty
        if position is None:
            self.note_write()

    def note_stream(self, wire: bytes) -> None:
        """Advance by commands that have just been added to the stream."""
        if end := end_of_writes(wire):
            self._advance(self._history.offset - len(wire) + end)

    def note_write(self) -> None:
        """Advance by a change that is not in the stream.

        The replication ID must be one that this server has chosen, and not its primary's ID.
        """
        self._advance(self._history.offset)

    def _advance(self, offset: int) -> None:
        if self._replid != self._history.replid:
            self._settle()
            self._replid = self._history.replid
        self._offset = offset

    def _settle(self) -> None:
        if self._replid:
            self._position = self._position.after_write(self._replid, self._offset)
            self._replid = ""

    def set_stream(self, *, has_stream: bool) -> None:
        """Note whether the writes from now on reach ``note_stream``."""
        if self._engine.config.notes_positions:
            self._count_changes()
        self._has_stream = has_stream

    def has_stream(self) -> bool:
        """Return whether other servers may have any of the recent positions."""
        return self._has_stream

    def _count_changes(self) -> None:
        """Without a stream, count all changes since the last call as a single write.

        The position then needs no work for each command.
        """
        dirty = self._engine.ks.dirty
        if dirty != self._dirty and not self._has_stream and not self._engine.loading:
            self._history.offset += 1
            self.note_write()
        self._dirty = dirty
