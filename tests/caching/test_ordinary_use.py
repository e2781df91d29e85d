"""The library as applications use it: default clients, methods, scripts, tags and bulk reads."""

import asyncio
import dataclasses
import functools
import inspect
import itertools
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis
from prometheus_client import REGISTRY

from pyredis.caching import AsyncCache, Cache, cached
from tests.caching.helpers import broken, counter, eventually, is_refused


@pytest.fixture
def server(pyredis_server):
    return pyredis_server


@dataclasses.dataclass
class Query:
    text: str


def test_methods_are_invalidated_by_their_own_arguments(server):
    cache, load = Cache(server.client(), timeout=60), counter()

    def logged(function):
        return functools.wraps(function)(lambda *args: function(*args))

    class Book:
        @cached(cache, name="page", key=lambda self, page=1: page)
        def page(self, page=1):
            return load()

        @logged
        @cached(cache, name="hidden", key=lambda self, page=1: page)
        def hidden(self, page=1):
            return load()

        @cached(cache, name="unusual", key=lambda this, page=1: page)
        def unusual(this, page=1):
            pass

        @staticmethod
        @cached(cache, name="static")
        def static(page=1):
            return page

        @cached(AsyncCache(server.async_client()), name="later")
        async def later(self):
            pass

    book = Book()
    assert (book.page(), book.page(2), Book.page(book, 2)) == (1, 2, 2)
    assert book.page.invalidate(2)
    assert (book.page(), book.page(2), book.page.key(2)) == (1, 3, "page(2)")
    assert (book.unusual.key(2), book.static.key(2)) == ("unusual(2)", "static(2)")
    assert book.static(2) == 2
    assert book.page.clear()
    assert book.page() == 4
    with pytest.raises(TypeError, match="Pass the Book"):
        book.hidden.invalidate(2)
    assert inspect.iscoroutinefunction(book.later)
    assert (book.page.__name__, str(inspect.signature(book.page))) == ("page", "(page=1)")


def test_dataclass_is_an_argument(server):
    key = cached(Cache(server.client()), name="f")(lambda query: 1).key
    assert key(Query("a")) == f"f({__name__}.Query('a'))"


@pytest.mark.slow
def test_function_has_one_name_in_all_processes_or_must_be_given_one(tmp_path):
    (tmp_path / "app.py").write_text(
        "import redis\nfrom pyredis.caching import Cache, cached\n"
        "@cached(Cache(redis.Redis()))\ndef price(product): pass\nprint(price.key('tea'))"
    )

    def run(*arguments):
        command = [sys.executable, *arguments]
        done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True)
        return (done.stdout + done.stderr).splitlines()[-1]

    assert run("-m", "app") == run("-c", "import app") == "app.price('tea')"
    assert run("app.py").startswith("TypeError: price is defined in a script")


@pytest.mark.parametrize("fails", [True, False])
def test_callers_that_waited_share_the_outcome(server, new_cache, fails):
    cache = new_cache(server, condition=lambda value: False)

    def load():
        eventually(lambda: cache.stats["misses"] == 4)
        return broken() if fails else "uncached"

    with ThreadPoolExecutor(4) as pool:
        calls = [pool.submit(cache.get, "k", load) for _ in range(4)]
    outcomes = {call.exception() or call.result() for call in calls}
    assert (len(outcomes), cache.stats["loads"], cache.get("k")) == (1, 1, None)


def test_a_caller_shares_a_load_whose_lease_it_sees_before_the_loader_does(server, monkeypatch):
    load, pause, has_ended = Cache._load, Cache._pause, threading.Event()

    def late_load(self, *arguments):
        eventually(lambda: self.stats["misses"] == 2)
        return load(self, *arguments)

    def long_pause(self, request):
        assert has_ended.wait(30)
        return pause(self, request)

    monkeypatch.setattr(Cache, "_load", late_load)
    monkeypatch.setattr(Cache, "_pause", long_pause)
    with Cache(server.client(), timeout=60) as cache, ThreadPoolExecutor(2) as pool:
        calls = [pool.submit(cache.get, "k", broken) for _ in range(2)]
        for call in calls:
            call.add_done_callback(lambda _: has_ended.set())
        assert calls[0].exception() is calls[1].exception()
        assert cache.stats["loads"] == 1


def test_full_pool_sends_no_read_to_the_source(server):
    async def main():
        client = redis.asyncio.Redis.from_url(server.url, max_connections=2)
        async with client, AsyncCache(client, timeout=60) as cache:
            await asyncio.gather(*(cache.write_behind(str(n), n) for n in range(20)))
            return await asyncio.gather(*(cache.get(str(n), broken) for n in range(20)))

    assert asyncio.run(main()) == list(range(20))


