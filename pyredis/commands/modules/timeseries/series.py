"""A time series with its settings, and its data type record.

A compaction rule links two keys, but each key is saved, copied, evicted and migrated on its own. So
a series refers to the other end by name, and **a rule is active only while both ends name each
other**. Nothing has to be cleaned up when a key disappears, a copy under another name has no active
rules, and a rule works again once both keys have been loaded or moved, in any order.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from copy import copy
from dataclasses import dataclass
from math import isfinite, isinf, isnan
from operator import add, lt
from types import MappingProxyType
from typing import Any, Final

from pyredis.commands.modules.family import OpaqueType
from pyredis.commands.modules.sketches import from_bytes, require, to_bytes
from pyredis.commands.modules.timeseries.aggregation import AGGREGATORS, Buckets
from pyredis.commands.modules.timeseries.samples import CHUNK_SAMPLES_MAX, TIME_MAX, Run, Samples
from pyredis.data.codec.module_data import Field, FieldReader
from pyredis.data.datatypes.base import Text
from pyredis.data.datatypes.registry import register
from pyredis.protocol.resp import Error

LABELS_MAX: Final = 256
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

_SERIES_BYTES: Final = 640
_LABEL_BYTES: Final = 300  # two strings, and entries in the series and in the label index
_RULE_BYTES: Final = 280

Lookup = Callable[[bytes], object]
"""Returns the value of a key in the same database, or None."""


def tsdb_error(text: str) -> Error:
    """Return an error with the prefix that Redis' module uses."""
    return Error(f"ERR TSDB: {text}")


def is_label(name: bytes, value: bytes) -> bool:
    """Return whether a label is valid. Parentheses and commas are the syntax of filters."""
    return bool(name and value) and not any(mark in value for mark in b"(),")


@dataclass(slots=True)
class Rule:
    """A compaction rule. Samples from ``pending_ms`` on have not reached the destination yet."""

    aggregator: bytes
    buckets: Buckets
    pending_ms: int


