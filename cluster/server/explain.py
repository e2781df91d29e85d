"""CLUSTER WHY: what blocks a failover, and which failures the cluster would survive.

Each answer checks the conditions in the same order as the rules, and stops at the first that is not
met, so it names the one thing that has to change. Nothing is decided here: reasons, deadlines and
counts come from the functions that the rules use.

``survives`` applies the same arithmetic to a hypothetical loss of one node, or of all nodes on a
host.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from pyredis.cluster.model import slots
from pyredis.cluster.model.nodes import Health, KnownNode
from pyredis.cluster.rules import availability, election, health
from pyredis.quorum import majority
from pyredis.timers import NEVER

if TYPE_CHECKING:
    from collections.abc import Collection

    from pyredis.cluster.model.view import Cluster

ELECTION_MS: Final = 50  # an estimate, for a round trip of 1 ms and an fsync of 10 ms


def why(cluster: Cluster) -> dict[bytes, object]:
    """Return the reply of CLUSTER WHY: a map from each topic to a line or a list of lines."""
    answers: dict[str, str | list[str]] = {
        "state": _state(cluster),
        "failover": _failover(cluster),
        "expected-time": _expected(cluster),
        "suspects": [_pfail(cluster, node) for node in cluster.pfail_nodes],
        "replicas": _replicas(cluster),
        "votes": list(cluster.vote_history),
        "losses": _losses(cluster),
    }
    return {
        topic.encode(): answer.encode()
        if isinstance(answer, str)
        else [line.encode() for line in answer]
        for topic, answer in answers.items()
    }


def name(node: KnownNode) -> str:
    """Return ``host:port`` for display, or "this node" if the node has no port recorded."""
    return f"{node.host}:{node.port}" if node.port else "this node"


def seconds(duration_ms: int) -> str:
    """Format a duration for display, such as ``1.5 s``."""
    return f"{duration_ms / 1000:.1f} s"


# What is wrong now


def _state(cluster: Cluster) -> str:
    reason = availability.why_down(cluster)
    if cluster.is_ok:
        return "clients are served"
    if reason is not None:
        return f"no clients are served: {reason}"
    if availability.ready_ms(cluster) == NEVER:
        return "no clients are served: no majority of the voters has answered since our start"
    wait_ms = max(0, availability.ready_ms(cluster) - cluster.now_ms)
    return f"clients are served in {seconds(wait_ms)}: somebody may have taken our place"


def _failover(cluster: Cluster) -> str:
    myself, attempt = cluster.myself, cluster.election
    reason = election.why_ineligible(cluster)
    if reason is not None:
        return f"none by this node: {reason}"
    if attempt.epoch:
        count, needed = len(attempt.votes[attempt.epoch]), majority(len(cluster.voters()))
        return f"{count} votes of {needed} that are needed, in epoch {attempt.epoch}"
    wait_ms = max(0, election.delay_end_ms(cluster) - cluster.now_ms)
    return (
        f"this node asks for votes in {wait_ms} ms: {election.rank(cluster)} replicas of "
        f"{name(myself.shard)} know more, {election.shard_rank(cluster)} other shards go first"
    )


def _expected(cluster: Cluster) -> str:
    """Describe how long a shard would be without a primary after a crash."""
    timeout_ms = cluster.node_timeout_ms
    return (
        f"about {seconds(timeout_ms + ELECTION_MS)} after a crash, most of it "
        f"cluster-node-timeout {timeout_ms}"
    )


def _pfail(cluster: Cluster, node: KnownNode) -> str:
    count, voters = health.count_failure_votes(cluster, node), cluster.voters()
    silence = seconds(cluster.now_ms - (node.ping_pending_since_ms or cluster.now_ms))
    line = (
        f"{name(node)} has not answered for {silence}; {count} of {len(voters)} voters suspect it"
    )
    if count < majority(len(voters)):
        line += f", {majority(len(voters))} are needed to declare it failed"
    return line


def _replicas(cluster: Cluster) -> list[str]:
    """List the replicas that could replace our shard's primary, in election order."""
    nodes = [*election.siblings(cluster)]
    if cluster.myself.is_replica:
        nodes.append(cluster.myself)
    offsets = {node: node.offset for node in nodes} | {cluster.myself: cluster.server.offset()}
    nodes.sort(key=lambda node: (-offsets[node], node.id))
    return [
        f"{rank}. {name(node)}: offset {offsets[node]}, id {node.id}"
        for rank, node in enumerate(nodes, 1)
    ]


# What would happen


def survives(cluster: Cluster, lost: Collection[KnownNode]) -> str | None:
    """Describe what would be unavailable without the nodes ``lost``; None if nothing would."""
    voters = cluster.voters()
    healthy = [node for node in voters if node.health is Health.OK and node not in lost]
    orphans = [node for node in voters if node not in healthy]
    if not orphans:
        return None
    if len(healthy) < majority(len(voters)):
        return f"everything: {len(healthy)} of {len(voters)} voters left, a majority is needed"
    gone = 0
    for primary in orphans:
        successors = [
            node
            for node in cluster.replicas(primary)
            if node.health is Health.OK and node not in lost and not node.no_failover
        ]
        gone |= 0 if successors else primary.slots
    if not gone:
        return None
    if cluster.settings.cluster_require_full_coverage:
        return f"everything: nobody would have the slots {slots.describe(gone)}"
    return f"the slots {slots.describe(gone)}"


def _losses(cluster: Cluster) -> list[str]:
    """List the single nodes and hosts whose loss would cause an outage."""
    groups = {name(node): [node] for node in cluster.nodes.values()}
    hosts: dict[str, list[KnownNode]] = {}
    for node in cluster.nodes.values():
        hosts.setdefault(node.host, []).append(node)
    if len(hosts) > 1:
        groups |= {f"host {host}": nodes for host, nodes in hosts.items()}
    lines = []
    for what, nodes in groups.items():
        outage = survives(cluster, nodes)
        if outage is not None:
            lines.append(f"without {what}: {outage}")
    return lines or ["any one node or host may be lost"]
