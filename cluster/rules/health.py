"""Failure detection: the PFAIL and FAIL flags.

    OK --ping unanswered for a node timeout--> PFAIL --a majority of the voters agrees--> FAIL
    PFAIL --the node answers--> OK
    FAIL --the node answers (a slot owner: two node timeouts after FAIL at the earliest)--> OK

PFAIL ("possible failure") is one node's opinion. It spreads with the gossip of the regular pings.
Each node keeps the failure reports of the *voters*, the primaries with slots, for two node
timeouts. The first node to count a majority sets FAIL and broadcasts a FAIL message, which the
others accept without counting. Only FAIL starts an automatic failover.

Specification: "Failure detection".
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from pyredis.base.quorum import majority
from pyredis.cluster.model import events, messages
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
    if health is not Health.PFAIL:  # FAIL is kept in nodes.conf, and PFAIL is not
        cluster.save()
    cluster.schedule_rules()


def check_timeout(cluster: Cluster, node: KnownNode) -> None:
    """Flag ``node`` PFAIL if it has left a ping unanswered for the node timeout."""
    since_ms, timeout_ms = node.silent_since_ms(), cluster.node_timeout_ms
    if (
        node.health is Health.OK
        and since_ms is not None
        and cluster.now_ms - since_ms >= timeout_ms
    ):
        set_health(cluster, node, Health.PFAIL)
        cluster.emit(events.MarkedPfail(node.id, cluster.now_ms - since_ms, timeout_ms))
        # Reports are counted when one arrives, and none ever does on the only voter.
        if cluster.voters() == [cluster.myself]:
            check_fail(cluster, node)


def on_pong(cluster: Cluster, node: KnownNode) -> None:
    """Record the answer to our ping, and clear the node's flag (``clearNodeFailureIfNeeded``)."""
    node.pong_ms, node.ping_pending_since_ms = cluster.now_ms, None
    flagged_ms = cluster.now_ms - node.health_since_ms
    if node.health is Health.PFAIL:
        cluster.emit(events.PfailCleared(node.id, flagged_ms))
        set_health(cluster, node, Health.OK)
    # A replica may be taking over this primary's slots: give the election time to finish. Nodes
    # without slots are never replaced, so they are cleared at once.
    elif node.health is Health.FAIL and (
        not node.slots or flagged_ms > 2 * cluster.node_timeout_ms
    ):
        cluster.emit(events.FailCleared(node.id, flagged_ms))
        set_health(cluster, node, Health.OK)


# Agreement


def reachable_voters(cluster: Cluster) -> int:
    """Return how many voters are flagged neither PFAIL nor FAIL."""
    flagged = cluster.pfail_nodes + cluster.fail_nodes
    return len(cluster.voters()) - sum(node.is_voter for node in flagged)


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
    """Return how many other voters report ``node`` (``clusterNodeFailureReportsCount``)."""
    # Reports expire, so that unrelated outages do not add up to a majority.
    oldest_ms = cluster.now_ms - 2 * cluster.node_timeout_ms
    return sum(
        since_ms >= oldest_ms and cluster.nodes[voter_id].is_voter
        for voter_id, since_ms in node.failure_reports.items()
    )


def count_agreeing_voters(cluster: Cluster, node: KnownNode) -> int:
    """Return how many voters, including this node, flag ``node`` PFAIL or FAIL."""
    return count_reports(cluster, node) + (cluster.myself.is_voter and node.health is not Health.OK)


def has_failed(cluster: Cluster, node: KnownNode) -> bool:
    """Return whether this node flags ``node`` PFAIL, and a majority of the voters agrees."""
    # Reports alone are not enough: this node must be unable to reach the node too.
    if node.health is not Health.PFAIL:
        return False
    # A minority must not declare failures: it may be the side that is cut off.
    return count_agreeing_voters(cluster, node) >= majority(len(cluster.voters()))


def check_fail(cluster: Cluster, node: KnownNode) -> None:
    """Raise PFAIL to FAIL if a majority agrees, and tell all (``markNodeAsFailingIfNeeded``)."""
    if node.health is Health.FAIL or not has_failed(cluster, node):
        return
    reports, needed = count_agreeing_voters(cluster, node), majority(len(cluster.voters()))
    cluster.emit(events.MarkedFail(node.id, reports, needed))
    set_health(cluster, node, Health.FAIL)
    cluster.send(cluster.nodes.values(), messages.FAIL, messages.Failure(node.id))


def on_fail(cluster: Cluster, sender: KnownNode, failure: messages.Failure) -> None:
    """Handle a FAIL message: flag the node at once, since the sender has counted a majority."""
    node = cluster.nodes.get(failure.node_id)
    if node is not None and node is not cluster.myself and node.health is not Health.FAIL:
        cluster.emit(events.FailReceived(node.id, sender.id))
        set_health(cluster, node, Health.FAIL)
