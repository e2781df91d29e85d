"""What ``client()`` and ``async_client()`` need to know about the clients of redis-py."""

from __future__ import annotations

import functools
import inspect
from collections.abc import AsyncIterator
from typing import Any

from pyredis.testing.errors import UsageError


class _ClosedWithLoop:
    """A mixin that closes an async connection's socket when its event loop shuts down.

    A synchronous fixture is torn down after the test's loop has closed, too late to close a socket.
    But asyncio, pytest-asyncio and anyio finalize all async generators before they close a loop.
    """

    async def _connect(self: Any) -> None:
        await super()._connect()  # type: ignore[misc]
        self._guard = self._close_at_shutdown(self._writer)
        await anext(self._guard)

    async def _close_at_shutdown(self: Any, writer: Any) -> AsyncIterator[None]:
        try:
            yield
        finally:
            if self._writer is writer:  # otherwise the connection has been replaced since
                writer.transport.abort()  # closing TLS in order would wait for a paused server
                await self.disconnect()


def check_client_options(classes: list[Any], options: dict[str, Any]) -> None:
    """Raise UsageError for an option that names an address, or that no class accepts."""
    for name in options:
        if name in ("host", "port", "unix_socket_path", "connection_pool"):
            raise UsageError(f"The option {name!r} cannot be given: the server supplies it.")
        if not any(name in client_parameters(each) for each in classes):
            raise UsageError(f"The client of redis-py has no option {name!r}.")


def close_with_loop(client: Any) -> Any:
    """Make a new ``redis.asyncio.Redis`` close its sockets when their event loop ends; return it.

    The caller must keep a reference to the client until then.
    """
    pool = client.connection_pool
    base = pool.connection_class
    pool.connection_class = type(base.__name__, (_ClosedWithLoop, base), {})
    return client


@functools.cache
def client_parameters(client_class: Any) -> tuple[str, ...]:
    """Return the names of the arguments of a library's client, in order."""
    return tuple(inspect.signature(client_class.__init__).parameters)[1:]
