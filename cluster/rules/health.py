"""Failure detection: the PFAIL and FAIL flags.

    OK --ping unanswered for a node timeout--> PFAIL --a majority agrees--> FAIL
    PFAIL --the node answers--> OK
    FAIL --the node answers, and has no slots or was flagged two node timeouts ago--> OK

PFAIL ("possible failure") is one node's opinion. It spreads with the gossip of the regular pings.
Each node keeps the failure reports of the primaries for two node timeouts. The first node to count
a majority sets FAIL and broadcasts a FAIL message, which the others accept without counting. Only
FAIL starts an automatic failover.

The size of that majority comes from the *voters*, the primaries with slots. But the report of a
primary without slots counts too, although it has no vote in the election.

Redis: ``markNodeAsFailingIfNeeded``, ``clearNodeFailureIfNeeded``.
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
    if health is not Health.PFAIL:  # A suspicion is saved only along with other changes.
        cluster.save()
    cluster.schedule_rules()


def adopt_flags(cluster: Cluster, node: KnownNode, flags: int) -> None:
    """Give a new node the health in ``flags``, which come from gossip or ``nodes.conf``."""
    if flags & messages.FAILED:
        set_health(cluster, node, Health.FAIL)
    elif flags & messages.PFAIL:
        set_health(cluster, node, Health.PFAIL)


def check_timeout(cluster: Cluster, node: KnownNode) -> None:
    """Flag ``node`` PFAIL if it has left a ping unanswered for longer than the node timeout."""
    silent_since_ms = node.silent_since_ms()
    if node.health is not Health.OK or silent_since_ms is None:
        return
    silence_ms = cluster.now_ms - silent_since_ms
    if silence_ms > cluster.node_timeout_ms:
        set_health(cluster, node, Health.PFAIL)
        cluster.emit(events.MarkedPfail(node.id, silence_ms, cluster.node_timeout_ms))
        # ``check_fail`` runs when a report arrives, which a cluster's only primary never gets.
        if not cluster.myself.is_replica and len(cluster.voters()) == 1:
            check_fail(cluster, node)


def fail_hold_ms(cluster: Cluster) -> int:
    """Return how long a voter keeps FAIL although it answers, so that an election can finish."""
    return 2 * cluster.node_timeout_ms


def on_pong(cluster: Cluster, node: KnownNode) -> None:
    """Record the answer to our ping, and clear the node's flag (``clearNodeFailureIfNeeded``)."""
    node.pong_ms = cluster.now_ms
    node.ping_pending_since_ms = None
    flagged_ms = cluster.now_ms - node.health_since_ms
    may_be_replaced = node.is_voter and flagged_ms <= fail_hold_ms(cluster)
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


def add_report(cluster: Cluster, node: KnownNode, primary: KnownNode) -> None:
    """Record that ``primary`` flags ``node`` PFAIL or FAIL (``clusterNodeAddFailureReport``)."""
    if node is cluster.myself or node is primary:
        return
    if primary.id not in node.failure_reports:
        cluster.log("verbose", f"Node {primary.id} reported node {node.id} as not reachable.")
    node.failure_reports[primary.id] = cluster.now_ms
    check_fail(cluster, node)


def report_ages(cluster: Cluster, node: KnownNode) -> tuple[int, ...]:
    """Return the age in milliseconds of each other primary's latest report about ``node``."""
    return tuple(cluster.now_ms - reported_ms for reported_ms in node.failure_reports.values())


def count_recent(report_ages_ms: tuple[int, ...], node_timeout_ms: int) -> int:
    """Return how many reports are valid. They expire, so that unrelated outages do not add up."""
    return sum(age_ms <= 2 * node_timeout_ms for age_ms in report_ages_ms)


def remove_report(cluster: Cluster, node: KnownNode, primary: KnownNode) -> None:
    """Record that ``primary`` reaches ``node`` (``clusterNodeDelFailureReport``)."""
    if node.failure_reports.pop(primary.id, None) is not None:
        cluster.log("verbose", f"Node {primary.id} reported node {node.id} is back online.")


def count_reports(cluster: Cluster, node: KnownNode) -> int:
    """Return how many other primaries report ``node`` (``clusterNodeFailureReportsCount``)."""
    return count_recent(report_ages(cluster, node), cluster.node_timeout_ms)


def has_failed(
    is_pfail: bool,
    is_primary: bool,
    report_ages_ms: tuple[int, ...],
    voters: int,
    node_timeout_ms: int,
) -> bool:
    """Return whether we flag a node PFAIL, and a majority agrees.

    ``is_primary`` says whether we are a primary, whose own opinion counts like a report.
    """
    # Reports alone are not enough: we must be unable to reach the node ourselves.
    if not is_pfail:
        return False
    agreeing = count_recent(report_ages_ms, node_timeout_ms) + (1 if is_primary else 0)
    # A minority must not declare failures: it may be the side that is cut off.
    return agreeing >= majority(voters)


def check_fail(cluster: Cluster, node: KnownNode) -> None:
    """Raise PFAIL to FAIL if a majority agrees, and tell all (``markNodeAsFailingIfNeeded``)."""
    if node.health is Health.FAIL:
        return
    is_pfail = node.health is Health.PFAIL
    is_primary = not cluster.myself.is_replica
    ages_ms = report_ages(cluster, node)
    voters = len(cluster.voters())
    if not has_failed(is_pfail, is_primary, ages_ms, voters, cluster.node_timeout_ms):
        return
    cluster.emit(events.MarkedFail(node.id, count_agreeing(cluster, node), majority(voters)))
    set_health(cluster, node, Health.FAIL)
    cluster.send(cluster.nodes.values(), messages.FAIL, messages.Failure(node.id))


def on_fail(cluster: Cluster, sender: KnownNode, failure: messages.Failure) -> None:
    """Handle a FAIL message: flag the node at once, since the sender has counted a majority."""
    node = cluster.nodes.get(failure.node_id)
    if node is not None and node is not cluster.myself and node.health is not Health.FAIL:
        cluster.emit(events.FailReceived(node.id, sender.id))
        set_health(cluster, node, Health.FAIL)


def count_agreeing(cluster: Cluster, node: KnownNode) -> int:
    """Return how many primaries, including this node, flag ``node`` PFAIL or FAIL.

    This number is only reported, in events and by CLUSTER WHY. ``has_failed`` makes the decision.
    """
    has_own_report = not cluster.myself.is_replica and node.health is not Health.OK
    return count_reports(cluster, node) + (1 if has_own_report else 0)
