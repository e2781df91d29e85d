"""The results of a fault search.

A case that has been tried has one of three results:

* The test *broke*: pytest reports a part of the run as failed. That fails the test.
* An *error reached the test*. A connection error is to be expected from a client without retries.
  It shows no bug, but the assertions after it have not run.
* Otherwise, the test *survived*.

With the option ``strict``, a test fails unless it has survived every case.
"""

from __future__ import annotations

import enum
from collections import Counter, defaultdict
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from typing import Final, NamedTuple

import pytest

from pyredis.testing.fault_search.cases import FAULTS, Case, Recording
from pyredis.testing.fault_search.escapes import Escape
from pyredis.testing.fault_search.run import Run

_LISTED_CASES: Final = 3


class Result(enum.Enum):
    """What a case has done to the test. The value follows a count in the summary."""

    SURVIVED = "survived"
    ERROR = "let an error reach the test"
    BROKE = "broke"


@dataclass
class Attempt:
    """A run of the test with its fixtures, and what has become of it."""

    run: Run
    timeout_s: float | None = None
    tolerates_errors: bool = False  # whether connection errors are kept from failing the run
    reports: list[pytest.TestReport] = field(default_factory=list)  # of its phases and subtests
    error: BaseException | None = None  # the first exception that has failed the run
    escapes: dict[Escape, BaseException] = field(default_factory=dict)
    hang: BaseException | None = None  # what the time limit has raised, until it is reported

    @property
    def failure(self) -> pytest.TestReport | None:
        """The first report that says "failed", with or without an exception."""
        return next((report for report in self.reports if report.failed), None)

    @property
    def result(self) -> Result | None:
        """The result of the run's case, or None if its fault has not fired."""
        if self.run.hit is not None and self.failure is not None:
            return Result.BROKE
        if not self.run.has_fired:
            return None
        return Result.ERROR if self.escapes else Result.SURVIVED


class Failure(NamedTuple):
    """Why the fault search fails a test, with the exception and the report of the run, if any."""

    message: str
    error: BaseException | None = None
    report: pytest.TestReport | None = None


class Findings:
    """What the runs of one test have shown.

    Attributes:
        recording: The commands of the run without a fault.
        cases: Their cases with one of ``faults``.
        results: The results of the cases that have been tried.
        remarks: Sentences about errors and untried cases, each with the cases that it concerns.
    """

    def __init__(self, recording: Recording, faults: Collection[str]) -> None:
        self.recording = recording
        self.cases = recording.cases(faults)
        self.results: dict[Case, Result] = {}
        self.remarks: defaultdict[str, list[Case]] = defaultdict(list)

    def add(self, case: Case, attempt: Attempt) -> None:
        """Note what the last attempt at a case has shown."""
        if attempt.result is not None:
            self.results[case] = attempt.result
            for escape in attempt.escapes:
                self.remarks[str(escape)].append(case)
        elif attempt.run.has_client_left:
            self.leave_out(case, "the client's timeout was shorter than the simulated failover")
        else:
            self.leave_out(case, "the command did not recur")

    def leave_out(self, case: Case, reason: str) -> None:
        """Note why a case has not been tried."""
        self.remarks[f"Not tried, since {reason}"].append(case)

    @property
    def has_survived_all(self) -> bool:
        """Whether there are cases, and the test has survived each."""
        return {self.results.get(case) for case in self.cases} == {Result.SURVIVED}

    def properties(self) -> Iterator[tuple[str, object]]:
        """Yield the summary and the counts, as the properties of a test in a JUnit report."""
        counts = Counter(self.results.values())
        yield "pyredis_fault_search", self.summary()
        yield "pyredis_cases", len(self.cases)
        for result in Result:
            yield f"pyredis_cases_{result.name.lower()}", counts[result]

    def summary(self) -> str:
        """Return the counts, and on further lines the errors and all that has not been tried."""
        lines = [self._headline()]
        for remark, cases in self.remarks.items():
            listed = ", ".join(map(str, cases[:_LISTED_CASES]))
            if len(cases) > _LISTED_CASES:
                listed += f" and {len(cases) - _LISTED_CASES} more"
            lines.append(f"{remark}: {listed}")
        tried = {case.fault for case in self.results}
        untried = [fault for fault in FAULTS if fault not in tried]
        if self.recording.commands and untried:
            lines.append(f"Faults not tried: {', '.join(untried)}")
        return "\n  ".join(lines)

    def _headline(self) -> str:
        """Return the counts, such as "4 of 6 cases survived, 1 broke, 1 not tried"."""
        counts = Counter(self.results.values())
        if self.cases:
            text = f"{counts[Result.SURVIVED]} of {_counted(len(self.cases), 'case')} survived"
        elif self.recording.commands:
            text = "no cases, since the chosen faults apply to no command of the test"
        else:
            text = "no cases, since the test sent no command to a server of pyredis.testing"
        for result in (Result.ERROR, Result.BROKE):
            if counts[result]:
                text += f", {counts[result]} {result.value}"
        if untried_count := len(self.cases) - len(self.results):
            text += f", {untried_count} not tried"
        if self.recording.exempt_count:
            text += f"; {_counted(self.recording.exempt_count, 'command')} exempt"
        return text


def _counted(count: int, noun: str) -> str:
    return f"1 {noun}" if count == 1 else f"{count} {noun}s"
