"""The part of the pytest plugin that repeats a test marked ``pyredis_fault_search``.

The test first runs unreported: once to record its commands, and then once for each fault, until one
breaks it. Then pytest runs it as usual, without a fault, and that run reports the result. It also
shows that the test can be repeated, so that a fault is not blamed for state that earlier runs left.

The verdict is *bug* if a run fails, and fails again when it is repeated. A run that a connection
error has cut short shows nothing, since that error is the right answer of a client without retries.
So the verdict is *passed* only if, for each kind of fault, some run has reached the test's end.
Otherwise it is *inconclusive*.
"""

from __future__ import annotations

import contextlib
import os
import shlex
import signal
import threading
from collections import Counter
from collections.abc import Generator, Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any, Final

import pytest
from _pytest.runner import runtestprotocol

from pyredis.base.system.signals import interrupt_main_thread
from pyredis.testing import current
from pyredis.testing.clock import real_ns
from pyredis.testing.errors import MissedFault, UsageError, require
from pyredis.testing.fault_search.marks import is_connection_error, no_faults
from pyredis.testing.fault_search.run import FAULTS, Plan, Run

_TIMEOUT_S: Final = 15.0  # for a run, plus a multiple of the duration without a fault
_TIMEOUT_FACTOR: Final = 5
_ASSERTIONS: Final = (AssertionError, pytest.fail.Exception)


@dataclass
class _Options:
    """The keywords of the marker."""

    accept: Any = ()
    faults: Any = None
    delay: float = 0.5
    max_runs: int = 200
    timeout: float | None = None

    @classmethod
    def of(cls, marker: pytest.Mark) -> _Options:
        if marker.args or not marker.kwargs.keys() <= cls.__annotations__.keys():
            known = ", ".join(cls.__annotations__)
            raise UsageError(f"The marker pyredis_fault_search takes only the keywords {known}.")
        return cls(**marker.kwargs)

    def __post_init__(self) -> None:
        self.accept = _as_tuple(self.accept)
        usual = [each for each in FAULTS if each != "late-reply"]  # that one takes real time
        self.faults = _as_tuple(usual if self.faults is None else self.faults)
        for each in self.accept:
            if not (isinstance(each, type) and issubclass(each, BaseException)):
                raise UsageError(f"The option accept takes exception classes, not {each!r}.")
            if issubclass(AssertionError, each) or issubclass(each, BaseExceptionGroup):
                raise UsageError(f"Accepting {each.__name__} would accept failed assertions, too.")
        if not self.faults or not all(each in tuple(FAULTS) for each in self.faults):
            raise UsageError(f"The option faults takes some of {', '.join(FAULTS)}.")
        if type(self.max_runs) is not int or self.max_runs < 1:
            raise UsageError("The option max_runs must be a positive integer.")
        timeout = _TIMEOUT_S if self.timeout is None else self.timeout
        for name, value in ("timeout", timeout), ("delay", self.delay):
            if not (isinstance(value, int | float) and value >= 0.001):
                raise UsageError(f"The option {name} must be a positive number of seconds.")

    def accepts(self, error: BaseException) -> bool:
        """Return whether an exception is an acceptable outcome of a run with a fault."""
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
        elif isinstance(error, (*self.accept, MissedFault, pytest.skip.Exception)):
            pass
        elif not is_connection_error(error):
            yield error


def _as_tuple(value: Any) -> tuple[Any, ...]:
    return tuple(value) if isinstance(value, Iterable) and not isinstance(value, str) else (value,)


@dataclass
class _Attempt:
    """A run of the test, with its fixtures."""

    run: Run
    timeout_s: float | None = None
    is_reported: bool = False
    misuse: str = ""  # why there has been no fault search
    is_cut_short: bool = False  # by an exception that is no bug
    has_lost_a_thread: bool = False  # to a connection error, so that no later failure counts
    failures: list[tuple[BaseException, pytest.TestReport]] = field(default_factory=list)
    thread_error: BaseException | None = None  # of another thread, until it has been reported

    def raise_thread_error(self) -> None:
        error, self.thread_error = self.thread_error, None
        if error is not None:
            raise error


