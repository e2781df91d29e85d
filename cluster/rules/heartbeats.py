"""Sending heartbeats: PING, PONG and MEET. ``cron.py`` decides when.

A heartbeat has the header of every message, gossip about other nodes (``gossip.py``), and *ping
extensions* (since Redis 7): the sender's names and shard, and the nodes that it has forgotten.

Redis: ``clusterSendPing``.
"""

from collections.abc import Iterable

from pyredis.cluster.model import messages
from pyredis.cluster.model.bus import Link
from pyredis.cluster.model.messages import Heartbeat, PingExtension
from pyredis.cluster.model.nodes import Handshake, KnownNode, Peer
from pyredis.cluster.model.view import Cluster
from pyredis.cluster.rules import gossip, members


def ping(cluster: Cluster, peer: Peer) -> None:
    """Send a PING (or a MEET, for CLUSTER MEET), and start waiting for the PONG.

    The wait starts even if the link is not open; otherwise an unreachable node would never be
    flagged. The PING is then sent when the link opens.
    """
    if peer.ping_pending_since_ms is None:
        peer.ping_pending_since_ms = cluster.now_ms
    if peer.link is not None and peer.link.is_open:
        is_meeting = isinstance(peer, Handshake) and peer.sends_meet
        receiver = peer if isinstance(peer, KnownNode) else None
        send(cluster, peer.link, receiver, messages.MEET if is_meeting else messages.PING)


def announce(cluster: Cluster, nodes: Iterable[KnownNode]) -> None:
    """Send ``nodes`` an unsolicited PONG with our current header (``clusterBroadcastPong``)."""
    for node in nodes:
        if node.link is not None:
            send(cluster, node.link, node, messages.PONG)


def send(cluster: Cluster, link: Link, receiver: KnownNode | None, kind: int) -> None:
    """Send a heartbeat. ``receiver`` is None if the node at the other end is not known yet."""
    body = Heartbeat(gossip.collect(cluster, receiver))
    if receiver is not None:
        if receiver.supports_extensions:
            body = Heartbeat(body.gossip, _ping_extensions(cluster, receiver))
        for extension in cluster.extensions:
            body = extension.extend_heartbeat(receiver, body)
    cluster.bus.send([link], cluster.message(kind, body))


def _ping_extensions(cluster: Cluster, receiver: KnownNode) -> tuple[PingExtension, ...]:
    settings = cluster.settings
    found = []
    if name := settings.cluster_announce_hostname:
        found.append(messages.text_extension(messages.HOSTNAME, name))
    if name := settings.cluster_announce_human_nodename:
        found.append(messages.text_extension(messages.HUMAN_NAME, name))
    for node_id, until_ms in cluster.forgotten.items():
        left_s = (until_ms - cluster.now_ms) // 1000
        if left_s > 0:
            data = members.BAN.pack(node_id.encode("latin-1"), left_s)
            found.append(messages.extension(messages.FORGOTTEN, data))
    found.append(messages.extension(messages.SHARD_ID, cluster.myself.shard_id.encode()))
    # In Valkey this type of extension holds an address, so Valkey must not get the secret.
    sends_secret = any(
        messages.is_internal_secret(extension) for extension in receiver.ping_extensions
    )
    if receiver.is_pyredis or sends_secret:
        found.append(messages.extension(messages.INTERNAL_SECRET, cluster.internal_secret))
    return tuple(found)
