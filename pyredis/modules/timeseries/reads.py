"""The TS.* commands that read series, by key or by label."""

from collections.abc import Iterable, Mapping, Sequence
from math import isnan
from typing import Final

from pyredis.engine.context import Context
from pyredis.modules.family import FamilyCommands, info_reply
from pyredis.modules.timeseries import options as parse
from pyredis.modules.timeseries.aggregation import REDUCERS, Row
from pyredis.modules.timeseries.compaction import preview
from pyredis.modules.timeseries.labels import LABELS_MAX, find, parse_filter
from pyredis.modules.timeseries.options import Grammar, Options, split_options
from pyredis.modules.timeseries.query import RANGE_OPTIONS, Query
from pyredis.modules.timeseries.record import SeriesType
from pyredis.modules.timeseries.samples import SAMPLE_BYTES, Sample, Samples
from pyredis.modules.timeseries.series import Series, tsdb_error
from pyredis.modules.timeseries.writes import existing
from pyredis.node.context import NodeContext
from pyredis.protocol.resp import Error, Reply, SetReply, Simple

command = FamilyCommands("timeseries", since="1.0.0")

_KEYWORDS: Final = {*RANGE_OPTIONS, b"WITHLABELS", b"SELECTED_LABELS", b"FILTER", b"GROUPBY"}
_BY_LABEL_OPTIONS: Final[Grammar] = {
    **RANGE_OPTIONS,
    b"WITHLABELS": 0,
    b"SELECTED_LABELS": lambda at, word: word.upper() not in _KEYWORDS,
    b"FILTER": lambda at, word: word.upper() not in _KEYWORDS,
    b"GROUPBY": 3,
}

_SELECTION: Final = (
    "from-timestamp to-timestamp [LATEST] [FILTER_BY_TS timestamp:integer [timestamp:integer ...]] "
    "[FILTER_BY_VALUE min:double max:double]"
)
_AGGREGATION: Final = (
    "[COUNT count] [ALIGN align] [AGGREGATION aggregators bucket-duration:integer] "
    "[BUCKETTIMESTAMP bucket-timestamp] [EMPTY]"
)
_LABELS: Final = "labels=[WITHLABELS | SELECTED_LABELS label [label ...]]"
_FILTER: Final = "FILTER filter [filter ...]"
_RANGE: Final = f"key {_SELECTION} {_AGGREGATION}"
_MRANGE: Final = f"{_SELECTION} {_LABELS} {_AGGREGATION} {_FILTER} [GROUPBY label REDUCE reducer]"
_BY_SAMPLES: Final = "O(N) if the range holds N samples"
_BY_SERIES: Final = "O(N) if N series match the most selective filter, plus sorting the result"


# Replies


def _number(ctx: Context, value: float) -> Reply:
    """Return a value as Redis' module does: in RESP2 as a simple string."""
    if ctx.resp3:
        return value
    return Simple(b"NaN" if isnan(value) else repr(value).removesuffix(".0").encode())


def _rows(ctx: Context, rows: Sequence[Row]) -> Reply:
    return [[time_ms, *[_number(ctx, value) for value in values]] for time_ms, values in rows]


def _pairs(ctx: Context, labels: Iterable[tuple[bytes, bytes | None]]) -> Reply:
    return dict(labels) if ctx.resp3 else list(labels)


def _by_name(ctx: Context, entries: Mapping[bytes, list[Reply]]) -> Reply:
    return dict(entries) if ctx.resp3 else [[name, *entry] for name, entry in entries.items()]


# One series


def _latest(ctx: Context, key: bytes, series: Series, options: Options) -> Sample | None:
    return preview(ctx.db, key, series) if b"LATEST" in options else None


def _newest(ctx: Context, key: bytes, series: Series, options: Options) -> Reply:
    sample = _latest(ctx, key, series, options) or series.samples.last()
    return [] if sample is None else [sample[0], _number(ctx, sample[1])]


@command.read("TS.GET", -2, "key [LATEST]", "O(1)")
def ts_get(ctx: Context, key: bytes, *words: bytes) -> Reply:
    """Returns the newest sample of a time series."""
    options = split_options(words, {b"LATEST": 0})
    if len(words) != len(options):
        raise tsdb_error("wrong 3rd argument")
    return _newest(ctx, key, existing(ctx.db.read_as(key, Series)), options)


