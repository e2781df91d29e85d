"""The registry of blocked clients, with a first-in, first-out queue per key.

A blocking command that finds no data returns a ``Block``, and the session joins the queue of every
key it named. When such a key is created and the creating command, transaction or script has
finished, the queue is walked from its head and each client's command runs again. The client either
gets a result and leaves all its queues, or keeps its position.

A *deadline* ends the wait with the handler's timeout reply. A *retry time* runs the command even
though no key has changed. Both are keyed by the wait's sequence number, so no timer keeps a served
or disconnected client alive, however long its timeout.

A client *postponed* by CLIENT PAUSE is also registered here, without keys. Only the end of the
pause releases it.

Source: redis.io, BLPOP, "Serving blocking operations".
"""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

from pyredis.data.structures.deadlines import Deadlines
from pyredis.engine.sessions.session import Block, Blocked, Session

if TYPE_CHECKING:
    from pyredis.data.keyspace.database import Database
    from pyredis.data.keyspace.keyspace import Keyspace
    from pyredis.protocol.specs.registry import Entry


class Waiters:
    """The blocked clients of one server, indexed by what they wait for."""

    __slots__ = (
        "_deadlines",
        "_next",
        "_retry_times",
        "_timed",
        "_wake_on_delete",
        "blocked",
        "for_disk",
        "for_freeing",
        "for_key",
        "for_pause",
        "for_replicas",
        "ks",
    )

    def __init__(self, ks: Keyspace) -> None:
        self.ks = ks
        self.blocked: dict[Session, None] = {}
        # The blocked clients grouped by what they wait for, so that no event has to scan all.
        self.for_key: dict[Session, None] = {}
        self.for_replicas: dict[Session, None] = {}  # acknowledgments
        self.for_disk: dict[Session, None] = {}  # an fsync, and perhaps replicas too
        self.for_freeing: dict[Session, None] = {}  # lazy freeing of flushed databases
        self.for_pause: dict[Session, None] = {}  # the end of a pause
        self._deadlines: Deadlines[int] = Deadlines()
        self._retry_times: Deadlines[int] = Deadlines()
        self._timed: dict[int, Session] = {}  # sessions with either timer, by wait number
        self._next = 0  # numbers the waits: equal deadlines fire in order of arrival
        self._wake_on_delete = 0  # clients that are to be woken by a key's removal too

    def block(
        self, session: Session, block: Block, entry: Entry, argv: list[bytes], since_ns: int
    ) -> None:
        """Block a session: append it to each key's queue and start its timers."""
        if block.argv is not None:
            argv = list(block.argv)
        group = self._group_of(session, block)
        group[session] = None
        state = Blocked(block, entry, argv, session.db, since_ns, self._next, group)
        self._next += 1
        session.blocked = state
        self.blocked[session] = None
        for key in block.keys:
            session.db.waiting.setdefault(key, {})[session] = None
        self._wake_on_delete += block.on_removal
        if block.deadline_ms:
            self._deadlines.set(state.number, block.deadline_ms)
            self._timed[state.number] = session
        self.set_retry_time(session, block.retry_ms)

    def _group_of(self, session: Session, block: Block) -> dict[Session, None]:
        if session.postponed:
            return self.for_pause
        if block.on_sync:
            return self.for_disk
        if block.on_ack:
            return self.for_replicas
        return self.for_freeing if block.freed else self.for_key

    def set_retry_time(self, session: Session, retry_ms: int) -> None:
        """Set or replace the retry time of a blocked session; 0 cancels it."""
        state = session.blocked
        if retry_ms and state is not None:
            self._retry_times.set(state.number, retry_ms)
            self._timed[state.number] = session
        elif self._retry_times and state is not None:
            self._retry_times.discard(state.number)

    def due_for_retry(self, now_ms: int) -> list[Session]:
        """Return the sessions whose retry time has come, in order, and clear those times."""
        return [
            self._timed[session_id]
            for session_id in self._retry_times.due(now_ms, len(self._retry_times))
        ]

    def release(self, session: Session) -> Blocked | None:
        """Remove a session from all queues; return its ``Blocked`` state, if it had one."""
        state = session.blocked
        if state is None:
            return None
        session.blocked = None
        del self.blocked[session], state.group[session]
        waiting = state.db.waiting
        for key in set(state.block.keys):
            queue = waiting[key]
            del queue[session]
            if not queue:
                del waiting[key]
        self._wake_on_delete -= state.block.on_removal
        if self._timed.pop(state.number, None) is not None:
            self._deadlines.discard(state.number)
            self._retry_times.discard(state.number)
        return state

    def queue(self, db: Database, key: bytes) -> Iterator[Session]:
        """Yield the sessions blocked on a key, in order. The caller may release them meanwhile.

        The queue is not copied as long as its head is released each time, which is the usual case.
        """
        waiting = db.waiting
        while queue := waiting.get(key):
            head = next(iter(queue))
            yield head
            if head in waiting.get(key, ()):
                yield from list(queue)[1:]
                return

    def none_served_by(self, value: Any) -> bool:
        """Return whether ``value`` can unblock no client: it is None and none awaits a deletion."""
        return value is None and not self._wake_on_delete

    def may_serve(self, session: Session, value: Any) -> bool:
        """Return whether retrying a session's command could unblock it, given the key's value.

        A closing client is never served, because an element popped for it would be lost.
        """
        state = session.blocked
        if state is None or session.closing:
            return False
        block = state.block
        if value is None:
            return block.on_removal
        return block.kind is None or type(value) is block.kind or block.on_removal

    def next_deadline_ms(self) -> int | None:
        """Return the monotonic time of the next timeout or retry, or None."""
        times = (self._deadlines.next_ms(), self._retry_times.next_ms())
        return min((time_ms for time_ms in times if time_ms is not None), default=None)

    def expired(self, now_ms: int) -> list[Session]:
        """Return the sessions that have timed out, in deadline order.

        The caller must release them at once.
        """
        return [
            self._timed[session_id]
            for session_id in self._deadlines.due(now_ms, len(self._deadlines))
        ]

    # For INFO

    @property
    def key_count(self) -> int:
        """The number of distinct keys that clients are blocked on."""
        return sum([len(db.waiting) for db in self.ks.dbs])

    def _states(self) -> list[Blocked]:
        return [session.blocked for session in self.blocked if session.blocked is not None]

    def _check(self) -> None:
        """Assert that sessions, queues and times agree."""
        kinds = (self.for_key, self.for_replicas, self.for_disk, self.for_freeing, self.for_pause)
        assert sum(map(len, kinds)) == len(self.blocked)
        for session in self.blocked:
            state = session.blocked
            assert state is not None
            for key in state.block.keys:
                assert session in state.db.waiting[key]
        for db in self.ks.dbs:
            for key, queue in db.waiting.items():
                assert queue, "an empty queue was not deleted"
                for session in queue:
                    assert session.blocked is not None
                    assert key in session.blocked.block.keys
        self._deadlines._check()
        self._retry_times._check()
        with_timeout = {state.number for state in self._states() if state.block.deadline_ms}
        assert self._deadlines.when.keys() == with_timeout
        assert self._timed.keys() >= with_timeout | self._retry_times.when.keys()
        for number, session in self._timed.items():
            assert session.blocked is not None
            assert session.blocked.number == number
        assert self._wake_on_delete == sum(state.block.on_removal for state in self._states())
