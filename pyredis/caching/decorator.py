"""The ``cached`` decorator, and the keys that it derives from arguments."""

import copy
import dataclasses
import datetime
import decimal
import enum
import functools
import hashlib
import inspect
import uuid
from collections.abc import Callable
from typing import Any, ParamSpec, Protocol, TypeVar, cast

from pyredis.caching.cache import AsyncCache, Cache

P = ParamSpec("P")
R = TypeVar("R")
R_co = TypeVar("R_co", covariant=True)

_SCALARS = (type(None), bool, int, float, str, bytes, decimal.Decimal, uuid.UUID)
_TIMES = (datetime.date, datetime.time, datetime.datetime, datetime.timedelta)
_MAX_ARGUMENTS_LENGTH = 200


class CachedFunction(Protocol[P, R_co]):
    """A function under ``cached``."""

    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> R_co: ...

    def __get__(self, instance: object, owner: type | None = None) -> Callable[..., R_co]: ...

    def key(self, *args: P.args, **kwargs: P.kwargs) -> str:
        """Return the cache key of a call."""

    def invalidate(self, *args: P.args, **kwargs: P.kwargs) -> Any:
        """Invalidate the result of a call. With an ``AsyncCache``, this must be awaited."""


def cached(
    cache: Cache | AsyncCache,
    *,
    name: str | None = None,
    key: Callable[..., object] | None = None,
    **options: float,
) -> Callable[[Callable[P, R]], CachedFunction[P, R]]:
    """Cache a function's results by its name and arguments. ``options`` are fields of ``Policy``.

    ``name`` replaces the function's module and qualified name. ``key`` receives the arguments and
    returns what identifies the call; it is needed for arguments other than plain data, such as
    ``self``. A coroutine function needs an ``AsyncCache``.
    """
    if not isinstance(cache, Cache | AsyncCache):
        raise TypeError("cached needs a cache, as in @cached(cache).")
    policy = dataclasses.replace(cache.policy, **options)  # reports a bad option before any call
    # A background refresh outlives the call, after which the caller may change its arguments.
    copies_arguments = key is None and bool(policy.early or policy.stale_while_revalidate)

    def decorate(function: Callable[P, R]) -> CachedFunction[P, R]:
        is_async = inspect.iscoroutinefunction(function)
        if is_async != isinstance(cache, AsyncCache):
            raise TypeError("Use an AsyncCache for a coroutine function, and a Cache otherwise.")
        prefix = name or _unique_name(function)
        signature = inspect.signature(function)

        def key_of(*args: Any, **kwargs: Any) -> str:
            bound = signature.bind(*args, **kwargs)
            bound.apply_defaults()
            parts = [key(*bound.args, **bound.kwargs)] if key else bound.arguments.values()
            text = ",".join(map(_canonical, parts))
            if len(text) > _MAX_ARGUMENTS_LENGTH:
                text = "#" + hashlib.sha256(text.encode()).hexdigest()
            return f"{prefix}({text})"

        def call(*args: Any, **kwargs: Any) -> Any:
            entry = key_of(*args, **kwargs)
            if copies_arguments:
                args, kwargs = copy.deepcopy((args, kwargs))
            return cache.get(entry, functools.partial(function, *args, **kwargs), **options)

        async def call_async(*args: Any, **kwargs: Any) -> Any:
            return await call(*args, **kwargs)

        wrapper: Any = functools.wraps(function)(call_async if is_async else call)
        wrapper.key = key_of
        wrapper.invalidate = lambda *args, **kwargs: cache.invalidate(key_of(*args, **kwargs))
        return cast("CachedFunction[P, R]", wrapper)

    return decorate


def _unique_name(function: Callable[..., object]) -> str:
    name = getattr(function, "__qualname__", "<unnamed>")
    # Closures, lambdas and bound methods share a name although their results differ.
    if "<" in name or inspect.ismethod(function):
        raise TypeError(f"{name} has no unique name; pass name= to cached.")
    return f"{function.__module__}.{name}"


def _canonical(value: Any) -> str:
    """Return a text that is the same in every process, and differs for different values."""
    kind = type(value)  # a subclass may have state that its repr does not show
    if kind in _SCALARS or (kind in _TIMES and " at 0x" not in repr(value)):
        return repr(value)
    if isinstance(value, enum.Enum):
        return f"{kind.__module__}.{kind.__qualname__}({_canonical(value.value)})"
    # No braces are added: a cluster would take them for a hash tag.
    if kind in (list, tuple):
        return f"{kind.__name__}({','.join(map(_canonical, value))})"
    if kind in (set, frozenset):
        return f"set({','.join(sorted(map(_canonical, value)))})"
    if kind is dict:
        items = sorted(f"{_canonical(name)}={_canonical(item)}" for name, item in value.items())
        return f"dict({','.join(items)})"
    raise TypeError(f"A {kind.__name__} cannot be part of a cache key; pass key= to cached.")
