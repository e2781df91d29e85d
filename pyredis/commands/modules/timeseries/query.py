"""Range queries: select the samples of a series, filter them, and aggregate them."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import islice
from typing import Final

from pyredis.commands.args import double
from pyredis.commands.modules.timeseries import options as parse
from pyredis.commands.modules.timeseries.aggregation import (
    Aggregation,
    Buckets,
    Row,
    numbers_in,
    statistic,
)
from pyredis.commands.modules.timeseries.options import Grammar, Options
from pyredis.commands.modules.timeseries.samples import TIME_MAX, Run, Sample
from pyredis.commands.modules.timeseries.series import Series, tsdb_error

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


class Query:
    """The range and the options of one command, which may be applied to several series."""

    def __init__(self, low: bytes, high: bytes, options: Options, is_reversed: bool) -> None:
        """Parse the arguments. Raises Error."""
        self._low_ms, self._high_ms = parse.time_range(low, high)
        self._step = -1 if is_reversed else 1
        self._with_empty = b"EMPTY" in options
        self._empty_values = 0
        self._count: int | None = None
        self._times: set[int] | None = None
        self._bounds: list[float] = []
        self._buckets: Buckets | None = None
        self._offset_ms = 0
        self.aggregators: list[bytes] = []
        if b"COUNT" in options:
            self._count = parse.natural(options[b"COUNT"][0], "Invalid COUNT value", low=1)
        if b"FILTER_BY_TS" in options:
            error = "FILTER_BY_TS one or more arguments are missing"
            self._times = {parse.natural(word, error) for word in options[b"FILTER_BY_TS"]}
            if not self._times:
                raise tsdb_error(error)
        for word, name in zip(options.get(b"FILTER_BY_VALUE", ()), ("MIN", "MAX"), strict=False):
            self._bounds.append(double(word, f"ERR TSDB: Couldn't parse {name}"))
        if b"AGGREGATION" in options:
            self._parse_aggregation(low, high, options)
            return
        for option in b"ALIGN", b"BUCKETTIMESTAMP", b"EMPTY":
            if option in options:
                raise tsdb_error(f"{option.decode()} parameter can only be used with AGGREGATION")

    def _parse_aggregation(self, low: bytes, high: bytes, options: Options) -> None:
        names, duration = options[b"AGGREGATION"]
        if names.count(b",") >= AGGREGATORS_MAX:
            raise tsdb_error(f"a query cannot have more than {AGGREGATORS_MAX} aggregators")
        self.aggregators = list(map(parse.aggregator, names.split(b",")))
        duration_ms = parse.bucket_duration(duration)
        [align] = options.get(b"ALIGN", [b"0"])
        if align.lower() in (b"-", b"start"):
            if low == b"-":
                raise tsdb_error("start alignment can only be used with explicit start timestamp")
            align = low
        elif align.lower() in (b"+", b"end"):
            if high == b"+":
                raise tsdb_error("end alignment can only be used with explicit end timestamp")
            align = high
        self._buckets = Buckets(duration_ms, parse.natural(align, "unknown ALIGN parameter"))
        [place] = options.get(b"BUCKETTIMESTAMP", [b"-"])
        halves = _HALVES[parse.one_of(place, _HALVES, "unknown BUCKETTIMESTAMP parameter")]
        self._offset_ms = duration_ms * halves // 2

    def rows(self, series: Series, latest: Sample | None = None) -> list[Row]:
        """Return the result for a series, with ``latest`` as an additional, newest sample.

        Raises Error once the command has reported too many empty buckets.
        """
        is_filtered = self._times is not None or bool(self._bounds)
        wanted = 0 if is_filtered or self._buckets else (self._count or 0) * self._step
        run = series.window(self._low_ms, self._high_ms, wanted)
        if latest is not None:
            run.append(*latest)
        if is_filtered:
            run = Run.of(filter(self._accepts, zip(*run, strict=True)))
        if self._buckets is None:
            indexes = range(*run.indexes(self._low_ms, self._high_ms))[:: self._step]
            return [(run.times[at], (run.values[at],)) for at in indexes[: self._count]]
        span = Aggregation(run, self._low_ms, self._high_ms, self._buckets)
        return [
            (min(max(0, start_ms + self._offset_ms), TIME_MAX), values)
            for start_ms, values in islice(self._aggregate(span), self._count)
        ]

    def _accepts(self, sample: Sample) -> bool:
        if not self._low_ms <= sample[0] <= self._high_ms:
            return True  # a neighbor of the range, which shows that the series continues
        return (self._times is None or sample[0] in self._times) and (
            not self._bounds or self._bounds[0] <= sample[1] <= self._bounds[1]
        )

    def _aggregate(self, span: Aggregation) -> Iterator[Row]:
        occupied = span.occupied_starts()
        if not self._with_empty:
            return span.rows(occupied[:: self._step], self.aggregators)
        starts = span.all_starts()[:: self._step][: self._count or TIME_MAX]  # fits in len()
        empty = len(starts) - sum(start_ms in starts for start_ms in occupied)
        self._empty_values += empty * len(self.aggregators)
        if self._empty_values > EMPTY_VALUES_MAX:
            raise tsdb_error(f"EMPTY cannot add more than {EMPTY_VALUES_MAX} values to a reply")
        return span.rows(starts, self.aggregators, with_empty=True)

    def combine(self, results: Iterable[Sequence[Row]], reducer: bytes) -> list[Row]:
        """Merge the results for several series, reducing the values at each timestamp to one."""
        columns: dict[int, list[float]] = {}
        for rows in results:
            for time_ms, values in rows:
                columns.setdefault(time_ms, []).extend(values)
        return [
            (time_ms, (statistic(reducer, numbers_in(columns[time_ms]), len(columns[time_ms])),))
            for time_ms in sorted(columns)[:: self._step][: self._count]
        ]
