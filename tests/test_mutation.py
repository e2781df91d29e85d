"""The mutation operators, the probes, and the sampling of mutants."""

from __future__ import annotations

import ast
from typing import Any

from tests.soak.mutation.faults import NAMED, PATHS, PROBE, draw, find, instrument, named, plant
from tests.support import ROOT

SOURCE = """\
LIMIT = 1 < 2
def rule(a, b, out):
    assert a is not None
    if not b:
        return []
    if a < b or a == 7:
        out.append(a)
    if a > 99:
        out.log("large")
    return [each for each in out if each]
"""
FAULTS = find("rule.py", SOURCE)


def call(tree: ast.Module, a: int, b: int, **names: Any) -> list[int]:
    exec(compile(tree, "rule.py", "exec"), names)
    return list(names["rule"](a, b, [0, 5]))


def test_operators_spare_constants_assertions_and_logging() -> None:
    assert list(map(str, FAULTS)) == [
        "rule.py:4: not b -> False",
        "rule.py:6: a < b -> False",
        "rule.py:6: a == 7 -> False",
        "rule.py:6: a < b -> a >= b",
        "rule.py:6: a == 7 -> a != 7",
        "rule.py:7: out.append(a) dropped",
        "rule.py:10: each -> True",
    ]


def test_a_fault_changes_the_result_only_where_its_probe_is_triggered() -> None:
    triggered: set[int] = set()

    def probe(number: int, harmless: bool | None, value: object = None) -> object:
        if harmless is not bool(value):
            triggered.add(number)
        return value

    caught = set()
    for a, b in [(1, 0), (1, 2), (7, 2), (3, 2)]:
        triggered.clear()
        right = call(ast.parse(SOURCE), a, b)
        assert call(instrument(SOURCE, enumerate(FAULTS)), a, b, **{PROBE: probe}) == right
        changed = {n for n, each in enumerate(FAULTS) if call(plant(SOURCE, each), a, b) != right}
        assert changed <= triggered < set(range(len(FAULTS)))
        caught |= changed
    assert len(caught) == len(FAULTS)


def test_sample_is_repeatable_and_includes_the_named_faults() -> None:
    assert all((ROOT / path).exists() for path in PATHS)
    faults = named(ROOT) + FAULTS
    drawn = draw(faults, 1, 6)
    assert drawn == draw(faults, 1, 6) != draw(faults, 2, 6)
    assert len(set(drawn)) == 6
    assert [each.old for each in drawn[:3]] == [old for _, _, old, _ in NAMED]