def _range(ctx: Context, key: bytes, words: Sequence[bytes], *, is_reversed: bool) -> Reply:
    series = existing(ctx.db.read_as(key, Series))
    options = split_options(words[2:], RANGE_OPTIONS)
    query = Query(words[0], words[1], options, is_reversed=is_reversed)
    return _rows(ctx, query.rows(series, _latest(ctx, key, series, options)))


@command.read("TS.RANGE", -4, _RANGE, _BY_SAMPLES)
def ts_range(ctx: Context, key: bytes, *words: bytes) -> Reply:
    """Returns the samples or aggregates in a range of time, oldest first."""
    return _range(ctx, key, words, is_reversed=False)


@command.read("TS.REVRANGE", -4, _RANGE, _BY_SAMPLES, since="1.4.0")
def ts_revrange(ctx: Context, key: bytes, *words: bytes) -> Reply:
    """Returns the samples or aggregates in a range of time, newest first."""
    return _range(ctx, key, words, is_reversed=True)


def _chunks(samples: Samples) -> list[Reply]:
    chunks = [
        _chunk_info(chunk.first_ms, chunk.last_ms, chunk.length, len(chunk.data))
        for chunk in samples.chunks
    ]
    times = samples.tail.times
    if times:
        chunks.append(_chunk_info(times[0], times[-1], len(times), SAMPLE_BYTES * len(times)))
    return chunks


def _chunk_info(first_ms: int, last_ms: int, length: int, size_bytes: int) -> Reply:
    fields = {
        b"startTimestamp": first_ms,
        b"endTimestamp": last_ms,
        b"samples": length,
        b"size": size_bytes,
        b"bytesPerSample": size_bytes / length,
    }
    return info_reply(fields)


@command.read("TS.INFO", -2, "key [DEBUG]", "O(1); with DEBUG, O(N) for N chunks")
def ts_info(ctx: Context, key: bytes, *words: bytes) -> Reply:
    """Returns the settings, rules and statistics of a time series."""
    series = existing(ctx.db.read_as(key, Series))
    samples = series.samples
    rules: dict[bytes, list[Reply]] = {}
    for name in series.destinations(key, ctx.db.peek):
        rule = series.rules[name]
        duration_ms, align_ms = rule.buckets
        rules[name] = [duration_ms, Simple(rule.aggregator.upper()), align_ms]
    fields: dict[bytes, Reply] = {
        b"totalSamples": len(samples) - samples.rank(series.floor_ms),
        b"memoryUsage": SeriesType().memory_bytes(series),
        b"firstTimestamp": samples.first_from(series.floor_ms) or 0,
        b"lastTimestamp": samples.tail.times[-1] if samples else 0,
        b"retentionTime": series.retention_ms,
        b"chunkCount": len(samples.chunks) + 1,
        b"chunkSize": samples.chunk_size,
        b"chunkType": Simple(b"compressed" if samples.is_compressed else b"uncompressed"),
        b"duplicatePolicy": Simple(series.policy),
        b"labels": _pairs(ctx, series.labels.items()),
        b"sourceKey": series.source if series.active_source(key, ctx.db.peek) else None,
        b"rules": _by_name(ctx, rules),
        b"ignoreMaxTimeDiff": series.ignore_ms,
        b"ignoreMaxValDiff": series.ignore_value,
    }
    if split_options(words, {b"DEBUG": 0}):
        fields |= {b"keySelfName": key, b"Chunks": _chunks(samples)}
    return info_reply(fields)


# Series by label


def _readable(ctx: NodeContext, keys: list[bytes]) -> list[bytes]:
    entry = ctx.engine.table.find(ctx.argv)
    assert entry is not None
    return ctx.node.enforcer.readable_keys(ctx.session, entry, ctx.argv, keys)


