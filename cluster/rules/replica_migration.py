"""Replica migration: a spare replica moves to a primary that has no working replica left.

A primary is *orphaned* if it owns slots and should have replicas, but none is healthy. After five
seconds, a replica of another primary moves to it if

1. the cluster state is ``ok`` and ``cluster-allow-replica-migration`` is set,
2. its own primary keeps at least ``cluster-migration-barrier`` healthy replicas without it,
3. it ranks first: its primary has the most replicas, and among such replicas it has the smallest
   ID. All nodes compute the same ranking, so only one moves, without any agreement.

A primary *should have replicas* if it has had some, or got its slots from a primary that had, as a
promoted replica does. No message carries this flag, so a node that joins later does not know it.

Redis: ``clusterHandleSlaveMigration``. Specification: "Replica migration algorithm".
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from pyredis.base.timers import NEVER
from pyredis.cluster.model.events import ReplicaMigrated, RoleReason
from pyredis.cluster.model.nodes import Health, KnownNode
from pyredis.cluster.rules import roles

if TYPE_CHECKING:
    from pyredis.cluster.model.view import Cluster

DELAY_MS: Final = 5000


def healthy_replicas(cluster: Cluster) -> dict[str, list[KnownNode]]:
    """Return the healthy replicas of each voter, by the voter's ID."""
    found: dict[str, list[KnownNode]] = {node.id: [] for node in cluster.voters()}
    for node in cluster.nodes.values():
        if node.primary is not None and node.health is Health.OK and node.primary.id in found:
            found[node.primary.id].append(node)
    return found


def migrate(cluster: Cluster) -> int:
    """Move to an orphaned primary if this replica's delay is over. Return the next deadline."""
    old = cluster.myself.primary
    if old is None:
        return NEVER
    now_ms, replicas = cluster.now_ms, healthy_replicas(cluster)
    own_rank, orphans = rank(cluster, replicas), []
    for node in cluster.voters():
        is_orphan = node.had_replicas and node.health is Health.OK and not replicas[node.id]
        if not is_orphan or own_rank is None:  # the delay starts only once this node could move
            node.orphaned_ms = None
            continue
        if node.orphaned_ms is None:
            node.orphaned_ms = now_ms
        orphans.append((node.orphaned_ms, node.id))
    if own_rank is None or not orphans:
        return NEVER
    since_ms, orphan_id = min(orphans)
    # The delay lets the replicas of a newly promoted primary find it first.
    # Differs from Redis: each further rank moves five seconds later. In Redis the primary stays
    # orphaned if the first replica may not move, or does not know that it should.
    at_ms = since_ms + (own_rank + 1) * DELAY_MS
    if now_ms < at_ms:
        return at_ms
    cluster.emit(ReplicaMigrated(old.id, orphan_id, own_rank, now_ms - since_ms))
    roles.become_replica(cluster, cluster.nodes[orphan_id], RoleReason.REPLICA_MIGRATION)
    return NEVER


def rank(cluster: Cluster, replicas: dict[str, list[KnownNode]]) -> int | None:
    """Return how many replicas rank before this one for migration; None if it may not move."""
    myself, settings = cluster.myself, cluster.settings
    if not cluster.is_ok or not settings.cluster_allow_replica_migration:
        return None
    count = len(replicas.get(myself.shard.id, ()))
    # The last replica of a primary stays, even with a barrier of 0.
    if count <= max(1, settings.cluster_migration_barrier):
        return None
    mine = (-count, myself.id)
    return sum((-len(nodes), node.id) < mine for nodes in replicas.values() for node in nodes)
