"""What a cache does at each moment of a call, with stopped clocks and without threads."""

import asyncio
import contextlib
import threading

import pytest

from pyredis.caching import (
    AsyncCache,
    OverloadError,
    SerializationError,
    UnavailableError,
    core,
    scripts,
)
from tests.caching.helpers import after_script, broken, counter, is_refused

FAILURE = "ERR injected failure"


@pytest.fixture
def server(stopped_server):
    return stopped_server


def interrupt(*_):
    raise KeyboardInterrupt


def test_each_call_stores_with_its_own_options(server, new_cache, stored, clock):
    def load():
        assert stored.pttl("shop:loaded") == 30_000
        clock.now += 0.25
        return "é"

    cache = new_cache(server, namespace="shop", stale_if_error=1)
    cache.get("loaded", load, ttl=1, lease=3)
    assert cache.set("set", 1, ttl=2)
    cache.write_through("through", 2, lambda *_: None, ttl=3)
    cache.write_behind("behind", 3, ttl=4)
    entries = {
        key: (*stored.hmget(key, "value", "cost"), stored.pttl(key))
        for key in stored.keys("shop:[a-z]*")
    }
    assert entries == {
        "shop:loaded": ('"\\u00e9"', "250", 2000),
        "shop:set": ("1", "-1", 3000),
        "shop:through": ("2", "-1", 4000),
        "shop:behind": ("3", "-1", 5000),
    }
    assert stored.hmget("shop:{#shop:writes}", "key:1", "value:1") == ["behind", "3"]


def test_statistics_name_each_outcome(server, manual, caplog):
    cache, _ = manual(max_misses=2, stale_if_error=9)
    cache.get("k", counter())
    server.time.advance(milliseconds=99_999)
    cache.get("k", broken)
    assert cache.stats == {"misses": 1, "loads": 1, "hits": 1}
    server.time.advance(milliseconds=1)
    assert cache.get("k", broken, stale_while_revalidate=1) == 1
    assert cache.get("k", broken) == 1
    server.time.advance(seconds=1)
    assert cache.get("k", broken) == 1
    cache.stats.clear()  # a copy
    assert cache.stats == {
        "misses": 3,
        "hits": 1,
        "stale_hits": 1,
        "loads": 2,
        "rejected": 1,
        "fallbacks": 2,
    }
    assert caplog.messages == [
        "Serving a stale value for 'cache:k': OSError('the database is down')",
        "Serving a stale value for 'cache:k': "
        "OverloadError('The limit of 2 misses a second is reached.')",
    ]


def test_stale_value_replaces_an_error_until_the_last_millisecond(server, manual):
    cache, _ = manual(retry_after=0)
    cache.set("k", "old", stale_if_error=60)
    server.time.advance(seconds=104.999)
    assert cache.get("k", broken, stale_if_error=5) == "old"
    server.time.advance(milliseconds=1)
    with pytest.raises(OSError, match="database"):
        cache.get("k", broken, stale_if_error=5)


def test_stale_value_never_hides_an_unserializable_one(server, manual):
    cache, _ = manual(stale_if_error=60)
    cache.set("k", "old")
    server.time.advance(seconds=100)
    for _ in range(2):
        with pytest.raises(SerializationError):
            cache.get("k", object)


def test_waiting_caller_polls_with_backoff_until_its_time_is_up(manual, clock):
    (cache, _), (waiter, driver) = manual(), manual()

    def slow():
        with pytest.raises(OverloadError, match=r"^No value for 'cache:k' arrived in 0.4 s.$"):
            waiter.get("k", broken, wait=0.4)

    clock.now = 50
    cache.get("k", slow)
    delays = [0.0075, 0.0103, 0.0142, 0.0195, 0.0268, 0.0369, 0.0507, 0.0697, 0.075, 0.075, 0.075]
    assert driver.sleeps == pytest.approx(delays, abs=0.0001)
    assert waiter.stats == {"misses": 1, "rejected": 1}


def test_failed_loader_does_not_release_the_lease_of_its_successor(server, manual, stored):
    cache, _ = manual()

    def overtaken():
        stored.hset("cache:k", "owner", "successor")
        broken()

    with pytest.raises(OSError, match="database"):
        cache.get("k", overtaken)
    assert stored.hget("cache:k", "owner") == "successor"


