"""Test the grader of own-failover with right monitors, wrong ones, and drawn mutants.

solutions   each right monitor must get full marks with each secret, and pass the judge
mistakes    each wrong monitor must fail the level that is about its mistake, with each secret
mutants     the judge must find no harm in a mutant that gets full marks
"""

from __future__ import annotations

import argparse
import sys
import warnings

from pyredis.course.exercises.submission import SubmissionError
from pyredis.lab.simulator import reduced_gc
from tests.course.exercises.algorithms.failover.judge import RUN_S, first_harm
from tests.course.exercises.algorithms.failover.solutions import MISTAKES, SOLUTIONS, first_failure
from tests.course.exercises.mutation import runner
from tests.course.exercises.mutation.operators import Mutant, draw_mutants


def _secrets(options: argparse.Namespace) -> list[str]:
    return [f"secret {options.seed + number}" for number in range(options.secrets)]


def check_solutions(options: argparse.Namespace) -> int:
    """Return 1 if the grader or the judge rejects a right monitor."""
    failures = []
    for name, source in SOLUTIONS.items():
        if options.matching not in name:
            continue
        for secret in _secrets(options):
            failures.append(first_failure(source, secret=secret))
            print(f"{name}, {secret}: {failures[-1] or 'full marks'}", flush=True)
        if not options.no_judge:
            failures.append(first_harm(source, range(options.runs)))
            print(f"{name}, the judge: {failures[-1] or 'no harm'}", flush=True)
    return int(any(failures))


def check_mistakes(options: argparse.Namespace) -> int:
    """Return 1 if a wrong monitor passes its level."""
    failures = []
    for title, mistake in MISTAKES.items():
        if options.matching not in title:
            continue
        for secret in _secrets(options):
            failures.append(first_failure(mistake.source, [mistake.level], secret))
            print(f"{title}, {secret}: {failures[-1] or 'PASSED'}", flush=True)
    return int(not all(failures))


def check_mutants(options: argparse.Namespace) -> int:
    """Return 1 if a mutant with full marks does harm."""

    def grade(mutant: Mutant) -> str:
        try:
            return first_failure(mutant.source)
        except SubmissionError as error:
            return str(error)

    def judge(mutant: Mutant) -> str:
        return first_harm(mutant.source, range(options.runs))

    return runner.run_mutants(draw_mutants(SOLUTIONS, options.seed), grade, judge, options)


def main() -> int:
    """Run the command, and return its exit status."""
    checks = {"solutions": check_solutions, "mistakes": check_mistakes, "mutants": check_mutants}
    parser = argparse.ArgumentParser("python -m tests.soak monitors", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("check", choices=checks)
    parser.add_argument("--secrets", type=int, default=1, help="how many to grade with (1)")
    parser.add_argument("--runs", type=int, default=200, help=f"of the judge, {RUN_S} s each (200)")
    runner.add_options(parser, count=100)
    options = parser.parse_args()
    # A run ends in the middle of its monitors' work.
    warnings.filterwarnings("ignore", "coroutine .* was never awaited")
    with reduced_gc():
        return checks[options.check](options)


if __name__ == "__main__":
    sys.exit(main())
