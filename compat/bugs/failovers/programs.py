"""Small programs that keep using a group. Nothing here uses ``pyredis.testing``.

Each is written once, as a coroutine, and works with the blocking and the asyncio client.

A program has no retries, redis-py's default ones, four attempts with exponential backoff, or
retries for a minute.
"""

import asyncio
import contextlib
import importlib
import inspect
import itertools
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from redis.backoff import NoBackoff
from redis.exceptions import RedisClusterException, RedisError

TAG: Final = "{b}"
"""The hash tag of all keys. It belongs to the first of three shards."""

RETRIES_S: Final[dict[str, list[float]]] = {
    "none": [],
    "default": [],
    "backoff": [0.4, 0.8, 1.6],
    "patient": [0.5] * 120,
}
"""The pauses between the attempts at a step. Only with "default" does redis-py itself retry."""

_STEP_PAUSE_S: Final = 0.2
_BLOCK_S: Final = 180
_ERRORS: Final = (RedisError, RedisClusterException)


class Program(NamedTuple):
    """A key of ``ROLES``, a key of ``PLACES`` in ``places.py``, and a key of ``RETRIES_S``."""

    role: str
    place: str
    retries: str

    @property
    def key(self) -> str:
        """The key or the channel that only this program uses."""
        return f"{TAG}{self}"

    def __str__(self) -> str:
        return "/".join(self)


class Target(NamedTuple):
    """A kind of group, "sentinel" or "cluster", and the (host, port) of the nodes to ask first."""

    kind: str
    addresses: list[tuple[str, int]]


@dataclass
class Outcome:
    """What a program has met in one run."""

    errors: set[str] = field(default_factory=set)  # the names of their classes
    has_given_up: bool = False
    acknowledged: set[bytes] = field(default_factory=set)  # the members that it added to its key


class _Role:
    """What a program does again and again."""

    def __init__(self, client: Any, key: str, outcome: Outcome) -> None:
        self.client = client
        self.key = key
        self.outcome = outcome

    async def step(self, number: int) -> None:
        raise NotImplementedError

    async def close(self) -> None:
        """Release what the client does not close."""


class _Writer(_Role):
    _pause_s = _STEP_PAUSE_S

    async def step(self, number: int) -> None:
        await _result(self.client.sadd(self.key, number))
        self.outcome.acknowledged.add(b"%d" % number)
        await asyncio.sleep(self._pause_s if number else 0)


class _SlowPoller(_Writer):
    """Acts so rarely that it would sleep through a shortened outage."""

    _pause_s = 3


class _Consumer(_Role):
    """Stays blocked until it gets the job that is pushed after the change of the primary."""

    _job: Any = None

    async def step(self, number: int) -> None:
        if number == 0:
            await _result(self.client.llen(self.key))
        elif self._job is None:
            self._job = await _result(self.client.blpop(self.key, timeout=_BLOCK_S))
            if self._job is None:
                raise RuntimeError(f"no job has arrived at {self.key}")
        else:
            await asyncio.sleep(_STEP_PAUSE_S)


class _Subscriber(_Role):
    _subscription: Any = None

    async def step(self, number: int) -> None:
        try:
            if self._subscription is None:
                self._subscription = await self._new_subscription()
                await _result(self._subscription.subscribe(self.key))
            await _result(self._subscription.get_message(timeout=_STEP_PAUSE_S))
        except _ERRORS:
            await self.close()
            raise

    async def _new_subscription(self) -> Any:
        if not hasattr(self.client, "get_node_from_key"):
            return self.client.pubsub()
        # A cluster client learns of a new primary only through a command with a key.
        await _result(self.client.get(self.key))
        return self.client.pubsub(self.client.get_node_from_key(self.key))

    async def close(self) -> None:
        subscription, self._subscription = self._subscription, None
        if subscription is not None:
            await _close(subscription)


class _LockHolder(_Role):
    async def step(self, number: int) -> None:
        if number == 0:
            self._lock = self.client.lock(self.key, timeout=600)
            await _result(self._lock.acquire())
        await _result(self._lock.reacquire())
        await asyncio.sleep(_STEP_PAUSE_S)


ROLES: Final = {
    "writer": _Writer,
    "slow-poller": _SlowPoller,
    "consumer": _Consumer,
    "subscriber": _Subscriber,
    "lock-holder": _LockHolder,
}


async def run(
    program: Program, target: Target, on_ready: Callable[[], None], is_over: Callable[[], bool]
) -> Outcome:
    """Take steps until one fails for good, or one has succeeded that began after ``is_over()``.

    ``on_ready`` is called after the first step. Raises what that step raises.
    """
    outcome = Outcome()
    async with contextlib.AsyncExitStack() as cleanup:
        role = ROLES[program.role](_connect(program, target, cleanup), program.key, outcome)
        cleanup.push_async_callback(role.close)
        await role.step(0)
        on_ready()
        for number in itertools.count(1):
            is_last = is_over()
            outcome.has_given_up = not await _try_step(role, number, RETRIES_S[program.retries])
            if is_last or outcome.has_given_up:
                break
    return outcome


async def _try_step(role: _Role, number: int, pauses_s: Sequence[float]) -> bool:
    """Try a step at once, and again after each pause. Return whether it has succeeded."""
    for pause_s in (0, *pauses_s):
        await asyncio.sleep(pause_s)
        try:
            await role.step(number)
        except _ERRORS as error:
            role.outcome.errors.add(type(error).__name__)
        else:
            return True
    return False


def _connect(program: Program, target: Target, cleanup: contextlib.AsyncExitStack) -> Any:
    library = importlib.import_module("redis.asyncio" if program.place == "task" else "redis")
    options = {} if program.retries == "default" else {"retry": library.retry.Retry(NoBackoff(), 0)}
    if program.role == "consumer":
        options["socket_timeout"] = None
    if target.kind == "sentinel":
        manager = library.Sentinel(target.addresses)
        for sentinel in manager.sentinels:
            cleanup.push_async_callback(_close, sentinel)
        client = manager.master_for("mymaster", **options)
    else:
        nodes = [library.cluster.ClusterNode(*address) for address in target.addresses]
        client = library.RedisCluster(startup_nodes=nodes, **options)
    cleanup.push_async_callback(_close, client)
    return client


async def _close(resource: Any) -> None:
    await _result(resource.aclose() if hasattr(resource, "aclose") else resource.close())


async def _result(value: Any) -> Any:
    return await value if inspect.isawaitable(value) else value
