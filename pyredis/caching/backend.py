"""Commands to Redis through a redis-py client of any kind, behind a circuit breaker."""

import logging
import time
from collections.abc import Sequence
from functools import partial
from typing import Any

from redis import exceptions

from pyredis.caching.errors import UnavailableError
from pyredis.caching.scripts import Script
from pyredis.caching.steps import Steps

log = logging.getLogger("pyredis.caching")

_ERRORS = (exceptions.RedisError, exceptions.RedisClusterException, OSError)
_CONNECTION_OPTIONS = frozenset(
    "host port path username password credential_provider client_name connection_pool "
    "socket_connect_timeout".split()
)


class Backend:
    """Runs scripts, and skips an unreachable node for ``retry_after`` seconds.

    Without this, every caller would wait for the client's timeout during an outage.
    """

    def __init__(self, client: Any, retry_after: float) -> None:
        self.retry_after = retry_after
        self._client = client
        self._is_cluster = hasattr(client, "get_node_from_key")
        self._outages: dict[str, tuple[float, str]] = {}  # by node: when to retry, and the error
        self._quiet_until = 0.0

    def run(self, script: Script, keys: Sequence[bytes], *arguments: object) -> Steps[Any]:
        """Return a script's reply, with strings as bytes. Raises UnavailableError."""
        node = self.node_of(keys[0])
        if outage := self._outages.get(node):
            if time.monotonic() < outage[0]:
                raise UnavailableError(outage[1])
            self._pause(node, outage[1])  # this caller probes the node; the others keep away
        send = partial(self._client.execute_command, NEVER_DECODE=True)
        try:
            try:
                reply = yield partial(send, "EVALSHA", script.digest, len(keys), *keys, *arguments)
            except exceptions.NoScriptError:
                reply = yield partial(send, "EVAL", script.source, len(keys), *keys, *arguments)
        except _ERRORS as error:
            message = f"Redis is unavailable: {error}"
            if _affects_node(error):
                self._pause(node, message)
            else:
                self._outages.pop(node, None)
            if time.monotonic() >= self._quiet_until:
                self._quiet_until = time.monotonic() + self.retry_after
                log.warning("%s", message)
            raise UnavailableError(message) from error
        self._outages.pop(node, None)
        return reply

    def retry_now(self) -> None:
        """Reset the circuit breaker, so that all nodes are tried again."""
        self._outages.clear()

    def _pause(self, node: str, message: str) -> None:
        self._outages[node] = time.monotonic() + self.retry_after, message

    def node_of(self, key: bytes) -> str:
        """Return the name of a key's primary in a cluster; "" if unknown or outside a cluster."""
        try:
            return str(self._client.get_node_from_key(key).name) if self._is_cluster else ""
        except (*_ERRORS, LookupError):
            return ""

    def primaries(self) -> list[str]:
        """Return the names of all primaries, as ``node_of`` gives them."""
        return [node.name for node in self._client.get_primaries()] if self._is_cluster else [""]

    def new_connection(self, node: str, timeout: float) -> Any:
        """Return an unconnected RESP2 connection, with the client's credentials and TLS options."""
        source = self._client.get_node(node_name=node) if self._is_cluster else self._client
        if not hasattr(source, "connection_class"):  # only a node of an asyncio cluster has no pool
            if self._is_cluster:
                source = self._client.get_redis_connection(source)
            source = source.connection_pool
        options = {
            name: value
            for name, value in source.connection_kwargs.items()
            if name in _CONNECTION_OPTIONS or name.startswith("ssl_")
        }
        return source.connection_class(**options, protocol=2, socket_timeout=timeout)


def _affects_node(error: Exception) -> bool:
    """Return False for an error that concerns one command, such as OOM or a full client pool."""
    if isinstance(error, exceptions.ClusterError):
        return True
    return not isinstance(error, exceptions.ResponseError | exceptions.MaxConnectionsError)
