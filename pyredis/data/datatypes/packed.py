"""Packed values: a small hash, set, sorted set or list in a single ``bytes`` object.

A hash of five fields takes about 700 bytes as a dict of byte strings, and 130 when packed. Packing
serves the purpose of Redis' listpacks, but commands never work on a packed value:
``keyspace/packing.py`` decides when a value is packed, and a lookup unpacks it.

A packed value is one byte for ``keyspace/packing.py`` (the *stamp*), followed by the value's RDB
form:

    stamp  count  length string  length string ...                   list, set, hash
    stamp  count  length string double  length string double ...     sorted set
    stamp  width  integer integer ...                                set of integers
    stamp  listpack as an RDB string, possibly compressed            loaded from a file of Redis

So the RDB writer copies these bytes, and the reader only has to validate them. Counts and lengths
are below 256, which RDB writes as one byte below 64, and otherwise as 0x40 and one byte. A set of
integers departs from RDB: it has a shorter header and is in the order of insertion. A listpack is
kept only until its first use, because the other forms are faster to produce and to unpack.

Unpacking restores everything that a command can observe, including the encoding and the order of
insertion. A value that has more state than its elements and its class (field TTLs, an index for
SCAN) is not packed.

Differs from Redis: a collection that was packed here is saved element by element, where Redis saves
a listpack. Redis loads both forms.

Cost: packing and unpacking each take about 0.1 us per string.
"""

import sys
from collections.abc import Callable, Iterable
from functools import cache
from struct import Struct
from struct import error as StructError
from typing import TYPE_CHECKING, Any, ClassVar, Final, cast

from pyredis.data.codec import codes, validation
from pyredis.data.codec.encoding import (
    Encoder,
    Source,
    encode_double,
    encode_length,
    small_string_at,
)
from pyredis.data.codec.legacy import INTSET_CODES, intset_width
from pyredis.data.datatypes.base import DataType, Text
from pyredis.data.datatypes.hashes import HashType
from pyredis.data.datatypes.lists import ListType
from pyredis.data.datatypes.sets import SetType
from pyredis.data.datatypes.zsets import ZSetType
from pyredis.data.structures.allocation import string_bytes
from pyredis.data.structures.hashes import Hash
from pyredis.data.structures.limits import Limits
from pyredis.data.structures.lists import List
from pyredis.data.structures.sets import HASHTABLE, INTSET, LISTPACK, Set, is_integer
from pyredis.data.structures.zset import ZSet

if TYPE_CHECKING:
    from pyredis.data.datatypes.digest import Digest

ELEMENTS_MAX: Final = 128
INTEGERS_MAX: Final = 512
"""The most elements of a packed value. They are Redis' default limits of a listpack and intset."""
STRING_BYTES_MAX: Final = 255
NO_STAMP: Final = b"\0"

_WIDE: Final = 0x40  # the first byte of a two-byte length
_LENGTHS: Final = tuple(map(encode_length, range(STRING_BYTES_MAX + 1)))
_TIMES: Final = tuple(map(range, range(ELEMENTS_MAX + 1)))  # creating a range takes 0.15 us
_LIST_BYTES_MAX: Final = 4096  # the smallest limit in bytes of list-max-listpack-size
_ONE_NODE: Final = b"\1\2"  # begins a list that consists of one listpack
_INTSET_HEADER_BYTES: Final = 8
_double_at: Final = Struct("<d").unpack_from

Loaded = tuple["Packed", int] | None
"""A packed value and the offset after it in the RDB data; None if the decoder must read it."""


class Packed(bytes):
    """The base class of packed values. Each subclass packs one kind of collection."""

    __slots__ = ()

    unpacked_class: ClassVar[type]
    rdb_type: ClassVar[int]
    rdb_version: ClassVar[int] = codes.VERSION_MIN
    """The first RDB version that has ``rdb_type``."""

    @staticmethod
    def load(data: bytes, pos: int, limits: Limits) -> Loaded:
        """Validate the body of an RDB value of the type ``rdb_type`` at ``pos``, and pack it.

        Return None in all unusual cases: a specially encoded string, a duplicate, or ``limits``
        that might call for another encoding. For truncated or damaged data, this may also raise
        ValueError or another of LOAD_ERRORS, or return an offset beyond the end.
        """
        raise NotImplementedError

    def unpack(self) -> Any:
        """Return a new collection with this content. O(n)."""
        raise NotImplementedError

    def can_be_copied(self, version: int, compresses: bool) -> bool:
        """Return whether ``rdb_body`` suits an RDB file with this version and compression."""
        if self.rdb_version > version:
            return False
        # A listpack is held as it was loaded from a file, where it may have been compressed.
        return compresses or not isinstance(self, Listpack)

    def rdb_body(self) -> bytes:
        """Return the body of the value as the RDB type ``rdb_type``."""
        return self[1:]

    def length(self) -> int:
        """Return the number of elements."""
        return self[1] if self[1] < _WIDE else self[2]


