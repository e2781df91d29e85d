"""Grade mutants of the model clients, and run those with full marks under random faults.

A mutant is wrong if it fails a random run that all solutions of its exercise pass. The exit status
is 1 if such a mutant has full marks. ``--count`` applies to each exercise.
"""

from __future__ import annotations

import argparse
import re
import sys
from collections.abc import Iterator, Mapping
from dataclasses import replace
from functools import partial
from itertools import chain, zip_longest

from pyredis.course.exercises.clients import runs
from pyredis.course.exercises.clients.exercise import Client, Trial
from pyredis.course.exercises.clients.session import loaded
from pyredis.course.exercises.grading import grade
from pyredis.course.exercises.library import all_exercises
from pyredis.course.exercises.marks import load_locally
from pyredis.lab.simulator import reduced_gc
from tests.course.exercises.clients import CORRECT
from tests.course.exercises.clients.random_faults import random_trial
from tests.course.exercises.mutation import runner
from tests.course.exercises.mutation.operators import Mutant, draw_mutants

# These change the commands and the Lua scripts, which are only strings in Python's syntax.
_COMMAND_CHANGES = (
    (r"if [^\n]*? then", "if true then"),
    (r"if [^\n]*? then", "if false then"),
    (r'"WAIT", 1', '"WAIT", 0'),
    (r'"WATCH"', '"EXISTS"'),
    (r', "NX"', ""),
    (r"(?m)^redis\.call.*\n", ""),
)


def solutions_of(exercise: Client) -> dict[str, str]:
    """Return the code of each solution, by its design."""
    return {design: code for (name, design), code in CORRECT.items() if name == exercise.name}


def command_mutants(solutions: Mapping[str, str]) -> Iterator[Mutant]:
    """Yield the mutants that send another command or script."""
    for pattern, new in _COMMAND_CHANGES:
        for design, source in solutions.items():
            for found in re.finditer(pattern, source):
                changed = source[: found.start()] + new + source[found.end() :]
                yield Mutant(design, f"{found[0]!r} -> {new!r}", changed)


def mutants_of(exercise: Client, seed: int) -> Iterator[Mutant]:
    """Yield changes of the Python code and of the commands in turn."""
    solutions = solutions_of(exercise)
    pairs = zip_longest(draw_mutants(solutions, seed), command_mutants(solutions))
    return (mutant for mutant in chain.from_iterable(pairs) if mutant is not None)


def first_failure(exercise: Client, mutant: Mutant) -> str:
    """Grade a mutant up to its first failure. Return that, or "" if it gets full marks."""
    for level in exercise.level:
        result = grade(replace(exercise, level=(level,)), mutant.source, explain=False)
        if not result["passed"]:
            return f"{level.name}: {result['message']}"
    return ""


def failure_in(trial: Trial, source: str) -> str:
    """Return what a client does wrong in one run, or ""."""
    load = partial(load_locally, source, "client.py")
    with loaded(load, trial, runs.addresses(trial)) as modules:
        finding = runs.simulate(trial, modules).finding
    return finding.text if finding else ""


def random_failure(exercise: Client, run_count: int, mutant: Mutant) -> str:
    """Return the first failure of a mutant in a random run that the solutions pass, or ""."""
    for seed in range(1, run_count + 1):
        trial = random_trial(exercise, seed)
        failure = failure_in(trial, mutant.source)
        if failure and not any(failure_in(trial, code) for code in solutions_of(exercise).values()):
            return f"seed {seed}: {failure}"
    return ""


def main() -> int:
    """Try the mutants of each exercise, and return the exit status."""
    parser = argparse.ArgumentParser("python -m tests.soak client-mutants", description=__doc__)
    runner.add_options(parser, count=24)
    parser.add_argument("--only", default="", help="a part of an exercise's name")
    parser.add_argument("--runs", type=int, default=60, help="random runs for each mutant (60)")
    options = parser.parse_args()
    statuses = []
    with reduced_gc():
        for exercise in all_exercises():
            if isinstance(exercise, Client) and options.only in exercise.name:
                print(f"\n{exercise.name}")
                grader = partial(first_failure, exercise)
                judge = partial(random_failure, exercise, options.runs)
                mutants = mutants_of(exercise, options.seed)
                statuses.append(runner.run_mutants(mutants, grader, judge, options))
    return max(statuses)


if __name__ == "__main__":
    sys.exit(main())
