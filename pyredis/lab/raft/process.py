"""A member of a Raft group as a simulated program."""

from __future__ import annotations

from typing import TYPE_CHECKING

from pyredis.lab.nodes.server import DataProgram, SimDataNode
from pyredis.raft.rules import Raft
from pyredis.raft.server.node import RaftKind, RaftNode

if TYPE_CHECKING:
    from pyredis.raft.server.service import Service


class SimRaftNode(SimDataNode):
    """A simulated host that runs a member."""

    rules: type[Raft] = Raft
    server: RaftProgram

    def make_server(self) -> RaftProgram:
        """Create the program for a new boot. Raises FatalConfigError or StartError."""
        return RaftProgram(self)

    @property
    def service(self) -> Service:
        """The Raft component of the current process, or of the last one if the node is down."""
        return self.server.parts.service


class RaftProgram(DataProgram):
    """A simulated member's process, from start to exit."""

    parts: RaftNode
    _sim_node: SimRaftNode

    def __init__(self, node: SimRaftNode) -> None:
        super().__init__(node)
        self.parts.service.observers.append(
            lambda decision: node.decisions.append((node.world.now_us, decision))
        )

    def make_kind(self) -> RaftKind:
        """Return the builder of a member."""
        node = self._sim_node
        return RaftKind(lambda host: node.network.find(host) is node.host, node.rules)
