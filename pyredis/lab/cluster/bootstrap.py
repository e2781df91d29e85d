"""The initial cluster of a scenario.

With ``cluster 3 x 2``, each node starts from a ``nodes.conf`` that already describes the whole
cluster. The slots are divided evenly, in the order of the shards, and the first node of each shard
is its primary. Any other node is alone until a CLUSTER MEET introduces it.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise
from typing import TYPE_CHECKING, NamedTuple

from pyredis.cluster.model.slots import SLOTS
from pyredis.cluster.rules.members import BUS_PORT_OFFSET
from pyredis.config.kinds import encode
from pyredis.lab.cluster.process import NODES_CONF
from pyredis.lab.nodes.server import PORT

if TYPE_CHECKING:
    from pyredis.lab.cluster.process import SimClusterNode
    from pyredis.lab.real.run import RealRun
    from pyredis.lab.run.simulation import Simulation


class InitialNode(NamedTuple):
    """The ID and address of a node in the initial cluster."""

    node_id: str
    host: str
    port: int


def shares(count: int) -> list[tuple[int, int]]:
    """Divide the slots evenly among ``count`` shards; return ``(first, last)`` for each."""
    bounds = [number * SLOTS // count for number in range(count + 1)]
    return [(first, end - 1) for first, end in pairwise(bounds)]


def nodes_conf(shards: Sequence[Sequence[InitialNode]], own_id: str) -> str:
    """Return the ``nodes.conf`` of node ``own_id``. The primaries get config epochs 1, 2, ..."""
    lines = []
    for epoch, (shard, (first, last)) in enumerate(
        zip(shards, shares(len(shards)), strict=True), 1
    ):
        primary_id = shard[0].node_id
        for node_id, host, port in shard:
            part, followed, slots = "slave", primary_id, ""
            if node_id == primary_id:
                part, followed, slots = "master", "-", f" {first}-{last}"
            if node_id == own_id:
                part = f"myself,{part}"
            address = f"{host}:{port}@{port + BUS_PORT_OFFSET},,shard-id={primary_id[::-1]}"
            lines.append(f"{node_id} {address} {part} {followed} 0 0 {epoch} connected{slots}")
    lines.append(f"vars currentEpoch {len(shards)} lastVoteEpoch 0")
    return "\n".join(lines) + "\n"


def initial_nodes_conf(run: Simulation | RealRun, node: str, port: int) -> str:
    """Return a node's initial ``nodes.conf``; empty if it is not in the initial cluster."""

    def place(name: str) -> InitialNode:
        node_id = f"{run.world.stream(f'id {name}').getrandbits(160):040x}"
        return InitialNode(node_id, run.network.host(name).address, port)

    shards = run.scenario.shards
    if not any(node in shard for shard in shards):
        return ""
    return nodes_conf([list(map(place, shard)) for shard in shards], place(node).node_id)


def install(run: Simulation, node: SimClusterNode) -> None:
    """Put a ``nodes.conf`` on a node's disk, if it is in the initial cluster."""
    if text := initial_nodes_conf(run, node.name, PORT):
        node.files.install(NODES_CONF, encode(text))
