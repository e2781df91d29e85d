"""The AOF component: its state, and its part in startup, shutdown and configuration changes.

The AOF is in one of three states:

* *off*: nothing is logged.
* *on*: commands are appended to the newest incremental file.
* *waiting*: the AOF was enabled at run time, so the files on disk do not yet represent the
  dataset. While a child writes the first base file, commands go to a temporary incremental
  file. Both are then renamed and added to the manifest together. A crash before that leaves
  the previous files in effect.

The work is done by ``files.py`` (files and manifest), ``feed.py`` (appending), ``rewriter.py``
(rewriting) and ``loading.py`` (replay).

Modeled on Redis 7's ``aof.c``. The log messages match Redis'.
"""

import contextlib
from collections.abc import Callable
from typing import TYPE_CHECKING, Final, Literal

from pyredis.config.config import ConfigError
from pyredis.engine.gates import GateOrder, flags_of
from pyredis.engine.hooks import BeforeReplyOrder
from pyredis.persistence.aof.base import write_base
from pyredis.persistence.aof.errors import DiskErrors
from pyredis.persistence.aof.feed import ALWAYS, AofFeed
from pyredis.persistence.aof.files import AofFiles
from pyredis.persistence.aof.loading import AofError, AofLoading
from pyredis.persistence.aof.manifest import Manifest, ManifestError
from pyredis.persistence.aof.rewriter import AofRewriter
from pyredis.protocol.resp import Error

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Disk, Output
    from pyredis.engine.engine import Engine
    from pyredis.engine.sessions.session import Session
    from pyredis.persistence.loader import DataLoader
    from pyredis.persistence.saver import Saver
    from pyredis.protocol.specs.registry import Entry

State = Literal["off", "on", "waiting"]
OFF: Final = "off"
ON: Final = "on"
WAITING: Final = "waiting"
_NO_DISK: Final = "ERR this server has no disk"


