"""Membership: how nodes join and leave the cluster.

There is no central member list. A node is a member if the other nodes know it.

CLUSTER MEET starts a *handshake*: this node connects to an address and sends MEET. The PONG in
reply carries the peer's ID, which makes the peer a member. The peer starts a handshake in return,
and the other nodes learn of it by gossip.

Gossip would also bring a removed node back. So CLUSTER FORGET bans the node's ID for a minute, and
asks the other nodes to do the same.

A node's address is the one that it announces, or else the one that its link comes from. It may
change at any time. If a different node answers there, the expected node has no address (NOADDR)
until it announces one.

Specification: "Node handshake" and "Removing nodes from a cluster".
"""

import struct
from typing import Final

from pyredis.cluster.model import messages
from pyredis.cluster.model.actions import DropData, ReplicateFrom, StopReplicating
from pyredis.cluster.model.bus import Link
from pyredis.cluster.model.events import RoleChanged, RoleReason
from pyredis.cluster.model.messages import Header, Message, PingExtension
from pyredis.cluster.model.nodes import Handshake, KnownNode, Peer
from pyredis.cluster.model.slots import ALL
from pyredis.cluster.model.view import Cluster
from pyredis.cluster.rules import epochs

HANDSHAKE_MIN_MS: Final = 1000
BAN: Final = struct.Struct(">40sQ")  # a forgotten node's ID, and the seconds left of its ban


def add(cluster: Cluster, node: KnownNode) -> None:
    """Add a node to the view. The next cron connects to it."""
    cluster.nodes[node.id] = node
    cluster.changed()


def remove(cluster: Cluster, node: KnownNode) -> None:
    """Remove a node with its slots, links and failure reports (``clusterDelNode``)."""
    cluster.assign(node.slots, None)
    for moves in (cluster.migrating, cluster.importing):  # Each maps a slot to the other node.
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
    cluster.changed()


def update_address(
    cluster: Cluster, node: KnownNode, host: str, port: int, other_port: int, bus_port: int
) -> None:
    """Update a node's address, and reconnect the bus link and replication if necessary."""
    old = node.host, node.port, node.other_port, node.bus_port
    if old == (host, port, other_port, bus_port):
        return
    if node.link is not None and (host, bus_port) != (node.host, node.bus_port):
        cluster.bus.close(node.link)
    node.host = host
    node.port = port
    node.other_port = other_port
    node.bus_port = bus_port
    cluster.changed()
    if node is cluster.myself.primary:
        cluster.actions.append(ReplicateFrom(*cluster.data_address(node)))


def on_ping(cluster: Cluster, link: Link, sender: KnownNode | None, message: Message) -> None:
    """Learn addresses from a PING or MEET on an inbound link, and accept a MEET."""
    header, myself = message.header, cluster.myself
    # A node learns its own address from the links that others open to it.
    if link.local_host and (message.type == messages.MEET or _has_moved(cluster, link)):
        myself.host = cluster.settings.cluster_announce_ip or link.local_host
    host = header.host or link.host  # An announced address overrides that of the connection.
    if sender is not None:
        update_address(cluster, sender, host, header.port, header.other_port, header.bus_port)
    elif message.type == messages.MEET and header.node_id != myself.id:
        start_handshake(cluster, host, header.port, header.bus_port)


def _has_moved(cluster: Cluster, link: Link) -> bool:
    """Return whether ``link`` reaches us at a new address, and no link uses the one we know."""
    own_host = cluster.myself.host
    if link.local_host == own_host:
        return False
    return not own_host or all(link.local_host != own_host for link in cluster.bus.links.values())


def on_wrong_id(cluster: Cluster, link: Link, peer: Peer) -> None:
    """Drop the address of ``peer``, at which another node has answered (NOADDR)."""
    cluster.log("debug", f"The node at {peer.host}:{peer.port} is no longer {peer.id}")
    peer.host = ""
    peer.port = 0
    peer.bus_port = 0
    cluster.drop_link(link)
    cluster.changed()


