"""The versions of the RDB format, and the type numbers that precede each value.

One data type has several type numbers, one for each way in which it has ever been stored.

Source: ``RDB_TYPE_*`` in Redis' ``rdb.h``.
"""

from typing import Final

VERSION_MIN: Final = 9
"""The oldest version that can be written (Redis 5.0 to 6.2): those before have no streams."""
VERSION_MAX: Final = 12
"""The newest version that can be written (Redis 7.4).

See ``persistence/rdb/dialects.py`` for what can be read.
"""
VERSION_DEFAULT: Final = 10
"""The version that Redis 7.0 writes."""
VERSION_LISTPACK: Final = 10
"""The first version with listpack-encoded collections and function libraries."""
VERSION_SET_LISTPACK: Final = 11
"""The first version with listpack-encoded sets, and with the active time of stream consumers."""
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
ARRAY: Final = 28
COMPACT_HASH_LISTPACK: Final = 29
COMPACT_HASH_LISTPACK_SHARED: Final = 30
COMPACT_HASH: Final = 31
COMPACT_HASH_SHARED: Final = 32
COMPRESSED_BITMAP: Final = 33
SET_TTLS_LISTPACK: Final = 34
SET_TTLS: Final = 35


NEWER_TYPES: Final = {
    HASH_TTLS: (VERSION_FIELD_TTLS, "hash field TTLs"),
    HASH_TTLS_LISTPACK: (VERSION_FIELD_TTLS, "hash field TTLs"),
    STREAM_4: (13, "a stream with idempotent producers"),
    STREAM_5: (14, "a stream with released entries"),
    ARRAY: (14, "an array"),
    SET_TTLS: (17, "set member TTLs"),
    SET_TTLS_LISTPACK: (17, "set member TTLs"),
}
"""The types whose content older versions cannot express: the first version, and what it added."""


def version_of(kind: int) -> int:
    """Return the minimum RDB version for writing a type."""
    return NEWER_TYPES[kind][0] if kind in NEWER_TYPES else VERSION_MIN
