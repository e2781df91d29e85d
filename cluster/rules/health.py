"""Failure detection: the PFAIL and FAIL flags.

    OK --ping unanswered for a node timeout--> PFAIL --a majority of the voters agrees--> FAIL
    PFAIL --the node answers--> OK
    FAIL --the node answers (a slot owner: two node timeouts after FAIL at the earliest)--> OK

PFAIL ("possible failure") is one node's opinion. It spreads by gossip. Each node keeps the failure
reports of the voters for two node timeouts. The first node to count a majority sets FAIL and
broadcasts a FAIL message, which the others accept without counting. Only FAIL starts an automatic
failover.

Specification: "Failure detection".
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from pyredis.base.quorum import majority
from pyredis.base.timers import NEVER
from pyredis.cluster.model import messages
from pyredis.cluster.model.events import (
    FailCleared,
    FailReceived,
    MarkedFail,
    MarkedPfail,
    PfailCleared,
)
from pyredis.cluster.model.messages import Failure
from pyredis.cluster.model.nodes import Health, KnownNode

if TYPE_CHECKING:
    from pyredis.cluster.model.view import Cluster

TRANSITIONS: Final = {
    Health.OK: (Health.PFAIL, Health.FAIL),
    Health.PFAIL: (Health.OK, Health.FAIL),
    Health.FAIL: (Health.OK,),
}


def set_health(cluster: Cluster, node: KnownNode, health: Health) -> None:
    """Change a node's health. Every transition goes through here."""
    assert health in TRANSITIONS[node.health], (node.health, health)
    for state, nodes in ((Health.PFAIL, cluster.pfail_nodes), (Health.FAIL, cluster.fail_nodes)):
        if node.health is state:
            nodes.remove(node)
        if health is state:
            nodes.append(node)
    node.health = health
    node.health_since_ms = cluster.now_ms
    node.polled_ms = None
    if health is not Health.PFAIL:  # FAIL is kept in nodes.conf, and PFAIL is not
        cluster.save()
    cluster.schedule_rules()


def check(cluster: Cluster, node: KnownNode) -> int:
    """Set or clear a node's PFAIL and FAIL flags as time passes. Return the next deadline."""
    since_ms, timeout_ms = node.silent_since_ms(), cluster.node_timeout_ms
    if since_ms is None:
        return _clear_if_reachable(cluster, node)
    if node.health is Health.OK:
        if cluster.now_ms < since_ms + timeout_ms:
            return since_ms + timeout_ms
        set_health(cluster, node, Health.PFAIL)
        cluster.emit(MarkedPfail(node.id, cluster.now_ms - since_ms, timeout_ms))
    check_fail(cluster, node)
    return cluster.stale_deadline()  # a PONG or a failure report also triggers the next check


def _clear_if_reachable(cluster: Cluster, node: KnownNode) -> int:
    """Clear the flags of a node that answers again (``clearNodeFailureIfNeeded``)."""
    if node.health is Health.OK:
        return NEVER
    # A replica may be taking over this primary's slots: give the election time to finish. Nodes
    # without slots are never replaced, so they are cleared at once.
    if node.health is Health.FAIL and node.is_voter:
        at_ms = node.health_since_ms + 2 * cluster.node_timeout_ms
        if cluster.now_ms < at_ms:
            return at_ms
    cleared = FailCleared if node.health is Health.FAIL else PfailCleared
    cluster.emit(cleared(node.id, cluster.now_ms - node.health_since_ms))
    set_health(cluster, node, Health.OK)
    return NEVER


# Agreement


def reachable_voters(cluster: Cluster) -> int:
    """Return how many voters are flagged neither PFAIL nor FAIL."""
    unhealthy = sum(
        node.is_voter for nodes in (cluster.pfail_nodes, cluster.fail_nodes) for node in nodes
    )
    return len(cluster.voters()) - unhealthy


def has_majority(cluster: Cluster) -> bool:
    """Return whether a majority of the voters is reachable from this node."""
    return reachable_voters(cluster) >= majority(len(cluster.voters()))


def add_report(cluster: Cluster, node: KnownNode, voter: KnownNode) -> None:
    """Record that ``voter`` flags ``node`` PFAIL or FAIL (``clusterNodeAddFailureReport``)."""
    if node is cluster.myself or node is voter:
        return
    if voter.id not in node.failure_reports:
        cluster.log("debug", f"Node {voter.id} reported node {node.id} as not reachable.")
    node.failure_reports[voter.id] = cluster.now_ms
    check_fail(cluster, node)


def count_reports(cluster: Cluster, node: KnownNode) -> int:
    """Return how many other voters report ``node`` as failing, after dropping invalid reports.

    Redis: ``clusterNodeFailureReportsCount``.
    """
    oldest_ms = cluster.now_ms - 2 * cluster.node_timeout_ms
    for voter_id, since_ms in list(node.failure_reports.items()):
        # Reports expire, so that unrelated outages do not add up to a majority.
        # Differs from Redis: the report of a replaced primary is dropped too, or its shard would
        # count twice.
        if since_ms < oldest_ms or not cluster.nodes[voter_id].is_voter:
            del node.failure_reports[voter_id]
    return len(node.failure_reports)


def count_agreeing_voters(cluster: Cluster, node: KnownNode) -> int:
    """Return how many voters, including this node, flag ``node`` PFAIL or FAIL.

    Differs from Redis 7.4, which also counts primaries without slots. They are not part of the
    total of which a majority is needed, so with them a minority of the voters could set FAIL.
    """
    return count_reports(cluster, node) + (cluster.myself.is_voter and node.health is not Health.OK)


def has_failed(cluster: Cluster, node: KnownNode) -> bool:
    """Return whether this node flags ``node`` PFAIL, and a majority of the voters agrees."""
    # Reports alone are not enough: this node must be unable to reach the node too.
    if node.health is not Health.PFAIL:
        return False
    # A minority must not declare failures: it may be the side that is cut off.
    return count_agreeing_voters(cluster, node) >= majority(len(cluster.voters()))


def check_fail(cluster: Cluster, node: KnownNode) -> None:
    """Raise PFAIL to FAIL, and broadcast it, if a majority of the voters reports the node.

    Redis: ``markNodeAsFailingIfNeeded``.
    """
    # Differs from Redis: after a stall of this process, the reports that queued up are stale, so
    # FAIL is not set until all nodes have had a node timeout to answer.
    if node.health is Health.FAIL or cluster.is_stale or not has_failed(cluster, node):
        return
    reports, needed = count_agreeing_voters(cluster, node), majority(len(cluster.voters()))
    cluster.emit(MarkedFail(node.id, reports, needed))
    set_health(cluster, node, Health.FAIL)
    cluster.send(cluster.nodes.values(), messages.FAIL, Failure(node.id))


def on_fail(cluster: Cluster, sender: KnownNode, failure: Failure) -> None:
    """Handle a FAIL message: flag the node at once, since the sender has counted a majority."""
    node = cluster.nodes.get(failure.node_id)
    # We were declared failed during a stall, so a failover may be under way (``availability.py``).
    if node is cluster.myself and cluster.stall is not None:
        cluster.stall = cluster.stall._replace(is_failed=True)
    if node is None or node is cluster.myself or node.health is Health.FAIL:
        return
    cluster.emit(FailReceived(node.id, sender.id))
    set_health(cluster, node, Health.FAIL)
