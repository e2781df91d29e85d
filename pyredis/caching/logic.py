"""The caching patterns, as generators that run under threads or asyncio (see ``steps.py``)."""

import dataclasses
import enum
import os
import random
import re
import time
import uuid
import weakref
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import Future
from contextlib import ExitStack, contextmanager, suppress
from contextvars import ContextVar
from datetime import timedelta
from functools import partial
from typing import Any, Final, Generic, TypeVar, Unpack

from pyredis.caching import scripts, values
from pyredis.caching.backend import Backend, NotSentError
from pyredis.caching.changes import Changes
from pyredis.caching.errors import OverloadError, SerializationError, UnavailableError
from pyredis.caching.policy import (
    Lifetimes,
    Options,
    Policy,
    TokenBucket,
    check_number,
    check_writer,
    milliseconds,
    override,
    seconds,
)
from pyredis.caching.stats import Stats
from pyredis.caching.steps import FAILURES, INTERRUPTIONS, POLL, Driver, Scheduler, Steps, log
from pyredis.caching.tags import Tags
from pyredis.caching.tier import LocalTier
from pyredis.caching.write_queue import WriteQueue

D = TypeVar("D", bound=Driver)
Loader = Callable[[], Any]
Writer = Callable[[str, Any], Any]
Outcome = Future[bytes | None]
"""The result of a load for those who wait for it in this process; None if it was interrupted."""


class _Deleted:
    def __repr__(self) -> str:
        return "DELETED"


DELETED: Final = _Deleted()
"""The value that the writer of ``drain`` gets for a queued deletion."""

_RESERVED = "{#"  # begins the library's own keys within a namespace
_WRITTEN = -1  # the cost of a value that no loader produced
_HUNG_S = 600  # seconds after which a loader no longer keeps others from loading
_REFRESHES_MAX = 8  # loaders that run in the background at a time
_FOREIGN_LOGGED_MAX = 1000  # keys
_callers = ContextVar("callers", default=frozenset[Outcome]())
"""The outcomes of the loads and writes that have called the running code."""


class _Verdict(enum.Enum):
    """What the reader of a key does next. ``scripts.READ`` replies with all but the last."""

    HIT = b"hit"  # Return the value, which is fresh.
    STALE = b"stale"  # Return the value, although it has expired.
    REFRESH = b"refresh"  # Return the value, and load a new one in the background.
    LOAD = b"load"  # Load the value and store it: the reader has the lease.
    WAIT = b"wait"  # Read again later: another caller has the lease.
    PASS = b"pass"  # Load the value, or share a load in this process, but do not store it.
    NESTED = b"nested"  # Only call the loader: the owner of the lease is waiting for this read.


@dataclasses.dataclass(slots=True)
class _Request:
    """The read of one key."""

    key: bytes
    loader: Loader
    policy: Policy
    started: float
    token: str = dataclasses.field(default_factory=lambda: uuid.uuid4().hex)
    awaited: bytes = b""  # the owner of the lease that it waits for
    generation: bytes = b""  # what it may store, once it has the lease
    tags: str = ""  # their versions before its load
    outcome: Outcome | None = None  # of the load that it waits for, if that is in this process
    own_outcome: Outcome | None = None  # of its own load, if its latest read gets the lease
    fallback: bytes | None = None  # the value for stale-if-error
    is_counted: bool = False

    def shared(self) -> bytes | None:
        """Return the data of the awaited load, if that has ended here, or raise its exception."""
        data = self.outcome.result() if self.outcome and self.outcome.done() else None
        return None if self.policy.tags else data  # a tag may have been invalidated


