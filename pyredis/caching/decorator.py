"""The ``cached`` decorator, and the keys that it derives from arguments."""

import copy
import datetime
import decimal
import functools
import hashlib
import inspect
import sys
import types
import uuid
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, ParamSpec, Protocol, TypeVar, Unpack, cast

from pyredis.caching.cache import AsyncCache, Cache
from pyredis.caching.logic import Loader
from pyredis.caching.policy import Options, UntaggedOptions, override
from pyredis.caching.values import state_of

P = ParamSpec("P")
R = TypeVar("R")
R_co = TypeVar("R_co", covariant=True)

_SCALARS = (type(None), bool, int, str, bytes, uuid.UUID)
_ADDRESS_IN_REPR = " at 0x"  # shows that a time zone, or a part of it, has only the default repr
_TIMES = (datetime.date, datetime.time, datetime.datetime, datetime.timedelta)
_MAX_ARGUMENTS_LENGTH = 200
_MAX_DIGITS = 4300  # Python refuses to convert a longer integer to text.


class CachedFunction(Protocol[P, R_co]):
    """A function under ``cached``."""

    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> R_co: ...

    def __get__(
        self, instance: object, owner: type | None = None
    ) -> "CachedFunction[..., R_co]": ...

    def key(self, *args: P.args, **kwargs: P.kwargs) -> str:
        """Return the cache key of a call.

        Args:
            *args: The positional arguments of the call.
            **kwargs: Its keyword arguments.

        Raises:
            TypeError: The arguments do not fit the function, or cannot be part of a key.
        """

    def invalidate(self, *args: P.args, **kwargs: P.kwargs) -> Any:
        """Invalidate the result of a call. With an ``AsyncCache``, this must be awaited.

        Args:
            *args: The positional arguments of the call.
            **kwargs: Its keyword arguments.

        Raises:
            TypeError: The arguments do not fit the function, or cannot be part of a key.
        """

    def clear(self) -> Any:
        """Invalidate the results of all calls, by ``Cache.clear``.

        Raises:
            UnavailableError: The scan of the server's keys has failed.
        """


def cached(
    cache: Cache | AsyncCache,
    *,
    name: str | None = None,
    key: Callable[..., object] | None = None,
    tags: Sequence[str] | Callable[..., Sequence[str]] | None = None,
    **options: Unpack[UntaggedOptions],
) -> Callable[[Callable[P, R]], CachedFunction[P, R]]:
    """Return a decorator that caches a function's results by its name and arguments.

    A call of the decorated function can raise the errors of ``Cache.get``. The function also gets
    the methods ``key`` and ``invalidate``, which take the arguments of a call, and ``clear``.

    Args:
        cache: An ``AsyncCache`` for a coroutine function, and a ``Cache`` for any other.
        name: The start of the keys; by default the function's module and qualified name. It is
            needed for a closure, a lambda, a bound method, or a function in a script.
        key: A function that receives the arguments, and returns what identifies the call. It is
            needed for arguments other than plain data, such as the ``self`` of most methods.
        tags: The tags of each result, or a function of the arguments that returns them.
        **options: The other fields of ``Policy``.

    Raises:
        TypeError: The cache does not suit the function, ``name`` is needed, or an option is unknown
            or has the wrong type. A call raises it if ``key`` is needed.
        ValueError: ``name`` contains ``(``, or an option is out of range.
    """
    if not isinstance(cache, Cache | AsyncCache):
        raise TypeError("cached needs a cache, as in @cached(cache).")
    fixed_options = cast(Options, options)
    if tags is not None and not callable(tags):
        fixed_options["tags"] = tags
    policy = override(cache.policy, fixed_options)  # reports a bad option before any call
    # A background refresh outlives the call, after which the caller may change its arguments.
    copies_arguments = key is None and bool(policy.early or policy.stale_while_revalidate)

    def decorate(function: Callable[P, R]) -> CachedFunction[P, R]:
        is_async = inspect.iscoroutinefunction(function)
        if is_async != isinstance(cache, AsyncCache):
            raise TypeError("Use an AsyncCache for a coroutine function, and a Cache otherwise.")
        keys = _Keys(function, name, key)

        def call(*args: P.args, **kwargs: P.kwargs) -> object:
            entry = keys.of_call(*args, **kwargs)
            call_options = fixed_options.copy()
            if callable(tags):
                call_options["tags"] = tags(*args, **kwargs)
            if copies_arguments:
                args, kwargs = copy.deepcopy((args, kwargs))
            loader: Loader = functools.partial(function, *args, **kwargs)
            return cache.get(entry, loader, **call_options)

        async def call_async(*args: P.args, **kwargs: P.kwargs) -> object:
            return await cast("Awaitable[object]", call(*args, **kwargs))

        wrapper = functools.wraps(function)(call_async if is_async else call)
        vars(wrapper).update(
            key=keys.of_call,
            invalidate=lambda *args, **kwargs: cache.invalidate(keys.of_call(*args, **kwargs)),
            clear=lambda: cache.clear(keys.prefix),
        )
        return cast("CachedFunction[P, R]", _Method(wrapper) if _class_name(function) else wrapper)

    return decorate


