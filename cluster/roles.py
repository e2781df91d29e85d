"""Who is a primary, and who follows whom.

A shard is a primary with its replicas. There are no replicas of replicas: whoever follows a node
that becomes a replica itself moves on to the node at the top.

Everything that a change of our own role causes is here: the server gets its orders, open slots
are closed, clients that wait are looked at. Elections and handovers end by themselves when the role
that they were about is no longer ours.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from cluster.actions import DropKeys, Follow, Lead, Switched
from cluster.nodes import LONG_AGO, Node
from cluster.redirects import client_port, data_address
from cluster.slots import of

if TYPE_CHECKING:
    from cluster.messages import Profile
    from cluster.view import Cluster


def follow(cluster: Cluster, primary: Node) -> None:
    """Become a replica of that primary, or of another than before."""
    myself = cluster.myself
    assert primary is not myself
    cluster.assign(myself.slots, None)
    cluster.migrating.clear()
    cluster.importing.clear()
    cluster.lost = cluster.unconfirmed = 0
    myself.is_replica = True
    set_primary_of(cluster, myself, primary)
    cluster.reroute()
    cluster.actions.append(Follow(*data_address(cluster, primary)))


def lead(cluster: Cluster, slots: int, config_epoch: int) -> None:
    """Become a primary, with these slots."""
    myself = cluster.myself
    set_primary_of(cluster, myself, None)
    myself.config_epoch = config_epoch
    cluster.save(is_urgent=True)
    cluster.reroute()
    cluster.actions.append(Lead())
    cluster.assign(slots, myself)


def drop_lost_keys(cluster: Cluster) -> None:
    """After a promotion, delete the keys of lost slots that the old primary has not deleted."""
    if stale := cluster.lost & ~cluster.myself.slots & ~of(cluster.importing):
        cluster.actions.append(DropKeys(stale))
    cluster.lost = 0


def tell_switch(cluster: Cluster, old: Node, new: Node) -> None:
    """Have clients told that a replica has the slots of its primary now."""
    is_tls = cluster.settings.tls_cluster
    places = [(node.host, client_port(cluster, node, is_tls)) for node in (old, new)]
    cluster.actions.append(Switched(old.shard_id or old.id, *places[0], *places[1]))


def set_primary_of(cluster: Cluster, node: Node, primary: Node | None) -> None:
    """Have a node as a replica of another, or as a primary if that is None."""
    if node.is_replica == (primary is not None) and node.primary is primary:
        return
    node.is_replica = primary is not None
    node.primary = primary
    node.orphaned_ms = None
    if primary is not None:
        primary.had_replicas = True
        node.shard_id = primary.shard_id or node.shard_id
        node.offset, node.offset_ms = 0, LONG_AGO  # that was the offset of other data
    cluster.changed()


def hear(cluster: Cluster, node: Node, profile: Profile) -> bool:
    """A node reports its role; returns whether we believe it.

    Whoever has slots is no replica. It becomes one when somebody else claims them, or when it has
    given them up, and both are told by other messages. So this one may have been overtaken by a
    later one on the other link. We ask again, and believe it if it is still so after half a node
    timeout.
    """
    if not profile.primary_id:
        node.doubted_ms = None
        set_primary_of(cluster, node, None)
        return True
    if node.claimed:
        if node.doubted_ms is None:
            node.doubted_ms = cluster.now_ms
        if cluster.now_ms - node.doubted_ms < cluster.node_timeout_ms // 2:
            return False
    node.doubted_ms = None
    cluster.assign(node.slots, None)
    primary = cluster.nodes.get(profile.primary_id)
    if primary is not None and primary is not node:
        set_primary_of(cluster, node, primary)
    elif not node.is_replica or node.primary is not None:
        node.is_replica, node.primary = True, None
        cluster.changed()
    _follow_no_replica(cluster)
    return True


def _follow_no_replica(cluster: Cluster) -> None:
    primary = cluster.myself.primary
    if primary is not None and primary.primary not in (None, cluster.myself):
        assert primary.primary is not None
        follow(cluster, primary.primary)
