"""Caching patterns on redis-py, for any Redis server, group or cluster.

    cache = Cache(redis.Redis(), ttl=300)

    @cached(cache, name="product")
    def product(product_id): ...

See docs/caching.md. The algorithm, in reading order:

    policy.py       lifetimes of a value, and the limit on misses
    scripts.py      an entry in Redis, and the atomic operations on it
    request.py      the state of one call
    reading.py      cache-aside with leases
    writing.py      invalidation, write-through, write-behind
    changes.py      invalidations that survive an outage or a failover
    tags.py         invalidating many values at once
    write_queue.py  the queue of write-behind, with fencing tokens

Around it:

    cache.py        ``Cache`` and ``AsyncCache``
    logic.py        their state and options
    decorator.py    ``cached``
    arguments.py    the keys of a function's calls
    values.py       the serializer
    steps.py        generators that run under both threads and asyncio
    backend.py      commands to Redis, with a deadline and a circuit breaker
    clock.py        the time, which a test can move
    tier.py         the second tier: an in-process cache in front of Redis
    stats.py        counters, also for Prometheus
"""

try:
    import redis  # noqa: F401
except ImportError as error:
    raise ImportError("pyredis.caching needs redis-py: pip install redis") from error

from pyredis.caching.cache import AsyncCache, Cache
from pyredis.caching.decorator import cached
from pyredis.caching.errors import (
    CacheError,
    EvictableQueueError,
    LostLeaseError,
    OverloadError,
    SerializationError,
    UnavailableError,
)
from pyredis.caching.policy import Policy
from pyredis.caching.writing import DELETED

__all__ = [
    "DELETED",
    "AsyncCache",
    "Cache",
    "CacheError",
    "EvictableQueueError",
    "LostLeaseError",
    "OverloadError",
    "Policy",
    "SerializationError",
    "UnavailableError",
    "cached",
]
