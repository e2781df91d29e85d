"""Try the graders of own-raft and own-failover on the model solutions, and on wrong ones.

python -m tests.soak algorithms mistakes             each must fail its level, and be explained
python -m tests.soak algorithms mistakes --secrets 3   with the seeds of this many courses
python -m tests.soak algorithms solutions            each level with 50 seeds
"""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from functools import partial

from pyredis.lab.exercises.algorithms.exercise import Algorithm
from pyredis.lab.exercises.library import find_exercise
from pyredis.lab.exercises.marks import load_locally
from tests.lab.exercises.algorithms.mistakes import MISTAKES, SOLUTIONS


def first_failure(
    name: str, source: str, number: int, seeds: Sequence[int] | str, explains: bool = False
) -> str:
    """Return the problem of the first run of a level that fails, or "".

    ``seeds`` can be a course's secret. With ``explains``, the problem is that of the shrunk run.
    """
    exercise = find_exercise(name)
    assert isinstance(exercise, Algorithm)
    level = exercise.level[number - 1]
    with exercise.loaded(partial(load_locally, source, "wrong.py")) as modules:
        for run, seed in enumerate(
            exercise.seeds(level, seeds) if isinstance(seeds, str) else seeds
        ):
            if problem := exercise.run(level, seed, modules).problem:
                if not explains:
                    return f"run {run + 1}, seed {seed}: {problem}"
                result, (story, *_) = exercise.explain(level, seed, modules)
                steps = sum(each["type"] == "fault" for each in story["events"])
                return result.problem and f"run {run + 1}, {steps} steps: {result.problem}"
    return ""


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the command, and return its exit status."""
    parser = argparse.ArgumentParser("python -m tests.soak algorithms", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("what", choices=("mistakes", "solutions"))
    parser.add_argument("--only", default="", metavar="TEXT", help="those whose name has this")
    parser.add_argument("--secrets", type=int, default=1)
    options = parser.parse_args(arguments)
    wrong = 0
    for name, source in SOLUTIONS.items():
        if options.what == "solutions" and options.only in name:
            for number in range(1, 1 + max(each.level for each in MISTAKES[name].values())):
                problem = first_failure(name, source, number, range(1, 51))
                wrong += bool(problem)
                print(f"{name}, level {number}: {problem or 'passed 50 seeds'}", flush=True)
        for title, mistake in MISTAKES[name].items() if options.what == "mistakes" else ():
            for secret in range(options.secrets) if options.only in f"{name} {title}" else ():
                text = mistake.applied_to(source)
                problem = first_failure(name, text, mistake.level, "x" * secret, explains=True)
                wrong += not problem
                print(f"{mistake.level} {title}: {problem or 'PASSED'}", flush=True)
    return int(wrong > 0)


if __name__ == "__main__":
    raise SystemExit(main())
