"""The keywords of the marker ``pyredis_fault_search``, and which exceptions fail a run."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Any, Final
from unittest import SkipTest

import pytest

from pyredis.testing.errors import MissedFault, UsageError
from pyredis.testing.fault_search.cases import FAULTS
from pyredis.testing.fault_search.marks import is_connection_error

_TIMEOUT_S: Final = 15.0  # A run may take this long, plus a multiple of its normal duration.
_TIMEOUT_FACTOR: Final = 5
# The first two take real time. The third breaks every test that reads what it has written.
_ONLY_ON_REQUEST: Final = ("late-reply", "outage", "empty-restart")
_ASSERTIONS: Final = (AssertionError, pytest.fail.Exception)
_SKIPS: Final = (pytest.skip.Exception, pytest.xfail.Exception, SkipTest)


@dataclass
class Options:
    """The keywords of the marker."""

    accept: Any = ()
    faults: Any = None
    delay: float = 0.5
    max_runs: int = 200
    timeout: float | None = None
    strict: bool = False

    @classmethod
    def of(cls, marker: pytest.Mark) -> Options:
        """Return the options of a marker. Raises UsageError if one is unknown or invalid."""
        if marker.args or not marker.kwargs.keys() <= cls.__annotations__.keys():
            known = ", ".join(cls.__annotations__)
            raise UsageError(f"The marker pyredis_fault_search takes only the keywords {known}.")
        return cls(**marker.kwargs)

    def __post_init__(self) -> None:
        self.accept = _as_tuple(self.accept)
        usual = [each for each in FAULTS if each not in _ONLY_ON_REQUEST]
        self.faults = _as_tuple(usual if self.faults is None else self.faults)
        for each in self.accept:
            if not (isinstance(each, type) and issubclass(each, BaseException)):
                raise UsageError(f"The option accept takes exception classes, not {each!r}.")
            if issubclass(AssertionError, each) or issubclass(each, BaseExceptionGroup):
                raise UsageError(f"Accepting {each.__name__} would accept failed assertions, too.")
        if not self.faults or not all(each in tuple(FAULTS) for each in self.faults):
            raise UsageError(f"The option faults takes some of {', '.join(FAULTS)}.")
        if not isinstance(self.strict, bool):
            raise UsageError("The option strict must be True or False.")
        if type(self.max_runs) is not int or self.max_runs < 1:
            raise UsageError("The option max_runs must be a positive integer.")
        timeout = _TIMEOUT_S if self.timeout is None else self.timeout
        for name, value in ("timeout", timeout), ("delay", self.delay):
            if not (isinstance(value, int | float) and value >= 0.001):
                raise UsageError(f"The option {name} must be a positive number of seconds.")

    def timeout_for(self, normal_s: float) -> float:
        """Return the seconds that a run may take, given the duration of the run without a fault."""
        return self.timeout or _TIMEOUT_S + _TIMEOUT_FACTOR * normal_s

    def has_failed_assertion(self, error: BaseException) -> bool:
        """Return whether an exception is, contains or has replaced a failed assertion."""
        return any(isinstance(each, _ASSERTIONS) for each in self.failures_in(error))

    def accepts(self, error: BaseException) -> bool:
        """Return whether an exception may reach the test without breaking it."""
        return next(self.failures_in(error), None) is None

    def failures_in(self, error: BaseException) -> Iterator[BaseException]:
        """Yield the exceptions in ``error``, its context and its group that indicate a bug."""
        link = error
        while (earlier := link.__context__) is not None:  # a cleanup may have replaced an assertion
            if isinstance(earlier, _ASSERTIONS) and earlier is not link.__cause__:
                yield from self.failures_in(earlier)
            link = earlier
        if isinstance(error, BaseExceptionGroup):
            for each in error.exceptions:
                yield from self.failures_in(each)
        # After an injected fault, the test may never reach a fault that it has set up itself.
        elif isinstance(error, (*self.accept, MissedFault, *_SKIPS)):
            pass
        elif not is_connection_error(error):
            yield error


def _as_tuple(value: Any) -> tuple[Any, ...]:
    return tuple(value) if isinstance(value, Iterable) and not isinstance(value, str) else (value,)