LOAD_ERRORS: Final = (IndexError, ValueError, StructError)


def _strings(packed: Packed) -> list[bytes]:
    """Return the strings of a packed list, set or hash."""
    found = []
    pos = 2 if packed[1] < _WIDE else 3
    end = len(packed)
    while pos < end:
        size = packed[pos]
        if size == _WIDE:
            pos += 1
            size = packed[pos]
        start = pos + 1
        pos = start + size
        found.append(packed[start:pos])
    return found


def _wide_count_at(data: bytes, pos: int) -> tuple[int, int]:
    """Return a count of 64 or more, or 0 if it is too large, and the offset after it."""
    count = data[pos + 1]
    if data[pos] != _WIDE or count > ELEMENTS_MAX:
        count = 0
    return count, pos + 2


class PackedList(Packed):
    """A packed list."""

    __slots__ = ()
    unpacked_class = List
    rdb_type = codes.LIST

    @staticmethod
    def of(value: List, stamp: bytes) -> Packed | None:
        """Pack a list, if possible."""
        items = value.items
        if type(items) is not list or not 0 < len(items) <= ELEMENTS_MAX:
            return None
        pieces = [stamp, _LENGTHS[len(items)]]
        for item in items:
            pieces += (_LENGTHS[len(item)], item)
        return PackedList(b"".join(pieces))

    @staticmethod
    def load(data: bytes, pos: int, limits: Limits) -> Loaded:
        count = data[pos]
        end = pos + 1
        if count >= _WIDE:
            count, end = _wide_count_at(data, pos)
        for _ in _TIMES[count]:
            size = data[end]
            if size < _WIDE:
                end += 1 + size
            elif size == _WIDE:
                end += 2 + data[end + 1]
            else:
                return None
        fill = limits.list_max_listpack_size
        # A listpack needs up to two more bytes per entry, and seven for itself.
        if not count or 0 <= fill < count or end - pos + 2 * count + 7 > _LIST_BYTES_MAX:
            return None
        return PackedList(NO_STAMP + data[pos:end]), end

    def unpack(self) -> List:
        return List.compact(_strings(self))


class PackedSet(Packed):
    """A packed set with the encoding listpack. Its first member is not an integer.

    A set that begins with one could consist of integers, and would then be loaded as an intset.
    """

    __slots__ = ()
    unpacked_class = Set
    rdb_type = codes.SET

    @staticmethod
    def of(value: Set, stamp: bytes) -> Packed | None:
        """Pack a set with any encoding, if possible."""
        members = value.members
        if value.encoding_id == HASHTABLE or value.index is not None or not members:
            return None
        if value.deadlines is not None:
            return None
        if value.encoding_id == INTSET:
            return PackedIntegers.of(value, stamp)
        if len(members) > ELEMENTS_MAX or is_integer(next(iter(members))):
            return None
        pieces = [stamp, _LENGTHS[len(members)]]
        for member in members:
            pieces += (_LENGTHS[len(member)], member)
        return PackedSet(b"".join(pieces))

    @staticmethod
    def load(data: bytes, pos: int, limits: Limits) -> Loaded:
        count = data[pos]
        end = pos + 1
        if count >= _WIDE:
            count, end = _wide_count_at(data, pos)
        size_max = limits.set_max_listpack_value
        if (
            not 0 < count <= limits.set_max_listpack_entries
            or count > limits.set_max_intset_entries
        ):
            return None
        if data[end + 1] <= 0x39 and is_integer(data[end + 1 : end + 1 + data[end]]):  # "9"
            return None
        members = set()
        for _ in _TIMES[count]:
            size = data[end]
            if size >= _WIDE or size > size_max:
                return None
            start = end
            end += 1 + size
            members.add(data[start:end])
        return (PackedSet(NO_STAMP + data[pos:end]), end) if len(members) == count else None

    def unpack(self) -> Set:
        value = Set()
        value.members = dict.fromkeys(_strings(self))
        value.encoding_id = LISTPACK
        return value


