"""Runs each test with ``Cache`` and with ``AsyncCache``, and stops the clocks."""

import asyncio
import threading
from contextlib import ExitStack
from functools import partial

import pytest

from pyredis.caching import AsyncCache, Cache, backend, logic, policy, tier
from tests.caching.doubles import NOW_MS, Clock


@pytest.fixture
def clock(monkeypatch):
    """The monotonic clock of the library, which moves only when the test changes ``now``."""
    clock = Clock()
    for module in (backend, logic, policy, tier):
        monkeypatch.setattr(module, "time", clock)
    return clock


@pytest.fixture
def stopped_server(monkeypatch, request):
    """A server whose time is ``NOW_MS``, and moves only by ``time.advance``."""
    monkeypatch.setattr("time.time", lambda: NOW_MS / 1000)
    return request.getfixturevalue("pyredis_server")


class Blocking:
    """An ``AsyncCache`` that looks like a ``Cache``. Callbacks run in threads, and may use it."""

    def __init__(self, cache, wait):
        self._cache, self._wait = cache, wait

    def __getattr__(self, name):
        member = getattr(self._cache, name)

        def call(*args, **options):
            args = [partial(asyncio.to_thread, each) if callable(each) else each for each in args]
            return self._wait(member(*args, **options))

        return call if callable(member) else member


@pytest.fixture(params=["threads", "asyncio"])
def new_cache(request):
    """A function that makes a cache on a server or group. Errors are not retried by the client."""
    with ExitStack() as stack:
        loop = asyncio.new_event_loop()
        stack.callback(loop.close)
        thread = threading.Thread(target=loop.run_forever)
        thread.start()
        stack.callback(thread.join)
        stack.callback(loop.call_soon_threadsafe, loop.stop)

        def wait(coroutine):
            return asyncio.run_coroutine_threadsafe(coroutine, loop).result()

        def new(server, client=None, **options):
            client = {"retry": None} if client is None else client
            options = {"jitter": 0, "retry_after": 0, "ttl": 100} | options
            if request.param == "threads":
                return stack.enter_context(Cache(server.client(**client), **options))
            connection = server.async_client(**client)
            stack.callback(lambda: wait(connection.aclose()))
            cache = Blocking(AsyncCache(connection, **options), wait)
            stack.callback(cache.close)
            return cache

        yield new
