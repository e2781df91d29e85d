"""The options of a cache: defaults, limits, lifetimes, and the keys of ``cached``."""

import asyncio
import dataclasses
import datetime
import decimal
import enum
import hashlib
import inspect
import json
import random
import re
import uuid
from types import SimpleNamespace

import pytest
import redis

from pyredis.caching import AsyncCache, Cache, Policy, cached
from pyredis.caching.policy import Options, TokenBucket
from tests.support import ROOT

CLIENT = redis.Redis()  # it never connects


def test_manual_states_the_defaults():
    documented = {}
    manual = (ROOT / "docs/reference/caching.md").read_text()
    for names, values in re.findall(r"(?m)^\| (`.*?`) \| (.*?) \|", manual):
        numbers = json.loads(f"[{values.replace('none', 'null')}]")
        documented |= zip(re.findall(r"\w+", names), numbers, strict=True)
    options = inspect.signature(Cache).parameters
    own = ("max_misses", "local_size", "local_ttl", "timeout", "retry_after")
    defaults = dataclasses.asdict(Policy()) | {name: options[name].default for name in own}
    assert (defaults.pop("stale_on"), defaults.pop("tags")) == (Exception, ())
    assert defaults == documented


def test_limits_of_each_number():
    from_zero = "negative_ttl early stale_while_revalidate stale_if_error wait"
    from_zero += " local_size local_ttl retry_after"
    limits = dict.fromkeys(["ttl", "lease", "max_misses", "timeout"], (0.001, 1e9))
    limits |= dict.fromkeys(from_zero.split(), (0, 1e9)) | {"jitter": (0, 1)}
    for name, (low, high) in limits.items():
        Cache(CLIENT, **{name: low})
        Cache(CLIENT, **{name: high})
        for wrong in (low - 0.0001, high + 0.0001, "1", float("nan")):
            with pytest.raises(ValueError) as raised:
                Cache(CLIENT, **{name: wrong})
            bounds = f"from {low:g} to {high:g}"
            assert str(raised.value) == f"{name} must be a number {bounds}, not {wrong!r}."


async def coroutine_function():
    pass


@pytest.mark.parametrize(
    ("call", "message"),
    [
        (lambda: Cache("redis://"), "Cache needs a client. For a URL, call Cache.from_url."),
        (lambda: Cache.from_url("localhost"), "Redis URL must specify"),
        (lambda: Cache.from_url(None), "A URL must be a str, not NoneType."),
        (lambda: Cache().bind(None), "Cache needs a redis.Redis or"),
        (lambda: Cache(scope="shop"), "scope must be a function"),
        (lambda: Cache(CLIENT, scope=lambda: None).get("k"), "scope must return the tenant"),
        (lambda: Cache(CLIENT, scope=str).get("k"), "scope must return the tenant"),
        (lambda: Cache(CLIENT, tags=[7]), "tags must be a list of strings, but one of them is 7."),
        (lambda: Cache(redis.asyncio.Redis()), "Cache needs a redis.Redis or"),
        (lambda: AsyncCache(CLIENT), "AsyncCache needs a redis.asyncio.Redis or"),
        (lambda: Cache(CLIENT, namespace="{a}"), "A namespace consists of"),
        (lambda: Cache(CLIENT, namespace=1), "A namespace consists of"),
        (lambda: Cache(CLIENT, serializer=SimpleNamespace(dumps=str)), "A serializer must have"),
        (lambda: Cache(CLIENT, serializer=SimpleNamespace(loads=str)), "A serializer must have"),
        (lambda: Cache(CLIENT).get(b"k", int), "A key must be a str, not bytes."),
        (lambda: Cache(CLIENT).get("k", 1), "A loader must be callable, not int."),
        (lambda: Cache(CLIENT).write_through("k", 1, None), "A writer must be callable, not None"),
        (lambda: Cache(CLIENT).drain(print, limit=0), "limit must be a number from 1 to"),
        (lambda: Cache(CLIENT).get("{#k", int), "Keys that begin with {# are the cache's own."),
        (lambda: Cache(CLIENT).get_many("key"), "get_many needs a list of keys"),
        (lambda: Cache(CLIENT, tags="tag"), "tags must be a list of strings, not str."),
        (lambda: Cache(CLIENT, condition=True), "condition must be a function"),
        (lambda: cached(print), "cached needs a cache"),
        (lambda: cached(Cache(CLIENT), ttl=0), "ttl must be"),
        (lambda: cached(Cache(CLIENT))(coroutine_function), "Use an AsyncCache for"),
        (lambda: cached(AsyncCache(redis.asyncio.Redis()))(json.dumps), "Use an AsyncCache for"),
        (lambda: cached(Cache(CLIENT))(Policy().head_start), "Policy.head_start has no unique"),
    ],
)
def test_wrong_use(call, message):
    with pytest.raises((TypeError, ValueError), match=f"^{re.escape(message)}"):
        call()


