"""Reading a document from CBOR (RFC 8949), in which Redis saves it since 8.8.

An array of numbers may be a *typed array* (RFC 8746): a tag, and the numbers as a byte string.
The library cbor2 is not used, because it needs a compiler on Macs with an Intel processor.
"""

import math
import struct
import sys
from collections.abc import Iterable, Iterator
from functools import cache, partial
from io import SEEK_CUR, BytesIO
from typing import Final

from pyredis.data.codec.module_data import require
from pyredis.modules.json.text import DEPTH_MAX, Json, shortest

_UNSIGNED, _NEGATIVE, _BYTES, _TEXT, _ARRAY, _MAP, _TAG, _SIMPLE = range(8)  # the major types
_INDEFINITE: Final = 31
_BREAK: Final = b"\xff"
_CONSTANTS: Final = {20: False, 21: True, 22: None}
_FLOATS: Final = {25: ">e", 26: ">f", 27: ">d"}
_BFLOAT16: Final = 65536
_LAYOUTS: Final = {64: "B", 69: "H", 70: "I", 71: "Q", 72: "b", 77: "h", 78: "i", 79: "q"}
_LAYOUTS.update({84: "e", 85: "f", 86: "d", _BFLOAT16: "f"})
_FLOAT_TYPES: Final = {84: "F16", 85: "F32", _BFLOAT16: "BF16"}


def _typed_array(tag: int, data: bytes) -> list[Json]:
    require(tag in _LAYOUTS, f"CBOR tag {tag}")
    width = 2 if tag == _BFLOAT16 else struct.calcsize("<" + _LAYOUTS[tag])
    require(len(data) % width == 0, "length of a typed array")
    if tag == _BFLOAT16:  # the upper half of a 32-bit float
        data = b"".join(b"\0\0" + half for [half] in struct.iter_unpack("2s", data))
    numbers = [number for [number] in struct.iter_unpack("<" + _LAYOUTS[tag], data)]
    require(all(map(math.isfinite, numbers)), "JSON number")
    if tag in _FLOAT_TYPES:
        return list(map(cache(partial(shortest, kind=_FLOAT_TYPES[tag])), numbers))
    return numbers


def _take(stream: BytesIO, size: int) -> bytes:
    data = stream.read(min(size, sys.maxsize))
    require(len(data) == size, "length in a JSON document")
    return data


def _head(stream: BytesIO) -> tuple[int, int, int | None]:
    """Read the head of an item: major type, additional information, argument (None: indefinite)."""
    major, info = divmod(_take(stream, 1)[0], 32)
    if info == _INDEFINITE and _BYTES <= major <= _MAP:
        return major, info, None
    require(info < 28, "item in a JSON document")
    return major, info, info if info < 24 else int.from_bytes(_take(stream, 1 << (info - 24)))


def _each(stream: BytesIO, count: int | None) -> Iterable[object]:
    """Iterate once for each element: ``count`` times, or else up to the break code."""
    return _until_break(stream) if count is None else range(count)


def _until_break(stream: BytesIO) -> Iterator[None]:
    while _take(stream, 1) != _BREAK:
        stream.seek(-1, SEEK_CUR)
        yield


def _string(stream: BytesIO, major: int) -> bytes:
    """Read a byte string or a text string, which may come in chunks."""
    found, _, size = _head(stream)
    require(found == major, "string in a JSON document")
    if size is not None:
        return _take(stream, size)
    chunks = []
    for _ in _each(stream, None):
        found, _, size = _head(stream)
        require(found == major and size is not None, "string in a JSON document")
        chunks.append(_take(stream, size or 0))
    return b"".join(chunks)


def _value(stream: BytesIO, levels: int) -> Json:
    require(levels >= 0, "depth of a JSON document")
    start = stream.tell()
    major, info, number = _head(stream)
    if major == _TEXT:
        stream.seek(start)
        return _string(stream, _TEXT).decode()
    if major == _ARRAY:
        return [_value(stream, levels - 1) for _ in _each(stream, number)]
    if major == _MAP:
        members = _each(stream, number)
        return {_string(stream, _TEXT).decode(): _value(stream, levels - 1) for _ in members}
    if major == _BYTES or number is None:
        raise ValueError("a JSON document has a byte string")
    if major == _TAG:
        return _typed_array(number, _string(stream, _BYTES))
    if major == _UNSIGNED:
        return number
    if major == _NEGATIVE and number < 1 << 63:
        return -1 - number
    require(major == _SIMPLE and (info in _CONSTANTS or info in _FLOATS), "JSON value")
    if info in _CONSTANTS:
        return _CONSTANTS[info]
    value: float = struct.unpack(_FLOATS[info], number.to_bytes(1 << (info - 24)))[0]
    require(math.isfinite(value), "JSON number")
    return value


def decode(data: bytes) -> Json:
    """Return the document. Raises ValueError if it is invalid, or has what JSON lacks."""
    stream = BytesIO(data)
    value = _value(stream, DEPTH_MAX)
    require(not stream.read(1), "end of a JSON document")
    return value
