"""The names of ``fakeredis.aioredis``. Here, ``FakeRedis`` and ``FakeConnection`` are async."""

from pyredis.testing.fakes.redis_clients import FakeAsyncConnection, FakeAsyncRedisConnection
from pyredis.testing.fakes.redis_clients import FakeAsyncRedis as FakeRedis
from pyredis.testing.fakes.server import FakeServer

__all__ = [
    "FakeAsyncConnection",
    "FakeAsyncRedisConnection",
    "FakeConnection",
    "FakeRedis",
    "FakeServer",
]

FakeConnection = FakeAsyncRedisConnection
