"""The counters of a cache, and their export to Prometheus.

Redis' own hit rate says nothing about this library: its scripts find an entry also when the value
in it has expired.
"""

import threading
from collections import Counter
from functools import cache
from typing import Any

EVENTS = (
    "local_hits",
    "hits",
    "stale_hits",
    "misses",
    "loads",
    "fallbacks",
    "rejected",
    "bypassed",
)
"""Each read of a key counts as exactly one of the first four."""


class Stats:
    """The events of one cache in this process."""

    def __init__(self, namespace: str, *, is_exported: bool) -> None:
        self._counts: Counter[str] = Counter()
        self._lock = threading.Lock()
        self._exported = {
            event: _metric().labels(namespace, event) for event in EVENTS if is_exported
        }

    def count(self, event: str) -> None:
        with self._lock:
            self._counts[event] += 1
        if self._exported:
            self._exported[event].inc()

    def copy(self) -> Counter[str]:
        with self._lock:
            return self._counts.copy()


@cache
def _metric() -> Any:
    try:
        import prometheus_client
    except ImportError as error:
        raise ImportError("metrics=True needs a library: pip install prometheus-client") from error
    return prometheus_client.Counter(
        "pyredis_cache_events", "Reads of a cache by outcome, and loads.", ["cache", "event"]
    )
