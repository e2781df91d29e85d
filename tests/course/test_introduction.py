"""The introduction of the first page: the facts that it states, and how the page shows it."""

import json
import re
from functools import cache
from itertools import takewhile
from pathlib import Path
from typing import Any

import pytest

from pyredis.course.introduction import SCENARIO, add_introduction
from pyredis.lab.story.format import Story, loads
from pyredis.lab.story.queries import states_at
from pyredis.lab.story.recorder import record
from pyredis.tools.lab import main
from pyredis.tools.lab.files import read_scenario
from tests.lab.pages import Open, card


@cache
def story() -> Story:
    found = record(read_scenario(SCENARIO)[1], 1).story
    add_introduction(found)
    return found


def at(words: str) -> dict[str, dict[str, Any]]:
    """Return the states of the nodes in the scene whose sentence has these words."""
    (scene,) = (each for each in story()["introduction"] if words in each["text"])
    return states_at(story(), scene["time"])


@pytest.mark.slow
def test_each_sentence_is_true_at_its_moment() -> None:
    crash = at("n1 crashes")
    assert crash["n1"]["writes"] == crash["n2"]["writes"] == crash["n3"]["writes"] != {}
    assert at("one second in all")["s1"]["deadline"]["name"] == "down-after of n1"
    assert [at("Time is up")[each]["suspects"] for each in ("s1", "s2", "s3")] == [[], [], ["n1"]]
    assert at("counts two")["s2"]["reports"] == {"about": "n1", "count": 2, "needed": 2}
    assert at("becomes a candidate")["s2"]["ballot"]["epoch"] == 1
    assert [at("one vote")[each]["vote"] for each in ("s1", "s2", "s3")] == ["s2"] * 3
    assert at("has told")["n3"]["role"] == "primary"
    assert {at("announces")[each]["primary"] for each in ("s1", "s2", "s3")} == {"n3"}
    assert at("writes again")["w1"]["server"] == "n3"
    (outage,) = story()["outages"]
    assert round(outage["until"] - outage["from"], -5) == 2_400_000
    assert story()["losses"] == []
    assert at("is back")["n1"]["primary"] == "n3"


@pytest.mark.slow
@pytest.mark.parametrize(("options", "has_it"), [("", True), ("--set quorum=3", False)])
def test_only_the_unchanged_run_has_it(tmp_path: Path, options: str, has_it: bool) -> None:
    path = tmp_path / "story.json"
    main(["run", SCENARIO, "--no-causes", "--story", str(path), *options.split()])
    assert ("introduction" in loads(path.read_bytes())) == has_it


@pytest.mark.slow
@pytest.mark.parametrize(("old", "new"), [("MarkedOdown", "Other"), ('"n3"', '"n4"')])
def test_a_run_without_a_moment_or_a_fact_lacks_it(old: str, new: str) -> None:
    other = json.loads(json.dumps(story()).replace(old, new))
    del other["introduction"]
    add_introduction(other)
    assert "introduction" not in other


@pytest.mark.needs("chromium")
@pytest.mark.parametrize("size", [(1366, 768), (390, 844)])
def test_the_page_adds_one_idea_at_a_time(show: Open, size: tuple[int, int]) -> None:
    page = show(story(), inspector=False)
    page.set_viewport_size({"width": size[0], "height": size[1]})
    assert page.locator(".clock").inner_text() == "0.000 s"
    assert page.locator(".card").count() == 2
    for scene in story()["introduction"]:
        assert page.locator(".scene").inner_text() == scene["text"]
        # A text without a definition is a name, a time, or a node's own name for its vote.
        for text in page.locator(".stage text:not(.term)").all_text_contents():
            assert re.fullmatch(r"[nsw]\d|(since )?[\d.]+ m?s", text), text
        assert not page.locator(".card.rival").count()
        box = page.locator("nav").bounding_box()
        assert box["y"] + box["height"] <= size[1]
        page.keyboard.press("ArrowRight")
    page.locator(".stage .term", has_text="Sentinel").first.hover()
    assert "holds no data" in page.locator("[role=tooltip]").inner_text()
    page.get_by_role("button", name="Why?").click()
    assert page.locator(".inspector .lead").is_visible()


@pytest.mark.needs("chromium")
def test_the_page_plays_by_itself(show: Open) -> None:
    page = show(story(), inspector=False)
    page.emulate_media(reduced_motion="no-preference")
    page.clock.install()
    page.reload()
    page.wait_for_selector(".card")
    page.clock.run_for(20_000)
    assert page.locator(".card").count() > 2


@pytest.mark.needs("chromium")
def test_a_run_without_a_failover_opens_at_its_obstacle(show: Open) -> None:
    scenario = read_scenario("lesson/7/machine")[1]
    page = show(record(scenario, 1).story, inspector=False)
    assert "the votes of a majority" in page.locator(".unmet").inner_text()


@pytest.mark.needs("chromium")
def test_reports_and_votes_count_only_at_the_next_tick(show: Open) -> None:
    page = show(story(), inspector=False)
    texts = [scene["text"] for scene in story()["introduction"]]
    for _ in takewhile(lambda text: "has one vote" not in text, texts):
        page.keyboard.press("ArrowRight")
    assert "next tick" in card(page, "s1").text_content()
    assert "candidate" in card(page, "s2").text_content()
    page.keyboard.press("ArrowRight")
    assert "next tick" not in card(page, "s1").text_content()
    assert "leader" in card(page, "s2").text_content()
