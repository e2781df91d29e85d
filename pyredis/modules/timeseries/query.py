"""Range queries: select the samples of a series, filter them, and aggregate them."""

from collections.abc import Iterable, Iterator, Sequence
from itertools import islice
from math import isnan, nan
from typing import Final, NamedTuple

from pyredis.commands.args import double
from pyredis.modules.timeseries import options as parse
from pyredis.modules.timeseries.aggregation import (
    Aggregation,
    Buckets,
    Row,
    numbers_in,
    statistic,
)
from pyredis.modules.timeseries.options import Grammar, Options
from pyredis.modules.timeseries.samples import TIME_MAX, Run, Sample
from pyredis.modules.timeseries.series import Series, tsdb_error

AGGREGATORS_MAX: Final = 16
EMPTY_VALUES_MAX: Final = 10_000
"""The most values that one command reports for empty buckets, which no stored data limits."""

RANGE_OPTIONS: Final[Grammar] = {
    **dict.fromkeys((b"LATEST", b"EMPTY"), 0),
    **dict.fromkeys((b"COUNT", b"ALIGN", b"BUCKETTIMESTAMP"), 1),
    **dict.fromkeys((b"FILTER_BY_VALUE", b"AGGREGATION"), 2),
    b"FILTER_BY_TS": lambda at, word: word.isdigit(),
}
_HALVES: Final = {
    **dict.fromkeys((b"-", b"start", b"low"), 0),
    **dict.fromkeys((b"~", b"mid"), 1),
    **dict.fromkeys((b"+", b"end", b"high"), 2),
}
"""Where in its bucket each form of BUCKETTIMESTAMP puts a result, in halves of the duration."""


class Column(NamedTuple):
    """One of the series that ``Query.join`` combines."""

    series: Series
    latest: Sample | None
    aggregators: list[bytes]


class _Bucketing(NamedTuple):
    """How AGGREGATION divides time, and which timestamp it reports for a bucket."""

    buckets: Buckets
    offset_ms: int  # the distance of the reported timestamp from the start of its bucket

    def timestamp(self, start_ms: int) -> int:
        """Return the timestamp to report for the bucket that begins at ``start_ms``."""
        return min(max(0, start_ms) + self.offset_ms, TIME_MAX)


class Query:
    """The range and the options of one command, which may be applied to several series."""

    def __init__(self, low: bytes, high: bytes, options: Options, *, is_reversed: bool) -> None:
        """Parse the arguments. Raises Error."""
        self._low_ms, self._high_ms = parse.time_range(low, high)
        self._is_reversed = is_reversed
        self._count = _parse_count(options)
        self._timestamps = _parse_timestamps(options)
        self._value_range = _parse_value_range(options)
        self.aggregators = _parse_aggregators(options)
        self._bucketing = _parse_bucketing(low, high, options)
        self._with_empty = b"EMPTY" in options
        self._empty_values = 0  # reported so far, for all series

    def rows(self, series: Series, latest: Sample | None = None) -> list[Row]:
        """Return the result for a series, with ``latest`` as an additional, newest sample.

        Raises Error once the command has reported too many empty buckets.
        """
        run = self._select(series, latest)
        if self._bucketing is None:
            begin, end = run.indexes(self._low_ms, self._high_ms)
            indexes = self._in_reply_order(range(begin, end))[: self._count]
            return [(run.times[at], (run.values[at],)) for at in indexes]
        buckets = self._bucketing.buckets
        carried = nan
        if self._with_empty and b"last" in self.aggregators:
            before = self._neighbor(series, 0, buckets.start(self._low_ms) - 1, from_end=True)
            carried = before.values[0] if before.values else nan
        aggregation = Aggregation(run, self._low_ms, self._high_ms, buckets, carried)
        rows = islice(self._aggregate(aggregation), self._count)
        return [(self._bucketing.timestamp(start_ms), values) for start_ms, values in rows]

    def combine(self, results: Iterable[Sequence[Row]], reducer: bytes) -> list[Row]:
        """Merge the results for several series, reducing the values at each timestamp to one."""
        values_at: dict[int, list[float]] = {}
        for rows in results:
            for time_ms, values in rows:
                values_at.setdefault(time_ms, []).extend(values)
        combined: list[Row] = []
        for time_ms in self._in_reply_order(sorted(values_at))[: self._count]:
            values = values_at[time_ms]
            reduced = statistic(reducer, numbers_in(values), len(values))
            combined.append((time_ms, (reduced,)))
        return combined

    def join(self, columns: Sequence[Column]) -> list[Row]:
        """Return a row for each timestamp of several series, with NaN where one has no value."""
        tables: list[tuple[dict[int, Sequence[float]], Sequence[float]]] = []
        for series, latest, aggregators in columns:
            self.aggregators = aggregators
            missing = [nan] * max(1, len(aggregators))
            tables.append((dict(self.rows(series, latest)), missing))
        times = sorted({time_ms for table, _ in tables for time_ms in table})
        return [
            (time_ms, [value for table, missing in tables for value in table.get(time_ms, missing)])
            for time_ms in self._in_reply_order(times)[: self._count]
        ]

    def _in_reply_order(self, ascending: Sequence[int]) -> Sequence[int]:
        return ascending[::-1] if self._is_reversed else ascending

    def _select(self, series: Series, latest: Sample | None) -> Run:
        """Return the samples that pass the filters, and the neighbors of the range."""
        is_filtered = self._timestamps is not None or self._value_range is not None
        # COUNT limits rows. It can limit the reading only if every sample becomes a row.
        limit = None if is_filtered or self._bucketing is not None else self._count
        run = series.window(self._low_ms, self._high_ms, limit, from_end=self._is_reversed)
        if self._with_empty or b"twa" in self.aggregators:
            inside = run.part(*run.indexes(self._low_ms, self._high_ms))
            run = self._neighbor(series, 0, self._low_ms - 1, from_end=True)
            run.extend(inside)
            run.extend(self._neighbor(series, self._high_ms + 1, TIME_MAX, from_end=False))
        if latest is not None:
            run.append(*latest)
        if is_filtered:
            return Run.of(filter(self._accepts, zip(run.times, run.values, strict=True)))
        return run

    def _neighbor(self, series: Series, low_ms: int, high_ms: int, *, from_end: bool) -> Run:
        """Return the first or last number in a range that passes the filters, if there is one."""
        limit = 1
        while low_ms <= high_ms:
            run = series.window(low_ms, high_ms, limit, from_end=from_end)
            indexes = range(*run.indexes(low_ms, high_ms))
            for at in (indexes[::-1] if from_end else indexes)[:limit]:
                if not isnan(run.values[at]) and self._accepts((run.times[at], run.values[at])):
                    return run.part(at, at + 1)
            if len(indexes) < limit:
                break
            limit *= 16
        return Run.of()

    def _accepts(self, sample: Sample) -> bool:
        time_ms, value = sample
        if self._timestamps is not None and time_ms not in self._timestamps:
            return False
        if self._value_range is None:
            return True
        minimum, maximum = self._value_range
        return minimum <= value <= maximum

    def _aggregate(self, aggregation: Aggregation) -> Iterator[Row]:
        occupied = aggregation.occupied_starts()
        if not self._with_empty:
            return aggregation.rows(self._in_reply_order(occupied), self.aggregators)
        # Without a limit, the range could have more buckets than ``len`` can count.
        limit = TIME_MAX if self._count is None else self._count
        starts = self._in_reply_order(aggregation.all_starts())[:limit]
        empty_buckets = len(starts) - sum(start_ms in starts for start_ms in occupied)
        self._empty_values += empty_buckets * len(self.aggregators)
        if self._empty_values > EMPTY_VALUES_MAX:
            raise tsdb_error(f"EMPTY cannot add more than {EMPTY_VALUES_MAX} values to a reply")
        return aggregation.rows(starts, self.aggregators, with_empty=True)


