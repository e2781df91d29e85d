"""A connection of the cache's own, on which a caller's thread reads without a second thread.

``backend.py`` passes each command to another thread, because the client may block for any time.
That costs more than the command. So a node that is read often gets one more connection, with the
client's settings, but with a short timeout and no retries. It is opened in the background. If it is
busy, slow or broken, or the reply is an error, the read goes through the client as usual.
"""

import time
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

from redis import exceptions
from redis.backoff import NoBackoff
from redis.retry import Retry

from pyredis.caching.steps import Driver

_READS_BEFORE_OPENING = 100  # through the client; so a connection that fails is rarely replaced
_LIFETIME_S = 10  # The address may get another server, and the program then reconnects its client.


class DirectConnections:
    """At most one connection to each node, for a client that is not asynchronous."""

    def __init__(self, driver: Driver, pool_of: Callable[[str], Any], timeout: float) -> None:
        self._driver = driver
        self._pool_of = pool_of
        self._timeout = timeout
        self._idle: dict[str, tuple[Any, Any]] = {}  # the pool and the connection, by node
        self._opened: dict[str, float] = {}  # when each node began to get its connection
        self._reads: Counter[str] = Counter()  # since a node's last connection
        self._is_closed = False

    def execute(self, node: str, *command: object) -> Any:
        """Return the reply to a repeatable command, or None if the client must send it."""
        pool, connection = self._idle.pop(node, (None, None))
        if connection is None:
            self._open_if_needed(node)
            return None
        reply = None
        try:
            with suppress(exceptions.RedisError, OSError):
                is_recent = time.monotonic() - self._opened.get(node, 0) < _LIFETIME_S
                # A pool disowns its connections when Sentinel names another primary.
                if is_recent and pool.owns_connection(connection):
                    connection.send_command(*command, check_health=False)
                    reply = connection.read_response(disable_decoding=True)
        finally:
            self._put_back(node, pool, connection, is_usable=reply is not None)
        return reply

    def _open_if_needed(self, node: str) -> None:
        if node not in self._opened and not self._is_closed:
            self._reads[node] += 1
            if self._reads[node] > _READS_BEFORE_OPENING:
                self._reads[node] = 0
                self._opened[node] = time.monotonic()
                self._driver.start(partial(self._open, node))

    def _open(self, node: str) -> None:
        pool = connection = None
        is_connected = False
        try:
            pool = self._pool_of(node)
            limits = {"socket_timeout": self._timeout, "retry": Retry(NoBackoff(), 0)}
            connection = pool.connection_class(**pool.connection_kwargs | limits)
            connection.connect()
            is_connected = True
        finally:
            self._put_back(node, pool, connection, is_usable=is_connected)

    def _put_back(self, node: str, pool: Any, connection: Any, *, is_usable: bool) -> None:
        if is_usable and not self._is_closed:
            self._idle[node] = pool, connection
            return
        self._opened.pop(node, None)
        if connection is not None:
            connection.disconnect()

    def drop(self, node: str) -> None:
        """Close a node's connection, since the client may have found another server by now."""
        if found := self._idle.pop(node, None):
            self._put_back(node, *found, is_usable=False)

    def close(self) -> None:
        self._is_closed = True
        for node in list(self._idle):
            self.drop(node)
