"""``pyredis lab grade``: the marks of one file or of a class, on the terminal and in files."""

import argparse
import os
import re
import shlex
import sys
import textwrap
from dataclasses import replace
from pathlib import Path

from pyredis.base.printing import echo, escaped
from pyredis.base.system.text import read_bytes
from pyredis.course.exercises import batch, gradescope
from pyredis.course.exercises.algorithms.exercise import Algorithm
from pyredis.course.exercises.batch import FileGrader
from pyredis.course.exercises.clients.exercise import Client
from pyredis.course.exercises.exports import Submission, is_export, read_export, read_file
from pyredis.course.exercises.isolation import Limits
from pyredis.course.exercises.library import find_exercise
from pyredis.course.exercises.marks import Check, Grade, printable
from pyredis.course.exercises.model import Exercise, Predict
from pyredis.lab.display import print_table, track
from pyredis.lab.story.format import StoryError
from pyredis.lab.web.page import render_page
from pyredis.tools.lab.arguments import LabError
from pyredis.tools.lab.files import write_file

_WIDTH = 100
_SECRET_MIN = 16  # characters; results show the seeds, from which a short secret could be guessed


def give_marks(options: argparse.Namespace) -> int:
    """Grade a file or a class, and return the exit status. Raises LabError or ExerciseError.

    The status is 2 if a submission is not graded. For a class, it is 0 even if some have failed.
    """
    path: Path = options.file
    grader = make_grader(options, explains=not is_export(path) or options.pages is not None)
    if not path.exists():
        raise LabError(f"{path} does not exist ('pyredis lab start {options.name}' creates a file)")
    if is_export(path):
        submissions = _read_class(grader, options)
        _prepare_outputs(options)
        grades = _grade_class(grader, submissions, options)
        _write_tables(options, grades)
        return 0 if all(grade["graded"] for _, grade in grades) else 2
    _prepare_outputs(options)
    submission = read_file(path)
    grade = _grade_file(grader, submission, path, options.pages or path.parent)
    _write_tables(options, [(submission, grade)])
    if options.gradescope is not None:
        write_file(options.gradescope, gradescope.as_results(grade).encode())
    if not grade["graded"]:
        return 2
    return 0 if grade["passed"] else 1


def chosen_exercise(options: argparse.Namespace) -> Exercise:
    """Return the named exercise, limited to ``--level``. Raises LabError or ExerciseError."""
    exercise = find_exercise(options.name)
    if not options.level:
        return exercise
    if not isinstance(exercise, Client | Algorithm):
        raise LabError(f"--level: {options.name} has no levels")
    if options.level > len(exercise.level):
        raise LabError(f"--level: {options.name} has {len(exercise.level)} levels")
    return replace(exercise, only_level=options.level)


def make_grader(options: argparse.Namespace, *, explains: bool) -> FileGrader:
    """Return the grader that the options describe. Raises LabError or ExerciseError."""
    exercise = chosen_exercise(options)
    if options.personal and not _has_parameters(exercise):
        raise LabError(f"--personal: {exercise.name} has no parameters to draw")
    default = Limits()
    limits = Limits(options.cpu or default.cpu_s, options.memory or default.memory_mb)
    secret = _read_secret(options.secret)
    return FileGrader(exercise, secret, limits, explain=explains, is_personal=options.personal)


def _has_parameters(exercise: Exercise) -> bool:
    return isinstance(exercise, Predict) and bool(exercise.parameter)


def _read_secret(path: Path | None) -> str:
    if path is None:
        return ""
    try:
        secret = read_bytes(path).strip()
    except OSError as error:
        raise LabError(f"cannot read {path}: {error.strerror}") from error
    if len(secret) < _SECRET_MIN:
        raise LabError(f"{path}: a secret needs at least {_SECRET_MIN} characters")
    return secret.decode("latin-1")


def _prepare_outputs(options: argparse.Namespace) -> None:
    """Create the output files, so that a wrong path fails now and not after all the work."""
    if options.pages is not None:
        try:
            options.pages.mkdir(parents=True, exist_ok=True)
        except OSError as error:
            raise LabError(f"{error.filename}: {error.strerror}") from error
    for output in (options.json, options.csv, options.gradescope):
        # Earlier marks stay until there are new ones.
        if output is not None and not (output.is_file() and os.access(output, os.W_OK)):
            write_file(output, b"")


def _write_tables(options: argparse.Namespace, grades: list[tuple[Submission, Grade]]) -> None:
    if options.json is not None:
        write_file(options.json, batch.as_json(grades).encode())
    if options.csv is not None:
        write_file(options.csv, batch.as_csv(grades).encode("utf-8-sig"))  # Excel needs the BOM


# One file


def _grade_file(grader: FileGrader, submission: Submission, path: Path, pages: Path) -> Grade:
    """Grade one submission, and print the verdict for its author."""
    print(escaped(grader.exercise.title), flush=True)
    if mistake := grader.quick_check(submission):
        print(f"\n{_wrapped(mistake)}\nThe marks and the whole report follow.\n", flush=True)
    grade, warnings = grader.grade(submission, _print_check)
    for warning in warnings:
        print(warning, file=sys.stderr)
    _print_verdict(grade)
    page = pages / f"{path.stem}.html"
    if grade["stories"] and _write_page(page, grade):
        print(f"\nOpen in a browser: {page.resolve().as_uri()}")
    _print_how_to_repeat(grader.exercise, grade, path, pages)
    return grade


