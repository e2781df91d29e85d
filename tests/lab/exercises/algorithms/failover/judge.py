"""A second judge of monitors: a long search with independent faults, in the world of ``stubs.py``.

Unlike the grader, it has no plots, and no rules about what a monitor may do. Faults begin and end
at random, as far as the promises of the task allow. Only harm counts: lost writes, a long outage,
a group that does not recover, or an exception.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from enum import Enum, auto
from itertools import product
from types import CodeType

from tests.lab.exercises.algorithms.failover.stubs import SERVERS, Host, Server, World

FAULTS_S = 90  # of a run; the time to recover follows
_CLIENT = "w"
_TICK_S = 0.1
_LIMIT_S = 10
_WAKING_S = 2
_LOSS_MAX = 5
_WRITE_BYTES = 45
_STRIKE_CHANCES = {"store": 0.1, "REPLICAOF": 0.2, "ask": 0.01, "INFO": 0.003}  # during an outage


class Harm(Exception):
    """A monitor is shown to be wrong."""


class Scope(Enum):
    """What a fault strikes."""

    PRIMARY = auto()
    REPLICA = auto()
    BOTH_REPLICAS = auto()
    MONITOR = auto()
    ALL_MONITORS = auto()


@dataclass
class Fault:
    """A fault that is in effect."""

    scope: Scope
    victim: str
    ends_at: float  # at the earliest
    repair: Callable[[], None]


class Search:
    """One run. ``log`` has its faults, for the reader of a failure."""

    def __init__(self, code: CodeType, seed: int) -> None:
        self.world = World(code, ["s1", "s2", "s3"] if seed % 4 else ["s1"], seed)
        self.world.on_await = self._on_await
        self.rng = self.world.rng
        self.log: list[str] = []
        self.faults: list[Fault] = []
        self.changed_at = 0.0  # the time of the last fault or repair
        self.primary = self.world.servers[SERVERS[0]]
        self.connection: Server | None = None
        self.served_at = 0.0
        self.healthy_ticks = 0  # in a row, in which a write has reached a replica
        self.writes = 0  # the acknowledged ones, as in ``Server``

    def run(self) -> None:
        """Raise Harm, or a monitor's exception, if the run shows one."""
        world = self.world
        for host in world.hosts.values():
            host.start()
        while world.now < FAULTS_S or self.faults or not self._has_recovered():
            world.advance(_TICK_S)
            self._write()
            for server in world.servers.values():
                server.replicate()
            is_healthy = self.served_at == world.now and self._current_replicas()
            self.healthy_ticks = self.healthy_ticks + 1 if is_healthy else 0
            self._check_progress()
            self._end_faults()
            if self.writes and world.now < FAULTS_S and self.rng.random() < 0.12:
                self._begin_any_fault()

    # The client

    def _write(self) -> None:
        if self.connection is None:
            self.connection = self._ask_for_primary()
        server = self.connection
        if server is None:
            return
        if not server.is_up or server.source or not self.world.connects(_CLIENT, server.name):
            self.connection = None
            return
        lost = (self.writes & ~server.writes).bit_count()
        if lost > _LOSS_MAX:
            raise Harm(f"{server.name} serves the client, but lacks {lost} writes")
        server.writes |= 1 << round(self.world.now / _TICK_S)
        server.offset += _WRITE_BYTES
        if server is not self.primary:
            self._note(f"{server.name} serves the client")
        self.writes, self.primary, self.served_at = server.writes, server, self.world.now
        # The task's client stays with a server that works. This one sometimes asks again once any
        # earlier primary is stale, so that announcing such a one does harm.
        if self.rng.random() < 0.1 and self.healthy_ticks > _LOSS_MAX:
            self.connection = self._ask_for_primary() or server

    def _ask_for_primary(self) -> Server | None:
        process = self.rng.choice(list(self.world.hosts.values())).process
        if not process or process.is_paused or self.world.now < process.resumed_at + _WAKING_S:
            return None
        server = self.world.servers.get(process.announced or "")
        is_usable = server and server.is_up and self.world.connects(_CLIENT, server.name)
        return server if is_usable and server.source is None else None

    # Progress

    def _current_replicas(self) -> list[Server]:
        victims = {fault.victim for fault in self.faults}
        return [
            server
            for server in self.world.servers.values()
            if server.source == self.primary.name
            and server.writes == self.writes
            and server.name not in victims
        ]

    def _has_recovered(self) -> bool:
        announced = {host.process.announced for host in self.world.hosts.values() if host.process}
        agree = announced == {self.primary.name} and len(self._current_replicas()) == 2
        return agree and self.healthy_ticks > 0

    def _check_progress(self) -> None:
        now = self.world.now
        if now > max(self.served_at, self.changed_at) + _LIMIT_S:
            raise Harm("the client is not served")
        if now > max(FAULTS_S, self.changed_at) + 2 * _LIMIT_S:
            raise Harm("the group does not recover")

    # Faults

    def _has(self, *scopes: Scope) -> bool:
        return any(fault.scope in scopes for fault in self.faults)

    def _note(self, text: str) -> None:
        self.log.append(f"{self.world.now:.3f} {text}")

    def _add(self, scope: Scope, victim: str, repair: Callable[[], None]) -> None:
        # The client must be served without one monitor, so only that fault may outlast its limit.
        longest_s = self.rng.choice((1, 4, 16 if scope is Scope.MONITOR else 8))
        ends_at = self.world.now + self.rng.uniform(0, longest_s)
        self.faults.append(Fault(scope, victim, ends_at, repair))
        self.changed_at = self.world.now

    def _end_faults(self) -> None:
        for fault in list(self.faults):
            is_replaced = fault.victim != self.primary.name and self._current_replicas()
            if self.world.now > fault.ends_at and (fault.scope is not Scope.PRIMARY or is_replaced):
                self.faults.remove(fault)
                self.changed_at = self.world.now
                self._note(f"repair {fault.scope.name} {fault.victim}")
                fault.repair()

    def _cut(self, scope: Scope, victims: list[str], others: Iterable[str]) -> None:
        others = list(others)
        routes = [*product(victims, others), *product(others, victims)]
        self._note(f"cut {victims} from {others}")
        self.world.cuts.update(routes)
        self._add(scope, victims[0], lambda: self.world.cuts.subtract(routes))

    def _crash_server(self, scope: Scope, server: Server) -> None:
        self._note(f"crash {server.name}")
        server.is_up = False
        self._add(scope, server.name, server.start)

    def _crash_monitor(self, scope: Scope, host: Host) -> None:
        self._note(f"crash {host.name}")
        host.process = None
        self._add(scope, host.name, host.start)

    def _begin_any_fault(self) -> None:
        if self._has(Scope.BOTH_REPLICAS):
            return
        scope = self.rng.choices(list(Scope), weights=(4, 4, 1, 4, 1))[0]
        if scope is Scope.MONITOR:
            self._strike_monitor(self.rng.choice(list(self.world.hosts.values())))
        elif scope is Scope.ALL_MONITORS:
            self._strike_all_monitors()
        elif self.healthy_ticks >= 8:
            self._strike_servers(scope)

    def _strike_servers(self, scope: Scope) -> None:
        primary = self.primary
        replicas = self._current_replicas()
        if scope is Scope.PRIMARY and self.rng.random() < 0.5:
            self._crash_server(scope, primary)
        elif scope is Scope.PRIMARY:
            self._cut(scope, [primary.name], [*SERVERS, *self.world.hosts, _CLIENT])
            primary.offset += self.rng.choice((0, 10_000))  # Another program writes to it.
        elif len(replicas) < 2:
            return
        elif scope is Scope.BOTH_REPLICAS:
            if not self._has(Scope.ALL_MONITORS) and self.world.now > self.changed_at + 1.5:
                self._cut(scope, [each.name for each in replicas], [primary.name])
        elif self.rng.random() < 0.3:
            self._crash_server(scope, self.rng.choice(replicas))
        else:
            self._cut(scope, [self.rng.choice(replicas).name], [primary.name])

    def _strike_monitor(self, host: Host) -> None:
        process = host.process
        if not process or not process.peers or self._has(Scope.MONITOR, Scope.ALL_MONITORS):
            return
        match self.rng.choice(("crash", "pause", "cut", "cut")):
            case "crash":
                self._crash_monitor(Scope.MONITOR, host)
            case "pause":
                self._note(f"pause {host.name}")
                process.is_paused = True
                self._add(Scope.MONITOR, host.name, process.resume)
            case "cut":
                servers = self.rng.sample(SERVERS, self.rng.randint(0, 3))
                self._cut(
                    Scope.MONITOR, [host.name], servers + self.rng.choice(([], process.peers))
                )

    def _strike_all_monitors(self) -> None:
        hosts = self.world.hosts
        if self._has(Scope.ALL_MONITORS):
            return
        if len(hosts) > 1 and self.rng.random() < 0.5:
            for host in hosts.values():
                if host.process:
                    self._crash_monitor(Scope.ALL_MONITORS, host)
        else:
            servers = self.rng.sample(SERVERS, self.rng.randint(1, 3))
            self._cut(Scope.ALL_MONITORS, list(hosts), servers)

    def _on_await(self, host: Host, what: str) -> None:
        """Prefer the moments at which a monitor is busy with a failover."""
        now = self.world.now
        is_outage = self.writes and self.served_at + 2 * _TICK_S < now < FAULTS_S
        if is_outage and self.rng.random() < _STRIKE_CHANCES.get(what, 0):
            self.world.after(self.rng.choice((0, 0.01)), lambda: self._strike_monitor(host))


def first_harm(source: str, seeds: Iterable[int]) -> str:
    """Return the first harm that a monitor does in these runs, and the last faults; or ""."""
    code = compile(source, "monitor.py", "exec")
    for seed in seeds:
        search = Search(code, seed)
        try:
            search.run()
        except Exception as error:
            headline = f"seed {seed}, at {search.world.now:.1f} s: {error!r}"
            return "\n".join([headline, *search.log[-16:]])
    return ""
