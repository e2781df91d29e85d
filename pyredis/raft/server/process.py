"""A member of a Raft group as a process: its address, the lock on its folder, and its threads."""

import contextlib
import os
import socket
import threading
import time
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from pyredis.base.system import files
from pyredis.raft.rules import Raft
from pyredis.raft.server import status
from pyredis.raft.server.node import RaftKind, RaftNode
from pyredis.raft.server.storage import LOCK
from pyredis.server.data_node import DataServer
from pyredis.server.metrics.samples import Sample
from pyredis.server.process.host import TcpConnection

if TYPE_CHECKING:
    import asyncio

    from pyredis.config.config import Config
    from pyredis.raft.server.links import Link
    from pyredis.server.metrics.samples import Source
    from pyredis.server.net.tls import Contexts

_WILDCARDS: Final = frozenset(("*", "::*", "0.0.0.0", "::"))
_COMPUTING_MIN_S: Final = 0.05  # Less CPU time than this may be an error of measurement.


def _addresses(host: str) -> set[str]:
    try:
        return {str(found[4][0]) for found in socket.getaddrinfo(host, None)}
    except OSError, ValueError:
        return set()  # A peer's name may not exist before the peer does.


def _is_local(address: str) -> bool:
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with contextlib.suppress(OSError), socket.socket(family) as probe:
        probe.bind((address, 0))
        return True
    return False


def listens_on(config: Config, host: str) -> bool:
    """Return whether a server with this ``bind`` is reached under a host name or address."""
    bound = [address.removeprefix("-") for address in config.bind]
    if _WILDCARDS.intersection(bound):
        return any(map(_is_local, _addresses(host)))
    return any(_addresses(address) & _addresses(host) for address in bound)


class KeepaliveThread(threading.Thread):
    """Sends one peer signs of life while the event loop is stalled; see ``keepalive.py``.

    It shares no socket with the loop, and so needs no lock.
    """

    def __init__(
        self, node: RaftNode, link: Link, tls: Contexts, loop: asyncio.AbstractEventLoop
    ) -> None:
        super().__init__(name="raft-keepalive", daemon=True)
        self._node = node
        self._link = link
        self._tls = tls
        self._loop = loop
        self._connection: TcpConnection | None = None
        self.own_cpu_s = 0.0
        self._loop_cpu_s = 0.0  # when the loop was last seen to compute

    def run(self) -> None:
        """Probe the event loop once in a heartbeat interval, until it is closed."""
        node = self._node
        interval_s = node.service.machine.heartbeat_interval_ms / 1000
        while True:
            time.sleep(interval_s)
            self.own_cpu_s = time.thread_time()
            has_run = threading.Event()
            try:
                self._loop.call_soon_threadsafe(has_run.set)
            except RuntimeError:  # The loop is closed.
                return
            while not has_run.wait(interval_s):
                self.own_cpu_s = time.thread_time()
                now_ms = node.engine.clock_ns() // 1_000_000
                self._notice_computing(now_ms)
                if command := node.long_batches.sign_of_life(now_ms):
                    self._send(command)

    def _notice_computing(self, now_ms: int) -> None:
        """Report if the process has used CPU time outside these threads."""
        threads = (
            thread for thread in threading.enumerate() if isinstance(thread, KeepaliveThread)
        )
        loop_cpu_s = time.process_time() - sum(thread.own_cpu_s for thread in threads)
        if loop_cpu_s - self._loop_cpu_s >= _COMPUTING_MIN_S:
            self._loop_cpu_s = loop_cpu_s
            self._node.long_batches.on_computing(now_ms)

    def _send(self, command: bytes) -> None:
        """Send a command, and wait for its reply. Failures are for the peer's link to report."""
        commands = [command]
        try:
            if self._connection is None:
                self._connection = self._connect()
                commands = [*self._link.login(), command]
            self._connection.send(b"".join(commands))
            is_accepted = all(self._connection.read_line() == b"+OK" for _ in commands)
        except OSError:
            is_accepted = False
        if not is_accepted and self._connection is not None:
            self._connection.close()
            self._connection = None

    def _connect(self) -> TcpConnection:
        """Open a connection like that of the link. Raises OSError."""
        config = self._node.engine.config
        # If an old connection is dead, there must be time left for a new one.
        timeout_s = config.raft_election_timeout / 2 / 1000
        source = (config.bind_source_addr, 0) if config.bind_source_addr else None
        sock = socket.create_connection((self._link.last_host, self._link.port), timeout_s, source)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return TcpConnection(
            self._tls.wrap_client(sock) if config.tls_replication else sock, timeout_s
        )


class RaftServer(DataServer):
    """The server process of a member."""

    kind = RaftKind
    rules: type[Raft] = Raft

    node: RaftNode
    _lock: files.FileLock

    @classmethod
    def letter(cls, config: Config) -> str:
        """Return the role letter for log lines: a member starts as a follower."""
        return "S"

    def make_kind(self) -> RaftKind:
        """Return the builder of a member."""
        return RaftKind(lambda host: listens_on(self.config, host), self.rules)

    def _open(self) -> bool:
        """Open the ports, and lock the folder. Log and return False on failure."""
        if not super()._open():
            return False
        folder = self.node.service.storage.folder
        try:
            folder.make()
            self._lock = files.FileLock(os.path.join(folder.folder, LOCK))
            files.sync_directory(os.path.dirname(folder.folder))
        except OSError as error:
            is_taken = isinstance(error, BlockingIOError)
            reason = "another member uses it; give each its own dir" if is_taken else error.strerror
            self.log("warning", f"Raft: cannot use the folder {folder.folder}: {reason}.")
            return False
        self.node.service.on_leader_change.append(self._on_role)
        return True

    def ready(self) -> None:
        """Start the member, and the threads that speak for it while it is busy."""
        super().ready()
        for link in self.node.service.links.values():
            KeepaliveThread(self.node, link, self.server.tls, self.loop).start()

    def _is_primary(self) -> bool:
        return bool(self.node.service.machine.leading_term)

    def _on_child(self, title: str) -> None:
        self._lock.close()  # Otherwise the lock would outlive the server.
        super()._on_child(title)

    def metric_sources(self) -> list[Source]:
        """Return the source of the metrics about Raft: the numbers of INFO raft."""
        return [self._samples]

    def _samples(self) -> Iterator[Sample]:
        service = self.node.service
        raft = service.raft
        for name, value in status.raft_info(service):
            if isinstance(value, int):
                yield Sample(f"pyredis_{name}", f"The field {name} of INFO.", value)
        yield Sample(
            "pyredis_raft_has_leader", "1 if a leader is known.", int(bool(raft.leader_id))
        )
        if time_ms := self.node.last_failover_ms:
            text = "When this member last saw a new leader."
            yield Sample("pyredis_last_failover_timestamp_seconds", text, time_ms / 1000)
        if not service.machine.leading_term:
            return
        for peer in raft.peers:
            text = "The last entry that a follower has stored."
            labels = {"follower": peer}
            yield Sample("pyredis_raft_match_index", text, raft.match_index[peer], labels)
