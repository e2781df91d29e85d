"""What reading and writing share. Methods are generators that ``steps.py`` runs."""

import os
import re
import weakref
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from datetime import timedelta
from functools import partial
from types import ModuleType
from typing import Any, Unpack

from pyredis.caching import scripts, values
from pyredis.caching.arguments import DefaultNames
from pyredis.caching.backend import Backend
from pyredis.caching.changes import Changes
from pyredis.caching.errors import SerializationError
from pyredis.caching.policy import (
    Options,
    Policy,
    TokenBucket,
    check_number,
    milliseconds,
    override,
    seconds,
)
from pyredis.caching.request import BULK, Demands, Outcome, Request, Terms, callers
from pyredis.caching.stats import Stats
from pyredis.caching.steps import INTERRUPTIONS, Driver, Scheduler, Steps, log
from pyredis.caching.tags import Tags
from pyredis.caching.tier import LocalTier
from pyredis.caching.write_queue import WriteQueue

_RESERVED = "{#"  # begins the library's own keys within a namespace
_HUNG_S = 600  # seconds after which a loader no longer keeps others from loading
_FOREIGN_LOGGED_MAX = 1000  # keys


class Logic[D: Driver]:
    """The state of a ``Cache`` or an ``AsyncCache``, and the leases of its callers."""

    _new_driver: Callable[[], D]
    _package: ModuleType  # that of the client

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
                ``redis.asyncio``. It may be a proxy or a subclass. The cache does not close it.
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
        package = self._package.__name__
        # Other libraries have the same methods, but their own errors. A proxy of a client will do.
        library = self._package
        parts = client, getattr(client, "connection_pool", 0), getattr(client, "nodes_manager", 0)
        kinds = library.Redis, library.ConnectionPool, library.cluster.NodesManager
        if not any(isinstance(each, kinds) for each in parts):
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
        self._default_names = DefaultNames()
        self._start()
        _instances.add(self)

    def _start(self) -> None:
        """Create the state that belongs to one process. A forked child starts afresh."""
        self._own_keys = own_keys = self._prefix + _RESERVED.encode()
        self._driver = driver = type(self)._new_driver()
        self._backend = backend = Backend(self._client, driver, self._timeout, self._retry_after)
        self._tier = LocalTier(backend, driver, self._prefix, self._local_size, self._local_ttl)
        self._changes = Changes(backend, driver, self._tier)
        self._tags = Tags(backend, self._changes, own_keys)
        self._renewals = Scheduler(driver, backend.origin)
        self._queue = WriteQueue(backend, self._renewals, own_keys + self._prefix + b"writes}")
        self._stats = Stats(self._namespace, is_exported=self._metrics)
        self._misses = TokenBucket(self._max_misses) if self._max_misses else None
        self._leased_loads = weakref.WeakValueDictionary[str, Outcome]()  # by the lease's owner
        self._local_loads: dict[tuple[bytes, str], Outcome] = {}  # the others, by key and variant
        self._foreign_keys: set[bytes] = set()  # those that have been logged

    @property
    def stats(self) -> Counter[str]:
        """This process's counts of events.

        Each read of a key is one of ``local_hits``, ``hits``, ``stale_hits`` and ``misses``. The
        others are ``loads``, ``fallbacks`` to a stale value, ``rejected`` and ``bypassed`` reads.
        """
        return self._stats.copy()

    @contextmanager
    def _leased(self, requests: Sequence[Request]) -> Iterator[None]:
        """Renew these leases while the block runs, and release them if it is interrupted."""
        if not requests:
            yield
            return
        outcomes = {each.own for each in requests}
        for each in requests:
            self._leased_loads[each.token] = each.own
            each.own.begin(has_lease=True)
        end = self._renewals.every(requests[0].policy.lease / 3, partial(self._renew, requests))
        callers.set(callers.get() | outcomes)
        try:
            yield
        except INTERRUPTIONS:
            for each in requests:
                self._changes.release_later(each.key, each.token)
            raise
        finally:
            end()
            callers.set(callers.get() - outcomes)

    def _renew(self, requests: Sequence[Request]) -> Steps[None]:
        is_hung = int(requests[0].waited > _HUNG_S or requests[0].token.startswith(BULK))
        lease_ms = milliseconds(requests[0].policy.lease)
        calls = [([each.key], (each.token, lease_ms, is_hung)) for each in requests]
        yield from self._backend.run_each(scripts.RENEW, calls)

    def _close(self) -> Steps[None]:
        self._renewals.close()
        self._changes.stop()
        self._backend.close()
        yield from self._tier.close()
        yield from self._driver.join()
        yield from self._changes.flush()

    def _key(self, key: str) -> bytes:
        if not isinstance(key, str):
            raise TypeError(f"A key must be a str, not {type(key).__name__}.")
        if key.startswith(_RESERVED):
            raise ValueError(f"Keys that begin with {_RESERVED} are the cache's own.")
        return self._prefix + key.encode()

    def _terms(self, options: Options) -> Terms:
        policy = override(self.policy, options)
        # Only a call's own TTL limits the age, or no other call could store a value for longer.
        max_age = milliseconds(policy.ttl) if "ttl" in options and not callable(policy.ttl) else 0
        return policy, max_age

    def _request(self, key: str, terms: Terms, variant: str = "") -> Request:
        policy, max_age = terms
        demands: Demands = (variant, max_age, *policy.tags)
        demands = demands if variant or max_age or policy.tags else ()
        return Request(key, self._key(key), policy, variant, demands, Outcome(variant))

    def _log_foreign(self, key: bytes) -> None:
        if key not in self._foreign_keys and len(self._foreign_keys) < _FOREIGN_LOGGED_MAX:
            self._foreign_keys.add(key)
            log.warning(
                "The key %r holds data that is not the cache's, so nothing is cached under it. "
                "Delete it, or choose another namespace.",
                key.decode(),
            )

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


_instances: weakref.WeakSet[Logic[Any]] = weakref.WeakSet()


def _after_fork() -> None:
    for cache in _instances:
        outdated = cache._changes.outdated
        cache._start()
        cache._changes.outdated = outdated


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork)