def _print_check(check: Check) -> None:
    status = "ok" if check["passed"] else "FAILED"
    line = f"  {status:6}  {check['name']}"
    if check["seed"] and check["calls"]:
        noun = "call" if check["calls"] == 1 else "calls"
        line += f" (seed {check['seed']}, {check['calls']:,} {noun})"
    elif check["seed"]:
        line += f" (seed {check['seed']})"
    if check["note"]:
        line += f": {check['note']}"
    print(escaped(line), flush=True)


def _print_verdict(grade: Grade) -> None:
    if not grade["graded"]:
        print("\n" + _wrapped(f"Not graded. {grade['message']}"))
        return
    verdict = "Passed" if grade["passed"] else "Not passed"
    print("\n" + _wrapped(f"{verdict}. {grade['message']}"))
    print(f"\nPoints: {_points(grade)}")
    for name, value in grade["score"].items():
        print(f"Score, {name}: {value:g}")
    if grade["hint"]:
        print("\n" + _wrapped(f"Hint: {grade['hint']}"))
    if grade["last_calls"]:
        echo("\nJust before the failure:", *grade["last_calls"], sep="\n  ")


def _print_how_to_repeat(exercise: Exercise, grade: Grade, path: Path, pages: Path) -> None:
    """Print the command that repeats the failed run, and save the scenario if it needs one."""
    if grade["seed"] and isinstance(exercise, Client | Algorithm):
        first_failed = [each["passed"] for each in grade["checks"]].index(False)
        level = str(list(exercise.graded_levels())[first_failed])
        seeds = f"{grade['seed']}..{grade['seed']}"
        again = [exercise.name, str(path), "--level", level, "--seeds", seeds]
        print(f"Repeat the run:    pyredis lab grade {shlex.join(again)}")
    elif grade["last_calls"]:
        scenario = pages / f"{path.stem}.failure.txt"
        write_file(scenario, grade["scenario"].encode())
        again = [str(scenario), "--seed", str(grade["seed"]), "--with", str(path)]
        print(f"Repeat the run:    pyredis lab run {shlex.join(again)}")


def _points(grade: Grade) -> str:
    return f"{grade['points']:g} of {grade['max_points']:g}" if grade["graded"] else ""


def _wrapped(text: str) -> str:
    return textwrap.fill(escaped(text), _WIDTH, break_on_hyphens=False)


def _write_page(path: Path, grade: Grade) -> bool:
    """Write the page of a verdict's runs. Return False, with a warning, if they are too long."""
    try:
        write_file(path, render_page(grade["stories"]).encode())
    except StoryError:
        print(f"{path} was not written: the run has too many events", file=sys.stderr)
        return False
    return True


# A class


def _read_class(grader: FileGrader, options: argparse.Namespace) -> list[Submission]:
    """Return the submissions in a folder or a ZIP, if it is safe to grade them."""
    if options.gradescope:
        raise LabError("--gradescope writes the results of one file, not of a folder")
    if not options.unconfined and not grader.is_confined():
        raise LabError(
            "this system cannot confine the submissions: each could read the others, and change "
            "your files and the marks. Grade on Linux, or accept that with --unconfined"
        )
    try:
        submissions, ignored = read_export(options.file, grader.exercise)
    except OSError as error:
        raise LabError(f"cannot read {options.file}: {error.strerror}") from error
    for name in ignored:
        print(f"Ignored: {printable(name)}", file=sys.stderr)
    if not submissions:
        raise LabError(f"{options.file} has no submissions")
    return submissions


def _grade_class(
    grader: FileGrader, submissions: list[Submission], options: argparse.Namespace
) -> list[tuple[Submission, Grade]]:
    """Grade the submissions, and print a table of the results."""
    grades = []
    warnings = set()
    if _has_parameters(grader.exercise) and not grader.is_personal:
        warnings.add("Without --personal, a copy of another student's prediction passes.")
    results = track(grader.grade_all(submissions, options.jobs or 1), len(submissions), "grading")
    for submission, graded in zip(submissions, results, strict=True):
        if graded.grade["stories"]:
            # In a ZIP, a name can have characters that no file may have, or a drive's colon.
            name = re.sub(r'[<>:"|?*]', "_", printable(_label(submission))).replace("\\", "_")
            _write_page(options.pages / f"{name}.html", graded.grade)
        graded.grade["stories"] = []  # They are too large to be kept for a whole class.
        grades.append((submission, graded.grade))
        warnings.update(graded.warnings)
    for warning in sorted(warnings):
        print(warning, file=sys.stderr)
    rows = [
        (printable(_label(submission)), batch.result_of(grade), _points(grade), grade["message"])
        for submission, grade in grades
    ]
    print_table(("student", "result", "points", "message"), rows)
    summary = f"{sum(grade['passed'] for _, grade in grades)} of {len(grades)} passed"
    set_aside = sum(not grade["graded"] for _, grade in grades)
    print(f"\n{summary}; {set_aside} not graded" if set_aside else f"\n{summary}")
    return grades


def _label(submission: Submission) -> str:
    name, identifier = submission.student
    return name if identifier in ("", name) else f"{name} ({identifier})"
