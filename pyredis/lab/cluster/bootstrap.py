"""The initial cluster of a scenario.

With ``cluster 3 x 2``, each node starts from a ``nodes.conf`` that already describes the whole
cluster. The slots are divided evenly, in the order of the shards, and the first node of each shard
is its primary. Any other node is alone until a CLUSTER MEET introduces it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pyredis.config.kinds import encode
from pyredis.lab.cluster.process import NODES_CONF
from pyredis.lab.nodes.server import PORT
from pyredis.protocol.nodes import InitialNode, nodes_conf

if TYPE_CHECKING:
    from pyredis.lab.cluster.process import SimClusterNode
    from pyredis.lab.real.run import RealRun
    from pyredis.lab.run.simulation import Simulation


def initial_nodes_conf(
    run: Simulation | RealRun, node: str, port: int, with_shard_ids: bool = True
) -> str:
    """Return a node's initial ``nodes.conf``; empty if it is not in the initial cluster."""

    def place(name: str) -> InitialNode:
        node_id = f"{run.world.stream(f'id {name}').getrandbits(160):040x}"
        return InitialNode(node_id, run.network.host(name).address, port)

    shards = run.scenario.shards
    if not any(node in shard for shard in shards):
        return ""
    return nodes_conf(
        [list(map(place, shard)) for shard in shards], place(node).node_id, with_shard_ids
    )


def install(run: Simulation, node: SimClusterNode) -> None:
    """Put a ``nodes.conf`` on a node's disk, if it is in the initial cluster."""
    if text := initial_nodes_conf(run, node.name, PORT):
        node.files.install(NODES_CONF, encode(text))
