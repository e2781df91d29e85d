"""The caching patterns, as generators that run under threads or asyncio (see ``steps.py``)."""

import dataclasses
import json
import os
import random
import re
import threading
import time
import uuid
import weakref
from collections import Counter, OrderedDict
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from functools import partial
from typing import Any, Generic, TypeVar

from pyredis.caching import scripts
from pyredis.caching.backend import Backend, log
from pyredis.caching.errors import OverloadError, SerializationError, UnavailableError
from pyredis.caching.policy import Policy, TokenBucket, check_number, milliseconds
from pyredis.caching.steps import FAILURES, INTERRUPTIONS, Driver, Steps
from pyredis.caching.tier import LocalTier

D = TypeVar("D", bound=Driver)
Loader = Callable[[], Any]
Writer = Callable[[str, Any], Any]

_WRITTEN = -1  # the cost of a value that no loader produced
_MAX_POLL = 0.1  # seconds
_MAX_OUTDATED = 100_000  # keys; limits the memory that a long outage takes


@dataclasses.dataclass(slots=True)
class _Request:
    """One call of ``get``."""

    key: bytes
    loader: Loader
    policy: Policy
    started: float
    token: str = dataclasses.field(default_factory=lambda: uuid.uuid4().hex)
    fallback: bytes | None = None  # the value for stale-if-error


