"""The part of the pytest plugin that repeats a test marked ``pyredis_fault_search``.

The test first runs unreported: once to record its commands, and then once for each case, until one
breaks it. Then pytest runs it as usual, without a fault, and that run reports the verdict. It also
shows that the test can be repeated, so that a fault is not blamed for state that earlier runs left.
A test without cases need not be repeatable, so its first run is reported instead.
"""

from __future__ import annotations

import contextlib
import os
import shlex
import signal
import threading
from collections.abc import Generator, Iterator
from functools import partial
from typing import Any, Final

import pytest
from _pytest.runner import CallInfo, runtestprotocol

from pyredis.base.system.signals import interrupt_main_thread
from pyredis.testing import current
from pyredis.testing.clock import real_ns
from pyredis.testing.errors import UsageError, require
from pyredis.testing.fault_search.background import BackgroundErrors
from pyredis.testing.fault_search.cases import Case, Pairing, Recording
from pyredis.testing.fault_search.escapes import Escape
from pyredis.testing.fault_search.marks import may_come_from_closing, no_faults
from pyredis.testing.fault_search.options import Options
from pyredis.testing.fault_search.run import Run
from pyredis.testing.fault_search.verdict import Attempt, Failure, Findings, Result

_ATTEMPTS_MAX: Final = 3  # how often to try a case whose fault does not fire
_RECOVERY_RUNS_MAX: Final = 10  # each may replace only one of the closed connections


class NoFaultSearch:
    """The plugin for ``--pyredis-url``, into whose server no fault can be injected."""

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_call(self, item: pytest.Item) -> None:
        """Let a marked test run once, or fail it if it demands a search."""
        if (marker := item.get_closest_marker("pyredis_fault_search")) is None:
            return
        item.user_properties.append(("pyredis_fault_search", "no cases with --pyredis-url"))
        if Options.of(marker).strict:
            pytest.fail(
                "With strict, every case must be tried, but --pyredis-url allows no faults. "
                "Remove that option, or deselect the searches: -m 'not pyredis_fault_search'",
                pytrace=False,
            )


