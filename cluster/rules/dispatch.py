"""Receiving bus messages (``clusterProcessPacket`` in Redis).

Every message shows that its sender is alive, and carries its current epoch and replication offset.
These facts are recorded first; then the message goes to the rule for its type. From an unknown
node, only the *heartbeats* (PING, PONG and MEET) are handled.

Two nodes have two links, one opened by each. ``link.peer`` is the node to which we have opened an
*outbound* link, and None on an *inbound* one.
"""

from pyredis.cluster.model import messages
from pyredis.cluster.model.actions import Deliver
from pyredis.cluster.model.bus import Link
from pyredis.cluster.model.messages import Failure, Heartbeat, Message, Publication, Update
from pyredis.cluster.model.nodes import Handshake, KnownNode
from pyredis.cluster.model.view import Cluster
from pyredis.cluster.rules import (
    claims,
    election,
    epochs,
    gossip,
    health,
    heartbeats,
    manual_failover,
    members,
    roles,
    votes,
)


def receive(cluster: Cluster, link: Link, sender: KnownNode | None, message: Message) -> None:
    """Handle one message that has arrived on ``link``. ``sender`` is None for an unknown ID."""
    kind, body = message.type, message.body
    if sender is not None:
        _record_sender(cluster, link, sender, message)
    if isinstance(body, Heartbeat):
        _on_heartbeat(cluster, link, sender, message, body)
    elif sender is None:
        return
    elif isinstance(body, Failure):
        health.on_fail(cluster, sender, body)
    elif isinstance(body, Update):
        claims.on_update(cluster, body)
    elif isinstance(body, Publication):
        is_sharded = kind == messages.PUBLISHSHARD
        cluster.actions.append(Deliver(body.channel, body.message, is_sharded))
    elif kind == messages.AUTH_REQUEST:
        votes.on_vote_request(cluster, sender, message)
    elif kind == messages.AUTH_ACK:
        election.on_vote(cluster, sender, message.current_epoch)
    elif kind == messages.MFSTART and message.header.is_replica:
        manual_failover.on_replica_request(cluster, link, sender)


def _record_sender(cluster: Cluster, link: Link, sender: KnownNode, message: Message) -> None:
    """Record what every header carries: liveness, current epoch, offset and flags."""
    sender.last_message_ms = cluster.now_ms
    sender.offset = message.offset
    epochs.observe(cluster, sender, message.current_epoch)
    sender.is_pyredis = bool(message.message_flags & messages.PYREDIS)
    if message.message_flags & messages.EXT_DATA:
        sender.supports_extensions = True
    if message.message_flags & messages.PAUSED:
        manual_failover.on_paused_offset(cluster, sender, message.offset)
    # The first message on an inbound link tells us whose it is. It replaces that node's old link.
    if link.peer is None and link.sender is not sender:
        if sender.inbound is not None:
            cluster.bus.close(sender.inbound)
        link.sender = sender
        sender.inbound = link


def _on_heartbeat(
    cluster: Cluster, link: Link, sender: KnownNode | None, message: Message, body: Heartbeat
) -> None:
    """Handle a PING, PONG or MEET."""
    peer = link.peer
    is_inbound = peer is None
    if message.type != messages.PONG:
        if is_inbound:
            members.on_ping(cluster, link, sender, message)
        heartbeats.send(cluster, link, sender, messages.PONG)
    if isinstance(peer, Handshake):  # We knew only the peer's address, and now learn its ID.
        sender = members.complete_handshake(cluster, peer, message.header)
        if sender is None:
            return
        _record_sender(cluster, link, sender, message)
    elif peer is not None and peer is not sender:  # Another node answers at the peer's address.
        members.on_wrong_id(cluster, link, peer)
        return
    if sender is None:
        return
    # Only a PONG on our outbound link answers a ping: it proves that both directions work.
    if message.type == messages.PONG and not is_inbound:
        health.on_pong(cluster, sender)
    previous_extensions = sender.ping_extensions
    sender.ping_extensions = body.extensions
    apply_header(cluster, sender, message)
    gossip.on_gossip(cluster, sender, body.gossip)
    if body.extensions != previous_extensions:
        members.apply_ping_extensions(cluster, sender, previous_extensions)


def apply_header(cluster: Cluster, sender: KnownNode, message: Message) -> None:
    """Apply the role and the slot claim in a heartbeat, unless they are unchanged or outdated."""
    header = message.header
    # There is nothing to do if neither the header nor our view has changed since they last agreed.
    # ``is`` suffices, because ``model/packets.py`` decodes equal headers to the same object.
    if header is sender.header and sender.checked_version == cluster.version:
        return
    if message.current_epoch < sender.current_epoch:
        return  # A later message has overtaken this one on the other link.
    sender.header = header
    sender.checked_version = None
    sender.no_failover = bool(header.flags & messages.NOFAILOVER)
    if not roles.apply_role(cluster, sender, header):
        return
    if not sender.is_replica:  # A replica only repeats its primary's claim, perhaps an old one.
        claims.accept(cluster, sender, header.config_epoch, header.slots)
    is_outdated = claims.send_update(cluster, sender, header.config_epoch, header.slots)
    if not is_outdated:
        sender.checked_version = cluster.version
    epochs.resolve_collision(cluster, sender)
