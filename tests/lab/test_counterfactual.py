"""The causes that experiments find: needed steps, repairs, and harmless steps."""

from collections import Counter
from typing import Any

import pytest

from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.simulator import Runner
from pyredis.lab.story.counterfactual import Inquiry, finish
from pyredis.lab.story.explanation import explain
from pyredis.lab.story.format import Story, StoryError, dumps, loads
from pyredis.lab.story.recorder import record
from pyredis.lab.story.summary import summary_text
from tests.soak import causes

ALONE = "nodes a\nload w to a from 0s mix none timeout 100ms\nend 1500ms\n"
GROUP = """nodes a b c
config {b,c}: replicaof {a}
set repl-diskless-sync-delay 0
sentinels s t u
monitor m a quorum 2 down-after 300ms failover-timeout 1s
load w to m from 0s mix none timeout 200ms
"""


def story_of(text: str, work_max: int = 10_000) -> Story:
    recording = record(parse_scenario(text.replace("; ", "\n")), 1)
    finish(Inquiry(recording, Runner(), work_max).of_all())
    return loads(dumps(recording.story))


def promotion(story: Story) -> str:
    (event,) = (each for each in story["events"] if each.get("rule") == "ReplicaPromoted")
    return event["because"]["text"]


@pytest.mark.parametrize(
    ("steps", "because"),
    [
        ("at 500ms kill a; at 500ms a: CONFIG GET x", "because of 'kill a'"),
        ("at 500ms kill a; at 1200ms partition w", "because of 'kill a'"),
        ("at 100ms kill a; at 110ms start a; at 800ms kill a", "because of 'kill a' at 0.800 s"),
        ("every 10ms from 500ms until 900ms cut a", "because of the repeated 'cut a'"),
    ],
)
def test_the_cause_of_an_outage(steps: str, because: str) -> None:
    story = story_of(ALONE + steps)
    assert story["outages"][-1]["because"]["text"] == because
    assert any(line.startswith("Outage: ") and because in line for line in summary_text(story))


@pytest.mark.parametrize(
    "steps",
    ["at 500ms kill a; at 600ms partition w", "config a: min-replicas-to-write 1; at 0s a: PING"],
)
def test_an_outage_that_needs_no_single_step_gets_no_cause(steps: str) -> None:
    (outage,) = story_of(ALONE + steps)["outages"]
    assert "because" not in outage


@pytest.mark.parametrize(("other_seeds", "has_cause"), [(1, False), (2, True)])
def test_a_cause_needs_two_other_seeds_that_have_the_effect(
    monkeypatch: pytest.MonkeyPatch, other_seeds: int, has_cause: bool
) -> None:
    occurs = Inquiry._occurs

    def occurs_rarely(inquiry: Inquiry, effect: Any, absent: Any, salt: int) -> Any:
        return salt <= other_seeds and (yield from occurs(inquiry, effect, absent, salt))

    monkeypatch.setattr(Inquiry, "_occurs", occurs_rarely)
    (outage,) = story_of(f"{ALONE}at 500ms kill a")["outages"]
    assert ("because" in outage) == has_cause


def test_beyond_the_limit_of_work_no_cause_is_claimed() -> None:
    (outage,) = story_of(f"{ALONE}at 500ms kill a", work_max=1)["outages"]
    assert "because" not in outage


def test_a_cause_must_be_an_event_of_the_story() -> None:
    story = story_of(f"{ALONE}at 500ms kill a")
    story["outages"][0]["because"]["steps"] = [len(story["events"])]
    with pytest.raises(StoryError, match="a cause is an unknown event"):
        loads(dumps(story))


@pytest.mark.slow
def test_a_step_that_only_tips_a_race_is_no_cause() -> None:
    """On a lossy network, a step that holds writes back changes which packets are lost."""
    steps = "network loss 3%; at 400ms a: CLIENT PAUSE 500; end 4s"
    outages = story_of(f"nodes a; load w to a from 0s mix none; {steps}")["outages"]
    late = [each for each in outages if each["from"] > 1_000_000]
    assert late
    assert not any("because" in each for each in late)


@pytest.mark.slow
def test_each_group_has_its_own_loss_and_cause() -> None:
    story = story_of(
        "nodes a b; load x to a from 0s mix none; load y to b from 0s mix none; end 1s; "
        "at 300ms kill a; at 600ms power-off b"
    )
    causes = {each["client"]: each["because"]["text"] for each in story["losses"]}
    assert causes == {"x": "because of 'kill a'", "y": "because of 'power-off b'"}


@pytest.mark.slow
def test_a_promotion_needs_the_fault_and_the_repair_but_not_what_delayed_it() -> None:
    story = story_of(f"{GROUP}at 500ms kill {{t,u}}; at 600ms kill a; at 1200ms start u; end 3s")
    assert promotion(story) == "because of 'kill a' and 'start u' together"
    (time_us,) = (each["time"] for each in story["events"] if each.get("rule") == "ReplicaPromoted")
    short, whole = ([*explain(story, time_us, is_complete=each)] for each in (False, True))
    assert short[-1].endswith("which --all lists")
    assert len(whole) > len(short)


@pytest.mark.slow
def test_an_outage_needs_both_replicas_to_be_gone() -> None:
    steps = "at 2500ms kill {b,c}; at 2500ms a: PING; at 3100ms start b; end 3400ms"
    outage = story_of(f"{GROUP}config *: min-replicas-to-write 1; {steps}")["outages"][-1]
    assert outage["because"]["text"] == "because of 'kill b' and 'kill c' together"


@pytest.mark.slow
def test_a_command_can_be_a_cause() -> None:
    step = "b: CONFIG SET replica-priority 10"
    lines = f"config {{b,c}}: replica-priority 0; at 500ms kill a; at 1200ms {step}; end 5s"
    story = story_of(GROUP + lines)
    assert promotion(story) == f"because of 'kill a' and '{step}' together"


@pytest.mark.slow
def test_random_scenarios_name_only_true_causes() -> None:
    counts = Counter[str]()
    assert [problem for seed in (2, 12, 20) for problem in causes.check(seed, counts)] == []
    assert counts["causes"]