class FaultSearch:
    """The hooks of the fault search. ``pyredis.testing.plugin`` registers them when needed."""

    def __init__(self) -> None:
        self._attempt: Attempt | None = None  # None during other tests
        self._options = Options()
        self._findings: Findings | None = None  # None unless the test has passed without a fault
        self._failure: Failure | None = None
        self._usual_skips: set[Escape] = set()  # of the run without a fault
        self._usual_endings: set[type] = set()  # the exceptions of workers without a fault
        self._misuse = ""  # why there has been no fault search
        self._is_last_run = False
        self._is_in_test = False  # while the test runs, any report comes from a subtest
        self._background = BackgroundErrors()
        self._patches = contextlib.ExitStack()  # from the setup of a run until its teardown
        self._timeout_settings: object = None

    # The runs of a test

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_protocol(
        self, item: pytest.Item, nextitem: pytest.Item | None
    ) -> bool | None:
        """Run the fault search. Return None to leave the last run to pytest."""
        self._attempt = None
        if (marker := item.get_closest_marker("pyredis_fault_search")) is None:
            return None
        self._findings = self._failure = None
        self._usual_skips.clear()
        self._usual_endings.clear()
        self._misuse = ""
        self._is_last_run = False
        first = Attempt(Run())
        last = Attempt(Run())
        try:
            self._options = Options.of(marker)
            # Otherwise, the missing package would be reported as a bug of the program.
            require("time_machine", "The fault search")
            if (only := item.config.getoption("pyredis_fault")) is not None:
                last = Attempt(Run(Case.parse(only), self._options.delay), self._options.timeout)
            else:
                with self._unreported(item.config):
                    self._failure = self._search(item, first)
        except (UsageError, ModuleNotFoundError) as error:
            self._misuse = str(error)
        needs_verdict = self._failure or self._misuse or item.get_closest_marker("xfail")
        if self._findings is not None and not self._findings.cases and not needs_verdict:
            _report_only_run(item, nextitem, first, self._findings)
            return True
        self._is_last_run = True
        self._begin(item, last)
        return None

    def _search(self, item: pytest.Item, normal: Attempt) -> Failure | None:
        """Record the commands of a run without a fault, and try their cases."""
        start_ns = real_ns()
        self._try(item, normal)
        timeout_s = self._options.timeout_for((real_ns() - start_ns) / 1e9)
        if normal.failure is not None:
            return self._failure_of(normal, "The test fails without a fault")
        self._usual_skips.update(normal.escapes)
        findings = self._findings = Findings(normal.run.recording, self._options.faults)
        failure = None
        first_with_error = None
        for case in self._choose_cases(findings):
            attempt = self._try_case(item, case, findings.recording, timeout_s)
            findings.add(case, attempt)
            if attempt.failure is not None:
                failure = self._blame(item, attempt)
                break
            if attempt.result is Result.ERROR:
                first_with_error = first_with_error or attempt
        if findings.cases:
            lasting_failure = self._recover(item, timeout_s)
            failure = failure or lasting_failure
        if failure is None and self._options.strict and not findings.has_survived_all:
            return _failure_of_strict(item, findings, first_with_error)
        return failure

    def _choose_cases(self, findings: Findings) -> list[Case]:
        """Return the cases to try, and account for the others in the findings."""
        max_runs = self._options.max_runs
        repetitions = findings.recording.repetitions
        by_repetition = sorted(findings.cases, key=lambda case: repetitions[case])
        for case in by_repetition[max_runs:]:
            findings.leave_out(case, f"max_runs is {max_runs}")
        chosen = set(by_repetition[:max_runs])
        return [case for case in findings.cases if case in chosen]

    def _try_case(
        self, item: pytest.Item, case: Case, recording: Recording, timeout_s: float
    ) -> Attempt:
        for _ in range(_ATTEMPTS_MAX):
            run = Run(case, self._options.delay, Pairing(case, recording))
            attempt = self._try(item, Attempt(run, timeout_s, tolerates_errors=True))
            if run.has_fired or attempt.failure is not None:
                break
        return attempt

    def _recover(self, item: pytest.Item, timeout_s: float) -> Failure | None:
        """Run the test without a fault, until the clients that outlive a run have reconnected."""
        for _ in range(_RECOVERY_RUNS_MAX):
            attempt = self._try(item, Attempt(Run(), timeout_s, tolerates_errors=True))
            if attempt.failure is not None:
                return self._blame(item, attempt)
            if not attempt.escapes:
                break
        return None

    def _try(self, item: pytest.Item, attempt: Attempt) -> Attempt:
        self._begin(item, attempt)
        properties = list(item.user_properties)
        ignores_xfail = item.config.getoption("runxfail", default=False)
        # With the parent as the next item, only the fixtures of this function are torn down.
        reports = runtestprotocol(item, log=False, nextitem=item.parent)  # type: ignore[arg-type]
        attempt.reports += reports
        item.config.option.runxfail = ignores_xfail
        item.user_properties[:] = properties
        item._report_sections.clear()
        _errors_of_unittest(item).clear()
        if item.cls is not None and vars(item).pop("_instance", None):  # type: ignore[attr-defined]
            item._obj = None  # type: ignore[attr-defined]  # a method gets a new instance
        return attempt

    @contextlib.contextmanager
    def _unreported(self, config: pytest.Config) -> Iterator[None]:
        """Keep the reports of subtests from all other plugins."""
        manager, hook = config.pluginmanager, "pytest_runtest_logreport"
        others = [plugin for plugin in manager.get_plugins() if plugin is not self]
        with pytest.MonkeyPatch.context() as patches:
            patches.setattr(manager.hook, hook, manager.subset_hook_caller(hook, others))
            yield

    def _begin(self, item: pytest.Item, attempt: Attempt) -> None:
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

    # The phases of a run

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_setup(self) -> None:
        """Watch threads and tasks from here on, since a fixture may start a worker."""
        if (attempt := self._attempt) is None:
            return

        def is_handled(error: BaseException) -> bool:
            return attempt.run.hit is not None or self._options.has_failed_assertion(error)

        self._background = BackgroundErrors()
        self._patches.enter_context(self._background.watching(is_handled))

    @pytest.hookimpl(hookwrapper=True, trylast=True)
    def pytest_runtest_call(self, item: pytest.Item) -> Generator[None, Any]:
        """Watch the commands of the test itself, but not those of its fixtures."""
        if (attempt := self._attempt) is None:
            yield
            return
        if not self._is_last_run:
            # The marker xfail is about the verdict, not about each run. It has been left in force
            # during the setup, where it can prevent the test from running at all.
            item.config.option.runxfail = True
        if (instance := getattr(item, "_testcase", None)) is not None:  # the fixtures of unittest
            for name in ("_callSetUp", "_callTearDown", "_callCleanup"):
                setattr(instance, name, no_faults()(getattr(instance, name)))
        with contextlib.ExitStack() as stack:
            try:
                stack.enter_context(attempt.run.watching())
            except UsageError as error:  # the process of the session's server has ended
                self._misuse = str(error)
            stack.enter_context(_time_limit(attempt))
            self._is_in_test = True
            yield
            self._is_in_test = False

    @pytest.hookimpl(hookwrapper=True)
    def pytest_fixture_setup(self) -> Iterator[None]:
        """Exempt a fixture that the test asks for only while it runs."""
        with no_faults() if self._is_in_test else contextlib.nullcontext():
            yield

    @pytest.hookimpl(hookwrapper=True, trylast=True)
    def pytest_runtest_teardown(self) -> Generator[None, Any]:
        """Limit the time of a fixture that waits for what a fault has prevented."""
        with self._patches, _time_limit(self._attempt):
            yield

    def pytest_sessionfinish(self) -> None:
        """Undo the patches of a run that Ctrl-C has left without a teardown."""
        self._patches.close()

    # The reports of a run

    @pytest.hookimpl(hookwrapper=True, trylast=True)
    def pytest_runtest_makereport(
        self, item: pytest.Item, call: pytest.CallInfo[None]
    ) -> Generator[None, Any]:
        """Decide which exceptions pytest reports, and give the last run the verdict."""
        if (attempt := self._attempt) is None:
            yield
            return
        self._set_aside_escapes(attempt, item, call)
        if not self._is_in_test:
            self._add_background_errors(attempt, item, call)
        if attempt.hang is not None and call.excinfo is None:  # a bare ``except`` has caught it
            _set_error(call, attempt.hang)
        attempt.hang = None
        report = (yield).get_result()
        if report.failed and call.excinfo is not None:
            attempt.error = attempt.error or call.excinfo.value
        if report.failed and attempt.run.hit is not None:
            title = "Commands (>>> is the one that the fault hit)"
            report.sections.append((title, attempt.run.commands_around_hit()))
            report.pyredis_has_commands = True
        if not self._is_last_run:
            return
        if report.failed:
            self._explain_last_failure(attempt.run, item, report)
        elif call.when != "teardown" and not self._is_in_test:
            self._give_verdict(attempt.run, item, call, report)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        """Collect the reports of subtests, which ``runtestprotocol`` does not return."""
        if self._attempt is not None and self._is_in_test:
            self._attempt.reports.append(report)

    def _set_aside_escapes(
        self, attempt: Attempt, item: pytest.Item, call: pytest.CallInfo[None]
    ) -> None:
        """Note the exceptions of a phase that are not bugs, and hide them from pytest."""

        def is_set_aside(error: BaseException) -> bool:
            if not self._options.accepts(error):
                return False
            place = "the test" if call.when == "call" else f"the {call.when}"
            escape = Escape.of(error, place, item.config.invocation_params.dir)
            if escape not in self._usual_skips:
                attempt.escapes[escape] = error
            return attempt.tolerates_errors

        of_unittest = _errors_of_unittest(item)
        of_unittest[:] = [each for each in of_unittest if not is_set_aside(each.value)]
        if call.excinfo is not None and is_set_aside(call.excinfo.value):
            _set_error(call, pytest.skip.Exception(call.excinfo.exconly()))

    def _add_background_errors(
        self, attempt: Attempt, item: pytest.Item, call: pytest.CallInfo[None]
    ) -> None:
        """Treat the exceptions of threads and tasks like those of the test."""
        for error in self._background.take():
            # A test often ends a worker by closing its client, its server or its queue.
            may_be_intended = type(error) in self._usual_endings or may_come_from_closing(error)
            if self._options.has_failed_assertion(error):
                _set_error(call, error)
            elif attempt.run.hit is None:
                self._usual_endings.add(type(error))
            elif not (may_be_intended and call.when == "teardown"):
                # After an earlier error, a worker may have waited in vain for the part that ended.
                is_explained = may_be_intended or self._options.accepts(error) or attempt.escapes
                if call.excinfo is None and not (is_explained and attempt.tolerates_errors):
                    _set_error(call, error)
                escape = Escape.of(error, "a thread or a task", item.config.invocation_params.dir)
                attempt.escapes[escape] = error

    # The verdict

    def _blame(self, item: pytest.Item, attempt: Attempt) -> Failure:
        if (hit := attempt.run.hit) is None:
            clause = "The test fails when it is repeated, even without a fault"
            return self._failure_of(attempt, clause)
        advice = [_how_to_repeat(item, attempt)]
        advice += [f"In that run, {escape}." for escape in attempt.escapes]
        if attempt.error is not None and not self._options.has_failed_assertion(attempt.error):
            advice.append("If that exception is an acceptable outcome, catch it in the test.")
        return self._failure_of(attempt, f"The test fails if {hit}", *advice)

    def _failure_of(self, attempt: Attempt, clause: str, *advice: str) -> Failure:
        report = attempt.failure
        assert report is not None
        if attempt.error is None:  # a plugin has failed the test
            cause = report.longreprtext.strip()
        else:
            error = next(self._options.failures_in(attempt.error), attempt.error)
            cause = f"{type(error).__name__}: {error}"
        first_line = cause.partition("\n")[0].rstrip(".: ")
        return Failure("\n".join([f"{clause} ({first_line}).", *advice]), attempt.error, report)

    def _explain_last_failure(self, run: Run, item: pytest.Item, report: pytest.TestReport) -> None:
        if run.hit is not None:
            report.sections.append(("Fault", f"In this run, {run.hit}."))
        elif self._findings is not None:
            text = (
                "It passed at first, but cannot be repeated: it depends on what earlier runs have "
                "left, or a fault has done lasting damage."
            )
            if self._failure is not None:
                text += f" The first failure was:\n{self._failure.message}"
            report.sections.append(("Fault search", text))
            _add_properties(item, report, self._findings)

    def _give_verdict(
        self, run: Run, item: pytest.Item, call: pytest.CallInfo[None], report: Any
    ) -> None:
        """Put the verdict into a report of the last run, if that is the one that ends the test."""
        if call.when == "setup" and report.passed:
            return
        has_failed_run = self._failure is not None and self._failure.report is not None
        if report.skipped and not has_failed_run:
            return  # the test skips itself
        if run.case is not None and not run.has_fired:
            self._misuse = f"The fault {run.case} never fired; the test sent no such command."
        if self._findings is not None:
            _add_properties(item, report, self._findings)
        failure = Failure(self._misuse) if self._misuse else self._failure
        if failure is None:
            return
        message = failure.message
        if failure.report is not None:
            message += f"\n\n{failure.report.longrepr}"
        error = pytest.fail.Exception(message, pytrace=False)
        vars(error)["pyredis_is_misuse"] = bool(self._misuse)
        _set_error(call, error)
        assert call.excinfo is not None
        report.outcome = "failed"
        report.longrepr = item.repr_failure(call.excinfo)
        report.sections = [] if failure.report is None else failure.report.sections
        report.pyredis_is_of_fault_search = True
        if failure.error is not None and item.get_closest_marker("xfail"):
            _set_error(call, failure.error)  # the marker's ``raises`` names this exception


