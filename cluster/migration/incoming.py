"""The target's execution of the snapshot and of the stream.

Both are commands, which the target runs as a replica runs those of its primary: without gates, so
that neither redirections nor ``maxmemory`` refuse them, and without expiry, since only the source
decides when a key or a field has expired. Unlike a replica, the target is a primary. It propagates
the commands to its own replicas and its AOF as usual.
"""

from typing import TYPE_CHECKING

from pyredis.protocol.client.replies import Failure, ReplyReader
from pyredis.replication.incoming_stream import BrokenStreamError, IncomingStream

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine
    from pyredis.engine.sessions.session import Session


class Incoming(IncomingStream):
    """The session that runs the commands of one channel.

    ``apply`` raises BrokenStreamError, with the error's text, if one of the commands fails.
    """

    is_from_primary = False

    def __init__(self, engine: Engine) -> None:
        super().__init__(engine)
        self.has_ended = False  # The channel's last command has run: SNAPSHOT-EOF or STREAM-EOF.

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
