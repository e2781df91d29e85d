"""Aggregators, which reduce the samples of each time bucket to one number.

NaN marks a missing measurement. Only ``countnan`` and ``countall`` count such samples.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import reduce
from itertools import filterfalse, pairwise
from math import isnan, nan, sqrt
from operator import add, itemgetter
from typing import Final, NamedTuple

from pyredis.modules.timeseries.samples import Run, Sample

Row = tuple[int, Sequence[float]]
"""A timestamp with one value for each aggregator."""


def _sum(numbers: Iterable[float]) -> float:
    # The built-in ``sum`` compensates its rounding, but the result must have Redis' bits.
    return reduce(add, numbers, 0.0)


def _variance(numbers: Sequence[float], correction: int) -> float:
    mean = _sum(numbers) / len(numbers)
    return _sum([(x - mean) * (x - mean) for x in numbers]) / max(1, len(numbers) - correction)


_STATISTICS: Final[dict[bytes, Callable[[Sequence[float]], float]]] = {
    b"avg": lambda numbers: _sum(numbers) / len(numbers),
    b"sum": _sum,
    b"min": min,
    b"max": max,
    b"range": lambda numbers: max(numbers) - min(numbers),
    b"first": itemgetter(0),
    b"last": itemgetter(-1),
    b"var.p": lambda numbers: _variance(numbers, 0),
    b"var.s": lambda numbers: _variance(numbers, 1),
    b"std.p": lambda numbers: sqrt(_variance(numbers, 0)),
    b"std.s": lambda numbers: sqrt(_variance(numbers, 1)),
}
_COUNTS: Final[dict[bytes, Callable[[int, int], int]]] = {
    b"count": lambda numbers, samples: numbers,
    b"countnan": lambda numbers, samples: samples - numbers,
    b"countall": lambda numbers, samples: samples,
}
AGGREGATORS: Final = frozenset((*_STATISTICS, *_COUNTS, b"twa"))
REDUCERS: Final = AGGREGATORS - {b"first", b"last", b"twa"}
"""The aggregators that do not depend on order, and so can combine several series."""


def statistic(name: bytes, numbers: Sequence[float], samples: int) -> float:
    """Apply any aggregator but ``twa`` to the ``numbers`` among so many ``samples``."""
    if name in _COUNTS:
        return float(_COUNTS[name](len(numbers), samples))
    return _STATISTICS[name](numbers) if numbers else nan


def numbers_in(values: Iterable[float]) -> list[float]:
    """Return the values that are not NaN."""
    return list(filterfalse(isnan, values))


class Buckets(NamedTuple):
    """A division of time into intervals, one of which starts at ``align_ms``."""

    duration_ms: int
    align_ms: int = 0

    def start(self, time_ms: int) -> int:
        """Return the start of the bucket that contains a time. The first one may be negative."""
        return time_ms - (time_ms - self.align_ms) % self.duration_ms


class Aggregation(NamedTuple):
    """The samples from ``low_ms`` to ``high_ms`` inclusive, divided into buckets.

    ``run`` also has the nearest number on each side of that range, for interpolation.
    """

    run: Run
    low_ms: int
    high_ms: int
    buckets: Buckets
    carried: float = nan
    """The last number before the first bucket, which ``last`` reports until the range has one."""

    def all_starts(self) -> range:
        """Return the starts of all buckets in the range, from the first to the last sample."""
        times = self.run.times
        buckets = self.buckets
        if not times:
            return range(0)
        low_ms, high_ms = max(self.low_ms, times[0]), min(self.high_ms, times[-1])
        if low_ms > high_ms:
            return range(0)
        return range(buckets.start(low_ms), high_ms + 1, buckets.duration_ms)

    def occupied_starts(self) -> list[int]:
        """Return the starts of the buckets that have samples."""
        starts = []
        run = self.run
        at, end = run.indexes(self.low_ms, self.high_ms)
        while at < end:
            start_ms = self.buckets.start(run.times[at])
            starts.append(start_ms)
            _, at = run.indexes(start_ms, start_ms + self.buckets.duration_ms - 1)
        return starts

    def rows(
        self, starts: Iterable[int], names: Sequence[bytes], *, with_empty: bool = False
    ) -> Iterator[Row]:
        """Yield the start and the aggregates of each of these buckets.

        Without ``with_empty``, a bucket is skipped if it has nothing that an aggregator counts.
        """
        run = self.run
        low_ms, high_ms = self.low_ms, self.high_ms
        duration_ms = self.buckets.duration_ms
        keeps_all = with_empty or b"countall" in names
        counts_nan = b"countnan" in names
        counts_numbers = set(names) != {b"countnan"}
        known = _without_nan(run) if b"twa" in names or b"last" in names else run
        for start_ms in starts:
            from_ms = max(start_ms, low_ms)
            end_ms = start_ms + duration_ms
            last_ms = min(end_ms - 1, high_ms)
            begin, end = run.indexes(from_ms, last_ms)
            numbers = numbers_in(run.values[begin:end]) if begin < end else []
            has_nan = len(numbers) < end - begin
            if not (keeps_all or (counts_numbers and numbers) or (counts_nan and has_nan)):
                continue
            row = dict.fromkeys(names, nan)  # a repeated aggregator is computed once
            for name in row:
                if name == b"twa":
                    inside = known.indexes(from_ms, last_ms)
                    row[name] = _weighted_average(known, *inside, from_ms, min(end_ms, high_ms))
                elif numbers or name not in (b"sum", b"last"):
                    row[name] = statistic(name, numbers, end - begin)
                elif name == b"sum":
                    row[name] = 0.0
                else:
                    first, after = known.indexes(low_ms, last_ms)
                    row[name] = known.values[after - 1] if first < after else self.carried
            yield start_ms, [row[name] for name in names]


def _without_nan(run: Run) -> Run:
    if not any(map(isnan, run.values)):
        return run
    return Run.of(sample for sample in zip(*run, strict=True) if not isnan(sample[1]))


def interpolate(left: Sample, right: Sample, time_ms: int) -> Sample:
    """Return the point at a time on the line through two samples."""
    left_ms, left_value = left
    right_ms, right_value = right
    span_ms = (right_ms - left_ms) or 1  # The loaded state of a rule may have any time.
    return time_ms, left_value + (right_value - left_value) * (time_ms - left_ms) / span_ms


def _weighted_average(run: Run, begin: int, end: int, from_ms: int, to_ms: int) -> float:
    """Return the mean height of the line through a bucket's samples (the trapezoidal rule).

    The line extends to an edge of the bucket if there is a sample beyond that edge.
    """
    times, values = run
    before = begin > 0
    after = end < len(times)
    indexes = range(begin - 1 if before else begin, end + 1 if after else end)
    points = [(times[at], values[at]) for at in indexes]
    if not points or (len(points) == 1 and (before or after)):
        return nan
    first = interpolate(points[0], points[1], from_ms) if before else points[0]
    last = interpolate(points[-2], points[-1], to_ms) if after else points[-1]
    if first[0] == last[0]:
        return first[1]
    points[0] = first
    points[-1] = last
    area = 0.0
    for (left_ms, left_value), (right_ms, right_value) in pairwise(points):
        area += (left_value + right_value) * (right_ms - left_ms) / 2
    return area / (last[0] - first[0])
