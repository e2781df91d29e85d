"""Running a scenario on Redis and in the simulator, and measuring both in the same way."""

import itertools
import re
from collections.abc import Callable, Iterable
from functools import partial
from typing import NamedTuple

from compat.environments import redis_server
from compat.scenarios.steps import Line, Steps, count_steps
from pyredis.lab.checks.outcome import Outcome
from pyredis.lab.clients.client import SimClient
from pyredis.lab.scenario.model import Scenario
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.simulator import KINDS, Runner
from pyredis.lab.world.trace import Record, Trace
from pyredis.lab.world.world import US_PER_S
from pyredis.testbed.run import RealRun, Setup

RUNS_MIN, RUNS_MAX = 3, 7
_REAL_SYNC_US = 2000
"""About what an fsync takes on a real disk. Whether elections collide depends on that."""
_PROMOTION = re.compile("MASTER MODE enabled|Failover election won|Taking over the master")
_LINE_PREFIX = re.compile(r"^\d+:[MSXC] \d+ \w+ \d+ [\d:.]+ [-.*#] ")
"""What a real process writes before the text: its ID and role, the time, and the level."""
_FINAL_CHECKS = ("client", "down")
"""Violations that a scenario may intend. Its expectations say so, but they have been dropped."""


class Run(NamedTuple):
    """What the clients and the operator of one run have seen."""

    promoted: str  # the names in alphabetical order, once for each promotion; see ``aliases``
    outage_s: float  # the longest time that a client has waited since its last acknowledged write
    lost: int  # acknowledged writes
    steps: Steps
    problem: str = ""  # the check that has ended the run


class _Logs:
    """Collects the log lines of all servers from the trace of a run, real or simulated."""

    def __init__(self) -> None:
        self.trace = Trace(on_record=self._on_record)
        self.lines: list[Line] = []

    def _on_record(self, record: Record) -> None:
        if record[1] == "log":
            self.lines.append(Line(record[0], record[2], _LINE_PREFIX.sub("", record[-1])))


def on_redis(text: str, seed: int) -> Run:
    """Run a scenario on real processes of Redis. Raises StartError or OSError."""
    scenario = parse_scenario(text)
    return _on_processes(scenario, seed, Setup(dict.fromkeys(scenario.servers, (redis_server(),))))


def on_pyredis(text: str, seed: int, extensions: str = "none") -> Run:
    """Run a scenario on real processes of pyredis. Raises StartError or OSError."""
    return _on_processes(_with_extensions(text, extensions), seed, Setup())


def _on_processes(scenario: Scenario, seed: int, setup: Setup) -> Run:
    logs = _Logs()
    run = RealRun(scenario, seed, setup, logs.trace)
    return _measure(run.run(), run.clients, logs.lines)


def simulated(text: str, seed: int, extensions: str = "none", sync_us: int | None = None) -> Run:
    """Run a scenario in the simulator. ``sync_us`` replaces its usual duration of an fsync."""
    scenario = _with_extensions(text, extensions)
    logs = _Logs()
    with Runner(KINDS[scenario.kind]).simulation(scenario, seed, logs.trace) as run:
        if sync_us is not None:
            for server in run.servers.values():
                server.sync_us = sync_us
        measured = _measure(run.run(), run.clients.values(), logs.lines)
    # The simulator does not call a write lost while a server that is down may have it in its files.
    # On real processes only the primaries can be asked.
    unavailable = sum(
        sum(run.checkers.findings[name].unavailable.values())
        for name, client in run.clients.items()
        if run.checkers.has_primary(client)
    )
    return measured._replace(lost=measured.lost + unavailable)


def _with_extensions(text: str, extensions: str) -> Scenario:
    return parse_scenario(f"{text}set ha-extensions {extensions}\n" if extensions else text)


