"""Dispatch of incoming bus messages (``clusterProcessPacket`` in Redis).

Every message shows that its sender is alive, and carries its current epoch and replication offset.
These are recorded first; then the message goes to the handler for its type. From an unknown node,
only PING, PONG and MEET are handled.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pyredis.cluster.model import messages
from pyredis.cluster.model.actions import Deliver
from pyredis.cluster.model.messages import Failure, Message, Publication, Update
from pyredis.cluster.model.nodes import KnownNode
from pyredis.cluster.rules import (
    claims,
    election,
    epochs,
    health,
    heartbeats,
    manual_failover,
    votes,
)

if TYPE_CHECKING:
    from pyredis.cluster.model.bus import Link
    from pyredis.cluster.model.view import Cluster


def receive(cluster: Cluster, link: Link, message: Message) -> None:
    """Handle one message that has arrived on ``link``."""
    sender = cluster.nodes.get(message.header.node_id)
    if sender is not None and sender is not cluster.myself:
        _record_sender(cluster, link, sender, message)
    if message.type <= messages.MEET:
        heartbeats.on_heartbeat(cluster, link, sender, message)
    elif sender is not None and sender is not cluster.myself:
        _handle_by_type(cluster, sender, message)


def _record_sender(cluster: Cluster, link: Link, sender: KnownNode, message: Message) -> None:
    """Record what every header carries: liveness, current epoch, offset and flags."""
    sender.last_message_ms = sender.offset_ms = cluster.now_ms
    sender.offset = message.offset
    epochs.observe(cluster, sender, message.current_epoch)
    sender.is_pyredis = bool(message.message_flags & messages.PYREDIS)
    if message.message_flags:
        if message.message_flags & messages.EXT_DATA:
            sender.supports_extensions = True
        if message.message_flags & messages.PAUSED:
            manual_failover.on_paused_offset(cluster, sender, message)
    if link.peer is None and link.sender is not sender:
        if sender.inbound is not None:
            cluster.bus.close(sender.inbound)
        link.sender, sender.inbound = sender, link
    if sender.link is None:  # the node is up, so skip the reconnect backoff
        sender.reset_backoff(cluster.now_ms)
        cluster.schedule_rules_for(sender)
    if cluster.election is not None and sender.primary is cluster.election.primary:
        cluster.schedule_rules()  # a sibling has sent its offset, which may end our election delay


def _handle_by_type(cluster: Cluster, sender: KnownNode, message: Message) -> None:
    kind, body = message.type, message.body
    if isinstance(body, Failure):
        health.on_fail(cluster, sender, body)
    elif isinstance(body, Update):
        claims.on_update(cluster, body)
    elif isinstance(body, Publication):
        is_sharded = kind == messages.PUBLISHSHARD
        cluster.actions.append(Deliver(body.channel, body.message, is_sharded))
    elif kind == messages.AUTH_REQUEST:
        heartbeats.apply_header(cluster, sender, message)  # it may have just become a replica
        votes.on_vote_request(cluster, sender, message)
    elif kind == messages.AUTH_ACK:
        election.on_vote(cluster, sender, message)
    elif kind == messages.MFSTART and message.header.is_replica:
        # The role in the header decides, not our view: the sender may have been promoted since.
        manual_failover.on_replica_request(cluster, sender)
    elif kind == messages.MFSTART and sender is cluster.myself.primary:
        manual_failover.on_primary_request(cluster, sender)
