"""Generators of random scenarios, with which ``python -m tests.soak campaign`` tests the servers.

Each kind of deployment has a module with a function ``random_scenario(seed)``.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import partial

from pyredis.config.config import Config
from pyredis.config.redis_values import REDIS_VALUES
from pyredis.lab.checks.outcome import Outcome
from pyredis.lab.scenario.model import NodeDirective, Scenario
from pyredis.lab.simulator import Runner, map_seeds
from tests.lab.campaigns import cluster, raft, replication, sentinel

GENERATORS: dict[str, Callable[..., Scenario]] = {
    "replication": replication.random_scenario,
    "sentinels": sentinel.random_scenario,
    "cluster": cluster.random_scenario,
    "raft": raft.random_scenario,
}
"""By the value of ``Scenario.kind``."""


def drawn(kind: str, seed: int, *, has_defaults: bool = False) -> Scenario:
    """Return a seed's scenario. With ``has_defaults``, its servers are no stand-ins for Redis."""
    if not has_defaults:
        return GENERATORS[kind](seed)
    has_extensions = kind in ("sentinels", "cluster")  # on which their faults depend
    generate = partial(GENERATORS[kind], has_defaults=True) if has_extensions else GENERATORS[kind]
    scenario = generate(seed)
    defaults = {name: Config().show(name) for name in (*REDIS_VALUES, "ha-data-wait")}
    kept = (each for each in scenario.config if each.text.split()[0] not in defaults)
    added = (
        NodeDirective(server, f"{name} {value}")
        for server in (*scenario.nodes, *scenario.sentinels)
        for name, value in defaults.items()
    )
    return replace(scenario, config=(*kept, *added))


def run_campaign(
    runner: Runner, seeds: Sequence[int], jobs: int = 1, *, has_defaults: bool = False
) -> Iterator[Outcome]:
    """Run each seed's random scenario of the runner's kind; yield the outcomes in order."""
    return map_seeds(partial(_run_drawn, runner, has_defaults), seeds, jobs)


def _run_drawn(runner: Runner, has_defaults: bool, seed: int) -> Outcome:
    return runner.run(drawn(runner.kind.name, seed, has_defaults=has_defaults), seed)
