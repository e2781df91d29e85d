"""The connection pool of ``SentinelGroup.async_client``."""

from __future__ import annotations

import asyncio
from typing import Any, Final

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
