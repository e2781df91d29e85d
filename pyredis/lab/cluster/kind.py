"""The simulator's support for Redis Cluster; ``lab/run/kinds.py`` defines the interface."""

from collections.abc import Iterable
from typing import TYPE_CHECKING, Final

from pyredis.lab.checks.checkers import Checkers
from pyredis.lab.cluster import bootstrap, operator
from pyredis.lab.cluster.checks import ClusterChecks
from pyredis.lab.cluster.client import ClusterConnection
from pyredis.lab.cluster.failover_model.model import ClusterFailoverModel
from pyredis.lab.cluster.moves.triggers import Triggers
from pyredis.lab.cluster.narrator import ClusterNarrator
from pyredis.lab.cluster.process import SimClusterNode
from pyredis.lab.cluster.safeguards import SAFEGUARDS
from pyredis.lab.run.kinds import DeploymentKind
from pyredis.lab.scenario.actions.cluster import ClusterAction
from pyredis.lab.scenario.actions.disk import Tampering
from pyredis.lab.scenario.actions.operator import TimeOut

if TYPE_CHECKING:
    from pyredis.lab.run.simulation import Simulation


class SimClusterKind(DeploymentKind):
    """The nodes, checks, safeguards and operator procedures of clusters."""

    name = "cluster"
    safeguards = SAFEGUARDS
    narrator = ClusterNarrator()
    connection = ClusterConnection

    def make_node(
        self, run: Simulation, name: str, number: int, directives: Iterable[str]
    ) -> SimClusterNode:
        """Create a simulated host that runs a cluster node."""
        node = SimClusterNode(run.world, run.network, run.trace, name, number, directives)
        bootstrap.install(run, node)
        return node

    def attach_checks(self, run: Simulation) -> ClusterChecks:
        """Start checking the cluster invariants in a run."""
        assert isinstance(run.checkers, Checkers)
        Triggers(run)
        return ClusterChecks(run, run.checkers.loss_checker.copies)

    def failover_model(self, run: Simulation) -> ClusterFailoverModel:
        """Return the failover and migration rules by which lost writes are classified."""
        return ClusterFailoverModel(run)

    def operate(self, run: Simulation, action: ClusterAction | TimeOut | Tampering) -> None:
        """Start an administrative procedure of a scenario, such as ``reshard``."""
        assert isinstance(run.kind_checks, ClusterChecks)
        assert isinstance(action, ClusterAction)
        operator.perform(run, run.kind_checks.liveness, action)


CLUSTERS: Final = SimClusterKind()
