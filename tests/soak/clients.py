"""The solutions of the client exercises with many seeds, and the mistakes with many secrets.

    python -m tests.soak clients --seeds 200            each solution; the levels take turns
    python -m tests.soak clients --seeds 0 --secrets 5  each mistake, graded five times

The exit status is 1 if a solution fails, or if a mistake is not found at its level.
"""

from __future__ import annotations

import argparse
import sys
import time
from dataclasses import replace
from functools import partial

from pyredis.course.exercises.clients import runs
from pyredis.course.exercises.clients.exercise import Client
from pyredis.course.exercises.clients.session import loaded
from pyredis.course.exercises.grading import grade
from pyredis.course.exercises.library import find_exercise
from pyredis.course.exercises.marks import load_locally
from pyredis.lab.simulator import reduced_gc
from tests.course.exercises.clients import CORRECT, MISTAKES, Mistake


def check_solution(name: str, design: str, seeds: range) -> bool:
    exercise, start_s, scores = find_exercise(name), time.process_time(), []
    assert isinstance(exercise, Client)
    first = exercise.trial(exercise.level[0], 1)
    load = partial(load_locally, CORRECT[name, design], f"{design}.py")
    with loaded(load, first, runs.addresses(first)) as modules:
        search = runs.FaultSearch(exercise, modules)
        for seed in seeds:
            level = exercise.level[seed % len(exercise.level)]
            session = runs.simulate(search.trial(level, seed // len(exercise.level)), modules)
            if session.finding is None:
                scores.append(session.score)
            else:
                print(f"  FAILED {level.name}, seed {seed}: {session.finding.text}")
    cost = f"{runs.total(scores) if scores else ''}; {time.process_time() - start_s:.1f} s of CPU"
    print(f"{name} {design}: {len(scores)} of {len(seeds)} passed; {cost}", flush=True)
    return len(scores) == len(seeds)


def check_mistake(mistake: Mistake, secret: str) -> bool:
    exercise = find_exercise(mistake.exercise)
    assert isinstance(exercise, Client)
    exercise = replace(exercise, level=(exercise.level[mistake.level - 1],))
    message = grade(exercise, mistake.code, secret=secret, explain=False)["message"]
    is_found = mistake.says in message
    print(f"{'ok' if is_found else 'UNEXPECTED'} {mistake.name}: {message}", flush=True)
    return is_found


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=int, default=200)
    parser.add_argument("--secrets", type=int, default=0)
    parser.add_argument("--only", default="", help="a part of an exercise's name")
    options = parser.parse_args()
    seeds = range(1, options.seeds + 1)
    with reduced_gc():
        results = [check_solution(*k, seeds) for k in CORRECT if seeds and options.only in k[0]]
        for mistake in (each for each in MISTAKES if options.only in each.exercise):
            results += (check_mistake(mistake, "x" * n) for n in range(options.secrets))
    return not all(results)


if __name__ == "__main__":
    sys.exit(main())
