"""WATCH: optimistic locking of keys until EXEC.

Each watched key has a set of watching sessions. Modifying the key makes their transactions fail
(``dirty_exec`` becomes "cas"). An expired key is logically missing, so its deletion is not a
modification for a session that started watching after it expired. ``Session.watching`` records that
fact as a flag per key.

Source: redis.io, "Transactions".
"""

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from pyredis.data.structures.allocation import allocated_bytes

if TYPE_CHECKING:
    from pyredis.data.keyspace.database import Database
    from pyredis.engine.sessions.session import Session

_ENTRY_BYTES: Final = 400  # approximate overhead per watched key, excluding its name


class Watches:
    """The sessions that are watching keys in one server.

    ``on_change`` is called when the first session starts watching and when the last one stops.
    """

    __slots__ = ("_on_change", "sessions")

    def __init__(self, on_change: Callable[[], None]) -> None:
        self._on_change = on_change
        self.sessions: set[Session] = set()

    def watch(self, session: Session, key: bytes) -> None:
        """Watch a key, so that modifying it makes the session's next EXEC fail."""
        db = session.db
        if (db, key) in session.watching:
            return
        session.watching[db, key] = db.is_expired(key)
        session.names_bytes += allocated_bytes(key) + _ENTRY_BYTES
        db.watched.setdefault(key, set()).add(session)
        is_first = not self.sessions
        self.sessions.add(session)
        if is_first:
            self._on_change()

    def unwatch(self, session: Session) -> None:
        """Forget all keys the session watches."""
        if not session.watching:
            return
        for db, key in session.watching:
            session.names_bytes -= allocated_bytes(key) + _ENTRY_BYTES
            watchers = db.watched[key]
            watchers.discard(session)
            if not watchers:
                del db.watched[key]
        session.watching.clear()
        self.sessions.discard(session)
        if not self.sessions:
            self._on_change()

    def touch(self, db: Database, key: bytes) -> None:
        """Mark the transactions that watch a modified key as failed."""
        gone = key not in db.data
        for session in db.watched[key]:
            if gone and session.watching[db, key]:
                session.watching[db, key] = False  # it had already expired when it was watched
            else:
                _mark_dirty(session)

    def touch_all(self, db: Database, gained: Database | None = None) -> None:
        """Fail the transactions affected by flushing ``db``, or by replacing it with ``gained``.

        Call this before the contents change.
        """
        for key, sessions in db.watched.items():
            had = key in db.data
            gets = gained is not None and key in gained.data
            gets_expired = gained is not None and gets and gained.is_expired(key)
            if not had and not gets:
                continue
            for session in sessions:
                was_missing = not had or session.watching[db, key]
                stays_missing = not gets or gets_expired
                if was_missing and stays_missing:
                    session.watching[db, key] = gets_expired
                else:
                    _mark_dirty(session)


def _mark_dirty(session: Session) -> None:
    session.dirty_exec = session.dirty_exec or "cas"
