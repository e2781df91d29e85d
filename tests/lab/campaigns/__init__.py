"""Generators of random scenarios, with which ``python -m tests.soak campaign`` tests the servers.

Each kind of deployment has a module with a function ``random_scenario(seed)``.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import partial

from pyredis.lab.checks.outcome import Outcome
from pyredis.lab.scenario.model import Scenario
from pyredis.lab.simulator import Runner, map_seeds
from tests.lab.campaigns import cluster, raft, replication, sentinel

GENERATORS: dict[str, Callable[[int], Scenario]] = {
    "replication": replication.random_scenario,
    "sentinels": sentinel.random_scenario,
    "cluster": cluster.random_scenario,
    "raft": raft.random_scenario,
}
"""By the value of ``Scenario.kind``."""


def run_campaign(runner: Runner, seeds: Sequence[int], jobs: int = 1) -> Iterator[Outcome]:
    """Run each seed's random scenario of the runner's kind; yield the outcomes in order."""
    return map_seeds(partial(_run_drawn, runner), seeds, jobs)


def _run_drawn(runner: Runner, seed: int) -> Outcome:
    return runner.run(GENERATORS[runner.kind.name](seed), seed)
