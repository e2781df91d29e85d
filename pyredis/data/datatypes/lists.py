"""Saving, loading, copying and measuring lists (``structures/lists.py``)."""

import math
from bisect import bisect_right
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import accumulate, chain, groupby, islice
from typing import TYPE_CHECKING, ClassVar, Final

from pyredis.data.codec import blocks, codes, listpack
from pyredis.data.codec.encoding import Encoder, Source, encode_length
from pyredis.data.datatypes.base import CollectionType, Decoder, Text, batched_commands
from pyredis.data.structures.allocation import instance_bytes, object_bytes
from pyredis.data.structures.limits import Limits
from pyredis.data.structures.lists import List

if TYPE_CHECKING:
    from pyredis.data.datatypes.digest import Digest

_PLAIN, _PACKED = 1, 2  # the two kinds of nodes in LIST_OF_NODES
_NODE_BYTES: Final = 8192
_BATCH: Final = 8192  # elements that are encoded at once
_DEQUE_BLOCK: Final = 64  # the elements in one block of a CPython deque


def _encode_list(value: List, encoder: Encoder) -> Iterator[bytes]:
    if type(value.items) is list and listpack.is_portable(value.items):
        nodes = [_packed_node(listpack.encode_entries(value.items), encoder)]
    else:
        nodes = []
        items = iter(value.items)
        while batch := list(islice(items, _BATCH)):
            nodes += _list_nodes(batch, encoder)
    return chain((encode_length(len(nodes)),), nodes)


def _list_nodes(items: list[bytes], encoder: Encoder) -> Iterator[bytes]:
    """Yield listpacks of about _NODE_BYTES, and a plain node for each larger element."""
    if max(map(len, items)) >= _NODE_BYTES:
        for is_large, run in groupby(items, lambda item: len(item) >= _NODE_BYTES):
            if is_large:
                yield from (encode_length(_PLAIN) + encoder.string(item) for item in run)
            else:
                yield from _list_nodes(list(run), encoder)
        return
    entries = listpack.encode_entries(items)
    offsets = list(accumulate(map(len, entries), initial=0))
    start = 0
    while start < len(entries):
        stop = max(start + 1, bisect_right(offsets, offsets[start] + _NODE_BYTES, start) - 1)
        yield _packed_node(entries[start:stop], encoder)
        start = stop


def _packed_node(entries: list[bytes], encoder: Encoder) -> bytes:
    return encode_length(_PACKED) + encoder.string(listpack.pack(entries))


def _encode_plain_list(value: List, encoder: Encoder) -> Iterator[bytes]:
    yield encode_length(len(value))
    yield from encoder.strings(value.items)


def _decode_list(source: Source, limits: Limits) -> List | None:
    return _list_of(source.strings(source.count()), limits)


def _decode_list_ziplist(source: Source, limits: Limits) -> List | None:
    return _list_of(blocks.old_texts(source), limits)


def _decode_list_of_ziplists(source: Source, limits: Limits) -> List | None:
    return _join(source, source.count(), blocks.old_texts, limits)


def _decode_list_of_nodes(source: Source, limits: Limits) -> List | None:
    return _join(source, source.count(2), _decode_list_node, limits)


def _decode_list_node(source: Source) -> Sequence[bytes]:
    kind = source.length()
    if kind == _PACKED:
        return blocks.texts(source)
    if kind == _PLAIN:
        data = source.string()
        return [data] if data else []
    raise ValueError(f"list node of unknown kind {kind}")


def _join(
    source: Source, count: int, read: Callable[[Source], Sequence[bytes]], limits: Limits
) -> List | None:
    """Read ``count`` quicklist nodes into one list. Several non-empty nodes make it a quicklist."""
    if count == 1:
        return _list_of(read(source), limits)
    values: deque[bytes] = deque()
    filled = 0
    for _ in range(count):
        node = read(source)
        values.extend(node)
        if node:
            filled += 1
    return List.of(values, 1) if filled > 1 else _list_of(values, limits)


def _list_of(values: Sequence[bytes], limits: Limits) -> List | None:
    return List.of(values, limits.list_max_listpack_size) if values else None


class ListType(CollectionType[List]):
    """The generic operations, such as saving and copying, for lists."""

    name = b"list"
    classes = (List,)
    object_type = 1
    decoders: ClassVar[Mapping[int, Decoder]] = {
        codes.LIST: _decode_list,
        codes.LIST_ZIPLIST: _decode_list_ziplist,
        codes.LIST_OF_ZIPLISTS: _decode_list_of_ziplists,
        codes.LIST_OF_NODES: _decode_list_of_nodes,
    }

    def digest(self, value: List, digest: Digest) -> None:
        for element in value:
            digest.mix(element)

    def frame_bytes(self, value: List) -> int:
        return instance_bytes(List) + object_bytes(value.items)

    def columns(self, value: List) -> tuple[Iterable[bytes], ...]:
        return (value.items,)

    def rdb_type(self, value: List, version: int) -> int:
        return codes.LIST_OF_NODES if version >= codes.VERSION_LISTPACK else codes.LIST

    def encode(self, value: List, kind: int, encoder: Encoder) -> Iterable[bytes]:
        return (_encode_plain_list if kind == codes.LIST else _encode_list)(value, encoder)

    def commands(self, key: bytes, value: List) -> Iterable[bytes]:
        return batched_commands(b"RPUSH", key, value)

    def to_json(self, value: List, text: Text) -> list[str]:
        return list(map(text, value))

    def debug_fields(self, value: List, limits: Limits) -> str:
        if value.encoding(limits) != b"quicklist":
            return ""
        nodes = math.ceil(len(value) / _DEQUE_BLOCK)
        return (
            f" ql_nodes:{nodes} ql_avg_node:{len(value) / nodes:.2f} "
            f"ql_listpack_max:{limits.list_max_listpack_size} ql_compressed:0 "
            f"ql_uncompressed_size:{sum(map(len, value))}"
        )

    def listpack_entries(self, value: List, limits: Limits) -> list[bytes] | None:
        return list(value) if value.encoding(limits) == b"listpack" else None
