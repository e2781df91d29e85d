"""Saving, loading, copying and measuring strings, which are plain Python objects."""

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, ClassVar, Final

from pyredis.data.codec import codes
from pyredis.data.codec.encoding import Encoder, encode_integer
from pyredis.data.datatypes.base import (
    DataType,
    Decoder,
    Text,
)
from pyredis.data.structures.allocation import string_bytes
from pyredis.data.structures.limits import Limits
from pyredis.data.structures.sets import is_integer
from pyredis.data.structures.strings import STRING_TYPES, RawInteger

if TYPE_CHECKING:
    from pyredis.data.datatypes.digest import Digest

_EMBSTR_MAX_BYTES: Final = 44

String = bytes | bytearray | int


def _as_bytes(value: String) -> bytes:
    return b"%d" % value if type(value) is int else bytes(value)


class StringType(DataType[String]):
    """The generic operations for strings, including counters, bitmaps and HyperLogLogs."""

    name = b"string"
    classes = tuple(STRING_TYPES)
    object_type = 0
    decoders: ClassVar[Mapping[int, Decoder]] = {
        codes.STRING: lambda source, limits: source.value(),
    }

    def encoding(self, value: String, limits: Limits) -> bytes:
        """Derive the encoding from the content, as Redis does when the value is set."""
        if type(value) is bytes:
            if is_integer(value):
                return b"int"
            return b"embstr" if len(value) <= _EMBSTR_MAX_BYTES else b"raw"
        if type(value) is RawInteger:
            return b"embstr"
        return b"int" if type(value) is int else b"raw"

    def length(self, value: String) -> int:
        return len(str(value)) if isinstance(value, int) else len(value)

    def copy(self, value: String) -> String:
        return bytearray(value) if type(value) is bytearray else value

    def digest(self, value: String, digest: Digest) -> None:
        digest.mix(_as_bytes(value))

    def memory_bytes(self, value: String, samples: int = 0) -> int:
        return string_bytes(value)

    def free_effort(self, value: String) -> int:
        return 1

    def rdb_type(self, value: String, version: int) -> int:
        return codes.STRING

    def encode(self, value: String, kind: int, encoder: Encoder) -> Iterable[bytes]:
        return (encode_integer(value) if type(value) is int else encoder.string(bytes(value)),)

    def commands(self, key: bytes, value: String) -> Iterable[bytes]:
        text = _as_bytes(value)
        return (
            b"*3\r\n$3\r\nSET\r\n$%d\r\n%b\r\n$%d\r\n%b\r\n" % (len(key), key, len(text), text),
        )

    def to_json(self, value: String, text: Text) -> str:
        return text(_as_bytes(value))
