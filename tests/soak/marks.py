"""Check that marks can be trusted: mutants, wrong decisions, order and load.

mutants    Each mutant of each correct function fails if, and only if, it differs from it.
decisions  No run with a function that decides at random has a bug report of a server.
folder     Hostile and ordinary submissions get the same marks in reverse order, and under load.
"""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

from pyredis.course.exercises import batch
from pyredis.course.exercises.grading import grade
from pyredis.course.exercises.isolation import Limits
from pyredis.course.exercises.library import find_exercise
from pyredis.lab.simulator import reduced_gc
from tests.course.exercises.answers import ANSWERS
from tests.course.exercises.forms import CORRECT, correct_forms
from tests.course.exercises.mutants import check_mutants
from tests.course.exercises.submissions import fill

RESULTS = {
    "votes_needed": "[1, 1, 2, 3]",
    "sort_key": "range(9)",
    "key_slot": "range(16384)",
    "route": "['SERVE', 'ASK', 'MOVED', 'TRYAGAIN']",
}


def mutants(options: argparse.Namespace) -> None:
    for name in CORRECT:
        counts = [
            check_mutants(name, each) for each in [ANSWERS[name].solution, *correct_forms(name)]
        ]
        differing, equal = map(sum, zip(*counts, strict=True))
        print(f"{name}: {differing} mutants differ and fail, {equal} do not and pass", flush=True)


def decisions(options: argparse.Namespace) -> None:
    for name in CORRECT:
        exercise = find_exercise(name)
        choices = RESULTS.get(exercise.function, "[True, True, True, False]")
        for seed in range(options.seeds):
            source = f"import random\ndef {exercise.function}(*arguments):\n"
            source += f"    return random.Random(repr(({seed}, arguments))).choice({choices})\n"
            result = grade(exercise, source, explain=False)
            assert "BUG REPORT" not in json.dumps(result), result
            broken = sum("cannot carry out" in each["message"] for each in result["checks"])
            print(f"{name}: a server broke down in {broken} of {result['total'] - 1} runs")


def folder(options: argparse.Namespace) -> None:
    with tempfile.TemporaryDirectory() as directory, ExitStack() as load:
        path, answers = Path(directory), ANSWERS["hash-slots"]
        fill(path)
        for mistake in answers.mistakes:
            (path / f"{mistake}.py").write_text(answers.mistaken(mistake))
        grader = batch.FileGrader(find_exercise("hash-slots"), "secret", Limits(5), explain=False)

        def marks(step: int, jobs: int) -> dict[str, object]:
            submissions = batch.read_folder(path, grader.exercise)[0][::step]
            results = zip(submissions, grader.grade_all(submissions, jobs), strict=True)
            return {
                each.student: [check["points"] for check in result.grade["checks"]]
                for each, result in results
            }

        first = marks(1, 1)
        for _ in range(options.load):
            process = subprocess.Popen([sys.executable, "-c", "while True: pass"])
            load.enter_context(process)
            load.callback(process.kill)
        second = marks(-1, 3)
        assert first == second, [name for name in first if first[name] != second[name]]
        print(f"{len(first)} submissions got the same marks; load {os.getloadavg()[0]:.0f}")


def main() -> None:
    checks = {each.__name__: each for each in (mutants, decisions, folder)}
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("names", nargs="*", default=list(checks), metavar="CHECK")
    parser.add_argument("--seeds", type=int, default=3, help="random functions for each exercise")
    parser.add_argument("--load", type=int, default=16, help="busy processes alongside the grader")
    options = parser.parse_args()
    with reduced_gc():
        for name in options.names:
            checks[name](options)


if __name__ == "__main__":
    main()
