"""Tests of a service with a cache, a queue and a lock pass however they let time go by.

They pass on Redis with real waits, so each way to move the clock predicts that.
"""

import contextlib
import threading
import time
from collections import Counter

import pytest
import redis

from pyredis.caching import Cache, OverloadError, UnavailableError, cached
from pyredis.caching.changes import Changes
from tests.caching.helpers import WAYS, broken, counter, eventually, moved_time


class Service:
    """Times are in units, so that a moved clock's are much longer than any stall of the test."""

    def __init__(self, client, tick, unit, stack):
        self.client, self.unit, self._tick, self._stack = client, unit, tick, stack

    def wait(self, units):
        self._tick(units * self.unit)

    def cache(self, **options):
        times = ("ttl", "negative_ttl", "local_ttl", "retry_after", "lease", "stale_if_error")
        options = {"ttl": 2, "local_ttl": 9, "local_size": 9, "timeout": 60, "jitter": 0} | options
        options |= {name: options[name] * self.unit for name in times if name in options}
        return self._stack.enter_context(Cache(self.client, **options))

    def warm(self, value=1, **options):
        """Return a cache whose second tier has the key "k"."""
        cache = self.cache(**options)
        eventually(lambda: cache.get("k", lambda: value) == value and cache.stats["local_hits"])
        return cache

    @contextlib.contextmanager
    def refusing(self):
        """Let Redis refuse the cache's commands."""
        self.client.acl_setuser("default", enabled=True, commands=["-eval", "-evalsha"])
        try:
            yield
        finally:
            self.client.acl_setuser("default", enabled=True, commands=["+eval", "+evalsha"])

    def lock(self):
        return self.client.lock("lock", timeout=2 * self.unit, blocking=False)


@pytest.fixture(params=[*WAYS, pytest.param("redis", marks=pytest.mark.needs("redis-server"))])
def service(request):
    with contextlib.ExitStack() as stack:
        if request.param == "redis":
            client = stack.enter_context(
                redis.Redis(port=request.getfixturevalue("real_redis").port)
            )
            client.flushall()
            yield Service(client, time.sleep, 1, stack)
        else:
            server = request.getfixturevalue("pyredis_server")
            client = server.client()
            client.ping()
            tick = stack.enter_context(moved_time(request.param, server, 2020))
            yield Service(client, tick, 100, stack)


def test_a_value_lasts_its_ttl(service):
    cache = service.warm()
    service.wait(1)
    assert cache.get("k", broken) == 1
    service.wait(1.1)
    with pytest.raises(OSError, match="down"):
        cache.get("k", broken)


def test_a_stale_value_replaces_an_error_for_a_while(service):
    cache = service.warm(ttl=1, stale_if_error=1)
    service.wait(1.1)
    assert (cache.get("k", broken), cache.stats["fallbacks"]) == (1, 1)
    service.wait(1)
    with pytest.raises(OSError, match="down"):
        cache.get("k", broken)


def test_a_stale_value_is_reloaded(service):
    cache = service.warm(ttl=1, stale_if_error=9)
    service.wait(1.1)
    assert cache.get("k", lambda: 2) == 2


def test_none_has_a_shorter_life(service):
    cache = service.warm(None, ttl=9, negative_ttl=1)
    service.wait(1.1)
    assert cache.get("k", lambda: 2) == 2


def test_the_second_tier_has_its_own_ttl(service):
    cache = service.warm(ttl=9, local_ttl=1)
    service.wait(1.1)
    before = cache.stats
    cache.get("k", broken)
    assert cache.stats - before == Counter(hits=1)


def test_a_bulk_read_loads_only_what_has_expired(service):
    cache = service.warm(ttl=1)
    cache.set("j", 1, ttl=9 * service.unit)
    service.wait(1.1)
    assert cache.get_many(["j", "k"], lambda keys: dict.fromkeys(keys, 2)) == {"j": 1, "k": 2}


def test_a_function_is_called_again(service):
    load = counter()
    function = cached(service.cache(ttl=1), name="f")(lambda: load())
    assert [function() for _ in range(9)] == [1] * 9
    service.wait(1.1)
    assert function() == 2


def test_the_limit_on_misses_recovers(service):
    cache = service.cache(max_misses=1 / service.unit)
    cache.get("a", int)
    with pytest.raises(OverloadError):
        cache.get("b", int)
    service.wait(1.1)
    assert cache.get("b", int) == 0


