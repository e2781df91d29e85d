"""Appending to the AOF: buffer the commands, write them, and fsync by policy.

The feed buffers the commands of each completed atomic unit (a command, transaction or script).
``flush`` runs once per batch of commands, before any reply is sent, and writes the buffer with a
single call. What is written survives a crash of the process, and what is fsynced also survives a
crash of the host. ``appendfsync`` decides which acknowledged writes a crash can lose:

* ``always``: the file is fsynced before the replies are sent. If the write or the fsync fails,
  that guarantee cannot be met and the server exits.
* ``everysec``: a background fsync runs once per second, and a crash of the host loses the writes
  that no fsync has finished. On a slow disk, that fsync can delay a write, and so the replies.
* ``no``: the operating system decides when to flush.

``progress.py`` records how far the file has been written and fsynced. Commands that could not be
written stay in the buffer, where a crash loses them; ``errors.py`` describes what else follows from
a disk error.

Modeled on Redis' ``feedAppendOnlyFile`` and ``flushAppendOnlyFile``; the log messages match Redis'.
Differs from Redis: data already written is fsynced even while further writes fail. During a
background fsync, Redis postpones the write but not the replies, so a crash of its process loses it.
"""

import contextlib
import errno
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from pyredis.data.keyspace.unit import FeedKind
from pyredis.persistence.aof.position import PositionAnnotations
from pyredis.persistence.aof.progress import Progress
from pyredis.persistence.aof.stats import WriteStats
from pyredis.persistence.aof.timestamps import TimestampAnnotations
from pyredis.protocol.resp import encode_command

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Output
    from pyredis.engine.engine import Engine
    from pyredis.persistence.aof.errors import DiskErrors
    from pyredis.persistence.child import ChildManager

ALWAYS: Final = "always"
EVERYSEC: Final = "everysec"
SYNC_INTERVAL_MS: Final = 1000
_NO_DB: Final = -1