class Logic(Generic[D]):
    """The state and the logic that ``Cache`` and ``AsyncCache`` share."""

    _new_driver: Callable[[], D]
    _is_async: bool

    def __init__(
        self,
        client: Any,
        *,
        namespace: str = "cache",
        classes: Iterable[type] = (),
        serializer: Any = None,
        max_misses: float | None = None,
        local_size: int = 0,
        local_ttl: float | timedelta = 10,
        timeout: float | timedelta = 1,
        retry_after: float | timedelta = 1,
        metrics: bool = False,
        **policy: Unpack[Options],
    ) -> None:
        """Create a cache. Each time may also be given as a ``timedelta``.

        Args:
            client: A ``Redis`` or ``RedisCluster`` of redis-py; for an ``AsyncCache``, of
                ``redis.asyncio``. The cache does not close it.
            namespace: The prefix of all keys: letters, digits, ``.``, ``-`` and ``_``.
            classes: The dataclasses, named tuples and enums that values may contain.
            serializer: An object with ``dumps`` and ``loads``, in place of JSON and ``classes``.
            max_misses: The most loader calls of this object per second; by default no limit.
            local_size: How many values the second tier, in this process, holds. 0 disables it.
            local_ttl: How many seconds a value may stay in the second tier.
            timeout: The seconds without a reply after which a node counts as failed.
            retry_after: The seconds after which a failed node is tried again, and so is a failed
                loader whose stale value can be served.
            metrics: Add ``stats`` to the default registry of prometheus-client.
            **policy: Fields of ``Policy``, as the defaults for all calls.

        Raises:
            TypeError: The client or the serializer is of the wrong kind, or an option is unknown or
                has the wrong type.
            ValueError: The namespace is invalid, or a number or a time is out of range.
            ImportError: ``metrics`` needs prometheus-client, which is not installed.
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
        serializer = values.Json(classes) if serializer is None else serializer
        if not (hasattr(serializer, "dumps") and hasattr(serializer, "loads")):
            raise TypeError("A serializer must have the functions dumps and loads.")
        if max_misses is not None:
            check_number("max_misses", max_misses, 0.001)
        check_number("local_size", local_size, 0)
        self.policy = override(Policy(), policy)
        self._client = client
        self._serializer = serializer
        self._namespace = namespace
        self._prefix = f"{namespace}:".encode()
        self._max_misses = max_misses
        self._metrics = metrics
        self._local_size = local_size
        self._local_ttl = seconds("local_ttl", local_ttl)
        self._timeout = seconds("timeout", timeout, 0.001)
        self._retry_after = seconds("retry_after", retry_after)
        self._start()
        _instances.add(self)

    def _start(self) -> None:
        """Create the state that belongs to one process. A forked child starts afresh."""
        own_keys = self._prefix + _RESERVED.encode()
        self._driver = driver = type(self)._new_driver()
        self._backend = backend = Backend(self._client, driver, self._timeout, self._retry_after)
        self._tier = LocalTier(backend, driver, self._prefix, self._local_size, self._local_ttl)
        self._changes = Changes(backend, driver, self._tier)
        self._tags = Tags(backend, self._changes, own_keys)
        self._renewals = Scheduler(driver)
        self._queue = WriteQueue(backend, self._renewals, own_keys + self._prefix + b"writes}")
        self._stats = Stats(self._namespace, is_exported=self._metrics)
        self._misses = TokenBucket(self._max_misses) if self._max_misses else None
        self._leased_loads = weakref.WeakValueDictionary[bytes, Outcome]()  # by the lease's owner
        self._local_loads: dict[bytes, Outcome] = {}  # those without a lease, by key
        # Weak, since a task that is cancelled before it has begun cannot remove itself.
        self._refreshes = weakref.WeakValueDictionary[tuple[bytes, str], Steps[None]]()
        self._foreign_keys: set[bytes] = set()  # those that have been logged

    @property
    def stats(self) -> Counter[str]:
        """This process's counts of events.

        Each read of a key is one of ``local_hits``, ``hits``, ``stale_hits`` and ``misses``. The
        others are ``loads``, ``fallbacks`` to a stale value, ``rejected`` and ``bypassed`` reads.
        """
        return self._stats.copy()

    # Reading

    def _get(self, key: str, loader: Loader | None, default: Any, options: Options) -> Steps[Any]:
        if loader is None:
            return (yield from self._get_many([key], None, options)).get(key, default)
        if not callable(loader):
            raise TypeError(f"A loader must be callable, not {type(loader).__name__}.")
        return (yield from self._value(self._request(key, loader, options)))

    def _value(self, request: _Request) -> Steps[Any]:
        data = yield from self._fetch(request)
        try:
            return self._decode(data)
        except SerializationError:  # for example, stored by another version of the program
            yield from self._delete(request.key)
            request.awaited = b""
            request.fallback = None
            return self._decode((yield from self._fetch(request)))

    def _fetch(self, request: _Request) -> Steps[bytes]:
        yield from self._tier.catch_up()
        if (data := self._tier.get(request.key)) is not None:
            self._count(request, "local_hits")
            return data
        try:
            while True:
                verdict, data = yield from self._read(request)
                match verdict:
                    case _Verdict.HIT | _Verdict.STALE:
                        return data
                    case _Verdict.REFRESH:
                        self._refresh_in_background(request)
                        return data
                    case _Verdict.LOAD:
                        return (yield from self._load_and_store(request))
                    case _Verdict.PASS:
                        return (yield from self._load_locally(request))
                    case _Verdict.NESTED:
                        return self._encode((yield from self._load(request.loader)))
                    case _Verdict.WAIT:
                        yield from self._pause(request)
        except Exception as error:
            if request.fallback is None or not _allows_stale(error, request.policy):
                raise
            log.warning("Serving a stale value for %r: %r", request.key.decode(), error)
            self._stats.count("fallbacks")
            return request.fallback

    def _read(self, request: _Request) -> Steps[tuple[_Verdict, bytes]]:
        """Return what to do next, and the data. Without Redis, or for a foreign key, it is PASS."""
        key, policy = request.key, request.policy
        if_error = milliseconds(policy.stale_if_error)
        head_start = policy.head_start()
        slot = self._tier.reserve(key)
        verdict = None
        # Another caller can learn of this read's lease before the reply has arrived here.
        request.own_outcome = self._leased_loads[request.token.encode()] = Outcome()
        try:
            yield from self._changes.before_read(key)
            while True:
                reply = yield from self._backend.run(
                    scripts.READ,
                    [key],
                    request.token,
                    request.awaited,
                    milliseconds(policy.lease),
                    head_start,
                    milliseconds(policy.stale_while_revalidate),
                    if_error,
                )
                if reply == scripts.FOREIGN:
                    self._log_foreign(key)
                    raise NotSentError  # it has had no effect, and the caller loads without Redis
                word, data, left_ms, tags, name = reply
                verdict = _Verdict(word)
                if (yield from self._tags.check(key, tags)):
                    break
        except INTERRUPTIONS:
            self._changes.release_later(key, request.token)
            raise
        except UnavailableError as error:
            if verdict or not isinstance(error, NotSentError):  # the read may have taken a lease
                self._changes.release_later(key, request.token)
            self._count(request, "misses")
            self._stats.count("bypassed")
            return _Verdict.PASS, b""
        request.fallback = data if left_ms + if_error > 0 else None
        request.awaited = name if verdict is _Verdict.WAIT else b""
        request.generation = b"" if verdict is _Verdict.WAIT else name
        request.outcome = self._leased_loads.get(request.awaited, request.outcome)
        if request.outcome in _callers.get():  # that loader or writer waits for this very read
            verdict = _Verdict.NESTED
            request.outcome = None
        if verdict is _Verdict.HIT and not tags:
            self._tier.fill(slot, data, left_ms / 1000)
        if verdict in (_Verdict.HIT, _Verdict.STALE, _Verdict.REFRESH):
            self._count(request, "hits" if left_ms > 0 else "stale_hits")
        else:
            self._count(request, "misses")
        return verdict, data

    def _pause(self, request: _Request) -> Steps[None]:
        """Sleep before polling again for another caller's result, with backoff and jitter."""
        waited = time.monotonic() - request.started
        if waited >= request.policy.wait:
            self._stats.count("rejected")
            raise OverloadError(
                f"No value for {request.key.decode()!r} arrived in {request.policy.wait:g} s."
            )
        delay = min(0.01 + waited / 2, POLL) * random.uniform(0.5, 1)
        yield partial(self._driver.sleep, delay)

    # Loading

    def _load(self, loader: Loader) -> Steps[Any]:
        if self._misses and not self._misses.take():
            self._stats.count("rejected")
            raise OverloadError(f"The limit of {self._max_misses:g} misses a second is reached.")
        self._stats.count("loads")
        return (yield loader)

    def _load_and_store(self, request: _Request) -> Steps[bytes]:
        started = time.monotonic()
        with self._leased(request) as outcome:
            try:
                if queued := (yield from self._prepare(request)):
                    (value,) = queued.values()
                else:
                    value = yield from self._load(request.loader)
                data = self._encode(value)
                lifetimes = request.policy.lifetimes_ms(value)
            except Exception as error:
                pause = self._backend.retry_after if _allows_stale(error, request.policy) else 0
                outcome.set_exception(error)
                yield from self._release(request, "failed", pause)
                raise
            outcome.set_result(data)
            yield from self._store(request, data, time.monotonic() - started, lifetimes)
            return data

    @contextmanager
    def _leased(self, request: _Request) -> Iterator[Outcome]:
        """Renew a request's lease while the block runs, and release it if that is interrupted."""
        outcome = self._leased_loads[request.token.encode()] = request.own_outcome or Outcome()
        end = self._renewals.every(request.policy.lease / 3, partial(self._renew, request))
        _callers.set(_callers.get() | {outcome})
        try:
            yield outcome
        except INTERRUPTIONS:
            self._changes.release_later(request.key, request.token)
            raise
        finally:
            end()
            _callers.set(_callers.get() - {outcome})
            self._leased_loads.pop(request.token.encode(), None)

    def _renew(self, request: _Request) -> Steps[None]:
        is_hung = time.monotonic() - request.started > _HUNG_S
        lease_ms = milliseconds(request.policy.lease)
        with suppress(UnavailableError):
            yield from self._backend.run(
                scripts.RENEW, [request.key], request.token, lease_ms, int(is_hung)
            )

    def _prepare(self, request: _Request) -> Steps[dict[str, Any]]:
        """Note the versions of the tags. Return the key's queued write, as ``_queued`` does.

        The source does not have such a value yet, so the loader would return an older one.
        """
        try:
            request.tags = yield from self._tags.versions(request.policy.tags)
        except UnavailableError:
            request.generation = b""  # the value could not be invalidated, so it is not stored
        with suppress(UnavailableError):  # ``drain`` removes what is loaded in the meantime
            return (yield from self._queued([request.key.removeprefix(self._prefix)]))
        return {}

    def _queued(self, keys: list[bytes]) -> Steps[dict[str, Any]]:
        """Return the values of the last queued writes of these keys; None for a deletion."""
        writes = yield from self._queue.latest(*keys)
        return {
            key.decode(): None if data is None else self._decode(data)
            for key, data in writes.items()
        }

    def _store(
        self, request: _Request, data: bytes, cost: float, lifetimes: Lifetimes
    ) -> Steps[None]:
        """Store a loaded value if it should and can be, and end the lease."""
        if request.generation and lifetimes.fresh_ms:
            with suppress(UnavailableError):
                yield from self._backend.run(
                    scripts.STORE,
                    [request.key],
                    "loader",
                    request.generation,
                    data,
                    request.tags,
                    milliseconds(cost),
                    *lifetimes,
                )
                return
        yield from self._release(request, "uncached", 0)

    def _release(self, request: _Request, reason: str, pause: float) -> Steps[None]:
        try:
            yield from self._backend.run(
                scripts.RELEASE, [request.key], request.token, reason, milliseconds(pause)
            )
        except UnavailableError:
            self._changes.release_later(request.key, request.token)

    def _refresh_in_background(self, request: _Request) -> None:
        if len(self._refreshes) >= _REFRESHES_MAX:  # a later read of the key will refresh it
            self._changes.release_later(request.key, request.token)
            return
        steps = self._refresh(request)
        self._refreshes[request.key, request.token] = steps
        self._driver.spawn(steps)

    def _refresh(self, request: _Request) -> Steps[None]:
        try:
            yield from self._load_and_store(request)
        except Exception as error:
            log.warning("Cannot refresh %r: %r", request.key.decode(), error)
        finally:
            # A traceback can keep these steps alive until the next garbage collection.
            self._refreshes.pop((request.key, request.token), None)

    def _load_locally(self, request: _Request) -> Steps[bytes]:
        """Share one load among all concurrent callers in this process, and do not store it.

        That is for when Redis is unavailable, or the awaited load has stored nothing. The outcome
        of a load in another process cannot be shared, and taking the lease in turn takes too long.
        """
        if (shared := request.shared()) is not None:
            return shared
        own = Outcome()
        while (outcome := self._local_loads.setdefault(request.key, own)) is not own:
            if outcome in _callers.get():  # that loader waits for this very read
                return self._encode((yield from self._load(request.loader)))
            while not outcome.done():
                yield from self._pause(request)
            if (shared := outcome.result()) is not None:
                return shared
        _callers.set(_callers.get() | {own})
        try:
            data = self._encode((yield from self._load(request.loader)))
            own.set_result(data)
            return data
        except Exception as error:
            own.set_exception(error)
            raise
        finally:
            _callers.set(_callers.get() - {own})
            if self._local_loads.get(request.key) is own:
                self._local_loads.pop(request.key, None)
            if not own.done():
                own.set_result(None)  # lets the next caller try

    # Reading several keys

    def _get_many(
        self, keys: Iterable[str], loader: Callable[[list[str]], Any] | None, options: Options
    ) -> Steps[dict[str, Any]]:
        if isinstance(keys, str) or not (loader is None or callable(loader)):
            raise TypeError("get_many needs a list of keys, and a function of such a list or None.")
        requests = {key: self._request(key, lambda: None, options) for key in keys}
        cached = yield from self._peek({request.key: request for request in requests.values()})
        found = {key: cached[each.key] for key, each in requests.items() if each.key in cached}
        missing = {key: request for key, request in requests.items() if key not in found}
        for request in missing.values():
            self._count(request, "misses")
        if loader is None and missing:  # a value must not expire while its write is queued
            with suppress(UnavailableError):
                found |= yield from self._queued([key.encode() for key in missing])
        while loader is not None and missing:
            found |= yield from self._load_many(missing, loader)
            if missing := {key: each for key, each in missing.items() if key not in found}:
                yield from self._pause(next(iter(missing.values())))  # others are loading these
        return {key: found[key] for key in requests if key in found}

    def _peek(self, requests: Mapping[bytes, _Request]) -> Steps[dict[bytes, Any]]:
        """Return the fresh values of these keys."""
        yield from self._tier.catch_up()
        found = {key: data for key in requests if (data := self._tier.get(key)) is not None}
        local = set(found)
        readable = [
            key for key in requests if key not in local and key not in self._changes.outdated
        ]
        for batch in self._backend.batches(readable):
            with suppress(UnavailableError):
                entries = yield from self._backend.run(scripts.PEEK, batch)
                for key, (data, tags) in zip(batch, entries, strict=True):
                    if data is not None and (yield from self._tags.check(key, tags)):
                        found[key] = data
        decoded = {}
        for key, data in found.items():
            try:
                decoded[key] = self._decode(data)
                self._count(requests[key], "local_hits" if key in local else "hits")
            except SerializationError:
                yield from self._delete(key)
        return decoded

    def _load_many(
        self, requests: Mapping[str, _Request], loader: Callable[[list[str]], Any]
    ) -> Steps[dict[str, Any]]:
        """Return the values of the keys that nobody else is loading, by one call of the loader."""
        found: dict[str, Any] = {}
        leased: dict[str, _Request] = {}  # the keys whose values this caller must store
        outcomes: dict[str, Outcome] = {}  # of the same keys
        needed: list[str] = []  # the keys for the loader
        with ExitStack() as leases:
            try:
                for key, request in requests.items():
                    verdict, data = yield from self._read(request)
                    if verdict in (_Verdict.LOAD, _Verdict.REFRESH):
                        leased[key] = request
                        outcomes[key] = leases.enter_context(self._leased(request))
                        found |= yield from self._prepare(request)
                    elif verdict in (_Verdict.HIT, _Verdict.STALE):
                        found[key] = self._decode(data)
                    if verdict is not _Verdict.WAIT and key not in found:
                        needed.append(key)  # If the shared load has failed, it needs a fallback.
                        if verdict is _Verdict.PASS and (shared := request.shared()) is not None:
                            found[key] = self._decode(shared)
                            needed.pop()
                started = time.monotonic()
                found |= yield from self._load_together(needed, loader, outcomes)
                cost = time.monotonic() - started
                for key, request in leased.items():
                    lifetimes = request.policy.lifetimes_ms(found[key])
                    yield from self._store(request, self._encode(found[key]), cost, lifetimes)
            except Exception as error:
                for request in leased.values():
                    yield from self._release(request, "failed", 0)
                stale = {key: requests[key].fallback for key in needed}
                if not needed or None in stale.values() or not _allows_stale(error, request.policy):
                    raise
                found |= {key: self._decode(data or b"") for key, data in stale.items()}
        return found

    def _load_together(
        self, keys: list[str], loader: Callable[[list[str]], Any], outcomes: Mapping[str, Outcome]
    ) -> Steps[dict[str, Any]]:
        """Return the values from one call of a bulk loader, and pass them to those who wait."""
        awaited = [key for key in keys if key in outcomes]
        try:
            loaded = (yield from self._load(partial(loader, keys[:]))) if keys else {}
            if not all(isinstance(key, str) for key in loaded):  # or each value would be None
                raise TypeError("The keys that a loader returns must be strings, as those it gets.")
            encoded = {key: self._encode(loaded.get(key)) for key in keys}
        except Exception as error:
            for key in awaited:
                outcomes[key].set_exception(error)
            raise
        for key in awaited:
            outcomes[key].set_result(encoded[key])
        return {key: self._decode(data) for key, data in encoded.items()}

    # Writing

    def _delete(self, key: bytes, *script: Any) -> Steps[bool]:
        try:
            return (yield from self._changes.delete(key, *script))
        finally:
            self._local_loads.pop(key, None)  # later callers must not share an earlier load

    def _invalidate(self, key: str) -> Steps[bool]:
        return (yield from self._delete(self._key(key)))

    def _invalidate_tag(self, tag: str) -> Steps[bool]:
        try:
            return (yield from self._changes.delete(self._tags.key(tag)))
        finally:
            self._local_loads.clear()

    def _clear(self, prefix: str) -> Steps[bool]:
        self._local_loads.clear()
        found = yield from self._backend.scan(self._key(prefix))
        keys = [key for key in found if not key.startswith(self._prefix + _RESERVED.encode())]
        is_confirmed = True
        try:
            while keys:
                is_confirmed &= yield from self._delete(keys.pop())
        finally:
            for key in keys:  # the caller was interrupted
                self._changes.delete_later(key)
        return is_confirmed

    def _write(
        self, key: str, value: Any, write: Callable[[bytes], Steps[None]] | None, options: Options
    ) -> Steps[bool]:
        """Remove a key's value, pass the new data to ``write``, if given, and then cache it."""
        request = self._request(key, lambda: None, options)
        data = self._encode(value)
        entry, policy = request.key, request.policy
        lifetimes = policy.lifetimes_ms(value)
        lease = milliseconds(policy.lease)
        try:
            with self._leased(request):
                has_lease = yield from self._delete(
                    entry, scripts.BEGIN_WRITE, request.token, lease
                )
                with suppress(UnavailableError):
                    request.tags = yield from self._tags.versions(policy.tags)
                if write is not None:
                    yield from write(data)
                lacks_tag_versions = policy.tags and not request.tags
                if has_lease and not lacks_tag_versions:
                    role = "loader" if write is None else "writer"
                    with suppress(UnavailableError):
                        reply = yield from self._backend.run(
                            scripts.STORE,
                            [entry],
                            role,
                            request.token,
                            data,
                            request.tags,
                            _WRITTEN,
                            *lifetimes,
                        )
                        if reply == scripts.FOREIGN:
                            self._log_foreign(entry)
                        return bool(reply != scripts.FOREIGN)
            self._changes.delete_later(entry)
            return False
        except FAILURES:
            self._changes.delete_later(entry)  # the source may or may not have changed
            raise
        finally:
            self._tier.discard([entry])
            self._local_loads.pop(entry, None)

    def _write_through(self, key: str, value: Any, writer: Writer, options: Options) -> Steps[bool]:
        def write(_: bytes) -> Steps[None]:
            try:
                yield partial(writer, key, value)
            except FAILURES:
                # The source may still commit, as after a timeout, or in the thread of a cancelled
                # task. What others load until then is the old value.
                lease = override(self.policy, options).lease
                for delay in (lease, 10 * lease):
                    self._changes.delete_again(self._key(key), delay)
                raise

        check_writer(writer)
        return self._write(key, value, write, options)

    def _write_behind(self, key: str, value: Any, options: Options) -> Steps[bool]:
        def append(data: bytes) -> Steps[None]:
            replicas = options.get("replicas", self.policy.replicas)
            return self._queue.append(key, None if value is DELETED else data, replicas)

        return self._write(key, None if value is DELETED else value, append, options)

    def _drain(
        self, writer: Callable[..., Any], limit: int, on_error: Callable[..., Any] | None
    ) -> Steps[int]:
        def apply(key: str, data: bytes | None, token: int) -> Steps[None]:
            value: Any = data
            try:
                value = DELETED if data is None else self._decode(data)
                yield partial(writer, key, value, token)
            except Exception as error:
                if on_error is None:
                    raise
                yield partial(on_error, key, value, error)
                dropped.append(key)
            yield from self._backend.run(scripts.DELETE_LOADED, [self._key(key)], is_vital=True)
            self._tier.discard([self._key(key)])

        check_writer(writer)
        check_number("limit", limit, 1)
        dropped: list[str] = []
        try:
            return (yield from self._queue.drain(apply, limit, self.policy.lease))
        finally:
            for key in dropped:  # only now: a loader would have found the write in the queue
                self._changes.delete_later(self._key(key))

    def _close(self) -> Steps[None]:
        self._renewals.close()
        self._changes.stop()
        self._backend.close()
        yield from self._tier.close()
        yield self._driver.join
        yield from self._changes.flush()

    # Helpers

    def _key(self, key: str) -> bytes:
        if not isinstance(key, str):
            raise TypeError(f"A key must be a str, not {type(key).__name__}.")
        if key.startswith(_RESERVED):
            raise ValueError(f"Keys that begin with {_RESERVED} are the cache's own.")
        return self._prefix + key.encode()

    def _request(self, key: str, loader: Loader, options: Options) -> _Request:
        policy = override(self.policy, options)
        return _Request(self._key(key), loader, policy, time.monotonic())

    def _log_foreign(self, key: bytes) -> None:
        if key not in self._foreign_keys and len(self._foreign_keys) < _FOREIGN_LOGGED_MAX:
            self._foreign_keys.add(key)
            log.warning(
                "The key %r holds data that is not the cache's, so nothing is cached under it. "
                "Delete it, or choose another namespace.",
                key.decode(),
            )

    def _count(self, request: _Request, event: str) -> None:
        if not request.is_counted:
            request.is_counted = True
            self._stats.count(event)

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


def _allows_stale(error: Exception, policy: Policy) -> bool:
    """Return whether a stale value may replace an error. An unserializable value is a bug."""
    is_covered = isinstance(error, (OverloadError, policy.stale_on))
    return is_covered and not isinstance(error, SerializationError)


_instances: weakref.WeakSet[Logic[Any]] = weakref.WeakSet()


def _after_fork() -> None:
    for cache in _instances:
        outdated = cache._changes.outdated
        cache._start()
        cache._changes.outdated = outdated


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
