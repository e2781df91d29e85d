"""Reading hashes and JSON documents: the values to index, and the values to return.

A field of a hash has one value, a string. A path into a JSON document may select any number of
values, and each element of a selected array is a value of its own.
"""

from collections.abc import Mapping
from enum import Enum, auto
from typing import Final

from pyredis.data.structures.geohash import Position, on_map
from pyredis.modules.json.budget import Budget as PathBudget
from pyredis.modules.json.document import Document
from pyredis.modules.json.paths import parse_path
from pyredis.modules.json.text import Json, serialize
from pyredis.modules.search.arguments import decode
from pyredis.protocol.doubles import parse_double
from pyredis.protocol.resp import Error

type Content = Mapping[bytes, bytes] | Document
"""The fields of a hash that have not expired, or a JSON document."""
type Value = bytes | Json
"""The value of a hash field, or a part of a JSON document."""

_QUOTED_BYTES_MAX: Final = 100  # An error message quotes at most this much of a value.


class Missing(Enum):
    """The result for a path that selects nothing. None would stand for JSON's null."""

    VALUE = auto()


MISSING: Final = Missing.VALUE


class InvalidValue(Exception):
    """A value that does not fit its field. The argument is the message for FT.INFO."""


def select(content: Content, path: bytes) -> list[Value]:
    """Return what a document has at a path. Raises Error if that is invalid or too costly."""
    if isinstance(content, Document):
        return [match.value for match in parse_path(path).select(content, PathBudget())]
    value = content.get(path)
    return [] if value is None else [value]


def scalars(selected: list[Value]) -> list[Value]:
    """Replace each array with its elements."""
    values: list[Value] = []
    for value in selected:
        values += value if isinstance(value, list) else [value]
    return values


def as_text(value: Value) -> str:
    """Convert the value of a TEXT field. Raises InvalidValue."""
    if isinstance(value, bytes):
        return decode(value)
    if isinstance(value, str):
        return value
    raise InvalidValue("Invalid JSON type: expected a string")


def as_tags(value: Value) -> str:
    """Convert the value of a TAG field, without splitting it. Raises InvalidValue."""
    if isinstance(value, bool):
        return "true" if value else "false"
    return as_text(value)


def as_number(value: Value) -> float:
    """Convert the value of a NUMERIC field. Raises InvalidValue."""
    if isinstance(value, bytes):
        try:
            return parse_double(value)
        except ValueError:
            quoted = decode(value[:_QUOTED_BYTES_MAX])
            raise InvalidValue(f"Invalid numeric value: '{quoted}'") from None
    if type(value) in (int, float):
        return float(value)
    raise InvalidValue("Invalid JSON type: expected a number")


def as_position(value: Value) -> Position:
    """Convert the value of a GEO field. Raises InvalidValue."""
    try:
        numbers = as_text(value).encode().replace(b",", b" ", 1).strip().split(maxsplit=1)
        longitude, latitude = map(parse_double, numbers)
    except ValueError:
        raise InvalidValue("Invalid geo string") from None
    if not on_map(longitude, latitude):
        raise InvalidValue(f"Invalid geo coordinates: {longitude:f}, {latitude:f}")
    return longitude, latitude


def format_number(number: float) -> bytes:
    """Print a number as the replies of a search have it: an integer in full, or else 12 digits."""
    if abs(number) < 2**63 and number == int(number):
        return b"%d" % number
    return b"%.12g" % number


def format_value(value: Value) -> bytes | None:
    """Return a value as the replies of a search have it; None for JSON's null."""
    if value is None or isinstance(value, bytes):
        return value
    if isinstance(value, str):
        return value.encode()
    if isinstance(value, int | float):
        return format_number(value)
    return serialize(value)


def first_at(content: Content, path: bytes) -> Value | Missing:
    """Return the first value at a path.

    As in Redis, an invalid path selects nothing. Raises Error if the path is too costly.
    """
    if not isinstance(content, Document):
        return content.get(path, MISSING)
    if not path.startswith(b"$"):
        return MISSING  # It is the name of a field that the schema does not have.
    budget = PathBudget()
    try:
        matches = parse_path(path).select(content, budget)
    except Error:
        if budget.is_exhausted:
            raise
        matches = []
    return matches[0].value if matches else MISSING


def load_first(content: Content, path: bytes) -> bytes | Missing | None:
    """Like ``first_at``, but return the value formatted."""
    selected = first_at(content, path)
    return MISSING if selected is MISSING else format_value(selected)


def load_all(content: Content) -> Mapping[bytes, bytes]:
    """Return the fields of a hash, or the text of a JSON document under the name ``$``."""
    return {b"$": serialize(content.root)} if isinstance(content, Document) else content
