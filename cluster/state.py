"""Whether this node serves clients: ``cluster_state``.

It does not if

1. too few voters are alive in its view. Then the others may have elected somebody in its place, and
   what clients write here could be lost;
2. some slot has no owner, or one that has failed, and ``cluster-require-full-coverage`` is set.

A primary that was among too few waits for one more node timeout, between half a second and five,
before it serves again: it will hear in this time if somebody has taken its place. For the same
reason it waits for two seconds after its start. Who has just been elected need not wait.

Differs from Redis. A primary that starts while it is cut off suspects nobody for a node timeout,
and there it takes writes for so long, though it may have been replaced long ago. Here it waits
until a majority of the voters has answered, and half a second more.

Also unlike Redis, a primary whose process was stopped for a node timeout (a long script, a paused
VM) holds back writes until a majority has answered: one round trip. Every election needs a vote
from that majority, so if the current epoch is unchanged, nobody has replaced it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from cluster.actions import DeferWrites
from cluster.health import has_majority, living_voters
from cluster.slots import ALL
from pyredis.pace import NEVER
from pyredis.quorum import majority

if TYPE_CHECKING:
    from cluster.view import Cluster

START_MS: Final = 2000
REJOIN_MIN_MS: Final = 500
REJOIN_MAX_MS: Final = 5000


def objection(cluster: Cluster) -> str | None:
    """Why no clients are served; None if they are."""
    if not has_majority(cluster):
        count = len(cluster.voters())
        return f"{living_voters(cluster)} of {count} voters are alive, {majority(count)} are needed"
    if cluster.settings.cluster_require_full_coverage:
        missing = ALL & ~cluster.table.owned
        if missing:
            return f"{missing.bit_count()} slots have no owner"
        failed = [node.id for node in cluster.failed if node.is_voter]
        if failed:
            return f"the owners of some slots have failed: {', '.join(failed)}"
    return None


def ready_ms(cluster: Cluster) -> int:
    """From when on we may serve clients, as far as others are concerned."""
    if cluster.myself.is_replica:
        return 0
    rejoin_ms = max(REJOIN_MIN_MS, min(REJOIN_MAX_MS, cluster.node_timeout_ms))
    answered_ms = min(NEVER, cluster.answered_ms + REJOIN_MIN_MS)
    return max(cluster.started_ms + START_MS, answered_ms, cluster.minority_ms + rejoin_ms)


def _has_answers(cluster: Cluster, since_ms: int) -> bool:
    """Whether a majority of the voters has answered since that time, or there are none."""
    voters = cluster.voters()
    answers = sum(node is cluster.myself or node.pong_ms >= since_ms for node in voters)
    return not voters or answers >= majority(len(voters))


def end_stall(cluster: Cluster) -> int:
    """A rule: let writes run again after a stop, or refuse them if a failover may be under way."""
    myself, stall = cluster.myself, cluster.stall
    if stall is None:
        return NEVER
    is_answered = _has_answers(cluster, stall.resumed_ms)
    if myself.is_voter and has_majority(cluster) and not is_answered:
        return NEVER  # an answer wakes us, and so does the loss of the majority
    is_in_doubt = stall.is_failed or stall.epoch != cluster.epoch
    if is_in_doubt and myself.is_voter and cluster.replicas(myself):
        cluster.minority_ms = cluster.now_ms
        _become(cluster, is_ok=False)
    cluster.stall = None
    cluster.actions.append(DeferWrites(False))
    return NEVER


def update(cluster: Cluster) -> int:
    """Change the state when it is time; returns when to look again."""
    reason = objection(cluster)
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
        cluster.tell_routes()
        cluster.log("warning", "Cluster state changed: " + ("ok" if is_ok else "fail"))
