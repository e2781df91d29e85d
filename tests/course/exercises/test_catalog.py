"""Each built-in exercise accepts its solution, and points to each typical mistake."""

import json
from collections import Counter

import pytest

from pyredis.course.exercises.grading import grade, grade_in_steps
from pyredis.course.exercises.library import all_exercises, find_exercise
from pyredis.course.exercises.model import Write
from pyredis.course.exercises.rules import RULES
from tests.course.exercises.answers import ANSWERS

MISTAKES = [(name, mistake) for name, answers in ANSWERS.items() for mistake in answers.mistakes]


def test_the_catalog_is_complete() -> None:
    exercises = [each for each in all_exercises() if not hasattr(each, "level")]
    assert {each.name for each in exercises} == set(ANSWERS)
    assert all(len(answers.mistakes) >= 3 for answers in ANSWERS.values())
    kinds = Counter(each.kind for each in exercises)
    assert min(kinds[kind] for kind in ("predict", "attack", "configure", "write")) >= 3
    plain = [each.function for each in exercises if isinstance(each, Write) and not each.variant]
    assert sorted(plain) == sorted(RULES)


@pytest.mark.sample(1)
@pytest.mark.parametrize("name", ANSWERS)
def test_the_solution_passes(name: str) -> None:
    exercise = find_exercise(name)
    result = grade(exercise, ANSWERS[name].solution, explain=False)
    assert result["passed"], result["message"]
    assert len(result["checks"]) == result["total"]
    if exercise.kind == "write":
        assert all(check["calls"] for check in result["checks"] if "random" not in check["name"])


@pytest.mark.sample(2)
@pytest.mark.parametrize("name", ANSWERS)
def test_the_template_does_not_pass(name: str) -> None:
    exercise = find_exercise(name)
    result = grade(exercise, exercise.template(), explain=False)
    assert not result["passed"]
    assert exercise.kind != "write" or "not written yet" in result["message"]


@pytest.mark.sample(1)
@pytest.mark.parametrize(("name", "mistake"), MISTAKES)
def test_a_typical_mistake_gets_its_hint(name: str, mistake: str) -> None:
    answers = ANSWERS[name]
    old, _, hint = answers.mistakes[mistake]
    for result in grade_in_steps(find_exercise(name), answers.mistaken(mistake), explain=False):
        # The verdict has the hint of the first failed run, so the later ones need not be made.
        if failed := [each for each in result["checks"] if each["seed"] and not each["passed"]]:
            break
    verdict = failed[0] if failed else result
    assert not verdict["passed"]
    assert hint in verdict["hint"], verdict["message"]
    assert len(old) < 12 or old not in verdict["hint"], "the hint quotes the solution"
    assert json.loads(json.dumps(result)) == result


@pytest.mark.slow
@pytest.mark.parametrize(
    ("variant", "plain"),
    [("replica-choice-zones", "replica-choice"), ("hash-slots-entities", "hash-slots")],
)
def test_the_built_in_rule_does_not_solve_a_variant(variant: str, plain: str) -> None:
    result = grade(find_exercise(variant), ANSWERS[plain].solution)
    assert not result["passed"]
    assert len(result["stories"]) == 1  # there is no reference run
