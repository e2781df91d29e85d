"""Execution of simulations for one or many seeds, optionally with safeguards disabled."""

import contextlib
import gc
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Final, NamedTuple

from pyredis.lab.checks.outcome import Outcome
from pyredis.lab.cluster.kind import CLUSTERS
from pyredis.lab.raft.kind import RAFT
from pyredis.lab.run.kinds import REPLICATION, DeploymentKind
from pyredis.lab.run.safeguards import without
from pyredis.lab.run.simulation import Simulation
from pyredis.lab.scenario.model import Scenario
from pyredis.lab.scenario.vocabulary import Deployment
from pyredis.lab.sentinel.kind import SENTINELS
from pyredis.lab.world.trace import Trace

_BATCH: Final = 20  # the most seeds that a worker process gets at once
KINDS: Final[dict[Deployment, DeploymentKind]] = {
    kind.name: kind for kind in (REPLICATION, SENTINELS, CLUSTERS, RAFT)
}
"""The kinds of deployment, by the value of ``Scenario.kind``."""


class Runner(NamedTuple):
    """The settings for a series of runs. It can be pickled for worker processes."""

    kind: DeploymentKind = REPLICATION  # the one whose safeguards ``disabled`` names
    disabled: tuple[str, ...] = ()  # names of safeguards
    keeps_going: bool = False  # whether a run continues after a violation

    def run(
        self,
        scenario: Scenario,
        seed: int,
        trace: Trace | None = None,
    ) -> Outcome:
        """Run a scenario in the simulator."""
        with self.simulation(scenario, seed, trace) as simulation:
            return simulation.run()

    @contextlib.contextmanager
    def simulation(
        self, scenario: Scenario, seed: int, trace: Trace | None = None
    ) -> Iterator[Simulation]:
        """Provide a new simulation for a ``with`` block, with the chosen safeguards off.

        For a run in parts, call ``start()``, any of ``advance(until_us)``, ``step()`` and
        ``apply("kill n1")``, and ``finish()``. ``apply`` adds its step to the simulation's
        ``scenario``, which gives the same trace from the start.
        """
        with self.patches(scenario):
            yield Simulation(
                scenario, seed, trace, KINDS[scenario.kind], keeps_going=self.keeps_going
            )

    def patches(self, scenario: Scenario) -> contextlib.AbstractContextManager[None]:
        """Return a context in which the chosen safeguards are off, in the whole process."""
        safeguards = KINDS[scenario.kind].safeguards
        return without(each for each in safeguards if each.name in self.disabled)

    def run_seeds(
        self, scenario: Scenario, seeds: Sequence[int], jobs: int = 1
    ) -> Iterator[Outcome]:
        """Run a scenario with each seed in ``jobs`` processes; yield the outcomes in seed order."""
        return map_seeds(partial(self.run, scenario), seeds, jobs)


def map_seeds[T](function: Callable[[int], T], seeds: Sequence[int], jobs: int) -> Iterator[T]:
    """Yield ``function(seed)`` for each seed, in order. Several ``jobs`` run in processes."""
    if jobs == 1:
        yield from map(function, seeds)
        return
    from concurrent.futures import ProcessPoolExecutor  # imports all of multiprocessing
    from multiprocessing import active_children

    from pyredis.base.system.interpreter import safe_path

    with safe_path():
        pool, others = ProcessPoolExecutor(jobs), set(active_children())
        try:
            results = pool.map(function, seeds, chunksize=min(_BATCH, len(seeds) // jobs + 1))
        except OSError, RuntimeError:
            # A pool that cannot start a process or its thread would wait for its workers for ever.
            for worker in set(active_children()) - others:
                worker.kill()
            raise
        try:
            yield from results
        finally:
            pool.shutdown(cancel_futures=True)  # the caller may stop iterating early


@contextlib.contextmanager
def reduced_gc() -> Iterator[None]:
    """Keep the garbage collector from visiting long-lived objects: saves a tenth of the time."""
    thresholds = gc.get_threshold()
    reduced = (50_000, 2, 2)  # Higher ones cost memory: each run leaves megabytes of cycles.
    if thresholds == reduced:  # nested: unfreezing at the end would undo the outer call, too
        yield
        return
    gc.collect()  # Otherwise each call would freeze the garbage of the runs before it.
    gc.freeze()
    gc.set_threshold(*reduced)
    try:
        yield
    finally:
        gc.set_threshold(*thresholds)
        gc.unfreeze()
