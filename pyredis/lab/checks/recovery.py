"""The check that a primary and its replicas, without Sentinel or cluster, recover from faults.

Only an operator changes roles here, so recovery means only this: no FAILOVER still
pauses writes, and each replica that leads to a running primary has that primary's data. A replica
that leads to none is exempt from both.
"""

from typing import TYPE_CHECKING

from pyredis.lab.nodes.node import ProcessState

if TYPE_CHECKING:
    from pyredis.lab.checks.checked_run import CheckedRun
    from pyredis.lab.nodes.server import SimDataNode


class ReplicationChecks:
    """The liveness check of a run with plain replication."""

    def __init__(self, run: CheckedRun) -> None:
        self._run = run

    def unsettled(self) -> str:
        """Describe what has not recovered yet; return "" if everything has."""
        for node in self._run.nodes.values():
            if node.state is ProcessState.DOWN:
                continue
            primary = self._primary_of(node)
            if primary is None:
                continue
            if node.parts.replication.failover.active or node.engine.pause.pauses_writes:
                return f"{node.name} still pauses writes"
            if primary is node:
                continue
            if not node.parts.replication.link_up:
                return f"{node.name} has no link to its primary"
            own = node.parts.replication.history
            other = primary.parts.replication.history
            if (own.replid, own.offset) != (other.replid, other.offset):
                return f"{node.name} has not caught up with {primary.name}"
        return ""

    def finish(self, *, complete: bool) -> None:
        """Do nothing: without automatic failover, only ``expect settled`` requires recovery."""

    def _primary_of(self, node: SimDataNode) -> SimDataNode | None:
        """Return the top of a node's replication chain; None for a cycle or a stopped server."""
        nodes = self._run.nodes
        for _ in nodes:  # A chain with more links than there are nodes is a cycle.
            address = node.parts.replication.address
            if address is None:
                return node
            upstream = nodes.get(self._run.node_at(address[0], str(address[1])))
            if upstream is None or upstream.state is ProcessState.DOWN:
                return None
            node = upstream
        return None
