"""Runs short scenarios on a simulated cluster of three shards."""

from pyredis.lab.cluster.kind import CLUSTERS
from pyredis.lab.run.simulation import Simulation
from tests.support.scenarios import parse_demanding

CLUSTER = "cluster 3 x 2\nconfig *: cluster-node-timeout 1000\n"


def run(text: str, seed: int = 1, cluster: str = CLUSTER) -> Simulation:
    """Run a scenario, and assert that it has no violation."""
    simulation = Simulation(parse_demanding(cluster + text), seed, kind=CLUSTERS)
    outcome = simulation.run()
    assert outcome.succeeded, outcome.violations[0]
    return simulation
