"""The patterns of ``pyredis.caching``, under races and faults."""

import asyncio
import itertools
import multiprocessing
import os
import pickle
import signal
from concurrent.futures import ThreadPoolExecutor
from contextvars import Context
from functools import partial

import pytest
from redis.backoff import NoBackoff
from redis.retry import Retry

from pyredis.caching import (
    AsyncCache,
    Cache,
    OverloadError,
    SerializationError,
    UnavailableError,
    cached,
)
from pyredis.caching.reading import Reading
from tests.caching.helpers import (
    assert_second_tier_follows,
    broken,
    counter,
    eventually,
    is_refused,
)


@pytest.fixture
def server(pyredis_server):
    return pyredis_server


def test_values_and_none_expire_after_their_own_ttls(server, new_cache):
    cache, load = new_cache(server, negative_ttl=10), counter()
    assert (cache.get("a", load), cache.get("b", lambda: None)) == (1, None)
    assert (cache.get("a", broken), cache.get("b", broken)) == (1, None)
    server.time.advance(seconds=50)
    assert (cache.get("a", load), cache.get("b", load)) == (1, 2)
    server.time.advance(seconds=51)
    assert cache.get("a", load) == 3
    assert cache.get("c", lambda: None, negative_ttl=0) is None
    assert cache.get("c", load) == 4


def test_jitter_spreads_ttls(server):
    cache, client = Cache(server.client(), ttl=10_000, jitter=0.5), server.client()
    ttls = [cache.set(str(n), n) and client.ttl(f"cache:{n}") for n in range(20)]
    assert 4900 < min(ttls) < max(ttls) - 500 <= 9500


def test_concurrent_callers_share_one_load(server, new_cache):
    cache, load = new_cache(server), counter()

    def slow():
        with pytest.raises(OverloadError, match="No value"):
            new_cache(server).get("k", broken, wait=0)
        return load()

    with ThreadPoolExecutor(4) as pool:
        assert list(pool.map(lambda _: cache.get("k", slow), range(4))) == [1] * 4


def test_callers_without_redis_share_only_a_load_that_began_after_their_calls(
    server, new_cache, monkeypatch
):
    cache, loads, waiting = new_cache(server), [], set()
    server.kill()
    pause = Reading._pause

    def watched_pause(self, request):
        waiting.add(request)
        return pause(self, request)

    monkeypatch.setattr(Reading, "_pause", watched_pause)

    def slow():
        loads.append(None)
        eventually(lambda: len(waiting) == 3)
        return len(loads)

    with ThreadPoolExecutor(4) as pool:
        first = pool.submit(cache.get, "k", slow)
        eventually(lambda: loads)
        later = list(pool.map(lambda _: cache.get("k", slow), range(3)))
    assert (first.result(), later) == (1, [2, 2, 2])


def test_expired_lease_is_taken_over_and_the_first_result_stays(server, new_cache):
    cache = new_cache(server)

    def stuck():
        server.time.advance(seconds=11)
        assert cache.get("k", lambda: "second", wait=0) == "second"
        return "first"

    cache.get("k", stuck)
    assert cache.get("k", broken) == "second"


@pytest.mark.parametrize("change", ["set", "invalidate", "write_through"])
def test_slow_loader_does_not_undo_a_change(server, new_cache, change):
    cache = new_cache(server)
    arguments = {"set": ["new"], "invalidate": [], "write_through": ["new", lambda *_: None]}

    def slow():
        getattr(cache, change)("k", *arguments[change])
        return "old"

    assert cache.get("k", slow) == "old"
    assert cache.get("k", lambda: "new", wait=0) == "new"


def test_overlapping_and_failed_writes_are_not_cached(server, new_cache):
    cache, rows = new_cache(server), {}

    def overtaken(key, value):
        cache.write_through(key, "inner", rows.__setitem__)
        assert cache.get(key, broken) == "inner"
        rows[key] = value

    cache.write_through("k", "outer", overtaken)
    assert cache.get("k", lambda: rows["k"]) == "outer"
    with pytest.raises(OSError, match="database"):
        cache.write_through("k", "refused", broken)
    assert cache.get("k", lambda: "reloaded", wait=0) == "reloaded"


@pytest.mark.parametrize(
    ("options", "age"), [({"stale_while_revalidate": 50}, 101), ({"early": 1e9}, 80)]
)
def test_one_caller_refreshes_while_the_others_get_the_old_value(server, new_cache, options, age):
    cache = new_cache(server, **options)
    cache.get("k", lambda: "old")
    server.time.advance(seconds=age)

    def refresh():
        assert [Context().run(cache.get, "k", broken) for _ in range(3)] == ["old"] * 3
        return "new"

    assert cache.get("k", refresh) == "new"
    assert (cache.get("k", broken, early=0), cache.stats["loads"]) == ("new", 2)


