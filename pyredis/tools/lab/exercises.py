"""``pyredis lab start`` and ``grade``, and the option ``--with`` of ``run``."""

from __future__ import annotations

import argparse
import shlex
import sys
import textwrap
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

from pyredis.lab.display import echo, escaped, print_table, track
from pyredis.lab.web.page import render_page
from pyredis.tools.lab import clients
from pyredis.tools.lab.arguments import Commands, LabError, positive_int
from pyredis.tools.lab.files import write_file

if TYPE_CHECKING:
    from pyredis.lab.exercises.batch import FileGrader, Submission
    from pyredis.lab.exercises.marks import Check, Grade

_NAME_HELP = "the name of an exercise, or its .toml file"
_SETTINGS = ("secret", "personal", "cpu", "memory")
_OPTIONS = {
    "autograder": ("autograder", *_SETTINGS),
    "specify": ("specify",),
    "seeds": ("seeds", "level", "verbose", "html", "real", "server"),
    "": ("json", "csv", "pages", "gradescope", "jobs", "unconfined", *_SETTINGS),
}
"""The options of ``grade`` that go with each of its modes. Without a mode, it gives marks."""
_WIDTH = 100
_SECRET_MIN = 16  # characters; results show the seeds, from which a short secret could be guessed


def add_commands(commands: Commands) -> None:
    """Add the commands of this module to the parser."""
    start = commands.add_parser("start", help="write an exercise's task and a file to fill in")
    start.set_defaults(run=_start)
    start.add_argument("name", help=_NAME_HELP)
    start.add_argument(
        "--student", default="", metavar="NAME", help="draw a prediction's parameters for this name"
    )

    grade = commands.add_parser("grade", help="grade a solution, or a folder of submissions")
    grade.set_defaults(run=_grade)
    grade.add_argument("name", help=_NAME_HELP)
    grade.add_argument(
        "file", type=Path, nargs="?", help="a file, or a folder with one for each student"
    )
    grade.add_argument("--json", type=Path, metavar="OUT", help="write the results as JSON")
    grade.add_argument("--csv", type=Path, metavar="OUT", help="write the results as CSV")
    grade.add_argument(
        "--pages",
        type=Path,
        metavar="DIR",
        help="where to write the pages of the runs (default: beside a file; none for a folder)",
    )
    grade.add_argument(
        "--gradescope", type=Path, metavar="OUT", help="write a file's results.json for Gradescope"
    )
    grade.add_argument("--jobs", type=positive_int, help="number of worker processes (default: 1)")
    grade.add_argument(
        "--unconfined",
        action="store_true",
        help="grade a folder even if this system cannot confine the submissions",
    )
    _add_grading_options(grade)
    grade.add_argument(
        "--autograder",
        type=Path,
        metavar="OUT",
        help="grade nothing, but write an autograder for Gradescope to this ZIP file",
    )
    grade.add_argument(
        "--specify",
        action="store_true",
        help="for your own exercise: record the results of the file as the right ones",
    )
    clients.add_options(grade.add_argument_group("runs of your choice, without marks"))


def _add_grading_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--secret", type=Path, metavar="FILE", help="derive the random seeds from this file"
    )
    parser.add_argument(
        "--personal",
        action="store_true",
        help="require the prediction that is drawn for each student's name",
    )
    for option, unit, what in (("--cpu", "SECONDS", "CPU time"), ("--memory", "MB", "memory")):
        parser.add_argument(
            option, type=positive_int, metavar=unit, help=f"the {what} that a submission may use"
        )


@contextmanager
def reporting_errors() -> Iterator[None]:
    """Turn the error of an invalid exercise, or of a student's file, into a LabError."""
    from pyredis.lab.exercises.model import ExerciseError
    from pyredis.lab.exercises.submission import SubmissionError

    try:
        yield
    except (ExerciseError, SubmissionError) as error:
        raise LabError(str(error)) from None


@reporting_errors()
def _start(options: argparse.Namespace) -> int:
    """Implement ``start``: print and save the task. An existing answer is never overwritten."""
    from pyredis.lab.exercises.library import find_exercise

    exercise = find_exercise(options.name).for_student(options.student)
    task = exercise.description(shlex.quote(options.name))
    echo(task)
    for suffix, text in ((".md", task), (exercise.suffix, exercise.template())):
        path = Path(exercise.name + suffix)
        if path.exists():
            print(f"Kept {path}, which already exists.")
        else:
            write_file(path, text.encode())
            print(f"Created {path}.")
    return 0


def _grader(options: argparse.Namespace, explains: bool) -> FileGrader:
    from pyredis.lab.exercises import batch, isolation, library

    exercise, default = library.find_exercise(options.name), isolation.Limits()
    if options.personal and not getattr(exercise, "parameter", ()):
        raise LabError(f"--personal: {exercise.name} has no parameters to draw")
    limits = isolation.Limits(options.cpu or default.cpu_s, options.memory or default.memory_mb)
    secret = _read_secret(options.secret)
    return batch.FileGrader(exercise, secret, limits, explains, options.personal)


