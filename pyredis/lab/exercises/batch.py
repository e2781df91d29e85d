"""Grading files: one submission or a folder of them, and the results as JSON and CSV."""

from __future__ import annotations

import csv
import io
import json
import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Final, NamedTuple

from pyredis.lab.exercises.grading import Check, Grade, grade, printable, rejected
from pyredis.lab.exercises.isolation import Limits, isolated
from pyredis.lab.exercises.model import Exercise, ExerciseError
from pyredis.lab.exercises.submission import Module, SubmissionError
from pyredis.lab.simulator import map_seeds

SIZE_MAX: Final = 64 * 1024  # bytes of a submission
_COLUMNS: Final = "student exercise passed checks_passed checks_total calls message hint".split()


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
        return data.decode("utf-8-sig")
    except OSError as error:
        raise SubmissionError(f"cannot read {path.name}: {error.strerror}") from None
    except UnicodeDecodeError:
        raise SubmissionError(f"{path.name} is not saved as UTF-8 text") from None


class FileGrader(NamedTuple):
    """The settings for grading files, each in isolation. It can be pickled for worker processes."""

    exercise: Exercise
    secret: str = ""
    limits: Limits = Limits()
    explain: bool = True

    def grade_file(self, path: Path, on_check: Callable[[Check], object] = len) -> Graded:
        """Grade one file. Raises ExerciseError."""
        warnings: list[str] = []

        @contextmanager
        def load(source: str, filename: str) -> Iterator[Module]:
            with isolated(source, filename, self.limits) as module:
                warnings.extend(module.warnings)
                yield module

        try:
            text = read_submission(path)
        except SubmissionError as error:
            return Graded(rejected(self.exercise, str(error)), warnings)
        verdict = grade(
            self.exercise,
            text,
            path.name,
            secret=self.secret,
            load=load,
            explain=self.explain,
            on_check=on_check,
        )
        return Graded(verdict, warnings)

    def submissions(self, folder: Path) -> dict[str, Path]:
        """Return the files in a folder by student: STUDENT.py, or STUDENT/EXERCISE.py.

        Raises OSError.
        """
        suffix, found = self.exercise.suffix, {}
        for path in sorted(folder.iterdir()):
            if path.name.startswith((".", "__")):
                continue
            if path.is_dir():
                found[path.name] = path / (self.exercise.name + suffix)
            elif path.suffix == suffix:
                found[path.name if path.stem in found else path.stem] = path
        return found

    def grade_all(self, paths: list[Path], jobs: int = 1) -> Iterator[Graded]:
        """Grade files in ``jobs`` processes, and yield the results in order."""
        return map_seeds(_Batch(self, paths).grade_one, range(len(paths)), jobs)


class _Batch(NamedTuple):
    grader: FileGrader
    paths: list[Path]

    def grade_one(self, number: int) -> Graded:
        path, exercise = self.paths[number], self.grader.exercise
        if path.is_symlink() or (path.stem == exercise.name and path.parent.is_symlink()):
            # It could point to another student's file, or to the secret.
            return Graded(rejected(exercise, f"{path.name} is behind a symbolic link"), [])
        try:
            return self.grader.grade_file(path)
        except ExerciseError:
            raise
        except Exception as error:  # one submission must not end the grading of the others
            message = f"The grader failed, so check this submission by hand: {error!r}"
            return Graded(rejected(exercise, message), [])


def as_json(grades: Mapping[str, Grade]) -> str:
    """Return a JSON list with each student's name and ``Grade``, without the stories."""
    rows = [
        {"student": student, **{key: value for key, value in each.items() if key != "stories"}}
        for student, each in grades.items()
    ]
    return json.dumps(rows, indent=1) + "\n"


def as_csv(grades: Mapping[str, Grade]) -> str:
    """Return a CSV table with a header, and a row for each student."""
    output = io.StringIO()
    writer = csv.writer(output, quoting=csv.QUOTE_NONNUMERIC)
    writer.writerow(_COLUMNS)
    for student, each in grades.items():
        passed = sum(check["passed"] for check in each["checks"])
        calls = sum(check["calls"] for check in each["checks"])
        numbers = int(each["passed"]), passed, each["total"], calls
        names, texts = (student, each["exercise"]), (each["message"], each["hint"])
        writer.writerow([*map(_cell, names), *numbers, *map(_cell, texts)])
    return output.getvalue()


def _cell(text: str) -> str:
    """Keep a spreadsheet from running a student's text as a formula (CSV injection).

    A semicolon starts a new cell for spreadsheets in many locales.
    """
    return re.sub(r"""(^|;)(?=[\s"]*[=+\-@])""", r"\1'", printable(text))
