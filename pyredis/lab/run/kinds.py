"""The interface between the lab and a protocol: what differs between kinds of deployment.

``DeploymentKind`` itself describes plain replication. Each protocol derives from it, as in
``lab/raft/kind.py``, and ``lab/simulator.py`` lists them. A protocol gives:

    nodes and clients     ``make_node``, ``make_sentinel``, ``connection``
    checks                ``attach_checks``, and a ``failover_model`` or ``make_checkers``
    safeguards            the rules that ``--without`` can disable
    cards and sentences   a ``narrator``
"""

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Final, Protocol

from pyredis.lab.checks.checkers import Checkers
from pyredis.lab.checks.failover_model import FailoverModel
from pyredis.lab.checks.recovery import ReplicationChecks
from pyredis.lab.clients.connection import Connection
from pyredis.lab.nodes.server import SimDataNode
from pyredis.lab.run.narrator import Narrator
from pyredis.lab.scenario.actions.cluster import ClusterAction
from pyredis.lab.scenario.actions.disk import Tampering
from pyredis.lab.scenario.actions.operator import TimeOut

if TYPE_CHECKING:
    from pyredis.config.config import Config
    from pyredis.lab.checks.common import CommonCheckers
    from pyredis.lab.checks.outcome import Violation
    from pyredis.lab.nodes.node import SimNode
    from pyredis.lab.run.safeguards import Safeguard
    from pyredis.lab.run.simulation import Simulation
    from pyredis.lab.scenario.vocabulary import Deployment


class Checks(Protocol):
    """The checks that a kind of deployment adds to one run."""

    def unsettled(self) -> str:
        """Describe what the liveness checks are still waiting for; return "" if nothing."""

    def finish(self, *, complete: bool) -> None:
        """Make the final checks. ``complete`` is false if the run has had a violation."""


class DeploymentKind:
    """The nodes and checks of plain replication; the base of the other kinds.

    A kind has no state, so it can be passed to worker processes.
    """

    name: Deployment = "replication"
    """The value of ``Scenario.kind``."""
    safeguards: tuple[Safeguard, ...] = ()
    """The protocol rules that ``--without`` can disable."""
    narrator: Narrator = Narrator()
    """What the story and the page say about the nodes and their decisions."""
    connection: type[Connection] = Connection
    """How clients connect if they discover their server through Sentinels or cluster nodes."""

    def check_config(self, config: Config) -> None:
        """Validate the directives that only this kind knows. Raises LineError."""

    def make_node(
        self, run: Simulation, name: str, number: int, directives: Iterable[str]
    ) -> SimDataNode:
        """Create a host that runs a data server. ``directives`` are its configuration lines."""
        return SimDataNode(run.world, run.network, run.trace, name, number, directives)

    def make_sentinel(
        self, run: Simulation, name: str, number: int, directives: Iterable[str]
    ) -> SimNode:
        """Create a host that runs a Sentinel. Only scenarios with Sentinels call this."""
        raise NotImplementedError

    def make_checkers(self, run: Simulation, report: Callable[[Violation], None]) -> CommonCheckers:
        """Start checking the data servers of a run, whose clients and Sentinels follow."""
        return Checkers(self.failover_model(run), report)

    def attach_checks(self, run: Simulation) -> Checks:
        """Start this kind's checks in a run. They report violations to ``run.checkers``."""
        return ReplicationChecks(run)

    def failover_model(self, run: Simulation) -> FailoverModel:
        """Return the model of this deployment's failovers, by which lost writes are checked."""
        return FailoverModel(run)

    def operate(self, run: Simulation, action: ClusterAction | TimeOut | Tampering) -> None:
        """Start an action that only this kind has, such as ``reshard``."""
        raise NotImplementedError


REPLICATION: Final = DeploymentKind()
