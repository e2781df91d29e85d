"""Asking others about suspects.

Suspicions travel with every PING and PONG, but the next regular one may be seconds away. So a voter
that begins to suspect another voter pings some others at once, and they answer with suspicions of
their own: the first eight healthy voters by id. Everybody asks the same ones, so in a large
cluster, too, a few nodes soon know all suspicions. As long as there is no majority, the question is
repeated after half the time that the matter has lasted. The replicas of the suspect ask as well:
they are the ones who have to act. If nothing is decided after a tenth of a second, so do all other
nodes: the voters may all be Redis' nodes, which do not ask.

Differs from Redis, whose nodes send suspicions with their next regular ping only. They
understand ours all the same, and answer. But they begin to count at their next ping, not when the
link breaks, and so suspect up to half a node timeout later. For so long the pauses stay short.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from cluster import heartbeats
from cluster.nodes import Health, Node
from pyredis.pace import NEVER, next_try

if TYPE_CHECKING:
    from cluster.view import Cluster

WITNESSES: Final = 8
PATIENCE_MS: Final = 100  # of those whom it does not concern
PAUSE_BY_NODE_MS: Final = 10  # so a witness gets as many questions in a cluster of any size


def ask_about_suspects(cluster: Cluster) -> int:
    """Ask others about suspects on whom much depends; returns when to do so again."""
    myself, next_ms, is_due = cluster.myself, NEVER, False
    for suspect in cluster.suspects:
        if suspect.is_voter:
            is_ours = myself.is_voter or myself.primary is suspect
            at_ms = 0 if is_ours else suspect.health_since_ms + PATIENCE_MS
            if suspect.asked_ms:
                at_ms = _again_ms(cluster, suspect)
            if at_ms <= cluster.now_ms:
                is_due = True
                suspect.asked_ms = cluster.now_ms
                at_ms = _again_ms(cluster, suspect)
            next_ms = min(next_ms, at_ms)
    if is_due:
        for witness in witnesses(cluster):
            heartbeats.ping(cluster, witness)
    return next_ms


def _again_ms(cluster: Cluster, suspect: Node) -> int:
    longest_ms = cluster.node_timeout_ms // 2
    if suspect.asked_ms - suspect.health_since_ms <= longest_ms:
        longest_ms = min(longest_ms, PAUSE_BY_NODE_MS * len(cluster.nodes))
    return next_try(suspect.health_since_ms, suspect.asked_ms, longest_ms)


def witnesses(cluster: Cluster) -> list[Node]:
    """Whom to ask, and who will be asked by all others."""
    able = [node for node in cluster.voters() if node.health is Health.OK and node.is_connected]
    return sorted(able, key=lambda node: node.id)[:WITNESSES]