def _failure_of_strict(item: pytest.Item, findings: Findings, attempt: Attempt | None) -> Failure:
    """Return the failure for an attempt whose error has reached the test, or for untried cases."""
    if attempt is None:
        return Failure(f"With strict, every case must be tried: {findings.summary()}")
    escape, error = next(iter(attempt.escapes.items()))
    sentence = f"The test fails if {attempt.run.hit} ({escape}, which strict forbids)."
    return Failure(f"{sentence}\n{_how_to_repeat(item, attempt)}", error)


def _how_to_repeat(item: pytest.Item, attempt: Attempt) -> str:
    assert attempt.run.hit is not None
    path: str | os.PathLike[str] = item.path
    with contextlib.suppress(ValueError):  # on Windows, it may be on another drive
        path = os.path.relpath(path, item.config.invocation_params.dir)
    test = shlex.quote(f"{path}::{item.nodeid.partition('::')[2]}")
    advice = f"Repeat this run with: pytest {test} --pyredis-fault={attempt.run.hit.case}"
    if any(current.SEED_SECTION in dict(report.sections) for report in attempt.reports):
        advice += f" --pyredis-seed={current.seed}"
    return advice


def _report_only_run(
    item: pytest.Item, nextitem: pytest.Item | None, attempt: Attempt, findings: Findings
) -> None:
    """Tear down the fixtures of wider scope that end with a test, and report its run."""
    item.ihook.pytest_runtest_logstart(nodeid=item.nodeid, location=item.location)
    reports = sorted(attempt.reports, key=lambda report: report.when != "setup")
    tear_down = partial(item.session._setupstate.teardown_exact, nextitem)
    call = CallInfo.from_call(tear_down, "teardown", (KeyboardInterrupt, pytest.exit.Exception))
    if call.excinfo is not None:
        reports[-1] = reports[-1].from_item_and_call(item, call)
    for report in reports:
        _add_properties(item, report, findings)
        item.ihook.pytest_runtest_logreport(report=report)
    item.ihook.pytest_runtest_logfinish(nodeid=item.nodeid, location=item.location)


