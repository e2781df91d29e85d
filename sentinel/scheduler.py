"""When each group's rules run: at the timer's ticks, except those at which nothing can happen.

Most ticks find a healthy group with no request due. Skipping them changes nothing that the rules
do, and lets a Sentinel monitor hundreds of groups, and the simulator run hours in seconds. While
an extension is *eager*, the rules also run after every event and at exact times.
"""

import heapq
from bisect import bisect_left
from typing import Final, NamedTuple

from pyredis.base.timers import NEVER
from pyredis.sentinel.model import identity
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.model.instances import MonitoredNode
from pyredis.sentinel.model.messages import Hello
from pyredis.sentinel.model.shared import Shared
from pyredis.sentinel.rules import detection, epochs, hello, monitoring, timer

_ROUNDS_MAX: Final = 100
_SLEEP_MAX_MS: Final = 1000
_TURNS: Final = 1 << 30
_LATE_MS: Final = 1000 // (4 * timer.HZ)  # half of the shortest period


class _Timer(NamedTuple):
    """A planned run of a group's rules. It is void if the group has another deadline by now."""

    deadline_ms: int
    turn: int  # orders the groups of one tick
    sequence: int  # makes the timers distinct
    group: Group


class Scheduler:
    """The timer of one Sentinel, and the deadlines of its groups."""

    def __init__(self, shared: Shared) -> None:
        self._shared = shared
        self._ticks: list[int] = []  # the coming ticks, as far as they have been drawn
        self._timers: list[_Timer] = []  # a heap
        self._sequence = 0
        self._tick_due_ms = NEVER  # when the tick was due whose actions are being performed

    @property
    def deadline_ms(self) -> int | None:
        """When ``tick`` must be called next; None if no group is monitored."""
        timers = self._timers
        while timers and not self._is_valid(timers[0]):
            heapq.heappop(timers)
        return timers[0].deadline_ms if timers else None

    def add(self, group: Group, now_ms: int) -> None:
        """Make the rules of a new group due at once."""
        # Redis visits its groups in the order of a hash table, which differs between processes. If
        # all Sentinels began their elections in one order, each would vote for itself in the same
        # group and the same last epoch, and that group would get no leader.
        group.turn = self._shared.rng.randrange(_TURNS)
        self._set_deadline(group, now_ms)

    def tick(self, now_ms: int) -> None:
        """Run the rules of the groups that are due."""
        timers = self._timers
        while timers and timers[0].deadline_ms <= now_ms:
            entry = heapq.heappop(timers)
            if self._is_valid(entry):
                self._tick_due_ms = min(self._tick_due_ms, entry.deadline_ms)
                # If a rule raises an exception, the group must still get its next tick.
                self._set_deadline(entry.group, self._tick_from(now_ms, now_ms + 1))
                self._run_rules(entry.group, now_ms)

    def end_tick(self, now_ms: int) -> None:
        """Start the timer anew if a tick has just ended late, after a stall or a slow write.

        Redis counts each period from the end of a tick, and the rules rely on that: the replies to
        one tick's INFO must arrive before the next tick selects a replica.
        """
        if now_ms - self._tick_due_ms > _LATE_MS:
            self._ticks.clear()
            for group in self._shared.owner.groups.values():
                self._set_deadline(group, self._tick_from(now_ms, group.deadline_ms))
        self._tick_due_ms = NEVER

    def plan(self, now_ms: int) -> None:
        """Make the groups that have changed due at the next tick. Run the eager ones at once."""
        changed = self._shared.due_groups
        while changed:
            group = changed.pop(0)
            if not group.rules_are_due or not self._is_monitored(group):
                continue
            if group.extensions.is_eager:
                self._run_rules(group, now_ms)
            else:
                group.rules_are_due = False
                next_ms = self._tick_from(now_ms, now_ms + 1)
                self._set_deadline(group, min(group.deadline_ms, next_ms))

    def _set_deadline(self, group: Group, at_ms: int) -> None:
        if at_ms != group.deadline_ms:
            group.deadline_ms = at_ms
            self._sequence += 1
            heapq.heappush(self._timers, _Timer(at_ms, group.turn, self._sequence, group))

    def _run_rules(self, group: Group, now_ms: int) -> None:
        """Run a group's rules, and plan their next run."""
        extensions = group.extensions
        for _ in range(_ROUNDS_MAX):
            group.rules_are_due = False
            extensions.due_ms = NEVER
            probes_ms = update_identities(group, now_ms)
            timer.tick(group, now_ms)
            if not (group.rules_are_due and extensions.is_eager):
                break
        else:
            raise AssertionError(f"the rules for {group.name} keep waking the group")
        work_ms = _next_work_ms(group, now_ms)
        due_ms = min(probes_ms, extensions.due_ms, work_ms, now_ms + _SLEEP_MAX_MS)
        tick_ms = self._tick_from(now_ms, max(now_ms + 1, due_ms))
        if extensions.is_eager:  # Its deadlines do not wait for a tick.
            tick_ms = min(tick_ms, max(now_ms + 1, extensions.due_ms))
        group.rules_are_due = False
        self._set_deadline(group, tick_ms)

    def _tick_from(self, now_ms: int, at_ms: int) -> int:
        """Return the time of the first tick at or after ``at_ms``."""
        ticks = self._ticks
        del ticks[: bisect_left(ticks, now_ms)]
        while not ticks or ticks[-1] < at_ms:
            ticks.append((ticks[-1] if ticks else now_ms) + timer.next_period_ms(self._shared.rng))
        return ticks[bisect_left(ticks, at_ms)]

    def _is_monitored(self, group: Group) -> bool:
        return self._shared.owner.groups.get(group.name) is group

    def _is_valid(self, entry: _Timer) -> bool:
        return entry.group.deadline_ms == entry.deadline_ms and self._is_monitored(entry.group)


