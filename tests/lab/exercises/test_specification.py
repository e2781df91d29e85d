"""The comparison with the specification refuses every wrong function, and no correct one."""

from __future__ import annotations

import ast
import os
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from pyredis.lab.exercises import specification
from pyredis.lab.exercises.grading import grade, grade_in_steps
from pyredis.lab.exercises.library import find_exercise
from pyredis.lab.exercises.marks import Check
from pyredis.lab.exercises.model import ExerciseError
from pyredis.lab.exercises.submission import LocalModule
from tests.lab.exercises.answers import ANSWERS
from tests.lab.exercises.forms import CORRECT, SLIGHTLY_WRONG, correct_forms, possible
from tests.soak.mutation import faults


def compared(name: str, source: str) -> Check:
    """Return the first check, without making the runs."""
    return next(grade_in_steps(find_exercise(name), source, explain=False))["checks"][0]


def behavior(function: str, source: str, arguments: list[tuple[Any, ...]]) -> object:
    """Return a function's results without the grader's help; of sort keys, their order."""
    namespace: dict[str, Any] = {}
    exec(source, namespace)
    try:
        results = [namespace[function](*each) for each in arguments]
    except Exception as error:
        return type(error)
    if function == "sort_key":
        return sorted(range(len(results)), key=results.__getitem__)
    return results


def check_mutants(name: str, source: str) -> tuple[int, int]:
    """Check that a mutant fails if and only if it differs. Return how many do, and do not."""
    function = find_exercise(name).function
    arguments = list(possible(function))
    right, differing = behavior(function, source, arguments), []
    for fault in faults.find("solution.py", source):
        mutant = ast.unparse(faults.plant(source, fault))
        # Under the grader's limit of steps, a mutant that never ends has failed.
        check = compared(name, mutant)
        differs = "endless" in check["message"] or behavior(function, mutant, arguments) != right
        assert not (differs and check["passed"]), f"{name}: {fault} passes"
        assert differs or check["passed"], f"{name}: {fault} is refused: {check['message']}"
        differing.append(differs)
    return differing.count(True), differing.count(False)


@pytest.mark.slow
@pytest.mark.parametrize("name", CORRECT)
def test_each_mutant_that_differs_fails(name: str) -> None:
    differing, _ = check_mutants(name, ANSWERS[name].solution)
    assert differing or name.startswith("replica-choice")  # the tool cannot change a tuple


@pytest.mark.slow
@pytest.mark.parametrize("name", CORRECT)
def test_correct_functions_pass_and_slightly_wrong_ones_fail(name: str) -> None:
    for source in correct_forms(name):
        assert not compared(name, source)["message"]
    solution = ANSWERS[name].solution
    for old, new in SLIGHTLY_WRONG[name]:
        assert old in solution
        assert " returned " in compared(name, solution.replace(old, new))["message"], new


def test_a_dataclass_is_a_sort_key() -> None:
    source = """
from dataclasses import dataclass, field
@dataclass(order=True)
class sort_key:
    host: str = field(compare=False)
    priority: int
    offset: int
    run_id: str
    def __post_init__(self):
        self.offset *= -1
"""
    assert compared("replica-choice", source)["passed"]


@pytest.mark.parametrize("name", ["replica-choice-zones", "hash-slots-entities"])
def test_the_table_of_a_variant_is_that_of_its_solution(name: str) -> None:
    exercise = find_exercise(name)
    table = specification.table_of(exercise.function, LocalModule(ANSWERS[name].solution, "s.py"))
    if os.environ.get("REWRITE"):
        Path(exercise.results).write_text(table)
    assert Path(exercise.results).read_text() == table


@pytest.mark.parametrize("text", ["", "[]", '{"arguments": "other", "results": []}'])
def test_an_unusable_table_is_the_fault_of_the_exercise(tmp_path: Path, text: str) -> None:
    (tmp_path / "table.json").write_text(text)
    exercise = replace(find_exercise("vote-rule"), results=str(tmp_path / "table.json"))
    with pytest.raises(ExerciseError, match="lab specify"):
        grade(exercise, ANSWERS["vote-rule"].solution)
