"""RDB snapshots: SAVE, BGSAVE and save points.

The keyspace counts changes in ``ks.dirty``. The changes made since the last successful save are
those that a crash would lose. A *save point* (seconds, changes) triggers when there are at least
that many unsaved changes and the last successful save is older than that many seconds. The cron
checks the save points and forks a child to write the file. As in Redis, these times are compared in
whole seconds, so ``save 1 1`` saves every other second.

The child sees the data as it was at the fork, because the kernel copies each memory page that the
parent changes afterwards. So the snapshot is consistent, although clients keep writing.

After a failed save, the next automatic attempt comes in the sixth second after the last. If save
points are configured, writes are refused until a save succeeds (stop-writes-on-bgsave-error), so
that clients do not assume that their data is being persisted.

Files and child processes are accessed through ``Disk`` and ``Children``. A server without a disk
(in a test, for example) saves nothing and replies to SAVE and BGSAVE with an error.

Modeled on Redis' ``serverCron`` and ``rdb.c``. The log messages match Redis'.
"""

import contextlib
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import TYPE_CHECKING, Final, Literal, NamedTuple

from pyredis.base.interfaces.system import ChildEnd, Disk, Input, Report
from pyredis.engine.gates import GateOrder, rdb_save_failed
from pyredis.persistence.delays import key_delay_us
from pyredis.persistence.kept import Kept
from pyredis.persistence.locks import Locks
from pyredis.persistence.metadata import POSITION
from pyredis.persistence.rdb.writer import AccessData, Options, write
from pyredis.persistence.snapshot import Snapshot
from pyredis.persistence.space import DiskSpace
from pyredis.persistence.store import StoreError, store
from pyredis.protocol.resp import Error

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine
    from pyredis.persistence.child import ChildManager
    from pyredis.persistence.functions import Functions
    from pyredis.persistence.indexes import Indexes
    from pyredis.persistence.position import Position

CHILD_TITLE: Final = "redis-rdb-bgsave"
SnapshotPart = Literal["data", "functions"]
ALL: Final[frozenset[SnapshotPart]] = frozenset(("data", "functions"))
RETRY_DELAY_S: Final = 5
_IN_PROGRESS: Final = "ERR Background save already in progress"
_OTHER_CHILD: Final = (
    "ERR Another child process is active (AOF?): can't BGSAVE right now. Use BGSAVE SCHEDULE in "
    "order to schedule a BGSAVE whenever possible."
)
_NO_DISK: Final = "ERR this server has no disk"
_PAUSE_S: Final = 0.1  # rdb-key-save-delay: the longest single pause


class RdbFile(NamedTuple):
    """The location of an RDB file, unaffected by later changes to ``dir`` and ``dbfilename``."""

    disk: Disk
    name: str

    @property
    def path(self) -> str:
        """The full path, or only the name if the directory has been deleted."""
        with contextlib.suppress(OSError):
            return f"{self.disk.folder}/{self.name}"
        return self.name

    def open(self) -> Input:
        """Open the file for reading. Raises OSError."""
        return self.disk.open(self.name)


class BackgroundSave(NamedTuple):
    """A background save in progress."""

    process_id: int
    dirty: int  # ks.dirty at the time of the fork
    file: RdbFile
    fields: dict[str, str]  # from ``Saver.before_save``
    superseded: bool = False  # A newer snapshot has been written synchronously since the fork.