def _next_work_ms(group: Group, now_ms: int) -> int:
    """Return the earliest time at which the plain rules can have work, unless an event comes."""
    if group.rules_are_due or group.primary.is_down or group.failover.is_active:
        return now_ms
    times = []
    for member in group.members():
        times.append(member.link.maintain(now_ms, group.settings.down_after_ms))
        if not member.is_down and not group.shared.in_tilt:
            down_at_ms, _ = detection.down_at(group, member)
            times.append(down_at_ms)
        if member.link.is_open and not member.link.is_overloaded:
            times += monitoring.ping_due_ms(group, member), member.hello_due_ms
            if isinstance(member, MonitoredNode):
                times.append(monitoring.info_due_ms(group, member))
    return min(times)


def update_identities(group: Group, now_ms: int) -> int:
    """Apply what lookups and probes have shown about the members. Return the next deadline."""
    if group.names_version != group.shared.names.version:
        group.names_version = group.shared.names.version
        identity.release_addresses(group, now_ms)
        identity.merge(group)
        identity.discover(group, now_ms)
        deferred, group.deferred = group.deferred, {}
        for message in deferred.values():
            receive_hello(group, now_ms, message)
    identity.drop_self(group)
    return identity.run_probes(group, now_ms) if group.probes else NEVER


def receive_hello(group: Group, now_ms: int, message: Hello) -> None:
    """Pass a hello message to the rules, if its epochs are plausible and its names are resolved."""
    is_plausible = epochs.admit(group.shared, max(message.epoch, message.config_epoch))
    if is_plausible and identity.is_ready(group, now_ms, message):
        hello.receive(group, now_ms, message)
        for extension in group.extensions.active:
            extension.on_hello(now_ms, message)
        # One config epoch has one primary, so an unknown address may be an alias of our primary.
        address = message.primary_host, message.primary_port
        is_known = group.primary.is_at(*address)
        if not is_known and identity.names_unknown_address(group, now_ms, message):
            identity.probe(group, now_ms, *address)
