"""Runs each test with ``Cache`` and with ``AsyncCache``, and stops the clocks."""

import asyncio
import random
import threading
from contextlib import ExitStack
from functools import partial

import pytest

from pyredis.caching import AsyncCache, Cache, link, runtime
from tests.caching.doubles import NOW_MS, Clock, ManualRuntime


@pytest.fixture(autouse=True)
def end_background_jobs(monkeypatch):
    """Keep a cache that a test has not closed from sending commands during later tests."""
    schedulers, create = [], runtime.Scheduler.__init__

    def register(scheduler, *arguments):
        create(scheduler, *arguments)
        schedulers.append(scheduler)

    monkeypatch.setattr(runtime.Scheduler, "__init__", register)
    yield
    for scheduler in schedulers:
        scheduler.later = lambda _seconds, _job: None  # A running job may schedule its retry.
        scheduler.clear()


@pytest.fixture
def clock(monkeypatch):
    """The monotonic clock of the library, which moves only when the test changes ``now``."""
    clock = Clock()
    monkeypatch.setattr("pyredis.caching.clock.now", clock.monotonic)
    monkeypatch.setattr(link, "time", clock)
    return clock


@pytest.fixture
def stopped_server(monkeypatch, request):
    """A server whose time is ``NOW_MS``, and moves only by ``time.advance``."""
    monkeypatch.setattr("time.time", lambda: NOW_MS / 1000)
    return request.getfixturevalue("pyredis_server")


@pytest.fixture
def stored(stopped_server):
    return stopped_server.client(decode_responses=True)


@pytest.fixture
def manual(stopped_server, clock, monkeypatch, caplog):
    """A function that returns a new cache on ``stopped_server``, and its ``ManualRuntime``."""
    monkeypatch.setattr(Cache, "_new_runtime", lambda: ManualRuntime(clock))
    monkeypatch.setattr(random, "uniform", lambda low, high: (low + high) / 2)
    thread = threading.get_ident()  # a thread of an earlier test may still log its timeout
    monkeypatch.setattr(caplog.handler, "filters", [lambda record: record.thread == thread])

    def new(client=None, **options):
        client = client or stopped_server.client(retry=None)
        cache = Cache(client, **{"jitter": 0, "ttl": 100, "lease": 10} | options)
        return cache, cache._runtime

    return new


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
            options = {
                "jitter": 0,
                "retry_after": 0,
                "timeout": 60,
                "ttl": 100,
                "lease": 10,
            } | options
            if request.param == "threads":
                return stack.enter_context(Cache(server.client(**client), **options))
            connection = server.async_client(**client)
            stack.callback(lambda: wait(connection.aclose()))
            cache = Blocking(AsyncCache(connection, **options), wait)
            stack.callback(cache.close)
            return cache

        yield new
