"""The command lines of ``pyredis lab start`` and ``grade``.

The modes of ``grade`` are in ``marking.py``, ``chosen_runs.py`` and ``authoring.py``. They and the
grader are imported only when they are needed, so that the lab's other commands start quickly.
"""

import argparse
import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from pyredis.base.printing import echo
from pyredis.tools.lab.arguments import Commands, LabError, positive_int, seed_count_or_range
from pyredis.tools.lab.files import write_file

_NAME_HELP = "the name of an exercise, or its .toml file"

# The options that each mode of ``grade`` takes
_GRADER_OPTIONS = {"secret", "personal", "cpu", "memory"}
_MARKING_OPTIONS = _GRADER_OPTIONS | {
    "level",
    "json",
    "csv",
    "pages",
    "gradescope",
    "jobs",
    "unconfined",
}
_AUTOGRADER_OPTIONS = _GRADER_OPTIONS | {"autograder"}
_SPECIFY_OPTIONS = {"specify"}
_SEEDS_OPTIONS = {"seeds", "level", "verbose", "html", "real", "server"}
_ALL_OPTIONS = _MARKING_OPTIONS | _AUTOGRADER_OPTIONS | _SPECIFY_OPTIONS | _SEEDS_OPTIONS


def add_commands(commands: Commands) -> None:
    """Add the commands of this module to the parser."""
    start = commands.add_parser("start", help="write an exercise's task and a file to fill in")
    start.set_defaults(run=_start)
    start.add_argument("name", help=_NAME_HELP)
    start.add_argument(
        "--student", default="", metavar="NAME", help="draw a prediction's parameters for this name"
    )

    grade = commands.add_parser("grade", help="grade a solution, or the submissions of a class")
    grade.set_defaults(run=_grade)
    grade.add_argument("name", help=_NAME_HELP)
    grade.add_argument(
        "file",
        type=Path,
        nargs="?",
        help="a file, or a class's folder or ZIP, as from Moodle or Canvas",
    )
    grade.add_argument("--level", type=positive_int, help="grade only this level (default: all)")
    grade.add_argument("--json", type=Path, metavar="OUT", help="write the results as JSON")
    grade.add_argument("--csv", type=Path, metavar="OUT", help="write the results as CSV")
    grade.add_argument(
        "--pages",
        type=Path,
        metavar="DIR",
        help="where to write the pages of the runs (default: the file's folder; none for a folder)",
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
        help="for your own exercise: record the file's results as the expected results",
    )
    _add_run_options(grade.add_argument_group("runs of your choice, without marks"))


def _add_grading_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--secret", type=Path, metavar="FILE", help="derive the random seeds from this file"
    )
    parser.add_argument(
        "--personal",
        action="store_true",
        help="require the prediction that is drawn for each student's name",
    )
    parser.add_argument(
        "--cpu", type=positive_int, metavar="SECONDS", help="the CPU time that a submission may use"
    )
    parser.add_argument(
        "--memory", type=positive_int, metavar="MB", help="the memory that a submission may use"
    )


def _add_run_options(group: argparse._ArgumentGroup) -> None:
    group.add_argument(
        "--seeds",
        type=seed_count_or_range,
        metavar="N|A..B",
        help="run these seeds; the file then runs with all your rights",
    )
    group.add_argument("--verbose", action="store_true", help="print every call or event")
    group.add_argument(
        "--html", type=Path, metavar="OUT", help="write the page of the failure, or of the last run"
    )
    group.add_argument("--real", action="store_true", help="use real processes, in real time")
    group.add_argument(
        "--server", metavar="PROGRAM", help="with --real: the server program, such as redis-server"
    )


@contextmanager
def reporting_errors() -> Iterator[None]:
    """Turn the error of an invalid exercise, or of a student's file, into a LabError."""
    from pyredis.course.exercises.model import ExerciseError
    from pyredis.course.exercises.submission import SubmissionError

    try:
        yield
    except (ExerciseError, SubmissionError) as error:
        raise LabError(str(error)) from None


@reporting_errors()
def _start(options: argparse.Namespace) -> int:
    """Implement ``start``: print and save the task. An existing answer is never overwritten."""
    from pyredis.course.exercises.library import find_exercise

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


@reporting_errors()
def _grade(options: argparse.Namespace) -> int:
    """Implement ``grade``: choose its mode, and refuse the options of the other modes."""
    from pyredis.tools.lab import authoring, chosen_runs, marking

    if (options.file is None) == (options.autograder is None):
        raise LabError("expected either a file or folder to grade, or --autograder")
    if options.autograder:
        _allow_only(options, _AUTOGRADER_OPTIONS, "cannot be combined with --autograder")
        return authoring.write_autograder(options)
    if options.specify:
        _allow_only(options, _SPECIFY_OPTIONS, "cannot be combined with --specify")
        return authoring.write_specification(options)
    if options.seeds:
        _allow_only(options, _SEEDS_OPTIONS, "cannot be combined with --seeds")
        return chosen_runs.run_seeds(options)
    _allow_only(options, _MARKING_OPTIONS, "requires --seeds")
    return marking.give_marks(options)


def _allow_only(options: argparse.Namespace, allowed: set[str], problem: str) -> None:
    for name in sorted(_ALL_OPTIONS - allowed):
        if getattr(options, name):
            raise LabError(f"--{name} {problem}")
