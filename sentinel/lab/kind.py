"""Sentinels for the simulator: see ``pyredis/sim/kinds.py``."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from random import Random
from typing import TYPE_CHECKING, Final

from pyredis.ports.system import ManualClock
from pyredis.sim.discovery import SentinelClient
from sentinel.lab.campaign import random_scenario
from sentinel.lab.checks import GroupChecks
from sentinel.lab.process import SentinelNode
from sentinel.lab.safeguards import SAFEGUARDS
from sentinel.lab.succession import GroupSuccession
from sentinel.machine import Sentinel
from sentinel.settings import Settings

if TYPE_CHECKING:
    from pyredis.config.config import Config
    from pyredis.sim.real.lab import RealRun
    from pyredis.sim.safeguards import Safeguard
    from pyredis.sim.scenario import Scenario
    from pyredis.sim.simulation import Simulation


class SentinelKind:
    """A ``Kind``."""

    name = "sentinels"
    client = SentinelClient

    @property
    def safeguards(self) -> tuple[Safeguard, ...]:
        """What can be left out."""
        return SAFEGUARDS

    def make(
        self, run: Simulation, name: str, number: int, directives: Iterable[str]
    ) -> SentinelNode:
        """A machine on which a Sentinel runs."""
        return SentinelNode(run.world, run.network, run.trace, name, number, directives)

    def watch(self, run: Simulation) -> GroupChecks:
        """Begin to check what they do."""
        return GroupChecks(run)

    def succession(self, run: Simulation) -> GroupSuccession:
        """How they replace primaries, for the judge of lost writes."""
        return GroupSuccession(run)

    def operate(self, run: Simulation, words: tuple[str, ...]) -> None:
        """There is nothing but commands."""

    def operate_real(self, run: RealRun, words: tuple[str, ...]) -> Iterator[None]:
        """There is nothing but commands."""
        return iter(())

    def first_files(self, run: RealRun, name: str) -> dict[str, str]:
        """The configuration file is all."""
        return {}

    def check_config(self, config: Config) -> None:
        """Try the lines of a configuration file. Raises LineError."""
        settings = Settings(resolve_hostnames=True)
        sentinel = Sentinel(settings, ManualClock(), Random(0), _Anything())
        sentinel.load(0, config.sentinel_lines)

    def draw_scenario(self, seed: int) -> Scenario:
        """The random scenario of a seed."""
        return random_scenario(seed)


class _Anything:
    """Surroundings in which every program exists."""

    def can_run(self, path: str) -> bool:
        return True


SENTINELS: Final = SentinelKind()
