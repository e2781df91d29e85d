"""Gossip: the section of a heartbeat that describes other nodes.

Each PING, PONG and MEET describes a tenth of the nodes that its sender knows, and at least three,
chosen at random. All nodes flagged PFAIL are added. Gossip has three purposes:

- Discovery: a node that is known to one member is soon known to all.
- Failure detection: the flags that a voter sends are its failure reports (``health.py``).
- Fewer pings: a node that has just answered another member need not be pinged. Times are sent in
  wall-clock seconds, so this only works between nodes whose clocks agree.

Gossip is accepted only from a member, which keeps separate clusters from merging by accident.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from pyredis.cluster.model import messages
from pyredis.cluster.model.messages import Gossip
from pyredis.cluster.model.nodes import Health, KnownNode
from pyredis.cluster.rules import health, members

if TYPE_CHECKING:
    from pyredis.cluster.model.view import Cluster

WANTED_MIN: Final = 3
FUTURE_MAX_MS: Final = 500  # how far ahead of our clock a reported PONG time may be
_BAD: Final = messages.PFAIL | messages.FAILED
_OK: Final = Health.OK  # module constants are faster to look up than Enum members
_PFAIL: Final = Health.PFAIL


def flags(node: KnownNode) -> int:
    """Return a node's flags as they are encoded in a gossip entry."""
    found = messages.REPLICA if node.is_replica else messages.PRIMARY
    if node.health is not _OK:
        found |= messages.PFAIL if node.health is _PFAIL else messages.FAILED
    if node.no_failover:
        found |= messages.NOFAILOVER
    if node.supports_extensions:
        found |= messages.EXTENSIONS
    return found if node.host else found | messages.NOADDR


def collect(cluster: Cluster, receiver: KnownNode | None) -> tuple[Gossip, ...]:
    """Return the gossip entries for a heartbeat to ``receiver``, which is None if unknown."""
    nodes = list(cluster.nodes.values())
    # With a tenth, each node gets a majority's reports about any other before they expire.
    wanted = max(0, min(max(WANTED_MIN, len(nodes) // 10), len(nodes) - 2))
    chosen = [
        node
        for node in dict.fromkeys(cluster.rng.choices(nodes, k=3 * wanted))
        if node is not cluster.myself
        and node is not receiver
        and node.health is not _PFAIL
        and (node.slots or node.is_connected)
    ]
    return describe(cluster, [node for node in chosen[:wanted] + cluster.pfail_nodes if node.host])


def describe(cluster: Cluster, nodes: list[KnownNode]) -> tuple[Gossip, ...]:
    """Return the gossip entries about ``nodes``."""
    shift_ms = cluster.wall_clock_offset_ms()
    return tuple([_entry(node, shift_ms) for node in nodes])


def _entry(node: KnownNode, shift_ms: int) -> Gossip:
    """Describe a node. On the wire, times are Unix seconds, and 0 stands for none."""
    pending_ms, pong_ms = node.ping_pending_since_ms, node.pong_ms
    fields = (
        node.raw_id,
        0 if pending_ms is None or pending_ms < -shift_ms else (pending_ms + shift_ms) // 1000,
        0 if pong_ms is None or pong_ms < -shift_ms else (pong_ms + shift_ms) // 1000,
        node.host.encode("latin-1"),
        node.port,
        node.bus_port,
        flags(node),
        node.other_port,
    )
    return messages.make_gossip(fields)


def on_gossip(cluster: Cluster, sender: KnownNode, gossip: tuple[Gossip, ...]) -> None:
    """Apply the gossip of a heartbeat (``clusterProcessGossipSection``)."""
    shift_ms, now_ms = cluster.wall_clock_offset_ms(), cluster.now_ms
    for entry in gossip:
        node = cluster.nodes.get(entry.raw_id.decode("latin-1"))
        if node is None:
            _add_node(cluster, entry)
        elif node is cluster.myself:
            continue
        elif entry.flags & _BAD:
            if sender.is_voter:
                health.add_report(cluster, node, sender)
        else:
            # The sender reaches the node again, which withdraws its failure report.
            node.failure_reports.pop(sender.id, None)
            if node.health is not _OK:
                _update_address(cluster, node, entry)
            elif (
                entry.pong_received_s
                and node.ping_pending_since_ms is None
                and not (node.failure_reports and health.count_reports(cluster, node))
            ):
                pong_ms = entry.pong_received_s * 1000 - shift_ms
                # A time in the future comes from a wrong clock, and would suppress our pings.
                if pong_ms <= now_ms + FUTURE_MAX_MS and not node.has_answered_since(pong_ms):
                    node.pong_ms = pong_ms


def _add_node(cluster: Cluster, entry: Gossip) -> None:
    node_id = entry.raw_id.decode("latin-1")
    is_reachable = not entry.flags & (messages.NOADDR | messages.HANDSHAKE)
    if not (messages.is_id(node_id) and messages.is_word(entry.host)):
        return
    if is_reachable and not members.is_forgotten(cluster, node_id):
        node = KnownNode(node_id, entry.host, entry.port, entry.bus_port)
        node.other_port = entry.other_port
        node.is_replica = bool(entry.flags & messages.REPLICA)
        # Then our first PING carries our host name, and the node never lists us without it.
        node.supports_extensions = bool(entry.flags & messages.EXTENSIONS)
        members.add(cluster, node)


def _update_address(cluster: Cluster, node: KnownNode, entry: Gossip) -> None:
    """Adopt the address at which another member reaches a node that we cannot reach."""
    if entry.flags & messages.NOADDR or not messages.is_word(entry.host):
        return
    address = (entry.host, entry.port, entry.other_port, entry.bus_port)
    if address != (node.host, node.port, node.other_port, node.bus_port):
        members.update_address(cluster, node, *address)
