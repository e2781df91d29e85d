"""``cluster_state``: whether this node serves clients.

The state is ``fail`` if

1. this node does not reach a majority of the *voters*, the primaries with slots. The other side of
   the partition may have replaced it, and writes accepted here would be lost; or
2. ``cluster-require-full-coverage`` is set, and a slot has no owner or one that is flagged FAIL.

A primary that returns from a minority partition waits for the *rejoin delay*, a node timeout
clamped to between 0.5 and 5 s, so that it learns of a failover before it serves again. For the same
reason a primary waits for two seconds after its start.

Redis: ``clusterUpdateState``.
"""

from typing import Final

from pyredis.cluster.model.events import ClusterStateChanged, DownReason
from pyredis.cluster.model.slots import ALL
from pyredis.cluster.model.view import Cluster
from pyredis.cluster.rules.health import has_majority, reachable_voters

START_MS: Final = 2000
REJOIN_MIN_MS: Final = 500
REJOIN_MAX_MS: Final = 5000


def why_down(cluster: Cluster) -> DownReason | None:
    """Return why the cluster state must be ``fail``, or None if it may be ``ok``."""
    if not has_majority(cluster):
        return DownReason.NO_MAJORITY
    if cluster.settings.cluster_require_full_coverage:
        if cluster.table.owned != ALL:
            return DownReason.UNASSIGNED_SLOTS
        if any(node.is_voter for node in cluster.fail_nodes):
            return DownReason.FAILED_OWNER
    return None


def ready_ms(cluster: Cluster) -> int:
    """Return when the delay after the start and the rejoin delay are both over."""
    if cluster.myself.is_replica:  # A replica accepts no writes, so it has none to lose.
        return cluster.now_ms
    if cluster.minority_ms is None:  # This node has never been in a minority.
        return cluster.writable_ms
    delay_ms = max(REJOIN_MIN_MS, min(REJOIN_MAX_MS, cluster.node_timeout_ms))
    return max(cluster.writable_ms, cluster.minority_ms + delay_ms)


def update(cluster: Cluster) -> None:
    """Switch the state to ``fail`` at once, or to ``ok`` after the delays."""
    reason = why_down(cluster)
    is_starting = not cluster.myself.is_replica and cluster.now_ms < cluster.writable_ms
    # The rejoin delay runs from the last moment in a minority.
    if reason is DownReason.NO_MAJORITY and not is_starting:
        cluster.minority_ms = cluster.now_ms
    if reason is not None or cluster.now_ms >= ready_ms(cluster):
        _set_state(cluster, reason)


def _set_state(cluster: Cluster, reason: DownReason | None) -> None:
    """Set the cluster state to ``fail`` for ``reason``, or to ``ok`` if that is None."""
    is_ok = reason is None
    if is_ok != cluster.is_ok:
        cluster.is_ok = is_ok
        cluster.version += 1
        cluster.notify_routes()
        cluster.emit(ClusterStateChanged(reason, reachable_voters(cluster), len(cluster.voters())))
