"""The ``DataType`` of a time series. The saved fields are those of Redis, since the version:

    0  key; retention; chunk size
    1  options
    2  newest timestamp and value; number of samples
    3  duplicate policy
    2  whether it has a source, and its key
    8  the two limits of IGNORE
    0  number of labels; each name and value
    0  number of rules; for each: destination, duration, alignment (6), aggregator, start of the
       open bucket, whether it has samples (9), the aggregator's state
    2  number of chunks; each chunk (before version 2: the number of samples; each sample)

Chunks are read in both encodings, but written plain: Gorilla is too slow in Python, and a save must
not take long. A compressed series then has both options, of which Redis obeys *uncompressed*.

Unlike Redis, DUMP includes the rules and the source, so that they survive a migration.
"""

from array import array
from collections.abc import Iterator
from copy import copy
from itertools import chain
from math import isfinite, isnan
from operator import lt
from types import MappingProxyType
from typing import Any, Final

from pyredis.data.codec.encoding import Encoder, encode_length
from pyredis.data.codec.module_data import Field, FieldReader, encode_fields, module_id_of, require
from pyredis.data.datatypes.base import Text
from pyredis.data.datatypes.registry import register
from pyredis.modules.family import OpaqueType
from pyredis.modules.sketches import UINT64_MAX, from_bytes, to_bytes
from pyredis.modules.timeseries import gorilla
from pyredis.modules.timeseries.aggregation import Buckets
from pyredis.modules.timeseries.compaction import Changes, update
from pyredis.modules.timeseries.rules import NUMBERED, Rule
from pyredis.modules.timeseries.samples import (
    CHUNK_SAMPLES_MAX,
    SAMPLE_BYTES,
    TIME_MAX,
    Run,
    Samples,
)
from pyredis.modules.timeseries.series import CHUNK_SIZES, Lookup, Series, is_label
from pyredis.modules.timeseries.summary import Summary

_SERIES_BYTES: Final = 640
_LABEL_BYTES: Final = 300  # two strings, and entries in the series and in the label index
_RULE_BYTES: Final = 600

_UNCOMPRESSED: Final = 1
_COMPRESSED: Final = 2
_POLICIES: Final = (b"block", b"block", b"last", b"first", b"min", b"max", b"sum")  # 0: the default
_NUMBERS: Final = {name: number for number, name in NUMBERED.items()}
_NO_BUCKET: Final = UINT64_MAX


def _number(fields: FieldReader, limit: int = TIME_MAX) -> int:
    found = fields.unsigned()
    require(found <= limit, "number in a time series")
    return found


# Rules


def _save_state(rule: Rule) -> tuple[Field, ...]:
    name = rule.aggregator
    summary = rule.summary
    if name in (b"min", b"max", b"range"):
        return summary.high, summary.low
    if name == b"avg":
        return summary.total, float(summary.count), 0
    if name == b"first":
        return summary.first, int(not summary.count)
    if name.startswith((b"std", b"var")):
        return summary.total, summary.squares, summary.count
    if name == b"twa":
        start_ms = rule.start_ms or 0
        last = rule.before or (summary.last_ms, summary.last)
        edges = (
            max(0, start_ms),
            start_ms + rule.buckets.duration_ms,
            summary.first_ms,
            summary.last_ms,
        )
        return summary.area, *last, *edges, int(rule.before is None), summary.count, 0
    _, value = rule.result() or (0, 0.0)
    return (value,)


def _load_state(fields: FieldReader, version: int, rule: Rule, *, has_samples: bool) -> None:
    name = rule.aggregator
    summary = rule.summary
    summary.count = int(has_samples)  # the true number is saved where it matters
    if name in (b"min", b"max", b"range"):
        summary.high = fields.double()
        summary.low = fields.double()
        if version < 6:
            fields.string()  # whether the bucket is empty
    elif name.startswith((b"std", b"var")):
        summary.total = fields.double()
        summary.squares = fields.double()
        summary.count = fields.unsigned()
    elif name == b"avg":
        summary.total = fields.double()
        summary.count = _whole(fields.double())
        if version >= 4 and fields.unsigned():  # the sum has overflowed, so this is the average
            summary.total *= summary.count
    elif name == b"twa":
        summary.area = fields.double()
        summary.last_ms = _number(fields)
        summary.last = fields.double()
        _, _, summary.first_ms, _, is_first, summary.count, _ = fields.unsigneds(7)
        if not summary.count:
            rule.before = (
                None if is_first or isnan(summary.last) else (summary.last_ms, summary.last)
            )
            rule.summary = Summary()
    else:
        summary.total = summary.first = summary.last = number = fields.double()
        if version >= 3 and (version < 7 or name == b"first") and fields.unsigned():
            summary.count = 0  # the bucket is empty
        if name.startswith(b"count"):
            summary.length = _whole(number)
            summary.count = summary.length if name == b"count" else 0


