"""Gives the replicas whose sockets have taken only a part of their output a share of the batch.

Clients can write faster than a replica reads. Its output then grows, and at the limit the replica
is disconnected. So the server waits for the replica's socket, for one share (``engine/budget.py``).
That can slow the clients down to a quarter of their rate, but no further.

Waiting helps only if the clients add to that output. So the server does not wait in a batch without
writes, nor for a snapshot. Nor does it wait for a replica that has stopped reading.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING

from pyredis.base.system.sockets import select_ready

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine
    from pyredis.server.net.connection import Connection


class SlowReplicas:
    """The replicas of one server that need more than one write in the current batch.

    Attributes:
        behind: The replicas that are reading, but have not taken all the output of this batch.
    """

    def __init__(self, engine: Engine, send: Callable[[Connection], None]) -> None:
        """``send`` writes more of a connection's output, once its socket is writable."""
        self._engine = engine
        self._send = send
        self.behind: list[Connection] = []

    def send_more(self) -> None:
        """Write to the replicas that are behind for one share, or until nothing is left to send."""
        engine = self._engine
        replicas, self.behind = self.behind, []
        end_ns = engine.budget.take_share_ns() + engine.clock_ns()
        while (left_ns := end_ns - engine.clock_ns()) > 0:
            by_fd = {connection.fd: connection for connection in replicas if connection.has_output}
            # Only the session of a snapshot has ``refill``, which fetches the next piece.
            has_stream = any(connection.session.refill is None for connection in by_fd.values())
            _, writable = select_ready((), by_fd, timeout_s=left_ns / 1e9 if has_stream else 0)
            if not writable:
                break
            for fd in writable:
                engine.jobs.run_for_client(by_fd[fd].session, self._send, by_fd[fd])
