"""The simulator's support for Sentinel; ``lab/run/kinds.py`` defines the interface."""

from collections.abc import Iterable
from random import Random
from typing import TYPE_CHECKING, Final

from pyredis.base.interfaces.system import ManualClock
from pyredis.lab.run.kinds import DeploymentKind
from pyredis.lab.sentinel.checks import GroupChecks
from pyredis.lab.sentinel.client import SentinelConnection
from pyredis.lab.sentinel.failover_model import SentinelFailoverModel
from pyredis.lab.sentinel.narrator import SentinelNarrator
from pyredis.lab.sentinel.process import SimSentinelNode
from pyredis.lab.sentinel.safeguards import SAFEGUARDS
from pyredis.sentinel.machine import Sentinel
from pyredis.sentinel.model.settings import Settings

if TYPE_CHECKING:
    from pyredis.config.config import Config
    from pyredis.lab.run.simulation import Simulation


class SimSentinelKind(DeploymentKind):
    """The nodes, checks and safeguards of groups that Sentinels monitor."""

    name = "sentinels"
    safeguards = SAFEGUARDS
    narrator = SentinelNarrator()
    connection = SentinelConnection

    def make_sentinel(
        self, run: Simulation, name: str, number: int, directives: Iterable[str]
    ) -> SimSentinelNode:
        """Create a simulated host that runs a Sentinel with the configuration ``directives``."""
        return SimSentinelNode(run.world, run.network, run.trace, name, number, directives)

    def attach_checks(self, run: Simulation) -> GroupChecks:
        """Start checking the Sentinel invariants in a run, and return the checker."""
        return GroupChecks(run)

    def failover_model(self, run: Simulation) -> SentinelFailoverModel:
        """Return the model of Sentinel failovers that the lost-write checker uses."""
        return SentinelFailoverModel(run)

    def check_config(self, config: Config) -> None:
        """Validate the ``sentinel`` lines of a configuration. Raise LineError for a bad one."""
        settings = Settings(resolve_hostnames=True)
        sentinel = Sentinel(settings, ManualClock(), Random(0), _AnyScriptRuns())
        sentinel.load(0, config.sentinel_lines)


class _AnyScriptRuns:
    """A stub ``Environment`` in which every script is executable."""

    def can_run(self, path: str) -> bool:
        return True


SENTINELS: Final = SimSentinelKind()
