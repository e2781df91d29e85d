"""Compaction: keeping the destinations of a series' rules up to date.

The bucket of the newest sample is *open*. It is *closed*, and written to the destination, when a
sample arrives in a later bucket. A rule keeps running totals of the open bucket (``rules.py``), so
appending, closing and LATEST take constant time.

Any other change is an *edit*, after which its buckets are computed again. That takes one step for
each chunk, which has totals of its own. So the source keeps expired samples for as long as their
bucket can change.

While a destination is absent, for example during a migration, its rule remembers the first bucket
that it could not write, and writes all from there on when the two keys meet again.

Compaction depends only on the data. Replicas therefore repeat it, and are sent only the request.
"""

from dataclasses import dataclass, field
from typing import NamedTuple

from pyredis.data.keyspace.database import Database
from pyredis.modules.timeseries.rules import Rule
from pyredis.modules.timeseries.samples import TIME_MAX, Run, Sample
from pyredis.modules.timeseries.series import Series


@dataclass(slots=True)
class Changes:
    """What one command has done to a series."""

    appended: list[tuple[Sample | None, Sample]] = field(default_factory=list)
    """Each new newest sample, after the one that it followed."""
    edits: list[tuple[int, int]] = field(default_factory=list)
    """The first and last timestamp of each range with inserted, changed or deleted samples."""


class _Write(NamedTuple):
    """The results that replace a destination's samples from ``start_ms`` up to ``end_ms``."""

    start_ms: int
    end_ms: int
    results: Run


def compact(db: Database, key: bytes, series: Series, changes: Changes) -> None:
    """Finish a write: update the destinations, free expired samples, and wake TS.READ."""
    db.signal(key)
    needed_ms = floor_ms = series.floor_ms
    destinations = series.destinations(key, db.peek)
    for name, rule in series.rules.items():
        destination = destinations.get(name)
        if update(series, rule, destination, changes):
            db.changed(name, "ts.add:dest", 0)
            db.signal(name)
        elif destination is not None and destination.was_previewed:
            db.changed(name, "preview", 0)  # a client may have cached the open bucket
        if destination is not None:
            destination.was_previewed = False
        needed_ms = min(needed_ms, rule.buckets.start(floor_ms))
    series.samples.trim(needed_ms)


def preview(db: Database, key: bytes, destination: Series) -> Sample | None:
    """Return the open bucket of the rule that writes to ``key`` (LATEST), or None. O(1)."""
    source = destination.active_source(key, db.peek)
    if source is None:
        return None
    destination.was_previewed = True
    latest = source.rules[key].result()
    stored = destination.samples.last()
    return latest if latest and (stored is None or stored[0] < latest[0]) else None


def update(source: Series, rule: Rule, destination: Series | None, changes: Changes) -> bool:
    """Advance a rule, and write the buckets that are closed or edited. Return whether any were."""
    closed = Run.of()
    for previous, sample in changes.appended:
        rule.add(previous, sample, closed)
    writes = [_Write(closed.times[0], closed.times[-1] + 1, closed)] if closed.times else []
    edits = changes.edits
    if destination is not None and rule.missed_ms is not None:
        edits = [*edits, (max(rule.missed_ms, source.floor_ms), TIME_MAX)]
        rule.missed_ms = None
    if edits:
        for start_ms, end_ms in _edited_buckets(source, rule, edits):
            writes.append(_Write(start_ms, end_ms, rule.replay(source.samples, start_ms, end_ms)))
    if not writes and rule.missed_ms is None:
        return False
    if destination is None:
        starts = [rule.missed_ms, rule.start_ms, *(write.start_ms for write in writes)]
        rule.missed_ms = rule.buckets.start(min(start for start in starts if start is not None))
        return False
    is_changed = False
    for start_ms, end_ms, results in writes:
        is_changed |= _store(destination, start_ms, end_ms - 1, results)
    destination.samples.trim(destination.floor_ms)
    return is_changed


def _edited_buckets(
    source: Series, rule: Rule, edits: list[tuple[int, int]]
) -> list[tuple[int, int]]:
    """Return the buckets that depend on the edited ranges, as disjoint (start, end) pairs."""
    buckets = rule.buckets
    newest = source.samples.last()
    merged: list[tuple[int, int]] = []
    for low_ms, high_ms in sorted(edits):
        if newest is not None:
            low_ms = min(low_ms, newest[0])  # deleting the newest samples reopens a bucket
        if rule.aggregator == b"twa":
            # The buckets of the adjacent samples are interpolated towards the edited ones.
            before_ms, after_ms = source.samples.around(low_ms, high_ms)
            if before_ms is not None and before_ms >= buckets.start(source.floor_ms):
                low_ms = before_ms
            high_ms = after_ms or high_ms
        start_ms = buckets.start(low_ms)
        end_ms = buckets.start(high_ms) + buckets.duration_ms
        if merged and start_ms <= merged[-1][1]:
            earlier_start_ms, earlier_end_ms = merged.pop()
            start_ms = min(start_ms, earlier_start_ms)
            end_ms = max(end_ms, earlier_end_ms)
        merged.append((start_ms, end_ms))
    return merged


def _store(destination: Series, low_ms: int, high_ms: int, new: Run) -> bool:
    """Replace a range of the destination, within its retention. Return whether it was written."""
    low_ms = max(low_ms, destination.floor_ms)
    new = new.part(*new.indexes(low_ms, high_ms))
    last = destination.samples.last()
    if last is not None and low_ms <= last[0]:
        return bool(destination.replace(low_ms, high_ms, new) or new.times)
    for time_ms, value in zip(*new, strict=True):
        destination.samples.append(time_ms, value)
    return bool(new.times)