@pytest.mark.parametrize("where", ["read", "loader", "refresh"])
def test_interruption_releases_the_lease_at_once(server, manual, where):
    client = server.client()
    cache, driver = manual(client, stale_if_error=9, wait=0)
    cache.set("k", "old")
    server.time.advance(seconds=100)
    if where == "read":
        after_script(client, scripts.READ, interrupt)
    with pytest.raises(KeyboardInterrupt):
        cache.get("k", interrupt, stale_while_revalidate=9 if where == "refresh" else 0)
    driver.advance()
    assert cache.get("k", lambda: "new") == "new"


def test_value_that_cannot_be_stored_is_returned_and_its_lease_released(server, manual):
    cache, _ = manual(stale_if_error=9, wait=0)
    cache.set("k", "old")
    server.time.advance(seconds=100)
    assert cache.get("k", lambda: server.faults.fail_next(FAILURE) and "first") == "first"
    assert cache.get("k", lambda: "second") == "second"


def test_own_changes_leave_the_second_tier_at_once(manual):
    (cache, _), discarded = manual(), []
    cache._tier.discard = discarded.extend
    cache.set("a", 1)
    cache.invalidate("b")
    cache.write_behind("c", 1)  # before and after the write
    cache.drain(lambda *_: None)
    assert discarded == [b"cache:a"] * 2 + [b"cache:b"] + [b"cache:c"] * 3


def test_waiting_caller_shares_a_failure_without_redis(server):
    async def main():
        cache, failure = AsyncCache(server.async_client(retry=None)), asyncio.Future()
        first = asyncio.create_task(cache.get("k", lambda: failure))
        second = asyncio.create_task(cache.get("k", lambda: "second"))
        while cache.stats["bypassed"] < 2:
            await asyncio.sleep(0)
        failure.set_exception(OSError())
        return await asyncio.gather(first, second, return_exceptions=True)

    server.kill()
    assert repr(asyncio.run(main())) == "[OSError(), OSError()]"


def test_old_value_is_gone_while_the_writer_runs(manual, stored):
    (cache, _), seen = manual(), []
    cache.set("k", "old")
    cache.write_through("k", "new", lambda *_: seen.append(stored.hget("cache:k", "value")))
    assert seen == [None]


def test_write_through_changes_the_source_without_redis(server, new_cache):
    cache, rows = new_cache(server), {}
    server.kill()
    assert is_refused(cache.write_through, "k", 1, rows.__setitem__)
    assert rows == {"k": 1}
    with pytest.raises(UnavailableError):
        cache.drain(broken)


def test_outdated_value_is_not_read_although_redis_answers(server, manual):
    cache, _ = manual()
    cache.set("k", "old")
    server.faults.fail_next(FAILURE, times=2)
    assert is_refused(cache.invalidate, "k")
    assert cache.get("k", lambda: "bypassed") == "bypassed"
    assert cache.get("k", lambda: "new") == cache.get("k", broken) == "new"


def test_change_that_fails_during_a_deletion_is_not_forgotten(server, manual):
    client = server.client()
    cache, _ = manual(client)
    server.faults.fail_next(FAILURE)
    assert is_refused(cache.invalidate, "k")

    def meanwhile(_):
        manual()[0].set("k", "old")
        server.faults.fail_next(FAILURE)
        assert is_refused(cache.invalidate, "k")

    after_script(client, scripts.DELETE, meanwhile)
    cache.invalidate("k")
    assert cache.get("k", lambda: "new") == "new"


def test_one_task_retries_deletions_and_spares_a_failing_node(server, manual, stored):
    cache, driver = manual(retry_after=0.2)
    for _ in range(2):  # the task is started again by the next outage
        assert all(cache.set(key, "old") for key in "ab")
        server.faults.fail_next(FAILURE, times=3)
        assert all(is_refused(cache.invalidate, key) for key in "ab")
        driver.advance()
        driver.advance(0.1)
        assert len(stored.keys()) == 2
        driver.advance(0.125)
        assert stored.keys() == []


def test_retry_spares_a_value_that_was_set_meanwhile(server, manual, stored):
    client = server.client()
    cache, driver = manual(client)
    server.faults.fail_next(FAILURE, times=2)
    assert all(is_refused(cache.invalidate, key) for key in "ab")
    after_script(client, scripts.DELETE, lambda _: cache.set("b", "new"))
    driver.advance()
    assert stored.keys() == ["cache:b"]


def test_close_ends_the_retries_and_reports_what_is_left(server, manual, caplog):
    cache, driver = manual()
    server.kill()
    with cache:
        assert is_refused(cache.invalidate, "a")
    assert caplog.messages[-1] == "1 outdated keys stay in Redis until they expire."
    assert is_refused(cache.invalidate, "b")
    assert driver.sleeps == []


