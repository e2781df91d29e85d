"""Gossip: the section of a heartbeat that describes other nodes.

Each PING, PONG and MEET describes a tenth of the nodes that its sender knows, and at least three,
chosen at random. All nodes flagged PFAIL are added. Gossip has three purposes:

- Discovery: a node that is known to one member is soon known to all.
- Failure detection: the flags sent by a primary are its failure reports (``health.py``).
- Fewer pings: a node that has just answered another member need not be pinged. Times are sent in
  wall-clock seconds, so this only works between nodes whose clocks agree.

Gossip is accepted only from a member, which keeps separate clusters from merging by accident.

Redis: ``clusterSetGossipEntry``, ``clusterProcessGossipSection``.
"""

from typing import Final

from pyredis.cluster.model import messages
from pyredis.cluster.model.messages import Gossip
from pyredis.cluster.model.nodes import Health, KnownNode
from pyredis.cluster.model.view import Cluster
from pyredis.cluster.rules import health, members

ENTRIES_MIN: Final = 3
FUTURE_MAX_MS: Final = 500  # how far ahead of our clock a reported PONG time may be


def flags(node: KnownNode) -> int:
    """Return a node's flags as they are encoded in a gossip entry: one bit for each."""
    bits = messages.REPLICA if node.is_replica else messages.PRIMARY
    if node.health is Health.PFAIL:
        bits |= messages.PFAIL
    if node.health is Health.FAIL:
        bits |= messages.FAILED
    if node.no_failover:
        bits |= messages.NOFAILOVER
    if node.supports_extensions:
        bits |= messages.EXTENSIONS
    if not node.host:
        bits |= messages.NOADDR
    return bits


def collect(cluster: Cluster, receiver: KnownNode | None) -> tuple[Gossip, ...]:
    """Return the gossip entries for a heartbeat to ``receiver``, which is None if unknown."""
    nodes = list(cluster.nodes.values())
    # A tenth is enough for each node to get a majority's reports about another before they expire.
    wanted = max(ENTRIES_MIN, len(nodes) // 10)
    wanted = min(wanted, max(0, len(nodes) - 2))  # The sender and the receiver are left out.
    # We draw more nodes than we need, because some are repeated or unsuitable.
    drawn = dict.fromkeys(cluster.rng.choices(nodes, k=3 * wanted))
    chosen = [
        node
        for node in drawn
        if node not in (cluster.myself, receiver)
        and node.health is not Health.PFAIL  # All of these are added below.
        and (node.slots or node.link is not None)  # A node with neither may have left for good.
    ]
    # The receiver could not connect to a node without an address, so such nodes are left out.
    return describe(cluster, [node for node in chosen[:wanted] + cluster.pfail_nodes if node.host])


def describe(cluster: Cluster, nodes: list[KnownNode]) -> tuple[Gossip, ...]:
    """Return the gossip entries about ``nodes``."""
    clock_offset_ms = cluster.wall_clock_offset_ms()

    def unix_seconds(time_ms: int | None) -> int:
        return 0 if time_ms is None else max(0, time_ms + clock_offset_ms) // 1000

    return tuple(
        Gossip(
            raw_id=node.raw_id,
            ping_sent_s=unix_seconds(node.ping_pending_since_ms),
            pong_received_s=unix_seconds(node.pong_ms),
            raw_host=node.host.encode("latin-1"),
            port=node.port,
            bus_port=node.bus_port,
            flags=flags(node),
            other_port=node.other_port,
        )
        for node in nodes
    )


def on_gossip(cluster: Cluster, sender: KnownNode, gossip: tuple[Gossip, ...]) -> None:
    """Apply the gossip of a heartbeat (``clusterProcessGossipSection``)."""
    for entry in gossip:
        node = cluster.nodes.get(entry.node_id)
        if node is None:
            _add_node(cluster, entry)
        elif node is cluster.myself:
            continue
        elif entry.reports_failure:
            if not sender.is_replica:
                health.add_report(cluster, node, sender)
        else:
            if not sender.is_replica:  # The sender withdraws any earlier report.
                health.remove_report(cluster, node, sender)
            if node.health is Health.OK:
                _adopt_pong_time(cluster, node, entry)
            else:
                _update_address(cluster, node, entry)


def _adopt_pong_time(cluster: Cluster, node: KnownNode, entry: Gossip) -> None:
    """Count the sender's last PONG from ``node`` as our own, unless anyone suspects that node."""
    is_suspected = node.ping_pending_since_ms is not None or health.count_reports(cluster, node) > 0
    if is_suspected or not entry.pong_received_s:
        return
    pong_ms = entry.pong_received_s * 1000 - cluster.wall_clock_offset_ms()
    # A time in the future comes from a wrong clock, and would suppress our pings.
    if pong_ms <= cluster.now_ms + FUTURE_MAX_MS and not node.has_answered_since(pong_ms):
        node.pong_ms = pong_ms


def _add_node(cluster: Cluster, entry: Gossip) -> None:
    """Add a node that the sender knows, with the sender's flags for it."""
    is_well_formed = messages.is_id(entry.node_id) and messages.is_word(entry.host)
    is_reachable = not entry.flags & (messages.NOADDR | messages.HANDSHAKE)
    if is_well_formed and is_reachable and not members.is_forgotten(cluster, entry.node_id):
        node = KnownNode(entry.node_id, entry.host, entry.port, entry.bus_port)
        node.other_port = entry.other_port
        node.is_replica = bool(entry.flags & messages.REPLICA)
        node.no_failover = bool(entry.flags & messages.NOFAILOVER)
        # If the node supports ping extensions, even our first PING can tell it our host name.
        node.supports_extensions = bool(entry.flags & messages.EXTENSIONS)
        members.add(cluster, node)
        health.adopt_flags(cluster, node, entry.flags)
        # A recent FAIL flag stays for ``fail_hold_ms`` even if the node answers. This flag may be
        # old, so we date it back by that time, and the node's first PONG will clear it.
        node.health_since_ms -= health.fail_hold_ms(cluster) + 1


def _update_address(cluster: Cluster, node: KnownNode, entry: Gossip) -> None:
    """Adopt the address at which another member reaches a node that we cannot reach."""
    has_address = not entry.flags & messages.NOADDR
    if has_address and messages.is_word(entry.host):
        members.update_address(
            cluster, node, entry.host, entry.port, entry.other_port, entry.bus_port
        )
