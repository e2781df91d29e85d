"""The TS.* commands that read series, by key or by label."""

from collections.abc import Iterable, Mapping, Sequence
from itertools import dropwhile, takewhile
from math import isnan
from typing import Final

from pyredis.engine.context import Context
from pyredis.modules.family import FamilyCommands, arity_error, info_reply
from pyredis.modules.timeseries import options as parse
from pyredis.modules.timeseries.aggregation import REDUCERS, Row
from pyredis.modules.timeseries.compaction import preview
from pyredis.modules.timeseries.datatype import SeriesType
from pyredis.modules.timeseries.labels import LABELS_MAX, find, parse_filter
from pyredis.modules.timeseries.options import Grammar, Options, split_options
from pyredis.modules.timeseries.query import RANGE_OPTIONS, Column, Query, parse_aggregators
from pyredis.modules.timeseries.samples import SAMPLE_BYTES, Sample, Samples
from pyredis.modules.timeseries.series import Series, tsdb_error
from pyredis.modules.timeseries.writes import existing
from pyredis.node.context import NodeContext
from pyredis.protocol.resp import Error, Reply, SetReply, Simple
from pyredis.protocol.specs.registry import counted

command = FamilyCommands("timeseries", since="1.0.0")

_KEYWORDS: Final = {*RANGE_OPTIONS, b"WITHLABELS", b"SELECTED_LABELS", b"FILTER", b"GROUPBY"}
_BY_LABEL_OPTIONS: Final[Grammar] = {
    **RANGE_OPTIONS,
    b"WITHLABELS": 0,
    b"EXCLUDEEMPTY": 0,
    b"SELECTED_LABELS": lambda at, word: word.upper() not in {*_KEYWORDS, b"EXCLUDEEMPTY"},
    b"FILTER": lambda at, word: word.upper() not in _KEYWORDS,
    b"GROUPBY": 3,
}

_SELECTION: Final = (
    "from-timestamp to-timestamp [LATEST] [FILTER_BY_TS timestamp:integer [timestamp:integer ...]] "
    "[FILTER_BY_VALUE min:double max:double]"
)
_BUCKETS: Final = "bucket-duration:integer] [BUCKETTIMESTAMP bucket-timestamp] [EMPTY]"
_AGGREGATION: Final = f"[COUNT count] [ALIGN align] [AGGREGATION aggregators {_BUCKETS}"
_LABELS: Final = "labels=[WITHLABELS | SELECTED_LABELS label [label ...]]"
_FILTER: Final = "FILTER filter [filter ...]"
_RANGE: Final = f"key {_SELECTION} {_AGGREGATION}"
_MRANGE: Final = (
    f"{_SELECTION} {_LABELS} {_AGGREGATION} [EXCLUDEEMPTY] {_FILTER} [GROUPBY label REDUCE reducer]"
)
_NRANGE: Final = (
    f"numkeys key [key ...] {_SELECTION} [COUNT count] [ALIGN align] "
    f"[AGGREGATION aggregators [aggregators ...] {_BUCKETS}"
)
_BY_CELLS: Final = "O(N*K) for K series whose ranges hold N distinct timestamps"
_BY_SAMPLES: Final = "O(N) if the range holds N samples"
_BY_SERIES: Final = "O(N) if N series match the most selective filter, plus sorting the result"


# Replies


def number_reply(value: float, resp3: bool) -> Reply:
    """Return a value as Redis' module does: in RESP2 as a simple string."""
    if resp3:
        return value
    return Simple(b"NaN" if isnan(value) else repr(value).removesuffix(".0").encode())


def _rows(ctx: Context, rows: Sequence[Row]) -> Reply:
    resp3 = ctx.resp3
    return [
        [time_ms, *[number_reply(value, resp3) for value in values]] for time_ms, values in rows
    ]


def _pairs(ctx: Context, labels: Iterable[tuple[bytes, bytes | None]]) -> Reply:
    return dict(labels) if ctx.resp3 else list(labels)


def _by_name(ctx: Context, entries: Mapping[bytes, list[Reply]]) -> Reply:
    return dict(entries) if ctx.resp3 else [[name, *entry] for name, entry in entries.items()]


# One series


def _latest(ctx: Context, key: bytes, series: Series, options: Options) -> Sample | None:
    return preview(ctx.db, key, series) if b"LATEST" in options else None


