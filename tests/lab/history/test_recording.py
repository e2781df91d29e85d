"""The histories that the lab's clients record, and the conditions on them."""

import pytest

from pyredis.lab.scenario.model import ScenarioError
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.scenario.render import render
from pyredis.lab.simulator import Runner
from pyredis.lab.story.format import dumps, loads
from pyredis.lab.story.recorder import record
from pyredis.tools.lab import SHIPPED, main

ONE = "nodes n1\nend 3s\n"
FAULTY = """nodes n1
network delay 1ms..40ms
load w1 to n1 until 6s timeout 200ms register write,read,cas
load w2 to n1 until 6s timeout 200ms register cas,read
load w3 to n1 until 6s timeout 200ms counter add,read
load w4 to n1 until 6s timeout 200ms lock 300ms
load w5 to n1 until 6s timeout 200ms lock 300ms
faults random every 500ms..1s from 2s until 6s for 300ms..600ms: cut, pause
end 7s
expect unanswered > 0
expect linearizable
"""
MIGRATING = """cluster 2 x 1
load w1 to slot 7 from 2500ms until 5s register write,read,cas
load w2 to slot 7 from 2500ms until 5s counter add,read
at 3s reshard 7 to b1
end 6s
expect owner 7 == b1
expect unanswered == 0
expect linearizable
"""


@pytest.mark.slow
@pytest.mark.parametrize("text", [(SHIPPED / "histories/one-server.txt").read_text(), FAULTY])
def test_a_single_server_is_linearizable(text: str) -> None:
    for seed in range(1, 6):
        assert Runner().run(parse_scenario(text), seed).violations == []


@pytest.mark.slow
@pytest.mark.parametrize("name", ["replica-read", "lost-write", "deposed-primary"])
def test_the_three_violations_appear(name: str) -> None:
    assert main(["run", f"histories/{name}", "--quiet"]) == 0


@pytest.mark.slow
def test_a_redirected_operation_is_recorded_once() -> None:
    assert record(parse_scenario(MIGRATING), 1).outcome.violations == []


def test_errors_have_no_effect_and_the_story_keeps_the_history() -> None:
    text = (
        ONE
        + "load w1 to n1 rate 2 from 750ms register write,read\nat 2s n1: CONFIG SET maxmemory 1\n"
    )
    outcome, story = record(parse_scenario(text + "expect linearizable"), 1)
    assert outcome.violations == []
    labels = [bar["label"] for bar in loads(dumps(story))["history"]["bars"]]
    assert labels == ["write 1", "read -> 1", "write 3: refused", "read -> 1"]


@pytest.mark.parametrize(
    ("lines", "reason"),
    [
        ("expect linearizable", "no recorded operation has had a reply"),
        ("load w1 to n1 register write\nexpect monotonic-reads", "no recorded read"),
        ("load w1 to n1 register write\nexpect linearizable", "no recorded read"),
        (
            "load w1 to n1 register write\nload w2 to n1 register read\nexpect read-your-writes",
            "no client has read after a write of its own",
        ),
        ("load w1 to n1 lock 1s\nexpect double-locks == 0", "only one client"),
        ("load w1 to n1 register read\nexpect not linearizable", "it holds for all"),
        ("load w1 to n1 mix none\nexpect unanswered == 0", "no client has the option"),
        ("load w1 to n1 counter read\nat 2s n1: INCR counter\nexpect linearizable", "read -> 1"),
    ],
)
def test_conditions_fail_with_a_reason(lines: str, reason: str) -> None:
    (violation,) = Runner().run(parse_scenario(ONE + lines), 1).violations
    assert reason in violation.text


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("load w1 to n1 counter write", "some of read,add"),
        ("load w1 to n1 register read lock 1s", "either 'lock' or 'register'"),
        ("load w1 to n1 resend", "'register' or 'counter' with 'resend'"),
        ("load w1 to n1 register read as w2", "a client"),
        ("expect not up n1", "one of linearizable"),
    ],
)
def test_mistakes_in_a_scenario_are_named(line: str, message: str) -> None:
    with pytest.raises(ScenarioError, match=message):
        parse_scenario(ONE + line)


def test_the_options_and_conditions_survive_rendering() -> None:
    text = "load w1 to n1 counter add resend\nload r1 to n1 counter read as w1\n"
    scenario = parse_scenario(ONE + text + "expect not linearizable\nexpect monotonic-reads")
    again = parse_scenario(render(scenario))
    assert again.loads == scenario.loads
    assert [e.condition for e in again.expectations] == [e.condition for e in scenario.expectations]
