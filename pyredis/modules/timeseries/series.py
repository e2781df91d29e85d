"""A time series with its settings.

A compaction rule links two keys, but each key is saved, copied, evicted and migrated on its own. So
a series refers to the other end by name, and **a rule is active only while both ends name each
other**. Nothing has to be cleaned up when a key disappears, a copy under another name has no active
rules, and a rule works again once both keys have been loaded or moved, in any order.
"""

from collections.abc import Callable
from math import isinf, isnan
from operator import add
from types import MappingProxyType
from typing import Final

from pyredis.modules.timeseries.rules import Rule
from pyredis.modules.timeseries.samples import Run, Samples
from pyredis.protocol.resp import Error

RULES_MAX: Final = 32
CHUNK_SIZES: Final = range(48, (1 << 20) + 1, 8)

POLICIES: Final[dict[bytes, Callable[[float, float], float] | None]] = {
    b"block": None,
    b"first": lambda old, new: old,
    b"last": lambda old, new: new,
    b"min": min,
    b"max": max,
    b"sum": add,
}
"""How each duplicate policy combines the old and the new value at one timestamp."""

Lookup = Callable[[bytes], object]
"""Returns the value of a key in the same database, or None."""


def tsdb_error(text: str) -> Error:
    """Return an error with the prefix that Redis' module uses."""
    return Error(f"ERR TSDB: {text}")


def is_label(name: bytes, value: bytes) -> bool:
    """Return whether a label is valid. Parentheses and commas are the syntax of filters."""
    return bool(name and value) and not any(mark in value for mark in b"(),")


class Series:
    """A time series. Samples before ``floor_ms`` have expired, even if they are still stored."""

    __slots__ = (
        "ignore_ms",
        "ignore_value",
        "labels",
        "policy",
        "retention_ms",
        "rules",
        "samples",
        "source",
        "was_previewed",
    )

    def __init__(self, chunk_size: int = 4096, *, is_compressed: bool = True) -> None:
        self.samples = Samples(chunk_size, is_compressed=is_compressed)
        self.retention_ms = 0
        self.policy = b"block"
        self.ignore_ms = 0
        self.ignore_value = 0.0
        # Copies and the label index share the labels, so not even lazy freeing may empty them.
        self.labels: MappingProxyType[bytes, bytes] = MappingProxyType({})
        self.rules: dict[bytes, Rule] = {}  # by destination
        self.source: bytes | None = None
        self.was_previewed = False  # read with LATEST since the source last changed; not saved

    # Samples

    def is_close_to_newest(self, time_ms: int, value: float) -> bool:
        """Return whether a sample is within the IGNORE thresholds of the newest one."""
        newest = self.samples.last()
        if newest is None:
            return False
        newest_ms, newest_value = newest
        is_soon_after = 0 <= time_ms - newest_ms <= self.ignore_ms
        return is_soon_after and abs(value - newest_value) <= self.ignore_value

    @property
    def floor_ms(self) -> int:
        """The earliest timestamp within the retention period of the newest sample."""
        times = self.samples.tail.times
        return max(0, times[-1] - self.retention_ms) if self.retention_ms and times else 0

    def set_retention(self, retention_ms: int) -> None:
        """Change the retention period. Samples that have expired do not return."""
        floor_ms = self.floor_ms
        self.retention_ms = retention_ms
        self._drop_expired(floor_ms)

    def add(self, time_ms: int, value: float, policy: bytes) -> bool:
        """Store a sample; return whether it was appended. Raises Error, and changes nothing."""
        last = self.samples.last()
        if last is None or time_ms > last[0]:
            self.samples.append(time_ms, value)
            return True
        if time_ms < self.floor_ms:
            raise tsdb_error("Timestamp is older than retention")
        if (old := self.samples.get(time_ms)) is not None:
            value = _resolve(policy, old, value)
        self.replace(time_ms, time_ms, Run.of([(time_ms, value)]))
        return False

    def replace(self, low_ms: int, high_ms: int, new: Run) -> int:
        """Replace the samples of a range; return the number of unexpired ones that were removed."""
        floor_ms = self.floor_ms
        low_ms = max(low_ms, floor_ms)
        removed = self.samples.replace(low_ms, high_ms, new) if low_ms <= high_ms else 0
        self._drop_expired(floor_ms)
        return removed

    def _drop_expired(self, floor_ms: int) -> None:
        """Drop the samples before an earlier ``floor_ms``, if they would become visible again."""
        if self.floor_ms < floor_ms:
            self.samples.replace(0, floor_ms - 1, Run.of())

    def window(
        self, low_ms: int, high_ms: int, limit: int | None = None, *, from_end: bool = False
    ) -> Run:
        """Return ``Samples.window`` without the expired samples."""
        low_ms = max(low_ms, self.floor_ms)
        run = self.samples.window(low_ms, max(high_ms, low_ms - 1), limit, from_end=from_end)
        return run.part(1) if run.times and run.times[0] < self.floor_ms else run

    # Rules

    def set_rules(self, rules: dict[bytes, Rule]) -> None:
        """Replace the rules."""
        self.rules = rules
        self.samples.is_summarized = bool(rules)

    def destinations(self, key: bytes, lookup: Lookup) -> dict[bytes, Series]:
        """Return the destination of each active rule, given that this series is at ``key``."""
        active = {}
        for name in self.rules:
            other = lookup(name)
            if type(other) is Series and other is not self and other.source == key:
                active[name] = other
        return active

    def active_source(self, key: bytes, lookup: Lookup) -> Series | None:
        """Return the series with an active rule for this one, which is at ``key``, or None."""
        other = None if self.source is None else lookup(self.source)
        return other if type(other) is Series and other is not self and key in other.rules else None


def _resolve(policy: bytes, old: float, new: float) -> float:
    combine = POLICIES[policy]
    if combine is None or (isnan(old) != isnan(new) and policy not in (b"first", b"last")):
        raise tsdb_error(
            "Error at upsert, update is not supported when DUPLICATE_POLICY is set to BLOCK mode, "
            "or either current or new value is NaN and DUPLICATE_POLICY is MAX/MIN/SUM"
        )
    value = combine(old, new)
    if isinf(value):
        raise tsdb_error("the result is too large")
    return value
