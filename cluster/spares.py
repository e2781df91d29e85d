"""Spare replicas move to shards that have none left.

A primary is an orphan when it has slots, should have replicas, and no living one is left. After
five seconds a replica from elsewhere becomes its own, if

1. the cluster is well, and ``cluster-allow-replica-migration`` holds,
2. its present primary keeps ``cluster-migration-barrier`` living replicas without it,
3. it is the first of all such replicas: of a primary with the most, and then with the smallest id.
   So one node moves, and all know which.

*Should have replicas* means that it has had some, or has its slots from a primary that had:
somebody who was just promoted counts. No message says this, so a node that joins later does not
know it. In Redis the orphan stays alone for ever if such a node is the first, or one that may not
move. Here the second moves after five seconds more, and so on.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from cluster import roles
from cluster.nodes import Health, Node
from pyredis.pace import NEVER

if TYPE_CHECKING:
    from cluster.view import Cluster

DELAY_MS: Final = 5000


def living_replicas(cluster: Cluster) -> dict[str, list[Node]]:
    """By the ids of their primaries."""
    found: dict[str, list[Node]] = {node.id: [] for node in cluster.voters()}
    for node in cluster.nodes.values():
        if node.primary is not None and node.health is Health.OK and node.primary.id in found:
            found[node.primary.id].append(node)
    return found


def migrate(cluster: Cluster) -> int:
    """Look for orphans, and help one if it is on us; returns when to look again."""
    if cluster.myself.primary is None:
        return NEVER
    now_ms, living = cluster.now_ms, living_replicas(cluster)
    place, orphans = rank(cluster, living), []
    for node in cluster.voters():
        is_orphan = node.had_replicas and node.health is Health.OK and not living[node.id]
        if not is_orphan or place is None:  # all begin to wait together, when they could help
            node.orphaned_ms = None
            continue
        if node.orphaned_ms is None:
            node.orphaned_ms = now_ms
        orphans.append((node.orphaned_ms + (place + 1) * DELAY_MS, node.id))
    at_ms, orphan_id = min(orphans, default=(NEVER, ""))
    if now_ms < at_ms:
        return at_ms
    cluster.log("warning", f"Migrating to orphaned master {orphan_id}")
    roles.follow(cluster, cluster.nodes[orphan_id])
    return NEVER


def rank(cluster: Cluster, living: dict[str, list[Node]]) -> int | None:
    """How many replicas are to help before us; None if we may not move."""
    myself, settings = cluster.myself, cluster.settings
    if not cluster.is_ok or not settings.cluster_allow_replica_migration:
        return None
    count = len(living.get(myself.shard.id, ()))
    if count <= max(1, settings.cluster_migration_barrier):
        return None
    mine = (-count, myself.id)
    return sum((-len(nodes), node.id) < mine for nodes in living.values() for node in nodes)
