"""Joining and leaving.

A cluster has no list of members that anybody keeps. Who is known to its nodes is in it.

    CLUSTER MEET --> a link to that address --> MEET --> it trusts us, and shakes hands in turn
                                                     --> PONG tells us its id: a member

All others then hear of the new node by gossip. For the same reason a node cannot just be deleted:
the next gossip would bring it back. So CLUSTER FORGET also bans its id for a minute, and asks the
others to do the same; in that time all have forgotten it.

The address of a node is the one that it announces, or that its link comes from. It may change at
any time. If somebody else answers at an address, the node that we looked for has none, until it
announces one. One that announces a host name is looked for under that name, too.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from cluster.actions import DropData, Follow, Lead
from cluster.nodes import Handshake, Node
from cluster.redirects import data_address

if TYPE_CHECKING:
    from cluster.messages import Profile
    from cluster.view import Cluster

BAN_MS: Final = 60_000
HANDSHAKE_MIN_MS: Final = 1000
BUS_PORT_OFFSET: Final = 10_000  # from the port for clients, unless it is announced


def add(cluster: Cluster, node: Node) -> None:
    """Know of a member."""
    cluster.nodes[node.id] = node
    cluster.news[node] = 2 * len(cluster.nodes).bit_length()  # mentioned so often, it reaches all
    cluster.next_random_ping_ms = 0
    cluster.agenda.add(node)
    cluster.changed()


def remove(cluster: Cluster, node: Node) -> None:
    """Know nothing of a member any more."""
    cluster.assign(node.slots, None)
    for moves in (cluster.migrating, cluster.importing):
        ended = [slot for slot, other in moves.items() if other is node]
        for slot in ended:
            del moves[slot]
        if ended:
            cluster.reroute()
    for link in (node.link, node.inbound):
        if link is not None:
            cluster.bus.close(link)
    for other in cluster.nodes.values():
        other.reports.pop(node.id, None)
        if other.primary is node:
            other.primary = None
    del cluster.nodes[node.id]
    for nodes in (cluster.suspects, cluster.failed):
        if node in nodes:
            nodes.remove(node)
    cluster.news.pop(node, None)
    cluster.gossip_queue.clear()
    cluster.agenda.remove(node)
    cluster.changed()


def move(
    cluster: Cluster, node: Node, host: str, port: int, other_port: int, bus_port: int
) -> None:
    """Know that a member has another address than before."""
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
    cluster.agenda.put(0, node)
    cluster.changed()
    if node is cluster.myself.primary:
        cluster.actions.append(Follow(*data_address(cluster, node)))


# Handshakes


def shake_hands(
    cluster: Cluster, host: str, port: int, bus_port: int, is_invited: bool = False
) -> None:
    """Find out who is at an address. Does nothing if we are about to."""
    for other in cluster.handshakes.values():
        if (other.host, other.port, other.bus_port) == (host, port, bus_port):
            other.is_invited |= is_invited
            return
    end_ms = cluster.now_ms + max(HANDSHAKE_MIN_MS, cluster.node_timeout_ms)
    handshake = Handshake(cluster.new_id(), host, port, bus_port, end_ms, is_invited)
    cluster.handshakes[handshake.id] = handshake
    cluster.agenda.add(handshake)


def end_handshake(cluster: Cluster, handshake: Handshake) -> None:
    """It has led to somebody, or to nobody."""
    if handshake.link is not None:
        cluster.bus.close(handshake.link)
    del cluster.handshakes[handshake.id]
    cluster.agenda.remove(handshake)


def identify(cluster: Cluster, handshake: Handshake, profile: Profile) -> Node | None:
    """Somebody has told who he is; returns the new member, None if he is known already."""
    link, host = handshake.link, handshake.host
    address = (profile.host or host, profile.port, profile.other_port, profile.bus_port)
    known = cluster.nodes.get(profile.node_id)
    if known is not None:
        end_handshake(cluster, handshake)
        if known is not cluster.myself and not known.is_connected:
            move(cluster, known, *address)
        return None
    assert link is not None
    node = Node(profile.node_id, address[0], profile.port, profile.bus_port)
    node.other_port = profile.other_port
    node.link, link.contact, handshake.link = link, node, None
    end_handshake(cluster, handshake)
    cluster.forgotten.pop(node.id, None)
    add(cluster, node)
    cluster.save(is_urgent=True)  # nobody would say MEET again after a crash
    return node


# Forgetting


def is_forgotten(cluster: Cluster, node_id: str) -> bool:
    """Whether that id may not come back yet."""
    until_ms = cluster.forgotten.get(node_id)
    if until_ms is None:
        return False
    if cluster.now_ms < until_ms:
        return True
    del cluster.forgotten[node_id]
    return False


def forget(cluster: Cluster, node: Node) -> None:
    """Strike out a member, and keep it out until all have done so."""
    cluster.forgotten[node.id] = cluster.now_ms + BAN_MS
    remove(cluster, node)


def hear_ban(cluster: Cluster, node_id: str, ban_ms: int) -> None:
    """Somebody has forgotten a node, and tells us to do the same."""
    node = cluster.nodes.get(node_id)
    if node is not None and node in (cluster.myself, cluster.myself.primary):
        return
    if not is_forgotten(cluster, node_id):
        cluster.forgotten[node_id] = cluster.now_ms + ban_ms
    if node is not None:
        remove(cluster, node)


def reset(cluster: Cluster, is_hard: bool) -> None:
    """Leave the cluster: know nobody, have no slots. With ``is_hard`` be somebody new as well."""
    myself = cluster.myself
    if myself.is_replica:
        myself.is_replica, myself.primary = False, None
        cluster.actions += [Lead(), DropData()]
    for handshake in list(cluster.handshakes.values()):
        end_handshake(cluster, handshake)
    for node in list(cluster.nodes.values()):
        if node is not myself:
            remove(cluster, node)
    cluster.assign(myself.slots, None)
    cluster.lost = cluster.unconfirmed = 0
    cluster.forgotten.clear()
    myself.had_replicas = False
    if is_hard:
        del cluster.nodes[myself.id]
        myself.rename(cluster.new_id())
        cluster.nodes[myself.id] = myself
        myself.config_epoch = cluster.epoch = cluster.vote_epoch = 0
        cluster.log("notice", f"Node hard reset, now I'm {myself.id}")
    myself.shard_id = cluster.new_id()
    cluster.save(is_urgent=True)
    cluster.reroute()
