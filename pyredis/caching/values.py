"""The default serializer: JSON, from which a value comes back as it went in.

What JSON can express is stored as plain JSON, so programs in other languages can read it. Any other
value becomes ``{"$type": NAME, "value": ...}``, or is refused. Unlike pickle, loading makes only
objects of the classes that the program has listed, so whoever can write to Redis cannot run code.

The standard library makes each conversion. A serialization library would need the same table: CBOR
returns a tuple as a list and a time zone as an offset, and pydantic must be told the type to load.
"""

import base64
import dataclasses
import enum
import json
import math
from collections.abc import Callable, Iterable
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from typing import Any
from uuid import UUID
from zoneinfo import ZoneInfo

_TYPE = "$type"


def _split_time(value: datetime | time) -> list[Any]:
    return [value.replace(tzinfo=None).isoformat(), value.tzinfo, value.fold]


def _join_time(kind: type[datetime | time]) -> Callable[[list[Any]], datetime | time]:
    def join(parts: list[Any]) -> datetime | time:
        text, zone, fold = parts
        return kind.fromisoformat(text).replace(tzinfo=zone, fold=fold)

    return join


_CONVERSIONS: dict[type, tuple[Callable[[Any], Any], Callable[[Any], Any]]] = {
    tuple: (list, tuple),
    set: (list, set),
    frozenset: (list, frozenset),
    dict: (lambda value: [list(item) for item in value.items()], dict),
    float: (repr, float),  # JSON has no infinity and no NaN
    bytes: (lambda value: base64.b64encode(value).decode(), base64.b64decode),
    Decimal: (str, Decimal),
    UUID: (str, UUID),
    date: (date.isoformat, date.fromisoformat),
    datetime: (_split_time, _join_time(datetime)),
    time: (_split_time, _join_time(time)),
    timedelta: (
        lambda value: [value.days, value.seconds, value.microseconds],
        lambda parts: timedelta(*parts),
    ),
    timezone: (lambda value: list(value.__getinitargs__()), lambda parts: timezone(*parts)),
    ZoneInfo: (lambda value: value.key, ZoneInfo),
}
"""For each type, the functions to a simpler value and back."""
_BY_NAME = {kind.__name__: restore for kind, (_, restore) in _CONVERSIONS.items()}


class Json:
    """A serializer for plain data, and for the dataclasses, named tuples and enums ``classes``."""

    def __init__(self, classes: Iterable[type] = ()) -> None:
        self._classes = {_name_of(kind): kind for kind in classes}
        self._decoder = json.JSONDecoder(object_hook=self._restore)

    def dumps(self, value: Any) -> str:
        """Return a value as JSON. Raises TypeError if it would not come back the same."""
        return json.dumps(self._plain(value))

    def loads(self, data: bytes | str) -> Any:
        """Return the value that ``dumps`` was given. Raises an exception if a class has changed."""
        return self._decoder.decode(data if isinstance(data, str) else data.decode())

    def _plain(self, value: Any) -> Any:
        kind = type(value)  # a subclass may have more state, or other behavior
        if value is None or kind in (bool, int, str) or (kind is float and math.isfinite(value)):
            return value
        if kind is list:
            return list(map(self._plain, value))
        if kind is dict and _TYPE not in value and all(type(name) is str for name in value):
            return {name: self._plain(item) for name, item in value.items()}
        if kind in _CONVERSIONS:
            simplify, _ = _CONVERSIONS[kind]
            return {_TYPE: kind.__name__, "value": self._plain(simplify(value))}
        if (state := state_of(value)) is None:
            fields = _field_names(kind)
            if fields is not None and (extra := sorted(_attributes(value) - set(fields))):
                raise TypeError(f"{kind.__qualname__}.{extra[0]} is set, but is not a field")
            raise TypeError(
                f"a {kind.__qualname__} is neither plain data nor a dataclass, named tuple or "
                "enum; convert it, or pass serializer= to the cache"
            )
        if self._classes.get(_name_of(kind)) is not kind:
            raise TypeError(f"pass classes=[{kind.__qualname__}] to the cache")
        return {_TYPE: _name_of(kind), "value": self._plain(state)}

    def _restore(self, fields: dict[str, Any]) -> Any:
        if _TYPE not in fields:
            return fields
        name = fields[_TYPE]
        state = fields["value"]
        if name in _BY_NAME:
            return _BY_NAME[name](state)
        kind: Any = self._classes.get(name)
        if isinstance(kind, enum.EnumType):
            return kind(state["value"])
        if kind is None or _field_names(kind) != list(state):
            raise TypeError(f"{name} is not among the cache's classes, or has other fields")
        if issubclass(kind, tuple):
            return tuple.__new__(kind, state.values())
        value = object.__new__(kind)
        for field, item in state.items():
            object.__setattr__(value, field, item)  # the class may be frozen
        return value


def state_of(value: Any) -> dict[str, Any] | None:
    """Return all that an enum member, named tuple or dataclass holds; None for other values."""
    if isinstance(value, enum.Enum):
        return {"value": value.value}
    names = _field_names(type(value))
    if names is None or _holds_more(value, names):
        return None
    return {name: getattr(value, name) for name in names}


def _holds_more(value: Any, fields: list[str]) -> bool:
    """Return whether an object has other attributes, or the content of a base such as dict."""
    bases = {each for each in type(value).__mro__ if each.__module__ == "builtins"}
    return bool(_attributes(value) - set(fields) or bases - {object, tuple})


def _attributes(value: Any) -> set[str]:
    state: Any = object.__getstate__(value)  # its __dict__, or a pair of that and its slots
    parts = state if isinstance(state, tuple) else (state,)
    return {name for part in parts for name in part or ()}


def _field_names(kind: type) -> list[str] | None:
    if dataclasses.is_dataclass(kind):
        return [field.name for field in dataclasses.fields(kind)]
    return list(kind._fields) if issubclass(kind, tuple) and hasattr(kind, "_fields") else None


def _name_of(kind: type) -> str:
    if not isinstance(kind, type):
        raise TypeError(f"{kind!r} is not a class.")
    return f"{kind.__module__}:{kind.__qualname__}"