class Logic(Generic[D]):
    """The state and the logic that ``Cache`` and ``AsyncCache`` share."""

    _new_driver: Callable[[], D]
    _is_async: bool

    def __init__(
        self,
        client: Any,
        *,
        namespace: str = "cache",
        serializer: Any = json,
        max_misses: float | None = None,
        local_size: int = 0,
        local_ttl: float = 10,
        retry_after: float = 1,
        **policy: float,
    ) -> None:
        """Create a cache on a redis-py client, which remains the caller's to close.

        ``namespace`` is the prefix of all keys. ``serializer`` has ``dumps`` and ``loads``.
        ``max_misses`` limits this object's loader calls per second. The second tier holds up to
        ``local_size`` values for ``local_ttl`` seconds. A failed node, or a failed loader whose
        stale value can be served, is retried after ``retry_after`` seconds. The other options are
        the fields of ``Policy``.
        """
        if not hasattr(client, "execute_command") or (
            hasattr(client, "__aenter__") != self._is_async
        ):
            package = "redis.asyncio" if self._is_async else "redis"
            raise TypeError(
                f"{type(self).__name__} needs a {package}.Redis or a {package}.RedisCluster."
            )
        if not isinstance(namespace, str) or not re.fullmatch(r"[\w.-]+", namespace):
            raise ValueError("A namespace consists of letters, digits, '.', '-' and '_'.")
        if not (hasattr(serializer, "dumps") and hasattr(serializer, "loads")):
            raise TypeError("A serializer must have the functions dumps and loads.")
        if max_misses is not None:
            check_number("max_misses", max_misses, 0.001)
        check_number("local_size", local_size, 0)
        check_number("local_ttl", local_ttl, 0)
        check_number("retry_after", retry_after, 0)
        self.policy = Policy(**policy)
        self._backend = Backend(client, retry_after)
        self._serializer = serializer
        self._prefix = f"{namespace}:".encode()
        # The hash tag puts the stream and its lock in one cluster slot.
        self._queue = [f"{{{namespace}}}:{name}".encode() for name in ("writes", "worker")]
        self._max_misses, self._local_limits = max_misses, (local_size, local_ttl)
        self._closed = False
        self._start()
        _instances.add(self)

    def _start(self) -> None:
        """Create the state that belongs to one process. A forked child starts afresh."""
        self._driver = type(self)._new_driver()
        self._lock = threading.Lock()
        self._counts: Counter[str] = Counter()
        self._misses = TokenBucket(self._max_misses) if self._max_misses else None
        self._tier = LocalTier(self._backend, self._driver, self._prefix, *self._local_limits)
        self._flights: dict[bytes, Future[bytes | None]] = {}  # loads while Redis is unavailable
        self._outdated: OrderedDict[bytes, object] = OrderedDict()  # keys still to be deleted
        self._overflowed = False
        self._replaying = False

    @property
    def stats(self) -> Counter[str]:
        """This process's counts of local_hits, hits, stale_hits, loads, rejected and bypassed."""
        with self._lock:
            return self._counts.copy()

    # Reading

    def _get(self, key: str, loader: Loader, options: dict[str, float]) -> Steps[Any]:
        if not callable(loader):
            raise TypeError(f"A loader must be callable, not {type(loader).__name__}.")
        request = _Request(self._key(key), loader, self._policy(options), time.monotonic())
        data = yield from self._fetch(request)
        try:
            return self._decode(data)
        except SerializationError:  # for example, stored by another version of the program
            yield from self._change(request.key, scripts.DELETE)
            request = _Request(request.key, loader, request.policy, time.monotonic())
            return self._decode((yield from self._fetch(request)))

    def _fetch(self, request: _Request) -> Steps[bytes]:
        if (data := self._tier.get(request.key)) is not None:
            self._count("local_hits")
            return data
        try:
            while True:
                try:
                    verdict, data, generation = yield from self._read(request)
                except UnavailableError:
                    self._count("bypassed")
                    break
                if verdict == b"load":
                    return (yield from self._load_and_store(request, generation))
                if verdict == b"refresh":
                    self._driver.spawn(self._refresh(request, generation))
                if verdict != b"wait":
                    return data
                yield from self._pause(request)
            return (yield from self._load_without_redis(request))
        except INTERRUPTIONS:
            yield from self._release(request, 0)  # even an interrupted read may have taken a lease
            raise
        except Exception as error:
            if request.fallback is None or isinstance(error, SerializationError):
                raise
            log.warning("Serving a stale value for %r: %r", request.key.decode(), error)
            self._count("stale_hits")
            return request.fallback

    def _read(self, request: _Request) -> Steps[tuple[bytes, bytes, bytes]]:
        key, policy = request.key, request.policy
        if key in self._outdated and not (yield from self._supersede(key, scripts.DELETE)):
            raise UnavailableError("Redis holds an outdated value.")
        slot = self._tier.reserve(key)
        if_error = milliseconds(policy.stale_if_error)
        verdict, data, left_ms, generation = yield from self._backend.run(
            scripts.READ,
            [key],
            request.token,
            milliseconds(policy.lease),
            policy.head_start(),
            milliseconds(policy.stale_while_revalidate),
            if_error,
        )
        request.fallback = data if left_ms + if_error > 0 else None
        if verdict == b"hit":
            self._tier.fill(slot, data, left_ms / 1000)
        if verdict not in (b"load", b"wait"):
            self._count("hits" if left_ms > 0 else "stale_hits")
        return verdict, data, generation

    def _pause(self, request: _Request) -> Steps[None]:
        """Sleep before polling again for another caller's result, with backoff and jitter."""
        waited = time.monotonic() - request.started
        if waited >= request.policy.wait:
            self._count("rejected")
            raise OverloadError(
                f"No value for {request.key.decode()!r} arrived in {request.policy.wait:g} s."
            )
        delay = min(0.01 + waited / 2, _MAX_POLL) * random.uniform(0.5, 1)
        yield partial(self._driver.sleep, delay)

    def _load(self, request: _Request) -> Steps[Any]:
        if self._misses and not self._misses.take():
            self._count("rejected")
            raise OverloadError(f"The limit of {self._max_misses:g} misses a second is reached.")
        self._count("loads")
        return (yield request.loader)

    def _load_and_store(self, request: _Request, generation: bytes) -> Steps[bytes]:
        started = time.monotonic()
        try:
            value = yield from self._load(request)
            data = self._encode(value)
        except Exception as error:
            # An unserializable value is a bug, which a stale value must not hide.
            pause = 0 if isinstance(error, SerializationError) else self._backend.retry_after
            yield from self._release(request, pause)
            raise
        cost = milliseconds(time.monotonic() - started)
        arguments = "loader", generation, data, cost, *request.policy.lifetimes_ms(value)
        try:
            yield from self._backend.run(scripts.STORE, [request.key], *arguments)
        except UnavailableError:
            yield from self._release(request, 0)
        return data

    def _refresh(self, request: _Request, generation: bytes) -> Steps[None]:
        try:
            yield from self._load_and_store(request, generation)
        except INTERRUPTIONS:
            yield from self._release(request, 0)
            raise
        except Exception as error:
            log.warning("Cannot refresh %r: %r", request.key.decode(), error)

    def _release(self, request: _Request, pause: float) -> Steps[None]:
        with suppress(UnavailableError):  # the lease also expires by itself
            arguments = request.token, milliseconds(pause)
            yield from self._backend.run(scripts.RELEASE, [request.key], *arguments)

    def _load_without_redis(self, request: _Request) -> Steps[bytes]:
        """Load a value once for all concurrent callers in this process."""
        own: Future[bytes | None] = Future()
        while (flight := self._flights.setdefault(request.key, own)) is not own:
            while not flight.done():
                yield from self._pause(request)
            if (shared := flight.result()) is not None:
                return shared
        data = None
        try:
            data = self._encode((yield from self._load(request)))
            return data
        finally:
            with self._lock:
                if self._flights.get(request.key) is own:
                    del self._flights[request.key]
            own.set_result(data)  # None lets the next caller try

    # Writing

    def _set(self, key: str, value: Any, options: dict[str, float]) -> Steps[bool]:
        lifetimes = self._policy(options).lifetimes_ms(value)
        arguments = "set", "", self._encode(value), _WRITTEN, *lifetimes
        return (yield from self._change(self._key(key), scripts.STORE, *arguments))

    def _invalidate(self, key: str) -> Steps[bool]:
        return (yield from self._change(self._key(key), scripts.DELETE))

    def _write_through(
        self, key: str, value: Any, writer: Writer, options: dict[str, float]
    ) -> Steps[None]:
        if not callable(writer):
            raise TypeError(f"A writer must be callable, not {type(writer).__name__}.")
        return self._write(key, value, writer, options)

    def _write(
        self, key: str, value: Any, writer: Writer | None, options: dict[str, float]
    ) -> Steps[None]:
        """Pass a value to a writer, or to the queue if there is none, and then cache it."""
        entry, data, policy = self._key(key), self._encode(value), self._policy(options)
        token = uuid.uuid4().hex
        try:
            yield from self._change(entry, scripts.BEGIN_WRITE, token, milliseconds(policy.lease))
            if writer is None:
                # Naming the absent lock too would make a migrating slot answer TRYAGAIN.
                yield from self._backend.run(scripts.ENQUEUE, self._queue[:1], key.encode(), data)
            else:
                yield partial(writer, key, value)
        except FAILURES:
            yield from self._change(entry, scripts.DELETE)  # the source may or may not have changed
            raise
        arguments = "writer", token, data, _WRITTEN, *policy.lifetimes_ms(value)
        yield from self._change(entry, scripts.STORE, *arguments)

    def _drain(self, writer: Writer, limit: int) -> Steps[int]:
        check_number("limit", limit, 1)
        advance = partial(self._backend.run, scripts.NEXT_WRITE, self._queue, uuid.uuid4().hex)
        lease, done, count = milliseconds(self.policy.lease), b"0-0", 0
        try:
            while write := (yield from advance(lease if count < limit else 0, done)):
                write_id, key, data = write
                yield partial(writer, key.decode(), self._decode(data))
                yield from self._backend.run(scripts.DELETE_LOADED, [self._prefix + key])
                self._tier.discard([self._prefix + key])
                done, count = write_id, count + 1
        except FAILURES:
            with suppress(UnavailableError):
                yield from advance(0, done)
            raise
        return count

    def _change(self, key: bytes, script: scripts.Script, *arguments: object) -> Steps[bool]:
        """Run a script that replaces or removes a value. If it fails, delete the key later."""
        confirmed = False
        try:
            confirmed = yield from self._supersede(key, script, *arguments)
        finally:
            with self._lock:
                self._flights.pop(key, None)  # later callers must not share an earlier load
            if not confirmed:
                self._defer_deletion(key)
            self._tier.discard([key])
            if not confirmed:
                self._start_replay()
        return confirmed

    def _supersede(self, key: bytes, script: scripts.Script, *arguments: object) -> Steps[bool]:
        """Run a script after which a key is no longer outdated. Return whether Redis confirmed."""
        mark = self._outdated.get(key)
        try:
            yield from self._backend.run(script, [key], *arguments)
        except UnavailableError:
            return False
        with self._lock:
            if self._outdated.get(key) is mark:  # no other change has failed in the meantime
                self._outdated.pop(key, None)
        return True

    # Recovery

    def _defer_deletion(self, key: bytes) -> None:
        with self._lock:
            self._outdated[key] = object()
            self._outdated.move_to_end(key)
            overflows = len(self._outdated) > _MAX_OUTDATED
            if overflows:
                self._outdated.popitem(last=False)  # the most likely one to have expired
            is_first, self._overflowed = overflows and not self._overflowed, overflows
        if is_first:
            log.warning("Too many keys await deletion. The oldest stay until they expire.")

    def _start_replay(self) -> None:
        with self._lock:
            if not (self._replaying or self._closed):
                self._driver.spawn(self._replay())
                self._replaying = True

    def _replay(self) -> Steps[None]:
        """Delete outdated keys as soon as Redis is back, since other processes would read them."""
        try:
            retry_at = time.monotonic() + self._backend.retry_after
            while self._outdated and not self._closed:
                yield partial(self._driver.sleep, _MAX_POLL)
                if time.monotonic() >= retry_at:
                    yield from self._delete_outdated()
                    retry_at = time.monotonic() + self._backend.retry_after
        finally:
            with self._lock:
                self._replaying = False
        if self._outdated:  # a change failed just as the loop ended
            self._start_replay()

    def _delete_outdated(self) -> Steps[None]:
        failed_nodes = set()
        with self._lock:
            keys = list(self._outdated)
        for key in keys:
            node = self._backend.node_of(key)
            if key not in self._outdated or node in failed_nodes:
                continue
            if not (yield from self._supersede(key, scripts.DELETE)):
                failed_nodes.add(node)

    def _close(self) -> Steps[None]:
        self._closed = True
        yield from self._tier.close()
        yield self._driver.join
        self._backend.retry_now()
        yield from self._delete_outdated()
        if self._outdated:
            log.warning("%d outdated keys stay in Redis until they expire.", len(self._outdated))

    # Helpers

    def _key(self, key: str) -> bytes:
        if not isinstance(key, str):
            raise TypeError(f"A key must be a str, not {type(key).__name__}.")
        return self._prefix + key.encode()

    def _policy(self, options: dict[str, float]) -> Policy:
        return dataclasses.replace(self.policy, **options) if options else self.policy

    def _encode(self, value: Any) -> bytes:
        try:
            data = self._serializer.dumps(value)
            return data.encode() if isinstance(data, str) else bytes(data)
        except Exception as error:
            raise SerializationError(f"The value cannot be serialized: {error}", value) from error

    def _decode(self, data: bytes) -> Any:
        try:
            return self._serializer.loads(data)
        except Exception as error:
            raise SerializationError(f"The value cannot be deserialized: {error}", data) from error

    def _count(self, event: str) -> None:
        with self._lock:
            self._counts[event] += 1


_instances: weakref.WeakSet[Logic[Any]] = weakref.WeakSet()


def _after_fork() -> None:
    for cache in _instances:
        outdated = cache._outdated
        cache._start()
        cache._outdated = outdated


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
