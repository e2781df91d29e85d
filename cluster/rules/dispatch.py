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
from pyredis.cluster.model.nodes import LONG_AGO, Node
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
    sender = cluster.nodes.get(message.profile.node_id)
    if sender is not None and sender is not cluster.myself:
        _take_note(cluster, link, sender, message)
    if message.type <= messages.MEET:
        heartbeats.hear(cluster, link, sender, message)
    elif sender is not None and sender is not cluster.myself:
        _pass_on(cluster, sender, message)


def _take_note(cluster: Cluster, link: Link, sender: Node, message: Message) -> None:
    """Record what every header carries: liveness, current epoch, offset and flags."""
    sender.heard_ms = sender.offset_ms = cluster.now_ms
    sender.offset = message.offset
    if message.epoch > sender.epoch:
        sender.epoch = message.epoch
        epochs.adopt(cluster, message.epoch)
    sender.is_pyredis = bool(message.marks & messages.PYREDIS)
    if message.marks:
        if message.marks & messages.EXT_DATA:
            sender.knows_extensions = True
        if message.marks & messages.PAUSED:
            manual_failover.hear(cluster, sender, message)
    if link.contact is None and link.sender is not sender:
        if sender.inbound is not None:
            cluster.bus.close(sender.inbound)
        link.sender, sender.inbound = sender, link
    if sender.link is None:  # the node is up, so skip the reconnect backoff
        sender.lost_ms, sender.tried_ms = cluster.now_ms, LONG_AGO
        cluster.wake_for(sender)
    if cluster.election.primary is not None and sender.primary is cluster.election.primary:
        cluster.wake()  # a sibling has sent its offset, which may end our election delay


def _pass_on(cluster: Cluster, sender: Node, message: Message) -> None:
    kind, body = message.type, message.body
    if isinstance(body, Failure):
        health.hear_failure(cluster, sender, body)
    elif isinstance(body, Update):
        claims.learn(cluster, body)
    elif isinstance(body, Publication):
        is_sharded = kind == messages.PUBLISHSHARD
        cluster.actions.append(Deliver(body.channel, body.message, is_sharded))
    elif kind == messages.AUTH_REQUEST:
        heartbeats.judge_profile(cluster, sender, message)  # it may have just become a replica
        votes.hear(cluster, sender, message)
    elif kind == messages.AUTH_ACK:
        election.hear_vote(cluster, sender, message)
    elif kind == messages.MFSTART and message.profile.primary_id:
        manual_failover.asked(
            cluster, sender
        )  # the header's role counts: it may be promoted by now
    elif kind == messages.MFSTART and sender is cluster.myself.primary:
        manual_failover.invited(cluster, sender)
