"""The state of one read or write of a key, and the result of its load for other callers."""

import dataclasses
import enum
import itertools
import os
from contextvars import ContextVar

from pyredis.caching import clock
from pyredis.caching.policy import Policy, milliseconds

_moments = itertools.count(1)  # orders events in this process, which a coarse clock cannot


def new_token() -> str:
    return os.urandom(16).hex()


class Verdict(enum.Enum):
    """What the reader of a key does next. ``scripts.READ`` replies with all but the last."""

    HIT = b"hit"  # Return the value, which is fresh.
    STALE = b"stale"  # Return the value, although it has expired.
    REFRESH = b"refresh"  # Like LOAD, but return the old value if the loader fails.
    LOAD = b"load"  # Load the value and store it: the reader has the lease.
    WAIT = b"wait"  # Read again later: another caller has the lease.
    PASS = b"pass"  # Load the value, or share a load in this process, but do not store it.
    NESTED = b"nested"  # Only call the loader: the owner of the lease may wait for this read.


class Outcome:
    """The result of a load, for those who wait for it in this process."""

    def __init__(self, variant: str) -> None:
        self.variant = variant
        self.began = 0
        self.has_lease = False
        self.data: bytes | None = None
        self.error: Exception | None = None
        self.has_ended = False  # only without a lease; an interruption leaves no data or error
        self.successor: Outcome | None = None  # the load for those to whom this one came too early

    def begin(self, *, has_lease: bool) -> None:
        self.began = next(_moments)
        self.has_lease = has_lease


callers = ContextVar("callers", default=frozenset[Outcome]())
"""The outcomes of the loads and writes that have called the running code."""

BULK = "*"
"""Begins the token of a bulk read. Its loader may need other keys before it gets to this one, and
their loaders may need this one. So its lease is not renewed, and no loader waits for it."""

Terms = tuple[Policy, int]
"""The checked options of a call: its policy, and a value's greatest age in milliseconds or 0."""

Demands = tuple[str | int, ...]
"""What an entry must fulfill for a reader, as the last arguments of a script: its variant, its
greatest age in milliseconds or 0, and the tags that it must have. Empty if any entry will do."""


@dataclasses.dataclass(slots=True, eq=False)
class Request:
    """The read or write of one key."""

    name: str  # the key without its namespace
    key: bytes
    policy: Policy
    variant: str  # tells calls apart whose arguments are equal, but not the same
    demands: Demands
    own: Outcome  # of its own load
    started: float = dataclasses.field(default_factory=lambda: clock.now())
    began: int = dataclasses.field(default_factory=_moments.__next__)
    token: str = ""  # names it as the owner of a lease; without one, it only looks
    verdict: Verdict | None = None  # of its latest read
    data: bytes | None = None  # the value to return, once that is known
    fallback: bytes | None = None  # the value to return if the loader fails
    awaited: bytes = b""  # the owner of the lease that it waits for
    outcome: Outcome | None = None  # of the load that it waits for, if that is in this process
    generation: bytes = b""  # what it may store, once it has the lease
    tags: str = ""  # their versions before its load
    is_counted: bool = False
    is_repeated: bool = False

    def repeated(self) -> Request:
        same = self.name, self.key, self.policy, self.variant, self.demands
        return Request(*same, Outcome(self.variant), is_counted=True, is_repeated=True)

    @property
    def has_lease(self) -> bool:
        return self.verdict in (Verdict.LOAD, Verdict.REFRESH)

    @property
    def awaits_bulk(self) -> bool:
        return self.awaited.startswith(BULK.encode())

    @property
    def waited(self) -> float:
        return clock.now() - self.started

    def read_arguments(self) -> tuple[object, ...]:
        """Return the arguments of ``scripts.READ``."""
        policy = self.policy
        # One argument, since packing each costs a client more than splitting them costs Lua.
        numbers = (
            f"{milliseconds(policy.lease)} {policy.head_start():f} "
            f"{milliseconds(policy.stale_while_revalidate)} {milliseconds(policy.stale_if_error)}"
        )
        return (f"{self.token} {self.awaited.decode()} {numbers}", *self.demands)

    def shared(self) -> bytes | None:
        """Return the data of the awaited load if it has ended and suits, or raise its exception."""
        outcome = self.outcome
        if outcome is None or outcome.variant != self.variant:
            return None
        if outcome.error:
            raise outcome.error
        # An earlier load may have read the source before a change that precedes this request. A
        # lease rules that out, since an invalidation removes it, unless it is that of a tag.
        is_current = outcome.began > self.began or (outcome.has_lease and not self.policy.tags)
        return outcome.data if is_current else None
