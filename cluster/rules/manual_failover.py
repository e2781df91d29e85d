"""Manual failover (CLUSTER FAILOVER), called a *handover* in the code.

    replica   IDLE --CLUSTER FAILOVER: send MFSTART--> ASKED --final offset received--> CATCHING_UP
                  --offset reached--> ELECTION --votes--> primary
              IDLE --CLUSTER FAILOVER FORCE--> ELECTION
    primary   IDLE --MFSTART--> PAUSING --the replica claims the slots--> replica
    any state --five seconds--> IDLE

No write is lost. The primary first pauses writes and sets the PAUSED flag in its messages, which
tells the replica that their replication offset is final. The replica requests votes only when it
has reached that offset. FORCE skips this exchange, for a primary that is unreachable. TAKEOVER also
skips the vote (``admin.py``).

The election is an ordinary one (``election.py``), without the election delay. Redis:
``clusterHandleManualFailover``.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from pyredis.cluster.model import messages
from pyredis.cluster.model.actions import PauseWrites
from pyredis.cluster.model.attempts import Handover, State
from pyredis.cluster.rules import heartbeats
from pyredis.pace import NEVER, next_try

if TYPE_CHECKING:
    from pyredis.cluster.model.messages import Message
    from pyredis.cluster.model.nodes import Node
    from pyredis.cluster.model.view import Cluster

LIMIT_MS: Final = 5000
PAUSE_MS: Final = 2 * LIMIT_MS  # the replica may win just before the limit, and must still tell us


def begin(cluster: Cluster, state: State, other: Node) -> Handover:
    """Start a manual failover with ``other`` in ``state``, aborting any that is in progress."""
    handover = cluster.handover
    if handover.state is not State.IDLE:
        handover.become(cluster, State.IDLE)
    handover.other, handover.offset = other, -1
    handover.since_ms = handover.tried_ms = cluster.now_ms
    handover.become(cluster, state)
    return handover


def ask(cluster: Cluster, primary: Node, is_forced: bool) -> None:
    """Start a manual failover on a replica: CLUSTER FAILOVER, with FORCE if ``is_forced``."""
    if is_forced:
        cluster.log("warning", "Forced failover user request accepted.")
        begin(cluster, State.ELECTION, primary)
    else:
        cluster.log("warning", "Manual failover user request accepted.")
        begin(cluster, State.ASKED, primary)
        cluster.tell([primary], messages.MFSTART)


def asked(cluster: Cluster, replica: Node) -> None:
    """Handle MFSTART from one of our replicas: pause writes and send it the final offset."""
    if cluster.myself.is_replica or replica.primary is not cluster.myself:
        return
    if cluster.held:  # wait for the slot handoff, or its target and the replica both get the slots
        cluster.handover.next = replica
        return
    cluster.log("warning", f"Manual failover requested by replica {replica.id}.")
    begin(cluster, State.PAUSING, replica)
    cluster.actions.append(PauseWrites(PAUSE_MS))
    heartbeats.ping(cluster, replica)


def invited(cluster: Cluster, primary: Node) -> None:
    """Handle MFSTART from our primary, which is shutting down (``shutdown_failover.py``)."""
    if cluster.handover.state is State.IDLE and not cluster.settings.cluster_replica_no_failover:
        ask(cluster, primary, is_forced=False)


def resume(cluster: Cluster) -> None:
    """Start the manual failover, if any, that was postponed by a slot handoff."""
    replica, cluster.handover.next = cluster.handover.next, None
    if replica is not None:
        asked(cluster, replica)


def hear(cluster: Cluster, primary: Node, message: Message) -> None:
    """Record the final replication offset from a message of our paused primary."""
    handover = cluster.handover
    if handover.state in (State.ASKED, State.CATCHING_UP) and primary is handover.other:
        handover.offset = max(handover.offset, message.offset)
        if handover.state is State.ASKED:
            handover.become(cluster, State.CATCHING_UP)
        cluster.wake()


def _has_all(cluster: Cluster) -> bool:
    """Return whether this replica has applied everything that its paused primary has written."""
    # Differs from Redis: the replication link must be working. If the primary has restarted and we
    # have not resynchronized, our offset, whether equal or larger, refers to other data.
    is_following = cluster.server.silence_ms() <= 1000 * cluster.settings.repl_timeout
    return is_following and cluster.server.offset() == cluster.handover.offset


def advance(cluster: Cluster) -> int:
    """Advance the manual failover, or end it on a timeout or role change. Return the deadline."""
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
