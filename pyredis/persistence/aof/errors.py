"""What follows when the disk fails a write or an fsync of the AOF.

Under ``appendfsync always`` the server exits. Under the other policies it keeps running:

After a failed write, the file is truncated to the last complete command and the write is retried
every second. Until it succeeds, write commands are refused and any further commands stay
in the buffer, in order. A server process disconnects the clients of the failed batch, since their
replies would confirm writes that a crash loses (``on_writes_stuck``).

A failed fsync is also retried, even if the policy has changed, and write commands are refused until
it succeeds. However, the kernel may discard pages that it failed to write, so that the next fsync
succeeds without them. An increase of ``failed_syncs`` therefore triggers an AOF rewrite
(``rewriter.py``).

The log messages match Redis'. Differs from Redis: a failed fsync triggers a rewrite, and the
replies of a failed batch are not sent.
"""

import errno
import os
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Callable

    from pyredis.base.interfaces.system import Output
    from pyredis.engine.engine import Engine

RETRY_INTERVAL_MS: Final = 1000
_LOG_INTERVAL_MS: Final = 30_000


class DiskErrors:
    """The unresolved errors of the AOF that is being written."""

    def __init__(self, engine: Engine, on_change: Callable[[], None]) -> None:
        """``on_change`` is called whenever ``message`` changes."""
        self._engine = engine
        self._on_change = on_change
        self.on_writes_stuck: Callable[[], None] = lambda: None  # called at the first failed write
        self.write_error = ""  # why the last write failed; "" if it succeeded
        self.sync_error = ""  # why a background fsync failed; "" once an fsync has succeeded
        self.retry_ms = 0  # the monotonic time at which a failed write is repeated
        self.failed_syncs = 0
        self._logged_ms = -_LOG_INTERVAL_MS

    @property
    def message(self) -> str:
        """The message of the unresolved write or fsync error, or "" if there is none."""
        return self.write_error or self.sync_error

    def exit_without_replies(self) -> None:
        """Stop the server, whose pending replies would confirm writes that are not durable."""
        self._engine.jobs.end(1, send_replies=False)

    def undo_write(
        self, file: Output, good_size: int, data: bytes, error: OSError
    ) -> tuple[str, int]:
        """Log a failed write of ``data``, and truncate the file to ``good_size``, its size before.

        Return the reason for the failure, and the number of bytes of ``data`` that remain in the
        file. That number is 0 unless the truncation fails too.
        """
        log = self._engine.log
        monotonic_ms = self._engine.monotonic_ms
        can_log = monotonic_ms - self._logged_ms >= _LOG_INTERVAL_MS
        if can_log:
            self._logged_ms = monotonic_ms
        reason = error.strerror or "unknown"
        written = file.size - good_size
        if written:
            reason = os.strerror(errno.ENOSPC)
            if can_log:
                log(
                    "warning",
                    f"Short write to the AOF: only {written} of {len(data)} bytes were written.",
                )
            try:
                file.truncate(good_size)
                written = 0
            except OSError as failure:
                if can_log:
                    log(
                        "warning",
                        "The AOF ends with an incomplete command that could not be cut off, "
                        f"which may prevent the next start: {failure.strerror}",
                    )
        elif can_log:
            log("warning", f"Error writing to the AOF file: {reason}")
        return reason, written

    def write_failed(self, reason: str) -> None:
        """Record a failed write, and set the time of the next attempt."""
        self.retry_ms = self._engine.monotonic_ms + RETRY_INTERVAL_MS
        if not self.write_error:
            self.on_writes_stuck()
        self._set_errors(reason, self.sync_error)

    def write_recovered(self) -> None:
        """Clear the write error, because the repeated write has succeeded."""
        self._engine.log("warning", "AOF write error looks solved, Redis can write again.")
        self._set_errors("", self.sync_error)

    def sync_failed(self, error: OSError) -> None:
        """Record a failed background fsync. Write commands are refused until an fsync succeeds."""
        self.failed_syncs += 1
        if not self.sync_error:
            self._engine.log("warning", f"Fail to fsync the AOF file: {error.strerror}")
        self._set_errors(self.write_error, error.strerror or "unknown")

    def sync_recovered(self) -> None:
        """Clear the fsync error, because a later fsync has succeeded."""
        self._set_errors(self.write_error, "")

    def clear(self) -> None:
        """Clear both errors, because their file is no longer in use."""
        self._set_errors("", "")

    def _set_errors(self, write_error: str, sync_error: str) -> None:
        """Set the write and fsync errors, and call ``on_change`` if ``message`` changed."""
        before = self.message
        self.write_error = write_error
        self.sync_error = sync_error
        if self.message != before:
            self._on_change()
