"""Grading files: one submission or those of a class, and the results as JSON and CSV."""

import csv
import io
import json
import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from typing import Final, NamedTuple

from pyredis.course.exercises.algorithms.raft.exercise import OwnRaft
from pyredis.course.exercises.exports import Submission
from pyredis.course.exercises.grading import grade_in_steps, not_graded
from pyredis.course.exercises.isolation import Limits, isolated, limited_steps
from pyredis.course.exercises.marks import Check, Grade, Sheet, ignore_check, printable
from pyredis.course.exercises.model import Exercise, ExerciseError
from pyredis.course.exercises.submission import Module, SubmissionError
from pyredis.course.exercises.typed import UnclearError, split_student
from pyredis.lab.simulator import map_seeds

_SERVERS_CPU_S: Final = 20  # the limit for one run of a client; a normal run takes under 1 s
_SERVERS_MEMORY_MB: Final = 1024
_FOREIGN_CHARACTER: Final = re.compile("syntax error: invalid (non-printable )?character")
"""What Python says of the curly quotes and no-break spaces of word processors and web pages."""
_COLUMNS: Final = (
    "student",
    "exercise",
    "passed",
    "points",
    "max_points",
    "checks_passed",
    "checks_total",
    "calls",
    "message",
    "hint",
    "id",
    "result",
    "file",
)


class Graded(NamedTuple):
    """A verdict, and the limits that this system could not apply, as sentences."""

    grade: Grade
    warnings: list[str]


class FileGrader(NamedTuple):
    """The settings for grading files, each in isolation. It can be pickled for worker processes."""

    exercise: Exercise
    secret: str = ""
    limits: Limits = Limits()
    explain: bool = True
    is_personal: bool = False  # parameters are drawn for the student, whatever the file says

    def is_confined(self) -> bool:
        """Return whether a submission is kept from the files and processes of this system."""
        if self.exercise.suffix != ".py":  # text is parsed, not executed
            return True
        with isolated("", "", limits=Limits()) as module:
            return module.is_confined

    def quick_check(self, submission: Submission) -> str:
        """Return a mistake that a few quick runs find before the full grading, or ""."""
        if submission.problem or not isinstance(self.exercise, OwnRaft):
            return ""
        load = partial(isolated, submission.text, submission.filename, limits=self.limits)
        try:
            with self.exercise.loaded(load) as modules:
                return printable(self.exercise.quick_check(self.secret, modules))
        except SubmissionError:
            return ""  # The grade reports at once that the file cannot be loaded.

    def grade(
        self, submission: Submission, on_check: Callable[[Check], object] = ignore_check
    ) -> Graded:
        """Grade one submission. Raises ExerciseError."""
        if submission.problem:
            return Graded(not_graded(self.exercise, submission.problem), [])
        if self.exercise.kind in ("client", "monitor"):
            graded = self._grade_in_worker(submission, on_check)
        else:
            *_, graded = self._steps(submission, on_check)
        if not graded.grade["passed"] and (doubt := self._doubt(submission, graded.grade)):
            return Graded(not_graded(self.exercise, doubt), graded.warnings)
        return graded

    def _doubt(self, submission: Submission, grade: Grade) -> str:
        """Return why an answer that has not passed might be right nevertheless, or ""."""
        if submission.doubt or not grade["graded"]:
            return submission.doubt
        if _FOREIGN_CHARACTER.search(grade["message"]):
            return f"{grade['message']}; type it again in an editor for plain text"
        if self.is_personal and submission.student.id and not _typed_names(submission):
            # The platform may spell the name otherwise than the student did to draw the task.
            return f"{submission.filename} lacks the line 'student NAME' that tells its task"
        return ""

    def _task_of(self, submission: Submission) -> Exercise:
        if not self.is_personal:
            return self.exercise
        name, identifier = submission.student
        uses_identifier = identifier.lower() in _typed_names(submission)
        return self.exercise.for_student(identifier if uses_identifier else name)

    def _steps(
        self, submission: Submission, on_check: Callable[[Check], object] = ignore_check
    ) -> Iterator[Graded]:
        """Yield the unfinished result after each step, and finally the verdict."""
        warnings: list[str] = []

        @contextmanager
        def load(source: str, filename: str, library: str) -> Iterator[Module]:
            with isolated(source, filename, library, limits=self.limits) as module:
                warnings.extend(each for each in module.warnings if each not in warnings)
                yield module

        steps = grade_in_steps(
            self._task_of(submission),
            submission.text,
            submission.filename,
            secret=self.secret,
            load=load,
            explain=self.explain,
            on_check=on_check,
        )
        return (Graded(verdict, warnings) for verdict in steps)

    def _grade_in_worker(
        self, submission: Submission, on_check: Callable[[Check], object]
    ) -> Graded:
        """Grade in a child process with limits, since the servers run a client's own commands."""
        # This copy of the child's sheet keeps the marks so far, in case the child is stopped.
        sheet = Sheet(self.exercise, secret=self.secret)
        graded = Graded(sheet.result, [])
        work = partial(self._steps, submission)
        limits = Limits(_SERVERS_CPU_S, max(_SERVERS_MEMORY_MB, self.limits.memory_mb))
        for graded in limited_steps(work, limits):
            known = len(sheet.result["checks"])
            for check in graded.grade["checks"][known:]:
                sheet.add(
                    check["message"],
                    check["hint"],
                    calls=check["calls"],
                    note=check["note"],
                    seed=check["seed"],
                )
                on_check(check)
        if graded.grade["message"]:  # Only the final verdict has a message.
            return graded
        problem = (
            f"The run was stopped: its commands took more than {_SERVERS_CPU_S} s of CPU time, or "
            "too much memory. Look for a slow script, a huge value, or very many commands."
        )
        return Graded(sheet.close(problem), graded.warnings)

    def grade_all(self, submissions: list[Submission], jobs: int = 1) -> Iterator[Graded]:
        """Grade submissions in ``jobs`` processes, and yield the results in order."""
        return map_seeds(partial(_grade_one, self, submissions), range(len(submissions)), jobs)