def apply_ping_extensions(
    cluster: Cluster, sender: KnownNode, before: tuple[PingExtension, ...]
) -> None:
    """Apply a node's new ping extensions (``heartbeats.py``). ``before`` are its previous ones."""
    texts = {
        extension.type: extension.text
        for extension in sender.ping_extensions
        if messages.is_word(extension.text)
    }
    # A restarted node sends no extensions until it knows that we support them, so we keep its
    # names. Only for Redis 7.0, which sends no shard ID, does their absence mean "no host name".
    has_sent_shard_id = any(extension.type == messages.SHARD_ID for extension in before)
    if sender.ping_extensions or not has_sent_shard_id:
        sender.hostname = texts.get(messages.HOSTNAME, "")
        sender.human_name = texts.get(messages.HUMAN_NAME, "")
    sender.shard_id = texts.get(messages.SHARD_ID, sender.shard_id)
    if sender is cluster.myself.primary:  # A replica has the shard ID of its primary.
        cluster.myself.shard_id = sender.shard_id or cluster.myself.shard_id
    for extension in sender.ping_extensions:
        if messages.is_internal_secret(extension):
            # All nodes adopt the smallest secret, and so end up with the same one.
            cluster.internal_secret = min(cluster.internal_secret, extension.data)
        elif extension.type == messages.FORGOTTEN and len(extension.data) == BAN.size:
            raw_id, left_s = BAN.unpack(extension.data)
            on_ban(cluster, raw_id.decode("latin-1"), 1000 * left_s)
    cluster.changed()


# Handshakes


def start_handshake(
    cluster: Cluster, host: str, port: int, bus_port: int, *, sends_meet: bool = False
) -> None:
    """Start a handshake with an address, unless one is in progress (``clusterStartHandshake``).

    With ``sends_meet`` it sends MEET instead of PING, so that the peer adds this node too.
    """
    for other in cluster.handshakes.values():
        if (other.host, other.port, other.bus_port) == (host, port, bus_port):
            other.sends_meet = other.sends_meet or sends_meet
            return
    end_ms = cluster.now_ms + max(HANDSHAKE_MIN_MS, cluster.node_timeout_ms)
    handshake = Handshake(cluster.new_id(), host, port, bus_port, end_ms, sends_meet=sends_meet)
    cluster.handshakes[handshake.id] = handshake


def advance_handshakes(cluster: Cluster) -> None:
    """Connect to the addresses of the handshakes, and discard those that have expired."""
    for handshake in list(cluster.handshakes.values()):
        if cluster.now_ms > handshake.end_ms:
            end_handshake(cluster, handshake)
        elif handshake.link is None:
            cluster.connect(handshake)


def end_handshake(cluster: Cluster, handshake: Handshake) -> None:
    """Discard a completed or expired handshake, and close its link if it still has one."""
    if handshake.link is not None:
        cluster.bus.close(handshake.link)
    del cluster.handshakes[handshake.id]


def complete_handshake(cluster: Cluster, handshake: Handshake, header: Header) -> KnownNode | None:
    """Complete a handshake. Return the new node, or None if its ID is already known."""
    host = header.host or handshake.host
    known = cluster.nodes.get(header.node_id)
    if known is not None:
        end_handshake(cluster, handshake)
        if known is not cluster.myself and not known.is_connected:
            update_address(cluster, known, host, header.port, header.other_port, header.bus_port)
        return None
    assert handshake.link is not None
    node = KnownNode(header.node_id, host, header.port, header.bus_port)
    node.other_port = header.other_port
    node.link = handshake.link  # The new member takes over the handshake's link.
    node.link.peer = node
    handshake.link = None
    end_handshake(cluster, handshake)
    cluster.forgotten.pop(node.id, None)
    add(cluster, node)
    cluster.save(is_urgent=True)  # After a crash, nobody would repeat the MEET.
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


def ban(cluster: Cluster, node_id: str) -> None:
    """Ban an ID for a while, so that gossip does not add it again."""
    cluster.forgotten[node_id] = cluster.now_ms + ban_ms(cluster)


def forget(cluster: Cluster, node: KnownNode) -> None:
    """Remove a node, and ban its ID."""
    ban(cluster, node.id)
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
    myself.is_replica = False
    myself.primary = myself.former_primary = None
    myself.shard_id = cluster.new_id()
    cluster.end_transit(ALL)
    cluster.role_changed(StopReplicating())
    cluster.actions.append(DropData())
    cluster.emit(RoleChanged(None, RoleReason.COMMAND))


def reset(cluster: Cluster, *, is_hard: bool) -> None:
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
    cluster.end_transit(ALL)
    cluster.manual_failover.end(cluster)
    cluster.forgotten.clear()
    myself.had_replicas = False
    if is_hard:
        del cluster.nodes[myself.id]
        myself.rename(cluster.new_id())
        cluster.nodes[myself.id] = myself
        epochs.reset(cluster)
        cluster.log("notice", f"Node hard reset, now I'm {myself.id}")
    myself.shard_id = cluster.new_id()
    cluster.internal_secret = cluster.new_secret(myself.shard_id)  # We may join another cluster.
    cluster.save(is_urgent=True)
    cluster.routing_changed()
