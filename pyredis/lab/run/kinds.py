"""The plug-in interface through which the simulator runs and checks Sentinels and clusters.

The simulator lies below the packages ``sentinel`` and ``cluster`` and must not import them. So the
program that starts the lab passes in a ``Kind`` for each. A ``Kind`` creates the nodes that a
scenario names, checks their behavior, and generates random scenarios.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from pyredis.config.config import Config
    from pyredis.lab.checks.failover_model import FailoverModel
    from pyredis.lab.clients.client import SimClient
    from pyredis.lab.nodes.node import SimNode
    from pyredis.lab.real.run import RealRun
    from pyredis.lab.run.safeguards import Safeguard
    from pyredis.lab.run.simulation import Simulation
    from pyredis.lab.scenario.model import Scenario


class Checks(Protocol):
    """The Sentinel or cluster checks of one run."""

    def unsettled(self) -> str:
        """Describe what the liveness checks are still waiting for; return "" if nothing."""

    def finish(self, complete: bool) -> None:
        """Make the final checks. ``complete`` is false if a violation stopped the run early."""


class Kind(Protocol):
    """A simulator plug-in for Sentinel or cluster. It is stateless, so workers can receive it."""

    @property
    def name(self) -> str:
        """The value of ``Scenario.kind`` for scenarios that need this plug-in."""

    @property
    def safeguards(self) -> tuple[Safeguard, ...]:
        """The protocol rules that ``--without`` can disable."""

    @property
    def client(self) -> type[SimClient]:
        """The client class that finds its server through Sentinels or cluster nodes."""

    def make(self, run: Simulation, name: str, number: int, directives: Iterable[str]) -> SimNode:
        """Create a simulated host that runs a Sentinel or a cluster node."""

    def watch(self, run: Simulation) -> Checks:
        """Attach this kind's checks to a run. They report violations to ``run.checkers``."""

    def succession(self, run: Simulation) -> FailoverModel:
        """Return this kind's rules for replacing a primary, for the judge of lost writes."""

    def operate(self, run: Simulation, words: tuple[str, ...]) -> None:
        """Start an operator's action, such as ``reshard``; ``model.py`` describes ``words``."""

    def operate_real(self, run: RealRun, words: tuple[str, ...]) -> Iterator[None]:
        """Perform an operator's action on real processes, yielding after each command."""

    def first_files(self, run: RealRun, name: str) -> dict[str, str]:
        """Return a real server's initial files besides its configuration file, as text by name."""

    def check_config(self, config: Config) -> None:
        """Validate a node's configuration. Raises LineError."""

    def draw_scenario(self, seed: int) -> Scenario:
        """Generate the random campaign scenario for a seed."""
