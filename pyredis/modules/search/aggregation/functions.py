"""The functions of expressions that depend only on the values of their arguments.

Strings are sequences of bytes: lengths and offsets count bytes, and only ASCII letters have a case.
"""

from __future__ import annotations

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
    cost_of,
    string_argument,
)
from pyredis.protocol.resp import Error

_PIECES_MAX: Final = 1024  # of ``split``, as in Redis
_INT_LIMIT: Final = 1 << 31
_ARGUMENTS_MAX: Final = 1024
_SPECIFIER: Final = re.compile(rb"%(.?)", re.DOTALL)


class Function(NamedTuple):
    """A function, with the number of its arguments."""

    compute: Callable[..., Value]
    arguments_min: int = 1
    arguments_max: int = 1
    steps: Callable[..., float] = lambda *arguments: 2
    """Returns the most work that a call needs, beyond reading its arguments."""


def _fixed_steps(steps: int) -> Callable[..., float]:
    return lambda *arguments: steps


def _scanning_steps(*arguments: Value) -> float:
    return 10 + sum(len(as_text(each)) for each in arguments) / 4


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


def _contains(value: Value, part: Value) -> Value:
    """Return the number of occurrences, which may overlap."""
    text = string_argument(value, "contains")
    wanted = string_argument(part, "contains")
    count = 0
    position = text.find(wanted)
    while position >= 0:
        count += 1
        position = text.find(wanted, position + 1)
    return float(count)


def _contains_steps(value: Value, part: Value) -> float:
    text, wanted = as_text(value), as_text(part)
    # Each occurrence begins inside one of those that do not overlap.
    occurrences_max = text.count(wanted) * max(1, len(wanted))
    return 2 + occurrences_max * cost_of(wanted)


def _time_steps(value: Value, layout: Value = times.DEFAULT_FORMAT) -> float:
    """One directive, such as %c, may stand for seven."""
    return (15 + cost_of(value)) * (1 + len(as_text(layout)))


def _substr(value: Value, offset: Value, count: Value) -> Value:
    """Return a part of a string. A negative offset or count is measured from the end."""
    text = string_argument(value, "substr")
    start, length = _substr_integer(offset), _substr_integer(count)
    return b"" if start < -len(text) else text[start:][:length]


def _substr_integer(value: Value) -> int:
    if not isinstance(value, float):
        raise Error("Invalid type for substr. Expected number")
    # Redis converts it to a C int, whose least value stands for every number that does not fit.
    return int(value) if abs(value) < _INT_LIMIT else -_INT_LIMIT


def _format(template: Value, *values: Value) -> Value:
    """Replace each %s with the next value."""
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

    return _SPECIFIER.sub(fill, string_argument(template, "format"))


def _split(value: Value, separators: Value = b",", padding: Value = b" ") -> Value:
    """Split at any byte of ``separators``, and strip those of ``padding`` from the pieces."""
    text = string_argument(value, "split")
    cut_at = string_argument(separators, "split")
    stripped = bytes(set(string_argument(padding, "split")))
    pieces = [text]
    if cut_at:
        first = cut_at[:1]
        pieces = text.translate(bytes.maketrans(cut_at, first * len(cut_at))).split(first)
    nonempty = filter(None, (piece.strip(stripped) for piece in pieces))
    return tuple(islice(nonempty, _PIECES_MAX))


FUNCTIONS: Final = {
    "abs": _numeric(abs),
    "ceil": _numeric(math.ceil),
    "floor": _numeric(math.floor),
    "exp": _numeric(math.exp),
    "log": _numeric(lambda number: math.log(number) if number else -math.inf),
    "log2": _numeric(lambda number: math.log2(number) if number else -math.inf),
    "sqrt": _numeric(math.sqrt),
    "to_number": Function(_to_number),
    "geodistance": Function(_geodistance, 2, 4, _fixed_steps(15)),
    "to_str": Function(as_text),
    "lower": Function(lambda value: value.lower() if isinstance(value, bytes) else None),
    "upper": Function(lambda value: value.upper() if isinstance(value, bytes) else None),
    "strlen": Function(lambda value: float(len(string_argument(value, "strlen")))),
    "startswith": Function(_startswith, 2, 2),
    "contains": Function(_contains, 2, 2, _contains_steps),
    "substr": Function(_substr, 3, 3),
    "format": Function(_format, 1, _ARGUMENTS_MAX, _scanning_steps),
    "split": Function(_split, 1, 3, _scanning_steps),
    "timefmt": Function(times.timefmt, 1, 2, _time_steps),
    "parsetime": Function(times.parsetime, 2, 2, _time_steps),
    **{name: Function(partial(times.part_of, name), steps=_fixed_steps(8)) for name in times.PARTS},
}
