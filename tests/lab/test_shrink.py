"""The shrinker returns a minimal scenario that fails in the same way."""

from types import SimpleNamespace
from typing import Any

import pytest

from pyredis.lab.checks.outcome import Outcome, Violation
from pyredis.lab.run.shrink import Shrinker, signature
from pyredis.lab.run.simulation import Simulation
from pyredis.lab.scenario.actions.network import Partition
from pyredis.lab.scenario.actions.process import Kill, Pause, PowerOff
from pyredis.lab.scenario.comparison import Unmet
from pyredis.lab.scenario.expect import evaluate
from pyredis.lab.scenario.model import Scenario
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.scenario.render import render
from pyredis.lab.simulator import Runner

TEXT = """\
nodes a b c d
config {b,c,d}: replicaof {a}
config *: repl-diskless-sync-delay 0
load w to a rate 20 until 8s
load v to a rate 10 until 8s wait 1 100ms
faults random every 200ms..1s until 8s: cut, pause, partition, slow-disk
at 7500ms a: SET x 1
at 8432ms power-off b
expect at 9s up b
eventually within 10s equal a c d
"""


def simulate(scenario: Scenario) -> Outcome:
    return Simulation(scenario, 5).run()


@pytest.mark.slow
def test_a_failing_run_shrinks_to_its_cause() -> None:
    shrinker = Shrinker(parse_scenario(TEXT), 5, simulate, runs_max=150)
    assert len(shrinker.scenario.steps) > 15
    found = shrinker.shrink()
    assert found.nodes == ("b",)
    assert found.loads == ()
    assert found.config == ()
    assert [step.action for step in found.steps] == [PowerOff("b")]
    assert len(found.expectations) == 1
    again = Simulation(parse_scenario(render(found)), 5).run()
    assert again.violations[0].text == shrinker.violation.text
    assert shrinker.runs <= 150


def test_a_successful_run_cannot_be_shrunk() -> None:
    with pytest.raises(ValueError, match="nothing to shrink"):
        Shrinker(parse_scenario("nodes a\nend 1s"), 1, simulate)


@pytest.mark.parametrize("condition", ['primary g in "b|c"', "events +odown == 1"])
def test_the_servers_that_a_condition_needs_are_kept(condition: str) -> None:
    text = f"nodes a b c\nsentinels s\nmonitor g a quorum 1\nexpect {condition}"

    def failing(scenario: Scenario) -> Outcome:
        outcome = Outcome(1, scenario)
        if scenario.expectations and (scenario.config or "events" in condition):
            outcome.violations.append(Violation("expectation", "no", 0, 4))
        return outcome

    assert parse_scenario(render(Shrinker(parse_scenario(text), 1, failing).shrink())).expectations


def test_a_shrunk_scenario_can_be_parsed() -> None:
    text = (
        "nodes a ab c\nconfig c: replicaof {a.host} {a.port}\nconfig c: masteruser {ab}\n"
        "load w to ab\nload v to c\nload x to a\n"
        "at 1s partition {a,w} from {ab,c,v,x}\nat 2s ab/x: REPLICAOF {c.host} {c.port}\nend 6s"
    )

    def partitioned(scenario: Scenario) -> Outcome:
        outcome = Outcome(5, scenario)
        if any(isinstance(step.action, Partition) for step in scenario.steps) and scenario.config:
            outcome.violations.append(Violation("planted", "", 1))
        return outcome

    found = Shrinker(parse_scenario(text), 5, partitioned).shrink()
    assert render(found).splitlines() == [
        "nodes a c",
        "config c: replicaof {a.host} {a.port}",
        "at 1s partition {a} from {c}",
        "end 1s",
    ]
    assert parse_scenario(render(found)).config == found.config


def planted(scenario: Scenario) -> Outcome:
    """Stand in for a simulation that fails if the scenario pauses a, kills b and has a client."""
    actions = [step.action for step in scenario.steps]
    outcome = Outcome(5, scenario)
    if Pause("a") in actions and Kill("b") in actions and scenario.loads:
        outcome.violations.append(Violation("planted", "both", 9_000_000))
    return outcome


def test_several_faults_may_be_needed() -> None:
    lines = ["nodes a b c", "load w to a", "load v to b"]
    lines += [f"at {n}s cut a b\nat {n}s kill c\nat {n}s start c" for n in range(1, 9)]
    lines += ["at 3s pause a", "at 4s kill b", "at 5s start b", "at 6s resume a", "end 20s"]
    found = Shrinker(parse_scenario("\n".join(lines)), 5, planted).shrink()
    actions = {step.action for step in found.steps}
    assert actions == {Pause("a"), Kill("b")}
    assert len(found.loads) == 1
    assert found.loads[0].mix == ()
    assert found.end_us == 9_000_000


def test_signature_has_kind_and_reason_but_no_numbers() -> None:
    scenario = parse_scenario("nodes a b\nexpect equal a b\nexpect a: GET k == 1")

    def with_digests(**digests: str) -> tuple[str, ...]:
        run: Any = SimpleNamespace(digest=digests.get)
        unmet = evaluate(scenario.expectations[0].condition, run)
        return signature(Violation("expectation", "", 0, 2, unmet), scenario)

    def with_value(found: str) -> tuple[str, ...]:
        unmet = Unmet.by_value(found)
        text = f"expect a: GET k == 1: {unmet.reason}"
        return signature(Violation("expectation", text, 0, 3, unmet), scenario)

    differ = with_digests(a="one", b="other")
    assert differ == with_digests(a="other", b="one")
    assert differ != with_digests(a="one", b="")
    assert differ != with_value("2")
    assert with_value("2") == with_value("9")
    assert with_value("0") != with_value("2")
    one, two = Violation("wait", "w0 5", 1), Violation("wait", "w1 6", 2)
    assert signature(one, scenario) == signature(two, scenario)


def test_a_candidate_whose_sentinel_cannot_start_is_skipped() -> None:
    text = "nodes a\nsentinels s\nmonitor m a quorum 1 down-after 1s\nexpect primary m != a\nend 1s"
    shrinker = Shrinker(parse_scenario(text), 1, lambda each: Runner().run(each, 1))
    assert [each.text for each in shrinker.shrink().config] == ["sentinel monitor m {a} 1"]


def test_a_failure_that_needs_a_fault_keeps_what_the_fault_destroys() -> None:
    text = "nodes a\nat 1s a: SET k v\nat 1s a: SET j v\nat 2s kill a\nat 3s start a\n"
    scenario = parse_scenario(f"{text}expect a: GET k == v\nend 4s")
    found = Shrinker(scenario, 5, simulate, keeps_cause=True).shrink()
    assert [str(step.action) for step in found.steps] == ["a: SET k v", "kill a", "start a"]