@cache
def _intset_layout(width: int, size: int) -> tuple[Struct, bytes, bytes]:
    """Return the layout, the header and the RDB length of an intset with ``size`` bytes of numbers.

    Raises ValueError if it is invalid, empty or too large.
    """
    if width not in INTSET_CODES or not 0 < size <= width * INTEGERS_MAX or size % width:
        raise ValueError("not a small intset")
    count = size // width
    header = Struct("<II").pack(width, count)
    return Struct(f"<{count}{INTSET_CODES[width]}"), header, encode_length(len(header) + size)


class PackedIntegers(Packed):
    """A packed set with the encoding intset: signed little-endian integers of the same width."""

    __slots__ = ()
    unpacked_class = Set
    rdb_type = codes.SET_INTSET

    @staticmethod
    def of(value: Set, stamp: bytes) -> Packed | None:
        """Pack an intset, unless it is too large."""
        if len(value.members) > INTEGERS_MAX:
            return None
        numbers = list(map(int, value.members))
        width = intset_width(min(numbers), max(numbers))
        layout, _, _ = _intset_layout(width, width * len(numbers))
        return PackedIntegers(stamp + _LENGTHS[width] + layout.pack(*numbers))

    @staticmethod
    def load(data: bytes, pos: int, limits: Limits) -> Loaded:
        intset, end = small_string_at(data, pos)
        body = intset[_INTSET_HEADER_BYTES:]
        layout, header, _ = _intset_layout(intset[0], len(body))
        numbers = layout.unpack(body)
        if header + body != intset or len(numbers) > limits.set_max_intset_entries:
            return None
        previous = numbers[0] - 1
        for number in numbers:
            if number <= previous:
                return None
            previous = number
        return PackedIntegers(NO_STAMP + _LENGTHS[intset[0]] + body), end

    def unpack(self) -> Set:
        value = Set()
        members = value.members
        layout, _, _ = _intset_layout(self[1], len(self) - 2)
        for number in layout.unpack_from(self, 2):
            members[b"%d" % number] = None
        return value

    def rdb_body(self) -> bytes:
        layout, header, length = _intset_layout(self[1], len(self) - 2)
        return length + header + layout.pack(*sorted(layout.unpack_from(self, 2)))

    def length(self) -> int:
        return (len(self) - 2) // self[1]


class PackedHash(Packed):
    """A packed hash."""

    __slots__ = ()
    unpacked_class = Hash
    rdb_type = codes.HASH

    @staticmethod
    def of(value: Hash, stamp: bytes) -> Packed | None:
        """Pack a hash, if possible."""
        fields = value.fields
        if value.deadlines is not None or value.index is not None:
            return None
        if not 0 < len(fields) <= ELEMENTS_MAX:
            return None
        pieces = [stamp, _LENGTHS[len(fields)]]
        for field, content in fields.items():
            pieces += (_LENGTHS[len(field)], field, _LENGTHS[len(content)], content)
        return (PackedHashTable if value.hashtable else PackedHash)(b"".join(pieces))

    @staticmethod
    def load(data: bytes, pos: int, limits: Limits) -> Loaded:
        count = data[pos]
        end = pos + 1
        if count >= _WIDE:
            count, end = _wide_count_at(data, pos)
        size_max = limits.hash_max_listpack_value
        if not 0 < count <= limits.hash_max_listpack_entries or size_max < _WIDE:
            return None
        fields = set()
        for _ in _TIMES[count]:
            size = data[end]
            middle = end + 1 + size
            content_size = data[middle]
            fields.add(data[end:middle])
            if size >= _WIDE or content_size >= _WIDE:
                if size >= _WIDE or content_size > _WIDE or data[middle + 1] > size_max:
                    return None
                content_size = 1 + data[middle + 1]
            end = middle + 1 + content_size
        return (PackedHash(NO_STAMP + data[pos:end]), end) if len(fields) == count else None

    def unpack(self) -> Hash:
        value = Hash()
        fields = value.fields
        strings = iter(_strings(self))
        for field in strings:
            fields[field] = next(strings)
        return value


class PackedHashTable(PackedHash):
    """A packed hash with the encoding hashtable, which one long value is enough to cause."""

    __slots__ = ()

    def unpack(self) -> Hash:
        value = super().unpack()
        value.hashtable = True
        return value


