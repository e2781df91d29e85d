"""Free TCP ports for processes that are about to start. Part of the I/O shell."""

from __future__ import annotations

import socket


def free_port() -> int:
    """Return a TCP port that is currently free on the loopback interface."""
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        port: int = probe.getsockname()[1]
        return port
