"""Saving, loading, copying and measuring sets (``structures/sets.py``)."""

from collections.abc import Iterable, Iterator, Mapping
from itertools import groupby
from typing import TYPE_CHECKING, Any, ClassVar, Final

from pyredis.data.codec import blocks, codes, listpack
from pyredis.data.codec.encoding import Encoder, Source, encode_length
from pyredis.data.codec.legacy import decode_intset, encode_intset
from pyredis.data.datatypes.base import CollectionType, Decoder, Text, batched_commands
from pyredis.data.structures.limits import Limits
from pyredis.data.structures.sets import HASHTABLE, INTSET, LISTPACK, Set
from pyredis.data.structures.weight import index_bytes, instance_bytes, object_bytes

if TYPE_CHECKING:
    from pyredis.data.datatypes.digest import Digest

_INTSET_MAX: Final = 1 << 30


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


def _set_of(members: dict[bytes, None], form: int) -> Set | None:
    made = Set()
    made.members = members
    made.form = form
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
    }

    def digest(self, value: Set, digest: Digest) -> None:
        for member in value.members:
            digest.xor(member)

    def frame_bytes(self, value: Set) -> int:
        return instance_bytes(Set) + object_bytes(value.members) + index_bytes(value.index)

    def columns(self, value: Set) -> tuple[Iterable[bytes], ...]:
        return (value.members,)

    def rdb_type(self, value: Set, version: int) -> int:
        if value.form == INTSET:
            return codes.SET_INTSET
        is_listpack = value.form == LISTPACK and version >= codes.VERSION_SET_LISTPACK
        return codes.SET_LISTPACK if is_listpack else codes.SET

    def encode(self, value: Set, kind: int, encoder: Encoder) -> Iterator[bytes]:
        if kind == codes.SET_INTSET:
            yield encoder.string(encode_intset(map(int, value.members)))
        elif kind == codes.SET_LISTPACK:
            yield encoder.string(listpack.encode(value.members))
        else:
            yield encode_length(len(value))
            yield from encoder.strings(value.members)

    def commands(self, key: bytes, value: Set) -> Iterable[bytes]:
        return batched_commands(b"SADD", key, value.members)

    def to_json(self, value: Set, text: Text) -> list[str]:
        return list(map(text, value.members))

    def listpack_entries(self, value: Set, limits: Limits) -> list[bytes] | None:
        return value.listing() if value.form == LISTPACK else None

    def hash_table(self, value: Set) -> dict[bytes, Any] | None:
        return value.members if value.form == HASHTABLE else None
