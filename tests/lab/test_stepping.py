"""A simulation that is run in parts, and given steps while it runs."""

import pytest

from pyredis.lab.scenario.model import ScenarioError
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.scenario.render import render
from pyredis.lab.simulator import Runner

PAIR = "nodes a b\nconfig b: replicaof {a}\nconfig *: repl-diskless-sync-delay 0\nend 4s\n"


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("text", "action"),
    [
        (f"{PAIR}load w to a", "partition a from b"),
        (f"{PAIR}sentinels s\nmonitor m a quorum 1 down-after 1s\nload w to m", "kill primary"),
        ("cluster 3 x 2\nset node-timeout 1s\nload w to slot 0 from 2s\nend 4s", "kill a1"),
    ],
)
def test_an_applied_action_equals_a_line_of_the_scenario(text: str, action: str) -> None:
    with Runner().simulation(parse_scenario(text), 1) as run:
        run.start()
        run.advance(2_499_999)  # the next microsecond has a client's operation and a check
        [step] = run.apply(action)
        assert step.time_us == 2_500_000
        for _ in range(50):
            before_us = run.world.now_us
            run.step()
            assert run.world.now_us > before_us
        outcome = run.finish()
    again = Runner().run(parse_scenario(render(outcome.scenario)), 1)
    assert len(again.scenario.steps) == 1
    assert (outcome.violations, outcome.trace_hash) == ([], again.trace_hash)


def test_a_run_can_continue_after_a_violation() -> None:
    with Runner().simulation(parse_scenario(f"{PAIR}expect at 1s down a"), 1) as run:
        run.start()
        run.advance(3_000_000)
        assert run.world.now_us == 1_000_000
        run.advance(9_000_000)
        assert run.world.now_us == 4_000_000
        assert len(run.finish().violations) == 1


def test_an_invalid_action_changes_nothing() -> None:
    with Runner().simulation(parse_scenario(PAIR), 1) as run:
        run.start()
        for action in ("kill z", "kill a\nkill b", ""):
            with pytest.raises(ScenarioError):
                run.apply(action)
        run.advance(4_000_000)
        with pytest.raises(ScenarioError, match="before the end"):
            run.apply("kill a")
        assert not run.finish().scenario.steps


def test_an_action_on_a_set_is_applied_to_each_member() -> None:
    with Runner().simulation(parse_scenario(PAIR), 1) as run:
        run.start()
        run.apply("kill {a,b}")
        run.advance(1)
        assert not run.is_up("a")
        assert not run.is_up("b")
