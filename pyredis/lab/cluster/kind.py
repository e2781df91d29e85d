"""The plug-in that adds clusters to the simulator: see ``pyredis/lab/run/kinds.py``."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Final

from pyredis.lab.cluster import bootstrap, real
from pyredis.lab.cluster.campaign import random_scenario
from pyredis.lab.cluster.checks import ClusterChecks
from pyredis.lab.cluster.client import SimClusterClient
from pyredis.lab.cluster.failover_model import ClusterFailoverModel
from pyredis.lab.cluster.process import TABLES, SimClusterNode
from pyredis.lab.cluster.safeguards import SAFEGUARDS

if TYPE_CHECKING:
    from pyredis.config.config import Config
    from pyredis.lab.real.run import RealRun
    from pyredis.lab.run.safeguards import Safeguard
    from pyredis.lab.run.simulation import Simulation
    from pyredis.lab.scenario.model import Scenario


class ClusterKind:
    """The simulator's ``Kind`` for clusters: creates their nodes, checks and scenarios."""

    name = "cluster"
    client = SimClusterClient

    @property
    def safeguards(self) -> tuple[Safeguard, ...]:
        """The safety mechanisms that ``--without`` can disable."""
        return SAFEGUARDS

    def make(
        self, run: Simulation, name: str, number: int, directives: Iterable[str]
    ) -> SimClusterNode:
        """Create a simulated host that runs a cluster node."""
        node = SimClusterNode(run.world, run.network, run.trace, TABLES, name, number, directives)
        bootstrap.install(run, node)
        return node

    def watch(self, run: Simulation) -> ClusterChecks:
        """Start checking the cluster invariants in a run."""
        return ClusterChecks(run)

    def succession(self, run: Simulation) -> ClusterFailoverModel:
        """Return the failover and migration rules by which lost writes are classified."""
        return ClusterFailoverModel(run)

    def operate(self, run: Simulation, words: tuple[str, ...]) -> None:
        """Start one of the operator's procedures."""
        assert isinstance(run.kind_checks, ClusterChecks)
        run.kind_checks.operator.perform(words)

    def operate_real(self, run: RealRun, words: tuple[str, ...]) -> Iterator[None]:
        """Run an operator procedure on real processes, yielding after each command."""
        return real.perform(run, words)

    def first_files(self, run: RealRun, name: str) -> dict[str, str]:
        """Return the initial files of a real node, by name: its ``nodes.conf``, if any."""
        return real.first_files(run, name)

    def check_config(self, config: Config) -> None:
        """Do nothing: cluster nodes accept the same directives as any data node."""

    def draw_scenario(self, seed: int) -> Scenario:
        """Return the random scenario for a seed."""
        return random_scenario(seed)


CLUSTERS: Final = ClusterKind()
