"""The comparison with the specification refuses every wrong function, and no correct one."""

import inspect
import os
from dataclasses import replace
from pathlib import Path
from textwrap import dedent

import pytest

from pyredis.course.exercises import specification
from pyredis.course.exercises.grading import grade
from pyredis.course.exercises.library import find_exercise
from pyredis.course.exercises.model import ExerciseError
from pyredis.course.exercises.rules import RULES
from pyredis.course.exercises.submission import LocalModule
from tests.course.exercises.answers import ANSWERS
from tests.course.exercises.forms import CORRECT, SLIGHTLY_WRONG, correct_forms
from tests.course.exercises.mutants import check_mutants, compared
from tests.support import ROOT


@pytest.mark.slow
@pytest.mark.parametrize("name", CORRECT)
def test_each_mutant_that_differs_fails(name: str) -> None:
    differing = check_mutants(name, ANSWERS[name].solution)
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


@pytest.mark.parametrize(
    "name", ["partial-resync", "vote-rule", "replica-choice", "ask-or-moved", "slot-claims"]
)
def test_the_body_of_the_servers_function_completes_the_template(name: str) -> None:
    exercise = find_exercise(name)
    rule = RULES[exercise.function]
    source = inspect.getsource(rule.function)
    assert source in (ROOT / rule.file).read_text("utf-8")
    _, _, body = dedent(source).rpartition('"""\n')
    completed = exercise.template().replace("    raise NotImplementedError\n", body)
    assert compared(name, completed)["message"] == ""


def test_a_dataclass_is_a_sort_key() -> None:
    source = """
from dataclasses import dataclass, field
@dataclass(order=True)
class Key:
    host: str = field(compare=False)
    priority: int
    offset: int
    run_id: str
def sort_key(each):
    return Key(each.host, each.report.priority, -each.report.replica_offset, each.run_id)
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
    with pytest.raises(ExerciseError, match="--specify"):
        grade(exercise, ANSWERS["vote-rule"].solution)
