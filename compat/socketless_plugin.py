"""A pytest plugin that connects redis-py's own test suite to a ``FakeServer``.

The suite creates and inspects redis-py's connection classes everywhere, so the transports of
``pyredis.testing`` are inserted among the bases of these classes. A connection to port 6379 then
uses no socket. Other ports keep theirs, since some tests start servers of their own.
"""

from __future__ import annotations

from typing import Any

import redis.asyncio.connection
import redis.connection

from pyredis.testing import FakeServer
from pyredis.testing.fakes.connections import AsyncTransport, SyncTransport
from pyredis.testing.node import InProcessNode


def pytest_configure() -> None:
    """Create the server, and replace the socket of both connection classes."""
    server = FakeServer(config={"enable-debug-command": "yes", "save": ""})

    def node(connection: Any) -> InProcessNode | None:
        return server.started_node() if connection.port == 6379 else None

    classes: list[tuple[Any, type]] = [
        (redis.connection.Connection, SyncTransport),
        (redis.asyncio.connection.Connection, AsyncTransport),
    ]
    for connection, transport in classes:
        members = {"_connect": connection._connect, "__slots__": ()}
        with_socket = type("WithSocket", connection.__bases__, members)
        del connection._connect
        connection.__bases__ = (transport, with_socket)
        connection._node = node
