"""The mutation tool: its operators, its draws, and its verdicts on a tiny product."""

from __future__ import annotations

import ast
import sys
from collections import Counter
from pathlib import Path

import pytest

from tests.soak.mutation.__main__ import main
from tests.soak.mutation.faults import PRODUCT, draw, find, modules, plant, population
from tests.support import ROOT

SOURCE = """\
LIMIT: Literal[50] = 50
SIZE = 8
remember = lru_cache(SIZE)(lru_cache(4)(len))
if TYPE_CHECKING:
    UNUSED = 1
def rule(a, b, out, step=0.5):
    assert a is not None
    if sys.platform == "plan9":
        out.append(1)
    if not b:
        return []
    if a < b or a == 7:
        out.append(a)
    if a > 99:
        out.log("large")
    return [each for each in out if each]
"""
FAULTS = find("pyredis/rule.py", SOURCE)

RULES = """\
LIMIT = 50
def is_small(number):
    return number < LIMIT
def in_child():
    return 3
def only_quoted():
    return 4
def only_slow():
    return 5
"""
TESTS = """\
import pathlib, subprocess, sys, pytest
from pyredis import rules
def test_small():
    assert rules.is_small(1) and not rules.is_small(60)
def test_child():
    code = "from pyredis import rules; assert rules.in_child() == 3"
    subprocess.run([sys.executable, "-c", code], check=True)
def test_text():
    rules.only_quoted()
    assert "return 4" in pathlib.Path(rules.__file__).read_text()
def test_broken():
    assert rules.only_quoted() == 0
@pytest.mark.gate
def test_slow():
    assert rules.only_slow() == 5
"""


def test_operators_spare_only_what_is_no_behavior() -> None:
    assert [str(each).removeprefix("pyredis/rule.py:") for each in FAULTS] == [
        "1: LIMIT: 50 -> 100",
        "6: rule: 0.5 -> 1.0",
        "10: rule: not b -> False",
        "12: rule: a < b -> False",
        "12: rule: a == 7 -> False",
        "12: rule: a < b -> a >= b",
        "12: rule: a < b -> a <= b",
        "12: rule: a == 7 -> a != 7",
        "12: rule: 7 -> 8",
        "13: rule: out.append(a) dropped",
        "16: rule: each -> True",
    ]


def test_each_fault_changes_one_line_in_its_own_way() -> None:
    right = ast.unparse(ast.parse(SOURCE)).splitlines()
    planted = {ast.unparse(plant(SOURCE, each)) for each in FAULTS}
    assert len(planted) == len(FAULTS)
    for text in planted:
        assert sum(a != b for a, b in zip(right, text.splitlines(), strict=True)) == 1


def test_a_draw_is_repeatable_and_spread_over_the_packages() -> None:
    sizes = {"pyredis/lab/web": 200, "sentinel/rules": 100, "pyredis/node": 1}
    faults = [
        FAULTS[0]._replace(path=f"{folder}/m{number}.py")
        for folder, size in sizes.items()
        for number in range(size)
    ]
    drawn = draw(faults, 1, 10)
    assert drawn == draw(faults, 1, 10) != draw(faults, 2, 10)
    shares = Counter(each.package for each in set(drawn))
    assert shares == {"pyredis/lab": 6, "sentinel": 3, "pyredis/node": 1}


@pytest.mark.unix("symbolic links")
def test_linked_packages_count_once() -> None:
    paths = modules(ROOT)
    assert {path.partition("/")[0] for path in paths} == set(PRODUCT)
    assert len({(ROOT / path).resolve() for path in paths}) == len(paths)
    faults = population(ROOT, ["sentinel/rules/tilt.py"])
    assert population(ROOT, ["pyredis/sentinel/rules/tilt.py"]) == faults != []


@pytest.mark.slow
@pytest.mark.skipif(sys.platform == "win32", reason="the tool needs resource limits")
def test_verdicts(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")  # one of them needs the real product
    files = {"pyredis/__init__.py": "", "pyredis/rules.py": RULES, "tests/test_it.py": TESTS}
    files["conftest.py"] = (ROOT / "tests/tiers.py").read_text()
    files["pytest.ini"] = ""
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)

    def verdicts(*arguments: str) -> list[str]:
        main(list(arguments), tmp_path)
        text = capsys.readouterr().out.replace("pyredis/rules.py:", "").replace("\n    ", "")
        return [" ".join(line.split()) for line in text.splitlines()[1:-1]]

    test = "tests/test_it.py::test"
    lines = verdicts("--jobs", "2")
    assert lines == [
        f"caught 1: LIMIT: 50 -> 100 {test}_small",
        "SURVIVED 3: is_small: number < LIMIT -> number <= LIMIT 3 of 4 tests pass;"
        f" unreliable: {test}_broken",
        f"caught 3: is_small: number < LIMIT -> number >= LIMIT {test}_small",
        f"caught 5: in_child: 3 -> 4 {test}_child",
        f"SURVIVED 7: only_quoted: 4 -> 5 1 of 2 tests pass; unreliable: {test}_broken",
        f"SURVIVED 9: only_slow: 5 -> 6 3 of 4 tests pass; unreliable: {test}_broken",
        "pyredis 3 of 6",
    ]
    main(["--unreached"], tmp_path)
    assert capsys.readouterr().out == "quick: pyredis/rules.py: only_slow\n"

    lines = verdicts("--only", "pyredis/rules.py:9", "--tiers", "quick", "gate")
    assert lines[1:3] == [
        "gate: 1 of 1 possible faults",
        f"caught 9: only_slow: 5 -> 6 {test}_slow",
    ]

    # The baseline learns of a new test, and stays valid when the code moves.
    (tmp_path / "pyredis/rules.py").write_text("\n" + RULES)
    (tmp_path / "tests/test_new.py").write_text(
        "from pyredis import rules\ndef test_edge():\n    assert not rules.is_small(50)\n"
    )
    lines = verdicts("--only", "pyredis/rules.py:4")
    assert lines[0].endswith("<= LIMIT tests/test_new.py::test_edge")
