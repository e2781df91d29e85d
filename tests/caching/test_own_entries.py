"""The cache shares a server with its application, and says what is wrong with that server."""

import asyncio
import datetime
import threading
from decimal import Decimal

import pytest
import redis

from pyredis.caching import AsyncCache, Cache, cached
from pyredis.local import LocalServer
from tests.caching.helpers import broken, counter, eventually

FOREIGN = {
    "string": ("SET", "v"),
    "list": ("RPUSH", "v"),
    "hash": ("HSET", "value", "1", "fresh_until", "9999999999999", "created", "1", "owner", "me"),
}


@pytest.mark.parametrize("kind", FOREIGN)
def test_a_key_of_the_application_is_neither_read_nor_changed(manual, stored, caplog, kind):
    (cache, driver), (command, *words) = manual(), FOREIGN[kind]
    stored.execute_command(command, "cache:k", *words)
    before, load = stored.execute_command("DUMP", "cache:k", NEVER_DECODE=True), counter()
    assert [cache.get("k", load), cache.get("k", load), cache.get("k")] == [1, 2, None]
    assert cache.get_many(["k", "own"], lambda _: {"k": 3, "own": 4}) == {"k": 3, "own": 4}
    assert not cache.set("k", 5)
    cache.write_through("k", 6, lambda key, value: None)
    cache.write_behind("k", 7)
    assert cache.drain(lambda *_: None) == 1
    assert cache.get("own") == 4
    assert cache.invalidate("k")
    assert cache.clear()
    driver.advance(100)
    assert not stored.exists("cache:own")
    assert stored.execute_command("DUMP", "cache:k", NEVER_DECODE=True) == before
    assert stored.ttl("cache:k") == -1
    (message,) = caplog.messages
    assert "'cache:k' holds data that is not the cache's" in message


@pytest.mark.slow
@pytest.mark.parametrize("password", [None, "wrong"])
def test_a_refused_login_is_named_although_the_client_retries(password, caplog):
    def is_named():
        return any(each.startswith("Redis refuses the login: ") for each in caplog.messages)

    async def with_asyncio(port):
        client = redis.asyncio.Redis(port=port, password=password)
        async with client, AsyncCache(client) as cache, asyncio.timeout(30):
            while await cache.get("k", lambda: asyncio.sleep(0.05, 1)) and not is_named():
                pass

    with LocalServer("--requirepass", "secret") as server:
        with Cache(redis.Redis(port=server.port, password=password)) as cache:
            assert cache.get("k", lambda: 1) == 1
            assert "login" in caplog.messages[0]
            eventually(lambda: cache.get("k", lambda: 1) and is_named())
        caplog.clear()
        asyncio.run(with_asyncio(server.port))


def test_an_invalidation_does_not_wait_for_the_probe(manual, stopped_server, stored):
    cache, _ = manual(retry_after=1000)
    cache.set("k", "old")
    stopped_server.faults.fail_next("LOADING Redis is loading", command="EVALSHA")
    assert cache.get("k", lambda: "bypassed") == "bypassed"
    assert cache.invalidate("k")
    assert not stored.exists("cache:k")


def test_a_write_that_commits_after_its_failure_is_seen_after_the_lease(manual):
    (cache, driver), (other, _) = manual(lease=3), manual()
    with pytest.raises(OSError, match="down"):
        cache.write_through("k", "new", broken)
    driver.advance()
    for seconds in (3, 27):
        assert other.get("k", lambda: "old") == "old"
        driver.advance(seconds)
        assert other.get("k") is None


def test_a_cancelled_write_in_a_thread_leaves_no_old_value(pyredis_server):
    database, started, commit = {"k": "old"}, threading.Event(), threading.Event()

    def save(key, value):
        started.set()
        commit.wait(60)
        database[key] = value

    async def main():
        client = pyredis_server.async_client()
        async with client, AsyncCache(client, lease=0.05) as cache:
            writer = lambda key, value: asyncio.to_thread(save, key, value)  # noqa: E731
            writing = asyncio.create_task(cache.write_through("k", "new", writer))
            await asyncio.to_thread(started.wait, 60)
            writing.cancel()
            assert await cache.get("k", lambda: database["k"]) == "old"
            commit.set()
            async with asyncio.timeout(30):
                while await cache.get("k", lambda: database["k"]) != "new":
                    pass

    asyncio.run(main())


def test_a_task_that_only_hits_the_second_tier_sees_invalidations(pyredis_server):
    async def main():
        client, other = pyredis_server.async_client(), Cache(pyredis_server.client())
        async with client, AsyncCache(client, local_size=9, local_ttl=1000) as cache:
            for read in (lambda: cache.get("k", broken), lambda: cache.get("k")):
                other.set("k", "old")
                hits = cache.stats["local_hits"]
                while await cache.get("k", broken) != "old" or cache.stats["local_hits"] < hits + 2:
                    pass
                other.set("k", "new")
                assert "new" in [await read() for _ in range(100)]

    asyncio.run(main())


def test_equal_arguments_have_one_key():
    key = cached(Cache(redis.Redis()), name="f")(lambda argument: None).key
    noon = datetime.datetime(2000, 1, 1, 12, tzinfo=datetime.UTC)
    groups = [
        [Decimal("1.5"), Decimal("1.50"), 1.5],
        [Decimal("0.1"), Decimal("0.100")],
        [0.1],
        [Decimal(f"0.{'1' * 40}")],
        [Decimal(f"0.{'1' * 41}")],
        [0, 0.0, -0.0, Decimal("-0.00")],
        [10**22, 1e22, Decimal("1E+22")],
        [Decimal("1E+999999"), Decimal("10E+999998")],
        [float("inf"), Decimal("Infinity")],
        [(1, {2: 3}), (1.0, {Decimal(2): 3.0})],
        [noon, noon.astimezone(datetime.timezone(datetime.timedelta(hours=2)))],
        [noon.replace(tzinfo=None)],
        [datetime.datetime.min.replace(tzinfo=datetime.timezone.max)],
        [datetime.datetime.max.replace(tzinfo=datetime.timezone.min)],
    ]
    assert [len(set(map(key, group))) for group in groups] == [1] * len(groups)
    assert len({key(group[0]) for group in groups}) == len(groups)
