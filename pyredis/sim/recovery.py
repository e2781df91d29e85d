"""Whether plain replication has recovered: the condition ``settled`` without Sentinels or cluster.

Nothing changes the roles here but an operator, so recovery means only this: no FAILOVER still
pauses writes, and each replica that leads to a running primary has that primary's data.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pyredis.sim.node import State

if TYPE_CHECKING:
    from pyredis.sim.server import DataNode
    from pyredis.sim.simulation import Simulation


def unsettled(run: Simulation) -> str:
    """What has not recovered yet; "" if everything has."""
    for node in run.nodes.values():
        if node.state is State.DOWN:
            continue
        primary = _primary_of(run, node)
        if primary is None:
            continue
        if node.parts.replication.failover.active or node.engine.pause.pauses_writes:
            return f"{node.name} still pauses writes"
        if primary is node:
            continue
        if not node.parts.replication.link_up:
            return f"{node.name} has no link to its primary"
        if run.position(node.name) != run.position(primary.name):
            return f"{node.name} has not caught up with {primary.name}"
    return ""


def _primary_of(run: Simulation, node: DataNode) -> DataNode | None:
    """The primary at the top of a chain of replicas; None for a circle or a server that is down."""
    for _ in run.nodes:
        address = node.parts.replication.address
        if address is None:
            return node
        above = run.nodes.get(run.node_at(address[0], str(address[1])))
        if above is None or above.state is State.DOWN:
            return None
        node = above
    return None
