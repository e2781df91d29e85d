"""The RDB encoding of one value: a type number and a body. DUMP and RESTORE use it too.

Small collections are written as the listpack or intset (*block*) that Redis keeps in memory, so
that they are restored with the same encoding. Other collections are written element by element. The
types of all RDB versions can be read. A loaded value gets the encoding that Redis 7.2 would give
it: a block stays compact if it has few enough elements, and a collection stored element by element
is rebuilt according to the configured limits.

Every block is fully parsed, so invalid data raises an error and never becomes part of a value. Data
that is inconsistent but unambiguous, such as a wrong count or a duplicate field written by an old
server, is treated as in Redis. In a small block it is an error only with sanitize-dump-payload
(``strict`` here), and is otherwise corrected. In a block that must be converted to a hash table, a
duplicate is always an error.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import chain, groupby
from math import inf, isnan
from typing import Any, Final

from pyredis.keyspace.database import STRING_TYPES, Value
from pyredis.persistence.rdb import blocks, field_ttls, listpack
from pyredis.persistence.rdb.encoding import (
    Encoder,
    Source,
    Unsupported,
    encode_double,
    encode_integer,
    encode_length,
    unknown,
)
from pyredis.persistence.rdb.format import module_name
from pyredis.persistence.rdb.legacy import decode_intset, decode_zipmap, encode_intset
from pyredis.persistence.rdb.streams import decode_stream, encode_stream
from pyredis.protocol.doubles import format_double, parse_double, parse_doubles
from pyredis.types.hashes import Hash
from pyredis.types.limits import Limits
from pyredis.types.lists import List
from pyredis.types.sets import HASHTABLE, INTSET, LISTPACK, Set, is_integer
from pyredis.types.streams import Stream
from pyredis.types.zset import ZSet

VERSION_MIN: Final = 9
"""The oldest version that can be written (Redis 5.0 to 6.2): those before have no streams."""
VERSION_MAX: Final = 12
"""The newest version that can be written (Redis 7.4). See ``dialects`` for what can be read."""
VERSION_DEFAULT: Final = 10
"""The version that Redis 7.0 writes."""
VERSION_LISTPACK: Final = 10
"""The first version with listpack-encoded collections and function libraries."""
VERSION_FIELD_TTLS: Final = 12
"""The first version with hash field TTLs."""

STRING: Final = 0
LIST: Final = 1
SET: Final = 2
ZSET_TEXT: Final = 3
HASH: Final = 4
ZSET: Final = 5
MODULE: Final = 7
HASH_ZIPMAP: Final = 9
LIST_ZIPLIST: Final = 10
SET_INTSET: Final = 11
ZSET_ZIPLIST: Final = 12
HASH_ZIPLIST: Final = 13
LIST_OF_ZIPLISTS: Final = 14
STREAM_1: Final = 15
HASH_LISTPACK: Final = 16
ZSET_LISTPACK: Final = 17
LIST_OF_NODES: Final = 18
STREAM_2: Final = 19
SET_LISTPACK: Final = 20
STREAM_3: Final = 21
HASH_TTLS_EARLY: Final = 22
HASH_TTLS_LISTPACK_EARLY: Final = 23
HASH_TTLS: Final = 24
HASH_TTLS_LISTPACK: Final = 25
STREAM_4: Final = 26
STREAM_5: Final = 27

_UNREADABLE: Final = {
    28: "an array",
    29: "a hash with a template",
    30: "a hash with a template",
    31: "a hash with a template",
    32: "a hash with a template",
}

_BLOCKS: Final = {
    HASH_ZIPMAP: "Zipmap",
    LIST_ZIPLIST: "List ziplist",
    SET_INTSET: "Intset",
    ZSET_ZIPLIST: "Zset ziplist",
    HASH_ZIPLIST: "Hash ziplist",
    LIST_OF_ZIPLISTS: "Ziplist",
    HASH_LISTPACK: "Hash listpack",
    ZSET_LISTPACK: "Zset listpack",
    LIST_OF_NODES: "Listpack",
    SET_LISTPACK: "Set listpack",
    HASH_TTLS_LISTPACK_EARLY: "Hash listpack",
    HASH_TTLS_LISTPACK: "Hash listpack",
}  # the names used in Redis' "integrity check failed" messages

_PLAIN, _PACKED = 1, 2  # the two kinds of nodes in LIST_OF_NODES
_NODE_BYTES: Final = 8192
_PLAIN_BYTES: Final = 1 << 30  # no listpack takes larger elements
_NAN, _INFINITE, _INFINITE_NEGATIVE = 253, 254, 255
_INTEGRAL_MAX: Final = float(1 << 62)
_INTSET_MAX: Final = 1 << 30
_SCORE_BYTES_MAX: Final = 127  # no server writes longer ones
_MEMBER: Final = "sorted set with a member"
_BATCH: Final = 512
_FEW: Final = 512  # the largest collection that is written in one chunk


# Writing


def value_type(value: Value, version: int) -> int:
    """Return the RDB type number with which ``value`` is written in the given RDB version.

    A hash with field TTLs always gets a version 12 type, because the TTLs would otherwise be lost.
    Servers that only read older versions refuse it.
    """
    blocks = version >= VERSION_LISTPACK
    kind = type(value)
    if kind in STRING_TYPES:
        return STRING
    if kind is Hash:
        if field_ttls.has_deadlines(value):
            return HASH_TTLS if value.hashtable else HASH_TTLS_LISTPACK
        if version >= version_of(HASH_TTLS_LISTPACK) and field_ttls.is_listpackex(value):
            return HASH_TTLS_LISTPACK  # only preserves the encoding, so older versions skip it
        return HASH_LISTPACK if blocks and not value.hashtable else HASH
    if kind is List:
        return LIST_OF_NODES if blocks else LIST
    if kind is Set:
        if value.form == INTSET:
            return SET_INTSET
        return SET_LISTPACK if value.form == LISTPACK and version >= 11 else SET
    if kind is ZSet:
        return ZSET_LISTPACK if blocks and not value.skiplist else ZSET
    if kind is Stream:
        return STREAM_3 if version >= 11 else STREAM_2 if blocks else STREAM_1
    raise TypeError(f"no RDB type for {kind.__name__}")


def plain_type(value: Value, version: int) -> int:
    """Return the RDB type for writing a small collection element by element, or 0 if unsuitable.

    The result is 0 if the value has no such form, or would be loaded with a different encoding.
    """
    kind = type(value)
    if kind is Hash:
        few = len(value.fields) <= _FEW and value.deadlines is None
        return HASH if few else 0
    if kind is ZSet:
        return ZSET if len(value.scores) <= _FEW else 0
    if kind is List:
        return LIST if type(value.items) is list and len(value.items) <= _FEW else 0
    if kind is Set and value.form != INTSET and len(value.members) <= _FEW:
        # A listpack of integers loads as a listpack, but separate integers load as an intset.
        block = value.form == LISTPACK and version >= 11
        return 0 if block and is_integer(next(iter(value.members))) else SET
    return 0


def version_of(kind: int) -> int:
    """Return the minimum RDB version for writing a type: 12 for field TTLs, otherwise 9."""
    return VERSION_FIELD_TTLS if kind in (HASH_TTLS, HASH_TTLS_LISTPACK) else VERSION_MIN


def encode_value(value: Value, kind: int, encoder: Encoder) -> Iterable[bytes]:
    """Encode the body of ``value`` as RDB type ``kind``, in several chunks if it is large."""
    if kind == STRING:
        if type(value) is int:
            return (encode_integer(value),)
        return (encoder.string(bytes(value)),)
    return _ENCODERS[kind](value, encoder)


def _encode_list(value: List, encoder: Encoder) -> Iterator[bytes]:
    nodes: Sequence[bytes]
    if type(value.items) is list and max(map(len, value.items), default=0) < _PLAIN_BYTES:
        nodes = (_packed_node(listpack.encode_entries(value.items), encoder),)
        return iter((encode_length(1), *nodes))
    nodes = list(_list_nodes(value, encoder))
    return chain((encode_length(len(nodes)),), nodes)


def _list_nodes(value: List, encoder: Encoder) -> Iterator[bytes]:
    entries: list[bytes] = []
    size = 0
    for item in value:
        entry = listpack.encode_entry(item) if len(item) < _PLAIN_BYTES else None
        if entries and (entry is None or size + len(entry) > _NODE_BYTES):
            yield _packed_node(entries, encoder)
            entries = []
            size = 0
        if entry is None:
            yield encode_length(_PLAIN) + encoder.string(item)
        else:
            entries.append(entry)
            size += len(entry)
    if entries:
        yield _packed_node(entries, encoder)


def _packed_node(entries: list[bytes], encoder: Encoder) -> bytes:
    return encode_length(_PACKED) + encoder.string(listpack.pack(entries))


def _encode_plain_list(value: List, encoder: Encoder) -> Iterator[bytes]:
    yield encode_length(len(value))
    yield from encoder.strings(value.items)


def _encode_set(value: Set, encoder: Encoder) -> Iterator[bytes]:
    yield encode_length(len(value))
    yield from encoder.strings(value.members)


def _encode_set_listpack(value: Set, encoder: Encoder) -> Iterable[bytes]:
    return (encoder.string(listpack.encode(value.members)),)


def _encode_intset(value: Set, encoder: Encoder) -> Iterable[bytes]:
    return (encoder.string(encode_intset(list(map(int, value.members)))),)


def _encode_hash(value: Hash, encoder: Encoder) -> Iterator[bytes]:
    yield encode_length(len(value))
    yield from encoder.strings(chain.from_iterable(value.fields.items()))


def _encode_hash_listpack(value: Hash, encoder: Encoder) -> Iterable[bytes]:
    return (encoder.string(listpack.encode(chain.from_iterable(value.fields.items()))),)


def _encode_zset(value: ZSet, encoder: Encoder) -> Iterator[bytes]:
    yield encode_length(len(value))
    pieces: list[bytes] = []
    for score, member in value:
        pieces += (encoder.string(member), encode_double(score))
        if len(pieces) >= _BATCH:
            yield b"".join(pieces)
            pieces.clear()
    yield b"".join(pieces)


def _encode_zset_listpack(value: ZSet, encoder: Encoder) -> Iterable[bytes]:
    entries: list[listpack.Entry] = []
    for score, member in value:
        entries += (member, _score_entry(score))
    return (encoder.string(listpack.encode(entries)),)


def _score_entry(score: float) -> listpack.Entry:
    if -_INTEGRAL_MAX <= score <= _INTEGRAL_MAX and score == int(score):
        return int(score)
    return format_double(score)


_ENCODERS: Final[dict[int, Callable[[Any, Encoder], Iterable[bytes]]]] = {
    LIST: _encode_plain_list,
    LIST_OF_NODES: _encode_list,
    SET: _encode_set,
    SET_INTSET: _encode_intset,
    SET_LISTPACK: _encode_set_listpack,
    HASH: _encode_hash,
    HASH_LISTPACK: _encode_hash_listpack,
    HASH_TTLS: field_ttls.encode_large,
    HASH_TTLS_LISTPACK: field_ttls.encode_small,
    ZSET: _encode_zset,
    ZSET_LISTPACK: _encode_zset_listpack,
    STREAM_1: lambda value, encoder: encode_stream(value, encoder, 1),
    STREAM_2: lambda value, encoder: encode_stream(value, encoder, 2),
    STREAM_3: lambda value, encoder: encode_stream(value, encoder, 3),
}


# Reading

Decoder = Callable[[Source, Limits], Value | None]
Decode = Callable[[int, Source, Limits], Value | None]
"""``decode(kind, source, limits)``: read a value of an RDB type; None for an empty collection.

