"""The clients and connections for valkey-py. They raise that library's errors."""

from __future__ import annotations

from valkey.asyncio.client import Valkey as AsyncValkey
from valkey.asyncio.connection import Connection as AsyncConnection
from valkey.asyncio.connection import ConnectionPool as AsyncConnectionPool
from valkey.client import Valkey
from valkey.connection import Connection, ConnectionPool
from valkey.exceptions import ConnectionError

from pyredis.testing.fakes.connections import (
    AsyncTransport,
    FakeClient,
    SyncTransport,
    ToFakeServer,
)


class FakeValkeyConnection(ToFakeServer, SyncTransport, Connection):
    """A ``connection_class`` for any valkey-py pool; see ``FakeRedisConnection``."""

    library_error = ConnectionError


class FakeAsyncValkeyConnection(ToFakeServer, AsyncTransport, AsyncConnection):
    """A ``connection_class`` for any pool of ``valkey.asyncio``."""

    library_error = ConnectionError


class FakeValkey(FakeClient, Valkey):
    """A ``valkey.Valkey`` whose server runs inside this process; see ``FakeRedis``."""

    library_client = Valkey
    library_pool = ConnectionPool
    fake_connection = FakeValkeyConnection


class FakeStrictValkey(FakeValkey):
    """The counterpart of ``valkey.StrictValkey``, which is another name of ``valkey.Valkey``."""


class FakeAsyncValkey(FakeClient, AsyncValkey):
    """A ``valkey.asyncio.Valkey`` like ``FakeValkey``. It can be used in several event loops."""

    library_client = AsyncValkey
    library_pool = AsyncConnectionPool
    fake_connection = FakeAsyncValkeyConnection
