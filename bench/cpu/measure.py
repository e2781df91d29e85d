"""Measures workloads on both servers in alternating rounds, and judges the CPU time ratios.

The load generator shares the server's core, and the server does not preempt it (``SCHED_BATCH``).
So a server that wakes up finds the requests of all clients waiting, as a saturated one does. On a
core of its own, the faster server would sleep between clients, and the cost of waking up would
hide a third of the difference.
"""

import os
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from statistics import geometric_mean, median
from typing import Final

from bench.cpu.load import Clients, Pipeline, pipelines
from bench.cpu.settings import SETTINGS, Setting, deployed
from bench.cpu.workloads import OTHERS, WORKLOADS, Workload
from bench.report import Line, Table
from bench.servers import Server, Target, pinned
from pyredis.protocol.client.blocking import Target as Address

Case = tuple[str, str]
"""The names of a workload and of a setting."""

CLIENTS: Final = 20
BASICS: Final = ("get", "set-ex", "hset")
_EVICTING: Final = ("set-new", "cache")  # the workloads that are measured on a full cache
TYPICAL: Final[tuple[Case, ...]] = (
    *(
        (name, "plain")
        for name, each in WORKLOADS.items()
        if name not in _EVICTING and each not in OTHERS
    ),
    *((name, "acl") for name in BASICS),
    ("set-ex", "production"),
    *((name, "evicting") for name in _EVICTING),
)
MATRIX: Final[tuple[Case, ...]] = tuple(
    (name, setting)
    for setting in SETTINGS
    if setting not in ("production", "evicting")
    for name in BASICS
)

_FILL_DEPTH: Final = 100


@dataclass(frozen=True)
class Plan:
    """What to compare and for how long. ``scale`` multiplies the length of a round."""

    targets: tuple[Target, Target]
    core: int
    rounds: int = 3
    scale: float = 1.0
    depth: int = 8  # requests in a pipeline


@dataclass(frozen=True)
class Cost:
    """The CPU time per request in µs, as (redis-server, pyredis) for each round."""

    rounds: list[tuple[float, float]]

    @property
    def ratio(self) -> float:
        """The median over the rounds of our time divided by that of Redis."""
        return median(ours / redis for redis, ours in self.rounds)

    def figures(self) -> dict[str, float]:
        """Return the columns of a table row."""
        ratios = [ours / redis for redis, ours in self.rounds]
        return {
            "redis µs": median(redis for redis, _ in self.rounds),
            "ours µs": median(ours for _, ours in self.rounds),
            "ratio": self.ratio,
            "min": min(ratios),
            "max": max(ratios),
        }


@dataclass(frozen=True)
class Side:
    """One of the two servers, with the clients that load it and one for untimed work."""

    server: Server
    address: Address
    clients: Clients
    administer: Callable[[Sequence[Pipeline]], None]


@contextmanager
def servers(plan: Plan, setting: Setting) -> Iterator[list[Side]]:
    """Start redis-server and pyredis with a setting, and move this process to their core."""
    with pinned(plan.core), ExitStack() as stack:
        sides = []
        for target in plan.targets:
            server, address = stack.enter_context(deployed(target, setting, plan.core))
            os.sched_setscheduler(server.pid, os.SCHED_BATCH, os.sched_param(0))
            clients = stack.enter_context(Clients(address, CLIENTS, setting.handshake))
            admin = stack.enter_context(Clients(server.target, 1))
            sides.append(Side(server, address, clients, admin.run))
        yield sides


def measure(plan: Plan, setting: Setting, workloads: Iterable[Workload]) -> Iterator[Cost]:
    """Start both servers with a setting, and yield the cost of each workload on them."""
    with servers(plan, setting) as sides:
        for workload in workloads:
            depth = workload.depth or plan.depth
            count = max(CLIENTS * depth, round(workload.requests * plan.scale))
            # One more round warms up. No round repeats another, since some workloads add keys.
            requests = workload.sample(count * (plan.rounds + 1))
            warm_up, *rounds = (
                pipelines(requests[at : at + count], depth, setting.multi)
                for at in range(0, len(requests), count)
            )
            filling = pipelines(workload.preparation(), _FILL_DEPTH)
            for side in sides:
                server, clients = side.server, side.clients
                server.call("FLUSHALL")
                server.call("CONFIG", "RESETSTAT")  # An earlier workload may have evicted keys.
                side.administer(filling)
                clients.run(warm_up)
                while setting.evicts and server.info("stats")["evicted_keys"] == "0":
                    clients.run(pipelines(_renamed(workload, server), plan.depth))
            redis, ours = ((side.server, side.clients) for side in sides)
            yield Cost(
                [(cpu_us(*redis, work) / count, cpu_us(*ours, work) / count) for work in rounds]
            )


def _renamed(workload: Workload, server: Server) -> list[list[bytes]]:
    """Return requests for keys that the server does not have yet."""
    suffix = b":%d" % server.call("DBSIZE")
    return [[name, key + suffix, *rest] for name, key, *rest in workload.sample(workload.requests)]


def cpu_us(server: Server, clients: Clients, work: list[Pipeline]) -> float:
    """Send the pipelines, and return the CPU time that the server used for them."""
    before_s = server.cpu_s()
    clients.run(work)
    return (server.cpu_s() - before_s) * 1e6


def measure_cases(plan: Plan, cases: Iterable[Case]) -> dict[Case, Cost]:
    """Return the cost of each case. The cases of one setting share a pair of servers.

    Each round visits all cases. The speed of a virtual machine can halve for several seconds, even
    without load, and that must not affect all rounds of one case.
    """
    names: dict[str, list[str]] = {}
    for name, setting in dict.fromkeys(cases):
        names.setdefault(setting, []).append(name)
    costs = {(name, setting): Cost([]) for setting in names for name in names[setting]}
    for _ in range(plan.rounds):
        for setting, found in names.items():
            workloads = [WORKLOADS[name] for name in found]
            measured = measure(replace(plan, rounds=1), SETTINGS[setting], workloads)
            for name, cost in zip(found, measured, strict=True):
                costs[name, setting].rounds.extend(cost.rounds)
    return costs


def _title(case: Case) -> str:
    return ", with ".join(filter(None, (WORKLOADS[case[0]].title, SETTINGS[case[1]].title)))


def ratio_table(costs: Mapping[Case, Cost], cases: Iterable[Case]) -> Table:
    """Return the table of these cases, with the geometric mean of each column as the last row."""
    lines = [Line(_title(case), costs[case].figures()) for case in cases]
    means = {
        column: geometric_mean([line.figures[column] for line in lines])
        for column in lines[0].figures
    }
    note = "A machine's speed varies over time, so compare rows by their ratios, not their times."
    return Table("CPU time per request", [*lines, Line("geometric mean", means)], note)


def penalty_table(costs: Mapping[Case, Cost], cases: Iterable[Case]) -> Table:
    """Return how much more each setting slows pyredis down than it slows Redis down."""
    lines = [
        Line(
            _title(case),
            costs[case].figures() | {"penalty": costs[case].ratio / costs[case[0], "plain"].ratio},
        )
        for case in cases
        if case[1] != "plain"
    ]
    note = "The penalty is the ratio with the setting, divided by the ratio without it."
    return Table("CPU time per request under common settings", lines, note)


def typical_table(plan: Plan) -> Table:
    """Measure the typical requests, and return their table."""
    return ratio_table(measure_cases(plan, TYPICAL), TYPICAL)


def settings_table(plan: Plan) -> Table:
    """Measure the basic requests under each setting, and return the table of penalties."""
    return penalty_table(measure_cases(plan, MATRIX), MATRIX)
