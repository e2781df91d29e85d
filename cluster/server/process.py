"""The cluster node as a process: a data server with a bus listener and a ``nodes.conf``."""

import os
import stat
from contextlib import suppress
from ipaddress import ip_address
from typing import TYPE_CHECKING

from pyredis.base.system import files
from pyredis.base.system.replacing import PRIVATE, replace_file
from pyredis.base.system.text import read_text
from pyredis.cluster.configuration import SECRET_VARIABLE
from pyredis.cluster.server.bus_access import NO_SECRET
from pyredis.cluster.server.kind import ClusterKind
from pyredis.cluster.server.service import ClusterNode
from pyredis.config.config import ConfigError
from pyredis.protocol.nodes import BUS_PORT_OFFSET
from pyredis.server.assembly import StartError
from pyredis.server.data_node import DataServer
from pyredis.server.net.listeners import Listener, ListenError, listen_tcp

if TYPE_CHECKING:
    from pyredis.config.config import Config
    from pyredis.server.metrics.samples import Source
    from pyredis.server.process.log import Log
    from pyredis.server.process.process import Supervisor

PORT_MAX = 65535


def is_exposed(bus: Listener) -> bool:
    """Return whether other hosts can connect to this bus listener without TLS."""
    return not bus.tls and not ip_address(bus.sock.getsockname()[0]).is_loopback


class InUseError(Exception):
    """Another process has locked this ``nodes.conf``."""


class NodesFile:
    """The ``nodes.conf`` file: locked by one process, and replaced atomically.

    As in Redis, a durable write syncs the temporary file before the rename and the directory after
    it. A write that only has to survive a crash of the process omits both syncs.
    """

    def __init__(self, path: str) -> None:
        self.path = os.path.realpath(path)  # Replacing the file must not replace a symbolic link.

    def open(self) -> str:
        """Lock the file and return its text, empty if it is new. Raises OSError or InUseError."""
        try:
            self._lock = files.FileLock(self.path)
        except BlockingIOError:
            raise InUseError(self.path) from None
        return read_text(self.path, "surrogateescape")

    def close(self) -> None:
        """Release the lock, after a successful ``open``."""
        self._lock.close()

    def write(self, text: str, *, is_synced: bool = True) -> None:
        """Replace the file's contents. With ``is_synced`` they are durable on return.

        Raises OSError, in which case the file has the old or the new contents.
        """
        data = text.encode("utf-8", "surrogateescape")
        if SECRET_VARIABLE in text:
            with suppress(OSError):  # not every file system has modes
                if os.stat(self.path).st_mode & (stat.S_IRWXG | stat.S_IRWXO):
                    os.chmod(self.path, PRIVATE)
        with self._lock.with_spare_descriptor():
            replace_file(self.path, [data], mode=PRIVATE, is_synced=is_synced, lock=self._lock)


class ClusterServer(DataServer):
    """The server process of a cluster node. It also implements ``service.Shell``."""

    kind = ClusterKind

    node: ClusterNode

    def __init__(
        self, config: Config, path: str | None, log: Log, supervisor: Supervisor, home: str
    ) -> None:
        self.file = NodesFile(config.cluster_config_file)
        self._is_new = True  # ``nodes.conf`` was empty or absent
        # This subscription comes first, so a change is rejected before other nodes are told of it.
        config.subscribe(("tls-cluster",), self._reject_tls_change)
        super().__init__(config, path, log, supervisor, home)
        self._driver = self.server.driver_of(self.node.service)
        self._bus: list[Listener] = []
        found = "No cluster configuration found" if self._is_new else "Node configuration loaded"
        log("notice", f"{found}, I'm {self.node.service.cluster.myself.id}")

    def make_kind(self) -> ClusterKind:
        """Return the cluster kind, with this process as its shell."""
        return ClusterKind(self)

    def metric_sources(self) -> list[Source]:
        """Return the source of the metrics about failovers and the cluster."""
        from pyredis.cluster.server.metrics import ClusterMetrics

        return [ClusterMetrics(self.node.service).samples]

    def _open(self) -> bool:
        """Open the client ports and the bus port. Log and return False on failure."""
        return super()._open() and self._open_bus()

    def _open_bus(self) -> bool:
        config = self.config
        base = config.tls_port if config.tls_cluster else config.port
        port = config.cluster_port or base + BUS_PORT_OFFSET
        if not base or port > PORT_MAX:
            self.log(
                "warning",
                "The cluster bus has no valid port. Set cluster-port, or use a client port "
                "(tls-port with tls-cluster) from 1 to 55535: the bus port is then 10000 higher.",
            )
            return False
        access = self.node.service.bus_access
        if access.secret() is None:
            self.log("warning", f"{NO_SECRET} Aborting.")
            return False
        try:
            self._bus = listen_tcp(
                config.bind,
                port,
                config.tcp_backlog,
                tls=config.tls_cluster,
                mark=config.socket_mark_id,
                on_skipped=lambda reason: self.log("warning", reason),
            )
        except ListenError as error:
            self.log("warning", str(error))
            self.log("warning", f"Failed listening on port {port} (cluster), aborting.")
            return False
        if access.secret():
            self.log(
                "notice",
                "The cluster bus admits only new nodes with the same cluster-secret or password. "
                "Redis and Valkey nodes cannot join.",
            )
        elif access.admits_other_hosts() and any(map(is_exposed, self._bus)):
            self.log(
                "warning",
                f"WARNING: The cluster bus is open. Any host that reaches port {port} can join "
                "this cluster, read its keys and take its slots. Set a password and "
                "cluster-bus-port-protected-mode yes, or use tls-cluster or a firewall.",
            )
        return True

    def _reject_tls_change(self) -> None:
        """Reject a change of ``tls-cluster``: the bus port would change and drop all links."""
        if any(listener.tls != self.config.tls_cluster for listener in self._bus):
            raise ConfigError("The cluster bus is open: restart the node to change tls-cluster")

    def ready(self) -> None:
        """Join the cluster, now that the dataset is loaded.

        The bus stays silent until then, so a primary that loads for longer than the node timeout is
        replaced by a replica that can serve.
        """
        super().ready()
        self._driver.listen(self._bus)

    def _on_child(self, title: str) -> None:
        self.file.close()  # Otherwise the lock would outlive the server.
        super()._on_child(title)

    # The shell of the service

    def load(self) -> str:
        """Lock ``nodes.conf`` and return its text. Raises StartError."""
        path = self.config.cluster_config_file
        try:
            text = self.file.open()
        except InUseError as error:
            raise StartError(
                f"The cluster configuration file {path} is already used by another process. Give "
                "each node a cluster-config-file of its own."
            ) from error
        except OSError as error:
            reason = f"Can't lock and read {path}: {error.strerror}"
            raise StartError(reason) from error
        self._is_new = not text
        return text

    def save(self, text: str, is_synced: bool) -> None:
        """Write ``nodes.conf``, and fsync it if ``is_synced``. Raises OSError."""
        self.file.write(text, is_synced=is_synced)

    def unsent_bytes(self, link: int) -> int:
        """Return the number of bytes in a bus link's send buffer."""
        return self._driver.unsent_bytes(link)

    def give_up(self, link: int, reason: str) -> None:
        """Close a bus link, and report it to the state machine as ``Lost``."""
        self._driver.abort_link(link, reason)