def _parse_count(options: Options) -> int | None:
    if b"COUNT" not in options:
        return None
    [count] = options[b"COUNT"]
    return parse.natural(count, "Invalid COUNT value", low=1)


def _parse_timestamps(options: Options) -> set[int] | None:
    words = options.get(b"FILTER_BY_TS")
    if words is None:
        return None
    error = "FILTER_BY_TS one or more arguments are missing"
    if not words:
        raise tsdb_error(error)
    return {parse.natural(word, error) for word in words}


def _parse_value_range(options: Options) -> tuple[float, float] | None:
    if b"FILTER_BY_VALUE" not in options:
        return None
    minimum, maximum = options[b"FILTER_BY_VALUE"]
    return (
        double(minimum, "ERR TSDB: Couldn't parse MIN"),
        double(maximum, "ERR TSDB: Couldn't parse MAX"),
    )


def _parse_aggregators(options: Options) -> list[bytes]:
    if b"AGGREGATION" not in options:
        return []
    names, _duration = options[b"AGGREGATION"]
    return parse_aggregators(names)


def parse_aggregators(names: bytes) -> list[bytes]:
    """Parse aggregators that are separated by commas. Raises Error."""
    if names.count(b",") >= AGGREGATORS_MAX:
        raise tsdb_error(f"a query cannot have more than {AGGREGATORS_MAX} aggregators")
    return [parse.aggregator(name) for name in names.split(b",")]


def _parse_bucketing(low: bytes, high: bytes, options: Options) -> _Bucketing | None:
    if b"AGGREGATION" not in options:
        for option in (b"ALIGN", b"BUCKETTIMESTAMP", b"EMPTY"):
            if option in options:
                raise tsdb_error(f"{option.decode()} parameter can only be used with AGGREGATION")
        return None
    _names, duration = options[b"AGGREGATION"]
    duration_ms = parse.bucket_duration(duration)
    buckets = Buckets(duration_ms, _parse_alignment(low, high, options))
    [place] = options.get(b"BUCKETTIMESTAMP", [b"-"])
    halves = _HALVES[parse.one_of(place, _HALVES, "unknown BUCKETTIMESTAMP parameter")]
    return _Bucketing(buckets, offset_ms=duration_ms * halves // 2)


def _parse_alignment(low: bytes, high: bytes, options: Options) -> int:
    """Return a time at which a bucket begins. ALIGN may refer to a bound of the range."""
    [align] = options.get(b"ALIGN", [b"0"])
    if align.lower() in (b"-", b"start"):
        if low == b"-":
            raise tsdb_error("start alignment can only be used with explicit start timestamp")
        align = low
    elif align.lower() in (b"+", b"end"):
        if high == b"+":
            raise tsdb_error("end alignment can only be used with explicit end timestamp")
        align = high
    return parse.natural(align, "unknown ALIGN parameter")
