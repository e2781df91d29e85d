"""Collecting failure reports quickly, so that PFAIL becomes FAIL within milliseconds.

Failure reports travel in every PING and PONG, but the next regular one may be seconds away. So a
voter that flags another voter PFAIL at once pings the *witnesses*, the first eight healthy voters
by ID, whose PONGs carry their own reports. All nodes pick the same witnesses, so even in a large
cluster a few nodes soon have all reports. The pings are repeated with backoff until there is a
majority. The replicas of the flagged node ask too, since they have to act. After 100 ms so do all
other nodes, because the voters may all be Redis nodes, which do not ask.

Differs from Redis: Redis nodes send failure reports only with their regular pings. They answer ours
all the same. But their node timeout starts at their next ping, not when the link breaks, so they
set PFAIL up to half a node timeout later. The backoff stays short for that long.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from pyredis.base.timers import NEVER, next_retry_ms
from pyredis.cluster.model.nodes import Health, KnownNode
from pyredis.cluster.rules import heartbeats

if TYPE_CHECKING:
    from pyredis.cluster.model.view import Cluster

WITNESSES: Final = 8
BYSTANDER_DELAY_MS: Final = 100  # for nodes that are neither voters nor that node's replicas
BACKOFF_PER_NODE_MS: Final = 10  # per node, so that a witness' load is independent of cluster size


def collect_failure_reports(cluster: Cluster) -> int:
    """Ping the witnesses while a voter is flagged PFAIL. Return the next deadline."""
    next_ms, is_due = NEVER, False
    for node in cluster.pfail_nodes:
        if node.is_voter:  # no failover waits for the FAIL of any other node
            if _poll_ms(cluster, node) <= cluster.now_ms:
                is_due, node.polled_ms = True, cluster.now_ms
            next_ms = min(next_ms, _poll_ms(cluster, node))
    if is_due:
        for witness in witnesses(cluster):
            heartbeats.ping(cluster, witness)
    return next_ms


def _poll_ms(cluster: Cluster, node: KnownNode) -> int:
    """Return when to ask the witnesses about ``node``, which is flagged PFAIL."""
    if node.polled_ms is None:
        is_involved = cluster.myself.is_voter or cluster.myself.primary is node
        return node.health_since_ms + (0 if is_involved else BYSTANDER_DELAY_MS)
    longest_ms = cluster.node_timeout_ms // 2
    if node.polled_ms - node.health_since_ms <= longest_ms:  # Redis voters may still set PFAIL
        longest_ms = min(longest_ms, BACKOFF_PER_NODE_MS * len(cluster.nodes))
    return next_retry_ms(node.health_since_ms, node.polled_ms, longest_ms)


def witnesses(cluster: Cluster) -> list[KnownNode]:
    """Return the nodes to ask for failure reports: the first healthy, connected voters by ID."""
    healthy = [node for node in cluster.voters() if node.health is Health.OK and node.is_connected]
    return sorted(healthy, key=lambda node: node.id)[:WITNESSES]
