"""Replica migration: a spare replica moves to a primary that has no working replica left.

A primary is *orphaned* if it owns slots and should have replicas, but all are flagged FAIL. After
five seconds, a replica of another primary moves to it if

1. the cluster state is ``ok`` and ``cluster-allow-replica-migration`` is set,
2. its own primary keeps at least ``cluster-migration-barrier`` healthy replicas without it,
3. its primary has the most replicas, and among such replicas it has the smallest ID. All nodes
   compute the same, so only one moves, without any agreement.

A primary *should have replicas* if it has some, or got its first slot while another primary had. No
message carries this flag, so the nodes may disagree on it.

Redis: ``clusterHandleSlaveMigration``. Specification: "Replica migration algorithm".
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from pyredis.cluster.model.events import ReplicaMigrated, RoleReason
from pyredis.cluster.model.nodes import Health, KnownNode
from pyredis.cluster.rules import roles

if TYPE_CHECKING:
    from pyredis.cluster.model.view import Cluster

DELAY_MS: Final = 5000  # lets the replicas of a newly promoted primary find it first


def migrate(cluster: Cluster) -> None:
    """Move to an orphaned primary if this replica is the one that should."""
    myself, settings = cluster.myself, cluster.settings
    healthy = sum(node.health is Health.OK for node in cluster.replicas(myself.shard))
    # Rule 2. The last replica of a primary stays, even with a barrier of 0.
    is_spare = healthy > max(1, settings.cluster_migration_barrier)
    if not (cluster.is_ok and settings.cluster_allow_replica_migration and is_spare):
        return
    working: dict[KnownNode, list[KnownNode]] = {}
    for node in cluster.nodes.values():
        if node.primary is not None and node.health is not Health.FAIL:
            working.setdefault(node.primary, []).append(node)
    since = cluster.orphaned_ms = {
        node: cluster.orphaned_ms.get(node, cluster.now_ms)
        for node in cluster.voters()
        if node.had_replicas and node.health is not Health.FAIL and node not in working
    }
    if not since:
        return
    _, first_id = min((-len(nodes), node.id) for nodes in working.values() for node in nodes)
    orphan = min(since, key=since.__getitem__)
    if first_id == myself.id and (waited_ms := cluster.now_ms - since[orphan]) > DELAY_MS:
        cluster.emit(ReplicaMigrated(myself.shard.id, orphan.id, waited_ms))
        cluster.orphaned_ms.clear()
        roles.become_replica(cluster, orphan, RoleReason.REPLICA_MIGRATION)
