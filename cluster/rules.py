"""All rules, in the order in which they are applied.

A rule does what is due and returns when it wants to be called again. There are those for each
contact, which are in ``heartbeats.tend``, and those for the cluster as a whole. If one of them
changes what another has looked at already, it wakes the cluster, and all are asked once more.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from cluster import claims, election, handover, heartbeats, inquiry, spares, state

if TYPE_CHECKING:
    from cluster.view import Cluster

Rule = Callable[["Cluster"], int]

RULES: Final[tuple[Rule, ...]] = (
    inquiry.ask_about_suspects,
    handover.advance,
    election.run,
    state.end_stall,
    state.update,
    claims.end_withholding,
    spares.migrate,
    heartbeats.ping_at_random,
    heartbeats.announce_changes,
)

_ROUNDS_MAX: Final = 100


def tend(cluster: Cluster) -> None:
    """Apply the rules until none is due; ``deadline`` is when to come again."""
    agenda = cluster.agenda
    for _ in range(_ROUNDS_MAX):
        while (contact := agenda.pop(cluster.now_ms)) is not None:
            agenda.put(heartbeats.tend(cluster, contact), contact)
        if cluster.tend_ms > cluster.now_ms and not cluster.is_awake:
            return
        cluster.is_awake = False
        cluster.tend_ms = min(rule(cluster) for rule in RULES)
    raise AssertionError("the rules do not come to rest")


def deadline(cluster: Cluster) -> int:
    """When somebody or something is due next."""
    return min(cluster.agenda.next_ms(), cluster.tend_ms, cluster.save_at_ms, cluster.sync_at_ms)
