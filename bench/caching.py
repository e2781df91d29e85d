"""``python -m bench.caching``: the client's CPU time for a hit, beside a GET and other libraries.

Every row reads the same small value from one Redis. The rows take turns in short rounds, and each
figure is that of the row's best round. The ratio is to the first row of its table.
"""

import argparse
import asyncio
import json
import time
from collections.abc import Callable, Iterator
from contextlib import AsyncExitStack, contextmanager
from inspect import isawaitable
from typing import Any, Final

import aiocache
import cashews
import redis.asyncio
from dogpile.cache import make_region
from opentelemetry.instrumentation.redis import RedisInstrumentor
from opentelemetry.sdk.trace import TracerProvider

from bench.report import Line, Table
from bench.servers import REDIS, Server, cores, pinned
from pyredis.caching import AsyncCache, Cache, cached

_VALUE: Final = {"id": 7, "name": "Ada", "tags": ["a", "b"]}
_CALLS: Final = 50  # One round of a row reads about so many keys.

type Rows = dict[str, Callable[[], Any]]


def product(product_id: int) -> dict[str, Any]:
    return _VALUE


async def async_product(product_id: int) -> dict[str, Any]:
    return _VALUE


def _hit(decorator: Callable[..., Any], function: Callable[[int], Any]) -> Callable[[], Any]:
    decorated = decorator(function)
    return lambda: decorated(7)


def _with_threads(url: str, stack: AsyncExitStack) -> Rows:
    client = stack.enter_context(redis.Redis.from_url(url))
    client.set("plain", json.dumps(_VALUE))
    direct, own = stack.enter_context(Cache.from_url(url)), stack.enter_context(Cache(client))
    region = make_region().configure("dogpile.cache.redis", 300, arguments={"url": url})
    return {
        "GET": lambda: client.get("plain"),
        "Cache.from_url": _hit(cached(direct, name="a"), product),
        "Cache.from_url, with a tag": _hit(cached(direct, name="b", tags=["t"]), product),
        "Cache(client)": _hit(cached(own, name="c"), product),
        "Cache(client), with a tag": _hit(cached(own, name="d", tags=["t"]), product),
        "dogpile.cache": _hit(region.cache_on_arguments(), product),
    }


async def _with_asyncio(url: str, port: int, stack: AsyncExitStack) -> Rows:
    client = await stack.enter_async_context(redis.asyncio.Redis.from_url(url))
    direct = await stack.enter_async_context(AsyncCache.from_url(url))
    own = await stack.enter_async_context(AsyncCache(client))
    peer = cashews.Cache()
    peer.setup(url)
    stack.push_async_callback(peer.close)
    by_aiocache = aiocache.cached(ttl=300, cache=aiocache.Cache.REDIS, port=port)
    rows = {
        "GET": lambda: client.get("plain"),
        "AsyncCache.from_url": _hit(cached(direct, name="e"), async_product),
        "AsyncCache.from_url, with a tag": _hit(
            cached(direct, name="f", tags=["t"]), async_product
        ),
        "AsyncCache(client)": _hit(cached(own, name="g"), async_product),
        "cashews": _hit(peer(ttl=300, key="h:{product_id}"), async_product),
        "cashews, with a tag": _hit(peer(ttl=300, key="i:{product_id}", tags=["t"]), async_product),
        "aiocache": _hit(by_aiocache, async_product),
    }
    stack.push_async_callback(by_aiocache.cache.close)
    return rows


@contextmanager
def _traced(url: str) -> Iterator[redis.Redis]:
    with redis.Redis.from_url(url) as client:
        RedisInstrumentor.instrument_client(client, tracer_provider=TracerProvider())
        yield client


def _many(url: str, size: int, stack: AsyncExitStack) -> Rows:
    keys = [f"key{number}" for number in range(size)]
    client = stack.enter_context(redis.Redis.from_url(url))
    traced = stack.enter_context(_traced(url))
    client.mset(dict.fromkeys(keys, json.dumps(_VALUE)))

    def get_many(cache: Cache) -> Callable[[], Any]:
        stack.enter_context(cache)
        return lambda: cache.get_many(keys, lambda missing: dict.fromkeys(missing, _VALUE))

    return {
        "MGET and json.loads": lambda: list(map(json.loads, client.mget(keys))),
        "MGET and json.loads, traced": lambda: list(map(json.loads, traced.mget(keys))),
        "Cache.from_url": get_many(Cache.from_url(url, timeout=10)),
        "Cache(client)": get_many(Cache(client, timeout=10)),
        "Cache(client), traced": get_many(Cache(traced)),
    }


async def _cpu_s(function: Callable[[], Any], calls: int) -> float:
    started_s = time.process_time()
    for _ in range(calls):
        if isawaitable(result := function()):
            await result
    return (time.process_time() - started_s) / calls


async def _table(title: str, rows: Rows, calls: int, rounds: int) -> Table:
    for function in rows.values():  # The first call is a miss, and loads the scripts.
        await _cpu_s(function, 2)
    found = [[await _cpu_s(function, calls) for function in rows.values()] for _ in range(rounds)]
    best_s = [min(times) for times in zip(*found, strict=True)]
    lines = [
        Line(name, {"CPU µs": seconds * 1e6, "ratio": seconds / best_s[0]})
        for name, seconds in zip(rows, best_s, strict=True)
    ]
    return Table(title, lines)


async def _measure(port: int, rounds: int) -> None:
    url = f"redis://127.0.0.1:{port}"
    async with AsyncExitStack() as stack:
        tables = [
            ("A hit, with threads", _with_threads(url, stack), _CALLS, rounds),
            ("A hit, with asyncio", await _with_asyncio(url, port, stack), _CALLS, rounds),
            ("get_many of 10 hits", _many(url, 10, stack), _CALLS // 10, rounds),
            ("get_many of 10,000 hits", _many(url, 10_000, stack), 1, min(rounds, 3)),
        ]
        for arguments in tables:
            print((await _table(*arguments)).render(), flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=40, help="default: 40")
    options = parser.parse_args()
    with pinned(cores()[1]), Server(REDIS, cores()[0]) as server:
        asyncio.run(_measure(server.port, options.rounds))


if __name__ == "__main__":
    main()
