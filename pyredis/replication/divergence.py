"""Decides when a replica requests a full sync because a command of its primary has failed on it.

The first error causes a full sync at once. Further ones cause full syncs with exponential backoff.
Between them the replica applies the stream and skips the commands that fail, as Redis always does,
so it stays available for reads, WAIT and failover.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from pyredis.clients.session import Session
    from pyredis.engine.engine import Engine

BACKOFF_MIN_MS: Final = 60_000
BACKOFF_MAX_MS: Final = 3_600_000
_NOT_UNDERSTOOD: Final = ("ERR unknown", "ERR syntax", "ERR wrong number", "ERR DB", "EXECABORT")


class Divergence:
    """Whether a replica has skipped a command since its last full sync. Times are monotonic."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self.is_detected = False
        self.is_repairing = False  # PSYNC asks for a full sync
        self._repair_ms: int | None = 0  # the earliest time for that; None if it cannot succeed
        self._backoff_ms = BACKOFF_MIN_MS

    def record_errors(self, session: Session) -> None:
        """Log and record the error replies in the output of the primary's session."""
        for reply in session.out:
            if reply.startswith(b"-"):
                error = reply[1:].rstrip().decode("utf-8", "backslashreplace")
                self._record_error(
                    error, session.last_command.name if session.last_command else "?"
                )

    def _record_error(self, error: str, command: str) -> None:
        engine, config = self._engine, self._engine.config
        engine.stats.unexpected_errors += 1
        engine.jobs.defects.log(
            "== CRITICAL == This replica is sending an error to its master: "
            f"'{error}' after processing the command '{command}'",
        )
        if config.replica_read_only and config.propagation_error_behavior != "ignore":
            engine.log(
                "warning",
                "This replica panicked sending an error to its master after processing "
                f"the command '{command}'",
            )
            engine.end(1, send_replies=False)
        # A replica that accepts writes or evicts keys differs by configuration: WRONGTYPE or
        # "no such key" are expected there, and would recur after a full sync.
        evicts = config.maxmemory > 0 and not config.replica_ignore_maxmemory
        if (config.replica_read_only and not evicts) or error.startswith(_NOT_UNDERSTOOD):
            self.is_detected = True

    def begin_repair(self, now_ms: int) -> bool:
        """Return whether a full sync is due. If it is, mark it as requested and advance the
        backoff.
        """
        if not self.is_detected or self._repair_ms is None or now_ms < self._repair_ms:
            return False
        if now_ms >= self._repair_ms + BACKOFF_MAX_MS:
            self._backoff_ms = BACKOFF_MIN_MS
        self._repair_ms = now_ms + self._backoff_ms
        self._backoff_ms = min(2 * self._backoff_ms, BACKOFF_MAX_MS)
        self.is_repairing = True
        return True

    def give_up(self) -> None:
        """Request no more full syncs: the primary's snapshot cannot be loaded here."""
        self.is_repairing, self._repair_ms = False, None

    def clear(self) -> None:
        """Reset the divergence, after a snapshot was loaded or this server was promoted."""
        self.is_detected = self.is_repairing = False
        self._repair_ms = self._repair_ms or 0
