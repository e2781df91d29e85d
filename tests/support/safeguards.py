"""Assertions shared by the safeguard tests of Sentinel and cluster."""

from collections.abc import Iterable

from pyredis.lab.run.kinds import DeploymentKind
from pyredis.lab.run.safeguards import Safeguard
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
    untested = sorted(set(names).symmetric_difference(tested))
    assert not untested, f"{untested}: each safeguard needs its failing check in test_safeguards.py"
    scenarios = sorted(path.stem for path in (SHIPPED / kind.name).glob("*.txt"))
    assert sorted(names) == scenarios, (
        f"each safeguard needs one scenario NAME.txt in {SHIPPED / kind.name}; "
        f"these do not match: {sorted(set(names).symmetric_difference(scenarios))}"
    )
    for safeguard in kind.safeguards:
        assert_documented(safeguard)


def assert_documented(safeguard: Safeguard) -> None:
    """Assert that a safeguard says what its rule is for, and what its replacement does wrong."""
    assert safeguard.purpose.endswith("."), (
        f"safeguard {safeguard.name}: its purpose must be a sentence that ends with a period"
    )
    assert safeguard.unprotected.__doc__, (
        f"safeguard {safeguard.name}: the replacement {safeguard.unprotected.__name__} "
        "needs a docstring that says what it does wrong"
    )
