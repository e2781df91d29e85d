"""Divergence: a replica stops at a command that fails on it, and never skips one.

Redis logs such an error and goes on. Its replica then differs from the primary for good, although
the offsets are equal, and a failover makes the difference the group's data.

Here the replica applies nothing after that command, closes the link, and requests a full sync.
Until that is complete it has *diverged*. It is still a correct copy up to the offset of that
command, so a failover ranks it by that offset, like any replica that has lost its link. The file
``replica-diverged`` keeps the state across a restart.

A command that the replica will never understand must not keep the primary busy with snapshots. So
each such *repair* is followed by a pause in proportion to its duration. A small dataset is repaired
again within seconds, and the group is not left without the replica for longer than necessary.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from pyredis.replication.markers import Marker

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Disk
    from pyredis.engine.engine import Engine
    from pyredis.engine.sessions.session import Session
    from pyredis.protocol.resp import Error

MARKER: Final = Marker(
    "replica-diverged", b"A command of the primary has failed here. A full sync is needed.\n"
)
PAUSE_FACTOR: Final = 4  # repairs take at most a fifth of the time, unless they are very long
PAUSE_MIN_MS: Final = 5_000
PAUSE_MAX_MS: Final = 600_000
# The errors that do not depend on the data. Their texts are those of Redis, which has no codes for
# most of them.
_NOT_UNDERSTOOD: Final = ("ERR unknown", "ERR syntax", "ERR wrong number", "ERR DB", "EXECABORT")


class Divergence:
    """Whether a command has failed on a replica since its last full sync. Times are monotonic."""

    def __init__(self, engine: Engine, disk: Callable[[], Disk | None]) -> None:
        self._engine = engine
        self._disk = disk
        self.error = ""  # the error reply to the command that has failed
        self.next_repair_ms = 0  # the earliest time to request the next full sync
        self._sync_began_ms = 0
        engine.on_primary_error = self._on_error

    @property
    def is_detected(self) -> bool:
        """Whether the data may differ from the primary's, so that a full sync is needed."""
        return bool(self.error)

    def restore(self) -> None:
        """Resume a divergence from before the restart, if there was one."""
        if MARKER.exists(self._disk()):
            self.error = "before the restart"
            self._engine.log(
                "warning", f"This replica has diverged ({MARKER.name}), and needs a full sync."
            )

    def _on_error(self, session: Session, command: str, reply: Error) -> None:
        engine, config = self._engine, self._engine.config
        error = reply.text.decode("utf-8", "backslashreplace")
        engine.stats.unexpected_errors += 1
        engine.jobs.bug_log.log(
            "== CRITICAL == This replica is sending an error to its master: "
            f"'{error}' after processing the command '{command}'",
            replicated_command=command,
        )
        if config.replica_read_only and config.propagation_error_behavior != "ignore":
            engine.log(
                "warning",
                "This replica panicked sending an error to its master after processing "
                f"the command '{command}'",
            )
            engine.jobs.end(1, send_replies=False)
        # A replica that accepts writes or evicts keys differs by configuration: WRONGTYPE or
        # "no such key" are expected there, and would recur after a full sync.
        evicts = config.maxmemory > 0 and not config.replica_ignore_maxmemory
        if (config.replica_read_only and not evicts) or error.startswith(_NOT_UNDERSTOOD):
            if not self.is_detected:
                self.error = error
                self._update_marker(MARKER.create)
            session.closing = "now"  # No further command of the stream may run.

    def on_sync_began(self) -> None:
        """Note that the primary has begun to produce a snapshot for this replica."""
        self._sync_began_ms = self._engine.monotonic_ms

    def on_sync_loaded(self) -> None:
        """End the divergence, if there was one, and begin the pause before the next repair."""
        if self.is_detected:
            now_ms = self._engine.monotonic_ms
            pause_ms = PAUSE_FACTOR * (now_ms - self._sync_began_ms)
            self.next_repair_ms = now_ms + min(max(pause_ms, PAUSE_MIN_MS), PAUSE_MAX_MS)
        self.clear()

    def clear(self) -> None:
        """Forget the error, because the data was replaced or this server was promoted."""
        self.error = ""
        self._update_marker(MARKER.remove)

    def _update_marker(self, update: Callable[[Disk], None]) -> None:
        """Create or remove the file. If the disk fails, the state is kept only in memory."""
        disk = self._disk()
        try:
            if disk is not None:
                update(disk)
        except OSError as error:
            self._engine.log("warning", f"Cannot update {MARKER.name}: {error.strerror}")
