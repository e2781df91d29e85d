"""Lost writes have whole stories and cards are true, by ``python -m tests.soak stories``."""

from copy import deepcopy
from typing import Any

import pytest

from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.simulator import Runner
from pyredis.lab.story.counterfactual import add_causes
from pyredis.lab.story.explanation import overview
from pyredis.lab.story.recorder import record
from tests.lab.samples import PAIR
from tests.soak.stories.checker import card_problems, cards_of, check, observe, story_problems
from tests.soak.stories.experiments import random_experiment

CRASH = f"{PAIR}load w1 to a rate 5 until 3s\nat 4s kill a\nat 4500ms start a\n"
POWER_CUT = (
    "nodes a\nset defaults pyredis\nload w1 to a\nat 1900ms power-off a\nat 2s start a\nend 3s"
)


@pytest.mark.needs("node")
@pytest.mark.parametrize("seed", [*range(1, 7), 102, 245])  # The last two have found wrong cards.
def test_random_experiments(seed: int) -> None:
    assert check(random_experiment(seed), seed).problems == []


def test_a_loss_names_its_doom_and_its_discard_and_the_erasure_has_the_same_cause() -> None:
    recording = record(parse_scenario(CRASH), 1)
    add_causes(recording, Runner())
    *_, doomed, discarded = overview(recording.story)
    assert doomed.endswith("at 4.000 s: a went down, and came back as a primary without them")
    assert discarded.endswith("b was the last server to drop them")
    (erasure,) = (event for event in recording.story["events"] if event.get("change") == "erased")
    assert recording.story["losses"][0]["discard"]["event"] == erasure["id"]
    assert erasure["because"]["text"] == "because of 'kill a' and 'start a' together"


@pytest.mark.parametrize("turn", ["doom", "discard"])
def test_the_checker_notices_a_wrong_event(turn: str) -> None:
    story, observer = observe(CRASH, 1)
    assert [*story_problems(story, observer)] == []
    for event in story["events"]:
        if event["major"] and event["id"] != story["losses"][0][turn]["event"]:
            changed = deepcopy(story)
            changed["losses"][0][turn]["event"] = event["id"]
            assert [*story_problems(changed, observer)], event["text"]


@pytest.mark.needs("node")
def test_a_power_cut_takes_only_the_writes_that_the_card_marks() -> None:
    story, observer = observe(POWER_CUT, 1)
    texts = [event["text"] for event in story["events"] if event["type"] == "data"]
    assert texts[-1].endswith("the power cut took the end of its journal, which was not yet synced")
    cards: list[Any] = cards_of(story)
    assert [*card_problems(cards, observer)] == []
    (cut,) = (card for card in cards if (card["name"], card["time"]) == ("a", 1_900_000))
    assert story["losses"][0]["count"] <= len(cut["cells"]["unsynced"]) <= 20  # a second's writes
    cut["cells"]["unsynced"] = []
    assert "as synced" in "".join(card_problems(cards, observer))


def test_an_outage_that_the_server_ends_itself_is_not_blamed_on_the_sentinels() -> None:
    lines = 'set defaults pyredis\nset save ""\nsentinels s\nmonitor m a quorum 1 down-after 3s\n'
    text = f"{PAIR}{lines}load w1 to m rate 5\nat 4100ms kill a\nat 4500ms start a\n"
    (outage,) = record(parse_scenario(text), 1).story["outages"]
    reasons = [(reason["node"], reason["text"][:21]) for reason in outage["phases"][0]["reasons"]]
    assert reasons == [("a", "was down"), ("a", "held its clients back")]


@pytest.mark.parametrize("defaults", ["", "set defaults pyredis\n"])
def test_only_a_demotion_that_has_waited_has_the_note_on_the_wait(defaults: str) -> None:
    lines = "sentinels s\nmonitor m a quorum 1 down-after 1s\nat 3s partition a\nat 6s heal\n"
    scenario = parse_scenario(f"{PAIR}{lines}{defaults}".replace("end ", "# ") + "end 27s")
    events = record(scenario, 1).story["events"]
    demotions = [event for event in events if "decided to demote a" in event["text"]]
    assert {"note" in event for event in demotions} == {not defaults}