class _Keys:
    """The cache keys of one function. They have the form ``name(arguments)``."""

    def __init__(
        self, function: Callable[..., object], name: str | None, key: Callable[..., object] | None
    ) -> None:
        name = name or _unique_name(function, "name")
        if "(" in name:
            raise ValueError("The name of a function must not contain a parenthesis.")
        self.prefix = f"{name}("
        self._identify = key
        self._signature = inspect.signature(function)
        self._class_name = _class_name(function)
        first_parameter = next(iter(self._signature.parameters), "")
        self._is_method = bool(self._class_name) and first_parameter in ("self", "cls")

    def of_call(self, /, *args: object, **kwargs: object) -> str:
        """Return the key for these arguments. Raises TypeError if they cannot be part of one."""
        if self._is_method and not (args and _belongs_to(args[0], self._class_name)):
            # Another decorator has hidden the binding, so the arguments would be shifted.
            raise TypeError(f"Pass the {self._class_name}, or the class, as the first argument.")
        bound = self._signature.bind(*args, **kwargs)
        bound.apply_defaults()
        if self._identify is None:
            text = ",".join(map(_canonical, bound.arguments.values()))
        else:
            text = _canonical(self._identify(*bound.args, **bound.kwargs))
        if len(text) > _MAX_ARGUMENTS_LENGTH:
            text = "#" + hashlib.sha256(text.encode()).hexdigest()
        return f"{self.prefix}{text})"


class _Method:
    """A cached method, whose ``key`` and ``invalidate`` are bound along with the method itself."""

    def __init__(self, function: Callable[..., object]) -> None:
        self.__dict__.update(function.__dict__, __doc__=function.__doc__)  # for functools.wraps
        self._function = function

    def __getattr__(self, name: str) -> object:
        return getattr(self.__dict__.get("_function"), name)

    def __call__(self, *args: object, **kwargs: object) -> object:
        return self._function(*args, **kwargs)

    def __get__(self, instance: object, owner: type | None = None) -> Callable[..., object]:
        if instance is None:
            return self._function
        bound = _Method(types.MethodType(self._function, instance))
        bound.__dict__["__signature__"] = inspect.signature(bound._function)
        for name in ("key", "invalidate"):
            bound.__dict__[name] = functools.partial(getattr(self._function, name), instance)
        return bound


def _class_name(function: Callable[..., object]) -> str:
    """Return the name of the class in whose body a function is defined, or else ""."""
    *scopes, _ = str(getattr(function, "__qualname__", "")).split(".")
    return scopes[-1] if scopes and scopes[-1] != "<locals>" else ""


def _belongs_to(first: object, class_name: str) -> bool:
    classes = first.__mro__ if isinstance(first, type) else first.__class__.__mro__
    return any(each.__name__ == class_name for each in classes)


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


def _canonical_number(exact: decimal.Decimal) -> str:
    """Return one text for numbers that are equal, such as 15, 15.0 and ``Decimal("1.50E+1")``."""
    if not exact.is_finite():
        return str(exact)
    if exact == exact.to_integral_value() and exact.adjusted() < _MAX_DIGITS:
        return repr(int(exact))
    if exact == decimal.Decimal.from_float(float(exact)):
        return repr(float(exact))
    precise = decimal.Context(decimal.MAX_PREC, Emin=decimal.MIN_EMIN, Emax=decimal.MAX_EMAX)
    return repr(precise.normalize(exact))


def _canonical(value: Any) -> str:
    """Return a text that is the same in every process, and differs for different values."""
    kind = type(value)  # a subclass may have state that its repr does not show
    if kind in (float, decimal.Decimal):
        return _canonical_number(decimal.Decimal.from_float(value) if kind is float else value)
    if kind is datetime.datetime and value.utcoffset() is not None:
        value = value.astimezone(datetime.UTC)  # equal to the same instant in any time zone
    if kind in _SCALARS or (kind in _TIMES and _ADDRESS_IN_REPR not in repr(value)):
        return repr(value)
    if isinstance(value, type):
        return _unique_name(value, "key")
    if (state := state_of(value)) is not None:
        return f"{_unique_name(kind, 'key')}({','.join(map(_canonical, state.values()))})"
    # No braces are added: a cluster would take them for a hash tag.
    if kind in (list, tuple):
        return f"{kind.__name__}({','.join(map(_canonical, value))})"
    if kind in (set, frozenset):
        return f"set({','.join(sorted(map(_canonical, value)))})"
    if kind is dict:
        items = sorted(f"{_canonical(name)}={_canonical(item)}" for name, item in value.items())
        return f"dict({','.join(items)})"
    raise TypeError(f"A {kind.__name__} cannot be part of a cache key; pass key= to cached.")
