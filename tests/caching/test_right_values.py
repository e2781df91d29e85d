"""Single cases of what ``test_model.py`` generates, and those that need concurrency."""

import asyncio
import collections
import datetime
import enum
import functools
import importlib
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest
import valkey

from pyredis.caching import (
    DELETED,
    AsyncCache,
    Cache,
    UnavailableError,
    cached,
    scripts,
    write_queue,
)
from tests.caching.helpers import after_script, broken, counter, eventually


@pytest.fixture
def server(stopped_server):
    return stopped_server


class Zone(datetime.tzinfo):
    def __init__(self, hours):
        self.hours = hours

    def utcoffset(self, _):
        return datetime.timedelta(hours=self.hours)


def test_a_time_zone_without_a_repr_is_told_apart_by_its_offset(manual):
    cache, _ = manual()
    hour = cached(cache, name="hour")(lambda time: time.hour)
    times = [datetime.datetime(2000, 1, 1, hours, tzinfo=Zone(hours)) for hours in (1, 1, 2)]
    assert (list(map(hour, times)), cache.stats["loads"]) == ([1, 1, 2], 2)


def test_classes_of_one_name_are_told_apart_by_their_fields_and_members(manual):
    text = cached(manual()[0], name="text")(lambda argument: repr(argument))
    rows = [collections.namedtuple("Row", field)("x") for field in ("name", "city")]
    sizes = [enum.Enum("Size", names)(1) for names in ("SMALL LARGE", "TINY SMALL LARGE")]
    assert list(map(text, rows + sizes)) == list(map(repr, rows + sizes))


class Product(enum.StrEnum):
    TEA = "tea"


class Size(enum.IntEnum):
    SMALL = 1


@pytest.mark.parametrize("twins", [(Product.TEA, "tea"), ([Size.SMALL], [1])])
@pytest.mark.parametrize("step", [1, -1])
def test_an_enum_shares_the_entry_of_its_equal_value_but_not_the_result(manual, twins, step):
    (first, second), load = twins[::step], counter()
    text = cached(manual()[0], name="text")(lambda argument: (repr(argument), load()))
    assert text(first) == text(first) == (repr(first), 1)
    text.invalidate(second)
    assert (text(first), text(second)) == ((repr(first), 2), (repr(second), 3))


def times(factor):
    return lambda function: functools.wraps(function)(lambda number: factor * function(number))


def same(number):
    return number


@pytest.mark.parametrize("other", [same, times(2)(same), times(3)(same)])
def test_a_second_function_with_the_same_default_name_is_refused(manual, other):
    cache, _ = manual()
    double = times(2)(same)
    assert [cached(cache)(double)(1) for _ in range(2)] == [2, 2]
    with pytest.raises(TypeError, match=r"same is also the name of another .* pass name="):
        cached(cache)(other)


def test_a_module_may_be_reloaded_but_not_use_a_name_twice(manual, tmp_path, monkeypatch):
    path = tmp_path / "reloaded.py"
    path.write_text("")
    monkeypatch.syspath_prepend(tmp_path)
    module = importlib.import_module("reloaded")
    definition = "@decorate\ndef _(): pass\n"
    try:
        module.decorate = cached(manual()[0])
        for source in (definition, "\n" + definition):
            path.write_text(source)
            importlib.reload(module)
        path.write_text(2 * definition)
        with pytest.raises(TypeError, match="pass name="):
            importlib.reload(module)
    finally:
        del sys.modules["reloaded"]


def test_the_second_tier_heeds_variants_and_tags(server):
    with Cache(server.client(), local_size=9, timeout=60) as cache:
        text = cached(cache, name="text")(lambda argument: repr(argument))
        eventually(lambda: text(7) and cache.stats["local_hits"])
        assert text(7.0) == "7.0"
        hits = cache.stats["local_hits"]
        eventually(lambda: cache.get("k", lambda: "old") and cache.stats["local_hits"] > hits)
        assert cache.get_many(["k"], tags=["t"]) == {}
        assert cache.get("k", lambda: "new", tags=["t"]) == "new"


