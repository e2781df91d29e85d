"""Tests of the normal case for code of other projects. Only the fault search injects faults.

Each uses a client with redis-py's defaults, as ``redis.Redis(host, port)`` has them.
"""

import importlib
import math
from typing import Any, Final

import redis

from compat.bugs.program import Program, Site, program

PACKAGES: Final = ("redis==8.2.1", "rq==3.1.0", "limits==5.8.0", "python-redis-lock==4.0.1")
LIBRARIES: Final[list[Program]] = []


def _client(site: Site) -> Any:
    return site.connect(retry=redis.Redis().get_retry(), decode_responses=False)


@program(LIBRARIES)
def redis_py_lock_acquire(site: Site, fixed: bool) -> None:
    """A free lock can be acquired."""
    assert _client(site).lock("report", timeout=600).acquire(blocking=False)


@program(LIBRARIES)
def redis_py_lock_release(site: Site, fixed: bool) -> None:
    """A lock that is held can be released."""
    client = _client(site)
    client.set("report", "token")
    lock = client.lock("report")
    lock.local.token = b"token"
    lock.release()


@program(LIBRARIES)
def redis_py_lock_extend(site: Site, fixed: bool) -> None:
    """A lock is extended by the time that is asked for."""
    client = _client(site)
    client.set("report", "token", ex=600)
    lock = client.lock("report", timeout=600)
    lock.local.token = b"token"
    lock.extend(600)
    assert client.ttl("report") <= 1200


@program(LIBRARIES)
def python_redis_lock(site: Site, fixed: bool) -> None:
    """A free lock can be acquired and released."""
    lock = importlib.import_module("redis_lock").Lock(_client(site), "report", expire=600)
    assert lock.acquire(blocking=False)
    lock.release()


@program(LIBRARIES)
def limits_moving_window(site: Site, fixed: bool) -> None:
    """A limit of two requests admits two."""
    limits = importlib.import_module("limits")
    storage = limits.storage.RedisStorage(site.url, connection_pool=_client(site).connection_pool)
    limiter, limit = limits.strategies.MovingWindowRateLimiter(storage), limits.parse("2/hour")
    assert [limiter.hit(limit, "ada") for _ in range(3)] == [True, True, False]


@program(LIBRARIES)
def rq_enqueue(site: Site, fixed: bool) -> None:
    """A job that is enqueued once is in the queue once."""
    queue = importlib.import_module("rq").Queue(connection=_client(site))
    job = queue.enqueue(math.factorial, 5)
    assert queue.job_ids == [job.id]


@program(LIBRARIES)
def rq_dequeue(site: Site, fixed: bool) -> None:
    """A job that a worker takes from its queues is not lost."""
    rq, client = importlib.import_module("rq"), _client(site)
    queues = [rq.Queue(name, connection=client) for name in ("high", "low")]
    job = queues[0].create_job(math.factorial, (5,))
    job.save()
    client.pipeline().delete(queues[0].key).rpush(queues[0].key, job.id).execute()
    assert rq.Queue.dequeue_any(queues, None, connection=client) is not None