class PackedZSet(Packed):
    """A packed sorted set. Its members are in the order of insertion."""

    __slots__ = ()
    unpacked_class = ZSet
    rdb_type = codes.ZSET

    @staticmethod
    def of(value: ZSet, stamp: bytes) -> Packed | None:
        """Pack a sorted set, if possible."""
        scores = value.scores
        if value.skiplist or not 0 < len(scores) <= ELEMENTS_MAX:
            return None
        pieces = [stamp, _LENGTHS[len(scores)]]
        for member, score in scores.items():
            pieces += (_LENGTHS[len(member)], member, encode_double(score))
        return PackedZSet(b"".join(pieces))

    @staticmethod
    def load(data: bytes, pos: int, limits: Limits) -> Loaded:
        count = data[pos]
        end = pos + 1
        if count >= _WIDE:
            count, end = _wide_count_at(data, pos)
        if not 0 < count <= limits.zset_max_listpack_entries:
            return None
        members = set()
        size_max = limits.zset_max_listpack_value
        for _ in _TIMES[count]:
            size = data[end]
            middle = end + 1 + size
            if size >= _WIDE or size > size_max:
                return None
            if data[middle + 7] & 0x7F == 0x7F:  # the exponent of a possible NaN
                return None
            members.add(data[end:middle])
            end = middle + 8
        if limits.replays_exactly and encode_double(-0.0) in data[pos:end]:
            return None  # The general decoder keeps the sign, which ``unpack`` would drop.
        return (PackedZSet(NO_STAMP + data[pos:end]), end) if len(members) == count else None

    def unpack(self) -> ZSet:
        scores = {}
        pos = 2 if self[1] < _WIDE else 3
        end = len(self)
        while pos < end:
            size = self[pos]
            if size == _WIDE:
                pos += 1
                size = self[pos]
            middle = pos + 1 + size
            # Adding 0.0 removes the sign of -0.0, which a file may contain.
            scores[self[pos + 1 : middle]] = _double_at(self, middle)[0] + 0.0
            pos = middle + 8
        return ZSet.taking(scores, skiplist=False)


class _NoLimits:
    """The ``Limits`` under which a listpack keeps its encoding. The real ones may have changed."""

    hash_max_listpack_entries = set_max_listpack_entries = sys.maxsize
    zset_max_listpack_entries = list_max_listpack_size = sys.maxsize
    replays_exactly = False


_DECODERS: Final = {
    code: decoder
    for datatype in (ListType, SetType, HashType, ZSetType)
    for code, decoder in datatype.decoders.items()
}


class Listpack(Packed):
    """The base class of the listpacks from a file that have been validated but not used yet."""

    __slots__ = ()
    rdb_version = codes.VERSION_LISTPACK
    string_at: ClassVar[int] = 1  # the offset of the RDB string that holds the listpack
    width: ClassVar[int] = 1  # the number of entries for one element

    @staticmethod
    def load(data: bytes, pos: int, limits: Limits, *, strict: bool = False) -> Loaded:
        """See ``Packed.load``, and for ``strict`` see ``data/codec/validation.py``."""
        raise NotImplementedError

    def unpack(self) -> Any:
        source = Source(self[1:], strict=False)
        return _DECODERS[self.rdb_type](source, cast(Limits, _NoLimits))

    def length(self) -> int:
        listpack, _ = small_string_at(self, self.string_at)
        return (listpack[4] | listpack[5] << 8) // self.width  # the count in its header


class ListListpack(Listpack):
    """A list from a file."""

    __slots__ = ()
    unpacked_class = List
    rdb_type = codes.LIST_OF_NODES
    string_at = 1 + len(_ONE_NODE)

    @staticmethod
    def load(data: bytes, pos: int, limits: Limits, *, strict: bool = False) -> Loaded:
        if data[pos : pos + 2] != _ONE_NODE:
            return None
        listpack, end = small_string_at(data, pos + 2)
        count = validation.count_items(listpack)
        if not count or len(listpack) > _LIST_BYTES_MAX:
            return None
        if 0 <= limits.list_max_listpack_size < count:
            return None
        return ListListpack(NO_STAMP + data[pos:end]), end