def test_lifetimes(monkeypatch):
    monkeypatch.setattr(random, "random", lambda: 0.5)
    for options, value, lifetimes in [
        ({}, 0, (8000, 8000)),
        ({"ttl": 0.0011}, 0, (2, 2)),
        ({"ttl": datetime.timedelta(minutes=1)}, 0, (60000, 60000)),
        ({"ttl": lambda value: datetime.timedelta(seconds=value)}, 3, (3000, 3000)),
        ({"condition": bool, "stale_if_error": 3}, 0, (0, 0)),
        ({"condition": bool}, 1, (8000, 8000)),
        ({"jitter": 0.5}, 0, (6000, 6000)),
        ({"negative_ttl": 2}, None, (2000, 2000)),
        ({"negative_ttl": 9}, None, (8000, 8000)),
        ({"negative_ttl": 0, "stale_if_error": 3}, None, (0, 0)),
        ({"stale_while_revalidate": 2, "stale_if_error": 3}, 0, (8000, 11000)),
        ({"stale_while_revalidate": 4, "stale_if_error": 3}, 0, (8000, 12000)),
    ]:
        assert Policy(**{"ttl": 8, "jitter": 0} | options).lifetimes_ms(value) == lifetimes


def test_head_start_is_exponential_with_the_mean_of_early(monkeypatch):
    monkeypatch.setattr(random, "expovariate", lambda rate: 1 / rate)
    assert [Policy(early=early).head_start() for early in (0, 3)] == [0, 3]


def test_token_bucket_admits_its_rate_and_bursts_of_one_second(clock):
    def admitted(bucket, after):
        clock.now += after
        return sum(bucket.take() for _ in range(10))

    fast = TokenBucket(4)
    assert [admitted(fast, after) for after in (0, 0.125, 0.125, 0.5, 100)] == [4, 0, 1, 2, 4]
    slow = TokenBucket(0.5)
    assert [admitted(slow, after) for after in (0, 1, 1, 100)] == [1, 0, 1, 1]


class Size(enum.Enum):
    LARGE = (1, "l")


class Zone(datetime.tzinfo):
    """Its ``repr`` is an address, which differs between processes."""


class Name(str):
    pass


def echo(argument):
    return argument


def test_key_is_the_same_text_in_every_process():
    key = cached(Cache(CLIENT))(echo).key
    for argument, text in [
        (decimal.Decimal("1.10"), "Decimal('1.1')"),
        (uuid.UUID(int=0), "UUID('00000000-0000-0000-0000-000000000000')"),
        (datetime.date(2000, 1, 2), "datetime.date(2000, 1, 2)"),
        (Size.LARGE, f"{__name__}.Size(tuple(1,'l'))"),
        ([None, b"b"], "list(None,b'b')"),
        (frozenset((8, 1)), "set(1,8)"),
        ({"b": 0.1, "a": {True}}, "dict('a'=set(True),'b'=0.1)"),
        ("x" * 198, repr("x" * 198)),
        ("x" * 199, "#" + hashlib.sha256(repr("x" * 199).encode()).hexdigest()),
    ]:
        assert key(argument) == f"{__name__}.echo({text})"
    for argument in (Name("a"), datetime.time(tzinfo=Zone()), [Zone()]):
        with pytest.raises(TypeError, match="cannot be part of a cache key"):
            key(argument)


def test_decorated_coroutine_function(stopped_server):
    cache, stored = AsyncCache(stopped_server.async_client()), stopped_server.client()

    @cached(cache, name="stock", key=lambda shop, product: product, ttl=7, jitter=0)
    async def stock(shop, product):
        return shop

    async def main():
        assert (await stock(1, "tea"), await stock(2, product="tea")) == (1, 1)
        assert stored.pttl("cache:stock('tea')") == 7000
        assert await stock.invalidate(3, "tea")
        assert await stock(4, "tea") == 4

    assert (stock.__name__, inspect.iscoroutinefunction(stock)) == ("stock", True)
    asyncio.run(main())


def test_the_typed_keywords_are_the_fields_of_a_policy():
    assert Options.__annotations__.keys() == Policy.__annotations__.keys()
