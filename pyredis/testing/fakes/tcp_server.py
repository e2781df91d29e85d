"""``TcpFakeServer``: fakeredis' server with a real port."""

from __future__ import annotations

import socketserver
import threading

from pyredis.base.system.sockets import NEEDS_REUSE_ADDRESS
from pyredis.testing.directives import Version
from pyredis.testing.fakes.server import FakeServer
from pyredis.testing.listener import Port, Socket


class TcpFakeServer(socketserver.TCPServer):
    """A ``FakeServer`` on a real port, with the interface of ``socketserver``::

        server = TcpFakeServer(("127.0.0.1", 0))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        client = redis.Redis(*server.server_address)
        ...
        server.shutdown()
        server.server_close()

    ``FakeRedis(server=server.fake_server)`` sees the same data. New code is simpler with
    ``Server``, which needs no thread from the test.

    Args:
        server_address: The host and the port to listen on. Port 0 selects a free one.
        bind_and_activate: Listen at once. Otherwise, call ``server_bind`` and ``server_activate``.
        server_type: The product to announce; see ``FakeServer``.
        server_version: The release to announce; see ``FakeServer``.

    Raises:
        UsageError: The version or the server type is invalid.
        OSError: The address cannot be bound.
    """

    allow_reuse_address = NEEDS_REUSE_ADDRESS
    request_queue_size = 511

    def __init__(
        self,
        server_address: tuple[str, int],
        bind_and_activate: bool = True,  # noqa: FBT002
        server_type: str = "redis",
        server_version: Version = None,
    ) -> None:
        self.fake_server = FakeServer(server_version, server_type)
        self._stop = threading.Event()
        super().__init__(server_address, socketserver.BaseRequestHandler, bind_and_activate)

    def serve_forever(self, poll_interval: float = 0.5) -> None:
        """Serve clients until ``shutdown``.

        Args:
            poll_interval: Ignored. In ``socketserver``, it is the seconds between two checks for a
                shutdown; here, a shutdown takes effect at once.
        """
        node = self.fake_server.started_node()
        try:
            with node.runtime.lock:
                if not self._stop.is_set():
                    sock = Socket(fileno=self.socket.dup().detach())
                    Port(node, sock, owns_address=False)
                    node.faults_changed()
            self._stop.wait()
        finally:
            node.runtime.stop_listening()
            self._stop.clear()

    def shutdown(self) -> None:
        """Close all connections and end ``serve_forever``. Does not hang if that never ran."""
        self._stop.set()
        self.fake_server.started_node().runtime.stop_listening()

    def server_close(self) -> None:
        """Shut down and release the port."""
        self.shutdown()
        super().server_close()
