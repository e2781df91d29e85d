"""Decoding one RDB value: dispatch by type number to the decoders of ``pyredis.data.datatypes``.

A collection is stored element by element, or as a listpack, ziplist or intset (a *block*). The
types of all RDB versions can be read. A loaded value gets the encoding that Redis 7.2 would give
it: a block stays compact if it has few enough elements, and a collection stored element by element
is rebuilt according to the configured limits.

Every block that is decoded is fully parsed, so invalid data raises an error and never becomes part
of a value. Data that is inconsistent but unambiguous, such as a wrong count or a duplicate field
written by an old server, is treated as in Redis. In a small block it is an error only with
sanitize-dump-payload (``strict`` here), and is otherwise corrected. In a block that must be
converted to a hash table, a duplicate is always an error.
"""

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, Final

from pyredis.data.codec import codes, listpack
from pyredis.data.codec.encoding import Source, Unsupported, unknown
from pyredis.data.datatypes import compact_hashes
from pyredis.data.datatypes.base import CollectionType, DataType, Decoder
from pyredis.data.datatypes.registry import DECODERS
from pyredis.data.structures.limits import Limits

if TYPE_CHECKING:
    from pyredis.data.keyspace.database import Value

_UNREADABLE: Final = {
    codes.COMPRESSED_BITMAP: "a compressed bitmap",
}

_BLOCKS: Final = {
    codes.HASH_ZIPMAP: "Zipmap",
    codes.LIST_ZIPLIST: "List ziplist",
    codes.SET_INTSET: "Intset",
    codes.ZSET_ZIPLIST: "Zset ziplist",
    codes.HASH_ZIPLIST: "Hash ziplist",
    codes.LIST_OF_ZIPLISTS: "Ziplist",
    codes.HASH_LISTPACK: "Hash listpack",
    codes.ZSET_LISTPACK: "Zset listpack",
    codes.LIST_OF_NODES: "Listpack",
    codes.SET_LISTPACK: "Set listpack",
    codes.SET_TTLS_LISTPACK: "Set listpack",
    codes.HASH_TTLS_LISTPACK_EARLY: "Hash listpack",
    codes.HASH_TTLS_LISTPACK: "Hash listpack",
}  # the names used in Redis' "integrity check failed" messages

_WITHOUT_LISTPACK: Final = {
    codes.HASH_LISTPACK: codes.HASH,
    codes.HASH_TTLS_LISTPACK: codes.HASH_TTLS,
    codes.SET_LISTPACK: codes.SET,
    codes.SET_TTLS_LISTPACK: codes.SET_TTLS,
    codes.ZSET_LISTPACK: codes.ZSET,
}

Decode = Callable[[int, Source, Limits], "Value | None"]
"""``decode(kind, source, limits)``: read a value of an RDB type; None for an empty collection.

Raises the errors of a ``Decoder``, and Unsupported for an unsupported type number. A failure leaves
no partial value behind.
"""


def decoding(decoders: Mapping[int, Decoder], names: Mapping[int, str]) -> Decode:
    """Build a function that decodes an RDB value by its type number, from per-type decoders.

    ``names`` describes the unsupported types.
    """

    def decode(kind: int, source: Source, limits: Limits) -> Value | None:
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


decode_value: Final = decoding({**DECODERS, **compact_hashes.DECODERS}, _UNREADABLE)


def portable_type(datatype: DataType[Any], value: Value, kind: int) -> int:
    """Return the RDB type ``kind``, unless some releases would misread that listpack of ``value``.

    The value is then stored element by element. A stream has no such form.
    """
    if kind not in _WITHOUT_LISTPACK or not isinstance(datatype, CollectionType):
        return kind
    is_portable = all(map(listpack.is_portable, datatype.columns(value)))
    return kind if is_portable else _WITHOUT_LISTPACK[kind]
