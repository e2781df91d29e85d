"""The picture of a Raft group in headless Chromium."""

from functools import cache
from typing import Any

import pytest

from pyredis.course.experiments import run_experiment
from pyredis.course.library import find
from pyredis.lab.story.format import Story
from tests.lab.pages import UNREADABLE, Open, card, click

pytestmark = pytest.mark.needs("chromium")


@cache
def story(lesson: str, name: str) -> Story:
    return run_experiment(find("lesson", lesson), name)["story"]


def seek(page: Any, seconds: float) -> None:
    """Show a moment, as a link to it does."""
    page.goto(f"{page.url.partition('#')[0]}#t={seconds}")
    page.reload()
    page.locator(".clock", has_text=f"{seconds:.4f}").first.wait_for()


def test_each_message_shows_what_it_carries(show: Open) -> None:
    page = show(story("commit-rule", "overwritten"), inspector=False)
    for seconds, expected in [
        (3.01, ["pre-vote?"] * 2),  # The partition keeps back the other two.
        (3.05, ["vote?"] * 2),
        (3.07, ["✓ vote"] * 2),
        (3.65, ["✓", "✕"]),
        (3.67, ["entry 2"]),
    ]:
        seek(page, seconds)
        assert sorted(page.locator("g.packet").all_text_contents()) == expected, seconds
        assert page.evaluate(UNREADABLE, True) == []


def test_five_members_and_the_controls_fit_a_laptop(show: Open) -> None:
    run = story("commit-rule", "overwritten")
    page = show(run, inspector=False)
    page.set_viewport_size({"width": 1366, "height": 768})
    page.wait_for_function("document.documentElement.scrollHeight <= innerHeight", timeout=5000)
    page.keyboard.press("Home")
    for _ in filter(lambda event: event["major"], run["events"]):
        page.keyboard.press("ArrowRight")
        assert page.evaluate(UNREADABLE) == []


def test_a_client_behind_a_wall_has_words_and_no_arrow(show: Open) -> None:
    page = show(story("raft", "raft"), inspector=False)
    seek(page, 6.5)
    assert "cut off from n1" in card(page, "w2").text_content()
    assert "cut off" not in card(page, "w1").text_content()
    assert page.locator(".links .link").count() == 1  # from w1 to n1


def test_slow_motion_plays_at_a_twentieth_of_the_real_speed(show: Open) -> None:
    page = show(story("elections", "write"), inspector=False)
    page.clock.install(time=0)
    seek(page, 2)
    page.clock.pause_at(3600)
    click(page, "Slow")
    click(page, "Play or pause")
    page.clock.run_for(1000)
    assert float(page.inner_text(".clock").split()[0]) == pytest.approx(2.05, abs=0.002)


def test_next_to_sentinel_each_run_has_its_history_and_its_own_terms(show: Open) -> None:
    runs = story("raft", "sentinel"), story("raft", "raft")
    page = show(*runs, inspector=False)
    verdicts = page.locator(".verdicts strong").all_inner_texts()
    assert [each.split(".")[0] for each in verdicts] == ["linearizable: no", "linearizable: yes"]
    panes = page.locator(".pane").all()
    for run, pane, word in zip(runs, panes, ("Sentinel", "member"), strict=True):
        elected_us = max(each["time"] for each in run["events"] if each.get("rule") == "Elected")
        seek(page, round(elected_us / 1e6 + 0.001, 3))
        pane.locator(".caption .term", has_text="leader").hover()
        assert word in page.inner_text(".definitions")
