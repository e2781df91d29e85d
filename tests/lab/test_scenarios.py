"""The scenarios in ``tests/scenarios`` and ``tests/soak``, and the built-in ones, succeed."""

from __future__ import annotations

from pathlib import Path

import pytest

from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.simulator import Runner
from pyredis.tools.lab import SHIPPED
from tests.support import ROOT

FILES = [*sorted((ROOT / "tests" / "scenarios").glob("*.txt")), *sorted(SHIPPED.glob("*.txt"))]
LONG_FILES = sorted((ROOT / "tests" / "soak" / "scenarios").glob("*.txt"))


@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", [1, 2])
@pytest.mark.parametrize("path", FILES, ids=lambda path: path.stem)
def test_scenario(path: Path, seed: int) -> None:
    scenario = parse_scenario(path.read_text(), path.name)
    outcome = Runner().run(scenario, seed)
    assert outcome.succeeded, outcome.violations[0]


@pytest.mark.slow
@pytest.mark.parametrize("path", LONG_FILES, ids=lambda path: path.stem)
def test_long_scenario(path: Path) -> None:
    assert not Runner().run(parse_scenario(path.read_text(), path.name), 1).violations
