"""How a test marks its parts for the fault search, and which errors are not bugs."""

from __future__ import annotations

import contextlib
import inspect
import sys
import traceback
from collections.abc import Awaitable, Callable, Iterator
from typing import Any, Final, cast

from pyredis.testing.errors import UsageError
from pyredis.testing.originals import allocate_lock

_REPETITIONS: Final = 4  # after a restart, several connections of a pool may be broken
CLIENT_LIBRARIES: Final = ("redis", "valkey", "coredis", "aioredis")
_REFUSALS: Final = ("MaxConnectionsError", "AuthenticationError", "AuthorizationError")
"""The libraries derive these from their ConnectionError, although no connection has broken."""

exemptions: Final[list[None]] = []  # one for each open ``no_faults``; a list changes atomically
fault_in_progress: Final = allocate_lock()  # held during a restart, a failover or an outage


class _Exemption(contextlib.ContextDecorator):
    def __enter__(self) -> None:
        with fault_in_progress:
            exemptions.append(None)

    def __exit__(self, *exception: object) -> None:
        exemptions.pop()

    def __call__(self, function: Any) -> Any:
        kinds = inspect.iscoroutinefunction, inspect.isgeneratorfunction, inspect.isasyncgenfunction
        if any(is_kind(function) for is_kind in kinds):  # its body runs after the call
            raise UsageError("In a coroutine or a generator, write `with no_faults():` instead.")
        return super().__call__(function)


def no_faults() -> _Exemption:
    """Exempt the commands of all clients from the fault search during a ``with`` block.

    Use it for what a test marked ``pyredis_fault_search`` sends to prepare or to check its data.
    The commands of fixtures are always exempt. Faults that the test injects itself still apply.
    What other threads send meanwhile is exempt, too, so do not wait for a worker in the block.

    The block begins only after an outage of the fault search has ended.

    It also works as the decorator of a plain function.

    Raises:
        UsageError: It decorates a coroutine function or a generator function.
    """
    return _Exemption()


def retried[**P, T](operation: Callable[P, T], /, *args: P.args, **options: P.kwargs) -> T:
    """Return ``operation(*args, **options)``, and call it again after a connection error.

    This models how callers react to such an error: a user clicks again, or a queue delivers a
    job again. Under ``pyredis_fault_search``, the test's assertions then show whether the operation
    can be repeated safely::

        retried(shop.charge, order)
        await retried(shop.async_charge, order)

    Args:
        operation: A function or a coroutine function. It is called at most five times.
        *args: Its positional arguments.
        **options: Its keyword arguments.

    Raises:
        Exception: The connection error of the fifth call, or any other error of ``operation``.
    """

    def attempt(repetitions: int) -> Any:
        with fault_in_progress:
            pass  # otherwise, one failover or outage could use up all attempts
        try:
            result = operation(*args, **options)
        except Exception as error:
            if not repetitions or not is_connection_error(error):
                raise
        else:
            return await_attempt(result, repetitions) if inspect.isawaitable(result) else result
        return attempt(repetitions - 1)

    async def await_attempt(result: Awaitable[Any], repetitions: int) -> Any:
        try:
            return await result
        except Exception as error:
            if not repetitions or not is_connection_error(error):
                raise
        return await attempt(repetitions - 1)

    return cast(T, attempt(_REPETITIONS))


def is_connection_error(error: object) -> bool:
    """Return whether an error is a connection error or a timeout, or wraps one.

    An exception wraps a connection error if it was raised ``from`` one. An exception of a program's
    own class also wraps one if it was raised while handling a connection error, or if it holds a
    list of connection errors, as after a failed quorum. Failed assertions, error replies, exhausted
    pools and refused logins never count.
    """
    if not isinstance(error, Exception) or _stems_from_assertion(error):
        return False
    if isinstance(error, ExceptionGroup):
        return all(map(is_connection_error, error.exceptions))
    for kind in type(error).__mro__:
        is_of_a_client = _package_of(kind.__module__) in CLIENT_LIBRARIES
        if is_of_a_client and kind.__name__ in ("ResponseError", *_REFUSALS):
            return False
        if is_of_a_client and kind.__name__ in ("ConnectionError", "TimeoutError"):
            return True
    if isinstance(error, ConnectionError):
        return True
    if any(map(is_connection_error, _listed_in(error))):
        return True
    is_own_class = _package_of(type(error).__module__) not in sys.stdlib_module_names
    is_translation = error.__suppress_context__ or is_own_class
    return is_translation and is_connection_error(error.__cause__ or error.__context__)


def may_come_from_closing(error: BaseException) -> bool:
    """Return whether an error is of a kind that a worker gets when its client is closed.

    Besides connection errors, a client library then raises ValueError, AttributeError and others.
    """
    frames = (frame for frame, _ in traceback.walk_tb(error.__traceback__))
    packages = {_package_of(frame.f_globals.get("__name__", "")) for frame in frames}
    is_from_client = not packages.isdisjoint(CLIENT_LIBRARIES)
    return is_connection_error(error) or (is_from_client and type(error).__module__ == "builtins")


def _stems_from_assertion(error: BaseException | None) -> bool:
    """Return whether this is a failed assertion, or has replaced one in a clean-up."""
    while error is not None and not isinstance(error, AssertionError):
        error = error.__context__
    return error is not None


def _package_of(module: str) -> str:
    return module.partition(".")[0]


def _listed_in(error: Exception) -> Iterator[object]:
    """Yield the items of the lists among an exception's arguments and attributes."""
    for value in (*error.args, *vars(error).values()):
        if isinstance(value, list | tuple):
            yield from (item for item in value if item is not error)
