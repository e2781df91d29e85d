"""Generated applications get from the cache what their own functions would return.

The other models vary faults, spellings and clients. Here an application has decorators, closures
and tenants, closes and reopens its cache, and blocks its event loop. The cache may refuse a
function when it is decorated, but whatever it accepts must be right. Only public names are used.
"""

import asyncio
import contextlib
import functools
import itertools
import random
import time
from collections import Counter
from contextvars import ContextVar

import pytest
import redis.asyncio

from pyredis.caching import AsyncCache, Cache, UnavailableError, cached
from tests.caching.helpers import eventually

STEPS = 20
VALUES = [1, 2, True, False]
tenant = ContextVar("tenant", default="a")


def passing(function):
    return functools.wraps(function)(lambda *args, **kwargs: function(*args, **kwargs))


def with_tenant(function):
    return functools.wraps(function)(lambda row: function(tenant.get(), row))


def lookup(row):
    """Lends its name to closures."""


class Application:
    """A table whose rows have versions, and the caches of one namespace."""

    def __init__(self, url, seed, stack):
        self.url, self.random, self.stack = url, random.Random(seed), stack
        self.namespace = f"seed{seed}"
        self.versions = Counter()
        self.admin = stack.enter_context(redis.Redis.from_url(url))
        self.admin.flushall()

    def cache(self, **options):
        client = self.stack.enter_context(redis.Redis.from_url(self.url))
        options = {"namespace": self.namespace, "timeout": 60, "retry_after": 0} | options
        return self.stack.enter_context(Cache(client, **options))

    def row(self, *arguments):
        return f"{arguments} {self.versions[repr(arguments)]}"

    def change(self, *arguments):
        self.versions[repr(arguments)] += 1

    @contextlib.contextmanager
    def outage(self):
        self.admin.acl_setuser("default", enabled=True, commands=["-eval", "-evalsha"])
        try:
            yield
        finally:
            self.admin.acl_setuser("default", enabled=True, commands=["+eval", "+evalsha"])

    def check_calls(self, defaults, wrapper):
        """Each call has its own result, also through its key, and is loaded once."""
        cache, loads = self.cache(), Counter()
        parameters = ", ".join(f"p{at}={value}" for at, value in enumerate(defaults))
        names = ", ".join(f"p{at}" for at in range(len(defaults)))

        def load(*arguments):
            loads[self.row(*arguments)] += 1
            return self.row(*arguments)

        plain = eval(f"lambda user, {parameters}: load(user, {names})", {"load": load})
        try:
            function = cached(cache, name="f")(wrapper(plain))
        except TypeError:  # The message names these two cures.
            key = eval(f"lambda user, {parameters}: (user, {names})")
            with_key = cached(cache, name="f", key=key)(wrapper(plain))
            function = self.random.choice([with_key, wrapper(cached(cache, name="f")(plain))])
        most = len(defaults) + 1
        calls = [self.random.choices(VALUES, k=self.random.randint(1, most)) for _ in range(8)]
        for _ in range(STEPS):
            call = self.random.choice(calls)
            complete = *call, *defaults[len(call) - 1 :]
            if self.random.random() < 0.2:
                self.change(*complete)
                cache.set(function.key(*call), self.row(*complete))
            assert cache.get(function.key(*call)) in (None, self.row(*complete)), "another's value"
            assert function(*call) == self.row(*complete), "another's value"
        assert set(loads.values()) <= {1}, "calls have evicted each other"

    def wrappers(self):
        self.check_calls([1], self.random.choice([passing, functools.lru_cache(0)]))

    def defaults(self):
        defaults = self.random.choices(VALUES, k=self.random.randint(2, 3))
        self.check_calls(defaults, self.random.choice([passing, passing, lambda plain: plain]))

    def closures(self):
        def reader(table):
            return functools.wraps(lookup)(lambda row: table[row])

        cache, functions = self.cache(), []
        for number in range(self.random.randint(2, 3)):
            table = self.random.choice([list, lambda rows: dict(enumerate(rows))])(
                [number, -number]
            )
            try:
                functions.append((table, cached(cache)(reader(table))))
            except TypeError:
                functions.append((table, cached(cache, name=f"table{number}")(reader(table))))
        for _ in range(STEPS):
            (table, function), row = self.random.choice(functions), self.random.randrange(2)
            assert function(row) == table[row], "the value of another closure"

    def tenants(self):
        names = self.random.sample(["a", "a:f(1)", "a%3Af(1)", "{a}", "é", "*", 7], 3)
        cache = self.cache(scope=tenant.get, local_size=self.random.choice([0, 9]))
        plain = with_tenant(self.row)
        function = cached(cache, name="f", tags=self.random.choice([[], ["all"]]))(plain)
        for _ in range(STEPS):
            row, token = self.random.randrange(2), tenant.set(self.random.choice(names))
            if self.random.random() < 0.3:
                self.change(tenant.get(), row)
                self.random.choice([function.clear, functools.partial(function.invalidate, row)])()
            found, expected = function(row), plain(row)
            tenant.reset(token)
            assert found == expected, "the value of another tenant"

    def check_changes(self, cache, between):
        """A change in an outage is seen at once by its process, and later by the others."""
        function, other = (
            cached(one, name="f", tags=["all"])(lambda row: self.row(row))
            for one in (cache, self.cache())
        )
        for _ in range(3):
            row = self.random.randrange(3)
            assert function(row) == other(row) == self.row(row)
            between()
            self.change(row)
            changes = [function.clear, cache.clear, functools.partial(function.invalidate, row)]
            with self.outage(), pytest.raises(UnavailableError):
                self.random.choice([*changes, lambda: cache.invalidate_tag("all")])()
            if self.random.random() < 0.5:
                assert function(row) == self.row(row), "a failed change was forgotten"
            eventually(lambda: time.sleep(0.01) or other(row) == self.row(row))  # noqa: B023

    def failed_changes(self):
        self.check_changes(self.cache(), lambda: None)

    def reopening(self):
        cache, numbers = self.cache(local_size=9), itertools.count()
        for _ in range(self.random.randint(2, 3)):
            with cache:
                key, hits = f"k{next(numbers)}", cache.stats["local_hits"]
                eventually(lambda: cache.get(key, lambda: 1) and cache.stats["local_hits"] > hits)  # noqa: B023
        self.check_changes(cache, lambda: self.random.random() < 0.5 and cache.close())

    def blocked_loop(self):
        async def warm():
            hits = cache.stats["local_hits"]
            async with asyncio.timeout(30):
                while cache.stats["local_hits"] < hits + 1:
                    await cache.get("k", self.row)

        async def change_and_read(is_inside):
            if is_inside:
                change()
            return await cache.get("k", self.row)

        def change():
            self.change()
            other.invalidate("k")
            time.sleep(self.random.uniform(0.3, 0.35))  # The loop is blocked, or is not running.

        other, client = self.cache(), redis.asyncio.Redis.from_url(self.url)
        cache = AsyncCache(client, namespace=self.namespace, local_size=9, timeout=60)
        with asyncio.Runner() as runner:
            try:
                runner.run(warm())
                if not (is_inside := self.random.random() < 0.5):
                    change()
                assert runner.run(change_and_read(is_inside)) == self.row(), "invalidated long ago"
            finally:
                runner.run(cache.close())
                runner.run(client.aclose())


KINDS = "wrappers defaults closures tenants failed_changes reopening blocked_loop".split()


@pytest.mark.sample(len(KINDS))
@pytest.mark.parametrize(("kind", "seed"), list(itertools.product(KINDS, range(6))))
def test_an_application_gets_its_own_current_values(pyredis_server, kind, seed):
    with contextlib.ExitStack() as stack:
        getattr(Application(pyredis_server.url, seed, stack), kind)()