@reporting_errors()
def _grade(options: argparse.Namespace) -> int:
    """Implement ``grade``: choose what its options ask for, and refuse those that do not apply."""
    if (options.file is None) == (options.autograder is None):
        raise LabError("expected either a file or folder to grade, or --autograder")
    mode = next((each for each in _OPTIONS if each and getattr(options, each)), "")
    for each in sorted({name for names in _OPTIONS.values() for name in names} - {*_OPTIONS[mode]}):
        if getattr(options, each):
            problem = f"cannot be combined with --{mode}" if mode else "requires --seeds"
            raise LabError(f"--{each} {problem}")
    commands = {"autograder": _autograder, "specify": _specify, "seeds": clients.try_client}
    return commands.get(mode, _give_marks)(options)


def _give_marks(options: argparse.Namespace) -> int:
    """Grade a file or a folder. For a folder, the status is 0 even if submissions have failed."""
    from pyredis.lab.exercises import batch, gradescope

    path, is_folder = options.file, options.file.is_dir()
    grader = _grader(options, explains=not is_folder or options.pages is not None)
    if not path.exists():
        raise LabError(f"{path} does not exist ('pyredis lab start {options.name}' creates a file)")
    if is_folder and options.gradescope:
        raise LabError("--gradescope writes the results of one file, not of a folder")
    if is_folder and not options.unconfined and not grader.is_confined():
        raise LabError(
            "this system cannot confine the submissions: each could read the others, and change "
            "your files and the marks. Grade on Linux, or accept that with --unconfined"
        )
    try:
        submissions, ignored = batch.read_folder(path, grader.exercise) if is_folder else ([], [])
        if options.pages is not None:
            options.pages.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise LabError(f"{error.filename}: {error.strerror}") from error
    for output in filter(None, (options.json, options.csv, options.gradescope)):
        write_file(output, b"")  # fail now, not after all the work
    if is_folder:
        grades = _grade_folder(grader, submissions, ignored, options)
    else:
        grades = {path.stem: _grade_file(grader, path, options.pages or path.parent)}
    if options.json is not None:
        write_file(options.json, batch.as_json(grades).encode())
    if options.csv is not None:
        write_file(options.csv, batch.as_csv(grades).encode("utf-8-sig"))  # Excel needs the BOM
    if options.gradescope is not None:
        write_file(options.gradescope, gradescope.as_results(grades[path.stem]).encode())
    return 0 if is_folder or grades[path.stem]["passed"] else 1


def _autograder(options: argparse.Namespace) -> int:
    """Implement ``--autograder``."""
    from pyredis.lab.exercises import gradescope, grading

    grader = _grader(options, explains=False)
    try:
        archive = gradescope.archive(options.name, grader)
        options.autograder.touch(0o600)  # it holds the secret
        write_file(options.autograder, archive)
    except OSError as error:
        raise LabError(f"{error.filename}: {error.strerror}") from error
    points = grading.rejected(grader.exercise, "")["max_points"]
    print(f"Wrote {options.autograder}. Set the assignment's autograder points to {points:g}.")
    return 0


def _specify(options: argparse.Namespace) -> int:
    """Implement ``--specify``."""
    from pyredis.lab.exercises import batch, library, model, specification, submission

    exercise = library.find_exercise(options.name)
    if not isinstance(exercise, model.Write) or not exercise.results:
        raise LabError(f"{options.name} needs the kind 'write', and a file name in 'results'")
    module = submission.LocalModule(batch.read_submission(options.file), options.file.name)
    table = specification.table_of(exercise.function, module)
    write_file(Path(exercise.results), table.encode())
    count = len(specification.arguments_of(exercise.function))
    print(f"Wrote {count:,} results to {exercise.results}.")
    return 0


def _read_secret(path: Path | None) -> str:
    if path is None:
        return ""
    try:
        secret = path.read_bytes().strip()
    except OSError as error:
        raise LabError(f"cannot read {path}: {error.strerror}") from error
    if len(secret) < _SECRET_MIN:
        raise LabError(f"{path}: a secret needs at least {_SECRET_MIN} characters")
    return secret.decode("latin-1")


