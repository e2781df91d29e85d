"""The simulator's counterpart of ``KeepaliveThread`` in ``raft/server/process.py``."""

from typing import TYPE_CHECKING

from pyredis.lab.nodes.node import ProcessState
from pyredis.lab.world.world import US_PER_MS

if TYPE_CHECKING:
    from pyredis.lab.raft.process import SimRaftNode
    from pyredis.lab.world.network import Endpoint
    from pyredis.raft.server.links import Link


class SimKeepalive:
    """Sends the signs of life of one process while it waits for its disk."""

    def __init__(self, node: SimRaftNode) -> None:
        self._node = node
        self._incarnation = node.incarnation
        self._interval_us = node.service.machine.heartbeat_interval_ms * US_PER_MS
        self._connections = [_Connection(node, link) for link in node.service.links.values()]
        self._wait_end_us = 0  # of the wait in which the last probe has found the process

    def start(self) -> None:
        """Probe the process once in a heartbeat interval, until it ends."""
        self._node.world.after(self._interval_us, self._probe)

    def _probe(self) -> None:
        node = self._node
        if not node.is_same_process(self._incarnation):
            return
        node.world.after(self._interval_us, self._probe)
        remaining_us = self._wait_end_us - node.world.now_us
        self._wait_end_us = node.now_us
        if remaining_us <= 0 or node.state is ProcessState.PAUSED:
            return
        # The clock of the process already shows the end of its wait.
        now_ms = (node.clock.monotonic_us() - remaining_us) // US_PER_MS
        if command := node.server.parts.long_batches.sign_of_life(now_ms):
            for connection in self._connections:
                connection.send(command)


class _Connection:
    """The connection on which one peer gets the signs of life. It is an ``EndpointOwner``."""

    def __init__(self, node: SimRaftNode, link: Link) -> None:
        self._node = node
        self._link = link
        self._timeout_us = node.service.raft.election_timeout_ms * US_PER_MS // 2
        self._endpoint: Endpoint | None = None
        self._command = b""
        self._reply_due_us = 0  # 0 if no reply is awaited

    def send(self, command: bytes) -> None:
        """Send a command, unless the reply to the last one may still arrive."""
        node, link = self._node, self._link
        if node.world.now_us < self._reply_due_us:
            return
        if self._reply_due_us:
            self._close()
        self._command = command
        self._reply_due_us = node.world.now_us + self._timeout_us
        if self._endpoint is None:
            self._endpoint = node.network.connect(self, node.host, link.last_host, link.port)
        else:
            self._endpoint.send(command)

    def _close(self) -> None:
        if self._endpoint is not None:
            self._endpoint.close()
        self._endpoint = None
        self._reply_due_us = 0

    def opened(self, endpoint: Endpoint) -> None:
        """Log in, and send the command."""
        endpoint.send(b"".join([*self._link.login(), self._command]))
        self._reply_due_us = self._node.world.now_us + self._timeout_us

    def received(self, endpoint: Endpoint, data: bytes) -> None:
        """Take a reply, and close the connection after an error."""
        endpoint.acknowledge(len(data))
        self._reply_due_us = 0
        if b"-" in data:
            self._close()

    def lost(self, endpoint: Endpoint, reason: str) -> None:
        """Forget the connection."""
        self._close()

    def drained(self, endpoint: Endpoint) -> None:
        """Do nothing, since no output waits."""
