"""Who has failed.

    OK --it has owed an answer for node-timeout--> PFAIL --a majority of the voters agrees--> FAIL
    PFAIL --it answers--> OK
    FAIL --it answers, and nobody took its place--> OK

A suspicion is one node's opinion. Its only effect is that others hear of it. Failure is an
agreement: the voters send their suspicions, each remembers who said what for twice the node
timeout, and whoever counts a majority informs everybody. Those need not count any more.

The reports that have waited for a process that was stopped are old. So after a stop
it declares nobody failed until all have had a node timeout to answer.

**Coming back.** A replica, or a primary without slots, is OK as soon as it answers. The owner of
slots remains failed for twice the node timeout, since somebody may be taking its place.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from cluster import messages
from cluster.messages import Failure
from cluster.nodes import Health, Node
from pyredis.pace import NEVER
from pyredis.quorum import majority

if TYPE_CHECKING:
    from cluster.view import Cluster

TRANSITIONS: Final = {
    Health.OK: (Health.PFAIL, Health.FAIL),
    Health.PFAIL: (Health.OK, Health.FAIL),
    Health.FAIL: (Health.OK,),
}


def become(cluster: Cluster, node: Node, health: Health) -> None:
    """The one place where a node's health changes."""
    assert health in TRANSITIONS[node.health], (node.health, health)
    for state, nodes in ((Health.PFAIL, cluster.suspects), (Health.FAIL, cluster.failed)):
        if node.health is state:
            nodes.remove(node)
        if health is state:
            nodes.append(node)
    node.health = health
    node.health_since_ms = cluster.now_ms
    node.asked_ms = 0
    if health is not Health.PFAIL:
        cluster.save()
    cluster.wake()


def judge(cluster: Cluster, node: Node) -> int:
    """Suspect a node that has been silent for too long; returns when to look again."""
    if node.owes_since_ms is None:
        return _recover(cluster, node)
    if node.health is not Health.OK:
        agree(cluster, node)
        return _trust_ms(cluster)  # its answer wakes us, too
    at_ms = max(node.owes_since_ms, node.heard_ms) + cluster.node_timeout_ms
    if cluster.now_ms < at_ms:
        return at_ms
    become(cluster, node, Health.PFAIL)
    cluster.log("debug", f"*** NODE {node.id} possibly failing")
    agree(cluster, node)
    return _trust_ms(cluster)


def _trust_ms(cluster: Cluster) -> int:
    """When we will trust our suspicions again; ``NEVER`` if we do already."""
    return cluster.unsure_until_ms if cluster.now_ms < cluster.unsure_until_ms else NEVER


def _recover(cluster: Cluster, node: Node) -> int:
    if node.health is Health.OK:
        return NEVER
    if node.health is Health.FAIL and node.is_voter:
        at_ms = node.health_since_ms + 2 * cluster.node_timeout_ms
        if cluster.now_ms < at_ms:
            return at_ms
    if node.health is Health.FAIL:
        cluster.log("notice", f"Clear FAIL state for node {node.id}: it is reachable again.")
    become(cluster, node, Health.OK)
    return NEVER


# Agreement


def living_voters(cluster: Cluster) -> int:
    """How many voters can decide something, as far as we see."""
    unhealthy = sum(node.is_voter for nodes in (cluster.suspects, cluster.failed) for node in nodes)
    return len(cluster.voters()) - unhealthy


def has_majority(cluster: Cluster) -> bool:
    """Whether so many voters are alive that they can agree on something."""
    return living_voters(cluster) >= majority(len(cluster.voters()))


def report(cluster: Cluster, node: Node, voter: Node) -> None:
    """A voter says that it suspects a node."""
    if node is cluster.myself or node is voter:
        return
    if voter.id not in node.reports:
        cluster.log("debug", f"Node {voter.id} reported node {node.id} as not reachable.")
    node.reports[voter.id] = cluster.now_ms
    agree(cluster, node)


def count_reports(cluster: Cluster, node: Node) -> int:
    """How many other voters suspect a node. Removes the reports that have expired.

    The word of one that was replaced since counts no more, or its shard would count twice.
    """
    oldest_ms = cluster.now_ms - 2 * cluster.node_timeout_ms
    for voter_id, since_ms in list(node.reports.items()):
        if since_ms < oldest_ms or not cluster.nodes[voter_id].is_voter:
            del node.reports[voter_id]
    return len(node.reports)


def suspecting(cluster: Cluster, node: Node) -> int:
    """How many voters suspect a node, ourselves included."""
    return count_reports(cluster, node) + (cluster.myself.is_voter and node.health is not Health.OK)


def agree(cluster: Cluster, node: Node) -> None:
    """Declare a node failed if we suspect it, and a majority does."""
    if node.health is not Health.PFAIL or cluster.now_ms < cluster.unsure_until_ms:
        return
    if suspecting(cluster, node) >= majority(len(cluster.voters())):
        cluster.log("notice", f"Marking node {node.id} as failing (quorum reached).")
        become(cluster, node, Health.FAIL)
        cluster.tell(cluster.nodes.values(), messages.FAIL, Failure(node.id))


def hear_failure(cluster: Cluster, sender: Node, failure: Failure) -> None:
    """Somebody has counted a majority."""
    node = cluster.nodes.get(failure.node_id)
    if node is cluster.myself and cluster.stall is not None:
        cluster.stall = cluster.stall._replace(is_failed=True)
    if node is None or node is cluster.myself or node.health is Health.FAIL:
        return
    cluster.log("notice", f"FAIL message received from {sender.id} about {node.id}")
    become(cluster, node, Health.FAIL)
