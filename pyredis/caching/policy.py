"""Cache policies: the TTLs of values, and the rate limit on loader calls."""

import math
import random
import threading
import time
from dataclasses import dataclass


def check_number(name: str, value: object, minimum: float, maximum: float = 1e9) -> None:
    """Raise ValueError unless an option is a number within the given bounds."""
    if not isinstance(value, int | float) or not minimum <= value <= maximum:
        raise ValueError(f"{name} must be a number from {minimum:g} to {maximum:g}, not {value!r}.")


def milliseconds(seconds: float) -> int:
    return math.ceil(seconds * 1000)


@dataclass(frozen=True, slots=True)
class Policy:
    """Options that a cache sets for all keys and that a call may override. Times are seconds."""

    ttl: float = 300
    """How long a value is fresh."""
    negative_ttl: float = 30
    """How long ``None`` is fresh, but at most ``ttl``. With 0, ``None`` is not cached."""
    jitter: float = 0.1
    """Each TTL is shortened by a random fraction up to this one."""
    early: float = 0
    """How eagerly a fresh value is recomputed in the background. 0 is never; 1 is usual."""
    stale_while_revalidate: float = 0
    """How long after its TTL a value is served while it is reloaded in the background."""
    stale_if_error: float = 0
    """How long after its TTL a value is served if no new one can be loaded."""
    lease: float = 10
    """How long a loader or writer may take before it is presumed dead and replaced."""
    wait: float = 30
    """How long a caller waits for other callers' loaders."""

    def __post_init__(self) -> None:
        for name in ("ttl", "lease"):
            check_number(name, getattr(self, name), 0.001)
        for name in ("negative_ttl", "early", "stale_while_revalidate", "stale_if_error", "wait"):
            check_number(name, getattr(self, name), 0)
        check_number("jitter", self.jitter, 0, 1)

    def lifetimes_ms(self, value: object) -> tuple[int, int]:
        """Return how long a value is fresh (with jitter), and how long Redis keeps it."""
        ttl = min(self.ttl, self.negative_ttl) if value is None else self.ttl
        fresh = milliseconds(ttl * (1 - self.jitter * random.random()))
        stale = milliseconds(max(self.stale_while_revalidate, self.stale_if_error))
        return fresh, fresh + stale if fresh else 0

    def head_start(self) -> float:
        """Return a random lead time for a refresh, as a multiple of the last load's duration.

        The distribution is exponential, as in Vattani, Chierichetti and Lowenstein, "Optimal
        Probabilistic Cache Stampede Prevention" (VLDB 2015).
        """
        return self.early * random.expovariate(1)


class TokenBucket:
    """Admits ``rate`` events a second, in bursts of up to one second's worth."""

    def __init__(self, rate: float) -> None:
        self._rate = rate
        self._tokens = self._capacity = max(rate, 1)
        self._updated = time.monotonic()
        self._lock = threading.Lock()

    def take(self) -> bool:
        with self._lock:
            now = time.monotonic()
            self._tokens = min(self._capacity, self._tokens + (now - self._updated) * self._rate)
            self._updated = now
            if self._tokens < 1:
                return False
            self._tokens -= 1
            return True
