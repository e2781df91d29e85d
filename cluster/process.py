"""A cluster node as a process: a data node with a bus and a ``nodes.conf``."""

from __future__ import annotations

import fcntl
import os
from collections.abc import Iterable
from contextlib import suppress
from ipaddress import ip_address
from typing import TYPE_CHECKING

from cluster import configuration
from cluster.commands import command_table
from cluster.members import BUS_PORT_OFFSET
from cluster.redirects import data_address
from cluster.service import ClusterNode
from pyredis.config.config import ConfigError
from pyredis.config.file import overwrite_instead
from pyredis.net.listeners import Listener, ListenError, listen_tcp
from pyredis.net.tls import TLSError, server_context
from pyredis.programs.data_node import DataServer

if TYPE_CHECKING:
    from pyredis.config.config import Config
    from pyredis.process.log import Log
    from pyredis.process.process import Supervisor
    from pyredis.specs.registry import Table

PORT_MAX = 65535
PAGE_BYTES = 4096


def is_exposed(bus: Listener) -> bool:
    """Whether other machines can connect there without a certificate."""
    return not bus.tls and not ip_address(bus.sock.getsockname()[0]).is_loopback


class InUseError(Exception):
    """Another node has this file."""


class NodesFile:
    """``nodes.conf``: one process at a time has it, and it is replaced all or nothing.

    The lock is on the file itself. A new content is a new file, so that one is locked before it
    takes the place of the old one. Only who has the lock writes, so its name can always be the
    same: what a crash leaves behind is written over the next time.

    File systems are slow to let one file take the place of another, even if nobody waits for the
    disk. So a text that only has to outlive the process is written into the old file, if it fits
    into that file and into one page of memory: a power cut leaves the old text or the new one, on
    disks whose sectors are as large. Empty lines fill the rest. The size must not change, because
    it reaches the disk separately, and could cut off the last line, which holds the vote.
    """

    def __init__(self, path: str) -> None:
        self.path = os.path.realpath(path)  # a symbolic link stays one
        self.fd = -1

    def open(self) -> str:
        """Lock the file and return its text, empty if it is new. Raises OSError or InUseError."""
        while True:
            fd = os.open(self.path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o644)
            try:
                fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
                is_current = os.path.samestat(os.fstat(fd), os.stat(self.path))
            except BlockingIOError:
                os.close(fd)
                raise InUseError(self.path) from None
            except FileNotFoundError:
                is_current = False
            if is_current:
                self.fd = fd
                with open(self.path, encoding="utf-8", errors="surrogateescape") as file:
                    return file.read()
            os.close(fd)  # replaced while we looked

    def write(self, text: str, is_synced: bool = True) -> None:
        """Another text; with ``is_synced`` safe on disk on return.

        Raises OSError: then the old one is still there.
        """
        data = text.encode("utf-8", "surrogateescape")
        size = os.fstat(self.fd).st_size
        if not is_synced and len(data) <= size <= PAGE_BYTES:
            os.pwrite(self.fd, data.ljust(size, b"\n"), 0)
            return
        try:
            self._replace(data)
        except OSError as error:
            overwrite_instead(error, self.path, data)

    def _replace(self, data: bytes) -> None:
        temporary = f"{self.path}.tmp"
        fd = os.open(temporary, os.O_RDWR | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o644)
        try:
            fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
            with suppress(OSError):  # not every file system has modes
                os.fchmod(fd, os.fstat(self.fd).st_mode & 0o7777)
            with open(fd, "wb", closefd=False) as file:
                file.write(data)
            os.fsync(fd)
            os.rename(temporary, self.path)
        except BaseException:
            os.close(fd)
            with suppress(OSError):
                os.unlink(temporary)
            raise
        old, self.fd = self.fd, fd
        os.close(old)
        folder = os.open(os.path.dirname(self.path), os.O_RDONLY)
        try:
            os.fsync(folder)
        finally:
            os.close(folder)


