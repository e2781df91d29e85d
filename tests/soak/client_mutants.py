"""Plant faults in the model clients, and count the wrong ones that the grader fails.

A mutant is *wrong* if a long search finds a run that it fails: the grade, and then three times as
many runs with other seeds. A mutant that fails without any fault says nothing about the search, and
is left out.
"""

from __future__ import annotations

import argparse
import ast
import re
import sys
from collections.abc import Iterator
from dataclasses import replace
from random import Random

from pyredis.lab.exercises.clients.exercise import Client
from pyredis.lab.exercises.grading import grade
from pyredis.lab.exercises.library import find_exercise
from pyredis.lab.simulator import reduced_gc
from tests.lab.exercises.clients import CORRECT
from tests.soak.mutation import faults

_OTHER_SECRETS = ("a", "b", "c")
# Faults in what a client sends, which those of Python's syntax do not reach
_COMMAND_FAULTS = (
    (r"if [^\n]*? then", "if true then"),
    (r"if [^\n]*? then", "if false then"),
    (r'"WAIT", 1', '"WAIT", 0'),
    (r'"WATCH"', '"EXISTS"'),
    (r', "NX"', ""),
    (r"(?m)^redis\.call.*\n", ""),
)


def mutants(source: str) -> Iterator[tuple[str, str]]:
    """Yield a description and the code of each mutant of a solution."""
    for fault in faults.find("solution.py", source):
        yield str(fault), ast.unparse(faults.plant(source, fault))
    for pattern, new in _COMMAND_FAULTS:
        for found in re.finditer(pattern, source):
            yield f"{found[0]!r} -> {new!r}", source[: found.start()] + new + source[found.end() :]


def failed_level(exercise: Client, code: str, secret: str) -> int:
    """Return the number of the first level that a grade fails; 0 if it fails none."""
    for number, level in enumerate(exercise.level, 1):
        part = replace(exercise, level=(level,))
        if not grade(part, code, secret=secret, explain=False)["passed"]:
            return number
    return 0


def main() -> int:
    """Judge mutants in a random order, and return the exit status."""
    parser = argparse.ArgumentParser("python -m tests.soak client-mutants", description=__doc__)
    parser.add_argument("--count", type=int, default=30, help="how many wrong ones to find (30)")
    parser.add_argument("--only", default="", help="a regular expression for the exercises' names")
    options = parser.parse_args()
    chosen = {key: code for key, code in CORRECT.items() if re.search(options.only, key[0])}
    cases = [(*key, *mutant) for key, code in chosen.items() for mutant in mutants(code)]
    Random(1).shuffle(cases)
    caught = missed = 0
    with reduced_gc():
        for name, design, what, code in cases:
            exercise = find_exercise(name)
            assert isinstance(exercise, Client)
            level = failed_level(exercise, code, "")
            if level == 1:
                continue
            is_missed = not level and any(failed_level(exercise, code, s) for s in _OTHER_SECRETS)
            caught, missed = caught + bool(level), missed + is_missed
            verdict = f"fails level {level}" if level else "MISSED" if is_missed else "is right"
            print(f"{name} {design}, {what}: {verdict}", flush=True)
            if caught + missed == options.count:
                break
    print(f"The grader fails {caught} of {caught + missed} wrong mutants.")
    return int(15 * missed > caught + missed)


if __name__ == "__main__":
    sys.exit(main())
