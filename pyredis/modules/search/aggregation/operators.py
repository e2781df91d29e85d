"""The binary operators of expressions. As in C, an undefined result is NaN and not an error."""

import math
import operator
from collections.abc import Callable
from typing import Any, Final

from pyredis.modules.search.aggregation.values import Value, as_number, sort_key
from pyredis.protocol.resp import Error

Operator = Callable[[Value, Value], Value]


def _arithmetic(compute: Callable[[float, float], float]) -> Operator:
    def apply(left: Value, right: Value) -> Value:
        left_number, right_number = as_number(left), as_number(right)
        if left_number is None or right_number is None:
            raise Error("Could not convert value to a number")
        return compute(left_number, right_number)

    return apply


def _divide(dividend: float, divisor: float) -> float:
    # The recorded replies have NaN for every division by zero. Redis 8.8 has an infinity.
    return dividend / divisor if divisor else math.nan


def _remainder(dividend: float, divisor: float) -> float:
    """Return the remainder, with the sign of the dividend."""
    try:
        return math.fmod(dividend, divisor)
    except ValueError:
        return math.nan


def _power(base: float, exponent: float) -> float:
    try:
        return math.pow(base, exponent)
    except ValueError, OverflowError:
        if base < 0 and not exponent.is_integer():
            return math.nan
        # The result is too large, or zero has a negative exponent.
        return math.copysign(math.inf, base) if exponent % 2 == 1 else math.inf


def _order(left: Value, right: Value) -> int:
    """Return -1, 0 or 1. Raises Error if a number meets a value that does not read as one."""
    has_number = isinstance(left, float) or isinstance(right, float)
    if has_number and left is not None and right is not None:
        return _sign_of_difference(_compared_number(left), _compared_number(right))
    return _sign_of_difference(sort_key(left), sort_key(right))


def _sign_of_difference(left: Any, right: Any) -> int:
    """Return -1, 0 or 1. NaN is neither less nor greater, so as in Redis it equals any number."""
    if left < right:
        return -1
    return 1 if left > right else 0


def _compared_number(value: Value) -> float:
    number = as_number(value)
    if number is None:
        raise Error("Error converting string to number")
    return number


def _are_equal(left: Value, right: Value) -> bool:
    try:
        return _order(left, right) == 0
    except Error:
        return False


OPERATORS: Final[dict[str, Operator]] = {
    "+": _arithmetic(operator.add),
    "-": _arithmetic(operator.sub),
    "*": _arithmetic(operator.mul),
    "/": _arithmetic(_divide),
    "%": _arithmetic(_remainder),
    "^": _arithmetic(_power),
    "==": lambda left, right: float(_are_equal(left, right)),
    "!=": lambda left, right: float(not _are_equal(left, right)),
    "<": lambda left, right: float(_order(left, right) < 0),
    "<=": lambda left, right: float(_order(left, right) <= 0),
    ">": lambda left, right: float(_order(left, right) > 0),
    ">=": lambda left, right: float(_order(left, right) >= 0),
}
