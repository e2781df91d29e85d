"""The state of one key in one call, and the loads that the callers of a process share."""

import enum
import itertools
import os
import threading
import weakref
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any, Final

from pyredis.caching.policy import Options, Policy, milliseconds, override

MISSING: Final[Any] = object()
"""Stands for a value that is not known yet. None cannot, since it may be cached."""

RESERVED = b"{#"
"""Begins the names of the library's own keys within a namespace."""

BULK = "*"
"""Begins the token of ``get_many``. Its loader may need other keys before it gets to this one, and
their loaders may need this one. So its lease is not renewed, and no loader waits for it."""

enclosing: ContextVar[frozenset[str]] = ContextVar("enclosing", default=frozenset())
"""The tokens of the loaders and writers that have called the running code."""

next_moment = itertools.count(1).__next__
"""Orders the events of this process, which a coarse clock cannot do."""


def new_token() -> str:
    """Return a name for a call, by which it can own a lease."""
    return os.urandom(12).hex()


class ReadVerdict(enum.StrEnum):
    """What the reader of a key does next, as ``scripts.READ`` has decided."""

    HIT = "hit"  # Return the value, which is fresh.
    STALE = "stale"  # Return the value, although it has expired.
    REFRESH = "refresh"  # Like LOAD, but return the old value if the loader fails.
    LOAD = "load"  # Load the value and store it: the reader has the lease.
    WAIT = "wait"  # Read again later: another caller has the lease.
    PASS = "pass"  # Load the value, or share a load in this process, but do not store it.


class Settings:
    """The checked options of a call, in the forms that the scripts take."""

    def __init__(self, defaults: Policy, options: Options) -> None:
        self.policy = policy = override(defaults, options)
        self.tags = tuple(dict.fromkeys(tag.encode() for tag in policy.tags))
        self.lease_ms = milliseconds(policy.lease)
        ttl_ms = 0 if callable(policy.ttl) else milliseconds(policy.ttl)
        stale_ms = milliseconds(policy.stale_while_revalidate), milliseconds(policy.stale_if_error)
        # Only a call's own TTL limits the age, or no other call could store a value for longer.
        self.max_age_ms = ttl_ms if "ttl" in options else 0
        self.read_times = f"{self.lease_ms} {stale_ms[0]} {stale_ms[1]} {self.max_age_ms}"
        # A tag must outlive the load and the value. A function's TTL is only known afterwards.
        self.tag_ms = 10 * self.lease_ms + ttl_ms + max(stale_ms)


@dataclass(slots=True, eq=False)
class Request:
    """The read or write of one key."""

    name: str  # This is the key as the program has given it.
    prefix: bytes  # It stands for the namespace and the scope.
    key: bytes
    settings: Settings
    tags: tuple[bytes, ...]
    variant: str  # It tells apart calls with equal arguments; see ``keys.py``.
    token: str
    began: int = field(default_factory=next_moment)

    value: Any = MISSING
    verdict: ReadVerdict | None = None  # This is the result of the latest read.
    missed_at: float = 0  # The time of the first miss limits the wait.
    other_tags: tuple[bytes, ...] = ()  # The entry has them, so they must be compared too.
    refused: str = ""  # This is the SHA-1 of a stored value that cannot be deserialized.
    awaited: str = ""  # This is the token of the lease that the request waits for.
    generation: bytes = b""  # With the lease, the request may store a value under it.
    stale: bytes | None = None  # This value may replace an error of the loader.
    shared: SharedLoad | None = None  # It is the request's own load, or the awaited one.

    @property
    def is_bulk(self) -> bool:
        return self.token.startswith(BULK)

    @property
    def requirements(self) -> object:
        """What an entry must fulfill. The second tier serves a value only if these are equal."""
        return self.variant, self.settings.max_age_ms, self.tags

    def tag_key(self, tag: bytes) -> bytes:
        return tag_key(self.prefix, tag)


def tag_key(prefix: bytes, tag: bytes) -> bytes:
    return b"%b%btag:%b}" % (prefix, RESERVED, tag)


@dataclass(eq=False)
class SharedLoad:
    """A load whose outcome the waiting callers in this process get, if Redis does not store it."""

    previous: SharedLoad | None = None  # That load must end before this one begins.
    loader: str = ""  # This is the token of the request that loads.
    variant: str = ""
    began: int = 0
    is_guarded: bool = False  # Each invalidation of the value would have removed its lease.
    outcome: bytes | Exception | None = None  # An interruption leaves none.
    has_ended: bool = False

    def begin(self, request: Request) -> None:
        self.loader = request.token
        self.variant = request.variant
        self.began = next_moment()
        self.is_guarded = bool(request.generation) and not request.tags
        self.previous = None

    def data_for(self, request: Request) -> bytes | None:
        """Return the loaded data if it suits a request, or raise the loader's exception."""
        if self.outcome is None or self.variant != request.variant:
            return None
        if isinstance(self.outcome, Exception):
            raise self.outcome
        # An earlier load may have read the source before a change that precedes the request.
        is_current = self.began > request.began or (self.is_guarded and not request.tags)
        return self.outcome if is_current else None


class SharedLoads:
    """The loads of one cache for which somebody waits."""

    def __init__(self) -> None:
        self._loads = weakref.WeakValueDictionary[object, SharedLoad]()
        self._lock = threading.RLock()

    def under_lease(self, key: bytes, token: str) -> SharedLoad:
        """Return the load of a lease. Callers to whom Redis shows one token mean one entry."""
        with self._lock:
            return self._loads.setdefault((token, key), SharedLoad())

    def next_of(self, request: Request) -> SharedLoad:
        """Return the next load of a key without a lease. One that has begun may be too old."""
        with self._lock:
            load = self._loads.get(name := (request.key, request.variant))
            if load is None or load.loader:
                load = self._loads[name] = SharedLoad(previous=load)
            return load

    def claim(self, load: SharedLoad, request: Request) -> bool:
        """Make a request the one that runs a load, unless another request already is."""
        with self._lock:
            if not load.loader:
                load.begin(request)
            return load.loader == request.token
