"""What an application needs around its functions: URLs, binding, scopes, methods and traces."""

import asyncio
import dataclasses
import datetime
import enum
import functools
import gc
import inspect
import os
import pickle
import threading
import time
import weakref
from concurrent.futures import ThreadPoolExecutor
from contextvars import ContextVar

import pytest
import redis

from pyredis.caching import AsyncCache, Cache, CacheError, UnavailableError, cached
from pyredis.testing import Server
from tests.caching.helpers import broken, counter, eventually, is_refused

variable = ContextVar("variable", default="nobody")
shared_cache = Cache(timeout=60)


class Shop:
    @cached(shared_cache, key=lambda self, product: product)
    def price(self, product):
        return len(product)

    @staticmethod
    @cached(shared_cache)
    def tax(country):
        return 20


@dataclasses.dataclass
class Repository[T]:
    def model(self):
        return self.__orig_class__.__args__[0].__name__


def traced(client, commands):
    """Patch a client as a tracing library does."""
    execute = client.execute_command
    client.execute_command = lambda *command, **options: (
        commands.append(command) or execute(*command, **options)
    )
    return client


def test_a_cached_method_compares_hashes_and_pickles(pyredis_client):
    shared_cache.bind(pyredis_client)
    shop = Shop()
    assert shop.price == shop.price != Shop().price
    assert len({shop.price, shop.price, Shop().price}) == 2
    assert inspect.ismethod(shop.price)
    assert weakref.WeakMethod(shop.price)() == shop.price
    copies = pickle.loads(pickle.dumps([shop.price, Shop.price, Shop.tax]))
    assert (copies[0]("tea"), copies[1](shop, "tea"), copies[2]("de")) == (3, 3, 20)
    assert copies[0].invalidate("tea")
    shared_cache.close()


def test_a_cache_without_a_client_says_so():
    with Cache() as cache, pytest.raises(CacheError, match=r"no client yet.*bind"):
        cached(cache, name="f")(lambda: 1)()


def test_bind_leaves_nothing_of_the_former_server_in_the_process(pyredis_server):
    first, second = (pyredis_server.client(db=number, retry=None) for number in (1, 2))
    with Cache(first, local_size=9, local_ttl=1000, retry_after=1000, timeout=60) as cache:
        eventually(lambda: cache.get("k", lambda: "first") and cache.stats["local_hits"])
        pyredis_server.faults.fail_next("LOADING wait", key="cache:opens the breaker")
        cache.get("opens the breaker")
        cache.bind(second)
        assert cache.get("k", lambda: "second") == cache.get("k", broken) == "second"


@pytest.mark.parametrize("wrap", [lambda client: client, lambda client: traced(client, [])])
def test_an_invalidation_that_is_pending_goes_to_the_new_client(pyredis_server, manual, wrap):
    first, second = (wrap(pyredis_server.client(db=number, retry=None)) for number in (1, 2))
    (cache, _), (other, _) = manual(first), manual(second)
    other.set("k", "old")
    pyredis_server.faults.fail_next("ERR failure")
    assert is_refused(cache.invalidate, "k")
    cache.bind(second)
    assert (cache.get("k"), other.get("k")) == (None, None)


@pytest.mark.parametrize("closes", [True, False])
@pytest.mark.filterwarnings("ignore::ResourceWarning")  # An ended loop cannot close connections.
def test_an_async_cache_with_a_url_serves_one_event_loop_after_another(pyredis_server, closes):
    cache, load = AsyncCache.from_url(pyredis_server.url, timeout=60), counter()

    async def read():
        found = await asyncio.gather(*(cache.get("k", load) for _ in range(20)))
        if closes:
            await cache.close()
        return set(found)

    assert [asyncio.run(read()) for _ in range(3)] == [{1}] * 3
    assert not cache.stats["bypassed"]


def test_close_disconnects_only_a_client_of_its_own(pyredis_server, pyredis_client):
    for cache in (Cache(pyredis_client), Cache.from_url(pyredis_server.url, timeout=60)):
        own_id = pyredis_client.client_id()
        with cache:
            cache.set("k", 1)
        eventually(lambda: len(pyredis_client.client_list()) == 1)
        assert pyredis_client.client_id() == own_id


def test_a_reopened_cache_renews_its_leases(pyredis_server, manual):
    (cache, runtime), (other, _) = manual(lease=3), manual(wait=0)
    cache.close()

    def slow():
        for _ in range(5):
            pyredis_server.time.advance(seconds=1)
            runtime.advance(1)
        with pytest.raises(CacheError, match="No value"):
            other.get("k", broken)

    cache.get("k", slow)


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["default client", "url", "traced client with a scope"])
def test_a_frozen_server_delays_callers_once_and_they_share_loads(pyredis_server, kind):
    server, options = pyredis_server, {"timeout": 0.5, "retry_after": 1000}
    if kind == "url":
        cache = Cache.from_url(server.url, **options)
    elif kind == "default client":
        cache = Cache(redis.Redis(host=server.host, port=server.port), **options)
    else:
        client = traced(server.client(socket_timeout=0.5, retry=None), [])
        cache = Cache(client, scope=lambda: "all", **options)

    def load():
        eventually(lambda: cache.stats["misses"] == 200)
        return 1

    server.pause()
    started = time.monotonic()
    with ThreadPoolExecutor(200) as pool:
        assert list(pool.map(lambda _: cache.get("k", load), range(200))) == [1] * 200
    waited = time.monotonic() - started
    server.resume()
    cache.close()
    assert cache.stats["loads"] <= 2
    assert waited < 30, "the default client alone would wait for a minute"


