"""Holds output back, for a server that runs commands before it knows that their writes will last.

A Raft leader is such a server. At the end of each batch it takes the output that may depend on the
dataset out of the sessions, together with a condition, and puts it back when the condition holds.
The shells see only sessions that have nothing to send yet.

``Session.sees_data`` marks that output. The engine sets it for messages and for the timeout of a
blocking command, and the component's gate sets it for the commands that use the dataset. Any other
reply, as that to PING, leaves at once, unless earlier output of its session is still waiting.
"""

from collections import deque
from collections.abc import Callable
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine
    from pyredis.engine.sessions.session import Session


class _Batch(NamedTuple):
    may_leave: Callable[[], bool]
    outputs: list[tuple[Session, list[bytes], int]]  # (session, its output, the size in bytes)


class HeldOutput:
    """The output of earlier batches that has not been released, oldest first."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._batches: deque[_Batch] = deque()
        self.size_bytes = 0

    def is_needed(self) -> bool:
        """Return whether the current batch has output that may depend on the dataset."""
        return any(session.sees_data for session in self._engine.with_output)

    def hold(self, may_leave: Callable[[], bool]) -> None:
        """Take the output that must wait. No data may change in the rest of this batch."""
        engine = self._engine
        outputs = []
        for session in engine.take_output():
            if not (session.sees_data or session.held_bytes):
                engine.queue_output(session)
            elif session.out:
                size_bytes = sum(map(len, session.out))
                outputs.append((session, session.out.copy(), size_bytes))
                session.out.clear()
                session.sees_data = False
                session.held_bytes += size_bytes
                self.size_bytes += size_bytes
        if outputs:
            self._batches.append(_Batch(may_leave, outputs))

    def release(self) -> None:
        """Give back the output whose condition holds, in order. Call this after ``hold``."""
        while self._batches and self._batches[0].may_leave():
            for session, pieces, size_bytes in self._batches.popleft().outputs:
                session.held_bytes -= size_bytes
                self.size_bytes -= size_bytes
                if session.closing != "now":
                    session.out += pieces
                    self._engine.queue_output(session)

    def discard(self) -> None:
        """Drop all output that waits or would have to, and close the sessions that it was for."""
        self._batches.clear()
        self.size_bytes = 0
        for session in self._engine.sessions.values():
            if session.held_bytes or (session.sees_data and session.out):
                session.held_bytes = 0
                session.out.clear()
                self._engine.close(session, "now")
