"""``pyredis lab grade --autograder`` and ``--specify``: what a lecturer prepares for a course."""

import argparse
from pathlib import Path

from pyredis.course.exercises import gradescope, specification
from pyredis.course.exercises.exports import read_submission
from pyredis.course.exercises.library import find_exercise
from pyredis.course.exercises.marks import Sheet
from pyredis.course.exercises.model import Write
from pyredis.course.exercises.submission import LocalModule
from pyredis.tools.lab.arguments import LabError
from pyredis.tools.lab.files import write_file
from pyredis.tools.lab.marking import make_grader


def write_autograder(options: argparse.Namespace) -> int:
    """Write the archive for Gradescope, and return 0. Raises LabError or ExerciseError."""
    grader = make_grader(options, explains=False)
    try:
        archive = gradescope.archive(options.name, grader)
        options.autograder.touch(0o600)  # it holds the secret
        write_file(options.autograder, archive)
    except OSError as error:
        raise LabError(f"{error.filename}: {error.strerror}") from error
    points = Sheet(grader.exercise).result["max_points"]
    print(f"Wrote {options.autograder}. Set the assignment's autograder points to {points:g}.")
    return 0


def write_specification(options: argparse.Namespace) -> int:
    """Record a solution's results as the right ones, and return 0.

    Raises LabError, ExerciseError or SubmissionError.
    """
    exercise = find_exercise(options.name)
    if not isinstance(exercise, Write) or not exercise.results:
        raise LabError(f"{options.name} needs the kind 'write', and a file name in 'results'")
    module = LocalModule(read_submission(options.file), options.file.name)
    table = specification.table_of(exercise.function, module)
    write_file(Path(exercise.results), table.encode())
    count = len(specification.arguments_of(exercise.function))
    print(f"Wrote {count:,} results to {exercise.results}.")
    return 0
