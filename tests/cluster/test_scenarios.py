"""Runs the cluster scenarios in ``scenarios/`` in the simulator."""

from __future__ import annotations

from pathlib import Path

import pytest

from pyredis.lab.cluster.kind import CLUSTERS
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.simulator import Runner

pytestmark = pytest.mark.timeout(600)

FILES = sorted((Path(__file__).parent / "scenarios").glob("*.txt"))


@pytest.mark.sample(4)
@pytest.mark.parametrize("path", FILES, ids=lambda path: path.stem)
def test_scenario(path: Path) -> None:
    outcome = Runner(CLUSTERS).run(parse_scenario(path.read_text(), path.name), seed=1)
    assert outcome.succeeded, "\n".join(outcome.lines(path.name))