def _whole(number: float) -> int:
    require(0 <= number <= TIME_MAX and number.is_integer(), "count of a rule")
    return int(number)


def _save_rule(rule: Rule, version: int) -> Iterator[Field]:
    start_ms = rule.start_ms
    if rule.missed_ms is not None:
        # Any start but that of the newest sample's bucket tells ``_resume`` of missed buckets.
        is_distinct = start_ms is None or rule.missed_ms < start_ms
        start_ms = rule.missed_ms if is_distinct else (start_ms or 0) + rule.buckets.duration_ms
        rule = Rule(rule.aggregator, rule.buckets)
    yield from (*rule.buckets, _NUMBERS[rule.aggregator])
    yield _NO_BUCKET if start_ms is None else max(0, start_ms)
    if version >= 9:
        yield int(rule.has_samples)
    yield from _save_state(rule)


def _load_rule(fields: FieldReader, version: int) -> Rule:
    buckets = Buckets(_number(fields), _number(fields) if version >= 6 else 0)
    aggregator, start_ms = fields.unsigneds(2)
    require(aggregator in NUMBERED and buckets.duration_ms > 0, "rule")
    rule = Rule(NUMBERED[aggregator], buckets)
    has_samples = version < 9 or bool(_number(fields, 1))
    _load_state(fields, version, rule, has_samples=has_samples)
    if start_ms == _NO_BUCKET:
        return Rule(rule.aggregator, buckets)
    rule.start_ms = buckets.start(start_ms)
    return rule


def _resume(rule: Rule, samples: Samples) -> None:
    """Note the buckets that a loaded rule has missed, if its state is not of the open one."""
    if rule.start_ms is None:
        return
    newest = samples.last()
    open_ms = rule.buckets.start(newest[0] if newest else min(rule.start_ms, TIME_MAX))
    if newest is None or rule.start_ms != open_ms:
        rule.missed_ms = min(rule.start_ms, open_ms)
        rule.replay(samples, open_ms, TIME_MAX + 1)


# Samples


def _save_chunk(run: Run) -> tuple[Field, ...]:
    words = array("q", [0, 0]) * len(run.times)
    words[::2] = run.times
    words[1::2] = array("q", run.values.tobytes())
    return run.times[0], len(run.times), SAMPLE_BYTES * len(run.times), to_bytes(words)


def _load_plain(fields: FieldReader) -> Run:
    _, count, size = fields.unsigneds(3)
    data = fields.string()
    require(SAMPLE_BYTES * count <= size == len(data), "size of a chunk")
    data = data[: SAMPLE_BYTES * count]
    return Run(from_bytes("q", data)[::2], from_bytes("d", data)[1::2])


def _load_compressed(fields: FieldReader) -> Run:
    size, count, size_bits, first_word, first_ms, last_ms, _, last_word, _, _ = fields.unsigneds(10)
    data = fields.string()
    require(size == len(data), "size of a chunk")
    if not count:
        return Run.of()
    run = gorilla.decode(data, size_bits, count, first_ms, first_word)
    [word] = array("Q", run.values[-1:].tobytes())
    require((run.times[-1], word) == (last_ms, last_word), "last sample of a chunk")
    return run


def _load_samples(fields: FieldReader, version: int, options: int, samples: Samples) -> None:
    count = fields.unsigned()
    runs: Iterator[Run]
    if version < 2:
        # The first versions could have several samples at one time.
        pairs = {_number(fields): fields.double() for _ in range(count)}
        runs = iter([Run.of(pairs.items())])
    else:
        load = _load_plain if options & _UNCOMPRESSED else _load_compressed
        runs = (load(fields) for _ in range(count))
    last_ms = -1
    for run in runs:
        require(all(map(lt, chain([last_ms], run.times), run.times)), "order of samples")
        for at in range(0, len(run.times), CHUNK_SAMPLES_MAX):
            samples.append_run(run.part(at, at + CHUNK_SAMPLES_MAX))
            last_ms = run.times[-1]


