"""The time-driven rules and the loop that runs them: the counterpart of ``clusterCron``.

A rule does what is due and returns its next deadline, whereas Redis polls at 10 Hz. The per-node
rules are in ``heartbeats.run_rules``; the cluster-wide rules are in ``RULES``. A rule that changes
the input of another calls ``Cluster.schedule_rules``, and all of them run again.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from pyredis.cluster.rules import (
    availability,
    election,
    failure_reports,
    heartbeats,
    manual_failover,
    replica_migration,
    withholding,
)

if TYPE_CHECKING:
    from pyredis.cluster.model.view import Cluster

Rule = Callable[["Cluster"], int]


def _run_election(cluster: Cluster) -> int:
    """Run the election of a manual failover if there is one, otherwise the automatic one."""
    if cluster.manual_failover.is_electing:
        return manual_failover.run_election(cluster)
    return election.run(cluster)


RULES: Final[tuple[Rule, ...]] = (
    failure_reports.collect_failure_reports,
    manual_failover.advance,
    _run_election,
    availability.end_stall,
    availability.update,
    withholding.end_withholding,
    replica_migration.migrate,
    heartbeats.ping_at_random,
    heartbeats.announce_changes,
)

_ROUNDS_MAX: Final = 100


def run_rules(cluster: Cluster) -> None:
    """Run the rules until none is due."""
    timers = cluster.timers
    for _ in range(_ROUNDS_MAX):
        while (peer := timers.pop(cluster.now_ms)) is not None:
            timers.schedule(heartbeats.run_rules(cluster, peer), peer)
        if cluster.due_ms > cluster.now_ms and not cluster.rules_are_due:
            return
        cluster.rules_are_due = False
        cluster.due_ms = min(rule(cluster) for rule in RULES)
    raise AssertionError("the rules do not converge")


def deadline(cluster: Cluster) -> int:
    """Return the earliest time at which a rule or a write of ``nodes.conf`` is due."""
    return min(cluster.timers.next_ms(), cluster.due_ms, cluster.save_at_ms, cluster.sync_at_ms)