def _typed_names(submission: Submission) -> list[str]:
    try:
        names, _ = split_student(submission.text, submission.filename)
    except UnclearError:  # The grader reports it.
        return []
    return names


def _grade_one(grader: FileGrader, submissions: list[Submission], number: int) -> Graded:
    try:
        return grader.grade(submissions[number])
    except ExerciseError:
        raise
    except Exception as error:  # one submission must not end the grading of the others
        message = f"The grader failed, so check this submission by hand: {error!r}"
        return Graded(not_graded(grader.exercise, message), [message])


def result_of(grade: Grade) -> str:
    """Return "passed", "failed" or "not graded"."""
    if not grade["graded"]:
        return "not graded"
    return "passed" if grade["passed"] else "failed"


def as_json(grades: Sequence[tuple[Submission, Grade]]) -> str:
    """Return a JSON list with each student's name and ``Grade``, without the stories."""
    rows = []
    for submission, grade in grades:
        name, identifier = submission.student
        row = {"student": name, "id": identifier, "file": submission.filename, **grade}
        del row["stories"]
        if not grade["graded"]:
            row |= {"passed": None, "points": None}
        rows.append(row)
    return json.dumps(rows, indent=1) + "\n"


def as_csv(grades: Sequence[tuple[Submission, Grade]]) -> str:
    """Return a CSV table with a header, and a row for each student.

    Without a mark, the cells of the marks are empty, so that no spreadsheet counts a zero.
    """
    output = io.StringIO()
    writer = csv.DictWriter(output, _COLUMNS, quoting=csv.QUOTE_NONNUMERIC)
    writer.writeheader()
    for submission, grade in grades:
        row: dict[str, object] = {
            "student": _cell(submission.student.name),
            "exercise": _cell(grade["exercise"]),
            "max_points": grade["max_points"],
            "checks_total": grade["total"],
            "message": _cell(grade["message"]),
            "hint": _cell(grade["hint"]),
            "id": submission.student.id,
            "result": result_of(grade),
            "file": _cell(submission.filename),
        }
        if grade["graded"]:
            row |= {
                "passed": int(grade["passed"]),
                "points": grade["points"],
                "checks_passed": sum(check["passed"] for check in grade["checks"]),
                "calls": sum(check["calls"] for check in grade["checks"]),
            }
        writer.writerow(row)
    return output.getvalue()


def _cell(text: str) -> str:
    """Keep a spreadsheet from running a student's text as a formula (CSV injection).

    A semicolon starts a new cell for spreadsheets in many locales, and in some East Asian ones
    the full-width signs begin a formula, too.
    """
    return re.sub(r"""(^|;)(?=[\s"]*[=+\-@\uff1d\uff0b\uff0d\uff20])""", r"\1'", printable(text))
