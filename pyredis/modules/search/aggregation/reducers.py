"""The reducers of GROUPBY. Each sees the rows of a group one by one, and keeps only what it needs.

Rows that lack the property are passed over, and so are values that are no number where one is
needed.

Differs from Redis: COUNT_DISTINCTISH and QUANTILE are exact, where Redis estimates them.
"""

import math
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.modules.search.aggregation.values import Value, as_number, size_of, sort_key
from pyredis.modules.search.arguments import Arguments, decode, left_out
from pyredis.modules.search.limits import QueryLimits
from pyredis.protocol.resp import Error

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Rng

Properties = Mapping[bytes, Value]

_SAMPLE_MAX: Final = 1000


class State(ABC):
    """What one reducer keeps of one group. It counts the values that it keeps in ``limits``."""

    @abstractmethod
    def add(self, row: Properties, limits: QueryLimits) -> None:
        """Take in the next row. Raises Error at the limits."""

    @abstractmethod
    def result(self) -> Value:
        """Return the value for the group."""


class Reducer(NamedTuple):
    """A function that returns the state for a new group, and the properties that this reads."""

    new_state: Callable[[], State]
    names: tuple[bytes, ...] = ()


class _Count(State):
    _count = 0.0

    def add(self, row: Properties, limits: QueryLimits) -> None:
        self._count += 1

    def result(self) -> Value:
        return self._count


class _OfNumbers(State):
    """A state of constant size, into which the numbers of one property are folded."""

    def __init__(self, name: bytes) -> None:
        self._name = name
        self._count = 0

    def add(self, row: Properties, limits: QueryLimits) -> None:
        if (number := as_number(row.get(self._name))) is not None:
            self._count += 1
            self._fold(number)

    @abstractmethod
    def _fold(self, number: float) -> None: ...


class _Sum(_OfNumbers):
    _sum = 0.0

    def _fold(self, number: float) -> None:
        self._sum += number

    def result(self) -> Value:
        return self._sum if self._count else math.nan


class _Mean(_Sum):
    def result(self) -> Value:
        return self._sum / self._count if self._count else math.nan


class _Minimum(_OfNumbers):
    _least = math.inf

    def _fold(self, number: float) -> None:
        self._least = min(self._least, number)

    def result(self) -> Value:
        return self._least


class _Maximum(_OfNumbers):
    _greatest = -math.inf

    def _fold(self, number: float) -> None:
        self._greatest = max(self._greatest, number)

    def result(self) -> Value:
        return self._greatest


class _StandardDeviation(_OfNumbers):
    """The deviation of a sample, whose divisor is n - 1, by Welford's method (1962)."""

    _mean = 0.0
    _squares = 0.0  # the sum of the squared differences from the mean

    def _fold(self, number: float) -> None:
        difference = number - self._mean
        self._mean += difference / self._count
        self._squares += (self._count - 1) / self._count * difference * difference

    def result(self) -> Value:
        return math.sqrt(self._squares / (self._count - 1)) if self._count > 1 else 0.0


class _Quantile(State):
    """The least number that at least a share of all numbers do not exceed."""

    def __init__(self, name: bytes, share: float) -> None:
        self._name = name
        self._share = share
        self._numbers: list[float] = []

    def add(self, row: Properties, limits: QueryLimits) -> None:
        if (number := as_number(row.get(self._name))) is not None:
            limits.hold(size_of(number))
            self._numbers.append(number)

    def result(self) -> Value:
        rank = max(1, math.ceil(self._share * len(self._numbers)))
        return sorted(self._numbers)[rank - 1] if self._numbers else math.nan


class _Distinct(State):
    def __init__(self, name: bytes) -> None:
        self._name = name
        self._values: dict[object, Value] = {}

    def _keep(self, value: Value, limits: QueryLimits) -> None:
        key = sort_key(value)
        if key not in self._values:
            limits.hold(size_of(value))
            self._values[key] = value


class _DistinctCount(_Distinct):
    def add(self, row: Properties, limits: QueryLimits) -> None:
        if (value := row.get(self._name)) is not None:
            self._keep(value, limits)

    def result(self) -> Value:
        return float(len(self._values))


