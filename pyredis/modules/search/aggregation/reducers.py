"""The reducers of GROUPBY. Each computes one value from the rows of a group.

Rows that lack the property are passed over, and so are values that are no number where one is
needed. Without any number, the result is 0.

Differs from Redis: COUNT_DISTINCTISH and QUANTILE are exact, where Redis estimates them.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.modules.search.aggregation.values import Value, as_number, sort_key
from pyredis.modules.search.arguments import Arguments, decode
from pyredis.protocol.resp import Error

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Rng

Group = Sequence[Mapping[bytes, Value]]

_SAMPLE_MAX: Final = 1000


class Reducer(NamedTuple):
    """A function of a group, and the names of the properties that it reads."""

    compute: Callable[[Group], Value]
    names: tuple[bytes, ...] = ()


def _mean(numbers: list[float]) -> float:
    return sum(numbers) / len(numbers)


def _standard_deviation(numbers: list[float]) -> float:
    """Return the deviation of a sample, whose divisor is n - 1."""
    if len(numbers) == 1:
        return 0.0
    mean = _mean(numbers)
    return math.hypot(*(number - mean for number in numbers)) / math.sqrt(len(numbers) - 1)


def _quantile(share: float, numbers: list[float]) -> float:
    """Return the least number that at least this share of all numbers do not exceed."""
    rank = max(1, math.ceil(share * len(numbers)))
    return sorted(numbers)[rank - 1]


def _distinct(values: list[Value]) -> tuple[Value, ...]:
    return tuple({sort_key(value): value for value in values}.values())


def _count_distinct(values: list[Value]) -> float:
    return float(len(_distinct([value for value in values if value is not None])))


def _sample(rng: Rng, size: int, values: list[Value]) -> Value:
    return tuple(rng.sample(values, min(size, len(values))))


_OF_NUMBERS: Final[dict[bytes, Callable[[list[float]], float]]] = {
    b"SUM": sum,
    b"MIN": min,
    b"MAX": max,
    b"AVG": _mean,
    b"STDDEV": _standard_deviation,
}
_OF_VALUES: Final[dict[bytes, Callable[[list[Value]], Value]]] = {
    b"COUNT_DISTINCT": _count_distinct,
    b"COUNT_DISTINCTISH": _count_distinct,
    b"TOLIST": _distinct,
}


def parse_reducer(function: bytes, words: Sequence[bytes], rng: Rng) -> Reducer:
    """Return the reducer for ``REDUCE function count words...``. Raises Error."""
    arguments = Arguments(words)
    reducer = _reducer(function, arguments, rng)
    if arguments:
        raise Error(b"Unknown argument `%b` for %b" % (words[arguments.position], function))
    return reducer


def _reducer(function: bytes, arguments: Arguments, rng: Rng) -> Reducer:
    match function.upper():
        case b"COUNT":
            if arguments:
                raise Error("Count accepts 0 values only")
            return Reducer(lambda group: float(len(group)))
        case keyword if keyword in _OF_NUMBERS:
            return _of_numbers(_property(arguments, keyword), _OF_NUMBERS[keyword])
        case keyword if keyword in _OF_VALUES:
            return _of_values(_property(arguments, keyword), _OF_VALUES[keyword])
        case b"QUANTILE":
            name = _property(arguments, function)
            share = arguments.number("QUANTILE")
            if not 0 <= share <= 1:
                raise Error("Percentage must be between 0.0 and 1.0")
            if arguments:
                arguments.integer("<resolution>", 1, _SAMPLE_MAX)  # of Redis' estimate
            return _of_numbers(name, partial(_quantile, share))
        case b"RANDOM_SAMPLE":
            name = _property(arguments, function)
            size = arguments.integer("<sample size>")
            if size > _SAMPLE_MAX:
                raise Error("Sample size too large")
            return _of_values(name, partial(_sample, rng, size))
        case b"FIRST_VALUE":
            return _first_value(arguments)
    raise Error(b"No such reducer: %b" % function)


def _property(arguments: Arguments, function: bytes) -> bytes:
    if not arguments:
        raise Error(b"Missing arguments for %b" % function)
    return arguments.take(decode(function)).removeprefix(b"@")


def _of_values(name: bytes, compute: Callable[[list[Value]], Value]) -> Reducer:
    return Reducer(lambda group: compute([row[name] for row in group if name in row]), (name,))


def _of_numbers(name: bytes, compute: Callable[[list[float]], float]) -> Reducer:
    def reduce(values: list[Value]) -> Value:
        numbers = [number for number in map(as_number, values) if number is not None]
        return compute(numbers) if numbers else 0.0

    return _of_values(name, reduce)


def _first_value(arguments: Arguments) -> Reducer:
    """Parse ``property [BY property [ASC|DESC]]``."""
    name = _property(arguments, b"FIRST_VALUE")
    if not arguments.accept(b"BY"):
        return Reducer(lambda group: group[0].get(name), (name,))
    order = _property(arguments, b"FIRST_VALUE")
    is_descending = not arguments.accept(b"ASC") and arguments.accept(b"DESC")
    choose = max if is_descending else min

    def reduce(group: Group) -> Value:
        candidates = [row for row in group if row.get(order) is not None] or group
        return choose(candidates, key=lambda row: sort_key(row.get(order))).get(name)

    return Reducer(reduce, (name, order))
