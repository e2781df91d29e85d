"""A primary hands over to its replica: CLUSTER FAILOVER.

    replica   IDLE --CLUSTER FAILOVER: MFSTART--> ASKED --the final offset--> CATCHING_UP
                  --all has come--> ELECTION --votes--> primary
              IDLE --FORCE--> ELECTION
    primary   IDLE --MFSTART--> PAUSING --the replica is the primary--> its replica
    any of them --five seconds are over--> IDLE

Nothing is lost: the primary stops writing first and marks its messages, so that the replica knows
that the offset in them is the last one, and waits until it has all that. With FORCE the primary is
not asked, since it does not answer; with TAKEOVER nobody is (``changes.py``).

The votes are those of an ordinary election, which does not wait for its turn.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from cluster import heartbeats, messages
from cluster.actions import PauseWrites
from cluster.attempts import Handover, State
from pyredis.pace import NEVER, next_try

if TYPE_CHECKING:
    from cluster.messages import Message
    from cluster.nodes import Node
    from cluster.view import Cluster

LIMIT_MS: Final = 5000
PAUSE_MS: Final = 2 * LIMIT_MS  # the replica may win at the last moment, and has to inform us


def begin(cluster: Cluster, state: State, other: Node) -> Handover:
    """Take part in a new one; the old one ends."""
    handover = cluster.handover
    if handover.state is not State.IDLE:
        handover.become(cluster, State.IDLE)
    handover.other, handover.offset = other, -1
    handover.since_ms = handover.tried_ms = cluster.now_ms
    handover.become(cluster, state)
    return handover


def ask(cluster: Cluster, primary: Node, is_forced: bool) -> None:
    """CLUSTER FAILOVER on a replica."""
    if is_forced:
        cluster.log("warning", "Forced failover user request accepted.")
        begin(cluster, State.ELECTION, primary)
    else:
        cluster.log("warning", "Manual failover user request accepted.")
        begin(cluster, State.ASKED, primary)
        cluster.tell([primary], messages.MFSTART)


def asked(cluster: Cluster, replica: Node) -> None:
    """A replica of ours asks us to hand over."""
    if cluster.myself.is_replica or replica.primary is not cluster.myself:
        return
    if cluster.held:  # two nodes would get the same slots, each by its own right
        cluster.handover.next = replica
        return
    cluster.log("warning", f"Manual failover requested by replica {replica.id}.")
    begin(cluster, State.PAUSING, replica)
    cluster.actions.append(PauseWrites(PAUSE_MS))
    heartbeats.ping(cluster, replica)


def invited(cluster: Cluster, primary: Node) -> None:
    """Our primary is shutting down and asks us to take over (``successor.py``)."""
    if cluster.handover.state is State.IDLE and not cluster.settings.cluster_replica_no_failover:
        ask(cluster, primary, is_forced=False)


def resume(cluster: Cluster) -> None:
    """No slots are being handed to another shard any more."""
    replica, cluster.handover.next = cluster.handover.next, None
    if replica is not None:
        asked(cluster, replica)


def hear(cluster: Cluster, primary: Node, message: Message) -> None:
    """Our primary has stopped writing, and sends its last offset."""
    handover = cluster.handover
    if handover.state in (State.ASKED, State.CATCHING_UP) and primary is handover.other:
        handover.offset = max(handover.offset, message.offset)
        if handover.state is State.ASKED:
            handover.become(cluster, State.CATCHING_UP)
        cluster.wake()


def _has_all(cluster: Cluster) -> bool:
    """Whether we have all that our primary has written.

    A larger offset is one of other data: the primary has restarted, and we have not copied it yet.
    """
    is_following = cluster.server.silence_ms() <= 1000 * cluster.settings.repl_timeout
    return is_following and cluster.server.offset() == cluster.handover.offset


def advance(cluster: Cluster) -> int:
    """Do what the present state asks for; returns when to go on."""
    handover, now_ms = cluster.handover, cluster.now_ms
    if handover.state is State.IDLE:
        return NEVER
    is_ours = cluster.myself.primary is (None if handover.is_pausing else handover.other)
    end_ms = handover.since_ms + LIMIT_MS
    if not is_ours or now_ms >= end_ms:
        if is_ours:
            cluster.log("warning", "Manual failover timed out.")
        handover.become(cluster, State.IDLE)
        return NEVER
    if handover.state is State.CATCHING_UP and _has_all(cluster):
        cluster.log("warning", "All master replication stream processed, failover can start.")
        handover.become(cluster, State.ELECTION)
    if handover.state in (State.ELECTION, State.ASKED):
        return end_ms
    at_ms = next_try(handover.since_ms, handover.tried_ms, NEVER)
    if now_ms >= at_ms:
        handover.tried_ms = now_ms
        if handover.is_pausing and handover.other is not None:
            heartbeats.ping(cluster, handover.other)
        at_ms = next_try(handover.since_ms, now_ms, NEVER)
    return min(at_ms, end_ms)
