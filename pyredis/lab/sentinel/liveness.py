"""Liveness checks: a group recovers within a time that follows from its settings.

    failover-time  A primary that fails in a healthy group is replaced right after down-after.
    liveness       After the last fault, all Sentinels name one server, that server accepts writes,
                   and no other server of the group is a primary.
    agreement      After the last fault, all other servers replicate from that primary.

The last two also hold for a majority of the Sentinels while the others are down or cut off, and
while servers stay down, provided that a replica can be promoted. Nothing has to be repaired first.

**The bounds**, with the default periods in parentheses:

    failover-time  1.5 x down-after   a power failure shows only at the next PING
                   + 1.5 s            the election, the promotion, and their disk writes

    liveness       INFO period (10 s)                   a primary is seen to report the wrong role
                   + down-after + 2 INFO periods (20 s) it is SDOWN for that
                   + election timeout (at most 10 s)    an election in progress ends without result
                   + 1.5 s                              as above

    agreement      liveness + failover-timeout          a replica that follows the wrong server is
                                                        corrected after that

These waits are those of ``sentinel/rules/detection.py`` and ``sentinel/rules/reconfigure.py``.
A second primary is demoted after an INFO period and four hello periods (18 s), concurrently.

Only TILT postpones the start of a bound, and only on a Sentinel that the scenario has stalled or
whose clock it has changed.

**Extensions** change the bounds. ``best-copy`` adds ``ha-data-wait`` to the last two. Without
``quick-retry``, any attempt may fail and cost twice ``failover-timeout``; the bounds then allow for
two such attempts. ``failover-time`` applies only with ``fast-failover`` and ``quick-retry``.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.lab.checks.losses import seconds
from pyredis.lab.nodes.node import ProcessState
from pyredis.lab.scenario.actions.base import ServerAction
from pyredis.lab.scenario.actions.operator import Command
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
from pyredis.sentinel.rules.election import DESYNC_MS, votes_needed

if TYPE_CHECKING:
    from pyredis.lab.checks.fault_timeline import FaultTimeline
    from pyredis.lab.nodes.node import SimNode
    from pyredis.lab.nodes.server import SimDataNode
    from pyredis.lab.run.simulation import Simulation
    from pyredis.lab.scenario.model import Step
    from pyredis.lab.sentinel.process import SimSentinelNode
    from pyredis.sentinel.model.group import Group

SLACK_US: Final = 1500 * US_PER_MS
_PERIOD_US: Final = US_PER_S  # interval of the periodic check
_LINK_DOWN_FACTOR: Final = 8  # Sentinel allows 10 x down-after; the rest covers rounding
_FAST_EXTENSIONS: Final = frozenset(("fast-failover", "quick-retry"))


@dataclass
class _Record:
    """What the liveness checks remember about one group."""

    name: str
    is_exempt: bool = False  # two primaries have the same config epoch
    tilt_us: int = 0  # the end of the last justified TILT
    tilt_before_sdown_us: int = 0  # the same, of a Sentinel that did not see the primary as SDOWN
    watched_us: dict[str, int] = field(default_factory=dict)  # by Sentinel: start of monitoring
    # By Sentinel ID: the address of each node that it has known since its last reset.
    addresses: dict[str, dict[str, str]] = field(default_factory=dict)
    primary: SimDataNode | None = None  # the primary when the group was last healthy
    healthy_us: int = 0  # when the group was last healthy
    counted_us: dict[str, int] = field(default_factory=dict)  # by check: the last fault checked


class _View(NamedTuple):
    """The Sentinels and data nodes of a group to which a check applies."""

    record: _Record
    groups: dict[SimSentinelNode, Group]
    nodes: list[SimDataNode]

    @property
    def any_group(self) -> Group:
        return next(iter(self.groups.values()))

    @property
    def down_after_us(self) -> int:
        return max(each.settings.down_after_ms for each in self.groups.values()) * US_PER_MS

    @property
    def has_majority(self) -> bool:
        return len(self.groups) >= max(map(votes_needed, self.groups.values()))


class GroupLiveness:
    """The checker of the recovery time limits in one simulated run."""

    def __init__(
        self, run: Simulation, faults: FaultTimeline, sentinels: Sequence[SimSentinelNode]
    ) -> None:
        self._run = run
        self._world = run.world
        self._faults = faults
        self._sentinels = sentinels
        self._records: dict[str, _Record] = {}
        self._stalled: set[str] = set()
        run.for_each_step(self._expect_step)
        self._unsettled: str | None = None  # cached until the next periodic check
        self._world.after(_PERIOD_US, self._check_periodically)

    def _expect_step(self, step: Step) -> None:
        match step.action:
            case ServerAction(node=str(name), spec=spec) if spec.stalls:
                self._stalled.add(name)
            case Command(node=str(name), argv=argv) if "SLEEP" in argv:
                self._stalled.add(name)

    # Events of the Sentinels

    def on_event(self, node: SimSentinelNode, event: GroupEvent) -> None:
        """Record a decision that a Sentinel has reported."""
        record = self._record(event.group)
        if isinstance(event, ReplicaPromoted):
            self._time_failover(record, record.healthy_us, is_replaced=True)
        elif isinstance(event, (MonitoringStarted, GroupReset, PrimarySwitched)):
            record.watched_us[node.name] = self._world.now_us
        # SENTINEL MONITOR starts from nothing; the same event at a restart follows the file.
        is_new = isinstance(event, MonitoringStarted) and node.last_command_us > node.booted_us
        if is_new or isinstance(event, GroupReset):
            record.addresses.pop(node.sentinel.settings.my_id, None)

    def exempt(self, name: str) -> None:
        """Do not require a group to recover."""
        self._record(name).is_exempt = True

    def _record(self, name: str) -> _Record:
        if name not in self._records:
            self._records[name] = _Record(name)
        return self._records[name]

    # The periodic check

    def _check_periodically(self) -> None:
        self._world.after(_PERIOD_US, self._check_periodically)
        self._unsettled = None
        for record in self._records.values():
            self._update_record(record)
            view = self._view(record, self._running())
            if view.groups:
                self._note_health(view)
                self._check_recovery(view)

    def _update_record(self, record: _Record) -> None:
        """Update the record with state that no event reports: the known nodes, and TILT."""
        groups = self._monitoring(record.name, self._sentinels)
        seen = {}
        for node, group in groups.items():
            my_id = node.sentinel.settings.my_id
            seen[my_id] = record.addresses.get(my_id, {})
            seen[my_id].update((each.name, each.host.address) for each in self._known(group))
            if node.name in self._stalled and node.sentinel.shared.in_tilt:
                record.tilt_us = self._world.now_us + _PERIOD_US
                if not group.primary.is_down:
                    record.tilt_before_sdown_us = record.tilt_us
        record.addresses = seen

    # failover-time

    def _note_health(self, view: _View) -> None:
        """Record that a group is healthy or, after a failure, schedule ``failover-time``."""
        record = view.record
        old = record.primary
        if old is not None and old.state is not ProcessState.UP:
            at_us = old.fault_free_us + _failover_limit_us(view)
            on_deadline = partial(self._time_failover, record, record.healthy_us, is_replaced=False)
            self._world.at(at_us, on_deadline)
        elif self._is_healthy(view):
            record.primary = self._run.nodes[self._name_of(view.any_group)]
            record.healthy_us = self._world.now_us

    def _is_healthy(self, view: _View) -> bool:
        """Return whether the primary accepts writes and any Sentinel could lead a failover."""
        groups = view.groups.values()
        if not view.has_majority or any(each.failover.is_active for each in groups):
            return False
        if any(len(each.peers) + 1 < len(view.groups) for each in groups) or self._outage(view):
            return False
        primary = self._name_of(view.any_group)
        ready = [
            node
            for node in view.nodes
            if node.engine.config.replica_priority and self._follows(node, primary)
        ]
        return all(any(node in ready for node in self._known(each)) for each in groups)

    def _time_failover(self, record: _Record, healthy_us: int, *, is_replaced: bool) -> None:
        """Check that a failover was fast enough, if there was no other recent fault."""
        old = record.primary
        now_us = self._world.now_us
        if old is None or record.healthy_us != healthy_us:
            return
        record.primary = None
        view = self._view(record, self._running())
        failed_us = old.fault_free_us
        if old.state is ProcessState.UP or self._faults.is_lossy or not view.groups:
            return
        others = [*self._sentinels, *self._members(record, view.groups)]
        others = [each for each in others if each is not old]
        if (
            not healthy_us <= failed_us <= healthy_us + _PERIOD_US
            or self._last_fault_us(others, 2 * view.down_after_us) > healthy_us
            or max(each.last_command_us for each in others) >= healthy_us
            or record.tilt_us > failed_us
            or not all(extensions_of(each) >= _FAST_EXTENSIONS for each in view.groups.values())
        ):
            return
        self._run.checkers.checks_made["failover-time"] += 1
        limit_us = _failover_limit_us(view)
        if not is_replaced or now_us - failed_us > limit_us:
            detail = f"{record.name} has no new primary {seconds(limit_us)} after {old.name} failed"
            self._run.checkers.fail("failover-time", detail)

    def _last_fault_us(self, servers: Sequence[SimNode], detection_us: int) -> int:
        """Return the last time at which a fault affected these hosts.

        A host that is down counts as a fault until ``detection_us`` after its failure.
        """
        running = [each for each in servers if each.state is ProcessState.UP]
        return max(
            max(
                self._faults.fault_free_since_us(each, running),
                self._faults.resolves_since_us(each),
            )
            if each.state is ProcessState.UP
            else each.fault_free_us + detection_us
            for each in servers
        )

    # liveness and agreement

    def _check_recovery(self, running: _View, *, is_last: bool = False) -> None:
        """Check that a group has a writable primary and its members agree, once that is due.

        At the end of a run (``is_last``), a group that has recovered early also counts as checked.
        """
        record = running.record
        now_us = self._world.now_us
        changed_us = self._faults.changed_us()
        for check, find_problem in (
            ("liveness", self._outage),
            ("agreement", self._replication_problem),
        ):
            bound_us = max(_bound_us(check, each) for each in running.groups.values())
            since_us = now_us - bound_us
            is_counted = record.counted_us.get(check) == changed_us
            if since_us < record.tilt_us:
                # TILT has postponed the bound, so only a recovery at the end of the run counts.
                if is_counted or not is_last or find_problem(running):
                    continue
            elif is_counted and not find_problem(running):
                continue  # The group has stayed healthy since it was checked.
            if is_last and not find_problem(running):
                since_us = now_us  # It has recovered, so the bound need not have passed.
            view = self._view(record, self._faults.stable(since_us))
            if not self._can_recover(view, since_us):
                continue
            record.counted_us[check] = changed_us
            self._run.checkers.checks_made[check] += 1
            if problem := find_problem(view):
                detail = f"{record.name}, {seconds(bound_us)} after the last fault: {problem}"
                self._run.checkers.fail(check, detail)
                return

    def _can_recover(self, view: _View, since_us: int) -> bool:
        """Return whether the hosts in ``view`` can recover without the group's other hosts.

        The missing data nodes must have been down since ``since_us``.
        """
        if not view.groups or not view.has_majority or view.record.is_exempt:
            return False
        missing = [
            each for each in self._members(view.record, view.groups) if each not in view.nodes
        ]
        if any(
            each.state is not ProcessState.DOWN or each.fault_free_us > since_us for each in missing
        ):
            return False
        primary = self._latest_primary(view)
        replicas = [
            each
            for each in view.nodes
            if each is not primary and each.engine.config.replica_priority
        ]
        if primary in view.nodes:
            return primary.engine.role == "master" or bool(replicas)
        # No replica is promoted that lost its primary long before the Sentinel did.
        lost_us = min(view.record.watched_us[node.name] for node in view.groups)
        lost_us = max(lost_us, since_us if primary is None else primary.fault_free_us)
        # The rules count from SDOWN, as Redis does, and TILT postpones that by up to 30 seconds.
        lost_us = max(lost_us, view.record.tilt_before_sdown_us)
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

    def _outage(self, view: _View) -> str:
        """Return why the group lacks a single agreed, writable primary, or "" if it has one."""
        named = {node.name: self._name_of(group) for node, group in view.groups.items()}
        if len(set(named.values())) != 1:
            return ", ".join(f"{node} names {primary}" for node, primary in named.items())
        name = self._name_of(view.any_group)
        primary = self._run.nodes.get(name)
        if primary not in view.nodes:
            return f"all Sentinels name {name}, which cannot be reached"
        if not serves(primary):
            role = text(primary.ask_now("ROLE"))
            return f"all Sentinels name {name}, which accepts no writes: {role}"
        for node in view.nodes:
            if node is not primary and node.engine.role == "master":
                return f"all Sentinels name {name}, but {node.name} is a primary too"
        return ""

    def _replication_problem(self, view: _View) -> str:
        """Return why the group has an outage or a server that does not follow its primary.

        Return "" if it has neither.
        """
        if problem := self._outage(view):
            return problem
        primary = self._name_of(view.any_group)
        for node in view.nodes:
            if node.name != primary and not self._follows(node, primary):
                role = text(node.ask_now("ROLE"))
                return f"{primary} is the primary, but the ROLE of {node.name} is {role}"
        return ""

    def _follows(self, node: SimDataNode, primary: str) -> bool:
        match text(node.ask_now("ROLE")).split():
            case ["slave", host, port, "connected", *_]:
                return self._run.node_at(host, port) == primary
        return False

    # The end of a run

    def unsettled(self) -> str:
        """Return what the checks still wait for, or "" if each group has recovered or never can."""
        if self._unsettled is None:
            problems = (self._pending(record) for record in self._records.values())
            self._unsettled = next((problem for problem in problems if problem), "")
        return self._unsettled

    def _pending(self, record: _Record) -> str:
        now_us = self._world.now_us
        if self._faults.changed_us() + _PERIOD_US > now_us:
            return "the last fault is too recent"
        view = self._view(record, self._faults.stable(now_us))
        if not self._can_recover(view, now_us):
            return ""
        if any(group.failover.is_active for group in view.groups.values()):
            return f"a failover of {record.name} is in progress"
        if problem := self._replication_problem(view):
            return problem
        is_equal = len({self._run.position(node.name) for node in view.nodes}) == 1
        return "" if is_equal else f"the offsets in {record.name} differ"

    def finish(self) -> None:
        """Check each group's recovery a last time, at the end of the run."""
        for record in self._records.values():
            view = self._view(record, self._running())
            if view.groups:
                self._check_recovery(view, is_last=True)

    # Group membership

    def _running(self) -> set[str]:
        return {name for name, each in self._run.servers.items() if each.state is ProcessState.UP}

    def _view(self, record: _Record, names: set[str]) -> _View:
        groups = self._monitoring(
            record.name, (node for node in self._sentinels if node.name in names)
        )
        nodes = [each for each in self._members(record, groups) if each.name in names]
        return _View(record, groups, nodes)

    def _monitoring(
        self, name: str, nodes: Iterable[SimSentinelNode]
    ) -> dict[SimSentinelNode, Group]:
        started = (node for node in nodes if node.incarnation)
        return {
            node: node.sentinel.groups[name] for node in started if name in node.sentinel.groups
        }

    def _members(self, record: _Record, groups: dict[SimSentinelNode, Group]) -> list[SimDataNode]:
        """Return the data nodes that these Sentinels know, or have forgotten without a reset."""
        found = {each.name for group in groups.values() for each in self._known(group)}
        for node in groups:
            seen = record.addresses.get(node.sentinel.settings.my_id, {})
            for name, address in seen.items():
                if self._run.nodes[name].host.address == address:
                    found.add(name)
        return [self._run.nodes[name] for name in sorted(found)]

    def _known(self, group: Group) -> list[SimDataNode]:
        names = (self._run.node_at(each.host, str(each.port)) for each in group.nodes())
        return [self._run.nodes[name] for name in names if name in self._run.nodes]

    def _latest_primary(self, view: _View) -> SimDataNode | None:
        """Return the primary with the greatest config epoch, or None if no node has its address."""
        latest = max(view.groups.values(), key=lambda group: group.config_epoch)
        return self._run.nodes.get(self._name_of(latest))

    def _name_of(self, group: Group) -> str:
        return self._run.node_at(group.announced_primary.host, str(group.announced_primary.port))


