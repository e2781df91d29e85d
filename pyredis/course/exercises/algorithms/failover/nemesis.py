"""Injects faults into a run, and waits for the monitors' response. The name is Jepsen's.

A schedule that is drawn in advance cannot know which server a design will promote, or when. So the
nemesis drives the simulation: it injects a fault, lets time pass until the group has responded, and
then draws the next one. Each fault becomes an ordinary step of the run's scenario, which can
therefore be repeated without the nemesis.

That also lets it strike *before* something that a monitor is going to do: it lets the monitor do
it, and then repeats the run up to an earlier moment.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from random import Random
from typing import TYPE_CHECKING, Final

from pyredis.course.exercises.algorithms.failover.hosts import (
    ASK_DELAY_US,
    CODE_FAILURE,
    Call,
    CallKind,
    RoleChange,
)
from pyredis.course.exercises.algorithms.failover.rules import LOSS_MAX, Event, RuleChecker
from pyredis.lab.clients.outages import longest_outage_us
from pyredis.lab.scenario.actions.network import Cut, Partition, Release
from pyredis.lab.scenario.actions.process import Kill, Pause, PowerOff, Resume, Start
from pyredis.lab.scenario.model import Step
from pyredis.lab.world.world import US_PER_MS, US_PER_S

if TYPE_CHECKING:
    from pyredis.course.exercises.algorithms.failover.run import MonitorRun
    from pyredis.lab.scenario.actions import Action

_POLL_US: Final = 50 * US_PER_MS
_NOT_REPEATABLE: Final = (
    "the code of a monitor acts differently when a run is repeated. Take chance only from the "
    "functions of the module random, and time only from lab.now"
)


class RunEnded(Exception):
    """The run cannot go on. If a rule was broken, the violation is in its outcome."""


@dataclass(frozen=True, eq=False)
class Fault:
    """A fault that lasts until it is repaired."""

    victims: Sequence[str]  # Nothing is expected of these hosts meanwhile.
    cut_from: Sequence[str] = ()
    remedy: Start | Resume | None = None

    def separates(self, one: str, other: str) -> bool:
        """Return whether it blocks the routes between two hosts."""
        if one in self.victims:
            return other in self.cut_from
        return one in self.cut_from and other in self.victims


class Nemesis:
    """The faults of one run. Each method that lets time pass can raise RunEnded."""

    def __init__(self, run: MonitorRun) -> None:
        self.run = run
        self.rng = Random(0)  # Each episode seeds it anew.
        self.servers = list(run.scenario.nodes)
        self.monitors = list(run.scenario.sentinels)
        self.client = run.rules.client.name
        self.events: list[Event] = []
        self.healthy_us = 0  # when the group was last without a fault
        self._faults: list[Fault] = []
        run.start()

    @property
    def rules(self) -> RuleChecker:
        """The observer of the run."""
        return self.run.rules

    @property
    def now_us(self) -> int:
        """The virtual time."""
        return self.run.world.now_us

    @property
    def primary(self) -> str:
        """The server that has served the client last."""
        return self.rules.primary

    def shuffled_replicas(self) -> list[str]:
        """Return the other two servers, in a random order."""
        return self.rng.sample([name for name in self.servers if name != self.primary], 2)

    def peers(self, monitor: str) -> list[str]:
        """Return the other monitors."""
        return [name for name in self.monitors if name != monitor]

    def toss(self) -> bool:
        """Return True or False, with equal chances."""
        return self.rng.choice((True, False))

    # Faults

    def apply(self, description: str, *actions: Action) -> None:
        """Carry out actions in the next microsecond."""
        self.events.append(Event(self.now_us + 1, description))
        self._add_steps(*actions)

    def _add_steps(self, *actions: Action) -> None:
        for action in actions:
            self.run.add_step(Step(self.now_us + 1, action))

    def kill(self, host: str) -> Fault:
        """End a process. Its peers notice that at once."""
        self.apply(f"{host} crashes", Kill(host))
        return self._begin(Fault([host], remedy=Start(host)))

    def crash(self, host: str) -> Fault:
        """Kill a process, or cut its power. In the second case its peers notice only silence."""
        if self.toss():
            return self.kill(host)
        self.apply(f"{host} loses its power", PowerOff(host))
        return self._begin(Fault([host], remedy=Start(host)))

    def pause(self, host: str) -> Fault:
        """Stop a process, as SIGSTOP does."""
        self.apply(f"{host} is paused", Pause(host))
        return self._begin(Fault([host], remedy=Resume(host)))

    def suspend(self, monitor: str) -> Fault:
        """Pause a monitor, and cut it off from its peers.

        One that is only paused finds their messages when it wakes up, and so learns the news
        before it can act on what it remembers.
        """
        self._separate([monitor], self.peers(monitor))
        self.apply(f"{monitor} is paused", Pause(monitor))
        return self._begin(Fault([monitor], cut_from=self.peers(monitor), remedy=Resume(monitor)))

    def cut(self, victims: Sequence[str], others: Sequence[str]) -> Fault:
        """Block the routes between two groups of hosts."""
        self._separate(victims, others)
        return self._begin(Fault(victims, cut_from=others))

    def _separate(self, victims: Sequence[str], others: Sequence[str]) -> None:
        affected = [
            other
            for other in others
            if not all(self._are_separated(victim, other) for victim in victims)
        ]
        if affected:
            description = f"the network separates {', '.join(victims)} from {', '.join(affected)}"
            self.apply(description, Partition(tuple(victims), tuple(affected)))

    def isolate(self, *victims: str) -> Fault:
        """Cut a group of hosts off from all others, including the client."""
        return self.cut(victims, [name for name in self.run.host_names() if name not in victims])

    def _begin(self, fault: Fault) -> Fault:
        if not self._faults:
            self.healthy_us = self.now_us
        self._faults.append(fault)
        return fault

    def repair(self, *faults: Fault) -> None:
        """End faults. A route stays blocked as long as another fault blocks it too."""
        for fault in faults:
            self._faults.remove(fault)
            for victim in fault.victims:
                self._reconnect(victim, fault.cut_from)
                match fault.remedy:
                    case Start():
                        self.apply(f"{victim} restarts", fault.remedy)
                    case Resume():
                        self.apply(f"{victim} wakes up", fault.remedy)

    def _reconnect(self, host: str, others: Sequence[str]) -> None:
        freed = tuple(other for other in others if not self._are_separated(host, other))
        if freed:
            self.apply(f"{host} reaches {', '.join(freed)} again", *_releases([host], freed))

    def _are_separated(self, one: str, other: str) -> bool:
        return any(fault.separates(one, other) for fault in self._faults)

    def repair_all(self) -> None:
        """End the remaining faults, in a random order."""
        while self._faults:
            self.repair(self.rng.choice(self._faults))
            self.wait_ms(1, 400)

    # Time

    def _advance(self, until_us: int) -> None:
        if not self.run.is_over:
            self.run.advance(until_us)
        if self.run.is_over:
            raise RunEnded

    def wait_ms(self, shortest_ms: int, longest_ms: int) -> None:
        """Let a random time pass."""
        self._advance(self.now_us + self.rng.randint(shortest_ms, longest_ms) * US_PER_MS)

    def wait_long(self) -> None:
        """Let more than a minute pass, in which links time out and pauses between retries grow."""
        self.wait_ms(62_000, 70_000)

    def tempt(self) -> None:
        """Let enough time pass for a failover by this design, but less than the client may wait."""
        longest_us = self.rules.limit_us - US_PER_S
        if self.rules.role_changes:
            failover_us = longest_outage_us([self.rules.client], self.now_us)
            longest_us = min(longest_us, failover_us + US_PER_S)
        self._advance(self.now_us + longest_us)

    def await_service(self) -> None:
        """Wait until the client is served, by a server that would also accept its next write."""
        since_us = self.now_us
        while self.rules.served_us <= since_us or not self.rules.is_serving():
            # Single writes can satisfy the periodic check, so this wait needs a limit of its own.
            if self.now_us > since_us + self.rules.limit_us + US_PER_S:
                self.rules.fail("service", "no primary was serving the client steadily")
            self._advance(self.now_us + _POLL_US)

    def await_writes(self) -> None:
        """Wait for so many writes in a row that a server which misses them is stale.

        A wait for a fixed time would reward monitors that keep the client from writing.
        """
        count = LOSS_MAX + self.rng.randint(2, 4)
        earlier = self.rules.streak
        deadline_us = self.now_us + self.rules.limit_us + US_PER_S
        while self.rules.streak < earlier + count:
            if self.now_us > deadline_us:
                self.rules.fail("service", f"the client had still not made {count} writes in a row")
            streak = self.rules.streak
            self._advance(self.now_us + _POLL_US)
            if self.rules.streak < streak:
                earlier = 0

    def await_agreement(self) -> None:
        """Wait until the client is served, and all hosts without a new fault share its primary."""
        self.await_service()
        excused = {victim for fault in self._faults for victim in fault.victims}
        deadline_us = self.now_us + self.rules.limit_us
        while problem := next(self.rules.disagreements(excused), ""):
            if self.now_us > deadline_us:
                waited_s = self.rules.limit_us / US_PER_S
                self.rules.fail("one-primary", f"after {waited_s:g} s without a fault, {problem}")
            self._advance(self.now_us + _POLL_US)

    def await_role_change(self, is_wanted: Callable[[RoleChange], bool]) -> RoleChange | None:
        """Wait for a certain REPLICAOF. Return None if no monitor sends one in time."""
        known = len(self.rules.role_changes)
        deadline_us = self.now_us + 2 * self.rules.limit_us
        while self.now_us < deadline_us:
            self._advance(self.now_us + _POLL_US)
            if change := next(filter(is_wanted, self.rules.role_changes[known:]), None):
                return change
        return None

    def watch_for(self, condition: Callable[[], bool]) -> bool:
        """Wait for something that no rule demands, and return whether it has happened.

        The wait ends before the client has waited too long, so progress need not be possible.
        """
        deadline_us = self.events[-1].time_us + self.rules.limit_us - US_PER_S
        self.rules.is_stepping = True
        while not condition() and self.now_us < deadline_us:
            self._advance(self.now_us + _POLL_US)
        self.rules.is_stepping = False
        return condition()

    def watch_for_call(
        self, is_wanted: Callable[[Call], bool], is_too_late: Callable[[], bool] = lambda: False
    ) -> Call | None:
        """Stop at the moment of a certain call. Return None if no monitor makes it in time."""
        known = len(self.rules.calls)

        def wanted_call() -> Call | None:
            return next(filter(is_wanted, self.rules.calls[known:]), None)

        self.watch_for(lambda: wanted_call() is not None or is_too_late())
        return wanted_call()

    def lose_messages(self, sender: str, receiver: str, until: Callable[[], bool]) -> None:
        """Let time pass, and break a link for a moment whenever ``sender`` calls ``lab.ask``.

        That monitor can still answer, so it can vote but not be elected.
        """

        def is_message(call: Call) -> bool:
            return call.monitor == sender and call.kind is CallKind.ASK

        self.apply(f"the messages of {sender} to {receiver} are lost, but not its answers")
        while self.watch_for_call(is_message, until) and not until():
            self._add_steps(Partition((sender,), (receiver,)))
            self._advance(self.now_us + ASK_DELAY_US)
            # The reset drops the message, which the partition has only held back.
            self._add_steps(Cut(sender, receiver), *_releases([sender], [receiver]))
        self.apply(f"the messages of {sender} arrive again")

    def travel_to(self, time_us: int) -> None:
        """Go on or back, so that the next fault strikes at this time, though after the last one."""
        until_us = max(time_us - 1, self.rules.last_step_us())
        if until_us >= self.now_us:
            self._advance(until_us)
            return
        calls = [call for call in self.rules.calls if call.time_us <= until_us]
        self.run = self.run.repetition(self.run.scenario)
        self.run.start()
        self.run.advance(until_us)
        if self.rules.calls != calls or self.run.is_over:
            # The faults were chosen for the first run, so what they have done now means nothing.
            self.run.outcome.violations.clear()
            self.run.checkers.fail(CODE_FAILURE, _NOT_REPEATABLE)
            raise RunEnded


def _releases(some: Sequence[str], others: Sequence[str]) -> list[Release]:
    # After ``heal``, TCP's backoff would prolong the fault by an unknown time.
    return [Release(tuple(some), tuple(others)), Release(tuple(others), tuple(some))]
