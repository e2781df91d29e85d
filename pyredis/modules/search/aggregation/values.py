"""The values of properties: NULL, numbers, strings and lists.

A hash has only strings, so a string counts as a number wherever one is needed and it reads as one.
"""

import math
from typing import TYPE_CHECKING, Any, Final

from pyredis.modules.search.documents import format_number
from pyredis.modules.search.limits import VALUE_BYTES, QueryLimits
from pyredis.protocol.doubles import parse_range_double
from pyredis.protocol.resp import Error

if TYPE_CHECKING:
    from pyredis.protocol.resp import Reply

type Value = float | bytes | tuple[Value, ...] | None

_NUMBER_BYTES_MAX: Final = 512


def as_number(value: Value) -> float | None:
    """Return the number that a value stands for, or None if there is none."""
    if isinstance(value, float):
        return value
    if not isinstance(value, bytes) or len(value) > _NUMBER_BYTES_MAX:
        return None
    try:
        return parse_range_double(value)
    except ValueError:
        return None


def as_text(value: Value) -> bytes:
    """Return a string, or a number as it is shown. NULL and lists have an empty text."""
    if isinstance(value, float):
        return format_number(value)
    return value if isinstance(value, bytes) else b""


def as_reply(value: Value, limits: QueryLimits) -> Reply:
    """Return a value for the client, which gets numbers as strings in both protocols."""
    if isinstance(value, tuple):
        return [as_reply(element, limits) for element in limits.timed(value)]
    return None if value is None else as_text(value)


def string_argument(value: Value, function: str) -> bytes:
    """Return an argument of a function. Raises Error unless it is a string."""
    if not isinstance(value, bytes):
        raise Error(f"Invalid type for {function}. Expected string")
    return value


def sort_key(value: Value) -> tuple[int, Any]:
    """Return a key that orders all values: NULL, numbers, NaN, strings, lists.

    Values belong to the same group if their keys are equal.
    """
    if value is None:
        return 0, None
    if isinstance(value, float):
        return (2, None) if math.isnan(value) else (1, value)
    if isinstance(value, bytes):
        return 3, value
    return 4, tuple(map(sort_key, value))


def size_of(value: Value) -> int:
    """Return about the bytes of memory that a value takes if it shares none. O(elements)."""
    if isinstance(value, bytes):
        return VALUE_BYTES + len(value)
    if isinstance(value, tuple):
        return VALUE_BYTES + sum(map(size_of, value))
    return VALUE_BYTES
