"""Compaction: keeping the destinations of a series' rules up to date.

The bucket of the newest sample is *open*. It is *closed*, and written to the destination, when a
sample arrives in a later bucket. A change in a closed bucket rewrites that bucket.

A rule has no running totals: a bucket is always computed from the source's samples, by the code
that answers queries. So the source keeps expired samples for as long as their bucket can change.

Compaction depends only on the data. Replicas therefore repeat it, and are sent only the request.
"""

from __future__ import annotations

from collections.abc import Sequence

from pyredis.commands.modules.timeseries.aggregation import Aggregation
from pyredis.commands.modules.timeseries.samples import TIME_MAX, Run, Sample
from pyredis.commands.modules.timeseries.series import Rule, Series
from pyredis.data.keyspace.database import Database

Span = tuple[int, int]
"""The first and the last timestamp of a range."""


def compact(db: Database, key: bytes, series: Series, edits: Sequence[Span] = ()) -> None:
    """Finish a write: update the destinations, and free expired samples.

    ``edits`` are the ranges in which samples were inserted, changed or deleted, but not appended.
    """
    needed_ms = series.floor_ms
    for name, destination in series.destinations(key, db.peek).items():
        rule = series.rules[name]
        if _update(series, rule, destination, edits):
            destination.samples.trim(destination.floor_ms)
            db.changed(name, "ts.add:dest", 0)
        elif destination.was_previewed:
            db.changed(name, "preview", 0)  # a client may have cached the open bucket
        destination.was_previewed = False
        needed_ms = min(needed_ms, rule.buckets.start(series.floor_ms))
    series.samples.trim(needed_ms)


def preview(db: Database, key: bytes, destination: Series) -> Sample | None:
    """Return the open bucket of the rule that writes to ``key`` (LATEST), or None."""
    source = destination.active_source(key, db.peek)
    if source is None:
        return None
    destination.was_previewed = True
    rule, newest, stored = source.rules[key], source.samples.last(), destination.samples.last()
    if newest is None:
        return None
    open_ms = rule.buckets.start(newest[0])
    times, values = _aggregate(source, rule, max(open_ms, rule.pending_ms), TIME_MAX + 1)
    return (times[0], values[0]) if times and (stored is None or stored[0] < times[0]) else None


def _update(source: Series, rule: Rule, destination: Series, edits: Sequence[Span]) -> bool:
    """Write the buckets that have been closed or edited. Return whether there were any."""
    newest = source.samples.last()
    open_ms = 0 if newest is None else rule.buckets.start(newest[0])
    is_changed = False
    if rule.pending_ms < open_ms:
        closed = _aggregate(source, rule, rule.pending_ms, open_ms)
        if closed.times:
            is_changed = _store(destination, closed.times[0], closed.times[-1], closed)
        rule.pending_ms = open_ms
    for start_ms, end_ms in _edited_buckets(source, rule, edits):
        closed = _aggregate(source, rule, start_ms, min(end_ms, open_ms))
        is_changed |= _store(destination, start_ms, end_ms - 1, closed)
        if end_ms > open_ms:
            rule.pending_ms = max(0, open_ms)
    return is_changed


def _edited_buckets(source: Series, rule: Rule, edits: Sequence[Span]) -> list[tuple[int, int]]:
    """Return the buckets that depend on the edited ranges, as disjoint (start, end) pairs."""
    buckets, newest = rule.buckets, source.samples.last()
    merged: list[tuple[int, int]] = []
    for low_ms, high_ms in sorted(edits):
        if newest is not None:
            low_ms = min(low_ms, newest[0])  # deleting the newest samples reopens a bucket
        if rule.aggregator == b"twa" and (near := source.samples.window(low_ms, high_ms).times):
            # The buckets of the adjacent samples are interpolated towards the edited ones.
            high_ms = max(high_ms, near[-1])
            if near[0] >= buckets.start(source.floor_ms):
                low_ms = min(low_ms, near[0])
        start_ms, end_ms = buckets.start(low_ms), buckets.start(high_ms) + buckets.duration_ms
        if merged and start_ms <= merged[-1][1]:
            earlier = merged.pop()
            start_ms, end_ms = min(start_ms, earlier[0]), max(end_ms, earlier[1])
        merged.append((start_ms, end_ms))
    return merged


def _aggregate(source: Series, rule: Rule, start_ms: int, end_ms: int) -> Run:
    """Return one sample for each bucket that has data from ``start_ms`` up to ``end_ms``."""
    if start_ms >= end_ms:
        return Run.of()
    span = Aggregation(source.samples.window(start_ms, end_ms - 1), start_ms, end_ms, rule.buckets)
    starts = [each for each in span.occupied_starts() if each < end_ms]
    return Run.of((max(0, at), row[0]) for at, row in span.rows(starts, [rule.aggregator]))


def _store(destination: Series, low_ms: int, high_ms: int, new: Run) -> bool:
    """Replace a range of the destination, within its retention. Return whether it was written."""
    low_ms = max(low_ms, destination.oldest_allowed_ms())
    new = new.part(*new.indexes(low_ms, high_ms))
    last = destination.samples.last()
    if last is not None and low_ms <= last[0]:
        return bool(destination.replace(low_ms, high_ms, new) or new.times)
    for time_ms, value in zip(*new, strict=True):
        destination.add(time_ms, value, b"last")
    return bool(new.times)
