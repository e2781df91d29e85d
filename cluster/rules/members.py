"""Membership: how nodes join and leave the cluster.

There is no central member list. A node is a member if the other nodes know it.

    CLUSTER MEET --> connect to the address --> MEET --> the peer starts a handshake of its own
                                                     --> its PONG carries its ID: it is a member

The other nodes then learn of the new one by gossip. For the same reason, a deleted node would come
back with the next gossip. So CLUSTER FORGET also bans its ID for a minute, and asks the other nodes
to do the same.

A node's address is the one that it announces, or else the one that its link comes from. It may
change at any time. If a different node answers there, the expected node has no address (NOADDR)
until it announces one. A node that announces a host name is also looked up by that name.

Specification: "Node handshake" and "Removing nodes from a cluster".
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from pyredis.cluster.model.actions import DropData, ReplicateFrom, StopReplicating
from pyredis.cluster.model.events import RoleChanged, RoleReason
from pyredis.cluster.model.nodes import Handshake, KnownNode
from pyredis.cluster.rules import epochs
from pyredis.cluster.rules.redirects import data_address

if TYPE_CHECKING:
    from pyredis.cluster.model.messages import Header
    from pyredis.cluster.model.view import Cluster

HANDSHAKE_MIN_MS: Final = 1000


def add(cluster: Cluster, node: KnownNode) -> None:
    """Add a node to the view, connect to it, and give it priority in gossip."""
    cluster.nodes[node.id] = node
    cluster.new_members[node] = 2 * len(cluster.nodes).bit_length()  # gossip needs O(log n) rounds
    cluster.next_random_ping_ms = cluster.now_ms
    cluster.timers.add(node)
    cluster.changed()


def remove(cluster: Cluster, node: KnownNode) -> None:
    """Remove a node with its slots, links and failure reports (``clusterDelNode``)."""
    cluster.assign(node.slots, None)
    for moves in (cluster.migrating, cluster.importing):
        ended = [slot for slot, other in moves.items() if other is node]
        for slot in ended:
            del moves[slot]
        if ended:
            cluster.routing_changed()
    for link in (node.link, node.inbound):
        if link is not None:
            cluster.bus.close(link)
    for other in cluster.nodes.values():
        other.failure_reports.pop(node.id, None)
        if other.primary is node:
            other.primary = None
    del cluster.nodes[node.id]
    for nodes in (cluster.pfail_nodes, cluster.fail_nodes):
        if node in nodes:
            nodes.remove(node)
    cluster.new_members.pop(node, None)
    cluster.gossip_queue.clear()
    cluster.timers.remove(node)
    cluster.changed()


def update_address(
    cluster: Cluster, node: KnownNode, host: str, port: int, other_port: int, bus_port: int
) -> None:
    """Update a node's address, and reconnect the bus link and replication if necessary."""
    if (host, port, other_port, bus_port) == (
        node.host,
        node.port,
        node.other_port,
        node.bus_port,
    ):
        return
    if node.link is not None and (host, bus_port) != (node.host, node.bus_port):
        cluster.bus.close(node.link)
    node.host, node.port, node.other_port, node.bus_port = host, port, other_port, bus_port
    cluster.schedule_rules_for(node)
    cluster.changed()
    if node is cluster.myself.primary:
        cluster.actions.append(ReplicateFrom(*data_address(cluster, node)))


# Handshakes


def start_handshake(
    cluster: Cluster, host: str, port: int, bus_port: int, sends_meet: bool = False
) -> None:
    """Start a handshake with an address, unless one is in progress (``clusterStartHandshake``).

    With ``sends_meet`` it sends MEET instead of PING, so that the peer adds this node too.
    """
    for other in cluster.handshakes.values():
        if (other.host, other.port, other.bus_port) == (host, port, bus_port):
            other.sends_meet |= sends_meet
            return
    end_ms = cluster.now_ms + max(HANDSHAKE_MIN_MS, cluster.node_timeout_ms)
    handshake = Handshake(cluster.new_id(), host, port, bus_port, end_ms, sends_meet)
    cluster.handshakes[handshake.id] = handshake
    cluster.timers.add(handshake)