@dataclass
class _Findings:
    """The result of the unreported runs of a test, for the report of its last run."""

    failure: str = ""  # the message that fails the test
    sections: list[tuple[str, str]] = field(default_factory=list)  # of the failed run's report
    why_inconclusive: str = ""
    summary: str = ""  # the test's line in the terminal summary

    @property
    def verdict(self) -> str:
        if self.failure:
            return "bug"
        if self.why_inconclusive:
            return f"inconclusive, since {self.why_inconclusive}"
        return "passed"


class FaultSearch:
    """The hooks of the fault search. ``pyredis.testing.plugin`` registers them when needed."""

    def __init__(self) -> None:
        self._attempt: _Attempt | None = None  # None during other tests
        self._options = _Options()
        self._findings = _Findings()
        self._timeout_settings: object = None

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> None:
        """Run the fault search, and leave the last run to pytest."""
        self._attempt = None
        self._findings = _Findings()
        if (marker := item.get_closest_marker("pyredis_fault_search")) is None:
            return
        last = _Attempt(Run())
        try:
            self._options = _Options.of(marker)
            # Otherwise, the missing package would be reported as a bug of the program.
            require("time_machine", "The fault search")
            if (only := item.config.getoption("pyredis_fault")) is not None:
                last = _Attempt(Run(Plan.parse(only), self._options.delay), self._options.timeout)
            else:
                self._search(item)
        except (UsageError, ModuleNotFoundError) as error:
            last.misuse = str(error)
        last.is_reported = True
        self._begin(item, last)

    def _search(self, item: pytest.Item) -> None:
        """Record the commands of a run without a fault, and try the faults that apply to them."""
        options, findings = self._options, self._findings
        start_ns = real_ns()
        normal = self._try(item, _Attempt(Run()))
        if normal.failures:
            self._fail("The test fails without a fault", *normal.failures[0])
            return
        timeout_s = options.timeout or _TIMEOUT_S + _TIMEOUT_FACTOR * (real_ns() - start_ns) / 1e9
        possible = [each for each in normal.run.plans if each.fault in options.faults]
        if not possible:
            if normal.run.commands:
                reason = f"no command of the test can meet {' or '.join(options.faults)}"
            else:
                reason = "the test sent no command to a server of pyredis.testing"
            findings.why_inconclusive = reason
            findings.summary = findings.verdict
            return
        # If there are too many, the first of each command and script come before the repetitions.
        by_repetition = sorted(possible, key=lambda plan: normal.run.plans[plan])
        chosen = set(by_repetition[: options.max_runs])
        self._try_plans(item, [plan for plan in possible if plan in chosen], timeout_s)
        if left_out := len(possible) - len(chosen):
            findings.summary += f", {left_out} left out by max_runs"

    def _try_plans(self, item: pytest.Item, plans: list[Plan], timeout_s: float) -> None:
        """Run the test with each plan, until one breaks it twice."""
        findings = self._findings
        delay_s = self._options.delay
        runs = 0
        completed = Counter({plan.fault: 0 for plan in plans})
        for plan in plans:
            runs += 1
            attempt = self._try(item, _Attempt(Run(plan, delay_s), timeout_s))
            if not attempt.failures:
                if attempt.run.hit is not None and not attempt.is_cut_short:
                    completed[plan.fault] += 1
            elif self._try(item, _Attempt(Run(plan, delay_s), timeout_s)).failures:
                self._blame(item, attempt.run, *attempt.failures[0])
                break
            else:
                findings.why_inconclusive = (
                    f"the run {plan} failed once, but not when it was repeated"
                )
        untested = [fault for fault, count in completed.items() if not count]
        if untested and not findings.why_inconclusive:
            findings.why_inconclusive = f"no run with {' or '.join(untested)} reached the end"
        findings.summary = f"{findings.verdict}; {completed.total()} of {runs} runs reached the end"

    def _try(self, item: pytest.Item, attempt: _Attempt) -> _Attempt:
        self._begin(item, attempt)
        properties = list(item.user_properties)
        # With the parent as the next item, only the fixtures of this function are torn down.
        runtestprotocol(item, log=False, nextitem=item.parent)  # type: ignore[arg-type]
        item.user_properties[:] = properties
        item._report_sections.clear()
        if item.cls is not None and vars(item).pop("_instance", None):  # type: ignore[attr-defined]
            item._obj = None  # type: ignore[attr-defined]  # a method gets a new instance
        return attempt

    def _begin(self, item: pytest.Item, attempt: _Attempt) -> None:
        self._attempt = attempt
        if settings := self._timeout_settings:  # the limit of pytest-timeout is for each run
            item.ihook.pytest_timeout_cancel_timer(item=item)
            item.ihook.pytest_timeout_set_timer(item=item, settings=settings)

    @pytest.hookimpl(optionalhook=True, tryfirst=True)
    def pytest_timeout_set_timer(self, settings: Any) -> None:
        """Note the limit that pytest-timeout sets around the whole protocol."""
        self._timeout_settings = None if settings.func_only else settings

    def pytest_runtest_logfinish(self) -> None:
        """Forget a limit that the next test may not have."""
        self._timeout_settings = None

    def _blame(
        self, item: pytest.Item, run: Run, error: BaseException, report: pytest.TestReport
    ) -> None:
        if run.hit is None:
            self._fail("The test fails when it is repeated, even without a fault", error, report)
            return
        error = next(self._options.failures_in(error))
        path = getattr(item, "path", None) or item.location[0]  # pytest 6 has no path
        with contextlib.suppress(ValueError):  # on Windows, it may be on another drive
            path = os.path.relpath(path, item.config.invocation_params.dir)
        test = shlex.quote(f"{path}::{item.nodeid.partition('::')[2]}")
        advice = f"Repeat this run with: pytest {test} --pyredis-fault={run.plan}"
        if any(title == "Seed of pyredis" for title, _ in report.sections):
            advice += f" --pyredis-seed={current.seed}"
        if isinstance(error, Exception) and not isinstance(error, AssertionError):
            advice += "\nIf that exception is an acceptable outcome, give it as accept=."
        self._fail(f"The test fails if {run.describe()}", error, report, advice)

    def _fail(
        self, clause: str, error: BaseException, report: pytest.TestReport, advice: str = ""
    ) -> None:
        first_line = f"{type(error).__name__}: {error}".partition("\n")[0].rstrip(".: ")
        self._findings.failure = f"{clause} ({first_line}).\n{advice}\n\n{report.longrepr}"
        self._findings.sections = list(report.sections)

    @pytest.hookimpl(hookwrapper=True, trylast=True)
    def pytest_runtest_call(self, item: pytest.Item) -> Generator[None, Any, None]:
        """Watch the commands of the test itself, but not those of its fixtures."""
        if (attempt := self._attempt) is None:
            yield
            return
        if (case := getattr(item, "_testcase", None)) is not None:  # the fixtures of unittest
            for name in ("_callSetUp", "_callTearDown", "_callCleanup"):
                setattr(case, name, no_faults()(getattr(case, name)))
        report_thread = threading.excepthook

        def on_thread_error(info: threading.ExceptHookArgs) -> None:
            if isinstance(info.exc_value, _ASSERTIONS):
                attempt.thread_error = attempt.thread_error or info.exc_value
            elif attempt.run.hit and is_connection_error(info.exc_value):
                attempt.has_lost_a_thread = True
            else:
                report_thread(info)

        with contextlib.ExitStack() as stack:
            patches = stack.enter_context(pytest.MonkeyPatch.context())
            patches.setattr(threading, "excepthook", on_thread_error)
            try:
                stack.enter_context(attempt.run.watching())
            except UsageError as error:  # the process of the session's server has ended
                attempt.misuse = str(error)
            stack.enter_context(_time_limit(attempt.timeout_s))
            yield

    @pytest.hookimpl(hookwrapper=True, trylast=True)
    def pytest_runtest_teardown(self) -> Generator[None, Any, None]:
        """Limit the time of a fixture that waits for what a fault has prevented."""
        with _time_limit(self._attempt.timeout_s if self._attempt else None):
            yield

    @pytest.hookimpl(hookwrapper=True, trylast=True)
    def pytest_runtest_makereport(
        self, item: pytest.Item, call: pytest.CallInfo[None]
    ) -> Generator[None, Any, None]:
        """Collect the failures of an unreported run, and give the last one the verdict."""
        if (attempt := self._attempt) is None:
            yield
            return
        if attempt.thread_error:  # pytest would only warn about it
            call.excinfo = type(call).from_call(attempt.raise_thread_error, call.when).excinfo
        run = attempt.run
        # A unittest.TestCase keeps its exceptions in a list, from which pytest takes them later.
        of_unittest = getattr(item, "_excinfo", None) or []
        errors = [each for each in (call.excinfo, *of_unittest) if each is not None]
        is_no_bug = errors and all(self._options.accepts(each.value) for each in errors)
        if run.hit and (is_no_bug or attempt.has_lost_a_thread):
            # These errors get no report, since formatting a traceback takes longer than the run.
            attempt.is_cut_short |= call.when == "call"
            call.excinfo = None
            of_unittest.clear()
        report = (yield).get_result()
        error = None if call.excinfo is None else call.excinfo.value
        if not attempt.is_reported:
            if error is not None and not (run.hit and self._options.accepts(error)):
                attempt.failures.append((error, report))
        elif error is not None:
            if run.hit is not None:
                report.sections.append(("Fault", f"In this run, {run.describe()}."))
            elif self._findings.summary:
                report.sections.append(
                    ("Fault search", "It passed at first, but cannot be repeated.")
                )
        elif call.when == "call":
            self._give_verdict(item, call, report)

    def _give_verdict(self, item: pytest.Item, call: pytest.CallInfo[None], report: Any) -> None:
        """Change the report of the last run, which has passed."""
        assert self._attempt is not None
        run = self._attempt.run
        misuse = self._attempt.misuse
        why_inconclusive = self._findings.why_inconclusive
        if run.plan is not None and run.hit is None:
            misuse = f"The fault {run.plan} never fired; the test sent no such command."
        if self._attempt.is_cut_short:
            why_inconclusive = "an error that is no bug has cut the run short"
        if self._findings.summary:
            report.user_properties.append(("pyredis_fault_search", self._findings.summary))
        if message := misuse or self._findings.failure:
            failed = type(call).from_call(lambda: pytest.fail(message, pytrace=False), "call")
            assert failed.excinfo is not None
            vars(failed.excinfo.value)["pyredis_is_misuse"] = bool(misuse)
            call.excinfo = failed.excinfo
            report.outcome = "failed"
            report.longrepr = item.repr_failure(failed.excinfo)
            report.sections = self._findings.sections
            report.pyredis_is_of_fault_search = True
        elif why_inconclusive:
            path, line, _ = item.location
            report.outcome = "skipped"
            report.pyredis_is_inconclusive = True
            report.longrepr = (
                path,
                (line or 0) + 1,
                f"The fault search is inconclusive: {why_inconclusive}.",
            )


@contextlib.contextmanager
def _time_limit(timeout_s: float | None) -> Iterator[None]:
    """Fail a test that a fault leaves waiting forever. All systems have SIGINT."""
    if timeout_s is None or threading.current_thread() is not threading.main_thread():
        yield
        return
    is_over = threading.Event()
    has_ended = threading.Event()

    def expire() -> None:
        # The test's cleanup may wait, too, as an executor does for its threads.
        while not has_ended.wait(1 if is_over.is_set() else timeout_s):
            is_over.set()
            interrupt_main_thread()

    def on_interrupt(*arguments: object) -> None:
        __tracebackhide__ = True
        if not is_over.is_set():
            raise KeyboardInterrupt
        if not has_ended.is_set():
            pytest.fail(f"it has not ended after {timeout_s:.3g} seconds")

    previous = signal.signal(signal.SIGINT, on_interrupt)
    timer = threading.Thread(target=expire)
    timer.start()
    try:
        yield
    finally:
        has_ended.set()
        timer.join()
        signal.signal(signal.SIGINT, previous)
