"""The names of ``fakeredis.aioredis``. Here, ``FakeRedis`` and ``FakeConnection`` are async."""

from pyredis.testing.fake_server import FakeServer
from pyredis.testing.redis_clients import FakeAsyncConnection, FakeAsyncRedisConnection
from pyredis.testing.redis_clients import FakeAsyncRedis as FakeRedis

__all__ = [
    "FakeAsyncConnection",
    "FakeAsyncRedisConnection",
    "FakeConnection",
    "FakeRedis",
    "FakeServer",
]

FakeConnection = FakeAsyncRedisConnection
