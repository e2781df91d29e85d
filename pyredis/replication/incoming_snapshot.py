"""Receives and loads the primary's snapshot on a replica, during a full synchronization.

``repl-diskless-load`` selects one of three modes when the transfer starts:

    to disk    The snapshot is written to a temporary file, fsynced and loaded as at startup
               (clients get LOADING meanwhile). If it is valid, it replaces the RDB file.
    directly   ``flushdb``, or ``on-empty-db`` if there are no keys: it is parsed as it arrives.
               Clients get LOADING.
    aside      ``swapdb``: it is parsed as it arrives. If the replication ID is unchanged, the old
               dataset is served until the new one is complete; otherwise clients get LOADING.

In every mode the new dataset is built separately, and swapped in once its end and checksum are
verified. An interrupted transfer therefore never leaves a partial dataset. (Redis flushes its data
before loading in the first two modes. Clients see no difference: they get LOADING.)
"""

import contextlib
from typing import TYPE_CHECKING, Final

from pyredis.persistence.loading import LoadError, Loading
from pyredis.persistence.metadata import as_fields, position_in
from pyredis.persistence.saver import RdbFile

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Disk, Output
    from pyredis.persistence.loader import DataLoader
    from pyredis.persistence.position import Position
    from pyredis.persistence.rdb.dataset import Dataset
    from pyredis.persistence.saver import Saver

_SYNC_INTERVAL_BYTES: Final = 8 << 20


class IncomingSnapshotError(Exception):
    """A snapshot could not be received or loaded. The message is meant for the log.

    ``content_error`` and ``is_permanent`` are copied from the ``LoadError`` that caused it, if any.
    """

    def __init__(self, text: str, cause: LoadError | None = None) -> None:
        super().__init__(text)
        self.content_error = "" if cause is None else cause.content_error
        self.is_permanent = cause is not None and cause.is_permanent


def loads_directly(saver: Saver) -> bool:
    """Return whether a snapshot starting now would be parsed from the socket, without a file."""
    mode = saver.engine.config.repl_diskless_load
    empty = not any(db.data for db in saver.engine.ks.dbs)
    return mode in ("swapdb", "flushdb") or (mode == "on-empty-db" and empty) or saver.disk is None


