"""The ``DataType`` of arrays, with their RDB encoding:

number of elements; 0, or 1 and the index before the cursor
for each element: index, tag, and then a string, a 64-bit integer or a double
"""

import math
from collections.abc import Iterator, Mapping
from itertools import islice
from typing import TYPE_CHECKING, Any, ClassVar, Final

from pyredis.data.codec import codes
from pyredis.data.codec.encoding import Encoder, Source, encode_double, encode_length
from pyredis.data.datatypes.base import DataType, Decoder, Text, batched_commands
from pyredis.data.datatypes.registry import register
from pyredis.data.structures.allocation import total_allocated_bytes
from pyredis.data.structures.limits import Limits
from pyredis.modules.array.numbers import float_text, inline_number
from pyredis.modules.array.sparse import INDEX_MAX, SparseArray
from pyredis.protocol.resp import encode_command

if TYPE_CHECKING:
    from pyredis.data.datatypes.digest import Digest

_STRING, _INTEGER, _FLOAT, _SHORT_STRING = range(4)
_SHORT_MAX: Final = 7
_CHUNK_ELEMENTS: Final = 256

_ARRAY_BYTES: Final = 1400  # mostly the empty directory
_SLICE_BYTES: Final = 340
_ELEMENT_BYTES: Final = 11  # an offset and a pointer, with spare capacity

_DIGEST_HOLES_MAX: Final = 1 << 16
_DIGEST_HOLES_PER_ELEMENT: Final = 16


def _encode_element(index: int, text: bytes, encoder: Encoder) -> bytes:
    number = inline_number(text)
    if number is None:
        tag = _SHORT_STRING if len(text) <= _SHORT_MAX else _STRING
        body = encoder.string(text)
    elif isinstance(number, int):
        tag = _INTEGER
        body = number.to_bytes(8, "little", signed=True)
    else:
        tag = _FLOAT
        body = encode_double(number)
    return b"%b%c%b" % (encode_length(index), tag, body)


def _decode_element(source: Source) -> bytes:
    tag = source.length()
    if tag in (_STRING, _SHORT_STRING):
        return source.string()
    if tag == _INTEGER:
        return b"%d" % int.from_bytes(source.take(8), "little", signed=True)
    if tag == _FLOAT and math.isfinite(number := source.double()):
        return float_text(number)
    raise ValueError(f"an invalid array element with the tag {tag}")


def _decode_index(source: Source) -> int:
    index = source.length()
    if index > INDEX_MAX:
        raise ValueError("an invalid array index")
    return index


def _decode(source: Source, limits: Limits) -> SparseArray | None:
    value = SparseArray(limits.array_slice_size)
    count = source.count(3)
    has_cursor = source.length()
    if has_cursor > 1:
        raise ValueError("an invalid array cursor")
    if has_cursor:
        value.cursor = _decode_index(source) + 1
    for _ in range(count):
        if not value.put(_decode_index(source), _decode_element(source)):
            source.report_inconsistency("a duplicate array index")
    return value if count else None


class ArrayType(DataType[SparseArray]):
    name = b"array"
    classes = (SparseArray,)
    object_type = 7
    may_be_empty = False
    decoders: ClassVar[Mapping[int, Decoder]] = {codes.ARRAY: _decode}

    def encoding(self, value: SparseArray, limits: Limits) -> bytes:
        return b"sliced-array"

    def length(self, value: SparseArray) -> int:
        return value.count

    def copy(self, value: SparseArray) -> SparseArray:
        return value.copy()

    def digest(self, value: SparseArray, digest: Digest) -> None:
        """Add every position, as Redis does, or only the elements if the array is very sparse.

        Redis would not finish the digest of an array with one element at the index 10^15.
        """
        if value.length > _DIGEST_HOLES_MAX + _DIGEST_HOLES_PER_ELEMENT * value.count:
            for index, text in value.items():
                digest.mix(b"%d %b" % (index, text))
        else:
            for position in value.window(0, value.length - 1):
                digest.mix(b"(null)" if position is None else position)

    def undigested_state(self, value: SparseArray) -> tuple[object, ...]:
        return (value.cursor, value.count)

    def memory_bytes(self, value: SparseArray, samples: int = 0) -> int:
        frame = _ARRAY_BYTES + _SLICE_BYTES * len(value.slices) + _ELEMENT_BYTES * value.count
        return frame + value.payload

    def recount_bytes(self, value: SparseArray) -> int:
        return (
            self.memory_bytes(value)
            - value.payload
            + total_allocated_bytes(text for _, text in value.items())
        )

    def rdb_type(self, value: SparseArray, version: int) -> int:
        return codes.ARRAY

    def encode(self, value: SparseArray, kind: int, encoder: Encoder) -> Iterator[bytes]:
        cursor = b"\1" + encode_length(value.cursor - 1) if value.cursor else b"\0"
        yield encode_length(value.count) + cursor
        elements = (_encode_element(index, text, encoder) for index, text in value.items())
        while chunk := b"".join(islice(elements, _CHUNK_ELEMENTS)):
            yield chunk

    def commands(self, key: bytes, value: SparseArray) -> Iterator[bytes]:
        words = (word for index, text in value.items() for word in (b"%d" % index, text))
        yield from batched_commands(b"ARMSET", key, words, 2)
        if value.cursor:
            yield encode_command((b"ARSEEK", key, b"%d" % value.cursor))

    def to_json(self, value: SparseArray, text: Text) -> Any:
        elements = {str(index): text(element) for index, element in value.items()}
        return {"cursor": value.cursor, "elements": elements}


register(ArrayType())