Raises Short if the data ends before the value does, ValueError if it is corrupt, and Unknown for
an unsupported type. A failure leaves no partial value behind.
"""


def _decode_list(source: Source, limits: Limits) -> List | None:
    return _list_of(source.strings(source.count()), limits)


def _decode_list_ziplist(source: Source, limits: Limits) -> List | None:
    return _list_of(blocks.old_texts(source), limits)


def _decode_list_of_ziplists(source: Source, limits: Limits) -> List | None:
    return _join(source, source.count(), blocks.old_texts, limits)


def _decode_list_of_nodes(source: Source, limits: Limits) -> List | None:
    return _join(source, source.count(2), _decode_list_node, limits)


def _decode_list_node(source: Source) -> Sequence[bytes]:
    kind = source.length()
    if kind == _PACKED:
        return blocks.texts(source)
    if kind == _PLAIN:
        data = source.string()
        return [data] if data else []
    raise ValueError(f"list node of unknown kind {kind}")


def _join(
    source: Source, count: int, read: Callable[[Source], Sequence[bytes]], limits: Limits
) -> List | None:
    """Read ``count`` quicklist nodes into one list. Several non-empty nodes make it a quicklist."""
    if count == 1:
        return _list_of(read(source), limits)
    values: deque[bytes] = deque()
    filled = 0
    for _ in range(count):
        node = read(source)
        values.extend(node)
        filled += bool(node)
    return List.of(values, 1) if filled > 1 else _list_of(values, limits)


def _list_of(values: Sequence[bytes], limits: Limits) -> List | None:
    return List.of(values, limits.list_max_listpack_size) if values else None


def _decode_set(source: Source, limits: Limits) -> Set | None:
    count = source.count()
    members = dict.fromkeys(source.strings(count))
    if len(members) != count:
        raise ValueError("set with a member twice")
    intset_max = min(limits.set_max_intset_entries, _INTSET_MAX)
    if count > intset_max:
        return _set_of(members, HASHTABLE)
    return Set.of(members, limits) if members else None


def _decode_intset(source: Source, limits: Limits) -> Set | None:
    data, repeats = source.block()
    if repeats:  # distinct integers cannot be compressed that well
        raise ValueError("intset with a number twice")
    numbers = decode_intset(data)
    fits = len(numbers) <= limits.set_max_intset_entries
    if any(map(int.__ge__, numbers, numbers[1:])):
        source.report_inconsistency("intset out of order", repairable=fits)
        numbers = tuple(number for number, _ in groupby(sorted(numbers)))
    members = dict.fromkeys(map(b"%d".__mod__, numbers))
    return _set_of(members, INTSET if fits else HASHTABLE)


def _decode_set_listpack(source: Source, limits: Limits) -> Set | None:
    found = blocks.texts(source, 1, limits.set_max_listpack_entries)
    members = dict.fromkeys(found)
    fits = len(found) <= limits.set_max_listpack_entries
    if len(members) != len(found):
        source.report_inconsistency("set with a member twice", repairable=fits)
    return _set_of(members, LISTPACK if fits else HASHTABLE)


def _set_of(members: dict[bytes, None], form: int) -> Set | None:
    made = Set()
    made.members = members
    made.form = form
    return made if members else None


def _decode_hash(source: Source, limits: Limits) -> Hash | None:
    found = source.strings(2 * source.count(2))
    if not found:
        return None
    long = max(map(len, found)) > limits.hash_max_listpack_value
    made = _hash_of(found, source, -1 if long else limits.hash_max_listpack_entries)
    return made


def _decode_zipmap(source: Source, limits: Limits) -> Hash | None:
    fields = decode_zipmap(source.string())
    return Hash.of(fields, limits) if fields else None


def _decode_hash_ziplist(source: Source, limits: Limits) -> Hash | None:
    made = _hash_of(blocks.old_texts(source, 2), source, -1)
    if made is not None:
        made.hashtable = len(made) > limits.hash_max_listpack_entries
    return made


def _decode_hash_listpack(source: Source, limits: Limits) -> Hash | None:
    compact_max = limits.hash_max_listpack_entries
    return _hash_of(blocks.texts(source, 2, compact_max), source, compact_max)


def _hash_of(found: Sequence[bytes], source: Source, compact_max: int) -> Hash | None:
    """Build a hash from alternating fields and values; a hashtable above ``compact_max`` fields."""
    made = Hash()
    entries_iter = iter(found)
    made.fields = dict(zip(entries_iter, entries_iter, strict=False))
    if 2 * len(made.fields) != len(found):
        made.fields = blocks.first_of_each(
            found[0::2], found[1::2], source, "hash with a field", compact_max
        )
    made.hashtable = len(made.fields) > compact_max
    return made if made.fields else None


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
    return _zset_of_entries(blocks.old_texts(source, 2), source, limits, -1)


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
    members, entries = listpack.texts(found[0::2]), found[1::2]
    if skiplist and len(set(members)) != len(members):
        raise ValueError(f"{_MEMBER} twice")  # fail before parsing the many scores
    if bytes in map(type, entries):
        spelled = listpack.texts(entries)
        if max(map(len, spelled)) > _SCORE_BYTES_MAX:
            raise ValueError("sorted set with a score that is no number")
        scores = parse_doubles(spelled)
    else:
        scores = list(map(float, entries))
    return _zset_taking(members, scores, source, compact_max, skiplist)


def _zset_of(
    members: list[bytes], scores: list[float], source: Source, limits: Limits
) -> ZSet | None:
    if any(map(isnan, scores)):
        raise ValueError("sorted set with a score that is not a number")
    skiplist = (
        len(members) > limits.zset_max_listpack_entries
        or max(map(len, members), default=0) > limits.zset_max_listpack_value
    )
    return _zset_taking(members, scores, source, -1, skiplist)


def _zset_taking(
    members: Sequence[bytes], scores: list[float], source: Source, compact_max: int, skiplist: bool
) -> ZSet | None:
    if not skiplist and 0.0 in scores:
        scores = [score + 0.0 for score in scores]  # turns -0.0 into 0.0
    pairs = dict(zip(members, scores, strict=True))
    if len(pairs) != len(members):
        pairs = blocks.first_of_each(members, scores, source, _MEMBER, compact_max)
    return ZSet.taking(pairs, skiplist) if pairs else None


def _refuse_module(source: Source, limits: Limits) -> None:
    raise Unsupported(f"a value of the module {module_name(source.length())} cannot be read")


DECODERS: Final[dict[int, Decoder]] = {
    LIST: _decode_list,
    SET: _decode_set,
    ZSET_TEXT: _decode_zset_text,
    HASH: _decode_hash,
    ZSET: _decode_zset,
    MODULE: _refuse_module,
    HASH_ZIPMAP: _decode_zipmap,
    LIST_ZIPLIST: _decode_list_ziplist,
    SET_INTSET: _decode_intset,
    ZSET_ZIPLIST: _decode_zset_ziplist,
    HASH_ZIPLIST: _decode_hash_ziplist,
    LIST_OF_ZIPLISTS: _decode_list_of_ziplists,
    STREAM_1: lambda source, limits: decode_stream(source, 1),
    HASH_LISTPACK: _decode_hash_listpack,
    ZSET_LISTPACK: _decode_zset_listpack,
    LIST_OF_NODES: _decode_list_of_nodes,
    STREAM_2: lambda source, limits: decode_stream(source, 2),
    SET_LISTPACK: _decode_set_listpack,
    STREAM_3: lambda source, limits: decode_stream(source, 3),
    HASH_TTLS_EARLY: field_ttls.decode_large_early,
    HASH_TTLS_LISTPACK_EARLY: field_ttls.decode_small_early,
    HASH_TTLS: field_ttls.decode_large,
    HASH_TTLS_LISTPACK: field_ttls.decode_small,
    STREAM_4: lambda source, limits: decode_stream(source, 4),
    STREAM_5: lambda source, limits: decode_stream(source, 5),
}


def decoding(decoders: Mapping[int, Decoder], names: Mapping[int, str]) -> Decode:
    """Build a ``Decode`` function from per-type decoders. ``names`` describes unsupported types."""

    def decode(kind: int, source: Source, limits: Limits) -> Value | None:
        if kind == STRING:
            return source.value()
        decoder = decoders.get(kind)
        if decoder is None:
            raise unknown("value type", kind, names)
        try:
            return decoder(source, limits)
        except ValueError as error:
            block = _BLOCKS.get(kind)
            if block is None or isinstance(error, Unsupported):
                raise
            raise ValueError(f"{block} integrity check failed: {error}") from None

    return decode


decode_value: Final = decoding(DECODERS, _UNREADABLE)
