"""The interface between a program and its *site*, the server or group on which it runs."""

import asyncio
import contextlib
import importlib
import inspect
from collections.abc import Callable, Iterator
from typing import Any, Final, NamedTuple
from urllib.parse import urlsplit

from redis.backoff import ConstantBackoff

SINGLE: Final = ("server", "shared", "fake", "sentinel", "cluster")
"""The fixtures for a program that needs only one server. Its keys must have the tag ``{t}``."""
NO_CLUSTER: Final = SINGLE[:-1]
"""For a program that uses what a cluster or its client lacks, such as SELECT or one connection."""
NO_FAKE: Final = tuple(each for each in SINGLE if each != "fake")
"""``FakeServer`` cannot restart or hang, and hides races of threads and the order of keys."""
NEITHER: Final = NO_FAKE[:-1]


class Site:
    """A server or a group at ``url``, and the faults that a program's test injects.

    In this class all faults do nothing, which leaves a test of the normal case: that is what the
    search gets. The scheme of ``url`` is ``redis``, ``fake``, ``sentinel`` or ``cluster``.
    """

    def __init__(self, url: str) -> None:
        self.url = url
        self._clients: list[Any] = []

    def lose_reply(self, command: str) -> None:
        """Execute the next such command, and close its connection instead of replying."""

    def drop_before(self, command: str) -> None:
        """Close the connection of the next such command instead of executing it."""

    def restart(self) -> None:
        """Restart the server with its data."""

    def hang(self) -> contextlib.AbstractContextManager[object]:
        """Suspend the server for the duration of a ``with`` block."""
        return contextlib.nullcontext()

    def stall(self, seconds: float) -> None:
        """Let time pass, as during a pause of the program."""

    def stop_replication(self) -> None:
        """Keep further writes from the replicas, until a failover or the end of the test."""

    def fail_over(self) -> None:
        """Kill the primary, and wait until it has been replaced."""

    def move_slot(self, key: str) -> None:
        """Move the slot of a key to another primary."""

    def connect(self, url: str = "", **options: Any) -> Any:
        """Return a redis-py client for a URL, by default the site's. It retries three times."""
        self._clients.append(client := _connect("redis", url or self.url, options))
        return client

    def connect_async(self, **options: Any) -> Any:
        """Return the asyncio counterpart of ``connect``."""
        self._clients.append(client := _connect("redis.asyncio", self.url, options))
        return client

    def sentinel(self) -> Any:
        """Return a ``redis.Sentinel`` for the site's Sentinels."""
        self._clients.append(sentinel := _sentinel("redis", self.url, {}))
        return sentinel

    @contextlib.contextmanager
    def closing_clients(self) -> Iterator[None]:
        """Close the blocking clients that are made in a ``with`` block."""
        try:
            yield
        finally:
            while self._clients:
                _close(self._clients.pop())

    async def close_async_clients(self) -> None:
        """Close the asyncio clients, in their own event loop."""
        for client in [each for each in self._clients if hasattr(each, "aclose")]:
            self._clients.remove(client)
            for each in (client, *_sentinels_of(client)):
                await each.aclose()


def _sentinels_of(client: Any) -> list[Any]:
    manager = getattr(getattr(client, "connection_pool", None), "sentinel_manager", None)
    return [] if manager is None else list(manager.sentinels)


def _close(client: Any) -> None:
    for each in (client, *_sentinels_of(client)):
        each.close()


def _sentinel(package: str, url: str, options: dict[str, Any]) -> Any:
    addresses = [each.split(":") for each in urlsplit(url).netloc.split(",")]
    sentinel = importlib.import_module(package).Sentinel
    return sentinel([(host, int(port)) for host, port in addresses], sentinel_kwargs={}, **options)


def _connect(package: str, url: str, options: dict[str, Any]) -> Any:
    library = importlib.import_module(package)
    retry = importlib.import_module(f"{package}.retry").Retry(ConstantBackoff(0.005), 3)
    options = {"retry": retry, "decode_responses": True, **options}
    scheme, _, rest = url.partition("://")
    if scheme == "sentinel":
        is_replica = options.pop("replica", False)
        sentinel = _sentinel(package, url, options)
        return (sentinel.slave_for if is_replica else sentinel.master_for)("mymaster")
    if scheme == "fake":
        fakes = importlib.import_module("pyredis.testing")
        kind = fakes.FakeRedis if package == "redis" else fakes.FakeAsyncRedis
    else:
        kind = library.RedisCluster if scheme == "cluster" else library.Redis
    return kind.from_url(f"redis://{rest}", **options)


class Program(NamedTuple):
    """A program and its test in one function. ``fixed`` selects the corrected version."""

    function: Callable[[Site, bool], Any]
    fixtures: tuple[str, ...]
    is_race: bool  # the bug does not show in every run

    @property
    def name(self) -> str:
        """The name of the function."""
        return self.function.__name__

    @property
    def home(self) -> str:
        """The simplest fixture that it runs on, and so the kind of its reference."""
        return self.fixtures[0]

    def run(self, site: Site, fixed: bool) -> None:
        """Run the test. Raises what that raises."""

        async def run_async() -> None:
            try:
                await self.function(site, fixed)
            finally:
                await site.close_async_clients()

        with site.closing_clients():
            if inspect.iscoroutinefunction(self.function):
                asyncio.run(run_async())
            else:
                self.function(site, fixed)


def program[F: Callable[..., Any]](
    into: list[Program], fixtures: tuple[str, ...] = SINGLE, is_race: bool = False
) -> Callable[[F], F]:
    """Return a decorator that adds a function to a list of programs."""

    def add(function: F) -> F:
        into.append(Program(function, fixtures, is_race))
        return function

    return add
