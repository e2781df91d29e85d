"""Caching patterns on redis-py, for any Redis server, group or cluster.

    cache = Cache(redis.Redis(), ttl=300)

    @cached(cache)
    def product(product_id): ...

See docs/caching.md. In reading order:

    policy.py     lifetimes of a value, and the limit on misses
    scripts.py    an entry in Redis, and the atomic operations on it
    steps.py      generators that run under both threads and asyncio
    backend.py    commands to Redis, with a circuit breaker
    logic.py      the patterns
    tier.py       the local tier: an in-process cache in front of Redis
    cache.py      ``Cache`` and ``AsyncCache``
    decorator.py  ``cached``, and its keys
"""

try:
    import redis  # noqa: F401
except ImportError as error:
    raise ImportError("pyredis.caching needs redis-py: pip install redis") from error

from pyredis.caching.cache import AsyncCache, Cache
from pyredis.caching.decorator import cached
from pyredis.caching.errors import CacheError, OverloadError, SerializationError, UnavailableError
from pyredis.caching.policy import Policy

__all__ = [
    "AsyncCache",
    "Cache",
    "CacheError",
    "OverloadError",
    "Policy",
    "SerializationError",
    "UnavailableError",
    "cached",
]
