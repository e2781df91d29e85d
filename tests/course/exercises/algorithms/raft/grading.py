"""Grades a Raft only up to its first failure, which is all that the tests need."""

from functools import partial
from typing import NamedTuple, cast

from pyredis.course.exercises.algorithms.exercise import Result
from pyredis.course.exercises.algorithms.raft.exercise import OwnRaft
from pyredis.course.exercises.library import find_exercise
from pyredis.course.exercises.marks import load_locally

EXERCISE = cast("OwnRaft", find_exercise("own-raft"))


class Failure(NamedTuple):
    level: int
    result: Result

    def __str__(self) -> str:
        return f"level {self.level}: {self.result.problem}"


def first_failure(source: str, secret: str = "", level: int | None = None) -> Failure | None:
    """Return the first failure in one level, or by default in any. Raises SubmissionError."""
    with EXERCISE.loaded(partial(load_locally, source, "raft.py")) as modules:
        for number, each in enumerate(EXERCISE.level, 1):
            if level not in (None, number):
                continue
            for seed in EXERCISE.seeds(each, secret):
                result = EXERCISE.run(each, seed, modules)
                if result.problem:
                    return Failure(number, result)
    return None
