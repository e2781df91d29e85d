"""The functions of expressions that depend only on the values of their arguments.

Strings are sequences of bytes: lengths and offsets count bytes, and only ASCII letters have a case.
A call cannot be interrupted, so it takes linear time, and its loops in Python have a fixed bound.
"""

import math
import re
from collections.abc import Callable
from functools import partial
from itertools import islice
from typing import Final, NamedTuple

from pyredis.data.structures.geohash import Position, distance_m, on_map
from pyredis.modules.search.aggregation import times
from pyredis.modules.search.aggregation.values import (
    Value,
    as_number,
    as_text,
    string_argument,
)
from pyredis.protocol.resp import Error

_PIECES_MAX: Final = 1024  # As in Redis, ``split`` returns at most this many pieces.
_INT_LIMIT: Final = 1 << 31
_ARGUMENTS_MAX: Final = 1024
FORMATTED_BYTES_MAX: Final = 2 << 20
_ALL_BYTES: Final = bytes(range(256))
_PIECE: Final = re.compile(rb"x(?:[^,]*x)?")
_SPECIFIER: Final = re.compile(rb"%(.?)", re.DOTALL)


class Function(NamedTuple):
    """A function, with the number of its arguments."""

    compute: Callable[..., Value]
    arguments_min: int = 1
    arguments_max: int = 1


# Numbers


def _numeric(compute: Callable[[float], float]) -> Function:
    """Return a function of one number, which gives NaN outside its domain."""

    def apply(value: Value) -> Value:
        number = as_number(value)
        try:
            return math.nan if number is None else float(compute(number))
        except ValueError:
            return math.nan
        except OverflowError:
            return -math.inf if number == -math.inf else math.inf

    return Function(apply)


def _to_number(value: Value) -> Value:
    number = as_number(value)
    if number is None:
        raise Error("to_number: cannot convert string")
    return number


def _geodistance(*values: Value) -> Value:
    """Return the meters between two places, each a string "lon,lat" or two numbers."""
    coordinates: list[Value] = []
    for value in values:
        if isinstance(value, bytes):
            coordinates.extend(value.replace(b",", b" ").split(maxsplit=2))
        else:
            coordinates.append(value)
    if len(coordinates) != 4:
        raise Error("Invalid geo string")
    return round(distance_m(_position(*coordinates[:2]), _position(*coordinates[2:])), 2)


def _position(first: Value, second: Value) -> Position:
    longitude, latitude = as_number(first), as_number(second)
    if longitude is None or latitude is None or not on_map(longitude, latitude):
        raise Error("Invalid geo string")
    return longitude, latitude


# Strings


def _startswith(value: Value, prefix: Value) -> Value:
    text = string_argument(value, "startswith")
    return float(text.startswith(string_argument(prefix, "startswith")))


def _substr(value: Value, offset: Value, count: Value) -> Value:
    """Return a part of a string. A negative offset or count is measured from the end."""
    text = string_argument(value, "substr")
    start, length = _substr_integer(offset), _substr_integer(count)
    return b"" if start < -len(text) else text[start:][:length]


def _substr_integer(value: Value) -> int:
    if not isinstance(value, float):
        raise Error("Invalid type for substr. Expected number")
    if abs(value) < _INT_LIMIT:
        return int(value)
    return _INT_LIMIT if value > 0 else -_INT_LIMIT  # beyond either end of any string


def _format(template: Value, *values: Value) -> Value:
    """Replace each %s with the next value."""
    layout = string_argument(template, "format")
    if layout.count(b"%") > _ARGUMENTS_MAX:
        raise Error(f"ERR a format can have {_ARGUMENTS_MAX} percent signs")
    if len(layout) + sum(len(as_text(value)) for value in values) > FORMATTED_BYTES_MAX:
        raise Error(f"ERR the arguments of format can have {FORMATTED_BYTES_MAX} bytes")
    unused = list(reversed(values))

    def fill(specifier: re.Match[bytes]) -> bytes:
        if specifier[1] == b"%":
            return b"%"
        if specifier[1] != b"s":
            raise Error("Unknown format specifier passed")
        if not unused:
            raise Error("Not enough arguments for format")
        value = unused.pop()
        return b"(null)" if value is None else as_text(value)

    return _SPECIFIER.sub(fill, layout)


def _split(value: Value, separators: Value = b",", padding: Value = b" ") -> Value:
    """Split at any byte of ``separators``, and strip those of ``padding`` from the pieces."""
    text = string_argument(value, "split")
    cut_at = string_argument(separators, "split")
    stripped = string_argument(padding, "split")
    # In a copy of the text, a separator becomes ",", padding " ", and any other byte "x".
    marks = b"x" * len(_ALL_BYTES) + b" " * len(stripped) + b"," * len(cut_at)
    marked = text.translate(bytes.maketrans(_ALL_BYTES + stripped + cut_at, marks))
    pieces = islice(_PIECE.finditer(marked), _PIECES_MAX)
    return tuple(text[piece.start() : piece.end()] for piece in pieces)


FUNCTIONS: Final = {
    "abs": _numeric(abs),
    "ceil": _numeric(math.ceil),
    "floor": _numeric(math.floor),
    "exp": _numeric(math.exp),
    "log": _numeric(lambda number: math.log(number) if number else -math.inf),
    "log2": _numeric(lambda number: math.log2(number) if number else -math.inf),
    "sqrt": _numeric(math.sqrt),
    "to_number": Function(_to_number),
    "geodistance": Function(_geodistance, 2, 4),
    "to_str": Function(as_text),
    "lower": Function(lambda value: value.lower() if isinstance(value, bytes) else None),
    "upper": Function(lambda value: value.upper() if isinstance(value, bytes) else None),
    "strlen": Function(lambda value: float(len(string_argument(value, "strlen")))),
    "startswith": Function(_startswith, 2, 2),
    "substr": Function(_substr, 3, 3),
    "format": Function(_format, 1, _ARGUMENTS_MAX),
    "split": Function(_split, 1, 3),
    "timefmt": Function(times.timefmt, 1, 2),
    "parsetime": Function(times.parsetime, 2, 2),
    **{name: Function(partial(times.part_of, name)) for name in times.PARTS},
}