class SetListpack(Listpack):
    """A set from a file."""

    __slots__ = ()
    unpacked_class = Set
    rdb_type = codes.SET_LISTPACK
    rdb_version = codes.VERSION_SET_LISTPACK

    @staticmethod
    def load(data: bytes, pos: int, limits: Limits, *, strict: bool = False) -> Loaded:
        listpack, end = small_string_at(data, pos)
        count = validation.count_members(listpack, strict=strict)
        if 0 < count <= limits.set_max_listpack_entries:
            return SetListpack(NO_STAMP + data[pos:end]), end
        return None


class HashListpack(Listpack):
    """A hash from a file."""

    __slots__ = ()
    unpacked_class = Hash
    rdb_type = codes.HASH_LISTPACK
    width = 2

    @staticmethod
    def load(data: bytes, pos: int, limits: Limits, *, strict: bool = False) -> Loaded:
        listpack, end = small_string_at(data, pos)
        count = validation.count_fields(listpack, strict=strict)
        if 0 < count <= limits.hash_max_listpack_entries:
            return HashListpack(NO_STAMP + data[pos:end]), end
        return None


class ZSetListpack(Listpack):
    """A sorted set from a file."""

    __slots__ = ()
    unpacked_class = ZSet
    rdb_type = codes.ZSET_LISTPACK
    width = 2

    @staticmethod
    def load(data: bytes, pos: int, limits: Limits, *, strict: bool = False) -> Loaded:
        listpack, end = small_string_at(data, pos)
        count = validation.count_scored(listpack, strict=strict)
        if 0 < count <= limits.zset_max_listpack_entries:
            return ZSetListpack(NO_STAMP + data[pos:end]), end
        return None


KINDS: Final[tuple[type[Packed], ...]] = (
    PackedList,
    PackedSet,
    PackedIntegers,
    PackedHash,
    PackedHashTable,
    PackedZSet,
    ListListpack,
    SetListpack,
    HashListpack,
    ZSetListpack,
)
PACKED_CLASSES: Final[frozenset[type]] = frozenset(KINDS)
_PACKERS: Final[dict[type, Callable[[Any, bytes], Packed | None]]] = {
    List: PackedList.of,
    Set: PackedSet.of,
    Hash: PackedHash.of,
    ZSet: PackedZSet.of,
}
PACKABLE_CLASSES: Final = frozenset(_PACKERS)


def pack(value: Any, stamp: bytes = NO_STAMP) -> Any:
    """Return a value in packed form, or the value itself if it cannot be packed. O(1) if large."""
    pack_kind = _PACKERS.get(type(value))
    try:
        return value if pack_kind is None else pack_kind(value, stamp) or value
    except IndexError:  # a string is too long for _LENGTHS
        return value


def unpacked(value: Any) -> Any:
    """Return a new collection for a packed value, and any other value as it is."""
    return value.unpack() if type(value) in PACKED_CLASSES else value


class PackedType(DataType[Packed]):
    """The generic operations for one class of packed values.

    Those that need the elements apply ``datatype``, the collection's own, to a temporary copy.
    """

    may_be_empty = False

    def __init__(self, datatype: DataType[Any]) -> None:
        self._datatype = datatype
        vars(self).update(name=datatype.name, object_type=datatype.object_type)

    def encoding(self, value: Packed, limits: Limits) -> bytes:
        return self._datatype.encoding(value.unpack(), limits)

    def length(self, value: Packed) -> int:
        return value.length()

    def copy(self, value: Packed) -> Packed:
        return value

    def digest(self, value: Packed, digest: Digest) -> None:
        self._datatype.digest(value.unpack(), digest)

    def memory_bytes(self, value: Packed, samples: int = 0) -> int:
        return string_bytes(value)

    def free_effort(self, value: Packed) -> int:
        return 1

    def rdb_type(self, value: Packed, version: int) -> int:
        return self._datatype.rdb_type(value.unpack(), version)

    def encode(self, value: Packed, kind: int, encoder: Encoder) -> Iterable[bytes]:
        return self._datatype.encode(value.unpack(), kind, encoder)

    def commands(self, key: bytes, value: Packed) -> Iterable[bytes]:
        return self._datatype.commands(key, value.unpack())

    def to_json(self, value: Packed, text: Text) -> Any:
        return self._datatype.to_json(value.unpack(), text)

    def listpack_entries(self, value: Packed, limits: Limits) -> list[bytes] | None:
        return self._datatype.listpack_entries(value.unpack(), limits)
