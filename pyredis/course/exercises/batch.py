"""Grading files: one submission or a folder of them, and the results as JSON and CSV."""

from __future__ import annotations

import codecs
import csv
import io
import json
import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from importlib.util import decode_source
from pathlib import Path
from typing import Final, NamedTuple

from pyredis.course.exercises.algorithms.raft.exercise import OwnRaft
from pyredis.course.exercises.grading import grade_in_steps, rejected
from pyredis.course.exercises.isolation import Limits, isolated, limited_steps
from pyredis.course.exercises.marks import Check, Grade, Sheet, ignore_check, printable
from pyredis.course.exercises.model import Exercise, ExerciseError
from pyredis.course.exercises.submission import Module, SubmissionError
from pyredis.lab.simulator import map_seeds

SIZE_MAX: Final = 64 * 1024  # bytes of a submission
_SERVERS_CPU_S: Final = 20  # the limit for one run of a client; a normal run takes under 1 s
_SERVERS_MEMORY_MB: Final = 1024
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
)


class Graded(NamedTuple):
    """A verdict, and the limits that this system could not apply, as sentences."""

    grade: Grade
    warnings: list[str]


def read_submission(path: Path) -> str:
    """Return the text of a student's file. Raises SubmissionError."""
    try:
        if not path.is_file():  # reading a pipe or a device might never end
            raise SubmissionError(f"there is no file {path.name}")
        with path.open("rb") as file:
            data = file.read(SIZE_MAX + 1)
        if len(data) > SIZE_MAX:
            raise SubmissionError(f"{path.name} is larger than {SIZE_MAX // 1024} kB")
        if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):  # as PowerShell writes
            return data.decode("utf-16")
        if path.suffix == ".txt":  # a wrongly encoded comment must not cost marks
            return data.decode("utf-8-sig", "replace")
        return decode_source(data)
    except OSError as error:
        raise SubmissionError(f"cannot read {path.name}: {error.strerror}") from None
    except (UnicodeError, SyntaxError, LookupError):  # the last two: a wrong coding line
        raise SubmissionError(f"{path.name} is not saved as UTF-8 text") from None


class Submission(NamedTuple):
    """A student's file, as it was before any submission ran."""

    student: str
    filename: str
    text: str = ""
    problem: str = ""  # why it could not be read


def read(path: Path, student: str, folder: Path | None = None) -> Submission:
    """Read a student's file. Below ``folder``, no symbolic link is followed."""
    if folder is not None:
        # A link could point to another student's file, or to the secret.
        places = [each for each in (path, *path.parents) if folder in each.parents]
        if any(map(Path.is_symlink, places)):
            return Submission(student, path.name, problem=f"{path.name} is behind a symbolic link")
    try:
        return Submission(student, path.name, read_submission(path))
    except SubmissionError as error:
        return Submission(student, path.name, problem=str(error))


def read_folder(folder: Path, exercise: Exercise) -> tuple[list[Submission], list[Path]]:
    """Return the submissions in a folder, and the files that are ignored. Raises OSError.

    A submission is STUDENT.py or STUDENT/EXERCISE.py, in upper or lower case.
    """
    found: dict[str, Submission] = {}
    ignored = []
    wanted = exercise.filename
    for path in sorted(folder.iterdir()):
        if path.name.startswith((".", "__")):
            ignored.append(path)
        elif path.is_dir():
            files = [] if path.is_symlink() else sorted(path.iterdir())
            file = next((each for each in files if each.name.lower() == wanted.lower()), None)
            found[path.name] = read(file or path / wanted, path.name, folder)
            ignored += [each for each in files if each != file]
        elif path.suffix.lower() == exercise.suffix:
            student = path.name if path.stem in found else path.stem
            found[student] = read(path, student, folder)
        else:
            ignored.append(path)
    return list(found.values()), ignored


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
            return Graded(rejected(self.exercise, submission.problem), [])
        if self.exercise.kind in ("client", "monitor"):
            return self._grade_in_worker(submission, on_check)
        *_, graded = self._steps(submission, on_check)
        return graded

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
            self.exercise.for_student(submission.student) if self.is_personal else self.exercise,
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


def _grade_one(grader: FileGrader, submissions: list[Submission], number: int) -> Graded:
    try:
        return grader.grade(submissions[number])
    except ExerciseError:
        raise
    except Exception as error:  # one submission must not end the grading of the others
        message = f"The grader failed, so check this submission by hand: {error!r}"
        return Graded(rejected(grader.exercise, message), [message])


def as_json(grades: Mapping[str, Grade]) -> str:
    """Return a JSON list with each student's name and ``Grade``, without the stories."""
    rows = []
    for student, grade in grades.items():
        row = {"student": student, **grade}
        del row["stories"]
        rows.append(row)
    return json.dumps(rows, indent=1) + "\n"


def as_csv(grades: Mapping[str, Grade]) -> str:
    """Return a CSV table with a header, and a row for each student."""
    output = io.StringIO()
    writer = csv.DictWriter(output, _COLUMNS, quoting=csv.QUOTE_NONNUMERIC)
    writer.writeheader()
    for student, grade in grades.items():
        writer.writerow(
            {
                "student": _cell(student),
                "exercise": _cell(grade["exercise"]),
                "passed": int(grade["passed"]),
                "points": grade["points"],
                "max_points": grade["max_points"],
                "checks_passed": sum(check["passed"] for check in grade["checks"]),
                "checks_total": grade["total"],
                "calls": sum(check["calls"] for check in grade["checks"]),
                "message": _cell(grade["message"]),
                "hint": _cell(grade["hint"]),
            }
        )
    return output.getvalue()


def _cell(text: str) -> str:
    """Keep a spreadsheet from running a student's text as a formula (CSV injection).

    A semicolon starts a new cell for spreadsheets in many locales.
    """
    return re.sub(r"""(^|;)(?=[\s"]*[=+\-@])""", r"\1'", printable(text))