class _DistinctList(_Distinct):
    """The distinct values. A list contributes its elements."""

    def add(self, row: Properties, limits: QueryLimits) -> None:
        value = row.get(self._name, ())
        for element in value if isinstance(value, tuple) else (value,):
            self._keep(element, limits)

    def result(self) -> Value:
        return tuple(self._values.values())


class _Sample(State):
    """A uniform sample, by reservoir sampling (Vitter, 1985, algorithm R)."""

    def __init__(self, name: bytes, size: int, rng: Rng) -> None:
        self._name = name
        self._size = size
        self._rng = rng
        self._count = 0
        self._values: list[Value] = []

    def add(self, row: Properties, limits: QueryLimits) -> None:
        if self._name not in row:
            return
        value = row[self._name]
        self._count += 1
        if self._count <= self._size:
            limits.hold(size_of(value))
            self._values.append(value)
        elif (position := self._rng.randrange(self._count)) < self._size:
            limits.hold(size_of(value) - size_of(self._values[position]))
            self._values[position] = value

    def result(self) -> Value:
        return tuple(self._values)


class _FirstValue(State):
    """The value in the first row: by the property ``order``, among the rows that have that."""

    def __init__(self, name: bytes, order: bytes | None, *, is_descending: bool = False) -> None:
        self._name = name
        self._order = order
        self._is_descending = is_descending
        self._best: tuple[Value, Value] | None = None  # the values of ``order`` and ``name``

    def add(self, row: Properties, limits: QueryLimits) -> None:
        rank = None if self._order is None else row.get(self._order)
        if self._best is None or self._precedes(rank, self._best[0]):
            best = rank, row.get(self._name)
            limits.hold(size_of(best) - size_of(self._best))
            self._best = best

    def _precedes(self, rank: Value, other: Value) -> bool:
        if rank is None or other is None:
            return rank is not None
        if self._is_descending:
            return sort_key(rank) > sort_key(other)
        return sort_key(rank) < sort_key(other)

    def result(self) -> Value:
        return None if self._best is None else self._best[1]


_OF_ONE_PROPERTY: Final[dict[bytes, Callable[[bytes], State]]] = {
    b"SUM": _Sum,
    b"MIN": _Minimum,
    b"MAX": _Maximum,
    b"AVG": _Mean,
    b"STDDEV": _StandardDeviation,
    b"COUNT_DISTINCT": _DistinctCount,
    b"COUNT_DISTINCTISH": _DistinctCount,
    b"TOLIST": _DistinctList,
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
            return Reducer(_Count)
        case keyword if keyword in _OF_ONE_PROPERTY:
            name = _property(arguments, keyword)
            return Reducer(partial(_OF_ONE_PROPERTY[keyword], name), (name,))
        case b"QUANTILE":
            name = _property(arguments, function)
            share = arguments.number("QUANTILE")
            if not 0 <= share <= 1:
                raise Error("Percentage must be between 0.0 and 1.0")
            if arguments:
                # Only Redis' estimate uses the resolution.
                arguments.integer("<resolution>", 1, _SAMPLE_MAX)
            return Reducer(partial(_Quantile, name, share), (name,))
        case b"RANDOM_SAMPLE":
            name = _property(arguments, function)
            size = arguments.integer("<sample size>")
            if size > _SAMPLE_MAX:
                raise Error("Sample size too large")
            return Reducer(partial(_Sample, name, size, rng), (name,))
        case b"FIRST_VALUE":
            return _first_value(arguments)
        case b"COLLECT":
            raise left_out("the reducer COLLECT")
    raise Error(b"No such reducer: %b" % function)


def _property(arguments: Arguments, function: bytes) -> bytes:
    if not arguments:
        raise Error(b"Missing arguments for %b" % function)
    return arguments.take(decode(function)).removeprefix(b"@")


def _first_value(arguments: Arguments) -> Reducer:
    """Parse ``property [BY property [ASC|DESC]]``."""
    name = _property(arguments, b"FIRST_VALUE")
    if not arguments.accept(b"BY"):
        return Reducer(partial(_FirstValue, name, None), (name,))
    order = _property(arguments, b"FIRST_VALUE")
    is_descending = not arguments.accept(b"ASC") and arguments.accept(b"DESC")
    return Reducer(partial(_FirstValue, name, order, is_descending=is_descending), (name, order))
