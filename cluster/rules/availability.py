"""``cluster_state``: whether this node serves clients.

The state is ``fail`` if

1. a majority of the voters is unreachable. The other side of the partition may have replaced this
   node, and writes accepted here would be lost; or
2. ``cluster-require-full-coverage`` is set, and a slot has no owner or one that is flagged FAIL.

A primary that returns from a minority partition waits for the *rejoin delay*, a node timeout
clamped to between 0.5 and 5 s, so that it learns of a failover before it serves again. For the same
reason it waits for two seconds after its start. A newly elected primary does not wait.

Differs from Redis: a primary that starts while it is cut off flags no node PFAIL for a node
timeout. Redis accepts writes in that time, although the node may have been replaced long ago. Here
it waits until a majority of the voters has answered, and half a second more.

Differs from Redis: after a *stall* of its process for a node timeout (a long script, a paused VM),
a primary holds back writes until a majority has answered, which takes one round trip. Every
election needs a vote from that majority, so an unchanged current epoch proves that it was not
replaced.

Redis: ``clusterUpdateState``.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from pyredis.base.quorum import majority
from pyredis.base.timers import NEVER
from pyredis.cluster.model.actions import DeferWrites
from pyredis.cluster.model.events import ClusterStateChanged, DownReason
from pyredis.cluster.model.slots import ALL
from pyredis.cluster.rules.health import has_majority, reachable_voters

if TYPE_CHECKING:
    from pyredis.cluster.model.view import Cluster

START_MS: Final = 2000  # a primary serves no client for this long after its start, as in Redis
REJOIN_MIN_MS: Final = 500
REJOIN_MAX_MS: Final = 5000


def why_down(cluster: Cluster) -> DownReason | None:
    """Return why the cluster state must be ``fail``, or None if it may be ``ok``."""
    # The majority may be electing a replica in our place, which would discard our writes.
    if not has_majority(cluster):
        return DownReason.NO_MAJORITY
    if cluster.settings.cluster_require_full_coverage:
        if cluster.table.owned != ALL:
            return DownReason.UNASSIGNED_SLOTS
        if any(node.is_voter for node in cluster.fail_nodes):
            return DownReason.FAILED_OWNER
    return None


def ready_ms(cluster: Cluster) -> int:
    """Return when the start delay and the rejoin delay are over; ``NEVER`` if not known yet."""
    if cluster.myself.is_replica:  # it accepts no writes, so it has none to lose
        return cluster.now_ms
    if cluster.rejoined_ms is None:
        return cluster.start_delay_end_ms
    delay_ms = max(REJOIN_MIN_MS, min(REJOIN_MAX_MS, cluster.node_timeout_ms))
    return max(cluster.start_delay_end_ms, cluster.rejoined_ms + delay_ms)


def skip_rejoin_delay(cluster: Cluster) -> None:
    """End the start delay and the rejoin delay now, because this node has just been elected."""
    cluster.start_delay_end_ms, cluster.rejoined_ms = cluster.now_ms, None


def awaits_answers(cluster: Cluster) -> bool:
    """Return whether this node waits for the PONGs of a majority, after its start or a stall."""
    return cluster.start_delay_end_ms == NEVER or cluster.stall is not None


def _has_answers(cluster: Cluster, since_ms: int) -> bool:
    """Return whether a majority of the voters has answered since ``since_ms``, or none exist."""
    voters = cluster.voters()
    answers = sum(node is cluster.myself or node.has_answered_since(since_ms) for node in voters)
    return not voters or answers >= majority(len(voters))


def end_stall(cluster: Cluster) -> int:
    """Release the writes held after a stall, or refuse them if a failover may be under way.

    Return ``NEVER``: this rule waits for messages, not for a deadline.
    """
    myself, stall = cluster.myself, cluster.stall
    if stall is None:
        return NEVER
    is_answered = _has_answers(cluster, stall.resumed_ms)
    if myself.is_voter and has_majority(cluster) and not is_answered:
        return NEVER  # this rule runs again on a PONG, or when the majority is lost
    # A FAIL about us or a new epoch suggests an election, which only our own replicas can win.
    is_in_doubt = stall.is_failed or stall.current_epoch != cluster.current_epoch
    if is_in_doubt and myself.is_voter and cluster.replicas(myself):
        cluster.rejoined_ms = cluster.now_ms
        _set_state(cluster, DownReason.STALL)
    cluster.stall = None
    cluster.actions.append(DeferWrites(False))
    return NEVER


def update(cluster: Cluster) -> int:
    """Switch the state to ``fail`` at once, or to ``ok`` after the delays. Return the deadline."""
    reason = why_down(cluster)
    if cluster.start_delay_end_ms == NEVER and _has_answers(cluster, cluster.started_ms):
        # Allow time for the UPDATE that follows a PONG if this node has been replaced.
        answered_ms = cluster.now_ms + REJOIN_MIN_MS
        cluster.start_delay_end_ms = max(cluster.started_ms + START_MS, answered_ms)
    if cluster.voters() and not has_majority(cluster):
        cluster.is_minority = True
    elif cluster.is_minority:
        cluster.is_minority = False
        cluster.rejoined_ms = cluster.now_ms
    if (reason is None) == cluster.is_ok:
        return NEVER
    if reason is None and cluster.now_ms < ready_ms(cluster):
        return ready_ms(cluster)
    _set_state(cluster, reason)
    return NEVER


def _set_state(cluster: Cluster, reason: DownReason | None) -> None:
    """Set the cluster state to ``fail`` for ``reason``, or to ``ok`` if that is None."""
    if cluster.is_ok != (reason is None):
        cluster.is_ok = reason is None
        cluster.version += 1
        cluster.schedule_rules()
        cluster.notify_routes()
        cluster.emit(ClusterStateChanged(reason, reachable_voters(cluster), len(cluster.voters())))
