"""RDB dialects: Redis and compatible servers give different meanings to the same type numbers.

All of these servers write the RDB format, but each has extended it independently:

    REDIS   1 to 17    Redis up to 8.12
    REDIS   9          also KeyDB and Dragonfly, with types that Redis did not have then
    VALKEY  80 to 82   Valkey 9.0 and later; earlier releases wrote Redis' version 11

The signature and version therefore select how types and opcodes are interpreted. Valid but
unsupported content is rejected with an error that names it and its key. It is never skipped or
misread as another type.

A new version usually only adds types, which most datasets do not use. So a newer version is read in
its product's dialect, for as long as every type and opcode in it is known.
"""

from collections.abc import Mapping
from typing import Final, NamedTuple

from pyredis.data.codec.codes import ARRAY, VERSION_FIELD_TTLS
from pyredis.data.datatypes.field_ttls import decode_valkey
from pyredis.data.datatypes.registry import DECODERS
from pyredis.persistence.rdb.format import (
    FUNCTION_PRE_RELEASE,
    HEADER_BYTES,
    KEY_BLESSED,
    KEY_FLAGS,
    KEY_METADATA,
    MAGIC,
    MAGIC_COMPRESSED,
    MAGIC_VALKEY,
    SignatureError,
    UnreadableError,
    VersionError,
)
from pyredis.persistence.rdb.values import (
    Decode,
    decode_value,
    decoding,
)

_NEWEST_OF_REDIS: Final = 17
_NEWEST_OF_VALKEY: Final = 82
_VALKEY_VERSIONS: Final = range(80, 1000)  # the header has three digits for them

_HASH_TTLS: Final = 22  # in Valkey and Dragonfly; Redis used 22 in its 7.4 release candidates


class Dialect(NamedTuple):
    """The interpretation of RDB value types and opcodes for one family of servers."""

    decode: Decode
    prefixes: frozenset[int]
    """The dialect-specific opcodes that annotate the next key."""
    unread: Mapping[int, str]
    """Descriptions of the unsupported opcodes, for error messages."""
    has_templates: bool = False


_REDIS: Final = Dialect(
    decode_value,
    frozenset((KEY_METADATA, KEY_BLESSED)),
    {FUNCTION_PRE_RELEASE: "functions in a pre-release format"},
    has_templates=True,
)
_EARLY: Final = Dialect(
    decoding(
        {
            **{kind: decoder for kind, decoder in DECODERS.items() if kind <= ARRAY},
            _HASH_TTLS: decode_valkey,
        },
        {
            6: "a module value in the pre-release format",
            30: "a JSON document (Dragonfly)",
            31: "a hash with field TTLs in an old format (Dragonfly)",
            32: "a set whose members have TTLs (Dragonfly)",
            33: "a Bloom filter (Dragonfly)",
            34: "a Bloom filter (Dragonfly)",
            35: "a count-min sketch (Dragonfly)",
            36: "a top-k list (Dragonfly)",
            37: "a cuckoo filter (Dragonfly)",
            64: "a cron job (KeyDB)",
        },
    ),
    frozenset((KEY_FLAGS,)),
    {
        201: "data compressed as a whole (Dragonfly)",
        202: "data compressed as a whole (Dragonfly)",
        FUNCTION_PRE_RELEASE: "functions in a pre-release format",
    },
)
_VALKEY: Final = Dialect(
    decoding(
        {
            **{kind: decoder for kind, decoder in DECODERS.items() if kind < _HASH_TTLS},
            _HASH_TTLS: decode_valkey,
        },
        {23: "a hash of paths", 24: "a set whose members have TTLs"},
    ),
    frozenset(),
    {242: "embedded commands", 243: "a slot that is being imported"},
)


def dialect_of(version: int) -> Dialect:
    """Return the dialect for an RDB version. Raises VersionError if the version is unsupported."""
    if version in _VALKEY_VERSIONS:
        return _VALKEY
    if not 1 <= version < _VALKEY_VERSIONS.start:
        raise VersionError(version)
    return _REDIS if version >= VERSION_FIELD_TTLS else _EARLY


def is_newer(version: int) -> bool:
    """Return whether a supported RDB version is newer than all known ones of its product."""
    return version > (_NEWEST_OF_VALKEY if version in _VALKEY_VERSIONS else _NEWEST_OF_REDIS)


def read_header(header: bytes) -> tuple[int, Dialect]:
    """Parse an RDB file header and return (version, dialect).

    Raises SignatureError if the signature is wrong, and UnreadableError for an unsupported form.
    """
    if header.startswith(MAGIC_COMPRESSED):
        raise UnreadableError("a file with Valkey's rdbcompression lz4 cannot be read", 0)
    magic = MAGIC_VALKEY if header.startswith(MAGIC_VALKEY) else MAGIC
    digits = header[len(magic) : HEADER_BYTES]
    if not header.startswith(magic) or not digits.isdigit():
        raise SignatureError
    version = int(digits)
    if (magic == MAGIC_VALKEY) != (version in _VALKEY_VERSIONS):
        raise VersionError(version)
    return version, dialect_of(version)
