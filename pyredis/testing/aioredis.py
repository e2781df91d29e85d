"""The names of ``fakeredis.aioredis``. Here, ``FakeRedis`` and ``FakeConnection`` are async."""

from pyredis.testing import FakeAsyncConnection, FakeAsyncRedisConnection, FakeServer
from pyredis.testing import FakeAsyncRedis as FakeRedis

__all__ = [
    "FakeAsyncConnection",
    "FakeAsyncRedisConnection",
    "FakeConnection",
    "FakeRedis",
    "FakeServer",
]

FakeConnection = FakeAsyncRedisConnection