def _newest(ctx: Context, key: bytes, series: Series, options: Options) -> Reply:
    sample = _latest(ctx, key, series, options) or series.samples.last()
    return [] if sample is None else [sample[0], number_reply(sample[1], ctx.resp3)]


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


# Several series by key


def _aggregation_length(words: Sequence[bytes]) -> int:
    """Count the arguments of AGGREGATION: any aggregators, and then a number."""
    arguments = list(dropwhile(lambda word: word.upper() != b"AGGREGATION", words))[1:]
    return 1 + len(list(takewhile(lambda word: not word.lstrip(b"-").isdigit(), arguments)))


def _nrange(ctx: Context, name: str, words: Sequence[bytes], *, is_reversed: bool) -> Reply:
    count = parse.natural(words[0], "numkeys must be a positive integer")
    if not 0 < count <= len(words) - 3:
        raise arity_error(name)
    keys, (low, high, *rest) = words[1 : 1 + count], words[1 + count :]
    options = split_options(rest, {**RANGE_OPTIONS, b"AGGREGATION": _aggregation_length(rest)})
    aggregators: list[list[bytes]] = [[]] * count
    if b"AGGREGATION" in options:
        *names, duration = options[b"AGGREGATION"]
        if len(names) != count:
            raise tsdb_error("the number of AGGREGATION arguments must be equal to numkeys")
        aggregators = list(map(parse_aggregators, names))
        options[b"AGGREGATION"] = (names[0], duration)
    query = Query(low, high, options, is_reversed=is_reversed)
    columns: list[Column] = []
    for key, own in zip(keys, aggregators, strict=True):
        series = existing(ctx.db.read_as(key, Series))
        columns.append(Column(series, _latest(ctx, key, series, options), own))
    resp3 = ctx.resp3
    return [
        [time_ms, [number_reply(value, resp3) for value in values]]
        for time_ms, values in query.join(columns)
    ]


@command.read(
    "TS.NRANGE",
    -5,
    _NRANGE,
    _BY_CELLS,
    flags="movablekeys",
    keys=counted("RO access", at=1),
    since="8.10.0",
)
def ts_nrange(ctx: Context, *words: bytes) -> Reply:
    """Returns a range of several time series, with a row for each timestamp, oldest first."""
    return _nrange(ctx, "TS.NRANGE", words, is_reversed=False)


@command.read(
    "TS.NREVRANGE",
    -5,
    _NRANGE,
    _BY_CELLS,
    flags="movablekeys",
    keys=counted("RO access", at=1),
    since="8.10.0",
)
def ts_nrevrange(ctx: Context, *words: bytes) -> Reply:
    """Returns a range of several time series, with a row for each timestamp, newest first."""
    return _nrange(ctx, "TS.NREVRANGE", words, is_reversed=True)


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


@command.read(
    "TS.QUERYLABELS",
    -2,
    f"subtype=<LABELS | VALUES label> [{_FILTER}]",
    f"{_BY_SERIES}. Without a filter, all series match",
    keys=(),
    since="8.10.0",
)
def ts_querylabels(ctx: NodeContext, subtype: bytes, *words: bytes) -> Reply:
    """Returns the names of the labels, or the values of one, of the series that match a filter."""
    label = None
    if subtype.upper() == b"VALUES":
        if not words:
            raise arity_error("TS.QUERYLABELS")
        label, words = words[0], words[1:]
    elif subtype.upper() != b"LABELS":
        raise tsdb_error("unknown subtype, must be one of LABELS|VALUES")
    if words and words[0].upper() != b"FILTER":
        raise tsdb_error("unknown argument, expected FILTER")
    if len(words) == 1:
        raise tsdb_error("FILTER given with no filter expressions")
    found: set[bytes] = set()
    for key in _readable(ctx, find(ctx.db, parse_filter(words[1:]) if words else ())):
        labels = ctx.db.data[key].labels
        if label is None:
            found.update(labels)
        elif label in labels:
            found.add(labels[label])
    return SetReply(sorted(found))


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
        if rows or b"EXCLUDEEMPTY" not in options:
            entries[key] = [_labels(ctx, series.labels, options), *details, _rows(ctx, rows)]
    return _by_name(ctx, entries)


def _grouped(ctx: NodeContext, query: Query, options: Options) -> Reply:
    if b"EXCLUDEEMPTY" in options:
        raise tsdb_error("EXCLUDEEMPTY is not allowed with GROUPBY")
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