def test_stale_value_is_served_for_a_while_if_the_source_fails(server, new_cache):
    cache = new_cache(server, stale_if_error=50, retry_after=20)
    cache.set("k", "old")
    server.time.advance(seconds=101)
    assert [cache.get("k", broken) for _ in range(3)] == ["old"] * 3
    assert cache.stats["loads"] == 1
    server.time.advance(seconds=50)
    with pytest.raises(OSError, match="database"):
        cache.get("k", broken)
    assert cache.get("k", lambda: "new", wait=0) == "new"


def test_limit_rejects_misses_but_not_hits(server, new_cache):
    cache = new_cache(server, max_misses=0.001)
    assert cache.get("a", counter()) == cache.get("a", broken) == 1
    with pytest.raises(OverloadError, match="limit"):
        cache.get("b", broken)


def test_serialization(server, new_cache):
    cache, rows = new_cache(server), {}
    assert cache.get("k", lambda: (1, 2)) == (1, 2)
    with pytest.raises(SerializationError):
        cache.write_through("k", 1j, rows.__setitem__)
    assert (rows, cache.get("k", broken)) == ({}, (1, 2))
    with pytest.raises(SerializationError) as raised:
        cache.get("set", lambda: 1j)
    assert raised.value.value == 1j
    pickling = new_cache(server, {"decode_responses": True}, serializer=pickle)
    assert pickling.get("set", lambda: {1}, wait=0) == pickling.get("set", broken) == {1}
    assert cache.get("set", lambda: "not unpickled") == "not unpickled"


def test_invalidation_during_an_outage_is_applied_afterwards(server, new_cache):
    cache = new_cache(server)
    cache.set("k", "old")
    with server.faults.refuse_connections():
        server.faults.drop_connections()
        assert is_refused(cache.invalidate, "k")
        assert cache.get("k", lambda: "new") == "new"
        with pytest.raises(UnavailableError, match="Redis is unavailable"):
            cache.write_behind("other", 1)
    eventually(lambda: not server.client().exists("cache:k"))


def test_full_server_does_not_serve_a_replaced_value(server, new_cache):
    cache = new_cache(server)
    cache.set("k", "old")
    cache.write_behind("other", 1)
    with server.faults.out_of_memory():
        assert not cache.set("k", "new")
        assert cache.get("k", lambda: "new") == "new"
        assert cache.drain(lambda *_: None) == 1


def test_failed_node_is_left_alone(server, new_cache):
    cache = new_cache(server, retry_after=1000)
    server.faults.fail_next("LOADING Redis is loading the dataset in memory", command="EVALSHA")
    assert [cache.get("k", lambda: 1) for _ in range(2)] == [1, 1]
    assert (cache.stats["bypassed"], server.client().dbsize()) == (2, 0)


def test_close_applies_a_pending_invalidation(server, new_cache):
    cache = new_cache(server, retry_after=1000)
    cache.set("k", "old")
    server.faults.fail_next("LOADING Redis is loading the dataset in memory", command="EVALSHA")
    assert is_refused(cache.invalidate, "k")
    cache.close()
    assert server.client().dbsize() == 0


def test_second_tier_with_overlapping_reads(server):
    with Cache(server.client(), local_size=10) as cache:
        eventually(lambda: cache.get("other", lambda: 1) and cache.stats["local_hits"])
        tier = cache._tier
        first, _second = tier.reserve(b"k"), tier.reserve(b"k")
        tier.fill(first, b"1", (), 100)
        eventually(lambda: tier.get(b"k", ()) == b"1")
        overtaken = tier.reserve(b"k")
        tier.discard([b"k"])
        tier.reserve(b"k")
        tier.fill(overtaken, b"1", (), 100)
        assert tier.get(b"k", ()) is None


def test_repeated_read_keeps_its_own_lease(server):
    cache = Cache(server.client(retry=Retry(NoBackoff(), 1)), wait=0)
    cache.get("loads the scripts", counter())
    server.faults.lose_next_reply(command="EVALSHA")
    assert cache.get("k", counter()) == cache.get("k", broken) == 1


def test_cancelled_loader_releases_its_lease(server):
    async def main():
        async with AsyncCache(server.async_client(), timeout=60, lease=1000) as cache:
            started = asyncio.Event()
            task = asyncio.create_task(cache.get("k", lambda: started.set() or asyncio.Future()))
            await started.wait()
            task.cancel()
            with pytest.raises(asyncio.CancelledError):
                await task
            assert await cache.get("k", counter()) == 1

    asyncio.run(main())


