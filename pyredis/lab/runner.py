"""Execution of simulations for one or many seeds, optionally with safeguards disabled."""

from __future__ import annotations

import contextlib
import gc
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from typing import Final, NamedTuple

from pyredis.commands.table import command_table
from pyredis.lab.checks.outcome import Outcome
from pyredis.lab.nodes.program import Tables
from pyredis.lab.run.campaign import random_scenario
from pyredis.lab.run.kinds import Kind
from pyredis.lab.run.safeguards import Safeguard, without
from pyredis.lab.run.simulation import Simulation
from pyredis.lab.scenario.model import Scenario
from pyredis.lab.world.trace import Trace

_BATCH: Final = 20


class Runner(NamedTuple):
    """The settings for a series of runs. It can be pickled for worker processes."""

    kind: Kind | None = None  # of the Sentinels, or of the cluster's nodes
    left_out: tuple[str, ...] = ()  # names of safeguards

    @property
    def safeguards(self) -> tuple[Safeguard, ...]:
        """All safeguards of this runner's kind, whether enabled or not."""
        return () if self.kind is None else self.kind.safeguards

    def run(
        self,
        scenario: Scenario,
        seed: int,
        trace: Trace | None = None,
        tables: Tables | None = None,
    ) -> Outcome:
        """Run a scenario in the simulator."""
        with without(each for each in self.safeguards if each.name in self.left_out):
            return Simulation(scenario, seed, trace, tables, self.kind).run()

    def run_seeds(
        self, scenario: Scenario, seeds: Sequence[int], jobs: int = 1
    ) -> Iterator[Outcome]:
        """Run a scenario with each seed in ``jobs`` processes; yield the outcomes in seed order."""
        return self._spread(partial(_the_same, scenario), seeds, jobs)

    def run_campaign(self, seeds: Sequence[int], jobs: int = 1) -> Iterator[Outcome]:
        """Run each seed's random scenario in ``jobs`` processes; yield the outcomes in order."""
        return self._spread(self.draw, seeds, jobs)

    def draw(self, seed: int) -> Scenario:
        """Generate the random campaign scenario for a seed."""
        return random_scenario(seed) if self.kind is None else self.kind.draw_scenario(seed)

    def _spread(
        self, draw: Callable[[int], Scenario], seeds: Sequence[int], jobs: int
    ) -> Iterator[Outcome]:
        """Run the seeds in batches, by several processes if ``jobs`` is more than 1."""
        batches = [seeds[at : at + _BATCH] for at in range(0, len(seeds), _BATCH)]
        if jobs == 1:
            tables = Tables(command_table)
            for seed in seeds:
                yield self.run(draw(seed), seed, tables=tables)
            return
        with ProcessPoolExecutor(jobs) as pool:
            try:
                for outcomes in pool.map(partial(self._run_batch, draw), batches):
                    yield from outcomes
            finally:
                pool.shutdown(cancel_futures=True)  # the caller may stop iterating early

    def _run_batch(self, draw: Callable[[int], Scenario], seeds: Iterable[int]) -> list[Outcome]:
        tables = Tables(command_table)
        return [self.run(draw(seed), seed, tables=tables) for seed in seeds]


@contextlib.contextmanager
def few_collections() -> Iterator[None]:
    """Keep the garbage collector from visiting the command tables: saves a tenth of the time."""
    thresholds = gc.get_threshold()
    gc.freeze()
    gc.set_threshold(50_000, 2, 2)  # each run leaves megabytes of cycles, so not fewer
    try:
        yield
    finally:
        gc.set_threshold(*thresholds)
        gc.unfreeze()


def _the_same(scenario: Scenario, seed: int) -> Scenario:
    return scenario
