"""The parts of ``redis.asyncio`` that groups adapt to a test."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from typing import Any, Final

from redis.asyncio.cluster import RedisCluster
from redis.asyncio.sentinel import SentinelConnectionPool

_ITERATIONS: Final = 3  # to poll the sockets, run their callbacks, and pass an EOF through TLS


class YieldingPool(SentinelConnectionPool):
    """A pool that lets the event loop run before it hands out a connection.

    redis-py discards an idle connection only if the loop has seen it close. A real failover takes
    seconds, in which the loop runs. A simulated one is a single call, in which it does not.
    """

    async def get_connection(self, *args: Any, **kwargs: Any) -> Any:
        """Return a connection that the server has not closed."""
        for _ in range(_ITERATIONS):
            await asyncio.sleep(0)
        return await super().get_connection(*args, **kwargs)  # type: ignore[no-untyped-call]


class ClusterClient(RedisCluster):
    """A cluster client that closes when its event loop shuts down; see ``close_with_loop``."""

    _guard: AsyncIterator[None] | None = None

    async def initialize(self, *args: Any, **kwargs: Any) -> Any:
        """Read the slot map. redis-py calls this before the first command, and after a close."""
        if self._guard is None:
            self._guard = self._close_at_shutdown()
            await anext(self._guard)
        return await super().initialize(*args, **kwargs)

    async def _close_at_shutdown(self) -> AsyncIterator[None]:
        try:
            yield
        finally:
            self._guard = None
            await (getattr(self, "aclose", None) or self.close)()  # redis-py 4 has no aclose
