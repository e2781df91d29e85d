"""What ``SentinelGroup`` and ``RaftGroup`` share: one primary, which clients look up by a name."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from pyredis.testing.connections import close_with_loop
from pyredis.testing.errors import require
from pyredis.testing.groups.group import GroupNode, InProcessGroup, check_no_task_waits

if TYPE_CHECKING:
    import redis
    import redis.asyncio

_POOL_KEYWORDS: Final = {
    "redis": {"cache", "cache_config", "check_connection", "ssl"},
    "redis.asyncio": {"check_connection", "ssl"},
}
"""The options that the pool of a Sentinel client reads from ``**kwargs``, not by its signature."""


class NamedGroup(InProcessGroup):
    """A group whose clients find the primary with the commands of Sentinel."""

    _name: str

    def _discovery_nodes(self) -> list[GroupNode]:
        """Return the nodes that tell clients where the primary is."""
        raise NotImplementedError

    @property
    def primary(self) -> GroupNode:
        """The primary that the group has chosen last."""
        raise NotImplementedError

    @property
    def name(self) -> str:
        """The name under which clients ask for the primary (redis-py's ``service_name``)."""
        return self._name

    @property
    def sentinel_addresses(self) -> list[tuple[str, int]]:
        """The ``(host, port)`` of each Sentinel or Raft member, for a program's own client.

        Raises:
            UsageError: The group has been closed.
        """
        self._runtime.check_open()
        return [(node.host, node.port) for node in self._discovery_nodes()]

    @property
    def url(self) -> str:
        """The URL of the current primary. To follow failovers, use ``sentinel_addresses``.

        Raises:
            UsageError: The group has no ``primary``, or has been closed.
        """
        return self.primary.url

    # Failovers

    def failover(self) -> GroupNode:
        """Kill the primary, and wait until it has been replaced. Return the new primary.

        This is ``primary.kill()`` and ``settle()``. By default it takes about seven real seconds
        with Sentinels, and one or two with Raft. Clients in other threads and processes meet the
        whole outage, unless the group has a ``speed``.

        Raises:
            UsageError: The group has no ``primary``, cannot replace it, or has been closed; or the
                call would block other tasks, which need ``async_failover``.
            ImportError: A ``speed`` needs time-machine, which is not installed.
        """
        check_no_task_waits("async_failover()")
        self.primary.kill()
        self.settle()
        return self.primary

    async def async_failover(self) -> GroupNode:
        """Like ``failover``, but the event loop runs meanwhile, as it does in production.

        Raises:
            UsageError: The group has no ``primary``, cannot replace it, or has been closed.
            ImportError: A ``speed`` needs time-machine, which is not installed.
        """
        self.primary.kill()
        await self.async_settle()
        return self.primary

    # Clients

    def client(self, **options: Any) -> redis.Redis:
        """Return a new client of the primary, which follows failovers: ``Sentinel.master_for``.

        Args:
            **options: As for ``sentinel_client``.

        Raises:
            UsageError: An option is unknown or sets the address, or the group has been closed.
            ImportError: redis-py is not installed.
        """
        sentinel: Any = self.sentinel_client(**options)
        return self._remember(sentinel.master_for(self._name))

    def sentinel_client(self, **options: Any) -> redis.Sentinel:
        """Return a new ``redis.Sentinel`` for this group, with its passwords and TLS settings.

        Args:
            **options: Arguments of ``redis.Sentinel``: ``min_other_sentinels``,
                ``sentinel_kwargs``, and the options of a connection to a data node. All defaults
                are redis-py's.

        Raises:
            UsageError: An option is unknown or sets the address, or the group has been closed.
            ImportError: redis-py is not installed.
        """
        client: redis.Sentinel = self._new_sentinel_client("redis", options)
        self._clients.update(client.sentinels)
        return client

    def async_client(self, **options: Any) -> redis.asyncio.Redis:
        """Return the ``redis.asyncio`` counterpart of ``client``.

        Its sockets close at the end of ``async with``, or when their event loop ends.

        Args:
            **options: As for ``sentinel_client``.

        Raises:
            UsageError: An option is unknown or sets the address, or the group has been closed.
            ImportError: redis-py is not installed.
        """
        client: redis.asyncio.Redis = self.async_sentinel_client(**options).master_for(self._name)
        self._async_clients.append(close_with_loop(client))
        return client

    def async_sentinel_client(self, **options: Any) -> redis.asyncio.Sentinel:
        """Return the ``redis.asyncio`` counterpart of ``sentinel_client``.

        Args:
            **options: As for ``sentinel_client``.

        Raises:
            UsageError: An option is unknown or sets the address, or the group has been closed.
            ImportError: redis-py is not installed.
        """
        client: redis.asyncio.Sentinel = self._new_sentinel_client("redis.asyncio", options)
        self._async_clients.extend(map(close_with_loop, client.sentinels))
        return client

    def _remember(self, client: redis.Redis) -> redis.Redis:
        self._clients.add(client)
        return client

    def _new_sentinel_client(self, package: str, options: dict[str, Any]) -> Any:
        library = require(package, "A client")
        pool = [library.ConnectionPool, *library.SSLConnection.__mro__[:-1]]
        # Without ``sentinel_kwargs``, redis-py gives the options of sockets to Sentinels, too.
        of_sockets = {name: value for name, value in options.items() if name.startswith("socket_")}
        given = options.get("sentinel_kwargs")
        options["sentinel_kwargs"] = self._discovery_nodes()[0]._client_options(
            [library.Redis], of_sockets if given is None else given
        )
        of_pool = {name: options.pop(name) for name in options.keys() & _POOL_KEYWORDS[package]}
        options = self._nodes[0]._client_options([library.Sentinel, *pool], options) | of_pool
        return library.Sentinel(self.sentinel_addresses, **options)
