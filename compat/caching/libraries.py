"""The same cases on three caching libraries. Prints the rows of a table as JSON.

``python -m compat.caching --libraries`` runs this with a server's port and process ID. Each library
has its default options, except that its lock across processes is switched on.
"""

import asyncio
import itertools
import json
import logging
import os
import signal
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import date
from decimal import Decimal
from fractions import Fraction

import cashews
import dogpile.cache
import redis
import redis.asyncio

from pyredis.caching import AsyncCache, Cache
from pyredis.local.ports import free_port

HOST, PORT, PID = "127.0.0.1", int(sys.argv[1]), int(sys.argv[2])
TTL_S, HITS = 300, 3000
KEYS = map("key{}".format, itertools.count())


class Blocking:
    """A library for threads. Like the others, it is called from one event loop here."""

    async def get(self, key, loader):
        return await asyncio.to_thread(self.get_now, key, loader)

    async def invalidate(self, key):
        await asyncio.to_thread(self.invalidate_now, key)

    async def repeat(self, key, times):
        for _ in range(times):
            self.get_now(key, list)


class Asynchronous:
    async def repeat(self, key, times):
        for _ in range(times):
            await self.get(key, list)


class Threads(Blocking):
    name = "pyredis, threads"

    def __init__(self, port=PORT):
        cache = Cache(redis.Redis(HOST, port), ttl=TTL_S)
        self.get_now, self.invalidate_now = cache.get, cache.invalidate


class Tasks(Asynchronous):
    name = "pyredis, asyncio"

    def __init__(self, port=PORT):
        self._cache = AsyncCache(redis.asyncio.Redis(host=HOST, port=port), ttl=TTL_S)
        self.invalidate = self._cache.invalidate

    def get(self, key, loader):
        return self._cache.get(key, lambda: asyncio.to_thread(loader))


class Cashews(Asynchronous):
    name = "cashews"

    def __init__(self, port=PORT):
        cache = cashews.Cache()
        cache.setup(f"redis://{HOST}:{port}")

        @cache(ttl=TTL_S, key="{key}", lock=True)
        async def get(key, loader):
            return await asyncio.to_thread(loader)

        self.get, self.invalidate = get, cache.delete


class Dogpile(Blocking):
    name = "dogpile.cache"

    def __init__(self, port=PORT):
        lock = {"distributed_lock": True, "thread_local_lock": False}
        region = dogpile.cache.make_region().configure(
            "dogpile.cache.redis", TTL_S, {"host": HOST, "port": port, **lock}
        )
        self.get_now, self.invalidate_now = region.get_or_create, region.delete


class Loader:
    """Counts its calls, takes some time, and returns a value or raises it."""

    def __init__(self, seconds=0.0, value=1):
        self.calls, self._seconds, self._value = [], seconds, value

    def __call__(self):
        self.calls.append(None)
        time.sleep(self._seconds)
        if isinstance(self._value, Exception):
            raise self._value
        return self._value


async def at_once(calls):
    """Return how many of these calls raise an exception."""
    results = await asyncio.gather(*calls, return_exceptions=True)
    return sum(isinstance(each, Exception) for each in results)


async def cold(library):
    """a cold key, 20 callers in 4 caches: loads"""
    key, loader = next(KEYS), Loader(0.5)
    await at_once(cache.get(key, loader) for cache in [library() for _ in range(4)] * 5)
    return len(loader.calls)


async def failing(library):
    """a loader that raises, 20 callers: loads"""
    cache, key, loader = library(), next(KEYS), Loader(0.5, OSError())
    await at_once(cache.get(key, loader) for _ in range(20))
    return len(loader.calls)


async def warm(library):
    """500 warm keys at once: loads and errors"""
    cache, keys, loader = library(), list(itertools.islice(KEYS, 500)), Loader()
    for key in keys:
        await cache.get(key, Loader())
    return await at_once(cache.get(key, loader) for key in keys) + len(loader.calls)


async def race(library):
    """an invalidation during a load: the next read"""
    reader, writer, key = library(), library(), next(KEYS)
    has_read, may_return = threading.Event(), threading.Event()
    load = asyncio.ensure_future(reader.get(key, lambda: has_read.set() or may_return.wait(30)))
    await asyncio.to_thread(has_read.wait, 30)
    await writer.invalidate(key)
    may_return.set()
    await load
    return "stale" if await reader.get(key, lambda: "new") is True else "new"


async def answered(cache, seconds=5):
    """Return how many of 20 reads in a row return a value within this time."""
    count = 0
    try:
        async with asyncio.timeout(seconds):
            for _ in range(20):
                count += not await at_once([cache.get(next(KEYS), Loader())])
    except TimeoutError:
        pass
    return count


async def frozen(library):
    """a frozen server: of 20 reads, answered in 5 s"""
    cache = library()
    await cache.get(next(KEYS), Loader())
    os.kill(PID, signal.SIGSTOP)
    try:
        return await answered(cache)
    finally:
        os.kill(PID, signal.SIGCONT)


async def dead(library):
    """no server: of 20 reads, answered in 5 s"""
    return await answered(library(free_port()))


async def returned(library, value):
    key = next(KEYS)
    if await at_once([library().get(key, lambda: value)]):
        return "refused"
    return "same" if repr(await library().get(key, Loader())) == repr(value) else "changed"


async def row(library):
    """a dict with a number as key, a date, a decimal"""
    return await returned(library, {7: (date(2020, 2, 2), Decimal("1.10"))})


async def instance(library):
    """an object of another class (by pickle)"""
    return await returned(library, Fraction(1, 3))


async def cost(library, clock):
    cache, key = library(), next(KEYS)
    await cache.repeat(key, 100)
    before = clock()
    await cache.repeat(key, HITS)
    return round((clock() - before) / HITS * 1e6)


async def client_cost(library):
    """a hit: CPU time of the application, µs"""
    return await cost(library, time.process_time)


async def server_cost(library):
    """a hit: CPU time of the server, µs"""
    info = redis.Redis(HOST, PORT).info
    return await cost(library, lambda: sum(map(info("cpu").get, ("used_cpu_sys", "used_cpu_user"))))


async def main():
    logging.disable()  # of the errors that the cases cause
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(500))
    libraries = Threads, Tasks, Cashews, Dogpile
    rows = [["case", *(each.name for each in libraries)]]
    for case in (client_cost, server_cost, row, instance, cold, failing, warm, race, frozen, dead):
        rows.append([case.__doc__, *[str(await case(each)) for each in libraries]])
    print(json.dumps(rows), flush=True)
    os._exit(0)  # some threads still wait for the server that is not there


asyncio.run(main())