def end_handshake(cluster: Cluster, handshake: Handshake) -> None:
    """Discard a completed or expired handshake, and close its link if it still has one."""
    if handshake.link is not None:
        cluster.bus.close(handshake.link)
    del cluster.handshakes[handshake.id]
    cluster.timers.remove(handshake)


def complete_handshake(cluster: Cluster, handshake: Handshake, header: Header) -> KnownNode | None:
    """Complete a handshake. Return the new node, or None if its ID is already known."""
    link, host = handshake.link, handshake.host
    address = (header.host or host, header.port, header.other_port, header.bus_port)
    known = cluster.nodes.get(header.node_id)
    if known is not None:
        end_handshake(cluster, handshake)
        if known is not cluster.myself and not known.is_connected:
            update_address(cluster, known, *address)
        return None
    assert link is not None
    node = KnownNode(header.node_id, address[0], header.port, header.bus_port)
    node.other_port = header.other_port
    node.link, link.peer, handshake.link = link, node, None
    end_handshake(cluster, handshake)
    cluster.forgotten.pop(node.id, None)
    add(cluster, node)
    cluster.save(is_urgent=True)  # the MEET would not be repeated after a crash
    return node


# Forgetting


def is_forgotten(cluster: Cluster, node_id: str) -> bool:
    """Return whether a node ID is still banned by CLUSTER FORGET (``clusterBlacklistExists``)."""
    until_ms = cluster.forgotten.get(node_id)
    if until_ms is None:
        return False
    if cluster.now_ms < until_ms:
        return True
    del cluster.forgotten[node_id]
    return False


def ban_ms(cluster: Cluster) -> int:
    """Return for how long a forgotten node is banned: ``cluster-blacklist-ttl``."""
    return 1000 * cluster.settings.cluster_blacklist_ttl


def forget(cluster: Cluster, node: KnownNode) -> None:
    """Remove a node, and ban its ID for a while so that gossip does not add it again."""
    cluster.forgotten[node.id] = cluster.now_ms + ban_ms(cluster)
    remove(cluster, node)


def on_ban(cluster: Cluster, node_id: str, left_ms: int) -> None:
    """Apply another node's CLUSTER FORGET, unless it names this node or its primary."""
    node = cluster.nodes.get(node_id)
    if node is not None and node in (cluster.myself, cluster.myself.primary):
        return
    if not is_forgotten(cluster, node_id):
        cluster.forgotten[node_id] = cluster.now_ms + min(left_ms, ban_ms(cluster))
    if node is not None:
        remove(cluster, node)


def leave_shard(cluster: Cluster) -> None:
    """Turn this replica into an empty primary with a shard of its own."""
    myself = cluster.myself
    myself.is_replica, myself.primary = False, None
    myself.shard_id = cluster.new_id()
    cluster.lost_slots = cluster.transit_slots = 0
    cluster.actions += [StopReplicating(), DropData()]
    cluster.emit(RoleChanged(None, RoleReason.COMMAND))
    cluster.changed(is_urgent=True)
    cluster.routing_changed()


def reset(cluster: Cluster, is_hard: bool) -> None:
    """Forget all other nodes and drop all slots: CLUSTER RESET (``clusterReset``).

    A replica becomes an empty primary. ``is_hard`` also takes a new node ID and zeroes the epochs.
    """
    myself = cluster.myself
    if myself.is_replica:
        leave_shard(cluster)
    for handshake in list(cluster.handshakes.values()):
        end_handshake(cluster, handshake)
    for node in list(cluster.nodes.values()):
        if node is not myself:
            remove(cluster, node)
    cluster.assign(myself.slots, None)
    cluster.lost_slots = cluster.transit_slots = cluster.unconfirmed_slots = 0
    cluster.forgotten.clear()
    myself.had_replicas = False
    if is_hard:
        del cluster.nodes[myself.id]
        myself.rename(cluster.new_id())
        cluster.nodes[myself.id] = myself
        epochs.reset(cluster)
        cluster.log("notice", f"Node hard reset, now I'm {myself.id}")
    myself.shard_id = cluster.new_id()
    cluster.save(is_urgent=True)
    cluster.routing_changed()
