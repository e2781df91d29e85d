"""What becomes of a member's clients when it stops leading, or exits.

    a command that has run, and whose reply is held     the connection is closed: outcome unknown
    a command that has not run                          READONLY, as from any follower
    a blocked command                                   UNBLOCKED, as in Redis
    no command                                          the connection stays

Some libraries, such as ioredis, ignore READONLY. They look for the new primary only when they lose
the connection, because Sentinel closes the clients of a former primary. So a client that goes on
sending refused commands is closed in the end, once all that it has sent has been answered.
"""

from typing import TYPE_CHECKING, Final

from pyredis.replication.role import UNBLOCKED

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine
    from pyredis.engine.sessions.session import Session

_EXITING: Final = "READONLY This member of a Raft group is shutting down"
_IGNORED_TIMEOUTS: Final = 2  # the election timeouts for which a client may ignore READONLY


def close_listeners(engine: Engine) -> None:
    """Close the subscribers and monitors, which would otherwise miss messages without noticing."""
    for session in engine.sessions.values():
        if session.kind == "pubsub" or session.monitor:
            engine.close(session)


class FormerClients:
    """The clients that were connected when this member last stopped leading."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._first_refusal_ms: dict[Session, int | None] = {}
        self._to_close: dict[Session, None] = {}  # an ordered set
        engine.on_disconnect.append(self._forget)
        engine.cron_jobs.append(self._close_answered)

    def _forget(self, session: Session) -> None:
        self._first_refusal_ms.pop(session, None)
        self._to_close.pop(session, None)

    def on_step_down(self) -> None:
        """End the blocked commands, which a follower cannot serve."""
        self._first_refusal_ms = dict.fromkeys(self._engine.sessions.values())
        self._unblock()

    def close_affected(self) -> None:
        """Close the clients that may depend on uncommitted effects, but have no held output.

        Their command is still running or has no reply, or a message for them is yet to be made.
        """
        engine = self._engine
        close_listeners(engine)
        for session in engine.sessions.values():
            if session.sees_data or session.tracker is not None:
                engine.close(session, "now" if session is engine.running else "reply")
                engine.waiters.release(session)

    def on_refusal(self, session: Session) -> None:
        """Note that a client gets READONLY, and close it afterwards if it keeps ignoring that."""
        if session not in self._first_refusal_ms:
            return
        engine = self._engine
        first_ms = self._first_refusal_ms[session]
        limit_ms = _IGNORED_TIMEOUTS * engine.config.raft_election_timeout
        if first_ms is None:
            self._first_refusal_ms[session] = engine.monotonic_ms
        elif engine.monotonic_ms - first_ms > limit_ms:
            # Closing the connection now would leave the rest of a pipeline without replies.
            self._to_close[session] = None

    def _close_answered(self) -> None:
        sessions, self._to_close = self._to_close, {}
        for session in sessions:
            # A session that is still busy stays open. Its next refusal brings it here again.
            if not (session.has_input or session.held_bytes or session.blocked):
                self._engine.close(session)

    def on_exit(self) -> None:
        """Tell the clients that wait that their commands have had no effect."""
        self._unblock()
        for session in list(self._engine.waiters.for_pause):
            session.postponed = False
            self._end_wait(session, _EXITING)

    def _unblock(self) -> None:
        for session in list(self._engine.waiters.blocked):
            blocked = session.blocked
            assert blocked is not None
            # A FLUSHALL that waits for its memory to be freed has had its effect.
            has_run = blocked.block.freed or blocked.entry.spec.name == "SHUTDOWN"
            if not has_run:
                self._end_wait(session, UNBLOCKED)

    def _end_wait(self, session: Session, error: str) -> None:
        has_data_in_output = session.sees_data and bool(session.out)
        if self._engine.unblocker.unblock(session, error):
            session.sees_data = has_data_in_output  # The error itself tells nothing of the data.