def _add_properties(item: pytest.Item, report: pytest.TestReport, findings: Findings) -> None:
    """Add the findings to a report, and to that of the teardown, which JUnit's plugin reads."""
    for properties in (report.user_properties, item.user_properties):
        properties.extend([each for each in findings.properties() if each not in properties])


def _errors_of_unittest(item: pytest.Item) -> list[pytest.ExceptionInfo[BaseException]]:
    """Return the list in which a ``unittest.TestCase`` keeps exceptions until pytest takes them."""
    return getattr(item, "_excinfo", None) or []


def _set_error(call: pytest.CallInfo[None], error: BaseException) -> None:
    """Make it appear that a phase has raised ``error``."""

    def raise_error() -> None:
        raise error

    call.excinfo = type(call).from_call(raise_error, call.when).excinfo


@contextlib.contextmanager
def _time_limit(attempt: Attempt | None) -> Iterator[None]:
    """Fail a test that a fault leaves waiting forever. All systems have SIGINT."""
    is_main_thread = threading.current_thread() is threading.main_thread()
    if attempt is None or attempt.timeout_s is None or not is_main_thread:
        yield
        return
    timeout_s = attempt.timeout_s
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
            attempt.hang = pytest.fail.Exception(f"it has not ended after {timeout_s:.3g} seconds")
            raise attempt.hang

    previous = signal.signal(signal.SIGINT, on_interrupt)
    timer = threading.Thread(target=expire)
    timer.start()
    try:
        yield
    finally:
        has_ended.set()
        timer.join()
        signal.signal(signal.SIGINT, previous)
