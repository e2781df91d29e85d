"""Liveness checks: a group recovers within a time that follows from its settings.

    failover-time  A primary that fails in a healthy group is replaced soon after down-after.
    liveness       After the last fault, all Sentinels name one server, that server accepts writes,
                   and no other server of the group is a primary.
    agreement      After the last fault, all other servers replicate from that primary.

The first is in ``failover_time_check.py``.

The last two also hold for a majority of the Sentinels while the others are down or cut off, and
while servers stay down, provided that a replica can be promoted. Nothing has to be repaired first.

**The bounds**, with the default periods in parentheses:

    failover-time  PING period (1 s)  a power failure shows only at the next PING
                   + down-after
                   + 1 s              the peers may have been asked just before their own SDOWN
                   + 1 s              the promotion shows only in the next INFO
                   + 1.5 s            the election, the promotion, and their disk writes

    liveness       INFO period (10 s)                   a primary is seen to report the wrong role
                   + down-after + 2 INFO periods (20 s) it is SDOWN for that
                   + election timeout (at most 10 s)    an election in progress ends without result
                   + 2 x (2 x failover-timeout + 1 s)   the waits after two failed attempts
                   + 1.5 s                              as above

    agreement      liveness + failover-timeout          a replica that follows the wrong server is
                                                        corrected after that

These waits are those of ``sentinel/rules/detection.py`` and ``sentinel/rules/reconfigure.py``.
A second primary is demoted after an INFO period and four hello periods (18 s), concurrently.

Only TILT postpones the start of a bound, and only on a Sentinel that the scenario has stalled or
whose clock it has changed.

The extension ``best-copy`` adds ``ha-data-wait`` to the last two bounds.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from pyredis.lab.checks.losses import seconds
from pyredis.lab.nodes.node import ProcessState
from pyredis.lab.scenario.actions.base import ServerAction
from pyredis.lab.sentinel.failover_time_check import FailoverTimeCheck
from pyredis.lab.sentinel.group_view import (
    PERIOD_US,
    SLACK_US,
    GroupRecord,
    GroupView,
    GroupViews,
    extensions_of,
)
from pyredis.lab.world.world import US_PER_MS, US_PER_S
from pyredis.protocol.client.info import parse_info
from pyredis.protocol.client.replies import text
from pyredis.replication.copies import wait_limit_ms
from pyredis.sentinel.model.events import (
    GroupEvent,
    GroupReset,
    MonitoringStarted,
    PrimarySwitched,
    ReplicaPromoted,
)
from pyredis.sentinel.rules.election import DESYNC_MS

if TYPE_CHECKING:
    from pyredis.lab.checks.fault_timeline import FaultTimeline
    from pyredis.lab.nodes.server import SimDataNode
    from pyredis.lab.run.simulation import Simulation
    from pyredis.lab.scenario.model import Step
    from pyredis.lab.scenario.vocabulary import Check
    from pyredis.lab.sentinel.process import SimSentinelNode
    from pyredis.sentinel.model.group import Group


_LINK_DOWN_FACTOR: Final = 8  # Sentinel allows 10 x down-after; the rest covers rounding


@dataclass(slots=True)
class _Goal:
    """A state that every group must reach within a bound after the last fault."""

    check: Check
    problem: Callable[[GroupView], str]  # returns "" if the state has been reached
    bound_us: Callable[[Group], int]
    counted_us: dict[str, int] = field(default_factory=dict)  # by group: the last fault checked


class GroupLiveness:
    """The checker of the recovery time limits in one simulated run."""

    def __init__(
        self, run: Simulation, faults: FaultTimeline, sentinels: Sequence[SimSentinelNode]
    ) -> None:
        self._run = run
        self._world = run.world
        self._faults = faults
        self._views = GroupViews(run, sentinels)
        self._failover_time = FailoverTimeCheck(run, faults, self._views)
        self._goals = (
            _Goal("liveness", GroupView.outage, _liveness_bound_us),
            _Goal("agreement", GroupView.replication_problem, _agreement_bound_us),
        )
        self._records: dict[str, GroupRecord] = {}
        self._stalled: set[str] = set()  # the hosts on which the scenario justifies TILT
        run.for_each_step(self._expect_step)
        self._unsettled: str | None = None  # cached until the next periodic check
        self._world.after(PERIOD_US, self._check_periodically)

    def _expect_step(self, step: Step) -> None:
        match step.action:
            case ServerAction(node=str(name), spec=spec) if spec.stalls:
                self._stalled.add(name)

    # Events of the Sentinels

    def on_event(self, node: SimSentinelNode, event: GroupEvent) -> None:
        """Record a decision that a Sentinel has reported."""
        record = self._record(event.group)
        if isinstance(event, ReplicaPromoted):
            self._failover_time.on_promotion(record)
        elif isinstance(event, (MonitoringStarted, GroupReset, PrimarySwitched)):
            record.watched_us[node.name] = self._world.now_us
        # SENTINEL MONITOR starts from nothing; the same event at a restart follows the file.
        is_new = isinstance(event, MonitoringStarted) and node.last_command_us > node.booted_us
        if is_new or isinstance(event, GroupReset):
            record.addresses.pop(node.sentinel.settings.my_id, None)

    def exempt(self, name: str) -> None:
        """Do not require a group to recover."""
        self._record(name).is_exempt = True

    def _record(self, name: str) -> GroupRecord:
        if name not in self._records:
            self._records[name] = GroupRecord(name)
        return self._records[name]

    # The periodic check

    def _check_periodically(self) -> None:
        self._world.after(PERIOD_US, self._check_periodically)
        self._unsettled = None
        for record in self._records.values():
            self._update_record(record)
            view = self._views.of_running(record)
            if view.groups:
                self._failover_time.observe(view)
                self._check_recovery(view)

    def _update_record(self, record: GroupRecord) -> None:
        """Update the record with state that no event reports: the known nodes, and TILT."""
        groups = self._views.monitors(record)
        seen = {}
        for node, group in groups.items():
            my_id = node.sentinel.settings.my_id
            seen[my_id] = record.addresses.get(my_id, {})
            # A Sentinel that is down may have lost power before it had saved its last discovery.
            if node.state is not ProcessState.DOWN:
                known = self._views.known(group)
                seen[my_id].update((each.name, each.host.address) for each in known)
            if node.name in self._stalled and node.sentinel.shared.in_tilt:
                record.tilt_us = self._world.now_us + PERIOD_US
                if not group.primary.is_down:
                    record.tilt_before_sdown_us = record.tilt_us
        record.addresses = seen
        self._limit_discovery(record)

    def _limit_discovery(self, record: GroupRecord) -> None:
        """Record a replica as known to each Sentinel that has had an INFO period to discover it."""
        now_us = self._world.now_us
        view = self._views.of(record, self._faults.stable(now_us - PERIOD_US))
        discoverable_us = {}
        for node, group in view.groups.items():
            my_id = node.sentinel.settings.my_id
            seen = record.addresses[my_id]
            limit_us = group.shared.periods.info_ms * US_PER_MS + SLACK_US
            for server in view.nodes:
                if server.name in seen or not view.is_discoverable(server, group):
                    continue
                since_us = record.discoverable_us.get((my_id, server.name), now_us)
                discoverable_us[my_id, server.name] = since_us
                if now_us - since_us > limit_us:
                    seen[server.name] = server.host.address
        record.discoverable_us = discoverable_us

    def _check_recovery(self, running: GroupView, *, is_last: bool = False) -> None:
        """Check that a group has a writable primary and its members agree, once that is due.

        At the end of a run (``is_last``), a group that has recovered early also counts as checked.
        """
        record = running.record
        for goal in self._goals:
            bound_us = max(goal.bound_us(each) for each in running.groups.values())
            since_us = self._required_calm_us(goal, running, bound_us, is_last=is_last)
            if since_us is None:
                continue
            view = self._views.of(record, self._faults.stable(since_us))
            if not self._can_recover(view, since_us):
                continue
            goal.counted_us[record.name] = self._faults.changed_us()
            self._run.checkers.checks_made[goal.check] += 1
            if problem := goal.problem(view):
                detail = f"{record.name}, {seconds(bound_us)} after the last fault: {problem}"
                self._run.checkers.fail(goal.check, detail)
                return

    def _required_calm_us(
        self, goal: _Goal, running: GroupView, bound_us: int, *, is_last: bool
    ) -> int | None:
        """Return since when a host must be without faults to be checked; None to check none."""
        record = running.record
        since_us = self._world.now_us - bound_us
        is_counted = goal.counted_us.get(record.name) == self._faults.changed_us()
        if since_us < record.tilt_us:
            # TILT has postponed the bound, so only a recovery at the end of the run counts.
            if is_counted or not is_last or goal.problem(running):
                return None
        elif is_counted and not goal.problem(running):
            return None  # The group has stayed healthy since it was checked.
        if is_last and not goal.problem(running):
            return self._world.now_us  # It has recovered, so the bound need not have passed.
        return since_us

    def _can_recover(self, view: GroupView, since_us: int) -> bool:
        """Return whether the hosts in ``view`` can recover without the group's other hosts.

        The missing data nodes must have been down since ``since_us``.
        """
        if not view.groups or not view.has_majority or view.record.is_exempt or view.is_divided():
            return False
        missing = [
            each for each in self._views.members(view.record, view.groups) if each not in view.nodes
        ]
        if any(
            each.state is not ProcessState.DOWN or each.fault_free_us > since_us for each in missing
        ):
            return False
        left_behind = view.left_behind()
        can_follow = all("addresses" in extensions_of(each) for each in left_behind.values())
        if left_behind and not (can_follow and view.names_running_primary()):
            # The primary has moved, and only the Sentinels that know its host name have followed.
            # As in Redis, they neither correct the others nor vote for them. ``addresses`` follows
            # only a primary that runs, since it must ask that server who it is.
            return self._can_recover(view._replace(groups=left_behind), since_us)
        primary = view.latest_primary()
        # One Sentinel may win every election, so each must be able to find the replica.
        replicas = [
            each
            for each in view.nodes
            if each is not primary
            and each.engine.config.replica_priority
            and not any(self._cannot_find(view, node, each) for node in view.groups)
        ]
        if primary in view.nodes:
            return primary.engine.role == "master" or self._can_replace_demoted(view, replicas)
        failed_us = since_us if primary is None else primary.fault_free_us
        return view.can_name_primary(failed_us) and self._can_promote(view, replicas, failed_us)

    def _cannot_find(self, view: GroupView, node: SimSentinelNode, server: SimDataNode) -> bool:
        """Return whether a Sentinel has had no chance to know a server at its present address.

        Only the primary's INFO names replicas; as in Redis, Sentinels do not tell each other.
        """
        seen = view.record.addresses.get(node.sentinel.settings.my_id, {})
        has_seen = seen.get(server.name) == server.host.address
        return not has_seen and server not in self._views.known(view.groups[node])

    def _can_replace_demoted(self, view: GroupView, replicas: list[SimDataNode]) -> bool:
        """Return whether any replica may succeed a primary that reports the replica role.

        Its replicas may lose their links at once, but it is SDOWN only three INFO periods later.
        With a short down-after, Redis' rules then exclude them as outdated.
        """
        info_us = max(each.shared.periods.info_ms for each in view.groups.values()) * US_PER_MS
        if 3 * info_us + view.down_after_us <= _LINK_DOWN_FACTOR * view.down_after_us:
            return bool(replicas)
        return self._can_promote(view, replicas, failed_us=self._world.now_us)

    def _can_promote(self, view: GroupView, replicas: list[SimDataNode], failed_us: int) -> bool:
        """Return whether any replica may succeed a primary that failed at ``failed_us``."""
        # No replica is promoted that lost its primary long before the Sentinel did.
        watched_us = min(view.record.watched_us[node.name] for node in view.groups)
        # The rules count from SDOWN, as Redis does, and TILT postpones that by up to 30 seconds.
        lost_us = max(watched_us, failed_us, view.record.tilt_before_sdown_us)
        oldest_us = lost_us - _LINK_DOWN_FACTOR * view.down_after_us
        times_us = [self._was_current_us(each) for each in replicas]
        current_us = [each for each in times_us if each is not None]
        if not current_us and len(replicas) == len(view.nodes):
            return bool(replicas)  # All have restarted empty, so any of them will do.
        return any(each >= oldest_us for each in current_us)

    def _was_current_us(self, node: SimDataNode) -> int | None:
        """Return when a server last replicated, by its INFO; None if it has nothing to offer."""
        facts = parse_info(text(node.ask_now("INFO", "replication")))
        down_s = int(facts.get("master_link_down_since_seconds", 0))
        if facts.get("role") == "slave" and down_s >= 0:
            linked_us = self._world.now_us - (down_s + 1) * US_PER_S
            return linked_us if linked_us >= 0 else None
        is_empty = node.incarnation > 1 and not any(db.data for db in node.engine.ks.dbs)
        return None if is_empty else self._world.now_us

    # The end of a run

    def unsettled(self) -> str:
        """Return what the checks still wait for, or "" if each group has recovered or never can."""
        if self._unsettled is None:
            problems = (self._pending(record) for record in self._records.values())
            self._unsettled = next((problem for problem in problems if problem), "")
        return self._unsettled

    def _pending(self, record: GroupRecord) -> str:
        now_us = self._world.now_us
        if self._faults.changed_us() + PERIOD_US > now_us:
            return "the last fault is too recent"
        view = self._views.of(record, self._faults.stable(now_us))
        if not self._can_recover(view, now_us):
            return ""
        if any(group.failover.is_active for group in view.groups.values()):
            return f"a failover of {record.name} is in progress"
        if problem := view.replication_problem():
            return problem
        is_equal = len({self._run.position(node.name) for node in view.nodes}) == 1
        return "" if is_equal else f"the offsets in {record.name} differ"

    def finish(self) -> None:
        """Check each group's recovery a last time, at the end of the run."""
        for record in self._records.values():
            view = self._views.of_running(record)
            if view.groups:
                self._check_recovery(view, is_last=True)


def _liveness_bound_us(group: Group) -> int:
    """Return the bound of ``liveness``, as the module docstring derives it."""
    settings = group.settings
    periods = group.shared.periods
    bound_ms = 3 * periods.info_ms + settings.down_after_ms
    bound_ms += min(periods.election_ms, settings.failover_timeout_ms)
    if "best-copy" in extensions_of(group):
        bound_ms += wait_limit_ms(group.shared.settings.ha_data_wait, settings.down_after_ms)
    bound_ms += 2 * (2 * settings.failover_timeout_ms + DESYNC_MS)
    return bound_ms * US_PER_MS + SLACK_US


def _agreement_bound_us(group: Group) -> int:
    return _liveness_bound_us(group) + group.settings.failover_timeout_ms * US_PER_MS