def test_each_tenant_has_its_own_tags_queue_and_clear(manual, stored):
    cache, _ = manual(scope=variable.get)
    for tenant in ("a", "a:b"):
        with variable.set(tenant):
            cache.get("tagged", variable.get, tags=["t"])
            cache.set("plain", tenant)
            cache.write_behind("queued", tenant)
    assert stored.exists("cache@a:plain", "cache@a%3Ab:plain") == 2
    with variable.set("a"):
        writes = []
        assert cache.drain(lambda *write: writes.append(write[:2])) == 1
        cache.invalidate_tag("t")
        cache.clear()
        assert (writes, cache.get_many(["tagged", "plain", "queued"])) == ([("queued", "a")], {})
    with variable.set("a:b"):
        assert list(cache.get_many(["tagged", "plain", "queued"]).values()) == ["a:b"] * 3
        assert cache.backlog() == 1


def test_a_missing_tenant_names_the_scope(manual):
    cache, _ = manual(scope=ContextVar("tenant").get)
    with pytest.raises(LookupError, match="scope= found no tenant"):
        cache.get("k")


def test_tenants_share_no_load_in_an_outage(pyredis_server):
    def read(tenant):
        variable.set(tenant)
        return cache.get("k", lambda: eventually(lambda: cache.stats["misses"] == 4) or tenant)

    pyredis_server.kill()
    cache = Cache.from_url(pyredis_server.url, scope=variable.get)
    with cache, ThreadPoolExecutor(4) as pool:
        assert list(pool.map(read, "abab")) == list("abab")


def test_a_traced_client_has_bulk_reads(pyredis_server):
    commands, keys = [], [f"key{number}" for number in range(100)]
    client = traced(pyredis_server.client(), commands)
    with Cache(client, timeout=60) as cache:
        cache.get_many(keys, dict.fromkeys)
        commands.clear()
        assert cache.get_many(keys, broken) == dict.fromkeys(keys)
        assert len(commands) == 1


class Proxy:
    def __init__(self, clients):
        self._clients = clients

    def __getattr__(self, name):
        return getattr(self._clients.get(variable.get(), self._clients["a"]), name)


def router(clients):
    """Return a client that sends each command where the proxy does, whatever its own pool."""
    client = redis.Redis(connection_pool=clients["a"].connection_pool)
    client.execute_command = lambda *args, **kwargs: Proxy(clients).execute_command(*args, **kwargs)
    return client


@pytest.mark.parametrize("route", [Proxy, router])
def test_the_second_tier_keeps_no_value_of_a_server_that_it_does_not_hear(pyredis_server, route):
    def is_settled():
        cache.get("k", lambda: "old")
        return cache.stats["local_hits"] or not cache._tier.size

    with Server() as second:
        client = route({"a": pyredis_server.client(), "b": second.client()})
        with Cache(client, scope=variable.get, local_size=9, timeout=60) as cache:
            with variable.set("a"):
                eventually(is_settled)
            with variable.set("b"):
                assert [cache.get("k", lambda: "old") for _ in range(3)] == ["old"] * 3
                second.client().delete("cache@b:k")
                assert cache.get("k", lambda: "new") == "new"
            assert bool(cache.stats["local_hits"]) == (route is Proxy)


def test_a_tenant_has_one_name_as_a_number_and_as_a_member_of_an_enum(manual):
    cache, _ = manual(scope=variable.get)
    with variable.set(enum.Enum("Tenant", {"ACME": 7}, type=int).ACME):
        cache.set("k", "old")
        with variable.set(7):
            cache.invalidate("k")
        assert cache.get("k") is None


@pytest.mark.skipif(not hasattr(os, "fork"), reason="needs fork")
@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_forked_child_leaves_the_connections_of_an_async_cache_alone(pyredis_server, monkeypatch):
    monkeypatch.undo()  # The fixture that ends background jobs would keep the connections alive.

    async def main():
        async with AsyncCache.from_url(pyredis_server.url, timeout=5) as cache:
            await cache.get("k")
            if (child := os.fork()) == 0:
                gc.collect()
                os._exit(0)
            os.waitpid(child, 0)
            return await cache.get("k")

    with Cache(pyredis_server.client(), timeout=60) as other:
        other.set("k", 1)
    assert asyncio.run(main()) == 1


def test_objects_of_a_generic_class_with_other_type_arguments_share_no_result(manual):
    model = cached(manual()[0])(Repository.model)
    assert [model(Repository[kind]()) for kind in (int, str, int)] == ["int", "str", "int"]


