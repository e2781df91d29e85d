"""For generated functions and calls, a cached function returns what the plain one would.

``test_model.py`` has one function and generates faults. Here the functions vary: their parameters,
annotations, decorators and callbacks, the spelling of a call, and the calls that a loader makes.
"""

import asyncio
import functools
import random
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from unittest import mock

import pytest

from pyredis.caching import AsyncCache, Cache, cached

VALUES = [1, 2, 3]
DECORATORS = {  # the parameter that each supplies comes before or after the caller's
    "none": ("", "", "function"),
    "passes": ("", "", "wraps(function)(lambda *a, **k: function(*a, **k))"),
    "written in C": ("", "", "lru_cache(0)(function)"),
    "first": ("db, ", "", "wraps(function)(lambda *a, **k: function(*a[:N], 0, *a[N:], **k))"),
    "keyword": ("", ", *, db", "wraps(function)(lambda *a, **k: function(*a, db=0, **k))"),
    "optional": ("", ", db=None", "wraps(function)(lambda *a, **k: function(*a, db=0, **k))"),
}


class Function:
    """A generated function of up to three numbers. It returns them, and their row's version."""

    def __init__(self, rng, cache, decorator, annotation=""):
        self.random, self.versions = rng, Counter()
        self.names = list("abc"[: rng.randint(1, 3)])
        required = rng.randint(0, len(self.names))
        self.defaults = {name: rng.choice(VALUES) for name in self.names[required:]}
        self.is_method = rng.random() < 0.4
        before, after, wrapper = DECORATORS[decorator]
        own, listed = "self, " * self.is_method, ", ".join(self.names)
        parameters = ", ".join(
            name + annotation + (f"={self.defaults[name]}" if name in self.defaults else "")
            for name in self.names
        )
        tags = [f"lambda {own}{listed}: [str([{listed}])]"]
        if decorator in ("none", "passes"):
            tags.append(f"lambda {own}*all: [str(list(all))]")
        has_key = self.is_method or decorator != "none" or rng.random() < 0.3
        stated = parameters.replace(annotation, "")
        key = f"lambda {own}{stated}: [{listed}]" if has_key else None
        source = (
            f"@cached(cache, name='f', key={key}, tags={rng.choice(tags)})\n"
            f"@lambda function: {wrapper}\n"
            f"def f({own}{before}{parameters}{after}): return plain([{listed}])"
        )
        if self.is_method:
            source = "class Owner:\n " + source.replace("\n", "\n ") + "\nf = Owner().f"
        self.scope = {"cached": cached, "cache": cache, "wraps": functools.wraps}
        self.scope |= {
            "lru_cache": functools.lru_cache,
            "plain": self.plain,
            "N": int(self.is_method),
        }
        print(source)
        exec(source, self.scope)
        self.cached = self.scope["f"]

    def plain(self, row):
        return [*row, self.versions[str(row)]]

    def spell(self, function, row):
        """Call a function with these values, each by position, by name or by its default."""
        named = dict(zip(self.names, row, strict=True))
        args = [named.pop(name) for name in self.names[: self.random.randint(0, len(row))]]
        given = [
            (name, value)
            for name, value in named.items()
            if self.defaults.get(name) != value or self.random.random() < 0.3
        ]
        self.random.shuffle(given)
        return function(*args, **dict(given))


@pytest.mark.sample(10)
@pytest.mark.parametrize("decorator", DECORATORS)
@pytest.mark.parametrize("seed", range(12))
def test_every_spelling_of_a_call_gets_its_value_and_is_invalidated(manual, decorator, seed):
    rng = random.Random(f"{decorator}{seed}")
    shared_tags = rng.choice([[], ["all"]])
    cache, _ = manual(tags=shared_tags)
    function = Function(rng, cache, decorator, rng.choice(["", "", ": NotDefinedYet"]))
    rows = [rng.choices(VALUES, k=len(function.names)) for _ in range(3)]
    for _ in range(40):
        row = rng.choice(rows)
        assert function.spell(function.cached, row) == function.plain(row)
        if rng.random() < 0.5:
            function.versions[str(row)] += 1
            if rng.random() < 0.5:
                function.spell(function.cached.invalidate, row)
            else:
                cache.invalidate_tag(rng.choice([str(row), *shared_tags]))
    loads = cache.stats["loads"]
    assert function.cached(*rows[0]) == function.cached(*rows[0])
    assert cache.stats["loads"] <= loads + 1
    if function.is_method and decorator == "none":
        double = mock.create_autospec(function.scope["Owner"], instance=True)
        assert function.spell(double.f, rows[0]) is double.f.return_value


@pytest.mark.parametrize("is_hidden", [False, True])
@pytest.mark.parametrize("option", ["condition", "ttl", "key", "tags"])
def test_a_coroutine_is_never_taken_for_a_value(pyredis_server, option, is_hidden):
    async def callback(_):
        return None

    async def main():
        async with AsyncCache(pyredis_server.async_client(), timeout=60) as cache:
            options = {option: (lambda value: callback(value)) if is_hidden else callback}
            await cached(cache, name="f", **options)(callback)(1)

    with pytest.raises(TypeError, match="coroutine"):
        asyncio.run(main())


@pytest.mark.sample(4)
@pytest.mark.parametrize("uses_pool", [False, True])
@pytest.mark.parametrize("seed", range(10))
def test_nested_loads_without_a_cycle_end(pyredis_server, seed, uses_pool):
    rng = random.Random(seed)
    keys = rng.sample("abcde", 5)
    needs = {key: keys[at + 1 : at + rng.randint(2, 3)] for at, key in enumerate(keys)}
    shares = [[], []]
    for key in keys:
        rng.choice(shares).append(key)
    shares = [each for each in shares if each]
    all_have_leases = threading.Barrier(len(shares))

    def plain(key):
        return key + "".join(map(plain, needs[key]))

    def load(cache, names):
        def read(key):
            if key in "ab":
                return cache.get_many([key], functools.partial(load, cache))[key]
            return cache.get(key, lambda: load(cache, [key])[key])

        with ThreadPoolExecutor() as pool:
            apply = pool.map if uses_pool else map
            return {key: key + "".join(apply(read, needs[key])) for key in names}

    def run(share):
        def first_load(names):
            with suppress(threading.BrokenBarrierError):
                all_have_leases.wait(30)
                all_have_leases.abort()
            return load(cache, names)

        # Without a pool, the cache knows who holds a lease, and must not need its end.
        options = {"lease": 0.05 if uses_pool else 100, "wait": 5, "timeout": 60}
        with Cache(pyredis_server.client(), **options) as cache:
            return cache.get_many(share, first_load)

    with ThreadPoolExecutor() as callers:
        assert list(callers.map(run, shares)) == [{k: plain(k) for k in each} for each in shares]


@pytest.mark.parametrize("kind", ["partial", "object"])
def test_a_wrapper_is_also_found_behind_another_callable(pyredis_client, kind):
    table = {1: "old"}

    def read(_, page=1):
        return table[page]

    wrapper = functools.wraps(read)(lambda *args, **kwargs: read(*args, **kwargs))
    callables = {
        "partial": functools.partial(wrapper, "database"),
        "object": type("Reader", (), {"__call__": wrapper})(),
    }
    with Cache(pyredis_client) as cache:
        with pytest.raises(TypeError, match="hides the parameters of read"):
            cached(cache, name="read")(callables[kind])
        function = cached(cache, name="read", key=lambda page=1: page)(callables[kind])
        assert function(1) == "old"
        table[1] = "new"
        function.invalidate(page=1)
        assert function(1) == "new"