class Saver:
    """The component that saves the dataset of one engine in the RDB format."""

    def __init__(
        self,
        engine: Engine,
        child: ChildManager,
        functions: Callable[[], Functions],
        indexes: Indexes,
        used_bytes: Callable[[], int],
    ) -> None:
        """Create the component without a disk; ``connect`` gives it one.

        ``functions`` returns the function libraries. ``used_bytes`` returns the memory usage to
        record in the RDB file.
        """
        self.engine = engine
        self.child = child
        child.take_snapshot = self.snapshot
        self._functions = functions
        self.indexes = indexes
        self._used_bytes = used_bytes
        self.disk: Disk | None = None
        self.locks = Locks()
        self.kept = Kept(engine, lambda: self.disk)
        self.space = DiskSpace(engine.log)
        self.position: Callable[[], Position | None] = lambda: None  # None if positions are off
        # ``data_files.py`` sets these hooks. ``before_save`` returns AUX fields for the new file,
        # and ``after_save`` gets the same fields back.
        self.before_save: Callable[[RdbFile], dict[str, str]] = lambda file: {}
        self.after_save: Callable[[dict[str, str], bool], None] = lambda fields, ok: None
        self.on_removed: Callable[[], None] = lambda: None
        self.running: BackgroundSave | None = None
        self.scheduled = False
        self.last_save_s = engine.now_ms // 1000  # the data counts as saved at startup
        self._saved_ms = self._tried_ms = engine.monotonic_ms
        self.last_ok = True
        self.failures = 0  # the number of failed saves since the last successful save
        self.last_duration_s = -1
        self.last_cow_bytes = 0
        self.covered = 0  # the value of ks.dirty that the last successful save covers
        # Hooks called after each background save with its file, or None if it produced none.
        self.on_save_end: list[Callable[[RdbFile | None], None]] = []
        # These hooks add AUX fields.
        self.aux_providers: list[Callable[[], dict[str, object]]] = []
        self.before_snapshot: list[Callable[[], None]] = []  # These hooks may run in the child.
        self.reset_stats()
        engine.config.subscribe(("save", "stop-writes-on-bgsave-error"), self._apply_gate)

    def connect(self, disk: Disk) -> None:
        """Set the disk to save to."""
        self.disk = disk

    @property
    def functions(self) -> Functions:
        """The function libraries, which are saved with the data."""
        return self._functions()

    def reset_stats(self) -> None:
        """Reset the save counters (CONFIG RESETSTAT)."""
        self.saves = self.failures = 0

    @property
    def changes(self) -> int:
        """The number of changes since the last successful save."""
        return self.engine.ks.dirty - self.covered

    def reset_changes(self) -> None:
        """Reset the count of unsaved changes, after the data has been reloaded from the AOF."""
        self.covered = self.engine.ks.dirty

    def count_unsaved_change(self) -> None:
        """Let the save points count data that has come without a command, as one change."""
        self.covered -= 1

    @property
    def now_s(self) -> int:
        """The current Unix time in seconds."""
        return self.engine.now_ms // 1000

    @property
    def in_progress(self) -> bool:
        """Whether a child is creating a snapshot, for the RDB file or for diskless replication."""
        return self.child.purpose in ("rdb", "sync")

    @property
    def uses_checksums(self) -> bool:
        """Whether RDB files get a checksum (rdbchecksum)."""
        return self.engine.config.rdbchecksum

    def on_child_exit(self) -> None:
        """Record the duration and copy-on-write size of a snapshot child that has just exited."""
        child = self.child
        self.last_duration_s = child.duration_s
        self.last_cow_bytes = child.report.cow_bytes or self.last_cow_bytes

    # Saving

    def save(self) -> None:
        """Write the RDB file synchronously (SAVE). Raises Error on failure or during a BGSAVE."""
        if self.in_progress:
            raise Error(_IN_PROGRESS)
        self._need_disk()
        self._require_lock()
        self.saves += 1
        if not self.write_file():
            raise Error("ERR")

    def write_file(self) -> bool:
        """Write the RDB file synchronously, killing any background save.

        On failure, log the reason and return False.
        """
        self.supersede_background_save()
        if not self._try_lock():
            return False
        self.child.stop_preemptible()
        file = self.place()
        fields = self.before_save(file)
        is_saved = self._store(file, fields, self.engine.host.process_id, lambda keys: None)
        self.after_save(fields, is_saved)
        if is_saved:
            self._saved(self.engine.ks.dirty)
        return is_saved

    def write_empty_file(self, fields: Mapping[str, str]) -> None:
        """Write an RDB file without data, whatever the server has. Raises StoreError."""
        config, file = self.engine.config, self.place()
        by_name = {"redis-ver": self.engine.release.redis_version, "ctime": self.now_s, **fields}
        aux = [(name.encode(), str(value).encode()) for name, value in by_name.items()]
        chunks = write([], aux, options=Options(config.rdb_version, checksum=self.uses_checksums))
        store(file.disk, file.name, _temporary(self.engine.host.process_id), chunks)

    def save_in_background(self, *, in_transaction: bool, may_wait: bool) -> str:
        """Start or schedule a background save (BGSAVE) and return the status reply. Raises Error.

        With ``may_wait`` (BGSAVE SCHEDULE), the save is deferred if another kind of child is
        running.
        """
        if self.in_progress:
            raise Error(_IN_PROGRESS)
        self._need_disk()
        self._require_lock()
        other = self.child.purpose
        if in_transaction or (other and may_wait):
            # Never fork inside a transaction: the snapshot would contain only part of it.
            self.scheduled = True
            return "Background saving scheduled"
        if other:
            raise Error(_OTHER_CHILD)
        if not self.start():
            raise Error("ERR")
        return "Background saving started"

    def cancel(self) -> str:
        """Run BGSAVE CANCEL and return the status reply. Raises Error if there is no save."""
        if self.in_progress:
            self.engine.log("notice", "Background saving will be aborted due to user request")
            self.child.kill()
            return "Background saving cancelled"
        if not self.scheduled:
            raise Error("ERR Background saving is currently not in progress or scheduled")
        self.scheduled = False
        return "Scheduled background saving cancelled"

    def start(self) -> bool:
        """Fork a child to write the RDB file. Return False if no child could be started."""
        engine = self.engine
        if self.child.purpose or self.child.children is None:
            return False
        self.saves += 1
        self._tried_ms = engine.monotonic_ms
        # A file that is made only for a replica is no data to keep, so it needs no lasting lock.
        if self.locks.is_snapshot_foreign() and not self._try_lock():
            self._set_status(ok=False)
            return False
        self.child.stop_preemptible()
        file = self.place()
        fields = self.before_save(file)

        def job(process_id: int, report: Report) -> bool:
            return self._store(file, fields, process_id, report, self.child.copy)

        try:
            process_id = self.child.start("rdb", CHILD_TITLE, job, self._child_ended)
        except OSError as error:
            engine.log("warning", f"Can't save in background: fork: {error.strerror}")
            self.after_save(fields, False)  # noqa: FBT003
            self._set_status(ok=False)
            return False
        engine.log("notice", f"Background saving started by pid {process_id}")
        self.running = BackgroundSave(process_id, engine.ks.dirty, file, fields)
        return True

    def kill_child(self) -> None:
        """Kill the background save, if one is running."""
        if self.running is not None:
            self.child.kill()

    def supersede_background_save(self) -> None:
        """Kill the background save, if one is running, because a newer snapshot takes its place."""
        if self.running is not None:
            self.kill_child()
            self.running = self.running._replace(superseded=True)

    def flushed(self) -> None:
        """Handle FLUSHALL: kill any snapshot child, and save at once if save points are set.

        Otherwise a restart would restore the deleted keys. A FLUSHALL replayed from the AOF is
        ignored, because the commands that follow it add data again.
        """
        if self.engine.loading:
            return
        if self.in_progress:
            self.child.kill()
        if self.engine.config.save and self.disk is not None:
            self.write_file()

    def place(self) -> RdbFile:
        """Return the currently configured RDB location. Raises Error if the server has no disk."""
        return RdbFile(*self._need_disk().fixed().resolve(self.engine.config.dbfilename))

    def remove_sync_file(self, description: str, file: RdbFile) -> None:
        """Delete an RDB file that was created only for replication, if rdb-del-sync-files is set.

        The file is kept if save points or the AOF are enabled. ``description`` is for the log.
        """
        config = self.engine.config
        if not config.rdb_del_sync_files or config.save or config.appendonly:
            return
        self.engine.log("notice", f"Removing the RDB file {description}: persistence is disabled.")
        with contextlib.suppress(OSError):
            file.disk.remove(file.name)
            self.on_removed()

    def abandon_background_save(self) -> None:
        """Kill the background save, if any, and delete its temporary file, before an exit."""
        if self.running is not None:
            self.engine.log("warning", "There is a child saving an .rdb. Killing it!")
            self.kill_child()
            with contextlib.suppress(OSError):
                self.running.file.disk.remove(_temporary(self.running.process_id))

    def save_before_exit(self, *, save: bool, nosave: bool, force: bool) -> bool:
        """Write the final snapshot of a SHUTDOWN. Return False if one was wanted, but has failed.

        The snapshot is written if ``save`` is set or save points are configured, unless ``nosave``
        is set. A failure raises Error, so that the server keeps running; with ``force`` it is only
        logged.
        """
        log = self.engine.log
        if self.engine.loading or nosave or not (save or self.engine.config.save):
            return True
        if self.disk is None and not save:
            return True
        log("notice", "Saving the final RDB snapshot before exiting.")
        self.engine.host.notify_supervisor("STATUS=Saving the final RDB snapshot\n")
        if self.disk is not None and self.write_file():
            return True
        if force:
            log("warning", "Error trying to save the DB. Exit anyway.")
            return False
        log("warning", "Error trying to save the DB, can't exit.")
        self.engine.host.notify_supervisor("STATUS=Error trying to save the DB, can't exit.\n")
        raise Error("ERR Errors trying to SHUTDOWN. Check logs.")

    def drop_temporary(self) -> None:
        """Delete this process's own temporary RDB file, before an immediate exit."""
        if self.disk is not None:
            with contextlib.suppress(OSError):
                self.place().disk.remove(_temporary(self.engine.host.process_id))

    def _need_disk(self) -> Disk:
        if self.disk is None:
            raise Error(_NO_DISK)
        return self.disk

    def _require_lock(self) -> None:
        if refusal := self.locks.lock_snapshot():
            raise Error(f"ERR {refusal}")

    def _try_lock(self) -> bool:
        """Lock the RDB file, or log why not and return False."""
        if refusal := self.locks.lock_snapshot():
            self.engine.log("warning", refusal)
        return not refusal

    def _store(
        self,
        file: RdbFile,
        fields: Mapping[str, str],
        process_id: int,
        report: Report,
        copy: Snapshot | None = None,
    ) -> bool:
        """Write the RDB file, in the server or in a child. Return whether that succeeded."""
        config = self.engine.config
        try:
            store(
                file.disk,
                file.name,
                _temporary(process_id),
                self.chunks(report, copy=copy, fields=fields),
                gradual=config.rdb_save_incremental_fsync,
                space=self.space,
            )
        except StoreError as error:
            self.engine.log("warning", str(error))
            return False
        self.engine.log("notice", "DB saved on disk")
        return True

    def chunks(
        self,
        report: Report,
        *,
        aof_base: bool = False,
        parts: Collection[SnapshotPart] = ALL,
        copy: Snapshot | None = None,
        fields: Mapping[str, str] | None = None,
    ) -> Iterator[bytes]:
        """Yield an RDB snapshot in chunks, reporting progress and applying rdb-key-save-delay.

        ``parts`` selects what to include: "data", "functions" or both. ``aof_base`` marks the
        snapshot as the base file of an AOF. ``copy`` is written instead of the live data.
        ``fields`` are further AUX fields.
        """
        engine = self.engine
        config = self.engine.config
        delay_us = key_delay_us(config.rdb_key_save_delay)
        done = 0  # the keys of earlier chunks
        fresh = 0  # the keys of the current chunk

        def on_key() -> None:
            nonlocal fresh
            fresh += 1

        def on_newer(what: str) -> None:
            engine.log(
                "warning",
                f"The RDB file holds {what}: servers that only support RDB versions up to "
                f"{config.rdb_version} (rdb-version) will refuse it.",
            )

        access_data = AccessData.NONE
        if config.maxmemory_policy.endswith(("lru", "lrm")):
            access_data = AccessData.IDLE
        elif "lfu" in config.maxmemory_policy:
            access_data = AccessData.FREQUENCY
        options = Options(
            version=config.rdb_version,
            compresses=config.rdbcompression,
            checksum=self.uses_checksums,
            access_data=access_data,
        )
        snapshot = copy or self.snapshot()
        functions = snapshot.functions if "functions" in parts else []
        dbs = snapshot.keyspace.dbs if "data" in parts else []
        indexes = snapshot.indexes if "data" in parts else None
        by_name = {**snapshot.aux, "aof-base": int(aof_base), **(fields or {})}
        aux = [(name.encode(), str(value).encode()) for name, value in by_name.items()]
        for chunk in write(dbs, aux, functions, options, on_key, on_newer, indexes):
            yield chunk
            if delay_us and fresh:
                pauses = max(1, round(fresh * delay_us / 1e6 / _PAUSE_S))
                for number in range(1, pauses + 1):
                    engine.host.sleep(fresh * delay_us / 1e6 / pauses)
                    report(done + fresh * number // pauses)
            done += fresh
            fresh = 0
            report(done)

    def snapshot(self) -> Snapshot:
        """Return the current state, which is valid until the next change."""
        engine = self.engine
        for job in self.before_snapshot:
            job()
        fields: dict[str, object] = {
            "redis-ver": engine.release.redis_version,
            "redis-bits": engine.host.arch_bits,
            "ctime": self.now_s,
            "used-mem": self._used_bytes(),
            "aof-base": 0,
        }
        if (position := self.position()) is not None:
            fields[POSITION] = position
        for provider in self.aux_providers:
            fields |= provider()
        return Snapshot(engine.ks, list(self.functions.texts()), self.indexes.saved(), fields)

    def has_data(self) -> bool:
        """Return whether this server has anything that a snapshot would keep."""
        has_keys = any(db.data for db in self.engine.ks.dbs)
        return has_keys or bool(self.functions.texts()) or self.indexes.saved() is not None

    # Save points and child exit

    def start_if_scheduled(self) -> None:
        """Start the background save that was scheduled for later, if it may start now."""
        if self.scheduled and self._may_try() and self.start():
            self.scheduled = False

    def check_save_points(self) -> None:
        """Start a background save if a save point has been reached."""
        changes = self.changes
        age_s = self._whole_seconds_since(self._saved_ms)
        for point in self.engine.config.save:
            if changes >= point.changes and age_s > point.seconds and self._may_try():
                self.engine.log(
                    "notice", f"{point.changes} changes in {point.seconds} seconds. Saving..."
                )
                self.start()
                return

    def _may_try(self) -> bool:
        return not self.child.purpose and (
            self.last_ok or self._whole_seconds_since(self._tried_ms) > RETRY_DELAY_S
        )

    def _whole_seconds_since(self, monotonic_ms: int) -> int:
        return self.engine.monotonic_ms // 1000 - monotonic_ms // 1000

    def _child_ended(self, end: ChildEnd) -> None:
        engine = self.engine
        running = self.running
        assert running is not None
        self.running = None
        self.on_child_exit()
        if not running.superseded and running.file.path == self.place().path:
            self.after_save(running.fields, end.succeeded)
        if end.succeeded:
            engine.log("notice", "Background saving terminated with success")
            self._saved(running.dirty)
        elif not end.signal:
            engine.log("warning", "Background saving error")
            self._set_status(ok=False)
        else:
            engine.log("warning", f"Background saving terminated by signal {end.signal}")
            with contextlib.suppress(OSError):
                running.file.disk.remove(_temporary(running.process_id))
            if not end.was_killed:
                self._set_status(ok=False)
        for job in self.on_save_end:
            engine.run(job, running.file if end.succeeded and not running.superseded else None)

    def _saved(self, dirty: int) -> None:
        """Record a successful save that covers the changes up to the counter value ``dirty``."""
        self.covered = max(self.covered, dirty)
        self.last_save_s = self.now_s
        self._saved_ms = self.engine.monotonic_ms
        self._set_status(ok=True)

    # Refusing writes

    @property
    def denies_writes(self) -> bool:
        """Whether writes are refused because the last save failed (stop-writes-on-bgsave-error)."""
        config = self.engine.config
        return bool(config.stop_writes_on_bgsave_error and config.save and not self.last_ok)

    def _set_status(self, *, ok: bool) -> None:
        self.last_ok = ok
        self.failures = 0 if ok else self.failures + 1
        self._apply_gate()

    def _apply_gate(self) -> None:
        self.engine.set_gate(GateOrder.SNAPSHOT, rdb_save_failed, wanted=self.denies_writes)


def _temporary(process_id: int) -> str:
    """Return the name of the temporary RDB file of the given process."""
    return f"temp-{process_id}.rdb"
