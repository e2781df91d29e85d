"""Whether this node serves clients: ``cluster_state``.

It does not if

1. too few voters are alive in its view. Then the others may have elected somebody in its place, and
   what clients write here could be lost;
2. some slot has no owner, or one that has failed, and ``cluster-require-full-coverage`` is set.

A primary that was among too few waits for one more node timeout, between half a second and five,
before it serves again: it will hear in this time if somebody has taken its place. For the same
reason it waits for two seconds after its start. Who has just been elected need not wait.

Departure from Redis. A primary that starts while it is cut off suspects nobody for a node timeout,
and there it takes writes for so long, though it may have been replaced long ago. Here it waits
until a majority of the voters has answered, and half a second more.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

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


def _has_answers(cluster: Cluster) -> bool:
    """Whether a majority of the voters has answered since our start, or there are none."""
    voters = cluster.voters()
    answers = sum(node is cluster.myself or node.pong_ms >= cluster.started_ms for node in voters)
    return not voters or answers >= majority(len(voters))


def update(cluster: Cluster) -> int:
    """Change the state when it is time; returns when to look again."""
    reason = objection(cluster)
    if cluster.answered_ms == NEVER and _has_answers(cluster):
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
    cluster.is_ok = reason is None
    cluster.version += 1
    cluster.tell_routes()
    cluster.log("warning", "Cluster state changed: " + ("ok" if reason is None else "fail"))
    return NEVER
