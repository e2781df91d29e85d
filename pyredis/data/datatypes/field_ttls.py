"""The RDB encoding of hashes with field expiration (Redis 7.4).

As for other hashes, there is a large (hashtable) and a small (listpack) type. Both begin with the
earliest *deadline* (expiration time, as a Unix time in ms) in 8 little-endian bytes, or 0 if there
is none:

    large   number of fields; for each, a TTL encoded as a length, the field, and its value.
            The TTL is 0 for none, else deadline - earliest deadline + 1
    small   a listpack of (field, value, deadline) triples, sorted by deadline; fields without
            a deadline have 0 and come last

Older RDB versions cannot represent such a hash. It is therefore always written with these types,
regardless of the file's version, and older servers refuse to load it.
"""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from pyredis.data.codec import blocks, listpack
from pyredis.data.codec.encoding import Encoder, Source, encode_length
from pyredis.data.structures.hashes import Hash
from pyredis.data.structures.limits import Limits

_TIME_BYTES: Final = 8
_BATCH: Final = 512
_NEVER: Final = 1 << 64
_VALKEY_NO_TIME: Final = -1
_INVALID_TIME: Final = -1  # replaces a deadline of 0, which would otherwise pass for no deadline
_FIELD: Final = "hash with a field"
TIME_MAX_MS: Final = (1 << 48) - 2
"""The latest field expiration time that Redis can store. Commands enforce a lower limit."""


# Writing


def encode_large(value: Hash, encoder: Encoder) -> Iterator[bytes]:
    """Yield the RDB body of a hashtable-encoded hash with field TTLs, in chunks."""
    assert value.deadlines is not None
    when = value.deadlines.when
    first_ms = value.deadlines.next_ms() or 0
    yield first_ms.to_bytes(_TIME_BYTES, "little") + encode_length(len(value))
    pieces: list[bytes] = []
    for field, content in value.fields.items():
        when_ms = when.get(field)
        ttl = 0 if when_ms is None else when_ms - first_ms + 1
        pieces += (encode_length(ttl), encoder.string(field), encoder.string(content))
        if len(pieces) >= _BATCH:
            yield b"".join(pieces)
            pieces.clear()
    yield b"".join(pieces)


def encode_small(value: Hash, encoder: Encoder) -> Iterable[bytes]:
    """Return the RDB body of a listpack-encoded hash with field TTLs, in chunks."""
    assert value.deadlines is not None
    when = value.deadlines.when
    first_ms = value.deadlines.next_ms() or 0
    entries: list[listpack.Entry] = []
    for field in sorted(value.fields, key=lambda field: when.get(field, _NEVER)):
        entries += (field, value.fields[field], when.get(field, 0))
    return (first_ms.to_bytes(_TIME_BYTES, "little"), encoder.string(listpack.encode(entries)))


# Reading. All raise ValueError for damaged data.


def decode_large(source: Source, limits: Limits) -> Hash | None:
    """Read a hashtable-encoded hash with field TTLs. Return None if it is empty.

    Raises Truncated if the data ends too soon, and ValueError if it is invalid.
    """
    return _decode_large(source, limits, int.from_bytes(source.take(_TIME_BYTES), "little"))


def decode_large_early(source: Source, limits: Limits) -> Hash | None:
    """Read the hashtable form of the Redis 7.4 release candidates, which has absolute times.

    Raises Truncated if the data ends too soon, and ValueError if it is invalid.
    """
    return _decode_large(source, limits, 1)


def _decode_large(source: Source, limits: Limits, first_ms: int) -> Hash | None:
    names: list[bytes] = []
    contents: list[bytes] = []
    times: list[int] = []
    for _ in range(source.count(3)):
        ttl = source.length()
        names.append(source.string())
        contents.append(source.string())
        if ttl:
            when_ms = first_ms + ttl - 1
            times.append(when_ms or _INVALID_TIME)
        else:
            times.append(0)
    return _hash_of(names, contents, times, source, limits)


def decode_valkey(source: Source, limits: Limits) -> Hash | None:
    """Read a hash in the Valkey 9 and Dragonfly format: field, value, 8-byte deadline or -1.

    Raises Truncated if the data ends too soon, and ValueError if it is invalid.
    """
    names: list[bytes] = []
    contents: list[bytes] = []
    times: list[int] = []
    for _ in range(source.count(2 + _TIME_BYTES)):
        names.append(source.string())
        contents.append(source.string())
        when_ms = int.from_bytes(source.take(_TIME_BYTES), "little", signed=True)
        if when_ms == _VALKEY_NO_TIME:
            times.append(0)
        else:
            times.append(when_ms or _INVALID_TIME)
    return _hash_of(names, contents, times, source, limits)


def _hash_of(
    names: list[bytes], contents: list[bytes], times: list[int], source: Source, limits: Limits
) -> Hash | None:
    fields = blocks.first_of_each(names, contents, source, _FIELD, limits.hash_max_listpack_entries)
    return _with_deadlines(Hash.of(fields, limits), names, times)


def decode_small(source: Source, limits: Limits) -> Hash | None:
    """Read a listpack-encoded hash with field TTLs. Return None if it is empty."""
    source.take(_TIME_BYTES)
    return decode_small_early(source, limits)


def decode_small_early(source: Source, limits: Limits) -> Hash | None:
    """Read the listpack form of the Redis 7.4 release candidates, without the leading deadline.

    Raises Truncated if the data ends too soon, and ValueError if it is invalid.
    """
    found = blocks.texts(source, 3, limits.hash_max_listpack_entries)
    if len(found) % 3:
        raise ValueError("hash field without a value or expiration time")
    names = found[0::3]
    made = Hash()
    made.fields = blocks.first_of_each(
        names, found[1::3], source, _FIELD, limits.hash_max_listpack_entries
    )
    times = list(map(int, found[2::3]))
    order = [when_ms or _NEVER for when_ms in times]
    if source.strict and order != sorted(order):
        source.report_inconsistency("hash fields are not sorted by expiration time")
    made.hashtable = len(made.fields) > limits.hash_max_listpack_entries
    made.expect_deadlines()
    return _with_deadlines(made, names, times)


def _with_deadlines(made: Hash, names: Sequence[bytes], times: list[int]) -> Hash | None:
    if not made.fields:
        return None
    if not 0 <= min(times) <= max(times) <= TIME_MAX_MS:
        raise ValueError("hash field with an invalid expiration time")
    first = dict(zip(reversed(names), reversed(times), strict=True))
    for field in made.fields:
        if first[field]:
            made.set_deadline(field, first[field])
    return made
