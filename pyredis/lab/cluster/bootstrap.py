"""The initial cluster of a scenario.

With ``cluster 3 x 2``, each node starts from a ``nodes.conf`` that already describes the whole
cluster. The slots are divided evenly, in the order of the shards, and the first node of each shard
is its primary. Any other node is alone until a CLUSTER MEET introduces it.
"""

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from pyredis.config.kinds import encode
from pyredis.lab.cluster.process import NODES_CONF
from pyredis.lab.world.world import World
from pyredis.protocol.nodes import InitialNode, nodes_conf

if TYPE_CHECKING:
    from pyredis.lab.cluster.process import SimClusterNode
    from pyredis.lab.run.simulation import Simulation


def initial_nodes_conf(
    shards: Sequence[Sequence[str]],
    node: str,
    seed: int,
    address: Callable[[str], str],
    *,
    with_shard_ids: bool = True,
) -> str:
    """Return a node's initial ``nodes.conf``; empty if it is not in the initial cluster.

    ``address`` returns a node's ``IP port``. The seed decides the IDs of the nodes.
    """

    def place(name: str) -> InitialNode:
        ip, port = address(name).split()
        node_id = World(seed).stream(f"id {name}").getrandbits(160)
        return InitialNode(f"{node_id:040x}", ip, int(port))

    if not any(node in shard for shard in shards):
        return ""
    return nodes_conf(
        [list(map(place, shard)) for shard in shards],
        place(node).node_id,
        with_shard_ids=with_shard_ids,
    )


def install(run: Simulation, node: SimClusterNode) -> None:
    """Put a ``nodes.conf`` on a node's disk, if it is in the initial cluster."""
    if text := initial_nodes_conf(run.scenario.shards, node.name, run.world.seed, run.ip_and_port):
        node.files.install(NODES_CONF, encode(text))
