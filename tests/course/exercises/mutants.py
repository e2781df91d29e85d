"""Plants faults in a solution, and checks that the grader fails exactly those that matter."""

import ast
from typing import Any

from pyredis.course.exercises.grading import grade_in_steps
from pyredis.course.exercises.library import find_exercise
from pyredis.course.exercises.marks import Check
from pyredis.course.exercises.rules import RULES
from tests.course.exercises import faults
from tests.course.exercises.forms import possible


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


def check_mutants(name: str, source: str) -> int:
    """Check that a mutant fails if and only if it differs. Return how many differ."""
    function = find_exercise(name).function
    arguments = list(map(RULES[function].arguments, possible(function)))
    right, differing = behavior(function, source, arguments), []
    for fault in faults.find("solution.py", source):
        mutant = ast.unparse(faults.plant(source, fault))
        # Under the grader's limit of steps, a mutant that never ends has failed.
        check = compared(name, mutant)
        differs = "endless" in check["message"] or behavior(function, mutant, arguments) != right
        assert not (differs and check["passed"]), f"{name}: {fault} passes"
        assert differs or check["passed"], f"{name}: {fault} is refused: {check['message']}"
        differing.append(differs)
    return differing.count(True)
