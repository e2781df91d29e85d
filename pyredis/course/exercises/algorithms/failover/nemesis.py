"""Injects faults into a run, and waits for the monitors' response. The name is Jepsen's.

A schedule that is drawn in advance cannot know which server a design will promote, or when. So the
nemesis drives the simulation: it injects a fault, lets time pass until the group has responded, and
then draws the next one. Each fault becomes an ordinary step of the run's scenario, which can
therefore be repeated without the nemesis.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from random import Random
from typing import TYPE_CHECKING, Final

from pyredis.base.quorum import majority
from pyredis.course.exercises.algorithms.failover.hosts import RoleChange
from pyredis.course.exercises.algorithms.failover.rules import LIMIT_US, LOSS_MAX, Event
from pyredis.lab.scenario.actions.network import Partition, Release
from pyredis.lab.scenario.actions.process import Kill, Pause, PowerOff, Resume, Start
from pyredis.lab.scenario.model import Step
from pyredis.lab.world.world import US_PER_MS, US_PER_S

if TYPE_CHECKING:
    from pyredis.course.exercises.algorithms.failover.run import MonitorRun
    from pyredis.lab.scenario.actions import Action

_POLL_US: Final = 50 * US_PER_MS


class RunEnded(Exception):
    """The run has failed. The violation is in its outcome."""


@dataclass(frozen=True, eq=False)
class Fault:
    """A fault that lasts until it is repaired."""

    hosts: Sequence[str]  # Nothing is expected of these hosts meanwhile.
    cut_from: Sequence[str] = ()
    remedy: Start | Resume | None = None

    def separates(self, one: str, other: str) -> bool:
        """Return whether it blocks the routes between two hosts."""
        if one in self.hosts:
            return other in self.cut_from
        return one in self.cut_from and other in self.hosts


class Nemesis:
    """The faults of one run. Each method that lets time pass can raise RunEnded."""

    def __init__(self, run: MonitorRun, rng: Random, duration_ms: int) -> None:
        """Start the run. ``duration_ms`` is the time for which ``hold`` keeps the faults."""
        self.run = run
        self.rules = run.rules
        self.rng = rng
        self.servers = list(run.scenario.nodes)
        self.monitors = list(run.scenario.sentinels)
        self.minority = len(self.monitors) - majority(len(self.monitors))  # the largest one
        self.client = run.rules.client.name
        self.events: list[Event] = []
        self.healthy_us = 0  # when the group was last without a fault
        self._duration_ms = duration_ms
        self._faults: list[Fault] = []
        run.start()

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

    def draw_monitors(self, count: int) -> list[str]:
        """Return this many different monitors, in a random order."""
        return self.rng.sample(self.monitors, count)

    def peers(self, monitor: str) -> list[str]:
        """Return the other monitors."""
        return [name for name in self.monitors if name != monitor]

    def flip_coin(self) -> bool:
        """Return True or False, with equal chances."""
        return self.rng.choice((True, False))

    # Faults

    def apply(self, description: str, *actions: Action) -> None:
        """Carry out actions in the next microsecond."""
        self.events.append(Event(self.now_us + 1, description))
        for action in actions:
            self.run.add_step(Step(self.now_us + 1, action))

    def kill(self, host: str) -> Fault:
        """End a process. Its peers notice that at once."""
        self.apply(f"{host} crashes", Kill(host))
        return self._begin(Fault([host], remedy=Start(host)))

    def crash(self, host: str) -> Fault:
        """Kill a process, or cut its power. In the second case its peers notice only silence."""
        if self.flip_coin():
            return self.kill(host)
        self.apply(f"{host} loses its power", PowerOff(host))
        return self._begin(Fault([host], remedy=Start(host)))

    def pause(self, host: str) -> Fault:
        """Stop a process, as SIGSTOP does."""
        self.apply(f"{host} is paused", Pause(host))
        return self._begin(Fault([host], remedy=Resume(host)))

    def cut(self, hosts: Sequence[str], others: Sequence[str]) -> Fault:
        """Block the routes between a group of hosts and those ``others`` that are not in it."""
        others = [other for other in others if other not in hosts]
        affected = [
            other for other in others if not all(self._are_separated(host, other) for host in hosts)
        ]
        if affected:
            description = f"the network separates {', '.join(hosts)} from {', '.join(affected)}"
            self.apply(description, Partition(tuple(hosts), tuple(affected)))
        return self._begin(Fault(hosts, cut_from=others))

    def isolate(self, *hosts: str) -> Fault:
        """Cut a group of hosts off from all others, including the client."""
        return self.cut(hosts, list(self.run.host_names()))

    def _begin(self, fault: Fault) -> Fault:
        if not self._faults:
            self.healthy_us = self.now_us
        self._faults.append(fault)
        return fault

    def repair(self, *faults: Fault) -> None:
        """End faults. A route stays blocked as long as another fault blocks it too."""
        for fault in faults:
            self._faults.remove(fault)
            for host in fault.hosts:
                self._reconnect(host, fault.cut_from)
                match fault.remedy:
                    case Start():
                        self.apply(f"{host} restarts", fault.remedy)
                    case Resume():
                        self.apply(f"{host} continues", fault.remedy)

    def _reconnect(self, host: str, others: Sequence[str]) -> None:
        freed = tuple(other for other in others if not self._are_separated(host, other))
        if freed:
            self.apply(f"{host} reaches {', '.join(freed)} again", *_releases([host], freed))

    def _are_separated(self, one: str, other: str) -> bool:
        return any(fault.separates(one, other) for fault in self._faults)

    def recover(self) -> None:
        """End the remaining faults, and wait until the group has been healthy for a moment."""
        self.repair(*self._faults)
        self._await_agreement()
        self.wait_ms(1000, 2000)

    # Time

    def _advance(self, until_us: int) -> None:
        if not self.run.is_over:
            self.run.advance(until_us)
        if self.run.is_over:
            raise RunEnded

    def wait_ms(self, shortest_ms: int, longest_ms: int) -> None:
        """Let a random time pass."""
        self._advance(self.now_us + self.rng.randint(shortest_ms, longest_ms) * US_PER_MS)

    def hold(self) -> None:
        """Keep the present faults for the duration that was drawn for this run."""
        self._advance(self.now_us + self._duration_ms * US_PER_MS)

    def _await(self, condition: Callable[[], bool], problem: str) -> None:
        """Wait for a step toward service. If it is overdue, fail the run with ``problem``."""
        deadline_us = self.now_us + LIMIT_US
        while not condition():
            if self.now_us > deadline_us:
                self.rules.fail("service", f"after {LIMIT_US // US_PER_S} s, {problem}")
            self._advance(self.now_us + _POLL_US)

    def await_writes(self) -> None:
        """Wait for so many writes that a server which misses them is stale."""
        wanted = self.rules.write_count + LOSS_MAX + self.rng.randint(2, 4)
        self._await(lambda: self.rules.write_count >= wanted, "the client could not write")

    def _await_agreement(self) -> None:
        """Wait until the client is served, and all hosts without a fault share its primary."""
        self.await_writes()
        excused = {host for fault in self._faults for host in fault.hosts}
        deadline_us = self.now_us + LIMIT_US
        while problem := next(self.rules.disagreements(excused), ""):
            if self.now_us > deadline_us:
                self.rules.fail("one-primary", f"after {LIMIT_US // US_PER_S} s, {problem}")
            self._advance(self.now_us + _POLL_US)

    def await_failover(self) -> None:
        """Wait until all hosts without a fault share a new primary, and the old one is stale."""
        self._await_agreement()
        self.await_writes()

    def await_promotion(self) -> RoleChange:
        """Stop at the instant at which a monitor sends REPLICAOF NO ONE, and return the command."""
        promotions = self.rules.promotions
        known = len(promotions)
        self._await_instant(lambda: len(promotions) > known)
        return promotions[known]

    def await_candidate(self) -> str | None:
        """Stop at the instant at which a monitor has changed its disk, and return that monitor.

        The first such change after a failure is a candidate's own vote, and its requests have not
        left yet. Return None if a promotion comes first, as with monitors that save nothing.
        """
        writers = self.rules.disk_writers
        promotions = self.rules.promotions
        known_writers = len(writers)
        known_promotions = len(promotions)
        self._await_instant(
            lambda: len(writers) > known_writers or len(promotions) > known_promotions
        )
        return writers[known_writers] if len(writers) > known_writers else None

    def _await_instant(self, condition: Callable[[], bool]) -> None:
        self.rules.is_stepping = True
        self._await(condition, "no monitor had promoted a replica")
        self.rules.is_stepping = False


def _releases(some: Sequence[str], others: Sequence[str]) -> list[Release]:
    # After ``heal``, TCP's backoff would prolong the fault by an unknown time.
    return [Release(tuple(some), tuple(others)), Release(tuple(others), tuple(some))]
