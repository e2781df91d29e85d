"""The mark sheet, which the grader of each kind of exercise fills in, and its result.

An exercise plans its checks, each with its points. A submission gets the points of the checks that
it passes, whatever happens in the others. A check that consists of rules can earn partial credit.
"""

from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager, nullcontext
from dataclasses import replace
from typing import Final, NamedTuple, TypedDict

from pyredis.course.exercises.model import Exercise
from pyredis.course.exercises.submission import LocalModule, Module, SubmissionError
from pyredis.lab.checks.outcome import Outcome, Violation
from pyredis.lab.scenario.expect import NOTHING_ACKED
from pyredis.lab.scenario.model import Scenario
from pyredis.lab.scenario.render import render
from pyredis.lab.simulator import Runner
from pyredis.lab.story.format import Story
from pyredis.lab.story.recorder import record
from pyredis.lab.world.trace import Record, Trace
from pyredis.lab.world.world import US_PER_S

Loader = Callable[[str, str, str], AbstractContextManager[Module]]
"""Loads a student's code for a ``with`` block. The arguments are those of ``LocalModule``."""

_RUN_EVENTS_MAX: Final = 60_000  # about ten times as many as a usual run has


class Check(TypedDict):
    """The result of one run, of one question, or of the comparison with a specification."""

    name: str
    seed: int  # 0 if the check is not a run
    passed: bool
    points: float
    max_points: float
    calls: int  # how often the student's function was called
    message: str  # what went wrong
    hint: str  # where to look for the mistake
    note: str  # a measurement, to be shown beside the name


class Grade(TypedDict):
    """The verdict on one submission. Its messages and notes have no control characters."""

    exercise: str
    graded: bool  # False if a person must look at it, since it may deserve more than its points
    passed: bool  # whether all checks have passed
    points: float
    max_points: float
    message: str  # what went wrong first, or a summary
    hint: str
    score: dict[str, float]  # measurements of a solution, by name; lower is better
    checks: list[Check]
    total: int  # how many checks the exercise has
    last_calls: list[str]  # what the student's code did just before the failure: calls or events
    scenario: str  # of the first failed run, shrunk if possible; for an attack, of its last run
    seed: int  # of that run
    stories: list[Story]  # that run and, if there is one, the reference run


class Feedback(NamedTuple):
    """What a student is told about a check, or about the whole submission."""

    message: str = ""  # empty for a check that has passed
    hint: str = ""


class Options(TypedDict, total=False):
    """The keyword arguments of ``Sheet``."""

    secret: str
    load: Loader
    explain: bool
    on_check: Callable[[Check], object]


def ignore_check(check: Check) -> None:
    """Show no progress: the default for ``on_check``."""


def load_locally(source: str, filename: str, library: str = "") -> AbstractContextManager[Module]:
    """Load a student's code in this process: the default ``Loader``."""
    return nullcontext(LocalModule(source, filename, library))


