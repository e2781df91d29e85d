"""A student's first experiments in the sandbox, by clicking only."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.story.format import loads
from pyredis.lab.story.recorder import record
from pyredis.lab.web.api import Experiment, Sandbox
from tests.lab.pages import Open, card, click, now, scenario
from tests.lab.samples import PAIR
from tests.support.browser import PHONE, choose, serve_sandbox, wait_for_run, watched_page

pytestmark = pytest.mark.needs("chromium")

STORED = Path(__file__).parents[1] / "stored" / "lab-2.0"
WRITER = f"{PAIR}load w1 to a rate 5 until 3s\n"
GROUP = f"{PAIR}sentinels s\nmonitor m a quorum 1 down-after 1s\nload w1 to m rate 5\n"


@contextmanager
def opened(browser: Any, text: str, script: str = "", **options: Any) -> Iterator[Any]:
    with (
        serve_sandbox(Sandbox(Experiment(text))) as server,
        watched_page(browser, f"http://127.0.0.1:{server.port}/", **options) as page,
    ):
        page.add_init_script(script or "0")
        page.goto(server.url)
        wait_for_run(page)
        yield page


def test_heal_comes_after_the_failover_that_the_student_has_seen(browser: Any) -> None:
    with opened(browser, GROUP) as page:
        choose(page, "a", "Pause")
        wait_for_run(page, "pause a")
        choose(page, "a", "Resume")
        wait_for_run(page, "resume a")
        story = page.inner_text(".inspector .events")
        assert story.index("confirmed the promotion") < story.index("resume a")
        click(page, "Undo")
        click(page, "Undo")
        page.locator(".advice", has_text="Click a node").wait_for()

        choose(page, "a", "Cut off")
        click(page, "Heal")  # at once, while the partition is still being simulated
        wait_for_run(page, "heal")
        story = page.inner_text(".inspector .events")
        assert story.index("confirmed the promotion") < story.index("heal")
        assert story.index("no longer saw a as down") < story.index("decided to demote a")
        assert "No write is lost. A loss needs" in page.inner_text(".advice")
        assert page.locator(".rewrite").count() == 0


def test_a_step_at_a_chosen_time_says_that_it_changes_the_past(browser: Any) -> None:
    with opened(browser, GROUP) as page:
        choose(page, "a", "Cut off")
        wait_for_run(page, "partition a")
        page.keyboard.press("ArrowRight")
        (chosen,) = now(page)
        click(page, "Heal")
        wait_for_run(page, "heal")
        assert now(page)[0] == pytest.approx(chosen, abs=0.1)
        assert "that you had seen" in page.inner_text(".rewrite")
        click(page, "Take it after them instead")
        page.locator(".event", has_text="decided to demote a").wait_for()
        assert scenario(page).count("heal") == 1
        assert page.locator(".rewrite").count() == 0


def test_two_clicks_lose_writes_and_why_agrees_with_the_story(browser: Any) -> None:
    with opened(browser, GROUP) as page:
        click(page, "Try it: cut off a with w1")
        assert "b lacks" in page.locator(".advice", has_text="outcome is open").inner_text()
        click(page, "Settle it: heal")
        loss = page.locator(".loss", has_text="Discarded: a was the last")
        loss.locator(".because").wait_for()
        told = loss.inner_text()
        for words in ("Acknowledged by a", "Doomed: b became a primary", "first waits 8"):
            assert words in told
        assert "Its command arrived at" in told
        loss.locator(".turn", has_text="a replaced its data").click()
        assert page.get_by_role("tab", name="Why?").get_attribute("aria-selected") == "true"
        assert page.inner_text(".loss") == told
        assert "partition" in page.locator(".panel > .because").inner_text()
        assert "_" not in page.inner_text(".inspector .panel")


def test_an_answer_from_before_a_step_says_so(show: Open) -> None:
    page = show(record(parse_scenario(f"{GROUP}at 3s kill a\n"), 1).story)
    page.locator(".event", has_text="kill a").click()
    page.get_by_role("tab", name="Why not?").click()
    assert "before 'kill a')" in page.inner_text(".unmet")


def test_why_explains_an_sdown_after_a_restart(show: Open) -> None:
    text = f"{GROUP}at 2s kill a\nat 2.5s start a\n"
    page = show(record(parse_scenario(text), 1).story)
    page.locator(".event", has_text="marked a as down").click()
    assert "a had restarted at 2.500" in page.inner_text(".inspector .panel")


def test_an_outage_without_an_end_names_the_leader_that_is_out_of_reach(show: Open) -> None:
    text = "raft 3\nload w1 to primary rate 2 from 1s\nat 5s partition {n1,w1}\nend 8s\n"
    page = show(record(parse_scenario(text), 1).story)
    assert "w1 was still cut off from n3." in page.inner_text(".outage:has-text('over')")


@pytest.mark.parametrize("defaults", ["", "set defaults pyredis\n"])
def test_writes_are_in_the_files_only_if_there_is_a_journal(show: Open, defaults: str) -> None:
    text = f"nodes a\n{defaults}load w1 to a rate 5 from 1s\nat 3s kill a\nend 4s\n"
    told = show(record(parse_scenario(text), 1).story).inner_text(".inspector")
    assert ("in its files" in told) == ("a journal" in told) == bool(defaults)


def test_why_shows_that_the_search_is_running(browser: Any) -> None:
    def hold(route: Any) -> None:
        if json.loads(route.request.post_data)["type"] == "causes":
            held.append(route)
        else:
            route.continue_()

    held: list[Any] = []
    with opened(browser, WRITER) as page:
        page.route("**/api", hold)
        choose(page, "a", "Crash and restart")
        page.locator(".event", has_text="b replaced its data").click()
        page.wait_for_selector(".searching")
        page.unroute("**/api")  # This lets the waiting request pass.
        page.locator(".panel > .because", has_text="kill a").wait_for()
        assert page.locator(".searching").count() == 0


def test_keys_that_step_never_change_the_experiment_and_new_keeps_it(browser: Any) -> None:
    with opened(browser, f"{WRITER}at 4s kill b\n") as page:
        for label, line in [
            ("pyredis", "defaults pyredis"),
            ("AOF", "appendonly"),
            ("+10 s", "19s"),
        ]:
            click(page, label)
            wait_for_run(page, line)
            text = scenario(page)
            page.keyboard.press("Home")
            page.keyboard.press("ArrowRight")
            assert now(page)[0] > 0
            for key in ("ArrowLeft", "ArrowDown", "ArrowUp", "Space", "Space"):
                page.keyboard.press(key)
            page.get_by_role("button", name=label, exact=True).press("ArrowLeft")
            wait_for_run(page)
            assert scenario(page) == text
        click(page, "New…")
        page.get_by_role("radio", name="Replication").check()
        click(page, "Build")
        wait_for_run(page, "nodes n1")
        assert scenario(page).endswith("set defaults pyredis\nset appendonly yes\n")


def test_a_phone_shows_the_next_step_and_all_of_the_inspector(browser: Any) -> None:
    with opened(browser, WRITER, **PHONE) as page:
        button = page.locator(".advice button")
        assert 0 <= button.bounding_box()["y"] < 200
        button.tap()
        page.wait_for_selector(".loss")
        click(page, "Inspector")
        box = page.locator(".inspector").bounding_box()
        assert 0 <= round(box["y"]) < PHONE["viewport"]["height"] - box["height"]


def test_what_release_2_0_has_stored_still_opens(browser: Any, show: Open) -> None:
    saved = (STORED / "scenario.txt").read_text()
    storage = (STORED / "storage.json").read_text()
    script = f"if (!localStorage.length) Object.assign(localStorage, {storage})"
    first = "nodes a b\nconfig b: replicaof {a}\nset repl-diskless-sync-delay 0\n"
    with opened(browser, f"{first}load w1 to a rate 2 until 3s\nend 8s\n", script) as page:
        assert f"{scenario(page)}seed 1\n" == saved
        harm = page.inner_text(".chip.harm")
        click(page, "Undo")
        page.wait_for_selector(".chip.harm", state="detached")
        page.get_by_role("textbox", name="Scenario").fill(saved)
        click(page, "Run")
        assert page.inner_text(".chip.harm") == harm

    page = show(loads((STORED / "story.json").read_text()))
    assert page.inner_text(".chip.harm") == harm
    assert "Acknowledged by a" in page.inner_text(".loss")
    page.keyboard.press("End")
    assert "lost" in card(page, "b").text_content()
