"""Corrects the offsets in the ACKs of a Redis target.

The buffer of a target can end inside a command. Redis 8.8 counts that beginning of a command twice:
with the rest of its buffer, and again when the whole command has run. From then on, all its offsets
are too large by that amount. The source would send STREAM-EOF while writes are still missing.

The first ACK after the buffer reveals the error, because its offset lies inside that command:

    stream      | INCR a | SET b .................. | INCR a |
    first ACK                        ^
    excess               |<--------->|

A pyredis target counts only complete commands, so its excess is 0.
"""

from array import array
from bisect import bisect_right

from pyredis.cluster.migration.task import State


class Offsets:
    """The offsets of one attempt's stream. Until the excess is known, a command takes 8 bytes."""

    def __init__(self) -> None:
        self._boundaries = array("q", [0])  # the offsets between two commands
        self._excess: int | None = None

    def add_boundary(self, stream_bytes: int) -> None:
        """Note that a command ends at this size of the stream."""
        if self._excess is None:
            self._boundaries.append(stream_bytes)

    def applied_bytes(self, target_state: State, offset: int, stream_bytes: int) -> int:
        """Return how many bytes the target has applied, if its ACK has this state and offset."""
        if target_state is not State.WAIT_STREAM_EOF or offset < 0:
            return offset
        if self._excess is None:
            self._excess = offset - self._boundaries[bisect_right(self._boundaries, offset) - 1]
            del self._boundaries[:]
        if offset == stream_bytes:
            return offset  # A target that counts this command only once must also get STREAM-EOF.
        return offset - self._excess
