"""Whether plain replication has recovered: the condition ``settled`` without Sentinels or cluster.

Nothing changes the roles here but an operator, so recovery means only this: no FAILOVER still
pauses writes, and each replica that leads to a running primary has that primary's data.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from pyredis.lab.nodes.node import ProcessState

if TYPE_CHECKING:
    from pyredis.lab.nodes.server import SimDataNode


def unsettled(nodes: Mapping[str, SimDataNode], node_at: Callable[[str, str], str]) -> str:
    """Describe what has not recovered, or return "". ``node_at`` maps host and port to a name."""
    for node in nodes.values():
        if node.state is ProcessState.DOWN:
            continue
        primary = _primary_of(node, nodes, node_at)
        if primary is None:
            continue
        if node.parts.replication.failover.active or node.engine.pause.pauses_writes:
            return f"{node.name} still pauses writes"
        if primary is node:
            continue
        if not node.parts.replication.link_up:
            return f"{node.name} has no link to its primary"
        own, other = node.parts.replication.history, primary.parts.replication.history
        if (own.replid, own.offset) != (other.replid, other.offset):
            return f"{node.name} has not caught up with {primary.name}"
    return ""


def _primary_of(
    node: SimDataNode, nodes: Mapping[str, SimDataNode], node_at: Callable[[str, str], str]
) -> SimDataNode | None:
    """Return the primary atop a replica chain; None for a cycle or a server that is down."""
    for _ in nodes:
        address = node.parts.replication.address
        if address is None:
            return node
        above = nodes.get(node_at(address[0], str(address[1])))
        if above is None or above.state is ProcessState.DOWN:
            return None
        node = above
    return None
