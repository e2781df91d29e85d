"""The cache key and the variant of a function's call.

Equal arguments, such as 15 and 15.0, have one key, so that an invalidation of either reaches both.
But a function can tell them apart, and also two dicts in different order, or one instant in two
time zones. So an entry records the *variant* of its call, and is a miss for any other. An entry
without one, such as another program's, suits only arguments that the key describes exactly.

A wrapper that takes ``*args`` and ``**kwargs`` is *opaque*: it may supply or change arguments, so
the signature behind it need not be that of a call. The key then holds only what is the same in any
case: the given values in their order, except those that are a default. The variant has the rest.
"""

import annotationlib
import datetime
import decimal
import enum
import hashlib
import inspect
import re
import sys
import uuid
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from typing import Any, NamedTuple

from pyredis.caching.policy import not_awaitable
from pyredis.caching.scripts import PLAIN
from pyredis.caching.values import state_of

_SCALARS = (type(None), bool, str, bytes, uuid.UUID)
_NUMBERS = (int, float, decimal.Decimal)
_ADDRESS_IN_REPR = re.compile(" at 0x[0-9a-fA-F]+")  # of a time zone with the default repr
_TIMES = (datetime.date, datetime.time, datetime.datetime, datetime.timedelta)
_MAX_ARGUMENTS_LENGTH = 200
_MAX_DIGITS = 4300  # Python refuses to convert a longer integer to text.


class Arguments(NamedTuple):
    """Those of one call. Unless the function is opaque, they include its defaults."""

    args: tuple[Any, ...]
    kwargs: dict[str, Any]
    values: list[Any]  # what identifies the call


class Keys:
    """The arguments and cache keys of one function. A key has the form ``name(arguments)``."""

    def __init__(
        self, function: Callable[..., object], name: str | None, key: Callable[..., object] | None
    ) -> None:
        name = name or _unique_name(function, "name")
        if "(" in name:
            raise ValueError("The name of a function must not contain a parenthesis.")
        self.prefix = f"{name}("
        layers: list[Any] = [function]
        while _is_opaque(layers[-1]):
            layers.append(layers[-1].__wrapped__)
        outer = _signature(layers[-1])
        # A wrapper may also be the function of a partial, or the ``__call__`` of an object.
        self._signature = _signature(layers[-1], follow_wrapped=_is_variadic(outer))
        self._is_opaque = len(layers) > 1 or list(self._signature.parameters) != list(
            outer.parameters
        )
        self._defaults = set()
        for signature in (*map(_signature, layers), self._signature):
            for parameter in signature.parameters.values():
                if parameter.default is not parameter.empty:
                    with suppress(TypeError):  # then no call can give it
                        self._defaults.add(_text(parameter.default, is_exact=False))
        self._key = key and self.callback("key", key)
        self._class_name = class_name(function)
        first_parameter = next(iter(self._signature.parameters), "")
        self._is_method = bool(self._class_name) and first_parameter in ("self", "cls")

    def bind(self, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Arguments:
        """Return the arguments of a call. Raises TypeError if they do not fit the function."""
        if self._is_method and not (args and _belongs_to(args[0], self._class_name)):
            # Another decorator has hidden the binding, so the arguments would be shifted.
            raise TypeError(f"Pass the {self._class_name}, or the class, as the first argument.")
        if not self._is_opaque:
            return _bind(self._signature, args, kwargs)
        known = [name for name in self._signature.parameters if name in kwargs]
        names = known + sorted(kwargs.keys() - known)
        kwargs = {name: kwargs[name] for name in names}
        return Arguments(args, kwargs, [*args, *kwargs.values()])

    def callback(self, option: str, function: Callable[..., Any]) -> Callable[[Arguments], Any]:
        """Return a function that passes a call's arguments to that of an option."""
        not_awaitable(option, function)
        own = _signature(function)
        candidates = list(_call_signatures(self._signature, own)) if self._is_opaque else []

        def call(arguments: Arguments) -> Any:
            for signature in candidates:
                with suppress(TypeError):
                    complete = _bind(signature, arguments.args, arguments.kwargs)
                    own.bind(*complete.args, **complete.kwargs)
                    arguments = complete
                    break
            return not_awaitable(option, function(*arguments.args, **arguments.kwargs))

        return call

    def of_call(self, /, *args: object, **kwargs: object) -> str:
        """Return the key for these arguments. Raises TypeError if they cannot be part of one."""
        return self.identify(self.bind(args, kwargs))[0]

    def identify(self, arguments: Arguments) -> tuple[str, str]:
        """Return the key and the variant of a call. Raises TypeError."""
        values = [self._key(arguments)] if self._key else arguments.values
        texts = [_text(each, is_exact=False) for each in values]
        exact = ",".join(_text(each, is_exact=True) for each in values)
        if self._is_opaque:
            exact += f";{len(arguments.args)}{list(arguments.kwargs)}"
            texts = [each for each in texts if self._key or each not in self._defaults]
        text = ",".join(texts)
        variant = PLAIN if exact == text else hashlib.sha256(exact.encode()).hexdigest()[:32]
        if len(text) > _MAX_ARGUMENTS_LENGTH:
            text = "#" + hashlib.sha256(text.encode()).hexdigest()
        return f"{self.prefix}{text})", variant


def _signature(
    function: Callable[..., object], *, follow_wrapped: bool = False
) -> inspect.Signature:
    """Return a function's signature. Its annotations may name what is not defined yet."""
    lazily = annotationlib.Format.FORWARDREF
    try:
        return inspect.signature(function, follow_wrapped=follow_wrapped, annotation_format=lazily)
    except ValueError:  # it is written in C
        return inspect.signature(lambda *args, **kwargs: None)


def _is_variadic(signature: inspect.Signature) -> bool:
    kinds = (inspect.Parameter.VAR_POSITIONAL, inspect.Parameter.VAR_KEYWORD)
    return any(each.kind in kinds for each in signature.parameters.values())


def _is_opaque(wrapper: Any) -> bool:
    inner = getattr(wrapper, "__wrapped__", None)
    declared = getattr(wrapper, "__signature__", None)
    is_copied = declared is not None and declared is getattr(inner, "__signature__", None)
    return inner is not None and (is_copied or _is_variadic(_signature(wrapper)))


def _call_signatures(
    inner: inspect.Signature, callback: inspect.Signature
) -> Iterator[inspect.Signature]:
    """Yield the signatures that an opaque function may have, as far as a callback shows them."""
    parameters = list(inner.parameters.values())
    if not _is_variadic(callback) and callback.parameters.keys() <= inner.parameters.keys():
        yield inner.replace(parameters=[p for p in parameters if p.name in callback.parameters])
    yield inner
    if _is_variadic(callback):  # the wrapper may supply the first arguments
        yield from (inner.replace(parameters=parameters[at:]) for at in range(1, len(parameters)))


def _bind(signature: inspect.Signature, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Arguments:
    bound = signature.bind(*args, **kwargs)
    bound.apply_defaults()
    return Arguments(bound.args, bound.kwargs, list(bound.arguments.values()))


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
