"""Grade every solution with many secrets, and explain every typical mistake within the time limit.

A solution must pass with any secret, or a lecturer's seeds would fail a correct submission. Times
are the CPU seconds of one whole grade, with shrinking, stories and the page.
"""

import argparse
import sys
import time
from dataclasses import replace

from pyredis.course.exercises.grading import grade
from pyredis.course.exercises.library import find_exercise
from pyredis.course.exercises.model import CaseExercise
from pyredis.lab.simulator import reduced_gc
from pyredis.lab.web.page import render_page
from pyredis.tools.lab.arguments import seed_range
from tests.course.exercises.answers import ANSWERS

LIMIT_S = 20


def check(name: str, secrets: range, mistakes: bool) -> list[str]:
    """Check one exercise, print its slowest grade, and return the problems."""
    exercise, answers, problems, times = find_exercise(name), ANSWERS[name], [], {}
    for mistake in ["", *(answers.mistakes if mistakes else ())]:
        start_s = time.process_time()
        result = grade(exercise, answers.mistaken(mistake) if mistake else answers.solution)
        if result["stories"]:
            render_page(result["stories"])
        times[mistake or "solution"] = time.process_time() - start_s
        hint = answers.mistakes[mistake][2] if mistake else ""
        if result["passed"] == bool(mistake) or hint not in result["hint"]:
            problems.append(f"{name} {mistake}: {result['message']} {result['hint']}")
    if isinstance(exercise, CaseExercise):
        random = replace(exercise, case=tuple(case for case in exercise.case if case.random))
        for secret in map(str, secrets):
            result = grade(random, answers.solution, secret=secret, explain=False)
            if not result["passed"]:
                problems.append(f"{name}, secret {secret}: {result['message']}")
    slowest = max(times, key=times.__getitem__)
    print(f"{name}: the slowest grade took {times[slowest]:.1f} s ({slowest})", flush=True)
    return problems + [f"{name} {slowest}: too slow"] * (times[slowest] > LIMIT_S)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", default=list(ANSWERS), metavar="EXERCISE")
    parser.add_argument("--secrets", type=seed_range, default=range(20), metavar="A..B")
    parser.add_argument("--no-mistakes", dest="mistakes", action="store_false")
    options = parser.parse_args()
    with reduced_gc():
        found = [
            each
            for name in options.names
            for each in check(name, options.secrets, options.mistakes)
        ]
    sys.exit("\n".join(found) or 0)


if __name__ == "__main__":
    main()
