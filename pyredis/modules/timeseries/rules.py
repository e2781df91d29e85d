"""A compaction rule, and the running state of its open bucket."""

from collections.abc import Callable
from copy import copy
from dataclasses import dataclass, field
from math import isnan, sqrt
from typing import Final

from pyredis.modules.timeseries.aggregation import Buckets, interpolate
from pyredis.modules.timeseries.samples import Run, Sample, Samples
from pyredis.modules.timeseries.summary import Summary


def _variance(summary: Summary, correction: int) -> float:
    # Rounding can make the difference negative.
    return max(0.0, summary.squares - summary.total * summary.total / summary.count) / max(
        1, summary.count - correction
    )


def _time_weighted_average(summary: Summary) -> float:
    span_ms = summary.last_ms - summary.first_ms
    return summary.area / span_ms if span_ms else summary.last


_RESULTS: Final[dict[bytes, Callable[[Summary], float]]] = {
    b"min": lambda summary: summary.low,
    b"max": lambda summary: summary.high,
    b"sum": lambda summary: summary.total,
    b"avg": lambda summary: summary.total / summary.count,
    b"count": lambda summary: summary.count,
    b"first": lambda summary: summary.first,
    b"last": lambda summary: summary.last,
    b"range": lambda summary: summary.high - summary.low,
    b"std.p": lambda summary: sqrt(_variance(summary, 0)),
    b"std.s": lambda summary: sqrt(_variance(summary, 1)),
    b"var.p": lambda summary: _variance(summary, 0),
    b"var.s": lambda summary: _variance(summary, 1),
    b"twa": _time_weighted_average,
    b"countnan": lambda summary: summary.length - summary.count,
    b"countall": lambda summary: summary.length,
}
NUMBERED: Final = dict(enumerate(_RESULTS, 1))
"""The aggregators by their number in Redis' files."""


@dataclass(slots=True)
class Rule:
    """A compaction rule. Its open bucket begins at ``start_ms``, which is None without samples."""

    aggregator: bytes
    buckets: Buckets
    start_ms: int | None = None
    summary: Summary = field(default_factory=Summary)
    before: Sample | None = None
    """For ``twa``, the last sample of an earlier bucket, until the open one has a number."""
    missed_ms: int | None = None
    """The first bucket that could not be written because the destination was absent."""

    def copy(self) -> Rule:
        """Return an independent copy."""
        clone = copy(self)
        clone.summary = copy(self.summary)
        return clone

    @property
    def has_samples(self) -> bool:
        """Whether the open bucket has a sample that the aggregator counts."""
        if self.aggregator in (b"countnan", b"countall"):
            return _RESULTS[self.aggregator](self.summary) > 0
        return self.summary.count > 0

    def result(self) -> Sample | None:
        """Return the open bucket as a sample, or None if it has nothing to report. O(1)."""
        if self.start_ms is None or not self.has_samples:
            return None
        return max(0, self.start_ms), float(_RESULTS[self.aggregator](self.summary))

    def add(self, previous: Sample | None, sample: Sample, closed: Run) -> None:
        """Include a new sample that follows ``previous``. O(1).

        If it closes a bucket, the result is appended to ``closed``.
        """
        time_ms, value = sample
        if self.start_ms is None:
            self.start_ms = self.buckets.start(time_ms)
        elif not 0 <= time_ms - self.start_ms < self.buckets.duration_ms:
            is_weighted = self.aggregator == b"twa"
            summary = self.summary
            if is_weighted and summary.count and not isnan(value):
                end_ms = self.start_ms + self.buckets.duration_ms
                summary.add(*interpolate((summary.last_ms, summary.last), sample, end_ms))
            if result := self.result():
                closed.append(*result)
            self.start_ms = self.buckets.start(time_ms)
            self.summary = Summary()
            self.before = previous if is_weighted and previous and not isnan(previous[1]) else None
        if self.before is not None and not isnan(value):
            self._begin_line(sample)
        self.summary.add(time_ms, value)

    def _extend(self, later: Summary) -> None:
        """Include the samples of a chunk within the open bucket."""
        if self.before is not None and later.count:
            self._begin_line((later.first_ms, later.first))
        self.summary.extend(later)

    def _begin_line(self, first: Sample) -> None:
        """Include the point at which the line to the first number enters the bucket."""
        assert self.before is not None
        assert self.start_ms is not None
        self.summary.add(*interpolate(self.before, first, self.start_ms))
        self.before = None

    def replay(self, samples: Samples, start_ms: int, end_ms: int) -> Run:
        """Compute the buckets in a range of whole ones again, and return those that are closed.

        If no later sample exists, the last is the open one, and replaces the running state.
        """
        fresh = Rule(self.aggregator, self.buckets)
        closed = Run.of()
        previous = None
        for piece in samples.pieces(start_ms, end_ms - 1, self.buckets.start):
            if isinstance(piece, tuple):
                fresh.add(previous, piece, closed)
                previous = piece
            else:
                fresh._extend(Summary.unpacked(piece))
        if previous is None or previous[0] < end_ms:
            self.start_ms = fresh.start_ms
            self.summary = fresh.summary
            self.before = fresh.before
        return closed.part(*closed.indexes(start_ms, end_ms - 1))
