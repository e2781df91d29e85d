"""The clients and connections for redis-py."""

from __future__ import annotations

# These come from their own modules, because a test may have patched ``redis.Redis``.
from redis.asyncio.client import Redis as AsyncRedis
from redis.asyncio.connection import Connection as AsyncConnection
from redis.asyncio.connection import ConnectionPool as AsyncConnectionPool
from redis.client import Redis
from redis.connection import Connection, ConnectionPool
from redis.exceptions import ConnectionError

from pyredis.testing.fakes.connections import (
    AsyncTransport,
    FakeClient,
    SyncTransport,
    ToFakeServer,
)


class FakeRedisConnection(ToFakeServer, SyncTransport, Connection):
    """A ``connection_class`` for any redis-py pool, as in Django's settings.

    With ``server=FakeServer()`` among the pool's options it connects to that server, and otherwise
    to the process-wide server of the pool's host and port.
    """

    library_error = ConnectionError


class FakeAsyncRedisConnection(ToFakeServer, AsyncTransport, AsyncConnection):
    """A ``connection_class`` for any pool of ``redis.asyncio``; see ``FakeRedisConnection``."""

    library_error = ConnectionError


class FakeRedis(FakeClient, Redis):
    """A ``redis.Redis`` whose server runs inside this process, without a socket or a thread.

    >>> client = FakeRedis()
    >>> client.set("greeting", "hello", ex=60)
    True
    """

    library_client = Redis
    library_pool = ConnectionPool
    fake_connection = FakeRedisConnection


class FakeStrictRedis(FakeRedis):
    """The counterpart of ``redis.StrictRedis``, which is an old name of ``redis.Redis``."""


class FakeAsyncRedis(FakeClient, AsyncRedis):
    """A ``redis.asyncio.Redis`` like ``FakeRedis``. It can be used in several event loops."""

    library_client = AsyncRedis
    library_pool = AsyncConnectionPool
    fake_connection = FakeAsyncRedisConnection


FakeConnection = FakeRedisConnection
FakeAsyncConnection = FakeAsyncRedisConnection