@pytest.mark.parametrize("redis_is_up", [True, False])
@pytest.mark.parametrize("fails", [True, False])
def test_a_load_is_not_shared_with_another_variant(server, redis_is_up, fails):
    cache = Cache(server.client(retry=None), condition=lambda _: False, timeout=60)
    has_begun = threading.Event()

    @cached(cache, name="text")
    def text(argument):
        has_begun.set()
        eventually(lambda: cache.stats["misses"] == 2)
        return broken() if fails and type(argument) is int else repr(argument)

    if not redis_is_up:
        server.kill()
    with cache, ThreadPoolExecutor() as pool:
        pool.submit(text, 7)
        assert has_begun.wait(30)
        assert text(7.0) == "7.0"


def test_an_argument_that_changes_before_the_load_stores_nothing(server):
    async def main():
        client, numbers = server.async_client(), [1]
        async with client, AsyncCache(client, timeout=60) as cache:

            @cached(cache, name="total")
            async def total(numbers):
                return sum(numbers)

            first = asyncio.create_task(total(numbers))
            await asyncio.sleep(0)
            numbers.append(2)
            return await first, await total([1])

    assert asyncio.run(main()) == (3, 1)


@pytest.mark.parametrize("options", [{"stale_while_revalidate": 1000}, {"early": 1e9}])
def test_a_refresh_sees_the_variables_of_its_call(server, new_cache, options):
    cache = new_cache(server, **options)
    for seconds in (0, 99 if "early" in options else 101):
        server.time.advance(seconds=seconds)
        for key in "ab":
            assert cache.get(key, lambda: key) == key  # noqa: B023
    assert (cache.get_many(["a", "b"]), cache.stats["loads"]) == ({"a": "a", "b": "b"}, 4)


def test_only_the_ttl_of_a_call_itself_limits_the_age_of_a_loaded_value(server, manual):
    (cache, _), load = manual(ttl=1), counter()
    cache.get("loaded", load, ttl=100)
    cache.set("set", "set", ttl=100)
    server.time.advance(seconds=4.999)
    assert cache.get("loaded", load) == cache.get("loaded", load, ttl=5) == 1
    server.time.advance(milliseconds=1)
    assert cache.get_many(["loaded", "set"], ttl=5) == {"set": "set"}
    assert cache.get("loaded", load, ttl=5) == 2


@pytest.mark.parametrize("script", [scripts.READ, scripts.TAG], ids=["key", "tag"])
def test_a_late_copy_of_a_command_does_not_undo_an_invalidation(server, manual, script):
    client, copies = server.client(), []
    cache, _ = manual(client)

    def load():
        cache.invalidate("k") if script is scripts.READ else cache.invalidate_tag("t")
        server.time.advance(milliseconds=1)
        client.execute_command(*copies[0])
        return "old"

    after_script(client, script, copies.append)
    cache.get("k", load, tags=["t"])
    assert cache.get("k") is None


def test_a_late_copy_of_a_queued_write_is_ignored(server, manual):
    client, copies, writes = server.client(), [], []
    cache, _ = manual(client)
    after_script(client, write_queue.ENQUEUE, copies.append)
    for value in (1, 2):
        cache.write_behind("k", value)
    client.execute_command(*copies[0])
    cache.drain(lambda key, value, _: writes.append(value))
    assert writes == [1, 2]


def test_the_queue_forgets_idle_senders(server, manual, stored):
    for hours in (0, 0, 24, 0.001):
        server.time.advance(hours=hours)
        manual()[0].write_behind("k", 1)
    assert sum(name.startswith("sender:") for name in stored.hkeys("cache:{#cache:writes}")) == 2


