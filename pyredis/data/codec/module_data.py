"""The RDB encoding of data that belongs to a Redis module, such as a JSON document.

A module value starts with a 64-bit *module ID*: a type name of nine 6-bit characters, then a 10-bit
encoding version. A sequence of *fields* follows, each a tag and a number or string, and the tag 0
ends it. The tags allow a reader to skip the data of a module that it does not know.

Source: redis.io, "Modules API for native types"; Redis' ``moduleTypeEncodeId`` and
``rdbLoadCheckModuleValue``.
"""

import re
import string
import struct
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final

from pyredis.data.codec.encoding import Encoder, Source, encode_double, encode_length

Field = int | float | bytes | list[int]
"""A field of a module value, or several integer fields. These must fit in 64 bits."""

_END, _SIGNED, _UNSIGNED, _FLOAT, _DOUBLE, _STRING = range(6)
_LETTERS: Final = string.ascii_uppercase + string.ascii_lowercase + string.digits + "-_"
_NAME_CHARS: Final = 9
_VERSION_BITS: Final = 10
_VERSIONS: Final = 1 << _VERSION_BITS
_UINT64: Final = 1 << 64
_INTEGER: Final = re.compile(rb"(?s)\x02(?:[\x40-\x7f].|[\0-\x3f]|\x80.{4}|\x81.{8})")
_INTEGERS: Final = re.compile(b"(?s)(?:%b)*+" % _INTEGER.pattern[4:])
_INTEGER_BYTES_MAX: Final = 10


class _Memo(dict[Any, Any]):
    """The results of a function. The links of a graph repeat the same few integers."""

    def __init__(self, function: Callable[[Any], Any]) -> None:
        self._function = function

    def __missing__(self, argument: Any) -> Any:
        result = self[argument] = self._function(argument)
        return result


def module_id_of(name: str, version: int) -> int:
    """Return the module ID for a type name and encoding version. Raises ValueError if invalid."""
    if len(name) != _NAME_CHARS or not set(name) <= set(_LETTERS):
        raise ValueError(f"a module type name must have 9 letters, digits, '-' or '_': {name!r}")
    if not 0 <= version < _VERSIONS:
        raise ValueError(f"a module encoding version must be between 0 and 1023: {version}")
    number = 0
    for letter in name:
        number = number << 6 | _LETTERS.index(letter)
    return number << _VERSION_BITS | version


def module_name(module_id: int) -> str:
    """Return the type name in a module ID."""
    return "".join(_LETTERS[module_id >> shift & 63] for shift in range(58, 9, -6))


def module_version(module_id: int) -> int:
    """Return the encoding version in a module ID."""
    return module_id % _VERSIONS


def encode_fields(fields: Iterable[Field], encoder: Encoder) -> Iterator[bytes]:
    """Yield the encoding of each field, and then the end tag."""
    # Redis also writes signed integers with this tag, in two's complement.
    integer = _Memo(lambda number: encode_length(_UNSIGNED) + encode_length(number % _UINT64))
    for field in fields:
        if isinstance(field, int):
            yield integer[field]
        elif isinstance(field, list):
            yield b"".join(map(integer.__getitem__, field))
        elif isinstance(field, float):
            yield encode_length(_DOUBLE) + encode_double(field)
        else:
            yield encode_length(_STRING) + encoder.string(field)
    yield encode_length(_END)


def require(is_valid: bool, what: str) -> None:
    """Raise ValueError unless loaded data is valid."""
    if not is_valid:
        raise ValueError(f"invalid {what}")


class FieldReader:
    """A reader for the fields of one module value, like Redis' ``RedisModule_Load*`` functions.

    Each method raises ValueError if the next field is of another kind, and Truncated if the data
    ends within it.
    """

    def __init__(self, source: Source) -> None:
        self._source = source
        self._decoded = _Memo(lambda field: Source(field, 1).length()).__getitem__

    def unsigned(self) -> int:
        """Read an unsigned 64-bit integer. Raises ValueError if the next tag is another one."""
        self._expect(_UNSIGNED, _SIGNED)
        return self._source.length()

    def unsigneds(self, count: int) -> list[int]:
        """Read several unsigned integers, faster than one by one."""
        source = self._source
        source.need(2 * count)
        run = _INTEGERS.match(source.data, source.pos, source.pos + _INTEGER_BYTES_MAX * count)
        assert run is not None
        found = _INTEGER.findall(run[0])[:count]
        source.pos += sum(map(len, found))
        numbers = list(map(self._decoded, found))
        return numbers + [self.unsigned() for _ in range(count - len(found))]  # these raise

    def signed(self) -> int:
        """Read a signed 64-bit integer."""
        number = self.unsigned()
        return number - _UINT64 if 2 * number >= _UINT64 else number

    def double(self) -> float:
        """Read a floating-point number of single or double precision.

        Raises ValueError if the next tag is another one.
        """
        if self._expect(_DOUBLE, _FLOAT) == _DOUBLE:
            return self._source.double()
        number: float = struct.unpack("<f", self._source.take(4))[0]
        return number

    def string(self) -> bytes:
        """Read a string. Raises ValueError if the next tag is another one."""
        self._expect(_STRING)
        return self._source.string()

    def finish(self) -> None:
        """Read the end tag. Raises ValueError if the next tag is another one."""
        self._expect(_END)

    def _expect(self, *tags: int) -> int:
        tag = self._source.length()
        if tag not in tags:
            raise ValueError(f"module data has the tag {tag} where {tags[0]} is expected")
        return tag


def skip_fields(source: Source) -> None:
    """Skip all fields and the end tag. Raises ValueError for an unknown tag."""
    while tag := source.length():
        if tag in (_SIGNED, _UNSIGNED):
            source.length()
        elif tag in (_FLOAT, _DOUBLE):
            source.take(4 if tag == _FLOAT else 8)
        elif tag == _STRING:
            source.string()
        else:
            raise ValueError("module data with an unknown tag")
