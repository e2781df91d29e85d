"""Saving, loading, copying and measuring hashes. Field TTLs are in ``field_ttls.py``."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import chain
from typing import TYPE_CHECKING, Any, ClassVar, Final

from pyredis.data.codec import blocks, codes, listpack
from pyredis.data.codec.encoding import Encoder, Source, encode_length
from pyredis.data.codec.legacy import decode_zipmap
from pyredis.data.codec.repeated import NO_DUPLICATES
from pyredis.data.datatypes import field_ttls
from pyredis.data.datatypes.base import CollectionType, Decoder, Text, batched_commands
from pyredis.data.structures.allocation import index_bytes, instance_bytes, object_bytes
from pyredis.data.structures.hashes import Hash
from pyredis.data.structures.limits import Limits

if TYPE_CHECKING:
    from pyredis.data.datatypes.digest import Digest

_TTL_MARKER: Final = b"!!hexpire!!"


def _flat(value: Hash) -> Iterator[bytes]:
    """Iterate over field, value, field, value, and so on."""
    return chain.from_iterable(value.fields.items())


def _is_listpackex(value: Hash) -> bool:
    """Return whether the hash has the listpackex encoding, even if no field has a TTL."""
    return value.deadlines is not None and not value.hashtable


def _decode_hash(source: Source, limits: Limits) -> Hash | None:
    found = source.strings(2 * source.count(2))
    if not found:
        return None
    compact_max = limits.hash_max_listpack_entries
    fits = len(found) <= 2 * compact_max and max(map(len, found)) <= limits.hash_max_listpack_value
    return _hash_of(found, source, compact_max if fits else NO_DUPLICATES)


def _decode_zipmap(source: Source, limits: Limits) -> Hash | None:
    fields = decode_zipmap(source.string())
    return Hash.of(fields, limits) if fields else None


def _decode_hash_ziplist(source: Source, limits: Limits) -> Hash | None:
    made = _hash_of(blocks.old_texts(source, 2), source, NO_DUPLICATES)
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


class HashType(CollectionType[Hash]):
    """The generic operations, such as saving and copying, for hashes."""

    name = b"hash"
    classes = (Hash,)
    object_type = 4
    decoders: ClassVar[Mapping[int, Decoder]] = {
        codes.HASH: _decode_hash,
        codes.HASH_ZIPMAP: _decode_zipmap,
        codes.HASH_ZIPLIST: _decode_hash_ziplist,
        codes.HASH_LISTPACK: _decode_hash_listpack,
        codes.HASH_TTLS_EARLY: field_ttls.decode_large_early,
        codes.HASH_TTLS_LISTPACK_EARLY: field_ttls.decode_small_early,
        codes.HASH_TTLS: field_ttls.decode_large,
        codes.HASH_TTLS_LISTPACK: field_ttls.decode_small,
    }

    def digest(self, value: Hash, digest: Digest) -> None:
        deadlines = () if digest.release.product == "valkey" else field_ttls.deadlines_of(value)
        for field, content in value.fields.items():
            digest.xor_pair(field, content, _TTL_MARKER if field in deadlines else b"")

    def undigested_state(self, value: Hash) -> tuple[object, ...]:
        deadlines = field_ttls.deadlines_of(value)
        return (sorted(deadlines.items()),) if deadlines else ()

    def frame_bytes(self, value: Hash) -> int:
        size = instance_bytes(Hash) + object_bytes(value.fields) + index_bytes(value.index)
        return size + field_ttls.deadlines_bytes(value)

    def columns(self, value: Hash) -> tuple[Iterable[bytes], ...]:
        return value.fields, value.fields.values()

    def rdb_type(self, value: Hash, version: int) -> int:
        if field_ttls.deadlines_of(value):
            # In any version, or the TTLs would be lost. Older servers refuse these types.
            return codes.HASH_TTLS if value.hashtable else codes.HASH_TTLS_LISTPACK
        if version >= codes.VERSION_FIELD_TTLS and _is_listpackex(value):
            return codes.HASH_TTLS_LISTPACK  # only preserves the encoding
        is_listpack = version >= codes.VERSION_LISTPACK and not value.hashtable
        return codes.HASH_LISTPACK if is_listpack else codes.HASH

    def dump_type(self, value: Hash, version: int) -> int:
        """Return the RDB type for DUMP. It preserves listpackex, so RESTORE gives an exact copy."""
        return codes.HASH_TTLS_LISTPACK if _is_listpackex(value) else self.rdb_type(value, version)

    def encode(self, value: Hash, kind: int, encoder: Encoder) -> Iterator[bytes]:
        if kind == codes.HASH_TTLS:
            yield from field_ttls.encode_large(value, value.fields.items(), encoder)
        elif kind == codes.HASH_TTLS_LISTPACK:
            yield from field_ttls.encode_small(value, value.fields.items(), encoder)
        elif kind == codes.HASH_LISTPACK:
            yield encoder.string(listpack.encode(_flat(value)))
        else:
            yield encode_length(len(value))
            yield from encoder.strings(_flat(value))

    def commands(self, key: bytes, value: Hash) -> Iterator[bytes]:
        yield from batched_commands(b"HMSET", key, _flat(value), 2)
        yield from field_ttls.expiry_commands(key, value, b"HPEXPIREAT", b"FIELDS")

    def to_json(self, value: Hash, text: Text) -> dict[str, str]:
        return {text(field): text(content) for field, content in value.fields.items()}

    def listpack_entries(self, value: Hash, limits: Limits) -> list[bytes] | None:
        return None if value.hashtable else list(_flat(value))

    def hash_table(self, value: Hash) -> dict[bytes, Any] | None:
        return value.fields if value.hashtable else None
