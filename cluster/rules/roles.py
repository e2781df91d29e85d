"""Role changes: which nodes are primaries, and which primary each replica follows.

A shard is a primary with its replicas. There are no replicas of replicas: if a node's primary
becomes a replica, the node follows that replica's primary instead.

The effects of a change of our own role are all here: replication is reconfigured, open slots are
closed, and blocked clients are rechecked. Elections and manual failovers notice the change and end
by themselves.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pyredis.cluster.model.actions import DropKeys, ReplicateFrom, StopReplicating, Switched
from pyredis.cluster.model.events import RoleChanged, RoleReason
from pyredis.cluster.model.nodes import KnownNode
from pyredis.cluster.model.slots import of
from pyredis.cluster.rules import epochs
from pyredis.cluster.rules.redirects import client_port, data_address

if TYPE_CHECKING:
    from pyredis.cluster.model.messages import Header
    from pyredis.cluster.model.view import Cluster


def become_replica(
    cluster: Cluster, primary: KnownNode, reason: RoleReason = RoleReason.COMMAND
) -> None:
    """Make this node a replica of ``primary``, dropping its slots (``clusterSetMaster``)."""
    myself = cluster.myself
    assert primary is not myself
    cluster.assign(myself.slots, None)
    cluster.migrating.clear()
    cluster.importing.clear()
    cluster.lost_slots = cluster.transit_slots = cluster.unconfirmed_slots = 0
    myself.is_replica = True
    set_primary_of(cluster, myself, primary)
    cluster.routing_changed()
    cluster.actions.append(ReplicateFrom(*data_address(cluster, primary)))
    cluster.emit(RoleChanged(primary.id, reason))


def become_primary(
    cluster: Cluster, slots: int, config_epoch: int, reason: RoleReason = RoleReason.COMMAND
) -> None:
    """Make this node a primary that claims ``slots`` with ``config_epoch``."""
    myself = cluster.myself
    set_primary_of(cluster, myself, None)
    epochs.set_own_config_epoch(cluster, config_epoch)
    cluster.routing_changed()
    cluster.actions.append(StopReplicating())
    cluster.assign(slots, myself)
    cluster.emit(RoleChanged(None, reason))


def drop_lost_keys(cluster: Cluster) -> None:
    """After a promotion, delete the keys of other nodes' slots that the old primary has left."""
    doubtful = cluster.lost_slots | cluster.transit_slots
    if stale := doubtful & ~cluster.myself.slots & ~of(cluster.importing):
        cluster.actions.append(DropKeys(stale))
    cluster.lost_slots = cluster.transit_slots = 0


def notify_switch(cluster: Cluster, old: KnownNode, new: KnownNode) -> None:
    """Notify clients that the replica ``new`` has replaced the primary ``old``."""
    is_tls = cluster.settings.tls_cluster
    addresses = [(node.host, client_port(cluster, node, is_tls)) for node in (old, new)]
    cluster.actions.append(Switched(old.shard_id or old.id, *addresses[0], *addresses[1]))


def set_primary_of(cluster: Cluster, node: KnownNode, primary: KnownNode | None) -> None:
    """Record ``node`` as a replica of ``primary``, or as a primary if that is None."""
    if node.is_replica == (primary is not None) and node.primary is primary:
        return
    node.is_replica = primary is not None
    node.primary = primary
    node.orphaned_ms = None
    if primary is not None:
        primary.had_replicas = True
        node.shard_id = primary.shard_id or node.shard_id
        node.offset, node.offset_ms = 0, None  # it referred to another primary's stream
    cluster.changed()


def apply_role(cluster: Cluster, node: KnownNode, header: Header) -> bool:
    """Apply the role in a node's message header. Return False if the header is ignored."""
    if not header.is_replica:
        node.demotion_seen_ms = None
        set_primary_of(cluster, node, None)
        return True
    # Differs from Redis: a slot owner does not become a replica on its word alone. It must first
    # lose or release its slots, which other messages report. Two nodes have two links, so this
    # header may predate its promotion. Ping it again, and believe it after half a node timeout.
    if node.claimed:
        if node.demotion_seen_ms is None:
            node.demotion_seen_ms = cluster.now_ms
        if cluster.now_ms - node.demotion_seen_ms < cluster.node_timeout_ms // 2:
            return False
    node.demotion_seen_ms = None
    cluster.assign(node.slots, None)
    primary = cluster.nodes.get(header.primary_id)
    if primary is not None and primary is not node:
        set_primary_of(cluster, node, primary)
    elif not node.is_replica or node.primary is not None:
        node.is_replica, node.primary = True, None
        cluster.changed()
    _avoid_chained_replication(cluster)
    return True


def _avoid_chained_replication(cluster: Cluster) -> None:
    """If our primary has become a replica of a third node, follow that node instead."""
    primary = cluster.myself.primary
    if primary is not None and primary.primary not in (None, cluster.myself):
        assert primary.primary is not None
        become_replica(cluster, primary.primary, RoleReason.PRIMARY_DEMOTED)
