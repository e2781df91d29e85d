"""The verdict of a fault search.

One rule decides. A case is *checked* if its fault has fired, the run has reached the end of the
test, and pytest has reported every part of it as passed. The verdict is *bug* if a run fails,
*passed* if every case is checked, and otherwise *inconclusive*.

A connection error is the expected result for a client without retries. So it does not fail a run,
but *interrupts* it: the assertions that follow have not run.
"""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass, field
from typing import Final, NamedTuple

import pytest

from pyredis.testing.fault_search.cases import Case, Recording
from pyredis.testing.fault_search.marks import is_connection_error
from pyredis.testing.fault_search.run import Run

_LISTED_COMMANDS: Final = 5


class Obstacle(NamedTuple):
    """Why a case is unchecked, as a clause, and what the test's author can do about it."""

    reason: str
    advice: str

    @classmethod
    def of(cls, error: BaseException, place: str) -> Obstacle:
        """Return the obstacle of an exception that has ended ``place``, such as "the test"."""
        if is_connection_error(error):
            advice = (
                "Call the operation with retried(), or give its client retries; if you have, that "
                "client does not recover.\n"
                "The commands that prepare or check data need retries, too."
            )
        else:
            advice = "Handle that outcome in the test, and assert what must hold even then."
        return cls(f"{type(error).__name__} ended {place}", advice)


NOT_SENT: Final = Obstacle(
    "the command did not recur",
    "Each run must send the same commands, with the same effects. Create clients and data anew in\n"
    "each, and wait with an event or a blocking command instead of polling.",
)
CLIENT_LEFT: Final = Obstacle(
    "the client's timeout was shorter than the simulation of the failover",
    "In this test, give the client a timeout of several seconds.",
)
SKIPPED: Final = Obstacle("a part of the test was skipped", "Let the test run to its end.")
OVER_MAX_RUNS: Final = Obstacle("max_runs left it out", "Raise max_runs, or split the test.")


@dataclass
class Attempt:
    """A run of the test with its fixtures, and what has become of it."""

    run: Run
    timeout_s: float | None = None
    reports: list[pytest.TestReport] = field(default_factory=list)  # of its phases and subtests
    error: BaseException | None = None  # the first exception that has failed the run
    interruption: Obstacle | None = None
    hang: BaseException | None = None  # what the time limit has raised, until it is reported

    @property
    def failure(self) -> pytest.TestReport | None:
        """The first report that says "failed", with or without an exception."""
        return next((report for report in self.reports if report.failed), None)

    @property
    def obstacle(self) -> Obstacle | None:
        """Why a run that has not failed leaves its case unchecked; None for a checked case."""
        if self.run.has_client_left:
            return CLIENT_LEFT
        if self.interruption is not None:
            return self.interruption
        if not all(report.passed for report in self.reports):
            return SKIPPED
        return None if self.run.has_fired else NOT_SENT


@dataclass
class Findings:
    """What the runs of one test have shown."""

    recording: Recording = field(default_factory=Recording)
    usual_endings: set[type] = field(default_factory=set)  # workers' exceptions without a fault
    case_count: int = 0
    checked_count: int = 0
    left_out_count: int = 0  # the number of skipped repetitions, which need not be checked
    unchecked: dict[Case, Obstacle] = field(default_factory=dict)
    doubt: str = ""  # a clause that makes the search inconclusive, but concerns no single case
    failure: str = ""  # the message that fails the test
    failure_summary: str = ""  # that message without the traceback
    error: BaseException | None = None  # the exception of the failed run
    sections: list[tuple[str, str]] = field(default_factory=list)  # of the failed run's report

    @property
    def is_inconclusive(self) -> bool:
        """Whether there is no bug, but no pass either."""
        return not self.failure and bool(self.unchecked or self.doubt)

    def summary(self) -> str:
        """Return the verdict, what has been checked, and on further lines what has not."""
        if self.is_inconclusive:
            text = f"inconclusive, since {self.doubt}" if self.doubt else "inconclusive"
        else:
            text = "bug" if self.failure else "passed"
        if self.case_count:
            text += f"; {self.checked_count} of {self.case_count} cases checked"
        if self.left_out_count:
            text += f", {_counted(self.left_out_count, 'repetition')} left out by max_runs"
        if self.recording.exempt_count:
            text += f"; {_counted(self.recording.exempt_count, 'command')} exempt"
        return "\n  ".join([text, *self._explain_unchecked()]) if self.is_inconclusive else text

    def _explain_unchecked(self) -> list[str]:
        lines = []
        for obstacle in dict.fromkeys(self.unchecked.values()):
            faults = defaultdict(list)
            for case, its_obstacle in self.unchecked.items():
                if its_obstacle == obstacle:
                    faults[self.recording.command_of(case)].append(case.fault)
            lines.append(f"Unchecked, since {obstacle.reason}:")
            for command in list(faults)[:_LISTED_COMMANDS]:
                lines.append(f"  {command} with {', '.join(faults[command])}")
            if len(faults) > _LISTED_COMMANDS:
                lines.append(f"  and {len(faults) - _LISTED_COMMANDS} more")
            lines += obstacle.advice.splitlines()
        return lines


def _counted(count: int, noun: str) -> str:
    return f"1 {noun}" if count == 1 else f"{count} {noun}s"
