"""Withheld claims: a short delay before slots from CLUSTER ADDSLOTS are announced.

``redis-cli --cluster fix`` gives a slot to the node with most of its keys, and only then makes the
old owner release it. An old owner that sees the new claim in between deletes its keys. So the claim
is withheld while another primary still claims the slot, for two seconds at most.

A slot with keys waits briefly even if no other node claims it. The tool gives up, and leaves keys
behind, if a node that has released the slot learns of the new owner between two commands.

Differs from Redis: Redis needs no such rule. It sends the claim only with its next regular ping,
and so usually wins this race. We announce all other changes at once (``heartbeats.py``).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from pyredis.base.timers import NEVER

if TYPE_CHECKING:
    from pyredis.cluster.model.view import Cluster

WITHHOLD_MIN_MS: Final = 250  # for a slot with keys, or one that its old owner releases at once
WITHHOLD_MS: Final = 2000  # while another primary claims the slot


def withhold(cluster: Cluster, taken: int) -> None:
    """Delay our claim to the slots ``taken`` by ADDSLOTS, if it could arrive too early."""
    # The tool adds one slot at a time. Counting the keys of thousands of slots would be slow.
    has_keys = taken.bit_count() == 1 and cluster.server.count_keys(taken.bit_length() - 1)
    if contested := taken if has_keys else taken & _claimed_by_others(cluster):
        cluster.withheld_slots |= contested
        cluster.withheld_ms = cluster.now_ms


def end_withholding(cluster: Cluster) -> int:
    """Claim withheld slots once they are released or the time is up. Return the next deadline."""
    if not cluster.withheld_slots:
        return NEVER
    if cluster.now_ms < cluster.withheld_ms + WITHHOLD_MIN_MS:
        return cluster.withheld_ms + WITHHOLD_MIN_MS
    end_ms = cluster.withheld_ms + WITHHOLD_MS
    left = 0 if cluster.now_ms >= end_ms else cluster.withheld_slots & _claimed_by_others(cluster)
    if left != cluster.withheld_slots:
        cluster.withheld_slots = left
        cluster.changed()
    return end_ms if left else NEVER


def _claimed_by_others(cluster: Cluster) -> int:
    """Return the slots in the latest headers of the connected primaries."""
    found = 0
    for node in cluster.nodes.values():
        if node.header is not None and not node.is_replica and node.is_connected:
            found |= node.header.slots
    return found
