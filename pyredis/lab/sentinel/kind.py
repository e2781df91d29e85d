"""The plug-in that adds Sentinels to the simulator. ``run/kinds.py`` has the interface."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from random import Random
from typing import TYPE_CHECKING, Final

from pyredis.lab.sentinel.campaign import random_scenario
from pyredis.lab.sentinel.checks import GroupChecks
from pyredis.lab.sentinel.client import SimSentinelClient
from pyredis.lab.sentinel.failover_model import SentinelFailoverModel
from pyredis.lab.sentinel.process import SimSentinelNode
from pyredis.lab.sentinel.safeguards import SAFEGUARDS
from pyredis.ports.system import ManualClock
from pyredis.sentinel.machine import Sentinel
from pyredis.sentinel.model.settings import Settings

if TYPE_CHECKING:
    from pyredis.config.config import Config
    from pyredis.lab.real.run import RealRun
    from pyredis.lab.run.safeguards import Safeguard
    from pyredis.lab.run.simulation import Simulation
    from pyredis.lab.scenario.model import Scenario


class SentinelKind:
    """The simulator's ``Kind`` for Sentinel: its nodes, checks, safeguards and random scenarios."""

    name = "sentinels"
    client = SimSentinelClient

    @property
    def safeguards(self) -> tuple[Safeguard, ...]:
        """The safeguards that ``--without`` can switch off."""
        return SAFEGUARDS

    def make(
        self, run: Simulation, name: str, number: int, directives: Iterable[str]
    ) -> SimSentinelNode:
        """Create a simulated host that runs a Sentinel with the configuration ``directives``."""
        return SimSentinelNode(run.world, run.network, run.trace, name, number, directives)

    def watch(self, run: Simulation) -> GroupChecks:
        """Start checking the Sentinel invariants in a run, and return the checker."""
        return GroupChecks(run)

    def succession(self, run: Simulation) -> SentinelFailoverModel:
        """Return the model of Sentinel failovers that the lost-write checker uses."""
        return SentinelFailoverModel(run)

    def operate(self, run: Simulation, words: tuple[str, ...]) -> None:
        """Do nothing: Sentinel has no operator procedures other than plain commands."""

    def operate_real(self, run: RealRun, words: tuple[str, ...]) -> Iterator[None]:
        """Return no steps: Sentinel has no operator procedures other than plain commands."""
        return iter(())

    def first_files(self, run: RealRun, name: str) -> dict[str, str]:
        """Return no files: a real Sentinel needs only its configuration file."""
        return {}

    def check_config(self, config: Config) -> None:
        """Validate the ``sentinel`` lines of a configuration. Raise LineError for a bad one."""
        settings = Settings(resolve_hostnames=True)
        sentinel = Sentinel(settings, ManualClock(), Random(0), _Anything())
        sentinel.load(0, config.sentinel_lines)

    def draw_scenario(self, seed: int) -> Scenario:
        """Return the random scenario for ``seed``."""
        return random_scenario(seed)


class _Anything:
    """A stub ``Environment`` in which every script is executable."""

    def can_run(self, path: str) -> bool:
        return True


SENTINELS: Final = SentinelKind()
