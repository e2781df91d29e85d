"""The operators that plant faults in the solutions of exercises."""

import ast

from tests.course.exercises.faults import find, plant

SOURCE = """\
LIMIT: Literal[50] = 50
def rule(a, b, out, step=0.5):
    assert a is not None
    if not b:
        return []
    if a < b or a == 7:
        out.append(a)
    return [each for each in out if each]
"""
FAULTS = find("pyredis/rule.py", SOURCE)


def test_operators_spare_only_what_is_no_behavior() -> None:
    assert [str(each).removeprefix("pyredis/rule.py:") for each in FAULTS] == [
        "1: LIMIT: 50 -> 100",
        "2: rule: 0.5 -> 1.0",
        "4: rule: not b -> False",
        "6: rule: a < b -> False",
        "6: rule: a == 7 -> False",
        "6: rule: a < b -> a >= b",
        "6: rule: a < b -> a <= b",
        "6: rule: a == 7 -> a != 7",
        "6: rule: 7 -> 8",
        "7: rule: out.append(a) dropped",
        "8: rule: each -> True",
    ]


def test_each_fault_changes_one_line_in_its_own_way() -> None:
    right = ast.unparse(ast.parse(SOURCE)).splitlines()
    planted = {ast.unparse(plant(SOURCE, each)) for each in FAULTS}
    assert len(planted) == len(FAULTS)
    for text in planted:
        assert sum(a != b for a, b in zip(right, text.splitlines(), strict=True)) == 1