class Sheet:
    """The grading of one submission: its settings, and the results so far."""

    def __init__(
        self,
        exercise: Exercise,
        filename: str = "",
        *,
        secret: str = "",
        load: Loader = load_locally,
        explain: bool = True,
        on_check: Callable[[Check], object] = ignore_check,
    ) -> None:
        """Begin a sheet without results.

        Args:
            filename: Names the student's file in messages.
            secret: Determines the seeds of the random cases.
            load: Determines where the student's code runs.
            explain: Whether to shrink a failure and to record its stories.
            on_check: Called after each check, to show progress.
        """
        self.filename = filename or exercise.filename
        self.secret = secret
        self.explains = explain
        self._load = load
        self._on_check = on_check
        self._plan = exercise.plan(secret)
        self._conclusion: Feedback | None = None
        self.result = Grade(
            exercise=exercise.name,
            graded=True,
            passed=False,
            points=0,
            max_points=round(sum(each.points for each in self._plan), 6),
            message="",
            hint="",
            score={},
            checks=[],
            total=len(self._plan),
            last_calls=[],
            scenario="",
            seed=0,
            stories=[],
        )

    @property
    def failed_checks(self) -> list[Check]:
        """The checks that have failed so far."""
        return [check for check in self.result["checks"] if not check["passed"]]

    def load(self, source: str, library: str = "") -> AbstractContextManager[Module]:
        """Load the student's code anew, for a ``with`` block. Raises SubmissionError."""
        return self._load(source, self.filename, library)

    def add(
        self,
        problem: str = "",
        hint: str = "",
        *,
        calls: int = 0,
        note: str = "",
        seed: int = 0,
        share: float = 0,
    ) -> None:
        """Enter the result of the next planned check. It has passed if there is no ``problem``.

        A check that consists of several runs gives the ``seed`` of the one that has failed.
        ``share`` is the part of its points, from 0 to 1, that a failed check still earns.
        """
        check = self._enter(problem, hint, calls, note, share)
        if seed:
            check["seed"] = seed
        self._on_check(check)

    def set_aside(self) -> None:
        """Give no mark, because the submission or a part of it cannot be read."""
        self.result["graded"] = False

    def conclude(self, message: str, hint: str = "") -> None:
        """Set the verdict's message and hint. They default to those of the first failed check."""
        self._conclusion = Feedback(message, hint)

    def set_scenario(self, scenario: Scenario, seed: int) -> None:
        """Name the run that the verdict is about, so that the student can repeat it."""
        self.result["scenario"] = render(scenario)
        self.result["seed"] = seed

    def set_stories(self, stories: list[Story], seed: int) -> None:
        """Attach the stories of a run that no scenario file can repeat."""
        self.result["stories"] = stories
        self.result["seed"] = seed

    def set_lead_up(self, lines: Iterable[str]) -> None:
        """Tell what happened just before the failure."""
        self.result["last_calls"] = [printable(line) for line in lines]

    def record(
        self, title: str, scenario: Scenario, seed: int, without: tuple[str, ...] = ()
    ) -> None:
        """Add the story of a run to the verdict, if failures are explained.

        ``without`` names the safeguards that are disabled in that run.
        """
        if self.explains:
            runner = Runner(disabled=without)
            scenario = replace(scenario, title=title)
            self.result["stories"].append(record(scenario, seed, runner, limited_trace()).story)

    def close(self, problem: str = "") -> Grade:
        """Return the verdict. The checks that have no result fail with ``problem``."""
        checks = self.result["checks"]
        while len(checks) < len(self._plan):
            self._enter(problem or "This check was not made.")
        failed = self.failed_checks
        if self._conclusion is not None:
            feedback = self._conclusion
        elif failed:
            feedback = Feedback(failed[0]["message"], failed[0]["hint"])
        else:
            feedback = Feedback("All checks passed.")
        self.result["passed"] = not failed
        self.result["message"] = printable(feedback.message)
        self.result["hint"] = " ".join(feedback.hint.split())
        return self.result

    def _enter(
        self, problem: str, hint: str = "", calls: int = 0, note: str = "", share: float = 0
    ) -> Check:
        name, seed, points = self._plan[len(self.result["checks"])]
        check = Check(
            name=name,
            seed=seed,
            passed=not problem,
            points=round(share * points, 2) if problem else points,
            max_points=points,
            calls=calls,
            message=printable(problem),
            hint=" ".join(hint.split()) if problem else "",
            note=printable(note),
        )
        self.result["checks"].append(check)
        self.result["points"] = round(self.result["points"] + check["points"], 6)
        return check


def printable(text: str) -> str:
    """Escape line breaks and control characters, which could forge output on a terminal."""
    return "".join(each if each.isprintable() else ascii(each)[1:-1] for each in text)


def limited_trace() -> Trace:
    """Return a trace that ends a run in which the servers exchange messages without pause."""

    def check(record: Record) -> None:
        if trace.count > _RUN_EVENTS_MAX:
            raise SubmissionError(
                f"The run was stopped at {record[0] / US_PER_S:.3f} s, after {_RUN_EVENTS_MAX:,} "
                "events: the servers repeat something without pause."
            )

    trace = Trace(on_record=check)
    return trace


def describe(violation: Violation) -> str:
    """Return a sentence about a failed check or expectation of a run."""
    if violation.kind == "defect":
        what = "a server broke down"
    elif violation.line:
        what = "this did not hold"
    else:
        what = f"the check '{violation.kind}' failed"
    return f"At {violation.time_us / US_PER_S:.3f} s {what}: {violation.text}"


def failure_of(outcome: Outcome, text: str, hint: str) -> Feedback:
    """Return the feedback on a run of the scenario ``text``, which is empty if it has passed.

    The comment of a failed expectation takes the place of ``hint``.
    """
    if outcome.succeeded:
        return Feedback()
    violation = outcome.violations[0]
    if violation.unmet is not None and violation.unmet.reason == NOTHING_ACKED:
        # The author's hint explains a loss, and there has been none.
        return Feedback(describe(violation), "What keeps the servers from accepting any write?")
    line = text.split("\n")[violation.line - 1] if violation.line else ""
    _, _, comment = line.partition(" # ")
    return Feedback(describe(violation), comment or hint)
