"""The primary's end of the copy: it loads a replica's snapshot, and stays a primary meanwhile.

A pyredis replica sends the snapshot itself (``give_back.py``). From Redis, it has to be fetched.
Redis serves a full sync only while its own link is up, so its PSYNC is answered with +CONTINUE and
no stream. The primary then connects to it as a replica would, with ``masterauth``.

The snapshot is parsed as it arrives, so the copy works on a full disk. Afterwards the primary
continues the snapshot's history under a new ID, as if it had saved that snapshot itself before the
restart. So the replica needs only a partial resync.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING

from pyredis.persistence.loading import LoadError, Loading
from pyredis.persistence.position import UNWRITTEN, Position
from pyredis.protocol.resp import NO_REPLY, Error, Reply, Simple
from pyredis.replication.guard.give_back import REQUEST
from pyredis.replication.guard.machine import CopyEnded, Progress
from pyredis.replication.guard.offers import stated_position
from pyredis.replication.outcomes import Continue, Effect, Failed, SnapshotData, SnapshotEnd

if TYPE_CHECKING:
    from pyredis.engine.sessions.session import Session
    from pyredis.persistence.loader import DataLoader
    from pyredis.replication.attached_replica import AttachedReplica
    from pyredis.replication.role import Replication


class TakeBack:
    """One copy at a time from a replica to this primary."""

    def __init__(
        self,
        replication: Replication,
        loader: DataLoader,
        report: Callable[[Progress | CopyEnded], None],
    ) -> None:
        """``report`` gets the progress and the result. After the result, it must call ``stop``."""
        self._replication = replication
        self._engine = replication.engine
        self._loader = loader
        self._report = report
        self._loading: Loading | None = None
        self.source: AttachedReplica | None = None  # None unless a copy is in progress
        self.position = UNWRITTEN  # the position of the source's data
        self.taken_from = ""  # the source of the last copy that has succeeded

    def begin(self, replica: AttachedReplica, position: Position) -> None:
        """Start to copy a replica, and answer its PSYNC."""
        replication, engine = self._replication, self._engine
        engine.log(
            "warning",
            f"This node has lost data in a restart, and copies it back from {replica.name}. "
            "To discard that data instead, start this node with startup-guard no.",
        )
        self.source, self.position = replica, position
        self._loading = Loading(self._loader)
        if self._is_sent_by(replica.session):
            replica.answer_later(engine, b"+" + REQUEST)
        else:
            replica.answer_later(engine, b"+CONTINUE")
            replication.schedule()
            now_ms = engine.monotonic_ms
            replication.perform(replication.replica.follow(now_ms, replica.host, replica.port))

    def _is_sent_by(self, session: Session) -> bool:
        source = self.source
        if source is None or source.session is not session:
            return False
        return stated_position(source.offers) is not None

    def on_piece(self, session: Session, data: bytes) -> Reply:
        """Handle REPLCONF snapshot. Raises Error unless this session has been asked for it."""
        if not self._is_sent_by(session):
            raise Error("ERR This server has not asked for a snapshot")
        self.on_effect(SnapshotData(data) if data else SnapshotEnd())
        return NO_REPLY if self.source is None else Simple(REQUEST)

    def on_effect(self, effect: Effect) -> None:
        """Handle an output of the link to a Redis replica, or a piece from a pyredis replica."""
        if (loading := self._loading) is None:
            return
        try:
            match effect:
                case SnapshotData():
                    self._replication.received_bytes += len(effect.data)
                    loading.feed(effect.data)
                    self._report(Progress())
                case SnapshotEnd():
                    # This report makes the guard check for writes, and end the copy if there was
                    # any.
                    self._report(Progress())
                    if self.source is not None:
                        self._install(loading)
                case Continue():
                    self._fail("it has sent no snapshot")
                case Failed():
                    self._fail(effect.reason)
        except LoadError as error:
            self._fail(str(error).split("\n")[-1])

    def on_disconnect(self, session: Session) -> None:
        """Give up a snapshot whose sender has left before its end."""
        if self._is_sent_by(session):
            self._fail("the connection was closed")

    def _install(self, loading: Loading) -> None:
        """Replace the primary's data, and continue the snapshot's history. Raises LoadError."""
        replication = self._replication
        assert self.source is not None
        dataset = self._loader.install_dataset(loading)
        self.taken_from = self.source.name
        self.stop()
        self._engine.log("warning", "The data is back, and this node serves again.")
        replication.primary.disconnect_all()
        replication.primary.drop_backlog()
        replication.history.start_new()
        replication.continue_at(self.position)
        self._engine.data_replaced()
        replication.primary.force_select()
        replication.restore_history(dataset.aux, dataset.expired_keys)
        self._report(CopyEnded(ok=True))
        replication.hooks.on_taken_back()

    def _fail(self, reason: str) -> None:
        """End the copy without a result. The primary's own data is unchanged."""
        assert self.source is not None
        self._engine.log("warning", f"startup-guard cannot copy {self.source.name}: {reason}")
        self._report(CopyEnded(ok=False))

    def stop(self) -> None:
        """Close the connections of the copy, if there is one, and discard what it has read."""
        source = self.source
        self.source = self._loading = None
        if source is not None:
            self._replication.perform(self._replication.replica.unfollow())
            self._engine.close(source.session, "now")