class AofFeed:
    """The writer that appends propagated commands to the current incremental AOF file.

    It is inactive until ``open`` gives it a file.
    """

    kind: FeedKind = "aof"

    def __init__(self, engine: Engine, child: ChildManager, errors: DiskErrors) -> None:
        self.engine = engine
        self._child = child  # its ``purpose`` is empty unless a child process is saving the data
        self._errors = errors
        self.file: Output | None = None
        self.progress = Progress()
        self.stats = WriteStats(engine, child)

        self.buffer: list[bytes] = []
        self.write: Callable[[Output, bytes], None] = lambda file, data: file.write(data)
        self._db = _NO_DB  # the database of the last SELECT
        self._timestamps = TimestampAnnotations(engine.config)  # optional lines with the time
        self.positions = PositionAnnotations()  # comment lines that say which writes the file has

        self._policy = engine.config.appendfsync
        self._syncing: tuple[int, int] | None = None  # (size, offset) of the background fsync
        self._last_sync_ms = 0
        engine.config.subscribe(("appendfsync",), self._apply_policy)

    # Buffering

    def take(self, db_index: int, wire: bytes, head: bytes = b"") -> None:
        """Buffer the RESP-encoded commands ``wire``, preceded by a SELECT if the database changed.

        ``head`` (the MULTI of a transaction) is placed before the SELECT.
        """
        if self._timestamps.is_enabled and self.engine.ks.now_ms >= self._timestamps.due_ms:
            self.buffer.append(self._timestamps.next_annotation(self.engine.ks.now_ms))
        if head:
            self.buffer.append(head)
        if db_index != self._db:
            self._db = db_index
            self.buffer.append(encode_command((b"SELECT", b"%d" % db_index)))
        self.buffer.append(wire)
        self.positions.is_behind = True

    # Writing

    def note_position(self) -> None:
        """Write the buffer and the exact position, because the data is being copied."""
        if self.file is not None:
            is_fresh = bool(self.buffer) and not self._errors.write_error
            self.positions.append(self.buffer, is_fresh=is_fresh, is_copied=True)
            self.flush()

    def flush(self, *, force: bool = False) -> None:
        """Write the buffer and fsync according to appendfsync. Called before replies are sent.

        With ``force``, write even during the retry delay after an error.
        """
        file = self.file
        if file is None:
            return
        monotonic_ms = self.engine.monotonic_ms
        if self._syncing is not None:
            self._poll_sync(file)
        if self.buffer:
            self.positions.append(self.buffer, is_fresh=not self._errors.write_error)
            awaits_retry = self._errors.write_error and monotonic_ms < self._errors.retry_ms
            if force or not awaits_retry:
                is_written = self._write(file)
                if not is_written and self._policy == ALWAYS:
                    return  # the server is exiting

        # What has been written may now be fsynced.
        progress = self.progress
        if not self.buffer:
            progress.written_offset = progress.offset_source()
        if progress.synced_size != progress.written_size:
            self._sync_if_due(file)
        elif self._syncing is None:
            # The whole file is on disk. The offset can still grow, as by a PING to the replicas.
            progress.synced_offset = progress.written_offset

    def _write(self, file: Output) -> bool:
        """Write the whole buffer to the file. Return False if the write failed."""
        engine = self.engine
        buffer = self.buffer
        if len(buffer) > 1:
            try:
                buffer[:] = [b"".join(buffer)]
            except MemoryError:
                pass  # The pieces are then written one by one, which needs no copy.
        if engine.switches.aof_flush_pause_us:
            engine.host.sleep(engine.switches.aof_flush_pause_us / 1e6)
        start_ns = engine.clock_ns()
        while buffer:
            try:
                self.write(file, buffer[0])
            except OSError as error:
                self._write_failed(file, buffer[0], error)
                return False
            size = len(buffer.pop(0))
            self.progress.written_size += size
            self.stats.written_bytes += size
        spent_ns = engine.clock_ns() - start_ns
        self.stats.spent_ns += spent_ns
        if spent_ns > engine.slow_ns:
            self.stats.record_slow_write(spent_ns, during_sync=self._syncing is not None)
        if self._errors.write_error:
            self._errors.write_recovered()
        return True

    def _write_failed(self, file: Output, data: bytes, error: OSError) -> None:
        """Keep ``data`` in the buffer for a retry, or exit under ``appendfsync always``."""
        reason, written = self._errors.undo_write(file, self.progress.written_size, data, error)
        if self._policy == ALWAYS:
            self.engine.log(
                "warning",
                "Exiting, because a write to the AOF failed and appendfsync is 'always'.",
            )
            self._errors.exit_without_replies()
            return
        # If a partial write could not be undone, the retry continues after it.
        self.buffer[0] = data[written:]
        self.progress.written_size += written
        self.stats.written_bytes += written
        self._errors.write_failed(reason)

    # Syncing

    def _sync(self, file: Output) -> None:
        """Fsync the file synchronously. Raises OSError."""
        try:
            file.sync()
        except OSError:
            self._errors.failed_syncs += 1
            raise
        if self._errors.sync_error:
            self._errors.sync_recovered()
        self.progress.record_synced(self.progress.written_size, self.progress.written_offset)

    def _sync_if_due(self, file: Output) -> None:
        """Fsync now, start a background fsync, or do nothing, as the policy demands."""
        engine = self.engine
        if engine.config.no_appendfsync_on_rewrite and self._child.purpose:
            return  # A child process keeps the disk busy, so an fsync could take very long.
        if self._policy == ALWAYS:
            start_ns = engine.clock_ns()
            try:
                self._sync(file)
            except OSError as error:
                self._sync_failed(error, in_background=False)
                return
            spent_ns = engine.clock_ns() - start_ns
            self.stats.spent_ns += spent_ns
            if spent_ns > engine.slow_ns:
                engine.latency.add("aof-fsync-always", spent_ns, engine.now_ms)
            self._last_sync_ms = engine.monotonic_ms
        elif (
            (self._policy == EVERYSEC or self._errors.sync_error)  # A failed fsync is retried.
            and self._syncing is None
            and engine.monotonic_ms - self._last_sync_ms >= SYNC_INTERVAL_MS
        ):
            self._last_sync_ms = engine.monotonic_ms
            try:
                file.sync_in_background()
            except OSError as error:
                self._sync_failed(error, in_background=True)
            else:
                self._syncing = self.progress.written_size, self.progress.written_offset

    def _poll_sync(self, file: Output) -> None:
        """Check whether the background fsync has finished, and record its result if so."""
        assert self._syncing is not None
        if file.syncing:
            return
        size, offset = self._syncing
        self._syncing = None
        if file.sync_error is not None:
            self._sync_failed(file.sync_error, in_background=True)
        else:
            self._errors.sync_recovered()
            self.progress.record_synced(size, offset)

    def _sync_failed(self, error: OSError, *, in_background: bool) -> None:
        """Have a background fsync repeated, or exit if replies were waiting for this one."""
        if in_background:
            self._errors.sync_failed(error)
            return
        self.engine.log(
            "warning",
            "Exiting, because an fsync of the AOF failed and appendfsync is 'always': "
            f"{error.strerror}",
        )
        self._errors.exit_without_replies()

    # The file

    def open(self, file: Output) -> None:
        """Start appending to the incremental file ``file``. The first write includes a SELECT."""
        self.file = file
        self.progress.start_at(file.size)
        self._db = _NO_DB
        self.positions.begin_file()
        self._syncing = None
        self._last_sync_ms = self.engine.monotonic_ms
        self._errors.clear()

    def flush_and_sync(self) -> None:
        """Write the buffer and fsync the file synchronously. Raises OSError if either fails."""
        file = self.file
        if file is None:
            return
        self.flush(force=True)
        if self.buffer:
            raise OSError(errno.ENOSPC, self._errors.write_error)
        if self.progress.synced_size != self.progress.written_size or self._syncing is not None:
            self._sync(file)

    def switch(self, file: Output) -> None:
        """Close the current incremental file and continue in ``file``.

        The caller must call ``flush_and_sync`` first.
        """
        assert not self.buffer
        if self.file is not None:
            # The file is fsynced already, so an error loses nothing.
            with contextlib.suppress(OSError):
                self.file.close()
        self.open(file)

    def finish(self) -> None:
        """Write the buffer and fsync the file synchronously, logging errors instead of raising."""
        file = self.file
        if file is None:
            return
        self.flush(force=True)
        try:
            self._sync(file)
        except OSError as error:
            self.engine.log("warning", f"Fail to fsync the AOF file: {error.strerror}.")

    def drop(self) -> None:
        """Close the file, discard the buffer and clear any errors."""
        file, self.file = self.file, None
        self.buffer.clear()
        self._db = _NO_DB
        self._syncing = None
        self.progress.written_size = self.progress.synced_size = 0
        self._errors.clear()
        if file is not None:
            try:
                file.close()
            except OSError as error:
                self.engine.log("warning", f"Fail to close the AOF file: {error.strerror}")

    # Settings and status

    def _apply_policy(self) -> None:
        self._policy = self.engine.config.appendfsync

    @property
    def buffered_bytes(self) -> int:
        """The number of bytes buffered but not yet written."""
        return sum(map(len, self.buffer))

    @property
    def is_fully_synced(self) -> bool:
        """Whether every command received so far has been written and fsynced."""
        return not self.buffer and self.progress.synced_size == self.progress.written_size

    @property
    def syncing(self) -> bool:
        """Whether a background fsync is in progress."""
        return self.file is not None and self.file.syncing
