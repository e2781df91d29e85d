"""AOF rewriting: a child writes the dataset to a new base file, which replaces the old files.

1. Flush and fsync the commands logged so far.
2. Open a new incremental file, add it to the manifest, and append further commands to it.
3. Fork a child, which writes the dataset to a temporary file.
4. When the child succeeds, update the manifest once: its file becomes the base, and all files
   before the new incremental file become obsolete.
5. Delete the obsolete files.

After a failure at any step, the files in the manifest still contain the whole dataset, although
there may be more of them. After three consecutive failures, retries back off exponentially: 1, 2,
4, ... up to 60 minutes. Unlike in Redis, a rewrite that cannot start counts as a failure too. Redis
tries again in every cron, although each attempt that fails in step 3 leaves a file behind.

The new incremental file must contain only commands that the base does not reflect. The fork, which
happens between two batches of commands, is the boundary, so the buffer is flushed before it.

In the *waiting* state (see ``manager.py``), step 2 opens a temporary incremental file instead. It
is renamed and added to the manifest together with the base file.

A rewrite starts on request, when the AOF has grown enough (auto-aof-rewrite-percentage), or after a
failed fsync. In the last case a later fsync can succeed and still leave a gap in the file, whereas
a new base file is complete.
"""

import contextlib
from typing import TYPE_CHECKING, Final

from pyredis.persistence.aof.base import write_base
from pyredis.persistence.aof.loading import AofError
from pyredis.persistence.aof.manifest import ManifestError, ManifestSyncError
from pyredis.protocol.resp import Error

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import ChildEnd, Disk, Report
    from pyredis.config.config import Config
    from pyredis.persistence.aof.manager import AofManager

CHILD_TITLE: Final = "redis-aof-rewrite"
FAILURES_MAX: Final = 3
_DELAY_MAX_MINUTES: Final = 60