def test_write_behind_keeps_order_and_retries(server, new_cache):
    cache, written = new_cache(server), []

    def write(key, value, token):
        assert cache.drain(broken) == 0  # a second worker stands by
        written.append(value)

    for value in range(3):
        cache.write_behind("k", value)
    with pytest.raises(OSError, match="database"):
        cache.drain(broken)
    assert (cache.drain(write, limit=1), cache.get("k", broken)) == (1, 2)
    cache.invalidate("k")
    assert (cache.get("k", broken), cache.backlog()) == (2, 2)
    assert (cache.drain(write), written) == (2, [0, 1, 2])
    cache.invalidate("k")
    assert (cache.get("k", lambda: "loaded"), cache.backlog()) == ("loaded", 0)


def run_until_killed(function, *args):
    process = multiprocessing.get_context("fork").Process(target=function, args=args)
    process.start()
    process.join()
    assert process.exitcode == -signal.SIGKILL


def die():
    os.kill(os.getpid(), signal.SIGKILL)


@pytest.mark.slow
def test_killed_loader_is_replaced_after_its_lease(server):
    cache = Cache(server.client(), lease=100, wait=0)
    run_until_killed(cache.get, "k", die)
    with pytest.raises(OverloadError):
        cache.get("k", broken)
    server.time.advance(seconds=101)
    assert cache.get("k", counter()) == 1


@pytest.mark.slow
def test_write_behind_survives_20_kills_of_a_worker_process(server):
    cache, database, calls = Cache(server.client()), server.client(), counter()

    def write(_, value, token, fatal=None):
        is_last = fatal and calls() == 2
        if is_last and fatal == "before":
            die()
        database.rpush("rows", value)
        if is_last:
            die()

    for value in range(30):
        cache.write_behind("k", value)
    for fatal in ["before", "after"] * 10:
        run_until_killed(cache.drain, partial(write, fatal=fatal))
        server.time.advance(seconds=11)
    assert cache.drain(write) == 10
    rows = database.lrange("rows", 0, -1)
    assert [int(row) for row, _ in itertools.groupby(rows)] == list(range(30))


def test_second_tier_follows_changes_and_reconnects(server, new_cache):
    cache = new_cache(server, local_size=10, local_ttl=1000)
    assert_second_tier_follows(cache, new_cache(server))
    server.client().flushall()
    eventually(lambda: cache.get("k", lambda: "flushed") == "flushed")
    server.faults.drop_connections()
    assert_second_tier_follows(cache, new_cache(server))


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["pyredis_sentinel", "pyredis_cluster"])
@pytest.mark.pyredis(speed=100)
def test_application_goes_on_through_a_failover(pyredis_group, new_cache, kind):
    group = pyredis_group
    client = {"retry": Retry(NoBackoff(), 0)} if kind == "pyredis_cluster" else None
    cache = new_cache(group, client, local_size=10, local_ttl=1000)
    assert_second_tier_follows(cache, new_cache(group, client))
    for key in "abc":
        cache.write_behind(key, key)
    assert cache.drain(lambda *_: None) == 3
    group.failover(*([group.primary_of("cache:k")] if client else []))
    assert cache.get("cold", counter()) == 1
    eventually(lambda: cache.set("{cache:k}", 0))  # in the slot of "k"
    assert_second_tier_follows(cache, new_cache(group, client))


@pytest.fixture
def pyredis_group(request, kind):
    return request.getfixturevalue(kind)


@pytest.mark.slow
@pytest.mark.pyredis(speed=100)
def test_failover_loses_queued_writes_that_were_not_replicated(pyredis_sentinel):
    cache = Cache(pyredis_sentinel.client())
    for replica in pyredis_sentinel.replicas:
        replica.lag()
    cache.write_behind("k", 1, replicas=0)
    pyredis_sentinel.failover()
    assert Cache(pyredis_sentinel.client()).drain(broken) == 0


def test_decorator_keys(server):
    cache, load = Cache(server.client()), counter()
    function = cached(cache, name="f")(lambda a, b=2: load())
    assert function(1) == function(1, 2) == function(b=2, a=1) == 1
    function.invalidate(a=1)
    assert function(1) == 2
    values = [1, 1.5, True, "1", b"1", [1], (1,), {1}, {1: 1}, {"1": 1}, None, "x" * 300, "x" * 301]
    assert len(set(map(function.key, values))) == len(values)
    with pytest.raises(TypeError, match="pass key="):
        function(object())
    with pytest.raises(TypeError, match="pass name="):
        cached(cache)(lambda: 1)


def test_wrong_use_is_reported(server):
    with pytest.raises(TypeError, match=r"needs a redis\.asyncio\.Redis"):
        AsyncCache(server.client())
    with pytest.raises(ValueError, match="ttl must be"):
        Cache(server.client(), ttl=0)
    with pytest.raises(TypeError, match="needs an AsyncCache"):
        Cache(server.client()).write_through("k", 1, lambda *_: asyncio.sleep(0))