class SeriesType(OpaqueType[Series]):
    name = b"TSDB-TYPE"
    version = 8
    newest_version = 9
    classes = (Series,)

    def length(self, value: Series) -> int:
        return len(value.samples)

    def copy(self, value: Series) -> Series:
        clone = copy(value)
        clone.samples = value.samples.copy()
        clone.rules = {name: rule.copy() for name, rule in value.rules.items()}
        return clone

    def renamed(self, value: Series, old: bytes, new: bytes, lookup: Lookup) -> list[bytes]:
        destinations = value.destinations(old, lookup)
        for destination in destinations.values():
            destination.source = new
        source = value.active_source(old, lookup)
        if source is None or value.source is None:
            return list(destinations)
        source.rules.pop(new, None)  # a rule whose destination is gone
        source.rules = {new if name == old else name: rule for name, rule in source.rules.items()}
        return [*destinations, value.source]

    def arrived(self, value: Series, key: bytes, lookup: Lookup) -> list[bytes]:
        links = [
            (key, value, *destination) for destination in value.destinations(key, lookup).items()
        ]
        if value.source is not None and (source := value.active_source(key, lookup)):
            links.append((value.source, source, key, value))
        changed: list[bytes] = []
        for source_key, source, name, destination in links:
            if source.rules[name].missed_ms is not None:
                update(source, source.rules[name], destination, Changes())
                changed += source_key, name
        return changed

    def linked_keys(self, value: Series) -> list[bytes]:
        return [*value.rules] if value.source is None else [*value.rules, value.source]

    def memory_bytes(self, value: Series, samples: int = 0) -> int:
        texts = (*value.labels, *value.labels.values(), *value.rules, value.source or b"")
        entries = _LABEL_BYTES * len(value.labels) + _RULE_BYTES * len(value.rules)
        return _SERIES_BYTES + entries + sum(map(len, texts)) + value.samples.memory_bytes()

    def free_effort(self, value: Series) -> int:
        return len(value.samples.chunks)

    def encode(self, value: Series, kind: int, encoder: Encoder) -> Iterator[bytes]:
        yield encode_length(module_id_of(self.name.decode(), self._version_for(value)))
        yield from encode_fields(chain([encoder.key], self.save(value)), encoder)

    def _version_for(self, value: Series) -> int:
        """Return 9 only if an open bucket has nothing to report, which takes a NaN or its count."""
        rules = (rule for rule in value.rules.values() if rule.missed_ms is None)
        return 8 if all(rule.start_ms is None or rule.has_samples for rule in rules) else 9

    def save(self, value: Series) -> Iterator[Field]:
        """Yield the fields after the key, which is no part of the value or its digest."""
        samples = value.samples
        version = self._version_for(value)
        options = (_UNCOMPRESSED | _COMPRESSED) if samples.is_compressed else _UNCOMPRESSED
        newest_ms, newest_value = samples.last() or (0, 0.0)
        yield from (value.retention_ms, samples.chunk_size, options, newest_ms, newest_value)
        yield from (len(samples), _POLICIES.index(value.policy, 1))
        yield from (0,) if value.source is None else (1, value.source)
        yield from (value.ignore_ms, value.ignore_value, len(value.labels))
        yield from chain.from_iterable(value.labels.items())
        yield len(value.rules)
        for name, rule in value.rules.items():
            yield from (name, *_save_rule(rule, version))
        yield len(samples.chunks) + 1
        yield from chain.from_iterable(map(_save_chunk, samples.runs()))
        if not samples:  # Redis needs a chunk to append to
            yield from (0, 0, CHUNK_SIZES[0], bytes(CHUNK_SIZES[0]))

    def load(self, fields: FieldReader, version: int) -> Series:
        fields.string()  # the key
        retention_ms = _number(fields)
        size = _number(fields) * (SAMPLE_BYTES if version < 2 else 1)
        options = _number(fields, _UNCOMPRESSED | _COMPRESSED) if version >= 1 else _UNCOMPRESSED
        require(size > 0, "chunk size")
        size = min(max(size, CHUNK_SIZES[0]), CHUNK_SIZES[-1])  # early versions had no limits
        series = Series(size, is_compressed=options != _UNCOMPRESSED)
        count = None
        series.retention_ms = retention_ms
        if version >= 2:
            fields.unsigned()  # The newest timestamp and value are also in the last chunk.
            fields.double()
            count = fields.unsigned()
            series.policy = _POLICIES[_number(fields, len(_POLICIES) - 1) if version >= 3 else 0]
            series.source = fields.string() if _number(fields, 1) else None
        if version >= 8:
            series.ignore_ms = _number(fields)
            series.ignore_value = fields.double()
            require(series.ignore_value >= 0, "IGNORE setting")
        labels = {fields.string(): fields.string() for _ in range(fields.unsigned())}
        require(all(is_label(*label) for label in labels.items()), "label")
        series.labels = MappingProxyType(labels)
        series.set_rules(
            {fields.string(): _load_rule(fields, version) for _ in range(fields.unsigned())}
        )
        _load_samples(fields, version, options, series.samples)
        require(count in (None, len(series.samples)), "number of samples")
        for rule in series.rules.values():
            _resume(rule, series.samples)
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
