"""Clusters for the simulator: see ``pyredis/sim/kinds.py``."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Final

from cluster.lab import forming, real
from cluster.lab.campaign import random_scenario
from cluster.lab.checks import ClusterChecks
from cluster.lab.client import ClusterClient
from cluster.lab.process import TABLES, ClusterNode
from cluster.lab.safeguards import SAFEGUARDS
from cluster.lab.succession import ClusterSuccession

if TYPE_CHECKING:
    from pyredis.config.config import Config
    from pyredis.sim.real.lab import RealRun
    from pyredis.sim.safeguards import Safeguard
    from pyredis.sim.scenario import Scenario
    from pyredis.sim.simulation import Simulation


class ClusterKind:
    """A ``Kind``."""

    name = "cluster"
    client = ClusterClient

    @property
    def safeguards(self) -> tuple[Safeguard, ...]:
        """What can be left out."""
        return SAFEGUARDS

    def make(
        self, run: Simulation, name: str, number: int, directives: Iterable[str]
    ) -> ClusterNode:
        """A machine on which a node runs."""
        node = ClusterNode(run.world, run.network, run.trace, TABLES, name, number, directives)
        forming.install(run, node)
        return node

    def watch(self, run: Simulation) -> ClusterChecks:
        """Begin to check what they do."""
        return ClusterChecks(run)

    def succession(self, run: Simulation) -> ClusterSuccession:
        """How they replace primaries, for the judge of lost writes."""
        return ClusterSuccession(run)

    def operate(self, run: Simulation, words: tuple[str, ...]) -> None:
        """Start one of the operator's procedures."""
        assert isinstance(run.kind_checks, ClusterChecks)
        run.kind_checks.operator.perform(words)

    def operate_real(self, run: RealRun, words: tuple[str, ...]) -> Iterator[None]:
        """The same on real processes; yields after each command."""
        return real.perform(run, words)

    def first_files(self, run: RealRun, name: str) -> dict[str, str]:
        """The ``nodes.conf`` of a real node."""
        return real.first_files(run, name)

    def check_config(self, config: Config) -> None:
        """All lines are known to any server."""

    def draw_scenario(self, seed: int) -> Scenario:
        """The random scenario of a seed."""
        return random_scenario(seed)


CLUSTERS: Final = ClusterKind()