class AofManager:
    """The component that manages the AOF of one engine. It is inactive without a disk."""

    def __init__(self, saver: Saver) -> None:
        engine = self.engine = saver.engine
        self.saver = saver
        self.state: State = OFF
        self.files = AofFiles(engine)
        self.errors = DiskErrors(engine, self._on_error_change)
        self.feed = AofFeed(engine, saver.child, self.errors)
        self._checked_offset: int | None = None  # ``synced_offset`` at the last check of WAITAOF
        self.on_state_change: list[Callable[[], None]] = []  # hooks called after each state change
        self.on_error_change: list[Callable[[], None]] = []  # when a disk error begins or ends
        self.rewriter = AofRewriter(self)
        self._folder: Disk | None = None  # directory in use, to detect a change of ``dir``
        self.base_bytes = 0  # AOF size after the last rewrite or load (aof_base_size)
        self._other_bytes = 0  # current_bytes minus feed.stats.written_bytes
        self.stopped_at = ""  # where the AOF on disk ends, if it has been switched off
        self.feed.write = saver.space.write
        engine.config.subscribe(("appendonly",), self._switch)
        engine.config.subscribe(("aof-disable-auto-gc",), self.files.delete_obsolete)
        engine.config.subscribe(("dir",), self._move)
        engine.on_data_replaced.append(self._restart)

    def connect(self, disk: Disk) -> None:
        """Set the server's working directory, which contains the AOF directory."""
        self.files.disk = disk
        self._folder = disk.fixed()

    def reset_stats(self) -> None:
        """Reset the AOF statistics (CONFIG RESETSTAT)."""
        self.rewriter.count = self.rewriter.failures = 0
        self.feed.stats.spent_ns = 0

    @property
    def on(self) -> bool:
        """Whether the AOF is enabled and its files represent the whole dataset."""
        return self.state == ON

    @property
    def off(self) -> bool:
        """Whether the AOF is disabled."""
        return self.state == OFF

    @property
    def waiting(self) -> bool:
        """Whether the AOF is enabled but its first base file has not been written yet."""
        return self.state == WAITING

    @property
    def current_bytes(self) -> int:
        """The total size of the base and incremental files."""
        return self._other_bytes + self.feed.stats.written_bytes

    def _resize(self, size: int) -> None:
        """Set ``current_bytes`` to ``size``."""
        self._other_bytes = size - self.feed.stats.written_bytes

    @property
    def rewriting(self) -> bool:
        """Whether an AOF rewrite child is running."""
        return self.rewriter.running

    @property
    def synced_offset(self) -> int | None:
        """The replication offset up to which the AOF is fsynced, or None unless the AOF is on."""
        return self.feed.progress.synced_offset if self.on else None

    def take_files(self) -> None:
        """Lock the AOF for a rewrite. Keep any on disk whose data this server has not had.

        Raises AofError.
        """
        if refusal := self.saver.locks.lock_aof():
            raise AofError(refusal)
        position = self.saver.position()
        if position is not None and not self.on:
            self.files.read()
            self.files.keep(self.saver.kept, position)

    # Start

    def prepare(self) -> None:
        """Read the manifest, even if the AOF is off: it may be enabled later. Raises AofError."""
        self.files.read()

    def note_stopped(self, end: str) -> None:
        """Note that the AOF on disk was switched off before this start, and where it ends."""
        self.stopped_at = end

    def begin_loading(self, loader: DataLoader) -> AofLoading | None:
        """Start to load the AOF, or return None if there is nothing to load. Raises AofError."""
        folder = self.files.folder
        if folder is None:
            return None
        self.files.upgrade_legacy_file()
        if self.engine.config.protect_files:
            self.files.list_first_files()
        if self.files.manifest.empty:
            return None
        return AofLoading(loader, folder, self.files.manifest.names)

    def loaded(self, loading: AofLoading) -> None:
        """Record the file sizes found by a completed AOF load."""
        base = self.files.manifest.base
        self.base_bytes = loading.sizes[base.name] if base is not None else 0
        self._resize(sum(loading.sizes.values()))

    def open(self, *, anew: bool = False) -> None:
        """Open the AOF for appending after the startup load.

        Create a base and an incremental file if they are needed, or with ``anew``, which means that
        the data has come from the snapshot. Raises AofError.
        """
        files = self.files
        folder = self.files.folder
        log = self.engine.log
        if folder is None:
            return
        files.make(folder)
        found = files.manifest
        try:
            if anew:
                self.take_files()
                found = found.rewritten(keep=0)
            is_new = not found.increments
            if anew or found.empty:
                found = files.with_base(found)
                assert found.base is not None
                temporary = f"temp-rewriteaof-{self.engine.host.process_id}.aof"
                write_base(self.saver, folder, temporary, lambda keys: None)
                folder.rename(temporary, found.base.name)
                self.base_bytes = folder.size(found.base.name) if anew else 0
                self._resize(self.base_bytes)
                log("notice", f"Creating AOF base file {found.base.name} on server start")
            if is_new:
                found = found.with_increment(files.filename)
            name = found.increments[-1].name
            file = folder.create(name) if is_new else folder.append(name)
            file.sync()  # the previous process may have been killed before its last fsync
            self.feed.open(file)
            if found != files.manifest:
                files.store(found)
        except OSError as error:
            raise AofError(f"Can't open the append-only file: {error.strerror}") from error
        except ManifestError as error:
            raise AofError(str(error)) from error
        log("notice", f"{'Creating' if is_new else 'Opening'} AOF incr file {name} on server start")
        files.delete_obsolete()
        self._set_state(ON)

    # On and off

    def _switch(self) -> None:
        """Apply CONFIG SET appendonly. Raises ConfigError if the AOF cannot be enabled."""
        if self.files.disk is None:
            return
        wanted = self.engine.config.appendonly
        if not wanted and not self.off:
            self.stop()
        elif wanted and self.off and not self.start():
            raise ConfigError("Unable to turn on AOF. Check server logs.")

    def _start_or_wait(self) -> None:
        """Enable the AOF. If the initial rewrite cannot start, let the cron retry it."""
        if not self.start():
            self._set_state(WAITING)
            self.rewriter.scheduled = True

    def start(self) -> bool:
        """Enable the AOF and start or schedule the initial rewrite.

        If the rewrite cannot start, log the reason, leave the AOF off and return False.
        """
        engine = self.engine
        self._set_state(WAITING)
        self.rewriter.scheduled = False
        if self.saver.child.purpose and not self.rewriting:
            self.rewriter.scheduled = True
            engine.log(
                "notice",
                "AOF background was scheduled: the first rewrite waits for the running child "
                "process.",
            )
        elif engine.ks.unit.depth:
            self.rewriter.scheduled = True
            engine.log(
                "notice",
                "AOF background was scheduled: the first rewrite waits for the end of the "
                "transaction.",
            )
        elif self.rewriting:
            engine.log(
                "warning",
                "The running AOF rewrite began before the AOF was turned on, so it starts over.",
            )
            self.saver.child.kill()
            self.rewriter.scheduled = True  # The rewrite starts once the killed child has exited.
        elif not self.rewriter.begin():
            self._set_state(OFF)
            engine.log(
                "warning",
                "The AOF stays off, because its first rewrite could not start.",
            )
            return False
        return True

    def stop(self) -> None:
        """Flush and fsync the AOF, then disable it and cancel any rewrite."""
        if self.on:
            self.feed.finish()
            self.feed.drop()
            self.stopped_at = self.files.end()
        else:
            self.drop_temporary_incr()
        self._set_state(OFF)
        # Clients in WAITAOF are checked again, because no fsync will follow.
        self.engine.unblocker.ack_received = True
        self.rewriter.abandon()

    def _restart(self) -> None:
        """Restart the AOF with a new base after a full synchronization replaced the dataset."""
        if not self.off:
            self.stop()
            self._start_or_wait()

    def _move(self) -> None:
        """Apply CONFIG SET dir: continue the AOF in the new directory, starting with a new base."""
        disk = self.files.disk
        before = self._folder
        if disk is None or before is None:
            return
        self._folder = disk.fixed()
        if self._folder.folder == before.folder:
            return
        was_off = self.off
        if was_off:
            self.rewriter.abandon()
        else:
            self.files.disk = before
            try:
                self.stop()
            finally:
                self.files.disk = disk
        self.stopped_at = ""  # An AOF in the new directory has other data.
        try:
            self.files.read()
        except AofError as error:
            self.engine.log("warning", str(error))
            self.files.manifest = Manifest()
        if not was_off:
            self._start_or_wait()

    def _set_state(self, state: State) -> None:
        """Set ``state``, which nothing else writes, and run the ``on_state_change`` hooks."""
        self.state = state
        if self.on:
            self.stopped_at = ""
        self._update_feed()
        for job in self.on_state_change:
            job()
        self.update_gate()

    def _update_feed(self) -> None:
        """Subscribe the AOF writer to propagated commands if it has a file; else unsubscribe it."""
        wanted = self.feed.file is not None
        self.engine.set_feed(self.feed, wanted=wanted)
        self.engine.before_reply.set(BeforeReplyOrder.AOF, self.end_batch, wanted=wanted)

    def append_to(self, file: Output) -> None:
        """Append subsequent commands to the new incremental file ``file``."""
        self.feed.switch(file)
        self._update_feed()

    def on_rewritten(self, base: str) -> None:
        """Finish a rewrite whose base file is ``base``: update the sizes, and turn a new AOF on."""
        folder = self.files.folder
        if folder is not None and not self.off:
            with contextlib.suppress(OSError):  # the size only affects automatic rewrites
                self._resize(folder.size(base) + self.feed.progress.written_size)
                self.base_bytes = self.current_bytes
        self.stopped_at = ""
        if self.waiting:
            self._set_state(ON)

    def drop_temporary_incr(self) -> None:
        """Discard the temporary incremental file, which is useless without its base file."""
        had_file = self.feed.file is not None
        self.feed.drop()
        self._update_feed()
        if had_file:
            name = self.files.temporary_incr_name
            self.engine.log("notice", f"Removing the temp incr aof file {name} in the background")
            self.files.remove(name)

    # Flushing and shutdown

    def end_batch(self) -> None:
        """Flush the AOF before a batch's replies are sent, and recheck WAITAOF clients."""
        self.flush()
        # The batch itself may have synced the file, too, as the start of a rewrite does.
        if self.synced_offset != self._checked_offset:
            self._checked_offset = self.synced_offset
            if self.engine.waiters.for_disk:
                self.engine.unblocker.retry_after_fsync()

    def flush(self) -> None:
        """Flush the AOF buffer. An exception stops the server if its replies could be untrue."""
        try:
            self.feed.flush()
        except Exception:
            if self.feed.buffered_bytes or self.engine.config.appendfsync == ALWAYS:
                self.errors.exit_without_replies()
            raise

    def prepare_exit(self, *, force: bool, nosave: bool) -> None:
        """Prepare for shutdown: kill any rewrite child, then flush and fsync the AOF.

        Raises Error if exiting would lose data, unless ``force`` is set. As in Redis, ``nosave``
        is enough to exit although the disk fails.
        """
        log = self.engine.log
        if self.waiting:  # The AOF is also waiting if its first rewrite is only scheduled.
            self._may_exit(force or (nosave and not self.rewriting), "Writing initial AOF")
        if self.rewriting:
            self.rewriter.kill()
        if self.on:
            log("notice", "Calling fsync() on the AOF file.")
            self.feed.note_position()
            self.feed.finish()
            if not self.feed.is_fully_synced and self.engine.exit_status is None:
                self._may_exit(force or nosave, "Error writing the last changes to the AOF")

    def _may_exit(self, force: bool, problem: str) -> None:
        """Log ``problem`` and abort the shutdown by raising Error, unless ``force`` is set."""
        if force:
            self.engine.log("warning", f"{problem}. Exit anyway.")
            return
        self.engine.log("warning", f"{problem}, can't exit.")
        self.engine.host.notify_supervisor(f"STATUS={problem}, can't exit.\n")
        raise Error("ERR Errors trying to SHUTDOWN. Check logs.")

    @property
    def has_unsynced_writes(self) -> bool:
        """Whether the AOF is enabled but some acknowledged writes are not yet durable in it."""
        return self.waiting or not self.feed.is_fully_synced

    # Refusing writes

    @property
    def write_error(self) -> str:
        """The error that prevents writing the AOF, or "" if there is none."""
        return self.errors.message if not self.off else ""

    def _on_error_change(self) -> None:
        self.update_gate()
        for job in self.on_error_change:
            job()

    def update_gate(self) -> None:
        """Reject write commands with MISCONF exactly while the AOF cannot be written."""
        self.engine.set_gate(GateOrder.AOF, self.reject_writes, wanted=bool(self.write_error))

    def reject_writes(
        self, engine: Engine, session: Session, entry: Entry, argv: list[bytes]
    ) -> Error | None:
        """Return -MISCONF for write commands and PING, and None for other commands.

        This check runs before each command while the AOF cannot be written.
        """
        if "write" in flags_of(engine, session, entry, argv) or entry.spec.name == "PING":
            return Error(f"MISCONF Errors writing to the AOF file: {self.write_error}")
        return None

    # Rewriting

    def rewrite_now(self, *, in_transaction: bool) -> str:
        """Start or schedule a rewrite (BGREWRITEAOF) and return the status reply. Raises Error."""
        if self.files.disk is None:
            raise Error(_NO_DISK)
        return self.rewriter.request(in_transaction=in_transaction)
