"""What the simulator is given from outside: how to run and to judge Sentinels and clusters.

``pyredis`` is below ``sentinel`` and ``cluster``, and imports nothing of them. So whoever starts
the lab hands over a ``Kind`` for each: it makes the machines of that kind that a scenario names,
checks what they do, and draws random scenarios.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from pyredis.config.config import Config
    from pyredis.sim.clients import Client
    from pyredis.sim.node import Node
    from pyredis.sim.real.lab import RealRun
    from pyredis.sim.safeguards import Safeguard
    from pyredis.sim.scenario import Scenario
    from pyredis.sim.simulation import Simulation
    from pyredis.sim.succession import Succession


class Checks(Protocol):
    """The checks of one run."""

    def unsettled(self) -> str:
        """What the liveness checks still wait for; "" if nothing. The condition ``settled``."""

    def finish(self, complete: bool) -> None:
        """The run is over; ``complete`` says whether it came to its own end."""


class Kind(Protocol):
    """A kind of server. It has no state, so that other processes can be given it."""

    @property
    def name(self) -> str:
        """What a scenario with such servers says of itself: see ``Scenario.kind``."""

    @property
    def safeguards(self) -> tuple[Safeguard, ...]:
        """What can be left out."""

    @property
    def client(self) -> type[Client]:
        """A client that finds its server by way of them."""

    def make(self, run: Simulation, name: str, number: int, directives: Iterable[str]) -> Node:
        """A machine on which it runs."""

    def watch(self, run: Simulation) -> Checks:
        """Begin to check what they do. Violations go to ``run.checkers``."""

    def succession(self, run: Simulation) -> Succession:
        """How they replace primaries, for the judge of lost writes."""

    def operate(self, run: Simulation, words: tuple[str, ...]) -> None:
        """Begin to do what an operator of such servers does: see ``Scenario`` for the words."""

    def operate_real(self, run: RealRun, words: tuple[str, ...]) -> Iterator[None]:
        """The same on real processes; yields after each command."""

    def first_files(self, run: RealRun, name: str) -> dict[str, str]:
        """What a real server finds beside its configuration file: texts, by their names."""

    def check_config(self, config: Config) -> None:
        """Try the lines of a configuration file. Raises LineError."""

    def draw_scenario(self, seed: int) -> Scenario:
        """The random scenario of a seed."""
