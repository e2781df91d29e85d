"""Manual failover (CLUSTER FAILOVER).

    replica   IDLE --CLUSTER FAILOVER: send MFSTART--> REQUESTED --final offset received-->
              CATCHING_UP --offset reached--> ELECTION --votes--> primary
              IDLE --CLUSTER FAILOVER FORCE--> ELECTION
    primary   IDLE --MFSTART--> PAUSING --the replica claims the slots--> replica
    any state --cluster-manual-failover-timeout, five seconds by default--> IDLE

No write is lost. The primary first pauses writes and sets the PAUSED flag in its messages, which
tells the replica that their replication offset is final. The replica requests votes only when it
has reached that offset. FORCE skips this exchange, for a primary that is unreachable. TAKEOVER also
skips the vote.

The votes are requested and counted as in an automatic failover (``election.campaign``), but without
the election delay and whatever the health of the primary or the age of the data.

Redis: ``clusterHandleManualFailover``. Specification: the page of CLUSTER FAILOVER.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pyredis.base.timers import NEVER, next_retry_ms
from pyredis.cluster.model import messages
from pyredis.cluster.model.actions import PauseWrites
from pyredis.cluster.model.events import (
    FailoverMode,
    ManualFailoverCaughtUp,
    ManualFailoverPaused,
    ManualFailoverStarted,
    ManualFailoverTimedOut,
    RoleReason,
)
from pyredis.cluster.model.failover import ManualFailover, ManualState
from pyredis.cluster.rules import election, epochs, heartbeats

if TYPE_CHECKING:
    from pyredis.cluster.model.messages import Message
    from pyredis.cluster.model.nodes import KnownNode
    from pyredis.cluster.model.view import Cluster


def pause_ms(cluster: Cluster) -> int:
    """Return how long a primary pauses: its replica may win at the limit, and must announce it."""
    return 2 * cluster.settings.cluster_manual_failover_timeout


def begin(cluster: Cluster, state: ManualState, peer: KnownNode) -> ManualFailover:
    """Start a manual failover with ``peer`` in ``state``, aborting any that is in progress."""
    failover = cluster.manual_failover
    if failover.state is not ManualState.IDLE:
        failover.transition(cluster, ManualState.IDLE)
    failover.peer, failover.offset = peer, None
    failover.since_ms = failover.last_attempt_ms = cluster.now_ms
    failover.transition(cluster, state)
    return failover


def request(cluster: Cluster, primary: KnownNode, is_forced: bool) -> None:
    """Start a manual failover on a replica: CLUSTER FAILOVER, with FORCE if ``is_forced``."""
    if is_forced:
        cluster.emit(ManualFailoverStarted(primary.id, FailoverMode.FORCE))
        begin(cluster, ManualState.ELECTION, primary)
    else:
        cluster.emit(ManualFailoverStarted(primary.id, FailoverMode.DEFAULT))
        begin(cluster, ManualState.REQUESTED, primary)
        cluster.send([primary], messages.MFSTART)


def take_over(cluster: Cluster, primary: KnownNode) -> None:
    """Replace ``primary`` without a vote, for when no majority is left: FAILOVER TAKEOVER."""
    cluster.emit(ManualFailoverStarted(primary.id, FailoverMode.TAKEOVER))
    # No voter has confirmed this epoch. A node on the other side of a partition may take the same.
    election.take_over(cluster, epochs.largest(cluster) + 1, RoleReason.COMMAND)


def on_replica_request(cluster: Cluster, replica: KnownNode) -> None:
    """Handle MFSTART from one of our replicas: pause writes and send it the final offset."""
    if cluster.myself.is_replica or replica.primary is not cluster.myself:
        return
    cluster.emit(ManualFailoverPaused(replica.id, pause_ms(cluster)))
    begin(cluster, ManualState.PAUSING, replica)
    cluster.actions.append(PauseWrites(pause_ms(cluster)))
    heartbeats.ping(cluster, replica)


def on_primary_request(cluster: Cluster, primary: KnownNode) -> None:
    """Handle MFSTART from our primary, which is shutting down (``shutdown_failover.py``)."""
    if cluster.manual_failover.state is ManualState.IDLE and not cluster.no_failover:
        request(cluster, primary, is_forced=False)


def on_paused_offset(cluster: Cluster, primary: KnownNode, message: Message) -> None:
    """Record the final replication offset from a message of our paused primary."""
    failover = cluster.manual_failover
    if (
        failover.state in (ManualState.REQUESTED, ManualState.CATCHING_UP)
        and primary is failover.peer
    ):
        if failover.offset is None or message.offset > failover.offset:
            failover.offset = message.offset
        if failover.state is ManualState.REQUESTED:
            failover.transition(cluster, ManualState.CATCHING_UP)
        cluster.schedule_rules()


def _has_caught_up(cluster: Cluster) -> bool:
    """Return whether this replica has applied everything that its paused primary has written."""
    # Differs from Redis: the replication link must be working. If the primary has restarted and we
    # have not resynchronized, our offset, whether equal or larger, refers to other data.
    silence_ms = cluster.server.silence_ms()
    is_following = silence_ms is not None and silence_ms <= 1000 * cluster.settings.repl_timeout
    return is_following and cluster.server.offset() == cluster.manual_failover.offset


def advance(cluster: Cluster) -> int:
    """Advance the manual failover, or end it on a timeout or role change. Return the deadline."""
    failover, now_ms = cluster.manual_failover, cluster.now_ms
    if failover.state is ManualState.IDLE:
        return NEVER
    has_same_role = cluster.myself.primary is (None if failover.is_pausing else failover.peer)
    limit_ms = cluster.settings.cluster_manual_failover_timeout
    end_ms = failover.since_ms + limit_ms
    if not has_same_role or now_ms >= end_ms:
        if has_same_role:
            cluster.emit(ManualFailoverTimedOut(limit_ms))
        failover.transition(cluster, ManualState.IDLE)
        return NEVER
    if failover.state is ManualState.CATCHING_UP and _has_caught_up(cluster):
        cluster.emit(ManualFailoverCaughtUp(cluster.server.offset()))
        failover.transition(cluster, ManualState.ELECTION)
    if failover.state in (ManualState.ELECTION, ManualState.REQUESTED):
        return end_ms
    # Poll with backoff: the replica checks its offset, and the primary sends the final one again.
    at_ms = next_retry_ms(failover.since_ms, failover.last_attempt_ms, NEVER)
    if now_ms >= at_ms:
        failover.last_attempt_ms = now_ms
        if failover.is_pausing and failover.peer is not None:
            heartbeats.ping(cluster, failover.peer)
        at_ms = next_retry_ms(failover.since_ms, now_ms, NEVER)
    return min(at_ms, end_ms)


def run_election(cluster: Cluster) -> int:
    """Hold the election of the state ELECTION, in place of ``election.run``."""
    if (reason := election.why_unable(cluster)) is not None:
        return election.cancel(cluster, reason)
    # FORCEACK asks the voters to agree although they do not flag our primary FAIL.
    return election.campaign(cluster, election.prepare(cluster), messages.FORCEACK)
