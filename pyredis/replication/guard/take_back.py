"""The primary's end of the copy: it loads a replica's snapshot, and stays a primary meanwhile.

A pyredis replica sends the snapshot itself (``give_back.py``). From Redis, it has to be fetched.
Redis serves a full sync only while its own link is up, so its PSYNC is answered with +CONTINUE and
no stream. The primary then connects to it as a replica would, with ``masterauth``.

Afterwards the primary continues the snapshot's history under a new ID, as if it had saved that
snapshot itself before the restart. So the replica needs only a partial resync.
"""

from typing import TYPE_CHECKING

from pyredis.protocol.resp import NO_REPLY, Error, Reply, Simple
from pyredis.replication.guard.give_back import GIVES_BACK, REQUEST
from pyredis.replication.history import NO_OFFSET
from pyredis.replication.outcomes import FullSync

if TYPE_CHECKING:
    from pyredis.engine.sessions.session import Session
    from pyredis.persistence.rdb.dataset import Dataset
    from pyredis.replication.attached_replica import AttachedReplica
    from pyredis.replication.role import Replication


class TakeBack:
    """One copy at a time from a replica to this primary. It reports the result to the guard."""

    def __init__(self, replication: Replication) -> None:
        self._replication = replication
        self._engine = replication.engine
        self.source: AttachedReplica | None = None  # None unless a copy is in progress
        self._heard_ms = 0  # when the last piece arrived

    def begin(self, replica: AttachedReplica) -> Reply:
        """Start to copy a replica, and return the answer to its PSYNC."""
        replication, now_ms = self._replication, self._engine.monotonic_ms
        self.source, self._heard_ms = replica, now_ms
        replication.schedule()
        if GIVES_BACK in replica.offers:
            return Simple(REQUEST)
        replication.perform(replication.replica.follow(now_ms, replica.host, replica.port))
        return Simple(b"CONTINUE")

    def on_piece(self, session: Session, data: bytes) -> Reply:
        """Handle REPLCONF snapshot. Raises Error unless this session has been asked for it."""
        receiver = self._replication.receiver
        if not self._is_sent_by(session) or receiver.next_ms is not None:
            raise Error("ERR This server has not asked for a snapshot")
        self._heard_ms = self._engine.monotonic_ms
        if receiver.snapshot is None:
            receiver.expect(FullSync(replid="", offset=NO_OFFSET))
            receiver.begin(-1)
        if data:
            receiver.receive(data)
        else:
            receiver.end()
        return Simple(REQUEST) if data and self.source is not None else NO_REPLY

    def _is_sent_by(self, session: Session) -> bool:
        source = self.source
        return source is not None and source.session is session and GIVES_BACK in source.offers

    def on_disconnect(self, session: Session) -> None:
        """Give up a snapshot whose sender has left before its end."""
        if self._is_sent_by(session) and self._replication.receiver.next_ms is None:
            self.fail("the connection was closed")

    def check_timeout(self) -> None:
        """Give up a snapshot whose sender has been silent for ``repl-timeout``."""
        engine, source = self._engine, self.source
        is_late = engine.monotonic_ms - self._heard_ms > engine.config.repl_timeout * 1000
        if source is not None and is_late:
            self.on_disconnect(source.session)

    def on_loaded(self, dataset: Dataset) -> None:
        """Continue the history of the snapshot, which has replaced our data."""
        replication = self._replication
        self.stop()
        replication.primary.drop_backlog()
        replication.history.start_new()
        self._engine.data_replaced()
        replication.primary.force_select()
        replication.restore_history(dataset)
        replication.guard.on_taken_back()
        replication.hooks.on_taken_back()

    def fail(self, reason: str) -> None:
        """End the copy, if there is one, without a result. Our own data is unchanged."""
        if (source := self.source) is not None:
            self.stop()
            self._replication.guard.on_copy_failed(source, reason)

    def stop(self) -> None:
        """Close the connections of the copy, and discard what has not been loaded."""
        replication = self._replication
        source, self.source = self.source, None
        if source is not None:
            replication.perform(replication.replica.unfollow())
            replication.receiver.abandon()
            self._engine.close(source.session, "now")