def _measure(outcome: Outcome, clients: Iterable[SimClient], lines: list[Line]) -> Run:
    scenario = outcome.scenario
    alias = aliases(scenario)
    promoted = sorted(alias[line.server] for line in lines if _PROMOTION.match(line.text))
    outage_us = max((_longest_gap_us(each, scenario.end_us) for each in clients), default=0)
    problems = (str(each) for each in outcome.violations if each.kind not in _FINAL_CHECKS)
    # Real processes start one after the other, so they may suspect each other before that.
    first_step_us = min((step.time_us for step in scenario.steps), default=0)
    return Run(
        promoted=" ".join(promoted),
        outage_s=round(outage_us / US_PER_S, 2),
        lost=outcome.counters["lost-writes"],
        steps=count_steps(lines, since_us=first_step_us),
        problem=next(problems, ""),
    )


def _longest_gap_us(client: SimClient, end_us: int) -> int:
    """Return the longest time without service; all of its time if it got none."""
    times = [mark.time_us for mark in client.served] or [client.load.start_us]
    pairs = itertools.pairwise([*times, min(end_us, client.load.end_us)])
    return max(after - before for before, after in pairs)


def aliases(scenario: Scenario) -> dict[str, str]:
    """Return a name for each data node. Those that the scenario treats alike share one: ``b|c``.

    Redis chooses between such replicas by their random IDs, or by random delays.
    """

    def treatment(node: str) -> object:
        mention = re.compile(rf"\b{re.escape(node)}\b")
        steps = [
            (step.time_us, [mention.search(word) is not None or word for word in text.split()])
            for step in scenario.steps
            if mention.search(text := str(step.action))
        ]
        return (
            scenario.directives(node),
            [each for each in scenario.config if re.search(rf"\{{{node}[.}}]", each.text)],
            [(shard, shard[0] == node) for shard in scenario.shards if node in shard],
            [node in load.targets for load in scenario.loads],
            steps,
        )

    found = {node: treatment(node) for node in scenario.nodes}
    return {node: "|".join(each for each in found if found[each] == found[node]) for node in found}


def sample(run: Callable[[int], Run], *, with_steps: bool) -> list[Run]:
    """Call ``run`` with the seeds 1, 2 ...: three times, or seven times if those three differ.

    The number of runs depends on this side alone, so it cannot favor an agreement. Unless
    ``with_steps``, the steps are dropped, and so are not compared.
    """

    def measured(seed: int) -> Run:
        return run(seed) if with_steps else run(seed)._replace(steps={})

    runs = [measured(seed) for seed in range(1, RUNS_MIN + 1)]
    if not _are_alike(runs):
        runs += (measured(seed) for seed in range(RUNS_MIN + 1, RUNS_MAX + 1))
    return runs


def sample_simulator(text: str, *, with_steps: bool, extensions: str = "none") -> list[Run]:
    """Return the runs of the simulator. For the steps, its disks are as slow as real ones."""
    sync_us = _REAL_SYNC_US if with_steps else None
    run = partial(simulated, text, extensions=extensions, sync_us=sync_us)
    return sample(run, with_steps=with_steps)


def sample_pyredis(text: str, *, with_steps: bool, extensions: str = "none") -> list[Run]:
    """Return the runs of real processes of pyredis."""
    return sample(partial(on_pyredis, text, extensions=extensions), with_steps=with_steps)


def sample_redis(text: str, *, with_steps: bool) -> list[Run]:
    """Return the runs of Redis. With steps there are always seven, which set the tolerance."""
    if with_steps:
        return [on_redis(text, seed) for seed in range(1, RUNS_MAX + 1)]
    return sample(partial(on_redis, text), with_steps=False)


def _are_alike(runs: list[Run]) -> bool:
    promoted, outages, losses, steps, _ = zip(*runs, strict=True)
    return (
        len(set(promoted)) == 1
        and all(each == steps[0] for each in steps)
        and max(outages) - min(outages) <= outage_tolerance_s(min(outages))
        and max(losses) - min(losses) <= loss_tolerance(min(losses))
    )


def outage_tolerance_s(outage_s: float) -> float:
    """Return by how much an outage may differ from this one."""
    return 0.6 + 0.15 * outage_s


def loss_tolerance(lost: float) -> float:
    """Return by how much a number of lost writes may differ from this one."""
    return 3 + 0.3 * lost