class AofRewriter:
    """The component that runs AOF rewrites, one at a time, and records their results."""

    def __init__(self, manager: AofManager) -> None:
        self._manager = manager
        self._engine = manager.engine
        self._process = manager.saver.child
        self._files = manager.files
        self.scheduled = False
        self.last_ok = True
        self.last_duration_s = -1
        self.last_cow_bytes = 0
        self.failures = 0  # consecutive failures
        self.count = 0
        self._child_id = 0
        self._folder: Disk | None = None  # the child's directory, even if ``dir`` changes
        self._failed_syncs = 0  # errors.failed_syncs when the running rewrite started
        self._covered_syncs = 0  # errors.failed_syncs when the last successful rewrite started
        self._state_at_start = ""  # the AOF state when the running rewrite started
        self._delay_minutes = 0
        self._not_before_ms: int | None = None

    @property
    def running(self) -> bool:
        """Whether an AOF rewrite child is running."""
        return self._process.purpose == "aof"

    # Starting

    def request(self, *, in_transaction: bool) -> str:
        """Start or schedule a rewrite (BGREWRITEAOF) and return the status reply. Raises Error."""
        if self.running and not self._process.killed:
            raise Error("ERR Background append only file rewriting already in progress")
        if self._process.purpose or in_transaction:
            self.scheduled = True
            self.failures = 0  # an explicit request resets the backoff
            return "Background append only file rewriting scheduled"
        if self.begin():
            return "Background append only file rewriting started"
        raise Error(
            "ERR Can't execute an AOF background rewriting. Please check the server logs for more "
            "information."
        )

    def begin(self) -> bool:
        """Fork a child to write a new base file. Return False if the rewrite could not start."""
        engine = self._engine
        folder = self._files.folder
        if folder is None or self._process.purpose:
            return False
        self._state_at_start = self._manager.state
        try:
            self._manager.take_files()
            self._files.make(folder)
            self._open_increment(folder)
            self._folder = folder.fixed()
            self._failed_syncs = self._manager.errors.failed_syncs
            self.count += 1
            self._child_id = self._process.start("aof", CHILD_TITLE, self._child, self._child_ended)
        except (AofError, ManifestError) as error:
            for line in str(error).split("\n"):
                engine.log("warning", line)
            return self._start_failed()
        except OSError as error:
            engine.log(
                "warning", f"Can't rewrite append only file in background: fork: {error.strerror}"
            )
            return self._start_failed()
        engine.log(
            "notice", f"Background append only file rewriting started by pid {self._child_id}"
        )
        self.scheduled = False
        return True

    def _start_failed(self) -> bool:
        self._failed()
        if self._manager.waiting:
            self._manager.drop_temporary_incr()
        return False

    def _failed(self) -> None:
        self.last_ok = False
        self.failures += 1

    def _open_increment(self, folder: Disk) -> None:
        """Continue the AOF in a new incremental file. Raises AofError or ManifestError."""
        manager = self._manager
        files = self._files
        if manager.off:
            return
        changed = files.manifest
        if manager.waiting:
            name = files.temporary_incr_name
        else:
            changed = changed.with_increment(files.filename)
            name = changed.increments[-1].name
        try:
            # Flush before the fork: commands reflected in the base must not reach the new file.
            manager.feed.flush_and_sync()
        except OSError as error:
            raise AofError(f"Fail to write the AOF file: {error.strerror}") from error
        try:
            is_stale = folder.exists(name)
            file = folder.create(name)
            if is_stale:
                file.sync()  # The file must be durably truncated before the manifest lists it.
        except OSError as error:
            raise AofError(f"Can't open the append-only file {name}: {error.strerror}") from error
        try:
            if changed is not files.manifest:
                files.store(changed)
        except ManifestError as error:
            with contextlib.suppress(OSError):
                file.close()
                # If only the sync has failed, the manifest may list the file, so the file stays.
                if not isinstance(error, ManifestSyncError):
                    folder.remove(name)
            raise
        self._engine.log("notice", f"Creating AOF incr file {name} on background rewrite")
        manager.append_to(file)

    def _child(self, process_id: int, report: Report) -> bool:
        """In the child process, write the base to a temporary file. Return True on success."""
        folder = self._folder
        assert folder is not None
        name = _temporary(process_id)
        try:
            write_base(self._manager.saver, folder, name, report, self._process.copy)
        except OSError as error:
            self._engine.log(
                "warning", f"Write error writing append only file on disk: {error.strerror}"
            )
            return False
        self._engine.log("notice", f"Successfully created the temporary AOF base file {name}")
        return True

    # Completion

    def _child_ended(self, end: ChildEnd) -> None:
        manager = self._manager
        log = self._engine.log
        temporary = _temporary(self._child_id)
        if self._state_at_start != manager.state:
            # The AOF was enabled or disabled meanwhile, so no incremental file continues this base.
            log("notice", "Background AOF rewrite discarded: it is no longer needed")
        elif end.succeeded:
            log("notice", "Background AOF rewrite terminated with success")
            self.last_cow_bytes = self._process.report.cow_bytes
            try:
                self._install_base(temporary)
            except (AofError, ManifestError) as error:
                for line in str(error).split("\n"):
                    log("warning", line)
                self._failed()
            else:
                self.last_ok = True
                self.failures = 0
                self._covered_syncs = self._failed_syncs
                log("notice", "Background AOF rewrite finished successfully")
        elif not end.signal:
            log("warning", "Background AOF rewrite terminated with error")
            self._failed()
        else:
            log("warning", f"Background AOF rewrite terminated by signal {end.signal}")
            if not end.was_killed:
                self._failed()
        self._remove_temporary()
        self.last_duration_s = self._process.duration_s
        if manager.waiting:  # the first base file is still missing, so retry
            manager.drop_temporary_incr()
            self.scheduled = True

    def _install_base(self, temporary: str) -> None:
        """Install the child's temporary file as the new base file.

        Raises AofError or ManifestError, in which case the manifest is unchanged.
        """
        manager = self._manager
        files = self._files
        changed = files.with_base(files.manifest)
        assert changed.base is not None
        assert self._folder is not None
        base = changed.base.name
        files.rename(temporary, base, "base")
        fresh = [base]
        try:
            if manager.waiting:
                changed = changed.with_increment(files.filename)
                name = changed.increments[-1].name
                manager.feed.flush_and_sync()
                self._folder.sync_directory()  # Commands without their base would prevent a start.
                files.rename(files.temporary_incr_name, name, "incr")
                fresh.append(name)
            files.store(changed.rewritten(keep=0 if manager.feed.file is None else 1))
        except ManifestSyncError as error:
            # Both manifests describe the whole dataset, as long as their files all exist.
            self._engine.log("warning", str(error))
        except (AofError, ManifestError, OSError) as error:
            for name in fresh:
                files.remove(name)
            if isinstance(error, OSError):
                raise AofError(f"Fail to write the AOF file: {error.strerror}") from error
            raise
        manager.on_rewritten(base)
        files.delete_obsolete()

    # Stopping

    def abandon(self) -> None:
        """Cancel any scheduled or running rewrite. The result of a running one is discarded."""
        self.scheduled = False
        self._state_at_start = ""
        if self.running:
            self._engine.log("notice", f"Killing running AOF rewrite child: {self._child_id}")
            self._process.stop()  # The very next command may need a child of its own.

    def kill(self) -> None:
        """Kill the rewrite child at shutdown and delete its temporary file."""
        self._engine.log("warning", "There is a child rewriting the AOF. Killing it!")
        self._process.kill()
        self._remove_temporary()

    def _remove_temporary(self) -> None:
        assert self._folder is not None
        with contextlib.suppress(OSError):  # Usually the file has been renamed already.
            self._folder.remove(_temporary(self._child_id))

    # Automatic rewrites

    def start_if_scheduled(self) -> None:
        """Start the scheduled rewrite, if there is one and it need not wait."""
        if self.scheduled and not self._is_backing_off():
            self.begin()

    def start_if_needed(self) -> None:
        """Start a rewrite if an fsync has failed or the AOF has grown enough."""
        engine = self._engine
        manager = self._manager
        if self._process.purpose or self.scheduled:
            return
        # Differs from Redis: a failed fsync may have left a gap in the file, so rewrite it.
        if (
            manager.on
            and self._covered_syncs != manager.errors.failed_syncs
            and not manager.errors.message
        ):
            if not self._is_backing_off():
                engine.log("notice", "Rewriting the AOF, because an fsync has failed")
                self.begin()
            return
        growth = growth_past_limit(engine.config, manager.current_bytes, manager.base_bytes)
        if manager.on and growth is not None and not self._is_backing_off():
            engine.log("notice", f"Starting automatic rewriting of AOF on {growth}% growth")
            self.begin()

    def _is_backing_off(self) -> bool:
        """Return whether the next rewrite must wait. Also advances the backoff."""
        monotonic_ms = self._engine.monotonic_ms
        if self.failures < FAILURES_MAX:
            self._delay_minutes = 0
            self._not_before_ms = None
            return False
        if self._not_before_ms is not None:
            if monotonic_ms < self._not_before_ms:
                return True
            self._not_before_ms = None
            return False
        self._delay_minutes = min(max(1, 2 * self._delay_minutes), _DELAY_MAX_MINUTES)
        self._not_before_ms = monotonic_ms + 60_000 * self._delay_minutes
        self._engine.log(
            "warning",
            "Failed AOF rewrites have triggered the limit on retries. The next is in "
            f"{self._delay_minutes} minutes.",
        )
        return True


def growth_past_limit(config: Config, size: int, base_size: int) -> int | None:
    """Return how far files have outgrown their base, in percent, if that calls for a rewrite."""
    percentage = config.auto_aof_rewrite_percentage
    growth = size * 100 // (base_size or 1) - 100
    is_due = percentage and size > config.auto_aof_rewrite_min_size and growth >= percentage
    return growth if is_due else None


def _temporary(process_id: int) -> str:
    """Return the name of the temporary base file of the given child process."""
    return f"temp-rewriteaof-bg-{process_id}.aof"
