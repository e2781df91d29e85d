"""Reading the compact hashes of Redis 8.10, which become ordinary hashes here.

Hashes with the same field names share a *template* of those names, and hold only their values. In a
file, each template is a record with a number, to which the hashes refer. A DUMP payload must stand
alone, so it has the names itself. The values are a listpack, whose first entry is the template's
number, or else separate strings.

Source: ``RDB_TYPE_HASH_TMPL_*`` in Redis' ``rdb.c``.
"""

from collections.abc import Mapping, Sequence
from typing import Final

from pyredis.data.codec import blocks, codes
from pyredis.data.codec.encoding import Source
from pyredis.data.datatypes.base import Decoder
from pyredis.data.structures.hashes import Hash
from pyredis.data.structures.limits import Limits

_NAMES_IN_LISTPACK, _NAMES_AS_STRINGS = 0, 1


def read_template(source: Source) -> None:
    """Read the record of a template into ``source.templates``. Raises ValueError if invalid."""
    number = source.length()
    names = source.strings(source.count())
    if number in source.templates:
        raise ValueError(f"hash template {number} occurs twice")
    source.templates[number] = names


def _own_names(source: Source) -> Sequence[bytes]:
    form = source.length()
    if form == _NAMES_IN_LISTPACK:
        return blocks.texts(source, 1)
    if form == _NAMES_AS_STRINGS:
        return source.strings(source.count())
    raise ValueError(f"hash template of unknown form {form}")


def _shared_names(source: Source, number: int) -> Sequence[bytes]:
    if number not in source.templates:
        raise ValueError(f"hash with the unknown template {number}")
    return source.templates[number]


def _hash_of(names: Sequence[bytes], values: Sequence[bytes], limits: Limits) -> Hash:
    if not names or len(names) != len(values):
        raise ValueError("hash that does not match its template")
    fields = dict(zip(names, values, strict=True))
    if len(fields) != len(names):
        raise ValueError("hash template with a field that occurs twice")
    return Hash.of(fields, limits)


def _decode_small(source: Source, limits: Limits) -> Hash:
    names = _own_names(source)
    return _hash_of(names, list(blocks.texts(source))[1:], limits)


def _decode_large(source: Source, limits: Limits) -> Hash:
    names = _own_names(source)
    return _hash_of(names, source.strings(len(names)), limits)


def _decode_small_shared(source: Source, limits: Limits) -> Hash:
    entries = list(blocks.texts(source))
    if not entries or not entries[0].isdigit():
        raise ValueError("hash without the number of its template")
    return _hash_of(_shared_names(source, int(entries[0])), entries[1:], limits)


def _decode_large_shared(source: Source, limits: Limits) -> Hash:
    names = _shared_names(source, source.length())
    return _hash_of(names, source.strings(len(names)), limits)


DECODERS: Final[Mapping[int, Decoder]] = {
    codes.COMPACT_HASH_LISTPACK: _decode_small,
    codes.COMPACT_HASH_LISTPACK_SHARED: _decode_small_shared,
    codes.COMPACT_HASH: _decode_large,
    codes.COMPACT_HASH_SHARED: _decode_large_shared,
}
