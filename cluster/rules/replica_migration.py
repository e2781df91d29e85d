"""Replica migration: a spare replica moves to a primary that has no working replica left.

A primary is *orphaned* if it owns slots and should have replicas, but all are flagged FAIL. After
five seconds, a replica of another primary moves to it if

1. the cluster state is ``ok`` and ``cluster-allow-replica-migration`` is set,
2. its own primary keeps at least ``cluster-migration-barrier`` healthy replicas without it,
3. its primary has the most replicas, and among such replicas it has the smallest ID. All nodes
   compute the same, so only one moves, without any agreement. Failed primaries are left out.

A primary *should have replicas* (``had_replicas``) if it has some, if it was a replica itself, or
if another primary had some when it got its first slot. No message carries this flag, so the nodes
may disagree on it.

Redis: ``clusterHandleSlaveMigration``. Specification: "Replica migration algorithm".
"""

from typing import Final

from pyredis.cluster.model.events import ReplicaMigrated, RoleReason
from pyredis.cluster.model.nodes import Health, KnownNode
from pyredis.cluster.model.view import Cluster
from pyredis.cluster.rules import roles

DELAY_MS: Final = 5000  # The wait lets the replicas of a new primary find it first.


def migrate(cluster: Cluster) -> None:
    """Move to an orphaned primary if this replica is the one that should."""
    myself, settings = cluster.myself, cluster.settings
    if not cluster.is_ok or not settings.cluster_allow_replica_migration:  # Rule 1
        return
    # Rule 2.
    healthy = [node for node in cluster.replicas(myself.shard) if node.health is Health.OK]
    if len(healthy) <= settings.cluster_migration_barrier:
        return
    working: dict[KnownNode, list[KnownNode]] = {}  # the replicas by primary, without FAIL nodes
    for node in cluster.nodes.values():
        if node.primary is not None and Health.FAIL not in (node.health, node.primary.health):
            working.setdefault(node.primary, []).append(node)
    orphaned_ms = {  # the time at which each primary became orphaned
        node: cluster.orphaned_ms.get(node, cluster.now_ms)
        for node in cluster.voters()
        if node.had_replicas and node.health is not Health.FAIL and node not in working
    }
    if not orphaned_ms or myself.primary not in working:
        return  # As in Redis, the old times stay: a second orphaning may have no delay.
    cluster.orphaned_ms = orphaned_ms
    # Rule 3. The last replica of a primary stays, even with a barrier of 0.
    most = max(len(replicas) for replicas in working.values())
    spare_ids = [node.id for nodes in working.values() if len(nodes) == most for node in nodes]
    orphan = min(orphaned_ms, key=lambda node: orphaned_ms[node])
    waited_ms = cluster.now_ms - orphaned_ms[orphan]
    if most > 1 and myself.id == min(spare_ids) and waited_ms > DELAY_MS:
        cluster.emit(ReplicaMigrated(myself.shard.id, orphan.id, waited_ms))
        roles.become_replica(cluster, orphan, RoleReason.REPLICA_MIGRATION)
