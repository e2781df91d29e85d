"""The rows of ``pyredis.caching`` and ``pyredis.testing``."""

import asyncio
import importlib
import json
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any, Final

import redis

from bench.features.frame import Cost, Run, cpu_s, row
from bench.servers import REDIS
from pyredis import testing
from pyredis.caching import Cache, cached

_VALUE: Final = {"id": 7, "name": "Ada", "tags": ["a", "b"]}
_SCRIPT: Final = "return redis.call('incrby', KEYS[1], ARGV[1])"
_SUITE: Final = """
import pytest
{fixture}
@pytest.mark.parametrize("number", range({tests}))
def test_it(pyredis_client, number):
    assert pyredis_client.set("key", number) and pyredis_client.get("key")
"""
_FAKE_FIXTURE: Final = """
from {library} import FakeRedis, FakeServer
@pytest.fixture
def pyredis_client():
    return FakeRedis(server=FakeServer())
"""


def _times(count: int, function: Callable[..., object], *arguments: object) -> Callable[[], None]:
    def repeat() -> None:
        for _ in range(count):
            function(*arguments)

    return repeat


# Caching: the client's CPU time, with Redis as the server


@contextmanager
def _cache(run: Run) -> Iterator[tuple[Cache, Any]]:
    with (
        run.server(REDIS) as server,
        redis.Redis(port=server.port) as client,
        Cache(client) as cache,
    ):
        client.set("plain", json.dumps(_VALUE))
        yield cache, client


@row("Cache.get, {} hits", 1000, peer="GET of redis-py")
def cache_hits(run: Run, size: int) -> Cost:
    with _cache(run) as (cache, client):
        return run.calls(
            _times(size, cache.get, "key", _VALUE.copy), _times(size, client.get, "plain")
        )


@row("Cache.get without a loader, {} hits", 1000, peer="GET of redis-py")
def plain_hits(run: Run, size: int) -> Cost:
    with _cache(run) as (cache, client):
        cache.set("key", _VALUE)
        return run.calls(_times(size, cache.get, "key"), _times(size, client.get, "plain"))


@row("@cached, {} hits", 1000, peer="GET and json.loads")
def decorated_hits(run: Run, size: int) -> Cost:
    with _cache(run) as (cache, client):
        function = cached(cache, name="function", ttl=60)(lambda _: _VALUE)
        return run.calls(
            _times(size, function, 7), _times(size, lambda: json.loads(client.get("plain")))
        )


@row("Cache.get, {} misses", 200, peer="GET and SET")
def cache_misses(run: Run, size: int) -> Cost:
    with _cache(run) as (cache, client):

        def plain() -> None:
            key = run.rng.randbytes(8).hex()
            client.get(key)
            client.set(key, json.dumps(_VALUE), ex=60)

        ours = _times(size, lambda: cache.get(run.rng.randbytes(8).hex(), _VALUE.copy))
        return run.calls(ours, _times(size, plain))


@row("Cache.get_many, {} misses", 200, 2000, peer="MGET and a pipeline")
def many_misses(run: Run, size: int) -> Cost:
    def new_keys() -> list[str]:
        return [run.rng.randbytes(8).hex() for _ in range(size)]

    with _cache(run) as (cache, client):

        def plain() -> None:
            keys = new_keys()
            client.mget(keys)
            pipeline = client.pipeline(transaction=False)
            for key in keys:
                pipeline.set(key, json.dumps(_VALUE), ex=60)
            pipeline.execute()

        return run.calls(
            lambda: cache.get_many(new_keys(), lambda keys: dict.fromkeys(keys, _VALUE)), plain
        )


# Testing


def _pytest(run: Run, name: str, fixture: str, tests: int) -> list[object]:
    """Write a suite of small tests, and return the command that runs it."""
    path = Path(run.folder, f"test_{name}.py")
    path.write_text(_SUITE.format(fixture=fixture, tests=tests))
    # Other plugins would add the same time to both, and so hide the difference.
    command = ["env", "PYTEST_DISABLE_PLUGIN_AUTOLOAD=1", sys.executable, "-m", "pytest", path]
    return [*command, *(["-ppyredis.testing.plugin"] if name == "ours" else [])]


def _suites(run: Run, size: int, fixture: str) -> Cost:
    theirs = _FAKE_FIXTURE.format(library="fakeredis")
    return run.programs(_pytest(run, "ours", fixture, size), _pytest(run, "theirs", theirs, size))


@row("pytest, {} tests with pyredis_client", 1, 600, peer="fakeredis")
def tests_with_the_fixture(run: Run, size: int) -> Cost:
    return _suites(run, size, "")


@row("pytest, {} tests with FakeRedis", 600, peer="fakeredis")
def tests_with_fakes(run: Run, size: int) -> Cost:
    return _suites(run, size, _FAKE_FIXTURE.format(library="pyredis.testing"))


def _beside_fakeredis(run: Run, work: Callable[[Any], object]) -> Cost:
    ours, peer = partial(work, testing), partial(work, importlib.import_module("fakeredis"))
    for warm_up in (ours, peer):  # the first use imports
        warm_up()
    return run.calls(ours, peer)


@row("FakeRedis, {} new servers with a SET", 50, peer="fakeredis")
def new_fakes(run: Run, size: int) -> Cost:
    def use(library: Any) -> None:
        library.FakeRedis(server=library.FakeServer()).set("key", 1)

    return _beside_fakeredis(run, lambda library: _times(size, use, library)())


@row("FakeRedis, {} GETs", 1000, peer="fakeredis")
def fake_gets(run: Run, size: int) -> Cost:
    return _beside_fakeredis(run, lambda library: _times(size, library.FakeRedis().get, "key")())


@row("FakeRedis, {} EVALs", 500, peer="fakeredis")
def fake_scripts(run: Run, size: int) -> Cost:
    return _beside_fakeredis(
        run, lambda library: _times(size, library.FakeRedis().eval, _SCRIPT, 1, "key", 1)()
    )


@row("FakeAsyncRedis, {} GETs", 1000, peer="fakeredis")
def async_fake_gets(run: Run, size: int) -> Cost:
    async def read(library: Any) -> None:
        client = library.FakeAsyncRedis()
        for _ in range(size):
            await client.get("key")

    return _beside_fakeredis(run, lambda library: asyncio.run(read(library)))


@row("testing.Server, {} GETs with the client's work", 1000)
def server_gets(run: Run, size: int) -> Cost:
    with testing.Server() as ours, run.server(REDIS) as its, redis.Redis(port=its.port) as client:

        def peer() -> float:
            started_s = its.cpu_s()
            return cpu_s(_times(size, client.get, "key")) + its.cpu_s() - started_s

        return run.best(partial(cpu_s, _times(size, ours.client().get, "key")), peer)
