"""The RDB encoding of hashes whose fields have TTLs (Redis 7.4), and of such sets (Redis 8.12).

As for other collections, there is a large (hashtable) and a small (listpack) type. Both begin with
the earliest *deadline* (expiration time, as a Unix time in ms) in 8 little-endian bytes, or 0 if
there is none. A *row* is a field and its value, or a set's member:

    large   number of rows; for each, a TTL encoded as a length, and the row.
            The TTL is 0 for none, else deadline - earliest deadline + 1
    small   a listpack of rows, each followed by its deadline, sorted by deadline; rows without
            a deadline have 0 and come last

Older RDB versions cannot represent such a value. It is therefore always written with these types,
regardless of the file's version, and older servers refuse to load it.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final

from pyredis.data.codec import blocks, listpack
from pyredis.data.codec.encoding import Encoder, Source, encode_length
from pyredis.data.structures.allocation import object_bytes
from pyredis.data.structures.hashes import Hash
from pyredis.data.structures.keyed import Keyed
from pyredis.data.structures.limits import Limits
from pyredis.data.structures.sets import HASHTABLE, LISTPACK, Set
from pyredis.protocol.resp import encode_command

type Row = tuple[bytes, ...]

_DEADLINE_BYTES: Final = 64 + 8 + 32  # the heap's tuple and slot, and the time
_TIME_BYTES: Final = 8
_BATCH: Final = 512
_NEVER: Final = 1 << 64
_VALKEY_NO_TIME: Final = -1
_INVALID_TIME: Final = -1  # replaces a deadline of 0, which would otherwise pass for no deadline
_FIELD: Final = "hash with a field"
TIME_MAX_MS: Final = (1 << 48) - 2
"""The latest field expiration time that Redis can store. Commands enforce a lower limit."""


def deadlines_of(value: Keyed) -> Mapping[bytes, int]:
    """Return the expiration time of each field or member that has one, as a Unix time in ms."""
    return {} if value.deadlines is None else value.deadlines.when


def deadlines_bytes(value: Keyed) -> int:
    """Return the memory that the deadlines use."""
    # Empty deadlines count as 0: HEXPIRE can create them without a write.
    if not (deadlines := value.deadlines):
        return 0
    return object_bytes(deadlines) + object_bytes(deadlines.when) + len(deadlines) * _DEADLINE_BYTES


def expiry_commands(key: bytes, value: Keyed, name: bytes, keyword: bytes) -> Iterator[bytes]:
    """Yield the commands that restore the TTLs in a rewritten AOF."""
    for field, when_ms in deadlines_of(value).items():
        yield encode_command((name, key, b"%d" % when_ms, keyword, b"1", field))


# Writing


def encode_large(value: Keyed, rows: Iterable[Row], encoder: Encoder) -> Iterator[bytes]:
    """Yield the RDB body of a hashtable-encoded value with TTLs, in chunks."""
    assert value.deadlines is not None
    when = value.deadlines.when
    first_ms = value.deadlines.next_ms() or 0
    yield first_ms.to_bytes(_TIME_BYTES, "little") + encode_length(len(value))
    pieces: list[bytes] = []
    for row in rows:
        when_ms = when.get(row[0])
        pieces.append(encode_length(0 if when_ms is None else when_ms - first_ms + 1))
        pieces += map(encoder.string, row)
        if len(pieces) >= _BATCH:
            yield b"".join(pieces)
            pieces.clear()
    yield b"".join(pieces)


def encode_small(value: Keyed, rows: Iterable[Row], encoder: Encoder) -> Iterable[bytes]:
    """Return the RDB body of a listpack-encoded value with TTLs, in chunks."""
    assert value.deadlines is not None
    when = value.deadlines.when
    first_ms = value.deadlines.next_ms() or 0
    entries: list[listpack.Entry] = []
    for row in sorted(rows, key=lambda row: when.get(row[0], _NEVER)):
        entries += (*row, when.get(row[0], 0))
    return (first_ms.to_bytes(_TIME_BYTES, "little"), encoder.string(listpack.encode(entries)))


# Reading. All raise ValueError for damaged data.


def decode_large(source: Source, limits: Limits) -> Hash | None:
    """Read a hashtable-encoded hash with field TTLs. Return None if it is empty.

    Raises Truncated if the data ends too soon, and ValueError if it is invalid.
    """
    return _decode_large(source, limits, int.from_bytes(source.take(_TIME_BYTES), "little"))


def decode_large_early(source: Source, limits: Limits) -> Hash | None:
    """Read the hashtable encoding of the Redis 7.4 release candidates, which has absolute times.

    Raises Truncated if the data ends too soon, and ValueError if it is invalid.
    """
    return _decode_large(source, limits, 1)


def _decode_large(source: Source, limits: Limits, first_ms: int) -> Hash | None:
    strings, times = _large_rows(source, first_ms, 2)
    return _hash_of(strings[0::2], strings[1::2], times, source, limits)


def decode_large_set(source: Source, limits: Limits) -> Set | None:
    """Read a hashtable-encoded set with TTLs. Return None if it is empty.

    Raises Truncated if the data ends too soon, and ValueError if it is invalid.
    """
    members, times = _large_rows(source, int.from_bytes(source.take(_TIME_BYTES), "little"), 1)
    return _set_of(members, times, HASHTABLE)


def _large_rows(source: Source, first_ms: int, width: int) -> tuple[list[bytes], list[int]]:
    """Read rows of ``width`` strings. Return all strings, and each row's deadline or 0."""
    strings: list[bytes] = []
    times: list[int] = []
    for _ in range(source.count(1 + width)):
        ttl = source.length()
        strings += [source.string() for _ in range(width)]
        times.append((first_ms + ttl - 1 or _INVALID_TIME) if ttl else 0)
    return strings, times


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
    """Read the listpack encoding of the Redis 7.4 release candidates, without the leading deadline.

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
    made.hashtable = len(made.fields) > limits.hash_max_listpack_entries
    made.expect_deadlines()
    return _with_deadlines(made, names, _small_times(found[2::3], source))


def decode_small_set(source: Source, limits: Limits) -> Set | None:
    """Read a listpack-encoded set with TTLs. Return None if it is empty.

    Raises Truncated if the data ends too soon, and ValueError if it is invalid.
    """
    source.take(_TIME_BYTES)
    found = blocks.texts(source, 2)
    if len(found) % 2:
        raise ValueError("set member without an expiration time")
    encoding_id = LISTPACK if len(found) <= 2 * limits.set_max_listpack_entries else HASHTABLE
    return _set_of(found[0::2], _small_times(found[1::2], source), encoding_id)


def _small_times(texts: Sequence[bytes], source: Source) -> list[int]:
    times = list(map(int, texts))
    order = [when_ms or _NEVER for when_ms in times]
    if source.strict and order != sorted(order):
        source.report_inconsistency("fields or members are not sorted by expiration time")
    return times


def _set_of(members: Sequence[bytes], times: list[int], encoding_id: int) -> Set | None:
    made = Set()
    made.members = dict.fromkeys(members)
    made.encoding_id = encoding_id
    if len(made.members) != len(members):
        raise ValueError("set with a duplicate member")
    made.expect_deadlines()
    return _with_deadlines(made, members, times)


def _with_deadlines[Made: Keyed](
    made: Made, names: Sequence[bytes], times: list[int]
) -> Made | None:
    if not made:
        return None
    if not 0 <= min(times) <= max(times) <= TIME_MAX_MS:
        raise ValueError("field or member with an invalid expiration time")
    first = dict(zip(reversed(names), reversed(times), strict=True))
    for name in made.listing():
        if first[name]:
            made.set_deadline(name, first[name])
    return made
