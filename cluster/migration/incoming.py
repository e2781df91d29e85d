"""The target's execution of the snapshot and of the stream.

Both are commands, which the target runs as a replica runs those of its primary: without gates, so
that neither redirections nor ``maxmemory`` refuse them, and without expiry, since only the source
decides when a key or a field has expired. Unlike a replica, the target is a primary. It propagates
the commands to its own replicas and its AOF as usual.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from pyredis.engine.budget import TIME_SLICE_NS
from pyredis.protocol.client.replies import Failure, ReplyReader
from pyredis.replication.incoming_stream import BrokenStreamError, IncomingStream

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine
    from pyredis.engine.sessions.session import Session

_COMMANDS_MAX: Final = 32  # between two looks at the clock


class Incoming(IncomingStream):
    """The session that runs the commands of one channel.

    ``apply`` raises BrokenStreamError, with the error's text, if one of the commands fails.
    """

    is_from_primary = False

    def __init__(self, engine: Engine) -> None:
        super().__init__(engine)
        self.has_ended = False  # The channel's last command has run: SNAPSHOT-EOF or STREAM-EOF.

    def apply_for_a_while(self, data: bytes) -> tuple[int, bytes]:
        """Apply ``data`` for one time slice. Raises BrokenStreamError.

        Return the size of the commands that have run, and the part of ``data`` that is left.
        """
        clock_ns = self._engine.clock_ns
        end_ns = clock_ns() + TIME_SLICE_NS
        size = start = 0
        count = 1
        while start < len(data) and self.session is not None and clock_ns() < end_ns:
            end = _skip_commands(data, start, count)
            size += len(self.apply(data[start:end]))
            start = end
            # A short command can take long, so the first one runs alone. If the commands prove
            # quick, more of them run between two looks at the clock, which costs less.
            count = min(2 * count, _COMMANDS_MAX)
        return size, data[start:]

    def _discard_replies(self, session: Session) -> None:
        replies = b"".join(session.out)
        session.out.clear()
        # An error begins a line with "-". So may a value, which only the parser can tell.
        if replies.startswith(b"-") or b"\n-" in replies:
            reader = ReplyReader()
            reader.receive(replies)
            for reply in reader.replies():
                if isinstance(reply, Failure):
                    raise BrokenStreamError(reply)


def _skip_commands(data: bytes, position: int, count: int) -> int:
    """Return the position ``count`` commands further on, or the end of ``data``.

    The result can be earlier, if a value looks like the start of a command.
    """
    for _ in range(count):
        position = data.find(b"\r\n*", position)
        if position < 0:
            return len(data)
        position += len(b"\r\n")
    return position