def test_a_failed_loader_is_tried_again(service):
    cache = service.warm(ttl=1, stale_if_error=9, retry_after=1)
    service.wait(1.1)
    assert cache.get("k", broken) == cache.get("k", lambda: 2) == 1
    service.wait(1.1)
    assert cache.get("k", lambda: 2) == 2


def test_a_failed_invalidation_is_repeated(service):
    cache = service.warm(ttl=9, retry_after=1)
    with service.refusing(), pytest.raises(UnavailableError):
        cache.invalidate("k")
    service.wait(1.5)
    cache.get("another key")
    assert not service.client.exists("cache:k")


def test_a_jump_during_a_failing_repetition_counts(service, monkeypatch):
    has_failed, has_jumped = threading.Event(), threading.Event()
    try_all = Changes._try_all

    async def slowly(self):
        result = await try_all(self)
        has_failed.set()
        has_jumped.wait(30)
        return result

    monkeypatch.setattr(Changes, "_try_all", slowly)
    cache = service.warm(ttl=9, retry_after=1)
    with service.refusing():
        with pytest.raises(UnavailableError):
            cache.invalidate("k")
        assert has_failed.wait(30)
    service.wait(1.5)
    has_jumped.set()
    cache.get("another key")
    eventually(lambda: not service.client.exists("cache:k"))


def test_a_write_that_commits_after_its_failure_is_seen(service):
    cache = service.cache(ttl=9, lease=1)
    with pytest.raises(OSError, match="down"):
        cache.write_through("k", 2, broken)
    assert cache.get("k", lambda: 1) == 1
    service.wait(1.5)
    assert cache.get("k", lambda: 2) == 2


def test_a_queued_write_outlives_its_entry(service):
    cache, writes = service.cache(ttl=1), []
    cache.write_behind("k", 2)
    service.wait(1.1)
    assert (cache.get("k", broken), cache.drain(lambda *write: writes.append(write))) == (2, 1)


def test_a_lock_is_held_until_its_timeout(service):
    assert service.lock().acquire()
    service.wait(1)
    assert not service.lock().acquire()
    service.wait(1.1)
    assert service.lock().acquire()


def test_an_expired_lock_cannot_be_released(service):
    (lock := service.lock()).acquire()
    service.wait(2.1)
    with pytest.raises(redis.exceptions.LockNotOwnedError):
        lock.release()


def test_an_extended_lock_lasts_longer(service):
    (lock := service.lock()).acquire()
    lock.extend(2 * service.unit)
    service.wait(2.1)
    assert lock.owned()


def test_a_delayed_job_becomes_due(service):
    service.client.zadd("jobs", {"job": time.time() + service.unit})
    assert not service.client.zrangebyscore("jobs", 0, time.time())
    service.wait(1.1)
    assert service.client.zrangebyscore("jobs", 0, time.time()) == [b"job"]


def test_a_job_of_a_silent_worker_is_claimed(service):
    client, idle_ms = service.client, 1000 * service.unit
    client.xgroup_create("jobs", "workers", mkstream=True)
    client.xadd("jobs", {"n": 1})
    client.xreadgroup("workers", "silent", {"jobs": ">"})
    assert not client.xautoclaim("jobs", "workers", "other", idle_ms)[1]
    service.wait(1.1)
    assert len(client.xautoclaim("jobs", "workers", "other", idle_ms)[1]) == 1


def test_results_of_jobs_go_without_being_read(service):
    service.client.set("result", 1, ex=service.unit)
    service.wait(1.5)
    assert service.client.dbsize() == 0


def test_the_heartbeat_of_a_worker_goes(service):
    service.client.hset("workers", mapping={"dead": 1, "alive": 1})
    service.client.hexpire("workers", service.unit, "dead")
    service.wait(1.5)
    assert service.client.hlen("workers") == 1


def test_the_end_of_a_lock_is_announced(service):
    service.client.config_set("notify-keyspace-events", "Ex")
    with service.client.pubsub() as events:
        events.subscribe("__keyevent@0__:expired")
        events.get_message(timeout=None)
        service.lock().acquire()
        service.wait(2.1)
        service.client.ping()
        assert events.get_message(timeout=30)["data"] == b"lock"
