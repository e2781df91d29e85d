"""The cache key and the variant of a function's call.

Equal arguments, such as 15 and 15.0, have one key, so that an invalidation of either reaches both.
But a function can tell them apart, and also two dicts in different order, or one instant in two
time zones. So an entry records the *variant* of its call, and is a miss for any other. An entry
without one, such as another program's, suits only arguments that the key describes exactly.
"""

import datetime
import decimal
import enum
import hashlib
import inspect
import re
import sys
import uuid
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

from pyredis.caching.scripts import PLAIN
from pyredis.caching.values import state_of

_SCALARS = (type(None), bool, str, bytes, uuid.UUID)
_NUMBERS = (int, float, decimal.Decimal)
_ADDRESS_IN_REPR = re.compile(" at 0x[0-9a-fA-F]+")  # of a time zone with the default repr
_TIMES = (datetime.date, datetime.time, datetime.datetime, datetime.timedelta)
_MAX_ARGUMENTS_LENGTH = 200
_MAX_DIGITS = 4300  # Python refuses to convert a longer integer to text.


class Keys:
    """The cache keys of one function. They have the form ``name(arguments)``."""

    def __init__(
        self, function: Callable[..., object], name: str | None, key: Callable[..., object] | None
    ) -> None:
        name = name or _unique_name(function, "name")
        if "(" in name:
            raise ValueError("The name of a function must not contain a parenthesis.")
        self.prefix = f"{name}("
        self._key = key
        self._signature = inspect.signature(function)
        self._class_name = class_name(function)
        first_parameter = next(iter(self._signature.parameters), "")
        self._is_method = bool(self._class_name) and first_parameter in ("self", "cls")

    def of_call(self, /, *args: object, **kwargs: object) -> str:
        """Return the key for these arguments. Raises TypeError if they cannot be part of one."""
        return self.identify(*args, **kwargs)[0]

    def identify(self, /, *args: object, **kwargs: object) -> tuple[str, str]:
        """Return the key and the variant for these arguments. Raises TypeError."""
        if self._is_method and not (args and _belongs_to(args[0], self._class_name)):
            # Another decorator has hidden the binding, so the arguments would be shifted.
            raise TypeError(f"Pass the {self._class_name}, or the class, as the first argument.")
        bound = self._signature.bind(*args, **kwargs)
        bound.apply_defaults()
        parts = list(bound.arguments.values())
        if self._key is not None:
            parts = [self._key(*bound.args, **bound.kwargs)]
        text = ",".join(_text(each, is_exact=False) for each in parts)
        exact = ",".join(_text(each, is_exact=True) for each in parts)
        variant = PLAIN if exact == text else hashlib.sha256(exact.encode()).hexdigest()[:32]
        if len(text) > _MAX_ARGUMENTS_LENGTH:
            text = "#" + hashlib.sha256(text.encode()).hexdigest()
        return f"{self.prefix}{text})", variant


class DefaultNames:
    """The functions of one cache that go by their own names, which need not be unique.

    A module can define a name twice, and ``functools.wraps`` gives a wrapper that of its function.
    """

    def __init__(self) -> None:
        self._owners: dict[str, tuple[object, Callable[..., object]]] = {}

    def claim(self, function: Callable[..., object]) -> None:
        """Raise TypeError if a different function has the same name."""
        name = _unique_name(function, "name")
        # A module gets a new spec when it is reloaded, and may then replace its functions.
        spec = getattr(sys.modules.get(function.__module__), "__spec__", None)
        owner_spec, owner = self._owners.get(name, (spec, function))
        if owner_spec is spec and _definition(owner) != _definition(function):
            raise TypeError(f"{name} is also the name of another function; pass name= to cached.")
        self._owners[name] = spec, function


def _definition(function: Callable[..., object]) -> list[object]:
    """Return the code and the simple parameters of a function and of those that it wraps."""
    parts: list[object] = [getattr(function, "__code__", type(function))]
    for cell in getattr(function, "__closure__", None) or ():
        with suppress(ValueError):  # the variable has no value yet
            if type(cell.cell_contents) in (*_SCALARS, *_NUMBERS):
                parts.append(cell.cell_contents)
    wrapped = getattr(function, "__wrapped__", None)
    return parts if wrapped is None else parts + _definition(wrapped)


def class_name(function: Callable[..., object]) -> str:
    """Return the name of the class in whose body a function is defined, or else ""."""
    *scopes, _ = str(getattr(function, "__qualname__", "")).split(".")
    return scopes[-1] if scopes and scopes[-1] != "<locals>" else ""


