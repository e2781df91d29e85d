"""``auto-failover-on-shutdown``: a primary fails over to a replica before it exits.

SHUTDOWN FAILOVER does the same once.

1. On SHUTDOWN or SIGTERM, writes are paused.
2. The primary sends MFSTART to a replica that has the whole replication stream. The replica acts as
   if it had received CLUSTER FAILOVER, so the rest is an ordinary manual failover
   (``rules/manual_failover.py``): no write is lost, and no password or ACL rule is involved.
3. If the replica becomes the primary, this node redirects the paused clients to it, and exits. If
   the replica does not answer or times out, the next one is asked.
4. If no replica is left, this node exits as the primary, as in Redis.

Differs from Redis, which has no such option (Valkey has). Redis ignores MFSTART from a primary, so
a Redis replica is passed over. The option is off by default because it changes whose files are
authoritative: this node restarts as a replica, and a full synchronization replaces what it saved. A
primary with persistence therefore asks only a replica that has fsynced the whole stream to its AOF
(``REPLCONF ACK ... FACK``). A replica's save points are not enough, since it can be killed before
it saves. ``shutdown-timeout`` limits the whole procedure.
"""

from typing import TYPE_CHECKING, Final

from pyredis.cluster.model import messages
from pyredis.cluster.model.nodes import Health
from pyredis.cluster.rules.health import has_majority
from pyredis.replication.attached_replica import AttachedReplica, Phase
from pyredis.replication.downstream.timers import SHUTDOWN_PAUSE

if TYPE_CHECKING:
    from pyredis.cluster.model.nodes import KnownNode
    from pyredis.cluster.server.service import ClusterNode, Service

# This allows for ``appendfsync everysec``, the ACK after it, and a margin of one second.
CATCH_UP_MS: Final = 3000
ANSWER_MS: Final = 1000  # the time that the replica has to start the failover


class ShutdownFailover:
    """The shutdown step that fails over to a replica before this primary exits."""

    def __init__(self, node: ClusterNode, service: Service) -> None:
        self._node = node
        self._engine = node.engine
        self._service = service
        self._cluster = service.cluster
        self._tried: list[AttachedReplica] = []
        self._final_offset = 0  # the end of the stream when writes were paused
        self._end_ms: int | None = None  # until when replicas may catch up; None before ``begin``
        self._asked_ms: int | None = None  # when the last replica was asked
        self._are_redirected = False  # whether the paused clients have been sent MOVED

    def is_enabled(self) -> bool:
        """Return whether ``auto-failover-on-shutdown`` is on, or SHUTDOWN FAILOVER was sent."""
        return self._engine.config.auto_failover_on_shutdown or self._node.shutdown.options.failover

    def needs_disk(self) -> bool:
        """Return whether this node persists its data, in which case its successor must too."""
        config = self._engine.config
        return bool(config.appendonly or config.save or self._node.shutdown.options.save)

    def is_pending(self) -> bool:
        """Return whether the shutdown must wait: for a failover, then one batch for MOVED."""
        if self._has_taken_over():
            return not self._are_redirected
        if self._is_in_progress():
            return True
        is_late = self._end_ms is not None and self._engine.monotonic_ms >= self._end_ms
        return any(not is_late or self._is_ready(replica) for replica, _ in self._candidates())

    def begin(self) -> None:
        """Record the final offset and start the catch-up timer. Writes must already be paused."""
        self._final_offset = self._node.replication.history.offset
        self._end_ms = self._engine.monotonic_ms + CATCH_UP_MS

    def advance(self) -> None:
        """Ask the next caught-up replica; once one is the primary, redirect the paused clients."""
        if self._has_taken_over():
            self._redirect_clients()
        elif not self._is_in_progress():
            self._ask_next_replica()

    def stop(self) -> None:
        """Reset after an aborted shutdown. A failover that has started may still complete."""
        self._tried.clear()
        self._end_ms = self._asked_ms = None
        self._are_redirected = False

    def log_failure(self) -> None:
        """Log a warning if failover on shutdown is enabled but no replica has taken over."""
        if self._may_ask() and self._node.replication.primary.replicas:
            needed = "has fsynced all data to an AOF" if self.needs_disk() else "has all data"
            self._engine.log(
                "warning", f"No replica has taken over: this requires a replica that {needed}."
            )

    def _ask_next_replica(self) -> None:
        for replica, member in self._candidates():
            if self._is_ready(replica):
                self._tried.append(replica)
                self._engine.log("notice", f"Replica {replica.name} was asked to take over.")
                self._asked_ms = self._engine.monotonic_ms
                self._service.machine.at(self._asked_ms).send([member], messages.MFSTART)
                self._service.finish()
                return

    def _redirect_clients(self) -> None:
        if not self._are_redirected:
            self._are_redirected = True
            self._engine.unblocker.lift_pause(SHUTDOWN_PAUSE)

    def _may_ask(self) -> bool:
        return self.is_enabled() and self._cluster.myself.is_voter and has_majority(self._cluster)

    def _candidates(self) -> list[tuple[AttachedReplica, KnownNode]]:
        """Return the replicas that may still be asked, each with its node in the cluster."""
        if not self._may_ask():
            return []
        candidates = []
        for replica in self._node.replication.primary.replicas.values():
            if replica.phase is not Phase.ONLINE or replica in self._tried:
                continue
            if self.needs_disk() and not replica.has_aof:
                continue
            member = self._member(replica)
            if member is None or member.no_failover:
                continue
            if member.health is Health.OK and member.is_connected:
                candidates.append((replica, member))
        return candidates

    def _member(self, replica: AttachedReplica) -> KnownNode | None:
        """Return the cluster node behind a replication link; None if unknown or ambiguous."""
        cluster = self._cluster
        found = [
            node
            for node in cluster.replicas(cluster.myself)
            if cluster.data_address(node)[1] == replica.port
        ]
        if len(found) > 1:
            found = [node for node in found if node.host in (replica.host, replica.announced_host)]
        return found[0] if len(found) == 1 else None

    def _is_ready(self, replica: AttachedReplica) -> bool:
        offset = replica.fsynced_offset if self.needs_disk() else replica.acked_offset
        return replica.has_acked and offset >= self._final_offset

    def _is_in_progress(self) -> bool:
        if self._asked_ms is None:
            return False
        is_under_way = self._cluster.manual_failover.is_pausing
        return is_under_way or self._engine.monotonic_ms < self._asked_ms + ANSWER_MS

    def _has_taken_over(self) -> bool:
        return self._asked_ms is not None and self._cluster.myself.is_replica
