"""The periodic tasks of a primary: pings, timeouts and the expiry of an unused backlog.

Each side of a replication link closes it after ``repl-timeout`` seconds of silence. A replica shows
that it is alive with its acknowledgements. A primary may have no writes to send, so it adds a PING
to the stream every ``repl-ping-replica-period`` seconds.

Model: Redis' ``replicationCron``.
"""

from typing import TYPE_CHECKING, Final

from pyredis.engine.limits import check_output
from pyredis.protocol.resp import encode_command
from pyredis.replication.attached_replica import Phase

if TYPE_CHECKING:
    from pyredis.replication.primary import Primary

PERIOD_MS: Final = 1000  # the time between two runs of the periodic tasks
PING: Final = encode_command((b"PING",))
FAILOVER_PAUSE: Final = "failover"
"""The reason of the client pause during FAILOVER and CLUSTER FAILOVER. It also stops the pings."""
SHUTDOWN_PAUSE: Final = "shutdown"
"""The same while a shutdown waits for the replicas."""
_AWAITING_PAUSES: Final = (FAILOVER_PAUSE, SHUTDOWN_PAUSE)


class Timers:
    """The cron job of a primary. All its times are those of the monotonic clock."""

    def __init__(self, primary: Primary) -> None:
        self._primary = primary
        engine = self._engine = primary.engine
        self._next_period_ms = 0
        self._pinged_ms = engine.monotonic_ms
        self._no_replicas_since_ms = engine.monotonic_ms
        engine.cron_jobs.append(self.cron)

    def cron(self) -> None:
        """Run periodic tasks: output limits, pings, timeouts, delayed snapshots, backlog expiry.

        Output limits are checked on every call, the rest once a second.
        """
        engine = self._engine
        for session in list(self._primary.replicas):
            check_output(engine, session)  # includes writes buffered during a full sync
        now_ms = engine.monotonic_ms
        if now_ms < self._next_period_ms:
            return
        self._next_period_ms = now_ms + PERIOD_MS
        self._ping(now_ms)
        if self._primary.replicas:
            self._disconnect_timed_out(now_ms)
            self._primary.acks.check_min_replicas()
        elif self._primary.backlog is not None and engine.role == "master":
            self._expire_backlog(now_ms)
        self._primary.snapshots.start_if_due()
        self._primary.snapshots.remove_unused_file()

    def _ping(self, now_ms: int) -> None:
        """Show the replicas that we are alive, so that they do not time out."""
        engine = self._engine
        period_ms = engine.config.repl_ping_replica_period * 1000
        if engine.role == "master" and now_ms - self._pinged_ms >= period_ms:
            self._pinged_ms = now_ms  # As in Redis, this timer also runs without replicas.
            # In these pauses the offset must stand still, so that the replicas can reach it.
            is_awaiting = any(reason in engine.pause.reasons for reason in _AWAITING_PAUSES)
            if self._primary.replicas and not is_awaiting:
                self._primary.append_to_stream(PING)
        # A replica that waits for its snapshot gets no stream yet, so it is sent a newline instead.
        for replica in self._primary.in_phase(Phase.WAIT_START, Phase.WAIT_END):
            if not replica.is_receiving_diskless:
                replica.session.out.append(b"\n")
                engine.queue_output(replica.session)

    def _disconnect_timed_out(self, now_ms: int) -> None:
        """Disconnect the replicas that have shown no sign of life for ``repl-timeout``."""
        limit_ms = self._engine.config.repl_timeout * 1000
        for replica in list(self._primary.replicas.values()):
            if (
                replica.is_receiving_diskless
                and replica.session.unsent_bytes < replica.last_unsent_bytes
            ):
                # On a slow link, a single chunk can take longer than the timeout.
                replica.acked_ms = now_ms
            replica.last_unsent_bytes = replica.session.unsent_bytes
            if (
                replica.uses_sync or now_ms - replica.acked_ms <= limit_ms
            ):  # After SYNC, no ACK is due.
                continue
            if replica.phase is Phase.ONLINE:
                kind = "streaming sync"
            elif replica.is_receiving_diskless and replica.session.unsent_bytes:
                kind = "full sync"  # The replica has stopped reading its snapshot.
            else:
                continue
            self._engine.log("warning", f"Disconnecting timedout replica ({kind}): {replica.name}")
            self._engine.kill(replica.session)

    def restart_backlog_ttl(self) -> None:
        """Give replicas ``repl-backlog-ttl`` seconds from now to connect and use the backlog."""
        self._no_replicas_since_ms = self._engine.monotonic_ms

    def _expire_backlog(self, now_ms: int) -> None:
        """Free the backlog after ``repl-backlog-ttl`` seconds without a replica."""
        ttl_s = self._engine.config.repl_backlog_ttl
        if ttl_s and now_ms - self._no_replicas_since_ms > ttl_s * 1000:
            # Without a backlog the offset no longer counts bytes, so the ID must change.
            self._primary.history.start_new()
            self._primary.drop_backlog()
            text = f"Replication backlog freed after {ttl_s} seconds without connected replicas."
            self._engine.log("notice", text)