def _belongs_to(first: object, name: str) -> bool:
    classes = first.__mro__ if isinstance(first, type) else first.__class__.__mro__
    return any(each.__name__ == name for each in classes)


def _unique_name(named: Callable[..., object], option: str) -> str:
    """Return the name that a function or class has in every process. Raises TypeError."""
    module = getattr(named, "__module__", "")
    name = getattr(named, "__qualname__", "<unnamed>")
    # Closures, lambdas and bound methods share a name although their results differ.
    if "<" in name or inspect.ismethod(named):
        raise TypeError(f"{name} has no unique name; pass {option}= to cached.")
    if module in ("__main__", "__mp_main__"):
        spec = getattr(sys.modules.get(module), "__spec__", None)  # set by python -m
        if spec is None:
            raise TypeError(
                f"{name} is defined in a script, and has another name in a process that imports "
                f"it; pass {option}= to cached."
            )
        module = spec.name
    return f"{module}.{name}"


def _canonical_number(number: float | decimal.Decimal) -> str:
    """Return one text for numbers that are equal, such as 15, 15.0 and ``Decimal("1.50E+1")``."""
    exact = decimal.Decimal.from_float(number) if isinstance(number, float) else number
    if not exact.is_finite():
        return str(exact)
    if exact == exact.to_integral_value() and exact.adjusted() < _MAX_DIGITS:
        return repr(int(exact))
    if exact == decimal.Decimal.from_float(float(exact)):
        return repr(float(exact))
    precise = decimal.Context(decimal.MAX_PREC, Emin=decimal.MIN_EMIN, Emax=decimal.MAX_EMAX)
    return repr(precise.normalize(exact))


def _instant(value: datetime.datetime) -> str:
    """Return one text for an instant in all time zones."""
    try:
        return repr(value.astimezone(datetime.UTC))
    except OverflowError:  # ``datetime.min`` or ``max``, as the open end of a range
        return f"instant({value - datetime.datetime.min.replace(tzinfo=datetime.UTC)!r})"


def _exact_time(value: datetime.datetime) -> str:
    """Return a text for a time with its zone, also if the zone's repr has only an address."""
    text = repr((value, value.utcoffset()))
    if _ADDRESS_IN_REPR.search(text):
        text = _ADDRESS_IN_REPR.sub("", text + repr(getattr(value.tzinfo, "__dict__", None)))
    return text


def _text(value: Any, *, is_exact: bool) -> str:
    """Return a text that is the same in every process, and differs for values that are not equal.

    An exact text also differs for equal values that a function can tell apart. Of such values, at
    most one has an exact text that is the same as the other text.
    """
    kind = type(value)  # a subclass may have state that its repr does not show
    if kind in _SCALARS:
        return repr(value)
    if kind in _NUMBERS:
        if is_exact:
            return f"={value!r}"
        return repr(value) if kind is int else _canonical_number(value)
    if kind is datetime.datetime and value.utcoffset() is not None:
        return _exact_time(value) if is_exact else _instant(value)
    if kind in _TIMES and not _ADDRESS_IN_REPR.search(repr(value)):
        return repr(value)
    if isinstance(value, type):
        return _unique_name(value, "key")
    if isinstance(value, enum.Enum) and not is_exact and value == value.value:  # as in a StrEnum
        return _text(value.value, is_exact=False)
    return _collection_text(value, is_exact=is_exact)


def _collection_text(value: Any, *, is_exact: bool) -> str:
    kind = type(value)
    text = partial(_text, is_exact=is_exact)
    if (state := state_of(value)) is not None:
        content = f"{_unique_name(kind, 'key')}({','.join(map(text, state.values()))})"
        # Classes can share a name: those of a factory, and those of two versions of a program.
        names = value.name if isinstance(value, enum.Enum) else list(state)
        return f"{content}={names!r}" if is_exact else content
    # No braces are added: a cluster would take them for a hash tag.
    if kind in (list, tuple):
        return f"{kind.__name__}({','.join(map(text, value))})"
    if kind in (set, frozenset):  # their order is undefined, and differs between processes
        name = f"={kind.__name__}" if is_exact else "set"
        return f"{name}({','.join(sorted(map(text, value)))})"
    if kind is dict:
        items = [f"{text(name)}={text(item)}" for name, item in value.items()]
        return f"=dict({','.join(items)})" if is_exact else f"dict({','.join(sorted(items))})"
    raise TypeError(f"A {kind.__name__} cannot be part of a cache key; pass key= to cached.")
