"""The scenarios in ``tests/scenarios`` and ``tests/soak``, and the built-in ones, succeed."""

from pathlib import Path

import pytest

from pyredis.lab.compare import measure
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


def test_scenarios_for_mixed_groups_ask_for_no_extension() -> None:
    """Redis does not start with that directive, which only a long job would notice."""
    mixed = [path for path in FILES + LONG_FILES if "# mixture:" in path.read_text()]
    assert mixed
    assert not [path.name for path in mixed if "set ha-extensions" in path.read_text()]


def harm_of(path: Path, extensions: str) -> tuple[int, int]:
    """Return the lost writes and the longest outage, in microseconds, of a run that must pass."""
    scenario = parse_scenario(f"{path.read_text()}set ha-extensions {extensions}\n")
    (run,) = measure(Runner(), scenario, seeds=[1])
    assert not run.violation
    return run.lost, run.outage_us


@pytest.mark.slow
@pytest.mark.parametrize("path", sorted(SHIPPED.glob("*-extensions/*")), ids=lambda path: path.stem)
def test_an_extension_helps_in_its_own_scenario(path: Path) -> None:
    assert harm_of(path, path.stem) < harm_of(path, "none")


@pytest.mark.slow
@pytest.mark.parametrize("path", sorted(SHIPPED.glob("hazards/*")), ids=lambda path: path.stem)
def test_a_hazard_of_redis_costs_writes_or_a_long_outage(path: Path) -> None:
    lost, outage_us = harm_of(path, "none")
    assert lost or outage_us > 10_000_000