class IncomingSnapshot:
    """A snapshot that is being received from the primary.

    Pass its bytes to ``receive``, call ``end``, then call ``step`` until it returns the dataset.
    """

    def __init__(self, saver: Saver, loader: DataLoader, size: int, *, same_history: bool) -> None:
        """Prepare to receive ``size`` bytes. Raises IncomingSnapshotError.

        ``same_history`` means that the current dataset is an earlier state of the incoming one.
        """
        engine = self._engine = saver.engine
        self._saver = saver
        self._loader = loader
        self.size = size  # -1 if the primary does not know
        self.received_bytes = 0
        self.is_swapdb = engine.config.repl_diskless_load == "swapdb"
        self.is_async_loading = self.is_swapdb and same_history  # async_loading in INFO
        self.direct = loads_directly(saver)
        self.loading: Loading | None = None
        self._output: Output | None = None
        self._disk: Disk | None = None  # the directory of the temporary file
        self.rdb_file: RdbFile | None = None  # the file, once it has been renamed
        self.position: Position | None = None  # the snapshot's position, if it is known
        self._name = ""
        self._unsynced_bytes = 0
        self._is_complete = False
        self._next_ms = 0  # when the next loading step is due
        if self.direct:
            self._begin_direct()
        else:
            self._begin_file()

    def _begin_direct(self) -> None:
        engine = self._engine
        engine.log("notice", "MASTER <-> REPLICA sync: Loading DB in memory")
        self.loading = Loading(self._loader)
        self.loading.total_bytes = max(0, self.size)
        if not self.is_async_loading:
            self._loader.set_loading(self.loading)

    def _begin_file(self) -> None:
        engine = self._engine
        self._name = f"temp-{engine.now_ms // 1000}.{engine.host.process_id}.rdb"
        try:
            self._disk = self._saver.place().disk
            self._output = self._disk.create(self._name)
        except OSError as error:
            raise IncomingSnapshotError(
                "Opening the temp file needed for MASTER <-> REPLICA synchronization: "
                f"{error.strerror}"
            ) from error

    def receive(self, data: bytes) -> None:
        """Parse the next bytes, or append them to the temporary file.

        Raises IncomingSnapshotError.
        """
        self.received_bytes += len(data)
        if self.loading is not None:
            self._read(self.loading, data)
            return
        assert self._output is not None
        try:
            self._saver.space.write(self._output, data)
            self._unsynced_bytes += len(data)
            if self._unsynced_bytes >= _SYNC_INTERVAL_BYTES and not self._output.syncing:
                self._unsynced_bytes = 0
                self._output.sync_in_background()
        except OSError as error:
            # The files of a paused journal can all be deleted to free space.
            self._loader.files.journal.pause(error.strerror or "")
            raise IncomingSnapshotError(
                f"Cannot write the primary's snapshot to disk: {error.strerror}"
            ) from error

    def _read(self, loading: Loading, data: bytes) -> None:
        """Parse bytes as they arrive. ``key-load-delay`` blocks the whole server here."""
        keys = loading.keys
        try:
            loading.feed(data)
        except LoadError as error:
            raise IncomingSnapshotError(str(error), error) from error
        delay_us = self._engine.config.key_load_delay
        if delay_us:
            # As in Redis, the setting -N stands for one microsecond in every N keys.
            each_us = delay_us if delay_us > 0 else -1 / delay_us
            self._engine.host.sleep((loading.keys - keys) * each_us / 1e6)

    def end(self) -> None:
        """End the transfer: fsync the temporary file, if any, and open it.

        Raises IncomingSnapshotError.
        """
        self._is_complete = True
        if self.loading is not None:
            return
        assert self._output is not None
        assert self._disk is not None
        self._saver.supersede_background_save()  # The data being saved is about to be replaced.
        try:
            output, self._output = self._output, None
            with contextlib.closing(output):
                output.sync()
            # The system reports a failed fsync only once, so a failure in the background would not
            # show in the fsync above.
            if output.sync_error is not None:
                raise output.sync_error
            file = self._disk.open(self._name)
        except OSError as error:
            raise IncomingSnapshotError(
                "Failed trying to finish the temp DB in MASTER <-> REPLICA synchronization: "
                f"{error.strerror}"
            ) from error
        self._engine.log("notice", "MASTER <-> REPLICA sync: Loading DB in memory")
        self.loading = Loading(self._loader, file)
        self._loader.set_loading(self.loading)

    def step(self) -> Dataset | None:
        """Load for a few milliseconds. Return the dataset once it is installed, otherwise None.

        Raises IncomingSnapshotError.
        """
        loading = self.loading
        if loading is None or not self._is_complete:
            return None
        try:
            pause_s = None if self.direct else loading.step()
            if pause_s is not None:
                self._next_ms = self._engine.monotonic_ms + round(pause_s * 1000)
                return None
            loading.end_input()  # A damaged snapshot replaces nothing, so nothing is kept for it.
            self.position = position_in(as_fields(loading.aux))
            self._loader.files.keep_data(self.position)
            return self._loader.install_dataset(
                loading,
                lazily=self._engine.config.replica_lazy_flush,
                commit=lambda: None if self.direct else self._keep_file(),
            )
        except LoadError as error:
            raise IncomingSnapshotError(
                f"Failed trying to load the MASTER synchronization DB, check server logs.\n{error}",
                error,
            ) from error

    def _keep_file(self) -> None:
        """Rename the verified temporary file to the RDB file. Raises IncomingSnapshotError."""
        disk, name = self._disk, self._saver.place().name
        assert disk is not None
        if self._saver.locks.is_snapshot_foreign():
            return  # This server has no save points, and shares its folder.
        self._saver.child.stop_preemptible()
        self._loader.files.before_sync(RdbFile(disk, name), self.position)
        try:
            disk.rename(self._name, name)
            self._name = ""
            self.rdb_file = RdbFile(disk, name)
            disk.sync_directory()
        except OSError as error:
            raise IncomingSnapshotError(
                f"Cannot rename the primary's snapshot to {name}: {error.strerror}"
            ) from error

    @property
    def next_ms(self) -> int | None:
        """The monotonic time at which ``step`` is due; None until the transfer has ended."""
        return self._next_ms if self._is_complete else None

    def close(self) -> None:
        """Release the loader and remove temporary files, after success or failure."""
        if self.loading is not None and self._loader.loading is self.loading:
            self._loader.set_loading(None)
        elif self.loading is not None:
            self.loading.close()
        if self.rdb_file is not None:
            self._saver.remove_sync_file("obtained from the master", self.rdb_file)
        self.loading = None
        if self._output is not None:
            with contextlib.suppress(OSError):
                self._output.close()
            self._output = None
        if self._name and self._disk is not None:
            with contextlib.suppress(OSError):
                self._disk.remove(self._name)
            self._name = ""