def test_a_time_keeps_its_instant_in_a_zone_that_states_its_standard_offset(manual):
    class Zone(datetime.tzinfo):
        def utcoffset(self, moment):
            return datetime.timedelta(hours=2 if moment and moment.month == 7 else 1)

    summer = datetime.datetime(2000, 7, 1, tzinfo=Zone())
    assert manual()[0].get("k", lambda: summer) == summer


def test_background_work_belongs_to_no_trace(pyredis_server, monkeypatch):
    execute, traces = redis.Redis.execute_command, []

    def instrumented(client, *command, **options):
        traces.append(variable.get())
        return execute(client, *command, **options)

    monkeypatch.setattr(redis.Redis, "execute_command", instrumented)
    with Cache(pyredis_server.client(), timeout=60) as cache:
        with variable.set("request"):
            cache.invalidate("k")
        assert traces[0] == "request"
        traces.clear()
        pyredis_server.time.advance(seconds=2)
        eventually(lambda: traces)
        assert set(traces) == {"nobody"}


def test_a_hit_with_tags_is_one_command_in_the_callers_thread(pyredis_server, monkeypatch):
    class Tag(enum.StrEnum):
        PRICES = "prices"

    execute, threads = redis.Redis.execute_command, []
    with Cache.from_url(pyredis_server.url, timeout=60) as cache:
        function = cached(cache, name="f", tags=lambda: [Tag.PRICES, "all"], lease=1000)(lambda: 1)
        function()
        monkeypatch.setattr(
            redis.Redis,
            "execute_command",
            lambda *args, **kwargs: (
                threads.append(threading.get_ident()) or execute(*args, **kwargs)
            ),
        )
        assert (function(), threads) == (1, [threading.get_ident()])
        cache.invalidate_tag("prices")
        assert cache.get(function.key()) is None


@pytest.mark.parametrize("ttl", [500, lambda value: 500])
def test_a_tag_lives_as_long_as_its_longest_value_and_little_longer(pyredis_server, manual, ttl):
    cache, _ = manual(lease=1)
    cache.get("long", lambda: 1, tags=["t"], ttl=ttl)
    cache.set("short", 1, tags=["t"], ttl=1)
    pyredis_server.time.advance(seconds=499.999)
    assert cache.get("long") == 1
    pyredis_server.time.advance(seconds=11)
    assert pyredis_server.client().keys() == []


def test_a_failed_clear_is_repeated_and_hides_only_its_own_keys(pyredis_server, manual, stored):
    cache, runtime = manual(retry_after=1)
    for key in ("a1", "b1"):
        cache.get(key, lambda: "old")
    pyredis_server.faults.fail_next("ERR failure", times=2)
    with pytest.raises(UnavailableError):
        cache.clear("a")
    runtime.advance(1)
    assert cache.get_many(["a1", "b1"]) == {"b1": "old"}
    assert stored.exists("cache:a1")
    runtime.advance(1)
    assert not stored.exists("cache:a1")
    assert cache.get("a1", lambda: "new") == cache.get("a1") == "new"


@pytest.mark.parametrize(
    ("key", "problem"),
    [
        (None, "it has no key="),
        (lambda user, page: (user, page), "its key= lacks the default page=1"),
        (lambda user, page=2: (user, page), "its key= lacks the default page=1"),
        (lambda user, *rest: (user, rest), "its key= does not name page"),
        (lambda page=1, user=0: (user, page), "its key= has them in another order"),
    ],
)
def test_hidden_parameters_are_refused_with_both_cures(key, problem):
    wrapper = functools.wraps(lambda user, page=1: None)(lambda *args, **kwargs: None)
    with pytest.raises(TypeError, match=f"of f, and {problem}. Move that .* or pass a key="):
        cached(Cache(), name="f", key=key)(wrapper)


def test_a_bulk_loader_that_returns_a_list_is_told_so(manual):
    with pytest.raises(TypeError, match="must return a dict, not list"):
        manual()[0].get_many(["k"], list)


def test_a_bulk_read_that_shares_an_error_frees_its_other_keys(pyredis_server, manual):
    (cache, runtime), (other, _) = manual(), manual(wait=0)
    pool, has_lease, may_fail = ThreadPoolExecutor(), threading.Event(), threading.Event()

    def load(keys):
        if "a" in keys:
            has_lease.set()
            assert may_fail.wait(30)
            broken()

    def let_both_end():
        may_fail.set()
        pool.shutdown()
        pyredis_server.client().delete("cache:b")

    pyredis_server.client().hset(
        "cache:b", mapping={"cache_created": 1, "owner": "x", "lease_until": 2**50}
    )
    pool.submit(cache.get_many, ["a"], load)
    assert has_lease.wait(30)
    runtime.on_sleep = let_both_end
    with pytest.raises(OSError, match="database"):
        cache.get_many(["a", "b"], load)
    assert other.get("b", lambda: "free") == "free"
