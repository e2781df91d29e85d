"""Running a scenario on Redis and in the simulator, and measuring both in the same way."""

from __future__ import annotations

import itertools
import re
from collections.abc import Callable, Iterable
from typing import NamedTuple

from compat.environments import redis_server
from pyredis.lab.checks.outcome import Outcome
from pyredis.lab.clients.client import SimClient
from pyredis.lab.scenario.model import Scenario
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.simulator import KINDS, Runner
from pyredis.lab.world.trace import Trace
from pyredis.lab.world.world import US_PER_S
from pyredis.testbed.run import RealRun, Setup

RUNS_MIN, RUNS_MAX = 3, 7
_PROMOTION = re.compile("MASTER MODE enabled|Failover election won|Taking over the master")
_FINAL_CHECKS = ("client", "down")
"""Violations that a scenario may intend. Its expectations say so, but they have been dropped."""


class Run(NamedTuple):
    """What the clients and the operator of one run have seen."""

    promoted: str  # the names in alphabetical order, once for each promotion; see ``aliases``
    outage_s: float  # the longest time that a client has waited since its last acknowledged write
    lost: int  # acknowledged writes
    problem: str = ""  # the check that has ended the run


def on_redis(text: str, seed: int) -> Run:
    """Run a scenario on real processes of Redis. Raises StartError or OSError."""
    scenario = parse_scenario(text)
    setup = Setup(dict.fromkeys(scenario.servers, (redis_server(),)))
    logs: dict[str, list[str]] = {name: [] for name in scenario.servers}

    def on_record(record: tuple) -> None:
        if record[1] == "log":
            logs[record[2]].append(record[3])

    run = RealRun(scenario, seed, setup, Trace(on_record=on_record))
    return _measure(run.run(), run.clients, logs.__getitem__)


def simulated(text: str, seed: int, extensions: str = "none") -> Run:
    """Run a scenario in the simulator."""
    scenario = parse_scenario(f"{text}set ha-extensions {extensions}\n" if extensions else text)
    with Runner(KINDS[scenario.kind]).simulation(scenario, seed) as run:
        measured = _measure(run.run(), run.clients.values(), run.log)
    # The simulator does not call a write lost while a server that is down may have it in its files.
    # On real processes only the primaries can be asked.
    unavailable = sum(
        sum(run.checkers.findings[name].unavailable.values())
        for name, client in run.clients.items()
        if run.checkers.has_primary(client)
    )
    return measured._replace(lost=measured.lost + unavailable)


def _measure(
    outcome: Outcome, clients: Iterable[SimClient], log: Callable[[str], list[str]]
) -> Run:
    scenario = outcome.scenario
    promoted = sorted(
        alias
        for name, alias in aliases(scenario).items()
        for line in log(name)
        if _PROMOTION.search(line)
    )
    outage_us = max((_longest_gap_us(each, scenario.end_us) for each in clients), default=0)
    problems = (str(each) for each in outcome.violations if each.kind not in _FINAL_CHECKS)
    lost = outcome.counters["lost-writes"]
    return Run(" ".join(promoted), round(outage_us / US_PER_S, 2), lost, next(problems, ""))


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


def sample(run: Callable[[int], Run]) -> list[Run]:
    """Call ``run`` with the seeds 1, 2 ...: three times, or seven times if those three differ.

    The number of runs depends on this side alone, so it cannot favor an agreement.
    """
    runs = [run(seed) for seed in range(1, RUNS_MIN + 1)]
    if not _are_alike(runs):
        runs += (run(seed) for seed in range(RUNS_MIN + 1, RUNS_MAX + 1))
    return runs


def _are_alike(runs: list[Run]) -> bool:
    promoted, outages, losses, _ = zip(*runs, strict=True)
    return (
        len(set(promoted)) == 1
        and max(outages) - min(outages) <= outage_tolerance_s(min(outages))
        and max(losses) - min(losses) <= loss_tolerance(min(losses))
    )


def outage_tolerance_s(outage_s: float) -> float:
    """Return by how much an outage may differ from this one."""
    return 0.6 + 0.15 * outage_s


def loss_tolerance(lost: float) -> float:
    """Return by how much a number of lost writes may differ from this one."""
    return 3 + 0.3 * lost
