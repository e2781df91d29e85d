"""The cluster node as a kind of server, for ``build_node`` (``pyredis/server/assembly.py``)."""

from typing import TYPE_CHECKING

from pyredis.cluster import configuration
from pyredis.cluster.server.commands import command_table
from pyredis.cluster.server.service import ClusterNode, Shell
from pyredis.server.assembly import NodeKind, Ports, StartError, connect_storage

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine


class ClusterKind(NodeKind[ClusterNode]):
    """A cluster node. Its configuration must have ``cluster-enabled yes``."""

    mode = "cluster"
    table = staticmethod(command_table)

    def __init__(self, shell: Shell) -> None:
        """``shell`` holds ``nodes.conf`` and the links of the cluster bus."""
        self._shell = shell

    def assemble(self, engine: Engine, ports: Ports) -> ClusterNode:
        """Build a cluster node with the ID, view and role that ``nodes.conf`` gives it.

        Raises StartError if that file is corrupt.
        """
        node = ClusterNode(engine, self._shell)
        connect_storage(node, ports)
        cluster = node.service.cluster
        if text := self._shell.load():
            try:
                configuration.read(cluster, text)
            except configuration.ConfigurationError as error:
                reason = f"Unrecoverable error: corrupted cluster config file: {error}"
                raise StartError(reason) from error
        # The role is set before the data is loaded, to allow a partial resynchronization.
        primary = cluster.myself.primary
        if primary is not None and primary.host:
            node.replication.start_as_replica(*cluster.data_address(primary))
        return node