@pytest.mark.slow
@pytest.mark.parametrize("client", [{}, {"socket_timeout": None}])
def test_application_goes_on_while_redis_is_frozen(server, new_cache, client):
    cache = new_cache(server, client, timeout=1, retry_after=0.05, lease=1000)
    eventually(lambda: not is_refused(cache.set, "warm", "old"))
    server.pause()
    try:
        assert [cache.get("cold", lambda: 1) for _ in range(200)] == [1] * 200
        assert is_refused(cache.invalidate, "warm")
        assert threading.active_count() < 50
    finally:
        server.resume()
    other = new_cache(server, wait=15)
    eventually(lambda: other.get("warm") is None)
    assert other.get("cold", lambda: 2) == 2  # the lease of the abandoned read is released


OPERATIONS = {
    "get": lambda cache, source: cache.get("k", source.read, tags=["t"]),
    "get_many": lambda cache, source: cache.get_many(["j", "k"], source.read_many),
    "invalidate": lambda cache, source: cache.invalidate("k"),
    "write_through": lambda cache, source: cache.write_through("k", "new", source.write),
}


class Source:
    def __init__(self, value):
        self.value = value

    async def read(self):
        return self.value

    async def read_many(self, keys):
        return dict.fromkeys(keys, self.value)

    async def write(self, key, value):
        self.value = value


@pytest.mark.parametrize("operation", OPERATIONS)
def test_cancellation_at_any_await_leaves_no_lease_and_no_stale_value(server, operation):
    async def main():
        client = server.async_client()
        source = Source("new" if operation == "invalidate" else "old")
        async with client, AsyncCache(client, timeout=60) as cache:
            await client.flushall()
            if not operation.startswith("get"):
                await AsyncCache(client, timeout=60).set("k", "old")
            execute, numbers = client.execute_command, itertools.count()

            async def cancelling(*command, **options):
                """Even steps are before a command, and odd steps are after it."""
                if next(numbers) != step:
                    reply = await execute(*command, **options)
                    if next(numbers) != step:
                        return reply
                task.cancel()
                await asyncio.Future()

            client.execute_command = cancelling
            task = asyncio.create_task(OPERATIONS[operation](cache, source))
            await asyncio.wait([task])
            del client.execute_command
        entries = [server.client().hmget(f"cache:{key}", "owner", "value") for key in "jk"]
        for entry in entries:
            assert entry in ([None, None], [None, b'"%b"' % source.value.encode()]), step
        return task.cancelled()

    step = -1
    asyncio.run(main())  # This loads the scripts.
    step = 0
    while asyncio.run(main()):
        step += 1
    assert step > 1


def test_plain_and_bulk_reads(server, new_cache):
    cache, asked = new_cache(server), []

    def load(keys):
        asked.append(keys)
        return {key: key.upper() for key in keys if key != "unknown"}

    cache.set("a", 0)
    assert (cache.get("a"), cache.get("b"), cache.get("b", default=5)) == (0, None, 5)
    assert cache.get_many(["b", "a"]) == {"a": 0}
    for _ in range(2):
        found = cache.get_many(["c", "a", "unknown", "b"], load)
        assert list(found.items()) == [("c", "C"), ("a", 0), ("unknown", None), ("b", "B")]
    assert asked == [["c", "unknown", "b"]]
    server.time.advance(seconds=100)
    assert cache.get_many(["a"]) == {}
    server.kill()
    assert (cache.get("a"), cache.get_many(["a"], load)) == (None, {"a": "A"})


def test_bulk_load_does_not_undo_an_invalidation_and_frees_its_keys_on_failure(server, new_cache):
    cache = new_cache(server, wait=0)
    cache.get_many(["a", "b"], lambda keys: cache.invalidate("a") and dict.fromkeys(keys, "old"))
    assert cache.get_many(["a", "b"]) == {"b": "old"}
    with pytest.raises(OSError, match="database"):
        cache.get_many(["c", "d"], broken)
    assert cache.get("d", counter()) == 1


@pytest.mark.parametrize("how", ["invalidated", "evicted"])
def test_tag_invalidates_its_values_also_while_they_are_loaded(server, new_cache, how):
    cache = new_cache(server, local_size=10)

    def invalidate():
        if how == "evicted":
            return server.client().delete("cache:{#tag:red}")
        return cache.invalidate_tag("red")

    cache.set("set", "old", tags=["red", "blue"])
    cache.get("blue", lambda: "old", tags=["blue"])
    assert cache.get("set") == cache.get("set", broken) == "old"
    assert cache.get("loaded", lambda: invalidate() and "old", tags=["red"]) == "old"
    assert cache.get("loaded", lambda: "new") == "new"
    assert cache.get_many(["set", "loaded", "blue"]) == {"loaded": "new", "blue": "old"}


def test_a_value_with_damaged_tags_is_a_miss(server):
    cache, client = Cache(server.client(), timeout=60), server.client()
    for damaged in ("x", "[1]", "1", "{}", '["\\ud800"]', b"\xff"):
        cache.set("k", "old")
        client.hset("cache:k", "tags", damaged)
        assert cache.get("k", lambda: "new") == "new"


def test_tags_of_a_function_come_from_its_arguments(server):
    cache, load = Cache(server.client(), timeout=60), counter()
    orders = cached(cache, name="orders", tags=lambda user: [f"user:{user}"])(lambda user: load())
    assert (orders(1), orders(2), cache.invalidate_tag("user:1")) == (1, 2, True)
    assert (orders(1), orders(2)) == (3, 2)


