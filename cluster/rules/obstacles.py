"""The log line ``Currently unable to failover``, which says why a replica is still a replica.

Nothing is decided here. A failover that takes its usual time logs nothing; after that, a reason is
logged when it changes, and again every ten seconds.

Redis: ``clusterLogCantFailover``, whose texts operators search for.
"""

from typing import Final

from pyredis.cluster.model.events import Ineligibility
from pyredis.cluster.model.failover import Obstacle
from pyredis.cluster.model.nodes import Health
from pyredis.cluster.model.view import Cluster
from pyredis.cluster.rules import election

QUIET_MS: Final = 5000  # Logging begins this long and one node timeout after the FAIL flag.
REPEAT_MS: Final = 10_000


def find(cluster: Cluster) -> Obstacle | None:
    """Return what keeps this replica from replacing its primary; None if it has no reason to."""
    reason = election.why_ineligible(cluster)
    attempt = cluster.election
    if reason is Ineligibility.DATA_TOO_OLD:
        return Obstacle.DATA_TOO_OLD
    if reason is not None or attempt is None:
        return None
    if cluster.now_ms < attempt.start_ms:
        return Obstacle.DELAY
    if cluster.now_ms > attempt.start_ms + election.timeout_ms(cluster):
        return Obstacle.EXPIRED
    return None if attempt.epoch is None else Obstacle.VOTES


def log(cluster: Cluster) -> None:
    """Log the present obstacle, unless it is too early for that, or it was logged recently."""
    obstacle, primary = find(cluster), cluster.myself.shard
    quiet_until_ms = primary.health_since_ms + cluster.node_timeout_ms + QUIET_MS
    if obstacle is None or (primary.health is Health.FAIL and cluster.now_ms < quiet_until_ms):
        cluster.obstacle = None
        return
    if obstacle is cluster.obstacle and cluster.now_ms < cluster.obstacle_logged_ms + REPEAT_MS:
        return
    cluster.obstacle = obstacle
    cluster.obstacle_logged_ms = cluster.now_ms
    cluster.log("notice", f"Currently unable to failover: {obstacle.value}")
    if cluster.election is not None and obstacle in (Obstacle.VOTES, Obstacle.EXPIRED):
        needed, count = election.votes_needed(cluster), len(cluster.election.votes)
        cluster.log("notice", f"Needed quorum: {needed}. Number of votes received so far: {count}")
