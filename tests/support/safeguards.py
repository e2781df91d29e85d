"""Assertions shared by the safeguard tests of Sentinel and cluster."""

from __future__ import annotations

from collections.abc import Iterable

from pyredis.lab.run.kinds import DeploymentKind
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.simulator import Runner
from pyredis.tools.lab import SHIPPED


def assert_needed(kind: DeploymentKind, name: str, check: str) -> None:
    """Assert that a safeguard's scenario passes, but fails ``check`` without the safeguard."""
    scenario = parse_scenario((SHIPPED / kind.name / f"{name}.txt").read_text())
    outcome = Runner(kind).run(scenario, 1)
    assert outcome.succeeded, outcome.violations[0]
    outcome = Runner(kind, (name,)).run(scenario, 1)
    assert not outcome.succeeded, "no check failed without the safeguard"
    assert outcome.violations[0].kind == check, str(outcome.violations[0])


def assert_complete(kind: DeploymentKind, tested: Iterable[str]) -> None:
    """Assert that every safety rule of Sentinel or cluster is tested and documented."""
    names = [each.name for each in kind.safeguards]
    assert len(names) >= 12
    assert sorted(names) == sorted(tested), names
    assert sorted(names) == sorted(path.stem for path in (SHIPPED / kind.name).glob("*.txt"))
    assert all(each.purpose.endswith(".") and each.unprotected.__doc__ for each in kind.safeguards)
