"""The simulator's support for Redis Cluster; ``lab/run/kinds.py`` defines the interface."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Final

from pyredis.lab.cluster import bootstrap, operator
from pyredis.lab.cluster.campaign import random_scenario
from pyredis.lab.cluster.checks import ClusterChecks
from pyredis.lab.cluster.client import SimClusterClient
from pyredis.lab.cluster.failover_model import ClusterFailoverModel
from pyredis.lab.cluster.process import SimClusterNode
from pyredis.lab.cluster.safeguards import SAFEGUARDS
from pyredis.lab.run.kinds import DeploymentKind
from pyredis.lab.scenario.shards import unserved
from pyredis.lab.world.world import US_PER_MS
from pyredis.replication.copies import wait_limit_ms

if TYPE_CHECKING:
    from pyredis.lab.run.simulation import Simulation
    from pyredis.lab.scenario.model import Scenario


class SimClusterKind(DeploymentKind):
    """The nodes, checks, safeguards, operator procedures and random scenarios of clusters."""

    name = "cluster"
    safeguards = SAFEGUARDS
    client = SimClusterClient

    def make_node(
        self, run: Simulation, name: str, number: int, directives: Iterable[str]
    ) -> SimClusterNode:
        """Create a simulated host that runs a cluster node."""
        node = SimClusterNode(run.world, run.network, run.trace, name, number, directives)
        bootstrap.install(run, node)
        return node

    def attach_checks(self, run: Simulation) -> ClusterChecks:
        """Start checking the cluster invariants in a run."""
        return ClusterChecks(run)

    def failover_model(self, run: Simulation) -> ClusterFailoverModel:
        """Return the failover and migration rules by which lost writes are classified."""
        return ClusterFailoverModel(run)

    def outages(self, run: Simulation) -> dict[str, str]:
        """Return the cluster, unless each slot has a primary that accepts writes."""
        running = (node for node in run.nodes.values() if run.is_up(node.name))
        why = unserved(run, [node.name for node in running if not node.engine.pause.pauses_writes])
        return {"cluster": why} if why else {}

    def data_wait_us(self, run: Simulation) -> int | None:
        """Return the longest ``ha-data-wait`` of the nodes that have extensions, or None."""
        waits_us = (
            wait_limit_ms(config.ha_data_wait, config.cluster_node_timeout) * US_PER_MS
            for config in (node.engine.config for node in run.nodes.values())
            if config.ha_extensions
        )
        return max(waits_us, default=None)

    def operate(self, run: Simulation, words: tuple[str, ...]) -> None:
        """Start an administrative procedure of a scenario, such as ``reshard``."""
        assert isinstance(run.kind_checks, ClusterChecks)
        operator.perform(run, run.kind_checks.liveness, words)

    def random_scenario(self, seed: int) -> Scenario:
        """Return the random scenario for a seed."""
        return random_scenario(seed)


CLUSTERS: Final = SimClusterKind()
