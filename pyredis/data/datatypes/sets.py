"""Saving, loading, copying and measuring sets. Their TTLs are in ``field_ttls.py``."""

from collections.abc import Iterable, Iterator, Mapping
from itertools import groupby
from typing import TYPE_CHECKING, Any, ClassVar, Final

from pyredis.data.codec import blocks, codes, listpack
from pyredis.data.codec.encoding import Encoder, Source, encode_length
from pyredis.data.codec.legacy import decode_intset, encode_intset
from pyredis.data.datatypes import field_ttls
from pyredis.data.datatypes.base import CollectionType, Decoder, Text, batched_commands
from pyredis.data.structures.allocation import index_bytes, instance_bytes, object_bytes
from pyredis.data.structures.limits import Limits
from pyredis.data.structures.sets import HASHTABLE, INTSET, LISTPACK, Set

if TYPE_CHECKING:
    from pyredis.data.datatypes.digest import Digest

_INTSET_MAX: Final = 1 << 30
_TTL_MARKER: Final = b"!!sexpire!!"


def _decode_set(source: Source, limits: Limits) -> Set | None:
    count = source.count()
    members = dict.fromkeys(source.strings(count))
    if len(members) != count:
        raise ValueError("set with a duplicate member")
    intset_max = min(limits.set_max_intset_entries, _INTSET_MAX)
    if count > intset_max:
        return _set_of(members, HASHTABLE)
    return Set.of(members, limits) if members else None


def _decode_intset(source: Source, limits: Limits) -> Set | None:
    data, repeats = source.block()
    if repeats:  # distinct integers cannot be compressed that well
        raise ValueError("intset with a duplicate entry")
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
        source.report_inconsistency("set with a duplicate member", repairable=fits)
    return _set_of(members, LISTPACK if fits else HASHTABLE)


def _set_of(members: dict[bytes, None], encoding_id: int) -> Set | None:
    made = Set()
    made.members = members
    made.encoding_id = encoding_id
    return made if members else None


class SetType(CollectionType[Set]):
    """The generic operations, such as saving and copying, for sets."""

    name = b"set"
    classes = (Set,)
    object_type = 2
    decoders: ClassVar[Mapping[int, Decoder]] = {
        codes.SET: _decode_set,
        codes.SET_INTSET: _decode_intset,
        codes.SET_LISTPACK: _decode_set_listpack,
        codes.SET_TTLS: field_ttls.decode_large_set,
        codes.SET_TTLS_LISTPACK: field_ttls.decode_small_set,
    }

    def digest(self, value: Set, digest: Digest) -> None:
        deadlines = field_ttls.deadlines_of(value)
        for member in value.members:
            if member in deadlines:
                digest.xor_row((member,), _TTL_MARKER)
            else:
                digest.xor(member)

    def undigested_state(self, value: Set) -> tuple[object, ...]:
        deadlines = field_ttls.deadlines_of(value)
        return (sorted(deadlines.items()),) if deadlines else ()

    def frame_bytes(self, value: Set) -> int:
        size = instance_bytes(Set) + object_bytes(value.members) + index_bytes(value.index)
        return size if value.deadlines is None else size + field_ttls.deadlines_bytes(value)

    def columns(self, value: Set) -> tuple[Iterable[bytes], ...]:
        return (value.members,)

    def rdb_type(self, value: Set, version: int) -> int:
        if value.deadlines:
            # In any version, or the TTLs would be lost. Older servers refuse these types.
            return codes.SET_TTLS if value.encoding_id == HASHTABLE else codes.SET_TTLS_LISTPACK
        if value.encoding_id == INTSET:
            return codes.SET_INTSET
        is_listpack = value.encoding_id == LISTPACK and version >= codes.VERSION_SET_LISTPACK
        return codes.SET_LISTPACK if is_listpack else codes.SET

    def encode(self, value: Set, kind: int, encoder: Encoder) -> Iterator[bytes]:
        if kind == codes.SET_TTLS:
            yield from field_ttls.encode_large(value, zip(value.members), encoder)
        elif kind == codes.SET_TTLS_LISTPACK:
            yield from field_ttls.encode_small(value, zip(value.members), encoder)
        elif kind == codes.SET_INTSET:
            yield encoder.string(encode_intset(map(int, value.members)))
        elif kind == codes.SET_LISTPACK:
            yield encoder.string(listpack.encode(value.members))
        else:
            yield encode_length(len(value))
            yield from encoder.strings(value.members)

    def commands(self, key: bytes, value: Set) -> Iterator[bytes]:
        yield from batched_commands(b"SADD", key, value.members)
        yield from field_ttls.expiry_commands(key, value, b"SPEXPIREAT", b"MEMBERS")

    def to_json(self, value: Set, text: Text) -> list[str]:
        return list(map(text, value.members))

    def listpack_entries(self, value: Set, limits: Limits) -> list[bytes] | None:
        return value.listing() if value.encoding_id == LISTPACK else None

    def hash_table(self, value: Set) -> dict[bytes, Any] | None:
        return value.members if value.encoding_id == HASHTABLE else None
