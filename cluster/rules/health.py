"""Failure detection: the PFAIL and FAIL flags.

    OK --ping unanswered for a node timeout--> PFAIL --a majority of the voters agrees--> FAIL
    PFAIL --the node answers--> OK
    FAIL --the node answers, and has no slots or was flagged two node timeouts ago--> OK

PFAIL ("possible failure") is one node's opinion. It spreads with the gossip of the regular pings.
Each node keeps the failure reports of the *voters*, the primaries with slots, for two node
timeouts. The first node to count a majority sets FAIL and broadcasts a FAIL message, which the
others accept without counting. Only FAIL starts an automatic failover.

Specification: "Failure detection".
"""

from typing import Final

from pyredis.base.quorum import majority
from pyredis.cluster.model import events, messages
from pyredis.cluster.model.nodes import Health, KnownNode
from pyredis.cluster.model.view import Cluster

TRANSITIONS: Final = {
    Health.OK: (Health.PFAIL, Health.FAIL),
    Health.PFAIL: (Health.OK, Health.FAIL),
    Health.FAIL: (Health.OK,),
}


def set_health(cluster: Cluster, node: KnownNode, health: Health) -> None:
    """Change a node's health. Every transition goes through here."""
    assert health in TRANSITIONS[node.health], (node.health, health)
    flagged = {Health.PFAIL: cluster.pfail_nodes, Health.FAIL: cluster.fail_nodes}
    if node.health in flagged:
        flagged[node.health].remove(node)
    if health in flagged:
        flagged[health].append(node)
    node.health = health
    node.health_since_ms = cluster.now_ms
    if health is not Health.PFAIL:  # nodes.conf records FAIL, but not PFAIL.
        cluster.save()
    cluster.schedule_rules()


def check_timeout(cluster: Cluster, node: KnownNode) -> None:
    """Flag ``node`` PFAIL if it has left a ping unanswered for the node timeout."""
    silent_since_ms = node.silent_since_ms()
    if node.health is not Health.OK or silent_since_ms is None:
        return
    silence_ms = cluster.now_ms - silent_since_ms
    if silence_ms >= cluster.node_timeout_ms:
        set_health(cluster, node, Health.PFAIL)
        cluster.emit(events.MarkedPfail(node.id, silence_ms, cluster.node_timeout_ms))
        # ``check_fail`` runs when another voter's report arrives, which a sole voter never gets.
        if cluster.voters() == [cluster.myself]:
            check_fail(cluster, node)


def on_pong(cluster: Cluster, node: KnownNode) -> None:
    """Record the answer to our ping, and clear the node's flag (``clearNodeFailureIfNeeded``)."""
    node.pong_ms = cluster.now_ms
    node.ping_pending_since_ms = None
    flagged_ms = cluster.now_ms - node.health_since_ms
    # A primary with slots keeps FAIL for a while, so that an election to replace it can finish.
    may_be_replaced = node.is_voter and flagged_ms <= 2 * cluster.node_timeout_ms
    if node.health is Health.PFAIL:
        cluster.emit(events.PfailCleared(node.id, flagged_ms))
        set_health(cluster, node, Health.OK)
    elif node.health is Health.FAIL and not may_be_replaced:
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
        cluster.log("verbose", f"Node {voter.id} reported node {node.id} as not reachable.")
    node.failure_reports[voter.id] = cluster.now_ms
    check_fail(cluster, node)


def report_ages(cluster: Cluster, node: KnownNode) -> tuple[int, ...]:
    """Return the age in milliseconds of each other voter's latest report about ``node``."""
    return tuple(
        cluster.now_ms - reported_ms
        for voter_id, reported_ms in node.failure_reports.items()
        if cluster.nodes[voter_id].is_voter
    )


def count_recent(report_ages_ms: tuple[int, ...], node_timeout_ms: int) -> int:
    """Return how many reports are valid. They expire, so that unrelated outages do not add up."""
    return sum(age_ms <= 2 * node_timeout_ms for age_ms in report_ages_ms)


def remove_report(cluster: Cluster, node: KnownNode, voter: KnownNode) -> None:
    """Record that ``voter`` reaches ``node`` (``clusterNodeDelFailureReport``)."""
    if node.failure_reports.pop(voter.id, None) is not None:
        cluster.log("verbose", f"Node {voter.id} reported node {node.id} is back online.")


def count_reports(cluster: Cluster, node: KnownNode) -> int:
    """Return how many other voters report ``node`` (``clusterNodeFailureReportsCount``)."""
    return count_recent(report_ages(cluster, node), cluster.node_timeout_ms)


def count_agreeing_voters(cluster: Cluster, node: KnownNode) -> int:
    """Return how many voters, including this node, flag ``node`` PFAIL or FAIL."""
    has_own_report = cluster.myself.is_voter and node.health is not Health.OK
    return count_reports(cluster, node) + (1 if has_own_report else 0)


def has_failed(
    is_pfail: bool,
    is_voter: bool,
    report_ages_ms: tuple[int, ...],
    voters: int,
    node_timeout_ms: int,
) -> bool:
    """Return whether we flag a node PFAIL, and a majority of the voters agrees.

    ``is_voter`` says whether we are a voter, whose own opinion counts like a report.
    """
    # Reports alone are not enough: we must be unable to reach the node ourselves.
    if not is_pfail:
        return False
    agreeing = count_recent(report_ages_ms, node_timeout_ms) + (1 if is_voter else 0)
    # A minority must not declare failures: it may be the side that is cut off.
    return agreeing >= majority(voters)


def check_fail(cluster: Cluster, node: KnownNode) -> None:
    """Raise PFAIL to FAIL if a majority agrees, and tell all (``markNodeAsFailingIfNeeded``)."""
    if node.health is Health.FAIL:
        return
    is_pfail = node.health is Health.PFAIL
    ages_ms = report_ages(cluster, node)
    voters = len(cluster.voters())
    if not has_failed(is_pfail, cluster.myself.is_voter, ages_ms, voters, cluster.node_timeout_ms):
        return
    cluster.emit(events.MarkedFail(node.id, count_agreeing_voters(cluster, node), majority(voters)))
    set_health(cluster, node, Health.FAIL)
    cluster.send(cluster.nodes.values(), messages.FAIL, messages.Failure(node.id))


def on_fail(cluster: Cluster, sender: KnownNode, failure: messages.Failure) -> None:
    """Handle a FAIL message: flag the node at once, since the sender has counted a majority."""
    node = cluster.nodes.get(failure.node_id)
    if node is not None and node is not cluster.myself and node.health is not Health.FAIL:
        cluster.emit(events.FailReceived(node.id, sender.id))
        set_health(cluster, node, Health.FAIL)