class ClusterServer(DataServer):
    """A data node of a cluster. Also its service's ``Shell``."""

    mode = "cluster"

    node: ClusterNode

    def __init__(self, config: Config, log: Log, supervisor: Supervisor, home: str) -> None:
        self.file = NodesFile(config.cluster_config_file)
        config.subscribe(("tls-cluster",), self._keep_bus)  # before other nodes are told
        super().__init__(config, log, supervisor, home)
        self._driver = self.server.driver_of(self.node.service)
        self._bus: list[Listener] = []

    @staticmethod
    def table(renamed: Iterable[tuple[str, str]] = ()) -> Table:
        """All commands of a data node, with those of the cluster at work."""
        return command_table(renamed)

    def make_node(self) -> ClusterNode:
        """The data, and the node's part in the cluster."""
        return ClusterNode(self.engine, self)

    def _open(self) -> bool:
        """Take ``nodes.conf`` and listen; False if one cannot be done, which the log explains."""
        return self._read_nodes() and super()._open() and self._open_bus()

    def _read_nodes(self) -> bool:
        path = self.config.cluster_config_file
        try:
            text = self.file.open()
            if text:
                configuration.read(self.node.service.cluster, text)
                self.log("notice", f"Node configuration loaded, I'm {self._id}")
            else:
                self.log("notice", f"No cluster configuration found, I'm {self._id}")
        except InUseError:
            self.log(
                "warning",
                f"Sorry, the cluster configuration file {path} is already used by a different "
                "Redis Cluster node. Please make sure that different nodes use different cluster "
                "configuration files.",
            )
        except configuration.ConfigurationError as error:
            self.log("warning", f"Unrecoverable error: corrupted cluster config file: {error}")
        except OSError as error:
            self.log("warning", f"Can't open {path} in order to acquire a lock: {error.strerror}")
        else:
            return True
        return False

    @property
    def _id(self) -> str:
        return self.node.service.cluster.myself.id

    def _open_bus(self) -> bool:
        config = self.config
        base = config.tls_port if config.tls_cluster else config.port
        port = config.cluster_port or base + BUS_PORT_OFFSET
        if not base or port > PORT_MAX:
            self.log(
                "warning",
                "The cluster bus needs a port: that for clients plus 10000, no higher than 65535, "
                "or cluster-port. With tls-cluster that for clients is tls-port.",
            )
            return False
        if config.cluster_bus_port_protected_mode and not config.tls_cluster:
            self.log("warning", "cluster-bus-port-protected-mode needs tls-cluster yes, aborting.")
            return False
        try:
            if config.tls_cluster:
                server_context(config, for_nodes=True)
            self._bus = listen_tcp(
                config.bind,
                port,
                config.tcp_backlog,
                config.tls_cluster,
                config.socket_mark_id,
                lambda reason: self.log("warning", reason),
            )
        except (ListenError, TLSError) as error:
            self.log("warning", str(error))
            self.log("warning", f"Failed listening on port {port} (cluster), aborting.")
            return False
        if any(map(is_exposed, self._bus)):
            self.log(
                "warning",
                f"WARNING: Whoever reaches port {port} can join this cluster and take its slots: "
                "the bus has no passwords. Set tls-cluster yes, or keep others out by a firewall.",
            )
        return True

    def _keep_bus(self) -> None:
        """Refuse another kind of bus: its port would change, and all links would be lost."""
        if any(each.tls != self.config.tls_cluster for each in self._bus):
            raise ConfigError("The cluster bus is open: restart the node to change tls-cluster")

    def connect(self) -> None:
        """A replica is one from the start: then it can go on with the history in its files."""
        super().connect()
        primary = self.node.service.cluster.myself.primary
        if primary is not None and primary.host:
            self.node.replication.begin_as_replica(
                *data_address(self.node.service.cluster, primary)
            )

    def ready(self) -> None:
        """The data are there: take part.

        Not before: who loads for longer than the node timeout gives way to a replica that can
        serve.
        """
        super().ready()
        self.server.batch(self.node.service.start)
        self._driver.listen(self._bus)

    def _on_child(self, title: str) -> None:
        os.close(self.file.fd)  # or the lock would outlive the server
        super()._on_child(title)

    # The shell of the service

    def save(self, text: str, is_synced: bool) -> None:
        """Write ``nodes.conf``; with ``is_synced`` safe on disk on return. Raises OSError."""
        self.file.write(text, is_synced)

    def unsent_bytes(self, link: int) -> int:
        """What waits to be sent by a link."""
        return self._driver.unsent_bytes(link)

    def give_up(self, link: int, reason: str) -> None:
        """End a link as if it had been lost."""
        self._driver.give_up(link, reason)
