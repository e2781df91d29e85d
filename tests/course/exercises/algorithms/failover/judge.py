"""A second judge of monitors: a long search with independent faults, in the world of ``stubs.py``.

Unlike the grader, it has no plots. A run alternates between two phases:

1. Faults begin and end at random, as far as the promises of the task allow. They prefer the moments
   at which a monitor writes to its disk or changes a server.
2. Just enough of them are repaired for the task to demand progress, which must then come in time.

Each run has only a drawn part of the kinds of fault, with drawn rates and durations. All kinds at
once would keep each other from building up a rare state (Groce et al., "Swarm Testing", 2012).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from enum import Enum, auto
from functools import partial
from itertools import product
from random import Random
from types import CodeType
from typing import TypeVar

from tests.course.exercises.algorithms.failover.referee import CLIENT, LOSS_MAX, Harm, Referee
from tests.course.exercises.algorithms.failover.stubs import SERVERS, STORE_S, Host, Server, World

RUN_S = 90  # at least
_LIMITS_S = {1: 7, 3: 10}  # to respond, by the number of monitors
_LOG_LINES = 60

T = TypeVar("T")


class Scope(Enum):
    """What a fault strikes."""

    PRIMARY = auto()
    REPLICA = auto()
    BOTH_REPLICAS = auto()
    MONITOR = auto()
    LINKS = auto()  # only some of a monitor's links to its peers, or to the servers


@dataclass(eq=False)
class Fault:
    """A fault that is in effect."""

    scope: Scope
    victim: str
    description: str
    ends_at: float
    repair: Callable[[], None]


def _some_of(rng: Random, choices: list[T]) -> list[T]:
    return rng.sample(choices, rng.randint(1, len(choices)))


class Search:
    """One run."""

    def __init__(self, code: CodeType, seed: int) -> None:
        self.world = World(code, ["s1", "s2", "s3"] if seed % 8 else ["s1"], seed)
        self.world.on_step = self._on_step
        self.referee = Referee(self.world)
        self.rng = rng = self.world.rng
        self.faults: list[Fault] = []
        self.is_injecting = False
        self.next_strike_at = 0.0  # at the earliest

        strikes = [self._blind, self._blind_all]
        if len(self.world.hosts) > 1:
            strikes += [self._crash, self._pause, self._suspend] * 2
            strikes += [self._separate, self._break_link, self._mute]
        self.strikes = rng.choices(strikes, k=rng.randint(1, 3))
        self.tick_chance = rng.choice((0.003, 0.01, 0.05))  # of a monitor's fault, in each tick
        self.step_chance = rng.choice((0.15, 0.3, 0.6))  # and at each step in a failover
        self.bounce_chance = rng.choice((0, 0, 0.7))  # that its peers restart at the same time
        self.replica_chance = rng.choice((0, 0.03, 0.2))
        self.primary_chance = rng.choice((0.03, 0.3, 0.3))
        self.gaps_s = _some_of(rng, [0.05, 2, 8])  # at most, before a monitor is struck again
        self.victims_max = rng.choice((1, 1, 2, 3))  # among the monitors
        self.longest_s = _some_of(rng, [1, 8, 15, 30])  # of a fault

    def run(self) -> None:
        """Raise Harm, or a monitor's exception, if the run shows one."""
        for host in self.world.hosts.values():
            host.start()
        self._demand_progress()
        while self.world.now < RUN_S:
            self._inject_faults(self.rng.uniform(1, 30))
            self._demand_progress()
            if self.rng.random() < 0.1:
                self._cut_off_replicas()

    # The two phases

    def _inject_faults(self, duration_s: float) -> None:
        rng = self.rng
        end = self.world.now + duration_s
        self.is_injecting = True
        while self.world.now < end:
            self.referee.tick()
            self._repair(fault for fault in self.faults if fault.ends_at < self.world.now)
            if rng.random() < self.tick_chance:
                self._strike(self._any_host())
            if rng.random() < self.replica_chance:
                self._fail_replica()
            if rng.random() < self.primary_chance:
                self._fail_primary()
        self.is_injecting = False

    def _demand_progress(self) -> None:
        """Repair all but a failed primary and perhaps one monitor, and wait for the others."""
        hosts = self.world.hosts
        victims = [fault.victim for fault in self.faults if fault.victim in hosts]
        outsider = self.rng.choice(victims) if victims and len(hosts) > 1 else None
        self._repair(fault for fault in self.faults if fault.victim != outsider)
        self.world.note(f"progress is due, despite {[each.description for each in self.faults]}")
        self._await(self.referee.is_serving, "the client is not served")
        # The task excuses both ends of a broken link from agreeing.
        self._repair(fault for fault in self.faults if fault.scope is Scope.LINKS)
        excused = {fault.victim for fault in self.faults}
        self._await(partial(self.referee.has_agreement, excused), "the hosts do not agree")

    def _await(self, condition: Callable[[], bool], complaint: str) -> None:
        deadline = self.world.now + _LIMITS_S[len(self.world.hosts)]
        while not condition():
            if self.world.now > deadline:
                raise Harm(complaint)
            self.referee.tick()

    def _wait(self, duration_s: float) -> None:
        end = self.world.now + duration_s
        while self.world.now < end:
            self.referee.tick()

    # Faults in general

    def _add(self, scope: Scope, victim: str, what: str, repair: Callable[[], None]) -> None:
        ends_at = self.world.now + self.rng.uniform(0, self.rng.choice(self.longest_s))
        fault = Fault(scope, victim, f"{victim} {what}", ends_at, repair)
        self.faults.append(fault)
        self.world.note(f"fault: {fault.description}")

    def _repair(self, faults: Iterable[Fault]) -> None:
        """End faults, except that of a primary which has not been replaced yet."""
        referee = self.referee
        # The task promises that a working primary reaches a replica or the monitors. Just after a
        # promotion neither may hold, which is harmless as long as its predecessor stays away.
        is_alone = referee.is_serving() and not referee.current_replicas()
        for fault in list(faults):
            if fault.scope is Scope.PRIMARY and (fault.victim == referee.primary.name or is_alone):
                continue
            self.faults.remove(fault)
            self.world.note(f"repair: {fault.description}")
            fault.repair()

    def _cut(self, scope: Scope, victim: str, others: list[str]) -> None:
        routes = [*product([victim], others), *product(others, [victim])]
        self.world.cuts.update(routes)
        self._add(scope, victim, f"is cut from {others}", partial(self.world.cuts.subtract, routes))

    # Faults of servers

    def _crash_server(self, scope: Scope, server: Server) -> None:
        server.is_up = False
        self._add(scope, server.name, "is down", server.start)

    def _fail_primary(self) -> None:
        primary = self.referee.primary
        replicas = self.referee.current_replicas()
        if self.referee.streak <= LOSS_MAX or not replicas:
            return
        if self.rng.random() < 0.3:
            self._crash_server(Scope.PRIMARY, primary)
            return
        self._cut(Scope.PRIMARY, primary.name, [*SERVERS, *self.world.hosts, CLIENT])
        # The replicas differ a little, and another program may write to the primary.
        self.rng.choice(replicas).offset += 1
        primary.offset += self.rng.choice((100, 10_000))

    def _deliver_last_data(self) -> None:
        """Make the worse replica of a primary that is cut off the better one."""
        primary = self.referee.primary
        if self.world.connects(CLIENT, primary.name):
            return
        replicas = [
            server
            for server in self.world.servers.values()
            if server.is_up and server.source == primary.name and server.history == primary.history
        ]
        if replicas and all(server.offset < primary.offset for server in replicas):
            worse = min(replicas, key=lambda server: server.offset)
            self.world.note(f"the last data of {primary.name} reach {worse.name}")
            worse.copy(primary)

    def _fail_replica(self) -> None:
        replicas = self.referee.current_replicas()
        if not self.referee.streak or len(replicas) < 2:
            return
        replica = self.rng.choice(replicas)
        if self.rng.random() < 0.3:
            self._crash_server(Scope.REPLICA, replica)
        else:
            self._cut(Scope.REPLICA, replica.name, [self.referee.primary.name])

    def _cut_off_replicas(self) -> None:
        """Leave a working primary with only the monitors, of which one may not see it."""
        self._repair(self.faults)
        self._demand_progress()
        self._wait(2)
        primary = self.referee.primary.name
        self._cut(Scope.BOTH_REPLICAS, primary, SERVERS)
        if len(self.world.hosts) > 1:
            self._cut(Scope.LINKS, self._any_host().name, [primary])
            strike = self.rng.choice((self._crash, self._pause, self._break_link))
            strike(self._any_host())
            self._wait(self.rng.uniform(0, 4))
            self._repair(fault for fault in self.faults if fault.scope is Scope.MONITOR)
        self._wait(self.rng.uniform(0, 4))
        self._demand_progress()

    # Faults of monitors

    def _any_host(self) -> Host:
        return self.rng.choice(list(self.world.hosts.values()))

    def _on_step(self, host: Host) -> None:
        if not self.referee.current_replicas() and self.rng.random() < self.step_chance:
            delay_s = self.rng.uniform(0, self.rng.choice((STORE_S, 3 * STORE_S, 0.04, 0.4)))
            victim = host if self.rng.random() < 0.7 else self._any_host()
            self.world.after(delay_s, partial(self._strike, victim))

    def _strike(self, host: Host) -> None:
        """Begin a monitor's fault. If too many have one, another monitor returns in exchange."""
        if not self.is_injecting or self.world.now < self.next_strike_at:
            return
        self.next_strike_at = self.world.now + self.rng.uniform(0, self.rng.choice(self.gaps_s))
        faults = [fault for fault in self.faults if fault.victim in self.world.hosts]
        others = sorted({fault.victim for fault in faults} - {host.name})
        if len(others) >= self.victims_max:
            returning = self.rng.choice(others)
            self._repair(fault for fault in faults if fault.victim == returning)
        self.rng.choice(self.strikes)(host)
        for peer in host.peers:
            if self.rng.random() < self.bounce_chance:
                self._bounce(self.world.hosts[peer])
        if self.rng.random() < 0.5:
            self._deliver_last_data()

    def _crash(self, host: Host) -> None:
        if host.process:
            host.process = None
            self._add(Scope.MONITOR, host.name, "is down", host.start)

    def _bounce(self, host: Host) -> None:
        if host.process:
            self.world.note(f"{host.name} crashes, and restarts at once")
            host.start()

    def _pause(self, host: Host) -> None:
        if host.process and not host.process.is_paused:
            host.process.is_paused = True
            self._add(Scope.MONITOR, host.name, "is paused", host.process.resume)

    def _suspend(self, host: Host) -> None:
        """Pause a whole host, so that no message waits for the monitor when it wakes up."""
        if host.process and not host.process.is_paused:
            self._pause(host)
            host.process.is_listening = False

    def _some_servers(self) -> list[str]:
        return self.rng.choice(([self.referee.primary.name], _some_of(self.rng, SERVERS)))

    def _blind(self, host: Host) -> None:
        self._cut(Scope.LINKS, host.name, self._some_servers())

    def _blind_all(self, host: Host) -> None:
        servers = self._some_servers()
        for name in self.world.hosts:
            self._cut(Scope.LINKS, name, servers)

    def _separate(self, host: Host) -> None:
        others = self.rng.choice((host.peers, SERVERS, host.peers + SERVERS))
        self._cut(Scope.MONITOR, host.name, others)

    def _break_link(self, host: Host) -> None:
        self._cut(Scope.LINKS, host.name, [self.rng.choice(host.peers)])

    def _mute(self, host: Host) -> None:
        """Lose a monitor's messages, but not its answers, so that it can vote but not stand."""
        routes = list(product([host.name], _some_of(self.rng, host.peers)))
        self.world.cuts.update(routes)
        repair = partial(self.world.cuts.subtract, routes)
        self._add(Scope.LINKS, host.name, f"loses its messages on {routes}", repair)


def first_harm(source: str, seeds: Iterable[int]) -> str:
    """Return the first harm that a monitor does in these runs, and the last events; or ""."""
    code = compile(source, "monitor.py", "exec")
    for seed in seeds:
        search = Search(code, seed)
        try:
            search.run()
        except Exception as error:
            headline = f"seed {seed}, at {search.world.now:.1f} s: {error!r}"
            return "\n".join([headline, *search.world.log[-_LOG_LINES:]])
    return ""
