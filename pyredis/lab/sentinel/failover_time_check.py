"""The check ``failover-time``: a primary that fails in a healthy group is replaced in time.

Each periodic check that finds a group healthy records a baseline. If the next one finds the primary
down, it sets a deadline. The promotion or the deadline, whichever comes first, uses up the baseline
and makes the check. ``liveness.py`` derives the limit.

Only chance keeps two Sentinels from becoming candidates together, and a split vote costs twice
``failover-timeout``. So if the group's first election has no winner, the limit grows by that time
for every two elections that begin. Those of other groups count, because they use the same epochs.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.lab.checks.losses import seconds
from pyredis.lab.nodes.node import ProcessState
from pyredis.lab.sentinel.group_view import (
    PERIOD_US,
    SLACK_US,
    GroupRecord,
    GroupView,
    GroupViews,
)
from pyredis.lab.world.world import US_PER_MS, US_PER_S
from pyredis.sentinel.model.events import Elected, ElectionLost, ElectionStarted
from pyredis.sentinel.rules.election import DESYNC_MS, next_attempt_ms

if TYPE_CHECKING:
    from pyredis.lab.checks.fault_timeline import FaultTimeline
    from pyredis.lab.nodes.node import SimNode
    from pyredis.lab.nodes.server import SimDataNode
    from pyredis.lab.run.simulation import Simulation
    from pyredis.sentinel.model.group import Group

_NEXT_QUESTION_US: Final = US_PER_S
_NEXT_INFO_US: Final = US_PER_S


class _Baseline(NamedTuple):
    """When a group was last healthy, and its primary then."""

    time_us: int
    primary: SimDataNode


class FailoverTimeCheck:
    """The check of the time from the failure of a primary to the promotion of a replica."""

    def __init__(self, run: Simulation, faults: FaultTimeline, views: GroupViews) -> None:
        self._run = run
        self._world = run.world
        self._faults = faults
        self._views = views
        self._baselines: dict[str, _Baseline] = {}  # by group

    def observe(self, view: GroupView) -> None:
        """Record that a group is healthy or, if its primary has failed, set the deadline."""
        record = view.record
        baseline = self._baselines.get(record.name)
        if baseline is not None and baseline.primary.state is not ProcessState.UP:
            deadline_us = baseline.primary.fault_free_us + self._limit_us(view, baseline)
            self._world.at(deadline_us, self._on_deadline, record, baseline)
        elif self._is_healthy(view):
            primary = self._run.nodes[view.primary_name]
            self._baselines[record.name] = _Baseline(self._world.now_us, primary)

    def on_promotion(self, record: GroupRecord) -> None:
        """Check a promotion that a Sentinel has just reported."""
        if record.name in self._baselines:
            self._check(record, is_replaced=True)

    def _on_deadline(self, record: GroupRecord, baseline: _Baseline) -> None:
        if self._baselines.get(record.name) is baseline:
            self._check(record, is_replaced=False)

    def _check(self, record: GroupRecord, *, is_replaced: bool) -> None:
        baseline = self._baselines.pop(record.name)
        view = self._views.of_running(record)
        if not view.groups or not self._is_single_failure(view, baseline):
            return
        old = baseline.primary
        limit_us = self._limit_us(view, baseline)
        spent_us = self._world.now_us - old.fault_free_us
        if not is_replaced and spent_us < limit_us:  # A split vote has moved the deadline.
            self._baselines[record.name] = baseline
            return
        self._run.checkers.checks_made["failover-time"] += 1
        if not is_replaced or spent_us > limit_us:
            detail = f"{record.name} has no new primary {seconds(limit_us)} after {old.name} failed"
            self._run.checkers.fail("failover-time", detail)

    def _is_single_failure(self, view: GroupView, baseline: _Baseline) -> bool:
        """Return whether the primary failed right after the baseline, and nothing else happened."""
        healthy_us, old = baseline
        if old.state is ProcessState.UP or self._faults.is_lossy:
            return False
        failed_us = old.fault_free_us
        hosts = [*self._views.sentinels, *self._views.members(view.record, view.groups)]
        others = [each for each in hosts if each is not old]
        detection_us = 2 * view.down_after_us  # The next PING is sent, and then times out.
        return (
            healthy_us <= failed_us <= healthy_us + PERIOD_US
            and self._last_fault_us(others, detection_us) <= healthy_us
            and all(each.last_command_us < healthy_us for each in others)
            and view.record.tilt_us <= failed_us
        )

    def _limit_us(self, view: GroupView, baseline: _Baseline) -> int:
        """Return the time allowed from the failure to the promotion, after the elections so far."""
        timeout_ms = max(each.settings.failover_timeout_ms for each in view.groups.values())
        retry_us = (2 * timeout_ms + DESYNC_MS) * US_PER_MS
        splits = self._split_votes(view.record, baseline.time_us)
        return _failover_limit_us(view) + splits * retry_us

    def _split_votes(self, record: GroupRecord, since_us: int) -> int:
        """Return how many split votes can have delayed the group's first leader."""
        decisions = [each for sentinel in self._views.sentinels for each in sentinel.decisions]
        decisions.sort(key=lambda decision: decision[0])
        started, is_lost = 0, False
        for event in (event for time_us, event in decisions if time_us >= since_us):
            if isinstance(event, ElectionStarted):
                started += 1
            elif isinstance(event, ElectionLost) and event.group == record.name:
                is_lost = True
            elif isinstance(event, Elected) and event.group == record.name:
                return started // 2 if is_lost else 0
        return started // 2

    def _last_fault_us(self, servers: Sequence[SimNode], detection_us: int) -> int:
        """Return the last time at which a fault affected these hosts.

        A host that is down counts as a fault until ``detection_us`` after its failure.
        """
        running = [each for each in servers if each.state is ProcessState.UP]
        times_us = [each.fault_free_us + detection_us for each in servers if each not in running]
        for each in running:
            times_us.append(self._faults.fault_free_since_us(each, running))
            times_us.append(self._faults.resolves_since_us(each))
        return max(times_us)

    def _is_healthy(self, view: GroupView) -> bool:
        """Return whether the primary accepts writes and any Sentinel could lead a failover."""
        groups = view.groups.values()
        if not view.has_majority or any(each.failover.is_active for each in groups):
            return False
        if any(_waits_after_attempt(node, group) for node, group in view.groups.items()):
            return False
        if any(len(each.peers) + 1 < len(view.groups) for each in groups) or view.outage():
            return False
        primary = view.primary_name
        ready = [
            node
            for node in view.nodes
            if node.engine.config.replica_priority and view.follows(node, primary)
        ]
        return all(any(node in ready for node in self._views.known(each)) for each in groups)


def _waits_after_attempt(sentinel: SimNode, group: Group) -> bool:
    """Return whether an election without a promotion still keeps a Sentinel from starting one."""
    return sentinel.clock.monotonic_us() < next_attempt_ms(group) * US_PER_MS


def _failover_limit_us(view: GroupView) -> int:
    next_ping_us = min(view.down_after_us, US_PER_S)
    return next_ping_us + view.down_after_us + _NEXT_QUESTION_US + _NEXT_INFO_US + SLACK_US
