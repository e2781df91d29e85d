"""A node of a cluster as a program of a simulated machine.

It is the data server of ``pyredis/sim/server.py`` with the machine of ``machine.py`` inside, as
``process.py`` has it on real sockets. ``nodes.conf`` lies on a disk that forgets what was not
synced. What the machine sends leaves at the end of the batch, behind every sync: if the power fails
before, nobody has heard of the vote.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from cluster import configuration
from cluster.commands import command_table
from cluster.members import BUS_PORT_OFFSET
from cluster.redirects import data_address
from cluster.service import ClusterNode as Parts
from pyredis.config.kinds import decode, encode
from pyredis.sim.program import Tables
from pyredis.sim.server import DataNode, Server

if TYPE_CHECKING:
    from cluster.view import Cluster
    from pyredis.sim.network import Side
    from pyredis.sim.node import OnReply

NODES_CONF: Final = "/etc/nodes.conf"
TABLES: Final = Tables(command_table)


class ClusterNode(DataNode):
    """A machine on which a node of a cluster runs."""

    server: ClusterServer
    on_news: Callable[[ClusterNode], None] | None = None  # it believes or has logged something new
    on_command: Callable[[ClusterNode, list[bytes]], None] | None = None  # of the operator
    is_watched = False  # ``on_news`` is called after every batch
    vote: tuple[int, str] = (0, "")  # the epoch of the last vote that is on disk, and for whom

    def make_server(self, tables: Tables) -> ClusterServer:
        """The program of a new life."""
        return ClusterServer(self, tables)

    @property
    def cluster(self) -> Cluster:
        """What it believes, in the present life or the last."""
        return self.server.parts.service.cluster

    @property
    def knows_others(self) -> bool:
        """Whether it is in a cluster with anybody."""
        return len(self.cluster.nodes) > 1


class ClusterServer(Server):
    """One life of a node. Also the ``Shell`` of its service."""

    parts: Parts

    def __init__(self, node: ClusterNode, tables: Tables) -> None:
        """Raises FatalConfigError, or ConfigurationError for a ``nodes.conf`` that is damaged."""
        self._host_node = node
        self._lines_seen = self._version_seen = -1
        super().__init__(node, tables)
        service = self.parts.service
        self._bus = next(links for user, links in self._links if user is service)
        self._bus_port = self.config.cluster_port or self.config.port + BUS_PORT_OFFSET
        if node.files.find(NODES_CONF):
            configuration.read(service.cluster, decode(node.files.read(NODES_CONF)))
        primary = service.cluster.myself.primary
        if primary is not None and primary.host:
            self.parts.replication.begin_as_replica(*data_address(service.cluster, primary))

    def make_parts(self) -> Parts:
        """Those of a data node, and its part in the cluster."""
        return Parts(self.engine, self)

    def _ready(self) -> None:
        """The data are there: take part."""
        super()._ready()
        self.parts.service.start()
        self._host_node.listen(self._bus_port)

    # Links

    def accepted(self, side: Side) -> None:
        """A client has connected, or another node."""
        if side.port == self._bus_port:
            self._bus.accepted(side)
        else:
            super().accepted(side)

    def received(self, side: Side, data: bytes) -> None:
        """Bytes have come: from another node most of the time."""
        if self._bus.holds(side):
            self._bus.received(side, data)
        else:
            super().received(side, data)

    def command(self, argv: list[bytes], on_reply: OnReply, connection: str) -> None:
        """Run a command from the machine itself, and show it to the observer first."""
        if (on_command := self._host_node.on_command) is not None:
            on_command(self._host_node, argv)
        super().command(argv, on_reply, connection)

    def report(self) -> None:
        """Tell the observers what is new."""
        super().report()
        node = self._host_node
        news = len(node.lines), self.parts.service.cluster.version
        if node.is_watched or news != (self._lines_seen, self._version_seen):
            self._lines_seen, self._version_seen = news
            if node.on_news is not None:
                node.on_news(node)

    # The shell of the service

    def save(self, text: str, is_synced: bool) -> None:
        """Write ``nodes.conf``; with ``is_synced`` safe on disk on return. Raises OSError."""
        self._host_node.files.replace(NODES_CONF, encode(text), is_synced)
        if is_synced:
            cluster = self.parts.service.cluster
            self._host_node.vote = cluster.vote_epoch, cluster.vote

    def unsent_bytes(self, link: int) -> int:
        """What waits to be sent by a link."""
        return self._bus.unsent_bytes(link)

    def give_up(self, link: int, reason: str) -> None:
        """End a link as if it had been lost."""
        self._bus.give_up(link, reason)
