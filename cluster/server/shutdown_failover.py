"""``auto-failover-on-shutdown`` in a cluster; ``pyredis/node/shutdown_failover.py`` chooses the
replica.

The primary sends MFSTART to that replica, which then acts as if it had got CLUSTER FAILOVER. The
rest is an ordinary manual failover (``manual_failover.py``), so no write is lost, and no password
or ACL rule is involved.

Redis has no such option, and ignores MFSTART from a primary. A Redis replica is
therefore passed over.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from pyredis.cluster.model import messages
from pyredis.cluster.model.nodes import Health
from pyredis.cluster.rules.health import has_majority
from pyredis.node.shutdown import PAUSE
from pyredis.node.shutdown_failover import ShutdownFailover

if TYPE_CHECKING:
    from pyredis.cluster.model.nodes import KnownNode
    from pyredis.cluster.server.service import ClusterNode, Service
    from pyredis.replication.attached_replica import AttachedReplica

ANSWER_MS: Final = 1000  # for the replica to start the failover


class ClusterShutdownFailover(ShutdownFailover):
    """The shutdown step that fails over to a replica before this primary exits."""

    def __init__(self, node: ClusterNode, service: Service) -> None:
        super().__init__(node)
        self._service = service
        self._cluster = service.cluster
        self._asked_ms: int | None = None
        self._are_redirected = False  # whether the paused clients have been sent MOVED

    def is_pending(self) -> bool:
        """Return whether the shutdown must wait: for the failover, then one batch for MOVED."""
        if self._has_taken_over():
            return not self._are_redirected
        return super().is_pending()

    def advance(self) -> None:
        """Ask a replica; once it is the primary, redirect the paused clients to it."""
        if not self._has_taken_over():
            super().advance()
        elif not self._are_redirected:
            self._are_redirected = True
            self._service.notices.notify_shutdown(self._cluster.myself.shard)
            self._engine.unblocker.lift_pause(PAUSE)

    def stop(self) -> None:
        """Reset the state, because the shutdown was aborted."""
        super().stop()
        self._asked_ms, self._are_redirected = None, False

    def _has_taken_over(self) -> bool:
        return self._asked_ms is not None and self._cluster.myself.is_replica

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

    def _may_request(self) -> bool:
        return self._cluster.myself.is_voter and has_majority(self._cluster)

    def _may_be_promoted(self, replica: AttachedReplica) -> bool:
        node = self._member(replica)
        if node is None or node.no_failover:
            return False
        return node.health is Health.OK and node.is_connected

    def _is_in_progress(self) -> bool:
        if self._asked_ms is None:
            return False
        is_under_way = self._cluster.manual_failover.is_pausing
        return is_under_way or self._engine.monotonic_ms < self._asked_ms + ANSWER_MS

    def _request_failover(self, replica: AttachedReplica) -> None:
        node = self._member(replica)
        assert node is not None
        self._asked_ms = self._engine.monotonic_ms
        self._service.machine.at(self._asked_ms).send([node], messages.MFSTART)
        self._service.finish()
