"""What single faults do to a program on Redis. Nothing here uses pytest or ``pyredis.testing``."""

import contextlib
import inspect
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from enum import IntEnum
from functools import partial
from typing import Any, Final
from unittest import mock

import redis

from compat.bugs.reference import PlannedFault, RedisServer
from compat.bugs.verdicts.programs import (
    Assertions,
    Execution,
    Harness,
    Program,
    Step,
    UnavailableError,
)

_SETUP_COMMANDS: Final = ("HELLO", "CLIENT", "SCRIPT")
_RETRIES: Final = 4


class Truth(IntEnum):
    """The result of a run. That of a program is the worst of its runs."""

    UNHARMED = 0
    INTERRUPTED = 1  # a connection error has ended the test or its worker
    BROKEN = 2  # an assertion has failed, or there was another error


def truth_of(program: Program, faults: Sequence[str], site: RedisServer) -> Truth:
    """Return the worst result of each fault at each command, in each order of the steps.

    Raises RuntimeError if the program fails without a fault.
    """
    return max(_worst_result(program, steps, faults, site) for steps in program.orders)


def _worst_result(
    program: Program, steps: Sequence[Step], faults: Sequence[str], site: RedisServer
) -> Truth:
    worst = _run(program, steps, site)
    if worst is not Truth.UNHARMED:
        raise RuntimeError(f"this program fails without a fault: {program}")
    for planned_fault in list(_possible_faults(faults, site.proxy.commands)):
        site.proxy.planned_fault = planned_fault
        worst = max(worst, _run(program, steps, site))
        if worst is Truth.BROKEN:
            break
    return worst


def _possible_faults(faults: Sequence[str], commands: Sequence[str]) -> Iterator[PlannedFault]:
    counts = Counter(name for name in commands if name not in _SETUP_COMMANDS)
    for fault in faults:
        for name, count in counts.items():
            if fault == "script-flush" and name != "EVALSHA":
                continue
            for nth in range(1, count + 1):
                yield PlannedFault(fault, name, nth)


def _run(program: Program, steps: Sequence[Step], site: RedisServer) -> Truth:
    def connect(library: Any, **options: Any) -> Any:
        return library.from_url(site.url, **options)

    errors: list[BaseException] = []
    harness = Harness(connect, partial(_retried, site), site.proxy.bypassed)
    with (
        site.fresh(),
        contextlib.closing(Execution(program, harness)) as execution,
        mock.patch("threading.excepthook"),
    ):
        try:
            execution.perform(steps)
            assert execution.has_effects()
        except Exception as error:
            errors.append(error)
        errors += execution.step_errors
        # A teardown also runs after an error.
        if program.assertions is Assertions.TEARDOWN and not execution.has_effects():
            return Truth.BROKEN
    return max(map(_meaning_of, errors), default=Truth.UNHARMED)


def _meaning_of(error: BaseException) -> Truth:
    original = error.__cause__ if isinstance(error, UnavailableError) else error
    # The subclasses have other meanings, such as a pool that has no connection left.
    return Truth.INTERRUPTED if type(original) is redis.ConnectionError else Truth.BROKEN


def _retried(site: RedisServer, function: Callable[..., Any], *args: object) -> Any:
    if inspect.iscoroutinefunction(function):
        return _retried_async(site, function, *args)
    for _ in range(_RETRIES):
        site.proxy.is_reachable = True  # a caller tries only after an outage
        with contextlib.suppress(redis.ConnectionError, UnavailableError):
            return function(*args)
    return function(*args)


async def _retried_async(site: RedisServer, function: Callable[..., Any], *args: object) -> Any:
    for _ in range(_RETRIES):
        site.proxy.is_reachable = True  # a caller tries only after an outage
        with contextlib.suppress(redis.ConnectionError, UnavailableError):
            return await function(*args)
    return await function(*args)
