"""Saving, loading, copying and measuring sorted sets (``structures/zset.py``)."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import chain, islice
from math import inf, isfinite, isnan
from typing import TYPE_CHECKING, Any, ClassVar, Final

from pyredis.data.codec import blocks, codes, listpack
from pyredis.data.codec.encoding import Encoder, Source, encode_double, encode_length
from pyredis.data.codec.repeated import NO_DUPLICATES
from pyredis.data.datatypes.base import CollectionType, Decoder, Text, batched_commands
from pyredis.data.structures.allocation import index_bytes, instance_bytes, object_bytes
from pyredis.data.structures.limits import Limits
from pyredis.data.structures.zset import ZSet
from pyredis.protocol.doubles import format_double, format_grisu, parse_double, parse_doubles

if TYPE_CHECKING:
    from pyredis.data.datatypes.digest import Digest

_NAN: Final = 253
_INFINITE: Final = 254
_INFINITE_NEGATIVE: Final = 255
_INTEGRAL_MAX: Final = float(1 << 62)
_SCORE_BYTES_MAX: Final = 127  # no server writes longer ones
_MEMBER: Final = "sorted set with a member"
_BATCH: Final = 512
_ENTRY_BYTES: Final = 32 + 64  # a float and a tuple
_SLOT_BYTES: Final = 9  # an entry's share of the lists in a SortedList, with their spare capacity


def _encode_zset(value: ZSet, encoder: Encoder) -> Iterator[bytes]:
    yield encode_length(len(value))
    entries = iter(value)
    while batch := list(islice(entries, _BATCH)):
        yield b"".join([encoder.string(member) + encode_double(score) for score, member in batch])


def _encode_zset_listpack(value: ZSet, encoder: Encoder) -> Iterable[bytes]:
    entries: list[listpack.Entry] = []
    for score, member in value:
        entries += (member, _score_entry(score))
    return (encoder.string(listpack.encode(entries)),)


def _score_entry(score: float) -> listpack.Entry:
    if -_INTEGRAL_MAX <= score <= _INTEGRAL_MAX and score == int(score):
        return int(score)
    return format_double(score)


def _decode_zset(source: Source, limits: Limits) -> ZSet | None:
    return _zset_of(*source.scored(source.length()), source, limits)


def _decode_zset_text(source: Source, limits: Limits) -> ZSet | None:
    members: list[bytes] = []
    scores: list[float] = []
    for _ in range(source.count(2)):
        members.append(source.string())
        scores.append(_text_score(source))
    return _zset_of(members, scores, source, limits)


def _text_score(source: Source) -> float:
    size = source.byte()
    if size >= _NAN:
        return {_INFINITE: inf, _INFINITE_NEGATIVE: -inf}.get(size, float("nan"))
    return parse_double(source.take(size))


def _decode_zset_ziplist(source: Source, limits: Limits) -> ZSet | None:
    return _zset_of_entries(blocks.old_texts(source, 2), source, limits, NO_DUPLICATES)


def _decode_zset_listpack(source: Source, limits: Limits) -> ZSet | None:
    compact_max = limits.zset_max_listpack_entries
    found = blocks.entries(source, 2, compact_max)
    return _zset_of_entries(found, source, limits, compact_max)


def _zset_of_entries(
    found: Sequence[listpack.Entry], source: Source, limits: Limits, compact_max: int
) -> ZSet | None:
    if len(found) % 2:
        raise ValueError(f"{_MEMBER} that has no score")
    # A listpack keeps its encoding regardless of member size, if it has few enough entries.
    skiplist = len(found) > 2 * limits.zset_max_listpack_entries
    members = listpack.texts(found[0::2])
    entries = found[1::2]
    if skiplist and len(set(members)) != len(members):
        raise ValueError(f"{_MEMBER} that occurs twice")  # fail before parsing the many scores
    if bytes in map(type, entries):
        spelled = listpack.texts(entries)
        if max(map(len, spelled)) > _SCORE_BYTES_MAX:
            raise ValueError("sorted set with an invalid score")
        scores = parse_doubles(spelled)
        if limits.replays_exactly:  # The sign of a zero must not depend on the limit above.
            scores = [score or 0.0 for score in scores]
    else:
        scores = list(map(float, entries))
    return _zset_taking(members, scores, source, compact_max, skiplist)


def _zset_of(
    members: list[bytes], scores: list[float], source: Source, limits: Limits
) -> ZSet | None:
    if any(map(isnan, scores)):
        raise ValueError("sorted set with a NaN score")
    skiplist = (
        len(members) > limits.zset_max_listpack_entries
        or max(map(len, members), default=0) > limits.zset_max_listpack_value
        or (limits.replays_exactly and "-0.0" in map(str, scores))
    )
    return _zset_taking(members, scores, source, NO_DUPLICATES, skiplist)


def _zset_taking(
    members: Sequence[bytes], scores: list[float], source: Source, compact_max: int, skiplist: bool
) -> ZSet | None:
    if not skiplist and 0.0 in scores:
        scores = [score + 0.0 for score in scores]  # turns -0.0 into 0.0
    pairs = dict(zip(members, scores, strict=True))
    if len(pairs) != len(members):
        pairs = blocks.first_of_each(members, scores, source, _MEMBER, compact_max)
    return ZSet.taking(pairs, skiplist) if pairs else None


class ZSetType(CollectionType[ZSet]):
    """The generic operations, such as saving and copying, for sorted sets and geo indexes."""

    name = b"zset"
    classes = (ZSet,)
    object_type = 3
    decoders: ClassVar[Mapping[int, Decoder]] = {
        codes.ZSET_TEXT: _decode_zset_text,
        codes.ZSET: _decode_zset,
        codes.ZSET_ZIPLIST: _decode_zset_ziplist,
        codes.ZSET_LISTPACK: _decode_zset_listpack,
    }

    def digest(self, value: ZSet, digest: Digest) -> None:
        is_short = digest.release.has("7.2")
        for member, score in value.scores.items():
            digest.xor_pair(member, format_grisu(score) if is_short else b"%.17g" % score)

    def frame_bytes(self, value: ZSet) -> int:
        order = value.order
        order_bytes = object_bytes(order) if isinstance(order, list) else len(order) * _SLOT_BYTES
        size = instance_bytes(ZSet) + object_bytes(value.scores) + order_bytes
        return size + len(value) * _ENTRY_BYTES + index_bytes(value.index)

    def columns(self, value: ZSet) -> tuple[Iterable[bytes], ...]:
        return (value.scores,)

    def rdb_type(self, value: ZSet, version: int) -> int:
        is_listpack = version >= codes.VERSION_LISTPACK and not value.skiplist
        return codes.ZSET_LISTPACK if is_listpack else codes.ZSET

    def encode(self, value: ZSet, kind: int, encoder: Encoder) -> Iterable[bytes]:
        return (_encode_zset if kind == codes.ZSET else _encode_zset_listpack)(value, encoder)

    def commands(self, key: bytes, value: ZSet) -> Iterable[bytes]:
        pairs = ((format_double(score), member) for score, member in value)
        return batched_commands(b"ZADD", key, chain.from_iterable(pairs), 2)

    def to_json(self, value: ZSet, text: Text) -> list[list[Any]]:
        return [[text(member), score if isfinite(score) else str(score)] for score, member in value]

    def listpack_entries(self, value: ZSet, limits: Limits) -> list[bytes] | None:
        if value.skiplist:
            return None
        return [part for score, member in value for part in (member, b"%.17g" % score)]

    def hash_table(self, value: ZSet) -> dict[bytes, Any] | None:
        return value.scores if value.skiplist else None