class Series:
    """A time series. Samples before ``floor_ms`` have expired, even if they are still stored."""

    __slots__ = (
        "floor_ms",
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

    def __init__(self, chunk_size: int = 4096, is_compressed: bool = True) -> None:
        self.samples = Samples(chunk_size, is_compressed)
        self.retention_ms = self.floor_ms = 0
        self.policy = b"block"
        self.ignore_ms, self.ignore_value = 0, 0.0
        # Copies and the label index share the labels, so not even lazy freeing may empty them.
        self.labels: MappingProxyType[bytes, bytes] = MappingProxyType({})
        self.rules: dict[bytes, Rule] = {}  # by destination
        self.source: bytes | None = None
        self.was_previewed = False  # read with LATEST since the source last changed; not saved

    # Samples

    def is_close_to_newest(self, time_ms: int, value: float) -> bool:
        """Return whether a sample is within the IGNORE thresholds of the newest one."""
        last = self.samples.last()
        return (
            last is not None
            and 0 <= time_ms - last[0] <= self.ignore_ms
            and abs(value - last[1]) <= self.ignore_value
        )

    def oldest_allowed_ms(self) -> int:
        """Return the earliest timestamp within the retention period of the newest sample."""
        last = self.samples.last()
        return max(0, last[0] - self.retention_ms) if last and self.retention_ms else 0

    def expire(self) -> None:
        """Hide the samples that are older than the retention period."""
        self.floor_ms = max(self.floor_ms, self.oldest_allowed_ms())

    def add(self, time_ms: int, value: float, policy: bytes) -> bool:
        """Store a sample; return whether it was appended. Raises Error, and changes nothing."""
        last = self.samples.last()
        if last is None or time_ms > last[0]:
            self.samples.append(time_ms, value)
            self.expire()
            return True
        if time_ms < self.oldest_allowed_ms():
            raise tsdb_error("Timestamp is older than retention")
        if time_ms >= self.floor_ms and (old := self.samples.get(time_ms)) is not None:
            value = _resolve(policy, old, value)
        self.replace(time_ms, time_ms, Run.of([(time_ms, value)]))
        return False

    def replace(self, low_ms: int, high_ms: int, new: Run) -> int:
        """Replace the samples of a range; return the number of unexpired ones that were removed."""
        samples = self.samples
        if new.times and new.times[0] < self.floor_ms:
            self._drop_expired()  # the retention period has grown, or its end has moved back
        low_ms = max(low_ms, self.floor_ms)
        removed = samples.replace(low_ms, high_ms, new) if low_ms <= high_ms else 0
        last = samples.last()
        if self.floor_ms and (last is None or last[0] < self.floor_ms):
            self._drop_expired()
        self.expire()
        return removed

    def _drop_expired(self) -> None:
        self.samples.replace(0, self.floor_ms - 1, Run.of())
        self.floor_ms = 0

    def window(self, low_ms: int, high_ms: int, wanted: int = 0) -> Run:
        """Return ``Samples.window`` without the expired samples."""
        low_ms = max(low_ms, self.floor_ms)
        run = self.samples.window(low_ms, max(high_ms, low_ms - 1), wanted)
        return run.part(1) if run.times and run.times[0] < self.floor_ms else run

    # Rules

    def destinations(self, key: bytes, lookup: Lookup) -> dict[bytes, Series]:
        """Return the destination of each active rule, given that this series is at ``key``."""
        return {
            name: other
            for name in self.rules
            if type(other := lookup(name)) is Series and other is not self and other.source == key
        }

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
    if isinf(value := combine(old, new)):
        raise tsdb_error("the result is too large")
    return value


class SeriesType(OpaqueType[Series]):
    name = b"TSDB-TYPE"
    stored_name = "pyr-tsdb-"
    classes = (Series,)

    def length(self, value: Series) -> int:
        return len(value.samples)

    def copy(self, value: Series) -> Series:
        twin = copy(value)
        twin.samples = value.samples.copy()
        twin.rules = {name: copy(rule) for name, rule in value.rules.items()}
        return twin

    def renamed(self, value: Series, old: bytes, new: bytes, lookup: Lookup) -> list[bytes]:
        destinations = value.destinations(old, lookup)
        for destination in destinations.values():
            destination.source = new
        source = value.active_source(old, lookup)
        if source is None or value.source is None:
            return list(destinations)
        source.rules[new] = source.rules.pop(old)
        return [*destinations, value.source]

    def memory_bytes(self, value: Series, samples: int = 0) -> int:
        texts = (*value.labels, *value.labels.values(), *value.rules, value.source or b"")
        entries = _LABEL_BYTES * len(value.labels) + _RULE_BYTES * len(value.rules)
        return _SERIES_BYTES + entries + sum(map(len, texts)) + value.samples.memory_bytes()

    def free_effort(self, value: Series) -> int:
        return len(value.samples.chunks)

    def save(self, value: Series) -> Iterator[Field]:
        samples = value.samples
        yield from (samples.chunk_size, int(samples.is_compressed), value.retention_ms)
        yield from (value.floor_ms, value.policy, value.ignore_ms, value.ignore_value)
        yield from (0,) if value.source is None else (1, value.source)
        yield len(value.labels)
        for label in value.labels.items():
            yield from label
        yield len(value.rules)
        for name, rule in value.rules.items():
            yield from (name, rule.aggregator, *rule.buckets, rule.pending_ms)
        # Chunks are saved unpacked, because the output of zlib differs between its versions.
        for run in samples.runs():
            yield from (to_bytes(run.times), to_bytes(run.values))
        yield b""

    def load(self, fields: FieldReader, version: int) -> Series:
        def number(limit: int = TIME_MAX) -> int:
            found = fields.unsigned()
            require(found <= limit, "number in a time series")
            return found

        series = Series(number(), bool(number(1)))
        series.retention_ms, series.floor_ms, series.policy = number(), number(), fields.string()
        series.ignore_ms, series.ignore_value = number(), fields.double()
        require(series.samples.chunk_size in CHUNK_SIZES, "chunk size")
        require(series.policy in POLICIES, "duplicate policy")
        require(isfinite(series.ignore_value) and series.ignore_value >= 0, "IGNORE setting")
        series.source = fields.string() if number(1) else None
        labels = {fields.string(): fields.string() for _ in range(number(LABELS_MAX))}
        series.labels = MappingProxyType(labels)
        require(all(is_label(*label) for label in series.labels.items()), "label")
        for _ in range(number(RULES_MAX)):
            name = fields.string()
            rule = Rule(fields.string(), Buckets(number(), number()), number(TIME_MAX + 1))
            require(rule.aggregator in AGGREGATORS and rule.buckets.duration_ms > 0, "rule")
            series.rules[name] = rule
        last_ms = -1
        while times := from_bytes("q", fields.string()):
            values = from_bytes("d", fields.string())
            require(len(times) == len(values) <= CHUNK_SAMPLES_MAX, "length of a chunk")
            require(last_ms < times[0] and all(map(lt, times, times[1:])), "order of samples")
            series.samples.append_run(Run(times, values))
            last_ms = times[-1]
        require(series.oldest_allowed_ms() <= series.floor_ms <= max(0, last_ms), "retention")
        return series

    def to_json(self, value: Series, text: Text) -> Any:
        return {
            "labels": {text(name): text(word) for name, word in value.labels.items()},
            "samples": [
                [time_ms, number if isfinite(number) else str(number)]
                for time_ms, number in zip(*value.window(0, TIME_MAX), strict=True)
            ],
        }


register(SeriesType())
