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

from pyredis.cluster.model.actions import DeferWrites
from pyredis.cluster.model.slots import ALL
from pyredis.cluster.rules.health import has_majority, reachable_voters
from pyredis.quorum import majority
from pyredis.timers import NEVER

if TYPE_CHECKING:
    from pyredis.cluster.model.view import Cluster

START_MS: Final = 2000
REJOIN_MIN_MS: Final = 500
REJOIN_MAX_MS: Final = 5000


def why_down(cluster: Cluster) -> str | None:
    """Return why the cluster state must be ``fail``, or None if it may be ``ok``."""
    if not has_majority(cluster):
        count = len(cluster.voters())
        return (
            f"{reachable_voters(cluster)} of {count} voters are alive, {majority(count)} are needed"
        )
    if cluster.settings.cluster_require_full_coverage:
        missing = ALL & ~cluster.table.owned
        if missing:
            return f"{missing.bit_count()} slots have no owner"
        failed = [node.id for node in cluster.fail_nodes if node.is_voter]
        if failed:
            return f"the owners of some slots have failed: {', '.join(failed)}"
    return None


def ready_ms(cluster: Cluster) -> int:
    """Return the time at which the start delay and the rejoin delay are over; 0 on a replica."""
    if cluster.myself.is_replica:
        return 0
    rejoin_ms = max(REJOIN_MIN_MS, min(REJOIN_MAX_MS, cluster.node_timeout_ms))
    answered_ms = min(NEVER, cluster.answered_ms + REJOIN_MIN_MS)
    return max(cluster.started_ms + START_MS, answered_ms, cluster.minority_ms + rejoin_ms)


def _has_answers(cluster: Cluster, since_ms: int) -> bool:
    """Return whether a majority of the voters has answered since ``since_ms``, or none exist."""
    voters = cluster.voters()
    answers = sum(node is cluster.myself or node.pong_ms >= since_ms for node in voters)
    return not voters or answers >= majority(len(voters))


def end_stall(cluster: Cluster) -> int:
    """Release the writes held after a stall, or refuse them if a failover may be under way."""
    myself, stall = cluster.myself, cluster.stall
    if stall is None:
        return NEVER
    is_answered = _has_answers(cluster, stall.resumed_ms)
    if myself.is_voter and has_majority(cluster) and not is_answered:
        return NEVER  # this rule runs again on a PONG, or when the majority is lost
    # A FAIL about us or a new epoch suggests an election, which only our own replicas can win.
    is_in_doubt = stall.is_failed or stall.current_epoch != cluster.current_epoch
    if is_in_doubt and myself.is_voter and cluster.replicas(myself):
        cluster.minority_ms = cluster.now_ms
        _become(cluster, is_ok=False)
    cluster.stall = None
    cluster.actions.append(DeferWrites(False))
    return NEVER


def update(cluster: Cluster) -> int:
    """Switch the state to ``fail`` at once, or to ``ok`` after the delays. Return the deadline."""
    reason = why_down(cluster)
    if cluster.answered_ms == NEVER and _has_answers(cluster, cluster.started_ms):
        cluster.answered_ms = cluster.now_ms
    if cluster.voters() and not has_majority(cluster):
        cluster.is_minority = True
    elif cluster.is_minority:
        cluster.is_minority = False
        cluster.minority_ms = cluster.now_ms
    if (reason is None) == cluster.is_ok:
        return NEVER
    if reason is None and cluster.now_ms < ready_ms(cluster):
        return ready_ms(cluster)
    _become(cluster, is_ok=reason is None)
    return NEVER


def _become(cluster: Cluster, is_ok: bool) -> None:
    if is_ok != cluster.is_ok:
        cluster.is_ok = is_ok
        cluster.version += 1
        cluster.wake()
        cluster.notify_routes()
        cluster.log("warning", "Cluster state changed: " + ("ok" if is_ok else "fail"))
