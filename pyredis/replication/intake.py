"""A snapshot on its way from the primary into this server.

Three ways, chosen when the first byte is announced (``repl-diskless-load``):

    to disk      the file is received, synced and loaded as at a start (clients get LOADING while
                 that lasts); when it has been found right it takes the place of the RDB file
    directly     what comes is read at once (``on-empty-db``, if there are no keys); LOADING, too
    aside        the same (``swapdb``). If the new data continue the history of the old ones, those
                 are served until the new ones are whole; otherwise LOADING, here too

In all three the data are built aside and put in place by a few assignments once the end and the
checksum are right. So whatever cuts the transfer, there are old data or new ones, never half.
(Redis empties itself before the first two. To clients that is the same: they get LOADING.)
"""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Final

from pyredis.persistence.loading import LoadError, Loading
from pyredis.persistence.saver import RdbFile

if TYPE_CHECKING:
    from pyredis.persistence.rdb.dataset import Dataset
    from pyredis.persistence.saver import Saver
    from pyredis.ports.system import Disk, Output

_SYNC_INTERVAL_BYTES: Final = 8 << 20


class IntakeError(Exception):
    """The snapshot cannot be had; the text is fit for the log. For the rest see LoadError."""

    def __init__(self, text: str, cause: LoadError | None = None) -> None:
        super().__init__(text)
        self.content = "" if cause is None else cause.content
        self.lasting = cause is not None and cause.lasting


def loads_directly(saver: Saver) -> bool:
    """Whether a snapshot that begins now would be read as it comes."""
    mode = saver.engine.config.repl_diskless_load
    empty = not any(db.data for db in saver.engine.ks.dbs)
    return mode == "swapdb" or (mode == "on-empty-db" and empty) or saver.disk is None


class IncomingSnapshot:
    """One snapshot. ``take`` its bytes, say ``end``, then ``step`` until there is a dataset."""

    def __init__(self, saver: Saver, size: int, same_history: bool) -> None:
        """``same_history``: the old data are an earlier state of those that come.

        Raises IntakeError.
        """
        engine = self._engine = saver.engine
        self._saver = saver
        self.size = size  # -1 if the primary does not know
        self.received_bytes = 0
        self.aside = engine.config.repl_diskless_load == "swapdb"
        self.serves_old = self.aside and same_history  # meanwhile (INFO's async_loading)
        self.direct = loads_directly(saver)
        self.loading: Loading | None = None
        self._output: Output | None = None
        self._disk: Disk | None = None  # the folder of the file
        self._kept: RdbFile | None = None  # the file in its place
        self._name = ""
        self._unsynced_bytes = 0
        self._whole = False
        self._next_ms = 0  # when to load on
        if self.direct:
            self._begin_direct()
        else:
            self._begin_file()

    def _begin_direct(self) -> None:
        engine = self._engine
        engine.log("notice", "MASTER <-> REPLICA sync: Loading DB in memory")
        self.loading = Loading(self._saver)
        self.loading.total_bytes = max(0, self.size)
        if not self.serves_old:
            self._saver.loading_is(self.loading)

    def _begin_file(self) -> None:
        engine, disk = self._engine, self._saver.disk
        assert disk is not None
        self._name = f"temp-{engine.now_ms // 1000}.{engine.host.process_id}.rdb"
        try:
            self._disk = disk.fixed()
            self._output = self._disk.create(self._name)
        except OSError as error:
            raise IntakeError(
                "Opening the temp file needed for MASTER <-> REPLICA synchronization: "
                f"{error.strerror}"
            ) from error

    def take(self, data: bytes) -> None:
        """The next bytes. Raises IntakeError."""
        self.received_bytes += len(data)
        if self.loading is not None:
            self._read(self.loading, data)
            return
        assert self._output is not None
        try:
            self._output.write(data)
            self._unsynced_bytes += len(data)
            if self._unsynced_bytes >= _SYNC_INTERVAL_BYTES and not self._output.syncing:
                self._unsynced_bytes = 0
                self._output.sync_later()
        except OSError as error:
            raise IntakeError(
                "Write error or short write writing to the DB dump file needed for MASTER <-> "
                f"REPLICA synchronization: {error.strerror}"
            ) from error

    def _read(self, loading: Loading, data: bytes) -> None:
        """Take what is read as it comes. With key-load-delay, everything stands still for it."""
        keys = loading.keys
        try:
            loading.take(data)
        except LoadError as error:
            raise IntakeError(str(error), error) from error
        delay_us = self._engine.config.key_load_delay
        if delay_us:
            each_us = delay_us if delay_us > 0 else -1 / delay_us
            self._engine.host.sleep((loading.keys - keys) * each_us / 1e6)

    def end(self) -> None:
        """All bytes are there. Raises IntakeError."""
        self._whole = True
        if self.loading is not None:
            return
        saver = self._saver
        assert self._output is not None
        assert self._disk is not None
        saver.kill_child()  # what it saves is about to be replaced
        try:
            output, self._output = self._output, None
            with contextlib.closing(output):
                output.sync()
            if output.sync_error is not None:  # in the background; reported only once
                raise output.sync_error
            file = self._disk.open(self._name)
        except OSError as error:
            raise IntakeError(
                "Failed trying to finish the temp DB in MASTER <-> REPLICA synchronization: "
                f"{error.strerror}"
            ) from error
        self._engine.log("notice", "MASTER <-> REPLICA sync: Loading DB in memory")
        self.loading = Loading(saver, file)
        saver.loading_is(self.loading)

    def step(self) -> Dataset | None:
        """Load for some milliseconds; the dataset, in place, once it is. Raises IntakeError."""
        loading = self.loading
        if loading is None or not self._whole:
            return None
        saver = self._saver
        try:
            pause_s = None if self.direct else loading.step()
            if pause_s is not None:
                self._next_ms = self._engine.steady_ms + round(pause_s * 1000)
                return None
            return saver.put_in_place(
                loading,
                lazily=self._engine.config.replica_lazy_flush,
                commit=lambda: None if self.direct else self._keep_file(),
            )
        except LoadError as error:
            raise IntakeError(
                f"Failed trying to load the MASTER synchronization DB, check server logs.\n{error}",
                error,
            ) from error

    def _keep_file(self) -> None:
        """What was received is right: it takes the place of the RDB file. Raises IntakeError."""
        disk, name = self._disk, self._engine.config.dbfilename
        assert disk is not None
        try:
            disk.rename(self._name, name)
            self._name = ""
            self._kept = RdbFile(disk, name)
            disk.sync_folder()
        except OSError as error:
            raise IntakeError(
                f"Failed trying to rename the temp DB into {name} in MASTER <-> REPLICA "
                f"synchronization: {error.strerror}"
            ) from error

    @property
    def next_ms(self) -> int | None:
        """When ``step`` is to be called, None before the end."""
        return self._next_ms if self._whole else None

    def close(self) -> None:
        """It is over, well or not: what it has left is taken away."""
        saver = self._saver
        if self.loading is not None and saver.loading is self.loading:
            saver.loading_is(None)
        elif self.loading is not None:
            self.loading.close()
        if self._kept is not None:
            saver.remove_sync_file("obtained from the master", self._kept)
        self.loading = None
        if self._output is not None:
            with contextlib.suppress(OSError):
                self._output.close()
            self._output = None
        if self._name and self._disk is not None:
            with contextlib.suppress(OSError):
                self._disk.remove(self._name)
            self._name = ""