def _select(ctx: NodeContext, options: Options) -> dict[bytes, Series]:
    """Check the options about labels, and return the series that match. Raises Error."""
    if b"FILTER" not in options:
        raise tsdb_error("missing FILTER argument")
    if b"SELECTED_LABELS" in options:
        if b"WITHLABELS" in options:
            raise tsdb_error("cannot accept WITHLABELS and SELECT_LABELS together")
        if not 0 < len(options[b"SELECTED_LABELS"]) <= LABELS_MAX:
            raise tsdb_error(f"SELECTED_LABELS takes 1 to {LABELS_MAX} labels")
    keys = find(ctx.db, parse_filter(options[b"FILTER"]))
    # Leaving series out would silently falsify sums and other reductions.
    if len(_readable(ctx, keys)) < len(keys):
        raise Error(
            "NOPERM TSDB: current user doesn't have read permission to one or more keys that match "
            "the specified filter"
        )
    return {key: existing(ctx.db.read_as(key, Series)) for key in keys}


def _labels(ctx: Context, labels: Mapping[bytes, bytes], options: Options) -> Reply:
    if b"WITHLABELS" in options:
        return _pairs(ctx, labels.items())
    return _pairs(ctx, [(name, labels.get(name)) for name in options.get(b"SELECTED_LABELS", ())])


@command.read("TS.QUERYINDEX", -2, "filter [filter ...]", _BY_SERIES, keys=())
def ts_queryindex(ctx: NodeContext, *expressions: bytes) -> Reply:
    """Returns the keys of the time series whose labels match a filter."""
    return SetReply(_readable(ctx, find(ctx.db, parse_filter(expressions))))


@command.read("TS.MGET", -3, f"[LATEST] {_LABELS} {_FILTER}", _BY_SERIES, keys=())
def ts_mget(ctx: NodeContext, *words: bytes) -> Reply:
    """Returns the newest sample of each time series whose labels match a filter."""
    options = split_options(words, _BY_LABEL_OPTIONS)
    entries = {
        key: [_labels(ctx, series.labels, options), _newest(ctx, key, series, options)]
        for key, series in _select(ctx, options).items()
    }
    return _by_name(ctx, entries)


def _mrange(ctx: NodeContext, words: Sequence[bytes], *, is_reversed: bool) -> Reply:
    options = split_options(words[2:], _BY_LABEL_OPTIONS)
    query = Query(words[0], words[1], options, is_reversed=is_reversed)
    if b"GROUPBY" in options:
        return _grouped(ctx, query, options)
    details = [{b"aggregators": query.aggregators}] if ctx.resp3 else []
    entries = {}
    for key, series in _select(ctx, options).items():
        rows = query.rows(series, _latest(ctx, key, series, options))
        entries[key] = [_labels(ctx, series.labels, options), *details, _rows(ctx, rows)]
    return _by_name(ctx, entries)


def _grouped(ctx: NodeContext, query: Query, options: Options) -> Reply:
    label, keyword, name = options[b"GROUPBY"]
    if keyword.upper() != b"REDUCE":
        raise tsdb_error("Couldn't parse GROUPBY")
    reducer = parse.one_of(name, REDUCERS, "Invalid reducer type")
    if len(query.aggregators) > 1:
        raise tsdb_error("GROUPBY is not allowed when multiple aggregators are specified")
    groups: dict[bytes, dict[bytes, list[Row]]] = {}
    for key, series in _select(ctx, options).items():
        if label in series.labels:
            rows = query.rows(series, _latest(ctx, key, series, options))
            groups.setdefault(series.labels[label], {})[key] = rows
    entries = {}
    for value, results in sorted(groups.items()):
        labels = {label: value}
        details = []
        if ctx.resp3:
            details = [{b"reducers": [reducer]}, {b"sources": list(results)}]
        else:
            labels |= {b"__reducer__": reducer, b"__source__": b",".join(results)}
        combined = _rows(ctx, query.combine(results.values(), reducer))
        entries[label + b"=" + value] = [_labels(ctx, labels, options), *details, combined]
    return _by_name(ctx, entries)


@command.read("TS.MRANGE", -5, _MRANGE, f"{_BY_SAMPLES}, in all matching series", keys=())
def ts_mrange(ctx: NodeContext, *words: bytes) -> Reply:
    """Returns a range of each time series whose labels match a filter, oldest first."""
    return _mrange(ctx, words, is_reversed=False)


@command.read(
    "TS.MREVRANGE", -5, _MRANGE, f"{_BY_SAMPLES}, in all matching series", keys=(), since="1.4.0"
)
def ts_mrevrange(ctx: NodeContext, *words: bytes) -> Reply:
    """Returns a range of each time series whose labels match a filter, newest first."""
    return _mrange(ctx, words, is_reversed=True)