@pytest.mark.parametrize("kind", ["server", pytest.param("cluster", marks=pytest.mark.slow)])
def test_clear_removes_the_keys_with_a_prefix_in_its_namespace(request, new_cache, kind):
    server = request.getfixturevalue(f"pyredis_{kind}")
    cache, other = (
        new_cache(server, {"decode_responses": True}),
        new_cache(server, {}, namespace="b"),
    )
    keys = [f"{prefix}{number}" for prefix in ("a*", "ab") for number in range(5)]
    for each in (cache, other):
        each.get_many(keys, lambda keys: dict.fromkeys(keys, 1))
    assert cache.clear("a*")
    assert list(cache.get_many(keys)) == keys[5:]
    assert cache.get("late", lambda: cache.clear() and "old") == "old"
    assert (cache.get_many([*keys, "late"]), list(other.get_many(keys))) == ({}, keys)


def test_clear_does_not_depend_on_the_encoding_of_the_client(server, new_cache):
    cache = new_cache(server, {"decode_responses": True, "encoding": "latin-1"})
    assert cache.set("é", 1)
    assert cache.clear()
    assert cache.get("é") is None


def test_bulk_loader_with_other_keys_than_strings_is_refused(server, new_cache):
    cache = new_cache(server)
    with pytest.raises(TypeError, match="must be strings"):
        cache.get_many(["7"], lambda keys: {int(key): "row" for key in keys})
    assert cache.get("7", lambda: "row") == "row"


def test_loader_may_read_its_own_key_while_redis_is_down(server, new_cache):
    cache = new_cache(server, wait=0)
    server.kill()
    assert cache.get("k", lambda: cache.get("k", lambda: 1) + 1) == 2


def test_exported_hit_rate_is_that_of_the_application(server):
    cache = Cache(
        server.client(), namespace="exported", metrics=True, stale_if_error=1e6, timeout=60
    )
    for seconds in (0, 0, 300, 300):
        server.time.advance(seconds=seconds)
        cache.get("k", counter())
    labels = [{"cache": "exported", "event": each} for each in ("hits", "misses", "local_hits")]
    assert [REGISTRY.get_sample_value("pyredis_cache_events_total", e) for e in labels] == [1, 3, 0]


@pytest.mark.slow
@pytest.mark.parametrize("deployment", ["pyredis_sentinel", "pyredis_cluster"])
def test_write_that_replicas_confirm_waits_for_a_full_pool(deployment, request):
    async def main():
        client = group.async_client(max_connections=2)
        async with client, AsyncCache(client, timeout=60) as cache:
            await asyncio.gather(*(cache.write_behind(str(n), n) for n in range(20)))
            return await cache.backlog()

    group = request.getfixturevalue(deployment)
    assert asyncio.run(main()) == 20


def test_writer_may_read_the_key_that_it_writes(server):
    cache, seen = Cache(server.client(), timeout=60, wait=0), []
    cache.write_through("k", "new", lambda key, _: seen.append(cache.get(key, lambda: "old")))
    assert (seen, cache.get("k")) == (["old"], "new")


def test_plain_read_finds_a_queued_write_whose_entry_is_gone(server, new_cache):
    cache = new_cache(server)
    cache.write_behind("k", 1)
    server.client().delete("cache:k")
    assert (cache.get("k"), cache.get_many(["other", "k"])) == (1, {"k": 1})


@pytest.mark.parametrize("fails", [True, False])
def test_bulk_readers_that_waited_share_the_outcome(server, new_cache, fails):
    cache, readers = new_cache(server, condition=lambda value: False), set()
    logic = getattr(cache, "_cache", cache)
    pause = logic._pause
    logic._pause = lambda request: readers.add(request.token) or pause(request)

    def load(keys):
        eventually(lambda: len(readers) == 3)
        return broken() if fails else {"k": "uncached"}

    with ThreadPoolExecutor(4) as pool:
        calls = [pool.submit(cache.get_many, ["k"], load) for _ in range(4)]
    outcomes = {call.exception() or call.result()["k"] for call in calls}
    assert (len(outcomes), cache.stats["loads"]) == (1, 1)


def test_value_whose_own_end_has_passed_is_not_cached(server):
    cache = Cache(server.client(), timeout=60, ttl=lambda value: value)
    assert (cache.get("k", lambda: -3), cache.get("k")) == (-3, None)


def test_background_jobs_go_on_in_the_next_event_loop(server):
    cache, other = AsyncCache.from_url(server.url, timeout=60), Cache(server.client())

    async def fail():
        with server.faults.fail_next("ERR failure", command="EVALSHA", times=99, optional=True):
            await asyncio.gather(cache.invalidate("k"), return_exceptions=True)

    async def go_on():
        async with cache, asyncio.timeout(30):
            await cache.get("another key")
            while await asyncio.to_thread(other.get, "k"):
                pass

    other.set("k", "old")
    asyncio.run(fail())
    asyncio.run(go_on())