def test_a_direct_write_wins_against_an_older_one_that_is_being_applied(manual):
    (cache, _), rows = manual(), {}

    def save(key, value, _token):
        if value == 1:
            cache.write_through(key, 2, rows.__setitem__)
        rows[key] = value

    cache.write_behind("k", 1)
    cache.drain(save)
    assert (rows["k"], cache.get("k", broken)) == (2, 2)


def test_a_full_server_still_supplies_its_queued_writes(server, new_cache):
    cache, client = new_cache(server, ttl=1), server.client()
    for key in "ab":
        cache.write_behind(key, "new")
    server.time.advance(seconds=2)
    client.config_set("maxmemory", 1)
    assert cache.get("a", lambda: "old") == "new"
    assert cache.get_many(["a", "b"], broken) == {"a": "new", "b": "new"}
    assert cache.stats["bypassed"] == 3


def test_who_waited_for_a_value_that_is_not_cached_gets_the_queued_write(server):
    client, waiting = server.client(), []
    options = {"negative_ttl": 0, "timeout": 60}
    with (
        Cache(client, **options) as first,
        Cache(server.client(), **options) as second,
        ThreadPoolExecutor() as pool,
    ):

        def start_second(_):
            waiting.append(pool.submit(second.get, "k", lambda: "old"))
            eventually(lambda: second.stats["misses"])

        first.write_behind("k", DELETED)
        after_script(client, scripts.READ, start_second)
        assert (first.get("k", broken), waiting[0].result()) == (None, None)


def test_a_writer_that_reads_its_key_gets_the_queued_write(manual):
    (cache, _), seen = manual(), []
    cache.write_behind("k", 1)
    cache.write_through("k", 2, lambda key, _: seen.append(cache.get(key, lambda: 0)))
    assert seen == [1]


def test_stale_values_replace_the_end_of_a_wait_for_many(server, manual):
    (cache, _), (other, _) = manual(stale_if_error=50), manual(stale_if_error=50, wait=0)
    cache.set("k", "stale")
    server.time.advance(seconds=101)
    assert cache.get("k", lambda: [other.get_many(["k"], broken)], stale_on=()) == [{"k": "stale"}]


def test_a_set_value_does_not_outlast_a_queued_write(manual):
    (cache, _), rows = manual(), {}
    cache.write_behind("k", 1)
    cache.set("k", 2)
    cache.drain(lambda key, value, _: rows.update({key: value}))
    assert cache.get("k", lambda: rows["k"]) == 1


@pytest.mark.parametrize(
    "change",
    [
        lambda cache: cache.invalidate("k"),
        lambda cache: cache.invalidate_tag("t"),
        lambda cache: cache.clear(),
        lambda cache: cache.set("k", 1),
        lambda cache: cache.write_through("k", 1, lambda *_: None),
    ],
)
def test_a_change_that_redis_does_not_get_raises(server, new_cache, change):
    cache = new_cache(server)
    server.kill()
    with pytest.raises(UnavailableError):
        change(cache)


@pytest.mark.slow
@pytest.mark.parametrize("deployment", ["pyredis_sentinel", "pyredis_cluster"])
def test_a_short_socket_timeout_neither_repeats_a_write_nor_fails_the_node(
    new_cache, deployment, request
):
    group = request.getfixturevalue(deployment)
    cache = new_cache(group, {"socket_timeout": 1}, timeout=1.5, retry_after=1000)
    cache.write_behind("k", 1)
    with ExitStack() as lags:
        for replica in group.replicas:
            lags.enter_context(replica.lag())
        with pytest.raises(UnavailableError, match="0 of 1 replicas have confirmed"):
            cache.write_behind("k", 2)
    assert (cache.backlog(), cache.get("k", broken)) == (2, 2)


def test_a_client_whose_errors_the_cache_does_not_know_is_refused():
    with pytest.raises(TypeError, match=r"needs a redis\.Redis"):
        Cache(valkey.Valkey())
