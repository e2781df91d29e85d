"""Conversion between JSON text and Python values, within a fixed limit of depth.

Integers and floats stay distinct (``2`` and ``2.0``), and objects keep the order of their members.
An integer that does not fit in 64 bits becomes a float.
"""

import json
import math
import struct
from collections.abc import Callable
from typing import Any, Final, NamedTuple

from pyredis.protocol.resp import Error

Json = Any
"""None, bool, int, float, str, or a list or dict of these."""

DEPTH_MAX: Final = 127
"""The most containers that may be nested, as in Redis."""
VALUE_BYTES: Final = 40
"""The smallest ``size_of`` a value: a number and the pointer to it."""

TOO_DEEP: Final = f"ERR recursion limit exceeded: a document can have {DEPTH_MAX} levels"

_STRING_BYTES: Final = 64
_ARRAY_BYTES: Final = 80
_OBJECT_BYTES: Final = 128
_NAME_BYTES: Final = 88
_SHAPES: Final = bytes.maketrans(b"123456789E+", b"000000000ee")


def size_of(value: Json, levels: int = DEPTH_MAX) -> int:
    """Return an estimate of a value's memory in bytes, which depends only on its content. O(n).

    Raises Error if it has more than ``levels`` levels of containers.
    """
    kind = type(value)
    if kind is str:
        return _STRING_BYTES + _text_size(value)
    if kind is not list and kind is not dict:
        return VALUE_BYTES
    if levels <= 0:
        raise Error(TOO_DEEP)
    if kind is list:
        size = _ARRAY_BYTES
    else:
        names = "".join(value)
        size = _OBJECT_BYTES + len(value) * _NAME_BYTES
        size += len(names) if names.isascii() else sum(map(_text_size, value))
        value = value.values()
    for element in value:  # the common cases are inline, because every write comes here
        kind = type(element)
        if kind is int or kind is float:
            size += VALUE_BYTES
        elif kind is str and element.isascii():
            size += _STRING_BYTES + len(element)
        else:
            size += size_of(element, levels - 1)
    return size


def name_size(name: str) -> int:
    """Return the memory that an object uses for a member, apart from the member's value."""
    return _NAME_BYTES + _text_size(name)


def _text_size(text: str) -> int:
    """Return the memory of the characters. Python gives each the size of the largest."""
    if text.isascii():
        return len(text)
    is_narrow = len(text.encode("utf-16-le", "surrogatepass")) == 2 * len(text)
    return len(text) * (2 if is_narrow else 4)


def clone(value: Json) -> Json:
    """Return a copy that shares no container with ``value``."""
    if type(value) is list:
        return [clone(element) for element in value]
    if type(value) is dict:
        return {name: clone(child) for name, child in value.items()}
    return value


# Parsing


def _float(literal: str) -> float:
    number = float(literal)
    if math.isinf(number):
        raise Error(f"ERR number out of range at line 1 column {len(literal)}")
    return number


def _integer(literal: str) -> int | float:
    if len(literal) <= 20 and literal != "-0" and -(1 << 63) <= int(literal) < 1 << 64:
        return int(literal)
    return _float(literal)


def _constant(literal: str) -> None:
    raise Error(f"ERR expected value, found {literal}")


_decode: Final = json.JSONDecoder(parse_constant=_constant).decode
_decode_checked: Final = json.JSONDecoder(
    parse_constant=_constant, parse_int=_integer, parse_float=_float
).decode
_encode: Final = json.JSONEncoder(
    ensure_ascii=False, check_circular=False, separators=(",", ":")
).encode


class Parsed(NamedTuple):
    """A value and its ``size_of``."""

    value: Json
    size: int


def parse(text: bytes) -> Parsed:
    """Parse JSON text in UTF-8. Raises Error if it is invalid or too deep."""
    try:
        string = text.decode()
        # The callbacks for numbers are slow. Only long numbers, large exponents and -0 need them.
        shape = text.translate(_SHAPES).decode()
        is_unusual = "-0" in string or "e000" in shape or "0" * 19 in shape
        value = (_decode_checked if is_unusual else _decode)(string)
        size = size_of(value)
        if "\\ud" in string or "\\uD" in string:
            serialize(value)  # fails for half of a surrogate pair
    except json.JSONDecodeError as error:
        problem = _syntax_problem(error)
        raise Error(f"ERR {problem} at line {error.lineno} column {error.colno}") from None
    except UnicodeError:
        raise Error("ERR the JSON text is not valid Unicode") from None
    except RecursionError:
        raise Error(TOO_DEEP) from None
    return Parsed(value, size)


def _syntax_problem(error: json.JSONDecodeError) -> str:
    """Reword an error in the style of Redis. The module json describes it only by a text."""
    return error.msg.replace("Expecting", "expected").removesuffix(" at").lower()


# Arrays of floats with reduced precision (JSON.SET ... FPHA)

FLOAT_TYPES: Final = {b"FP16": "F16", b"BF16": "BF16", b"FP32": "F32", b"FP64": "F64"}


def with_float_arrays(value: Json, kind: str) -> Json:
    """Return ``value`` with every array of only numbers rounded to a type of ``FLOAT_TYPES``.

    Raises OverflowError if a number is too large for the type.
    """
    if type(value) is dict:
        return {name: with_float_arrays(child, kind) for name, child in value.items()}
    if type(value) is not list:
        return value
    if all(type(element) in (int, float) for element in value):
        return [shortest(float(element), kind) for element in value]
    return [with_float_arrays(element, kind) for element in value]


def shortest(number: float, kind: str) -> float:
    """Round to the type, and return the shortest decimal that identifies the result.

    Raises OverflowError if the number is too large for the type.
    """
    if kind == "F64":
        return number
    rounded = _rounded(number, kind)
    for digits in range(6 if kind == "F32" else 1, 10):  # 32 bits preserve any 6 digits
        short = float(f"{rounded:.{digits}g}")
        try:
            if _rounded(short, kind) == rounded:
                return short
        except OverflowError:  # rounded up beyond the largest number of the type
            continue
    return rounded


def _rounded(number: float, kind: str) -> float:
    if kind == "BF16":  # the upper half of a 32-bit float; ties go to the even neighbor
        bits = int.from_bytes(struct.pack("<f", number), "little")
        bits = (bits + 0x7FFF + (bits >> 16 & 1)) & 0xFFFF0000
        number = float(struct.unpack("<f", bits.to_bytes(4, "little"))[0])
        if math.isinf(number):
            raise OverflowError
        return number
    layout = "<e" if kind == "F16" else "<f"
    return float(struct.unpack(layout, struct.pack(layout, number))[0])


# Printing


def serialize(value: Json) -> bytes:
    """Return compact JSON text in UTF-8."""
    return _encode(value).encode()


class Layout(NamedTuple):
    """The strings for one level of indentation, for the end of a line, and after a colon."""

    indent: bytes = b""
    newline: bytes = b""
    space: bytes = b""

    def write(self, value: Json, output: Callable[[bytes], None], level: int = 0) -> None:
        """Pass the JSON text of a value in this layout to ``output``, in pieces.

        A generator would pass each piece up through all levels.
        """
        is_object = type(value) is dict
        if not (is_object or type(value) is list) or not value:
            output(b"%r" % value if type(value) in (int, float) else serialize(value))
            return
        line = self.newline + self.indent * (level + 1)
        separator = b"{" if is_object else b"["
        for element in value:
            output(separator + line)
            if is_object:
                output(serialize(element) + b":" + self.space)
            self.write(value[element] if is_object else element, output, level + 1)
            separator = b","
        output(self.newline + self.indent * level + (b"}" if is_object else b"]"))