def _grade_file(grader: FileGrader, path: Path, pages: Path) -> Grade:
    """Grade one submission, and print the verdict for its author."""
    from pyredis.lab.exercises.batch import read

    def print_check(check: Check) -> None:
        calls = f", {check['calls']:,} call{'s' * (check['calls'] > 1)}" if check["calls"] else ""
        place = f" (seed {check['seed']}{calls})" if check["seed"] else ""
        place += f": {check['note']}" if check["note"] else ""
        line = f"  {'ok' if check['passed'] else 'FAILED':6}  {check['name']}{place}"
        print(escaped(line), flush=True)

    print(escaped(grader.exercise.title), flush=True)
    grade, warnings = grader.grade(read(path, path.stem), print_check)
    for warning in warnings:
        print(warning, file=sys.stderr)
    verdict = "Passed" if grade["passed"] else "Not passed"
    print("\n" + _wrapped(f"{verdict}. {grade['message']}"))
    print(f"\nPoints: {_points(grade)}")
    for name, value in grade["score"].items():
        print(f"Score, {name}: {value:g}")
    if grade["hint"]:
        print("\n" + _wrapped(f"Hint: {grade['hint']}"))
    if grade["last_calls"]:
        echo("\nJust before the failure:", *grade["last_calls"], sep="\n  ")
    if grade["stories"]:
        page = pages / f"{path.stem}.html"
        if _write_page(page, grade):
            print(f"\nOpen in a browser: {page.resolve().as_uri()}")
    if grade["seed"] and hasattr(grader.exercise, "level"):
        level = str(1 + [each["passed"] for each in grade["checks"]].index(False))
        seeds = f"{grade['seed']}..{grade['seed']}"
        again = [grader.exercise.name, str(path), "--level", level, "--seeds", seeds]
        print(f"Repeat the run:    pyredis lab grade {shlex.join(again)}")
    elif grade["last_calls"]:
        scenario = pages / f"{path.stem}.failure.txt"
        write_file(scenario, grade["scenario"].encode())
        again = [str(scenario), "--seed", str(grade["seed"]), "--with", str(path)]
        print(f"Repeat the run:    pyredis lab run {shlex.join(again)}")
    return grade


def _points(grade: Grade) -> str:
    return f"{grade['points']:g} of {grade['max_points']:g}"


def _wrapped(text: str) -> str:
    return textwrap.fill(escaped(text), _WIDTH, break_on_hyphens=False)


def _write_page(path: Path, grade: Grade) -> bool:
    """Write the page of a verdict's runs. Return False, with a warning, if they are too long."""
    from pyredis.lab.story.format import StoryError

    try:
        write_file(path, render_page(grade["stories"]).encode())
    except StoryError:
        print(f"{path} was not written: the run has too many events", file=sys.stderr)
        return False
    return True


def _grade_folder(
    grader: FileGrader,
    submissions: list[Submission],
    ignored: list[Path],
    options: argparse.Namespace,
) -> dict[str, Grade]:
    """Grade a folder of submissions, and print a table of the results."""
    from pyredis.lab.exercises.marks import printable

    for path in ignored:
        print(f"Ignored: {printable(str(path))}", file=sys.stderr)
    if not submissions:
        raise LabError(f"{options.file} has no {grader.exercise.suffix} files and no folders")
    grades, warnings = {}, set()
    if getattr(grader.exercise, "parameter", ()) and not grader.is_personal:
        warnings.add("Without --personal, a copy of another student's prediction passes.")
    results = track(grader.grade_all(submissions, options.jobs or 1), len(submissions), "grading")
    for (student, *_), (grade, missing) in zip(submissions, results, strict=True):
        if grade["stories"]:
            _write_page(options.pages / f"{student}.html", grade)
        grade["stories"] = []
        grades[student] = grade
        warnings.update(missing)
    for warning in sorted(warnings):
        print(warning, file=sys.stderr)
    rows = (
        (
            printable(student),
            "passed" if each["passed"] else "failed",
            _points(each),
            each["message"],
        )
        for student, each in grades.items()
    )
    print_table(("student", "result", "points", "message"), rows)
    print(f"\n{sum(each['passed'] for each in grades.values())} of {len(grades)} passed")
    return grades


# The option --with


@contextmanager
def own_functions(path: Path, reports_calls: bool) -> Iterator[None]:
    """Make simulated servers call the functions in a file, within a ``with`` block.

    What the functions print, and how often they were called, goes to standard error. Raises
    LabError if a function fails.
    """
    from pyredis.lab.exercises.batch import read_submission
    from pyredis.lab.exercises.rules import Replacement, defined_rules
    from pyredis.lab.exercises.submission import LocalModule, SubmissionError

    try:
        module = LocalModule(read_submission(path), path.name)
        own = Replacement(module, defined_rules(module, path.name), sys.stderr.write)
        with own.installed():
            yield
    except SubmissionError as error:
        raise LabError(str(error)) from None
    if reports_calls:
        counts = ", ".join(f"{rule.name} {own.calls[rule.name]:,}" for rule in own.rules)
        sys.stdout.flush()
        print(f"Calls to {path.name}: {counts}", file=sys.stderr)


def server_command(path: Path) -> list[str]:
    """Return the command that starts a real server with the functions in a file."""
    return [sys.executable, "-m", "pyredis.lab.exercises.server", str(path.resolve())]
