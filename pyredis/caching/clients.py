"""All that the cache must know about the kinds of redis-py's clients."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

import redis.asyncio
from redis import exceptions
from redis.asyncio.cluster import PipelineCommand
from redis.backoff import NoBackoff

ERRORS = (exceptions.RedisError, exceptions.RedisClusterException, OSError)

_CLIENTS = (redis.Redis, redis.RedisCluster, redis.asyncio.Redis, redis.asyncio.RedisCluster)
_ROUTING = ("execute_command", "_execute_command", "connection_pool", "__getattribute__")
# Some of redis-py's pools raise a plain ConnectionError when they are full, with these messages.
_FULL_POOL = ("Too many connections", "No connection available.")


def is_from(package: Any, client: Any) -> bool:
    """Return whether a client, or that behind a proxy, is from ``redis`` or ``redis.asyncio``."""
    parts = client, getattr(client, "connection_pool", None), getattr(client, "nodes_manager", None)
    kinds = package.Redis, package.ConnectionPool, package.cluster.NodesManager
    return any(isinstance(part, kinds) for part in parts)


def client_factory(package: Any, url: str, timeout: float) -> Callable[[], Any]:
    """Return what makes clients that wait ``timeout`` seconds for a silent server, only once."""
    # One repetition replaces a connection that the server has closed in the meantime.
    retry = package.retry.Retry(NoBackoff(), 1, supported_errors=(exceptions.ConnectionError,))
    timeouts = {"socket_timeout": timeout, "socket_connect_timeout": timeout}
    return partial(package.Redis.from_url, url, retry=retry, **timeouts)


def is_unmodified(client: Any) -> bool:
    """Return whether only redis-py's own code decides where the client's commands go.

    Any other client may choose a server, a database or a prefix for each caller. It may also depend
    on the caller's thread.
    """
    kind = type(client)
    if "execute_command" in getattr(client, "__dict__", ()):
        return False
    if kind not in _CLIENTS and not any(_inherits_routing(kind, base) for base in _CLIENTS):
        return False
    if (pool := getattr(client, "connection_pool", None)) is None:  # A cluster has many pools.
        return True
    send = getattr(pool.connection_class, "send_command", redis.Connection.send_command)
    modules = pool.get_connection.__module__, send.__module__
    return bool(modules[0].startswith("redis.") and modules[1].startswith("redis."))


def _inherits_routing(kind: type, base: type) -> bool:
    return issubclass(kind, base) and all(
        getattr(kind, name, None) == getattr(base, name, None) for name in _ROUTING
    )


def behind_proxy(client: Any) -> Any:
    """Return the client for which a mere proxy stands in this call, or else the argument."""
    method = client.execute_command
    target = getattr(method, "__self__", None)  # A wrapper of the method may pass this on.
    if isinstance(target, _CLIENTS) and type(method) is type(target.execute_command):
        return target
    return client


def is_pool_full(error: Exception) -> bool:
    return isinstance(error, exceptions.MaxConnectionsError) or str(error) in _FULL_POOL


def must_wait_in_pool(client: Any) -> bool:
    """Return whether the client has a blocking pool without a free connection."""
    pool = getattr(client, "connection_pool", None)
    if not hasattr(pool, "timeout"):  # This is much faster than the tests below.
        return False
    if isinstance(pool, redis.asyncio.BlockingConnectionPool):
        return not pool.can_get_connection()
    return isinstance(pool, redis.BlockingConnectionPool) and pool.pool.empty()


def affects_node(error: Exception) -> bool:
    """Return False for an error that concerns one command, such as OOM."""
    is_reply = isinstance(error, exceptions.ResponseError)
    return not is_reply or isinstance(error, exceptions.ClusterError)


def node_named(client: Any, node: str) -> Any:
    """Return a cluster client's object for a node. Raises redis-py's ConnectionError."""
    if (found := client.get_node(node_name=node)) is None:
        raise exceptions.ConnectionError(f"{node} has left the cluster")
    return found


def send_together(client: Any, node: str, commands: Sequence[Sequence[object]]) -> Any:
    """Send commands on one connection, and return the replies and errors, or their coroutine."""
    if node:
        target = node_named(client, node)
        if hasattr(target, "execute_pipeline"):
            return _send_to_async_node(target, commands)
        client = client.get_redis_connection(target)
    pipeline = client.pipeline(transaction=False)
    for command in commands:
        pipeline.execute_command(*command, NEVER_DECODE=True)
    return pipeline.execute(raise_on_error=False)


async def _send_to_async_node(node: Any, commands: Sequence[Sequence[object]]) -> list[Any]:
    # The client's own pipeline answers a full pool by closing all connections, also those in use.
    sent = [PipelineCommand(at, *command, NEVER_DECODE=True) for at, command in enumerate(commands)]
    await node.execute_pipeline(sent)
    return [command.result for command in sent]


def pool_of(client: Any, node: str) -> Any:
    """Return a node's connection pool. A node of an asyncio cluster client is its own pool."""
    if not node:
        return client.connection_pool
    found = node_named(client, node)
    if hasattr(found, "redis_connection"):
        return client.get_redis_connection(found).connection_pool
    return found


def new_connection(package: Any, pool: Any, timeout: float) -> Any:
    """Return an unconnected RESP2 connection without retries, and otherwise like a pool's."""
    # Maintenance notifications need RESP3.
    options = {name: value for name, value in pool.connection_kwargs.items() if "maint" not in name}
    options |= {"protocol": 2, "decode_responses": False, "health_check_interval": 0}
    options |= {"socket_timeout": timeout, "socket_connect_timeout": timeout}
    return pool.connection_class(**options | {"retry": package.retry.Retry(NoBackoff(), 0)})
