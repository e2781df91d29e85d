"""``pyredis lab grade --level`` gives the marks of a single level."""

from argparse import Namespace

import pytest

from pyredis.course.exercises.grading import grade
from pyredis.course.exercises.library import find_exercise
from pyredis.tools.lab.arguments import LabError
from pyredis.tools.lab.marking import chosen_exercise


@pytest.mark.parametrize(
    ("name", "max_points"), [("own-failover", 1), ("own-raft", 2), ("client-counter", 1)]
)
def test_a_level_has_the_name_and_the_seeds_of_a_whole_grade(name: str, max_points: int) -> None:
    exercise = chosen_exercise(Namespace(name=name, level=2))
    assert exercise.plan("secret")[0] == find_exercise(name).plan("secret")[1]
    result = grade(exercise, exercise.template(), explain=False)
    assert result["max_points"] == max_points
    assert result["points"] == 0


@pytest.mark.parametrize(
    ("name", "message"), [("own-raft", "has 5 levels"), ("predict-lag", "has no levels")]
)
def test_a_level_that_does_not_exist_is_refused(name: str, message: str) -> None:
    with pytest.raises(LabError, match=message):
        chosen_exercise(Namespace(name=name, level=6))
