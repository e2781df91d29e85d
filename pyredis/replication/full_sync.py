"""A full synchronization on the replica: from +FULLRESYNC to the new history.

``incoming_snapshot.py`` stores and loads the bytes. This module drives it, and decides what follows
from its success or failure.

Model: Redis' ``readSyncBulkPayload``.
"""

from typing import TYPE_CHECKING

from pyredis.replication.incoming_snapshot import IncomingSnapshot, IncomingSnapshotError
from pyredis.replication.saved_history import read_saved_history

if TYPE_CHECKING:
    from pyredis.persistence.loader import DataLoader
    from pyredis.persistence.loading import Loading
    from pyredis.persistence.rdb.dataset import Dataset
    from pyredis.replication.outcomes import FullSync
    from pyredis.replication.role import Replication


class SnapshotReceiver:
    """Replaces this server's dataset with another server's snapshot.

    The calls are ``expect``, ``begin``, ``receive`` for each piece, ``end``, and then ``load``
    whenever ``next_ms`` has come.
    """

    def __init__(self, replication: Replication, loader: DataLoader) -> None:
        self._replication = replication
        self._engine = replication.engine
        self._loader = loader
        self.snapshot: IncomingSnapshot | None = None  # while it is being received or loaded
        self._announced: FullSync | None = None  # the ID and offset of the coming snapshot
        self._last_content_error = ""  # the content error of the last snapshot

    @property
    def async_loading(self) -> Loading | None:
        """The load in progress while the old dataset is still served (``swapdb``), or None."""
        snapshot = self.snapshot
        return snapshot.loading if snapshot is not None and snapshot.is_async_loading else None

    @property
    def next_ms(self) -> int | None:
        """The monotonic time at which ``load`` is due, or None."""
        return None if self.snapshot is None else self.snapshot.next_ms

    def expect(self, sync: FullSync) -> None:
        """Handle +FULLRESYNC: record the replication ID and offset of the coming snapshot."""
        replication = self._replication
        self._announced = sync
        replication.divergence.on_sync_began()
        replication.stream.close()
        replication.failover.on_accepted()

    def begin(self, size: int) -> None:
        """Prepare to receive a snapshot of ``size`` bytes, or of unknown length if that is -1."""
        replication = self._replication
        self._close()
        assert self._announced is not None
        same_history = self._announced.replid == replication.history.replid
        try:
            self.snapshot = IncomingSnapshot(
                replication.saver, self._loader, size, same_history=same_history
            )
        except IncomingSnapshotError as error:
            self._fail(error)
            return
        replication.apply_gates()

    def receive(self, data: bytes) -> None:
        """Store or parse the next bytes of the snapshot."""
        self._replication.received_bytes += len(data)
        if self.snapshot is None:
            return  # the error has been logged
        try:
            self.snapshot.receive(data)
        except IncomingSnapshotError as error:
            self._fail(error)

    def end(self) -> None:
        """End the transfer, and begin to load the snapshot."""
        if self.snapshot is None:
            return
        if not self.snapshot.is_swapdb:
            # From here on there is no way back to the old history.
            self._replication.primary.disconnect_all()
            self._replication.primary.drop_backlog()
        try:
            self.snapshot.end()
        except IncomingSnapshotError as error:
            self._fail(error)
            return
        self.load()

    def load(self) -> None:
        """Load for a few milliseconds. After the last key, continue with the snapshot's history."""
        assert self.snapshot is not None
        replication = self._replication
        try:
            dataset = self.snapshot.step()
        except IncomingSnapshotError as error:
            self._fail(error)
            return
        if dataset is None:
            return
        self._install_history(dataset)
        self._close()
        replication.perform(replication.replica.loaded(self._engine.monotonic_ms, ok=True))
        replication.apply_gates()

    def abandon(self) -> None:
        """Discard an incomplete snapshot, because its link is closed."""
        if self.snapshot is not None and self.snapshot.loading is not None:
            # The line begins as Redis' line does, because Redis' tests wait for those words.
            self._engine.log("warning", "Internal error in RDB reading: the transfer is incomplete")
        self._close()
        self._announced = None

    def _install_history(self, dataset: Dataset) -> None:
        """Adopt the loaded snapshot's replication ID and offset, and prepare for the stream."""
        replication = self._replication
        history, primary = replication.history, replication.primary
        assert self._announced is not None
        replid, offset = self._announced
        self._announced = None
        self._last_content_error = ""
        primary.disconnect_all()
        primary.drop_backlog()
        if replid:
            history.adopt(replid, offset)
        else:  # after SYNC there is no replication ID, so no partial resync is possible
            history.start_new()
            history.offset = 0
        replication.has_history = bool(replid)
        saved = read_saved_history(dataset.aux)
        replication.stream.db_index = saved.stream_db
        replication.divergence.on_sync_loaded()
        replication.local_writes.reset()
        replication.local_writes.found = saved.is_present and not saved.is_valid
        primary.ensure_backlog()
        primary.force_select()
        assert self.snapshot is not None
        primary.positions.adopt(self.snapshot.position)
        replication.open_stream()
        replication.hooks.on_snapshot(dataset.aux)
        self._engine.data_replaced()
        if self.snapshot.rdb_file is not None:
            self._loader.files.after_sync(self.snapshot.rdb_file)

    def _fail(self, error: IncomingSnapshotError) -> None:
        """Handle a snapshot that could not be received or loaded.

        The sync is retried unless the error is permanent. The same content error twice in a row
        counts as permanent.
        """
        replication, engine = self._replication, self._engine
        self._close()
        self._announced = None
        is_repeated = bool(error.content_error) and error.content_error == self._last_content_error
        self._last_content_error = error.content_error
        if error.is_permanent or is_repeated:
            engine.log(
                "warning",
                f"The primary's data cannot be loaded here: {error.content_error}. Replication is "
                "suspended until the next REPLICAOF.",
            )
            reason = error.content_error
            replication.perform(replication.replica.suspend(engine.monotonic_ms, reason))
            return
        for line in str(error).split("\n"):
            engine.log("warning", line)
        replication.perform(replication.replica.loaded(engine.monotonic_ms, ok=False))

    def _close(self) -> None:
        snapshot, self.snapshot = self.snapshot, None
        if snapshot is not None:
            snapshot.close()
            self._replication.apply_gates()