def test_forked_child_keeps_only_the_pending_deletions(server, manual, monkeypatch):
    cache, _ = manual()
    cache.get("k", lambda: "old")
    server.faults.fail_next(FAILURE)
    assert is_refused(cache.invalidate, "k")
    monkeypatch.setattr(core, "_instances", {cache} & set(core._instances))
    core._after_fork()
    assert cache.stats == {}
    assert cache.get("k", lambda: "new") == "new"


@pytest.mark.parametrize("is_hung", [False, True])
def test_living_loader_renews_its_lease_until_it_seems_to_hang(server, manual, is_hung):
    (cache, driver), (other, _) = manual(lease=30), manual(wait=0)

    def slow():
        for _ in range(63 if is_hung else 62):  # the last renewal is after 600 s
            server.time.advance(seconds=10)
            driver.advance(10)
        if is_hung:
            with pytest.raises(OSError, match="database"):
                other.get("k", broken)
        else:
            with pytest.raises(OverloadError):
                other.get("k", broken)
        return "slow"

    assert cache.get("k", slow) == other.get("k", broken) == "slow"


@pytest.mark.parametrize("first", [broken, lambda: "unwanted"])
def test_process_that_waited_in_vain_loads_at_once_without_the_lease(server, manual, first):
    (cache, _), (waiter, driver) = manual(condition=lambda value: False), manual()
    cache.get("loads the scripts", int)
    has_lease, may_end = threading.Event(), threading.Event()

    def own():
        with contextlib.suppress(OSError):
            cache.get("k", lambda: has_lease.set() or (may_end.wait(30) and first()))

    owner = threading.Thread(target=own)
    owner.start()
    assert has_lease.wait(30)
    driver.on_sleep = lambda: may_end.set() or owner.join()
    assert waiter.get("k", lambda: manual(wait=0)[0].get("k", lambda: "free")) == "free"
    assert len(driver.sleeps) == 1


def test_only_the_chosen_exceptions_are_replaced_by_a_stale_value(server, manual):
    cache, _ = manual(stale_if_error=60, stale_on=TimeoutError)
    cache.set("k", "old")
    server.time.advance(seconds=100)
    for _ in range(2):
        with pytest.raises(OSError, match="database"):
            cache.get("k", broken)
    assert cache.get("k", lambda: (_ for _ in ()).throw(TimeoutError)) == "old"


@pytest.mark.parametrize("after", [1, 8, 16, 24, 64])
def test_invalidation_that_a_failover_has_lost_is_repeated(server, manual, after):
    (cache, driver), client = manual(), server.client()
    cache.get("k", lambda: "old")
    copy = client.dump("cache:k")
    server.time.advance(milliseconds=1)
    assert cache.invalidate("k")
    assert cache.get("k", lambda: "new") == "new"
    driver.advance(after - 0.5)
    assert cache.get("k") == "new"
    client.restore("cache:k", 0, copy, replace=True)
    assert cache.get("k") == "old"
    driver.advance(0.5)
    assert cache.get("k") is None


@pytest.mark.parametrize("value", ["old", "new"])
def test_check_that_fails_is_repeated_and_spares_a_newer_value(server, manual, value):
    (cache, driver), client = manual(retry_after=0.5), server.client()
    cache.get("k", lambda: "old")
    copy = client.dump("cache:k")
    server.time.advance(milliseconds=1)
    cache.invalidate("k")
    cache.get("k", lambda: "new")
    if value == "old":
        client.restore("cache:k", 0, copy, replace=True)
    server.faults.fail_next(FAILURE, times=2)
    driver.advance(1)
    assert client.exists("cache:k")
    driver.advance(0.5)
    assert cache.get("k") == (None if value == "old" else "new")


def test_delayed_set_does_not_undo_an_invalidation(server, manual):
    client, delayed = server.client(), []
    cache, _ = manual(client)
    after_script(client, scripts.STORE, delayed.append)
    cache.set("k", "old")
    cache.invalidate("k")
    client.execute_command(*delayed[0])
    assert cache.get("k") is None


@pytest.mark.parametrize("rewound", [0, 8000000130.201535, 17000000849.781382])
def test_check_spares_a_value_of_the_same_instant_after_many_jumps_back(
    manual, monkeypatch, rewound
):
    monkeypatch.setattr("pyredis.caching.clock.rewound", rewound)
    cache, driver = manual()
    cache.invalidate("k")
    cache.get("k", lambda: "new")
    driver.advance(1)
    assert cache.get("k") == "new"