def _failover_limit_us(view: _View) -> int:
    return view.down_after_us * 3 // 2 + SLACK_US


def _bound_us(check: str, group: Group) -> int:
    """Return the time in µs within which a group must pass the ``liveness`` or ``agreement`` check.

    The module docstring derives these limits.
    """
    settings = group.settings
    periods = group.shared.periods
    bound_ms = 3 * periods.info_ms + settings.down_after_ms
    bound_ms += min(periods.election_ms, settings.failover_timeout_ms)
    if "best-copy" in extensions_of(group):
        bound_ms += wait_limit_ms(group.shared.settings.ha_data_wait, settings.down_after_ms)
    if "quick-retry" not in extensions_of(group):
        bound_ms += 2 * (2 * settings.failover_timeout_ms + DESYNC_MS)
    if check == "agreement":
        bound_ms += settings.failover_timeout_ms
    return bound_ms * US_PER_MS + SLACK_US


def extensions_of(group: Group) -> frozenset[str]:
    """Return the value of ``ha-extensions`` on the Sentinel that has this view of a group."""
    return group.shared.settings.ha_extensions


def serves(node: SimDataNode) -> bool:
    """Return whether a server is an unpaused primary that answers PING, bypassing the network."""
    engine = node.engine
    takes_writes = engine.role == "master" and not engine.pause.reasons
    return takes_writes and node.ask_now("PING") == "PONG"
