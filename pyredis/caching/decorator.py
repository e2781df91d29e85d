"""The ``cached`` decorator."""

import functools
import inspect
import types
from annotationlib import Format
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Concatenate, Protocol, Unpack, cast, overload

from pyredis.caching.arguments import Keys, class_name
from pyredis.caching.cache import AsyncCache, Cache
from pyredis.caching.policy import Options, UntaggedOptions
from pyredis.caching.request import Terms
from pyredis.caching.steps import Interruption, Steps


class _ChangedArguments(BaseException):
    """Interrupts a load, and unlike an error is neither shared nor replaced by a stale value."""


class CachedFunction[**P, R, Done](Protocol):
    """A function under ``cached``. ``Done`` is ``bool``, or a coroutine with an ``AsyncCache``."""

    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> R: ...

    def __get__(
        self, instance: object, owner: type | None = None
    ) -> CachedFunction[..., R, Done]: ...

    def key(self, *args: P.args, **kwargs: P.kwargs) -> str:
        """Return the cache key of a call.

        Args:
            *args: The positional arguments of the call.
            **kwargs: Its keyword arguments.

        Raises:
            TypeError: The arguments do not fit the function, or cannot be part of a key.
        """

    def invalidate(self, *args: P.args, **kwargs: P.kwargs) -> Done:
        """Invalidate the result of a call. With an ``AsyncCache``, this must be awaited.

        Args:
            *args: The positional arguments of the call.
            **kwargs: Its keyword arguments.

        Raises:
            UnavailableError: Redis did not confirm, as for ``Cache.invalidate``.
            TypeError: The arguments do not fit the function, or cannot be part of a key.
        """

    def clear(self) -> Done:
        """Invalidate the results of all calls, by ``Cache.clear``.

        Raises:
            UnavailableError: The scan has failed, or Redis did not confirm a deletion.
        """


class _PlainMethod[S, **P, R](Protocol):
    def __call__(_, /, self: S, *args: P.args, **kwargs: P.kwargs) -> R: ...


class _CachedMethod[S, **P, R, Done](Protocol):
    @overload
    def __get__(
        self, instance: None, owner: type
    ) -> CachedFunction[Concatenate[S, P], R, Done]: ...

    @overload
    def __get__(self, instance: object, owner: type) -> CachedFunction[P, R, Done]: ...


class _Decorator[Done](Protocol):
    """A type checker knows a method by the name ``self``."""

    @overload
    def __call__[S, **P, R](
        self, method: _PlainMethod[S, P, R], /
    ) -> _CachedMethod[S, P, R, Done]: ...

    @overload
    def __call__[**P, R](self, function: Callable[P, R], /) -> CachedFunction[P, R, Done]: ...


class _AnyCache[Done](Protocol):
    def invalidate(self, key: str) -> Done: ...


def cached[Done](
    cache: _AnyCache[Done],
    *,
    name: str | None = None,
    key: Callable[..., object] | None = None,
    tags: Sequence[str] | Callable[..., Sequence[str]] | None = None,
    **options: Unpack[UntaggedOptions],
) -> _Decorator[Done]:
    """Return a decorator that caches a function's results by its name and arguments.

    A call of the decorated function can raise the errors of ``Cache.get``. The function also gets
    the methods ``key`` and ``invalidate``, which take the arguments of a call, and ``clear``.

    Args:
        cache: An ``AsyncCache`` for a coroutine function, and a ``Cache`` for any other.
        name: The start of the keys; by default the function's module and qualified name. It is
            needed for a closure, a lambda, a bound method, a function in a script, or a second
            function of the same name. Functions with the same ``name`` share their results.
        key: A function that receives the arguments, and returns what identifies the call. It is
            needed for arguments other than plain data, such as the ``self`` of most methods.
        tags: The tags of each result, or a function of the arguments that returns them. They add
            to those of the cache.
        **options: The other fields of ``Policy``.

    Raises:
        TypeError: The cache does not suit the function, ``name`` is needed, or an option is unknown
            or has the wrong type. A call raises it if ``key`` is needed.
        ValueError: ``name`` contains ``(``, or an option is out of range.
        OverloadError: In a call, ``max_misses`` is reached or ``wait`` is exceeded.
        SerializationError: In a call, the result cannot be serialized and read back.
    """
    if not isinstance(cache, Cache | AsyncCache):
        raise TypeError("cached needs a cache, as in @cached(cache).")
    fixed_options = cast(Options, options)
    if tags is not None and not callable(tags):
        fixed_options["tags"] = tags
    fixed_terms = cache._terms(fixed_options)

    def decorate(function: Callable[..., object]) -> Any:
        is_async = inspect.iscoroutinefunction(function)
        if is_async != isinstance(cache, AsyncCache):
            raise TypeError("Use an AsyncCache for a coroutine function, and a Cache otherwise.")
        keys = Keys(function, name, key)
        tags_of = keys.callback("tags", tags) if callable(tags) else None
        if not name:
            cache._default_names.claim(function)

        def call(*args: object, **kwargs: object) -> object:
            plain = functools.partial(function, *args, **kwargs)
            arguments = keys.bind(args, kwargs)
            identify = functools.partial(keys.identify, arguments)
            terms = fixed_terms
            if tags_of:
                terms = cache._terms({**fixed_options, "tags": tags_of(arguments)})
            return cache._driver.run(_call(cache, plain, identify, terms))

        async def call_async(*args: object, **kwargs: object) -> object:
            return await cast("Awaitable[object]", call(*args, **kwargs))

        wrapper = functools.wraps(function)(call_async if is_async else call)
        vars(wrapper).update(
            key=keys.of_call,
            invalidate=lambda *args, **kwargs: cache.invalidate(keys.of_call(*args, **kwargs)),
            clear=lambda: cache.clear(keys.prefix),
        )
        return _Method(wrapper) if class_name(function) else wrapper

    return decorate


def _call(
    cache: Cache | AsyncCache,
    plain: Callable[[], object],
    identify: Callable[[], tuple[str, str]],
    terms: Terms,
) -> Steps[object]:
    """Return the result of a call of the plain function, from the cache if it is there."""
    key, variant = identity = identify()

    def load() -> object:
        # Another task may have changed an argument while this one waited for Redis.
        if identify() != identity:
            raise _ChangedArguments
        return plain()

    try:
        return (yield from cache._get(cache._request(key, terms, variant), load))
    except Interruption as carrier:
        if not isinstance(carrier.args[0], _ChangedArguments):
            raise
    return (yield plain)


class _Method:
    """A cached method, whose ``key`` and ``invalidate`` are bound along with the method itself."""

    def __init__(self, function: Callable[..., object]) -> None:
        self.__dict__.update(function.__dict__, __doc__=function.__doc__)  # for functools.wraps
        self._function = function

    @property  # type: ignore[misc]
    def __class__(self) -> type:  # ``mock.create_autospec`` binds ``self`` only for a function
        return types.FunctionType

    @property
    def __signature__(self) -> inspect.Signature:
        return inspect.signature(self._function, annotation_format=Format.FORWARDREF)

    def __getattr__(self, name: str) -> object:
        return getattr(self.__dict__.get("_function"), name)

    def __call__(self, *args: object, **kwargs: object) -> object:
        return self._function(*args, **kwargs)

    def __get__(self, instance: object, owner: type | None = None) -> Callable[..., object]:
        if instance is None:
            return self._function
        bound = _Method(types.MethodType(self._function, instance))
        for name in ("key", "invalidate"):
            bound.__dict__[name] = functools.partial(getattr(self._function, name), instance)
        return bound
