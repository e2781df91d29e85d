"""The sandbox keeps what was typed, says only what is so, and works by touch and by keyboard."""

import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from pyredis.course.web.api import with_course
from pyredis.lab.web.api import Experiment, Sandbox
from tests.lab.pages import card, click, link, scenario
from tests.lab.samples import PAIR
from tests.support.browser import (
    BLOCK_STORAGE,
    PHONE,
    choose,
    fail_once,
    serve_sandbox,
    wait_for_run,
    watched_page,
)

pytestmark = pytest.mark.needs("chromium")

TYPO = f"{PAIR}at 1s kil a\n"
GROUP = """nodes n1 n2
config n2: replicaof {n1}
set repl-diskless-sync-delay 0
sentinels s1
monitor mymaster n1 quorum 1 down-after 1s
load w1 to mymaster rate 5
"""


@contextmanager
def opened(browser: Any, text: str = PAIR, script: str = "", **options: Any) -> Iterator[Any]:
    """Provide the page of a sandbox that has run a scenario. ``script`` runs before each load."""
    with (
        serve_sandbox(with_course(Sandbox(Experiment(text)))) as server,
        watched_page(browser, "http://127.0.0.1:", **options) as page,
    ):
        page.context.add_init_script(script or ";")
        page.goto(server.url)
        wait_for_run(page)
        yield page


def write(page: Any, text: str) -> None:
    page.get_by_role("textbox", name="Scenario").fill(text)


def reloaded(page: Any) -> str:
    """Reload the page, and return its scenario."""
    page.reload()
    wait_for_run(page)
    return scenario(page)


def test_a_text_with_a_typo_survives_every_way_of_leaving_it(browser: Any) -> None:
    with opened(browser) as page:
        write(page, TYPO)
        assert reloaded(page) == TYPO
        assert page.inner_text(".notice.alert").endswith("did you mean 'kill'?")
        assert page.locator(".card").count() == 2

        for back in (page.go_back, page.get_by_role("link", name="Sandbox").click):
            page.get_by_role("link", name="Course").click()
            page.wait_for_selector(".entries")
            back()
            wait_for_run(page, "kil a")

        page.goto(page.url.partition("#")[0] + link("nodes z"))
        click(page, "Cancel")
        assert reloaded(page) == TYPO
        click(page, "Cancel")

        click(page, "Undo")
        assert reloaded(page) == PAIR
        click(page, "Redo")
        assert scenario(page) == TYPO

        page.get_by_label("Examples").select_option(label="power-cuts")
        wait_for_run(page, "power-off")
        assert "power-off" in reloaded(page)
        click(page, "Undo")
        assert scenario(page) == TYPO


def test_a_change_after_undo_and_a_second_tab_lose_no_version(browser: Any) -> None:
    with opened(browser) as page:
        other = page.context.new_page()
        other.goto(page.url)
        wait_for_run(other)
        write(page, f"{PAIR}# first")
        write(other, f"{PAIR}# second")
        click(other, "Undo")
        write(other, f"{PAIR}# third")
        assert reloaded(page) == f"{PAIR}# first"
        versions = {reloaded(other)}
        for label in ("Undo", "Redo"):
            while other.get_by_role("button", name=label).is_enabled():
                click(other, label)
                versions.add(scenario(other))
        assert versions == {PAIR + each for each in ("", "# first", "# second", "# third")}


def test_a_draft_survives_a_restart_and_gives_way_to_another_file(browser: Any) -> None:
    sandbox = Sandbox()
    with serve_sandbox(sandbox) as server, watched_page(browser, "http://127.0.0.1:") as page:
        for offered, expected in ((PAIR, PAIR), (PAIR, TYPO), ("nodes z\n", "nodes z\n")):
            # That is all that a restart changes.
            server.token += "x"
            sandbox.first = Experiment(offered)
            with page.context.new_page() as tab:
                tab.goto(server.url)
                wait_for_run(tab)
                assert scenario(tab) == expected
                if offered != PAIR:
                    click(tab, "Undo")
                    assert scenario(tab) == TYPO
                write(tab, TYPO)


def test_without_storage_the_pages_work_and_say_that_nothing_is_kept(browser: Any) -> None:
    with opened(browser, script=BLOCK_STORAGE) as page:
        choose(page, "b", "Kill")
        wait_for_run(page, "kill b")
        assert page.get_by_text("does not keep your text").is_visible()
        click(page, "Undo")
        assert scenario(page) == PAIR
        wait_for_run(page)
        page.get_by_role("link", name="Course").click()
        page.locator("a[href='#exercise/vote-rule']").click()
        page.fill("textarea", "mine")
        assert page.get_by_text("does not keep your text").is_visible()
        click(page, "Reset")
        click(page, "Undo")
        assert page.input_value("textarea") == "mine"


def test_save_and_share_give_what_was_not_run_and_the_file_repeats_it(
    browser: Any, tmp_path: Path
) -> None:
    with opened(browser, f"{GROUP}end 3s\n") as page:
        page.get_by_role("tab", name="Safeguards").click()
        page.get_by_role("checkbox", name="corrections").uncheck()
        page.get_by_label("Seed").fill("abc")
        page.get_by_label("Seed").press("Enter")
        assert page.inner_text(".notice.alert").startswith("The seed must be")
        assert page.get_by_label("Seed").input_value() == "abc"
        page.get_by_label("Seed").fill("42")
        page.get_by_role("tab", name="Scenario").first.click()
        text = f"{GROUP}at 2s kill n1\nend 5s\n"
        write(page, text)
        with page.expect_download() as download:
            click(page, "Save")
        download.value.save_as(tmp_path / "saved.txt")
        click(page, "Share…")
        assert "kill+n1" in page.get_by_label("Link", exact=True).input_value()
        click(page, "Close")

        click(page, "New…")
        click(page, "Build")
        wait_for_run(page, "s3")
        write(page, (tmp_path / "saved.txt").read_text())
        click(page, "Run")
        page.locator(".heading", has_text="seed 42without corrections").wait_for()
        assert scenario(page) == text

    def run(arguments: str) -> list[str]:
        # In a process, because Playwright occupies this thread's event loop.
        command = [Path(sys.executable).with_name("pyredis"), "lab", "run", *arguments.split()]
        done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=True)
        return done.stdout.replace("saved.txt", "plain.txt").splitlines()

    (tmp_path / "plain.txt").write_text(text)
    assert run("saved.txt") == run("plain.txt --seed 42 --without corrections")


def test_two_primaries_leave_the_outcome_open_and_a_heal_shows_the_loss(browser: Any) -> None:
    with opened(browser, f"{GROUP}at 3s partition {{n1,w1}}\nend 9s\n") as page:
        assert "outcome open" in page.inner_text(".heading")
        assert "The outcome is open: n1 and n2" in page.inner_text(".inspector")
        page.keyboard.press("End")
        page.get_by_role("button", name="Heal", exact=True).dblclick()
        page.locator(".chip", has_text="writes lost").wait_for()
        wait_for_run(page)
        assert scenario(page).count("heal") == 1
        assert "open" not in page.inner_text(".heading")


def test_the_numbers_of_a_run_agree_with_its_summary(browser: Any) -> None:
    text = """nodes n1 n2 n3
config {n2,n3}: replicaof {n1}
set repl-diskless-sync-delay 0
load w1 to n1 rate 90 until 4s
at 2s n3: REPLICAOF NO ONE
at 3s n2: REPLICAOF n3
at 4s n1: REPLICAOF n3
load w2 to n3 rate 90 from 3s
end 5050ms
"""
    with opened(browser, text) as page:
        page.keyboard.press("End")
        _, lost, _, total, *_ = page.inner_text(".inspector .note:has-text('Lost: ')").split()
        assert page.locator(".figure", has_text="of w1 lost").count() == 2
        assert page.locator(".band.lost text").all_text_contents() == [f"{lost} writes lost"]
        counts = page.locator("[data-part=acked]").all_text_contents()
        assert sum(int(each.split()[0]) for each in counts) == int(total)


def test_a_primary_with_a_ledger_is_not_said_to_have_no_keys(browser: Any) -> None:
    text = "cluster 3 x 1\nload w1 to slot 0 rate 5\nat 4s move 0 to b1\nend 5s\n"
    with opened(browser, text) as page:
        assert page.locator(".event", has_text="b1 claimed slot 0 with").count() == 1
        page.locator(".event", has_text="move 0 to b1").first.click()
        assert "no keys" not in card(page, "a1").text_content()
        assert "no keys" in card(page, "c1").text_content()


def test_a_tap_anywhere_on_a_node_only_opens_its_menu(browser: Any) -> None:
    text = f"{GROUP}at 2s kill s1\nend 4s\n"
    with opened(browser, text, **PHONE) as page:
        box = page.evaluate("document.querySelector('[data-node=n2]').getBoundingClientRect()")
        for across, down in ((0.2, 0.2), (0.55, 0.2), (0.6, 0.5), (0.9, 0.4), (0.6, 0.9)):
            for _ in range(2):
                page.touchscreen.tap(
                    box["x"] + across * box["width"], box["y"] + down * box["height"]
                )
                page.wait_for_selector("[role=menuitem]:focus")
            page.touchscreen.tap(1, 1)  # beside the menu
        page.locator('.card[data-node="n2"] .name').tap()
        page.get_by_role("menuitem", name="Cut one link…").tap()
        page.get_by_role("button", name="Cancel").tap()
        assert not page.locator(".question").is_visible()
        assert scenario(page) == text

        for event in page.locator(".inspector .event").all():
            event.tap()
            page.get_by_role("tab", name="Story").tap()
            assert page.locator(".caption p").evaluate("(p) => p.scrollHeight <= p.clientHeight")


def test_a_server_cannot_follow_a_client(browser: Any) -> None:
    with opened(browser, f"{PAIR}load w1 to a rate 2\n") as page:
        choose(page, "b", "Follow…")
        card(page, "w1").click()
        assert page.inner_text(".question").startswith("w1 is not a server")
        card(page, "a").click()
        wait_for_run(page, "REPLICAOF a")
        assert "REPLICAOF w1" not in scenario(page)


def test_an_arrow_key_only_opens_the_examples(browser: Any) -> None:
    with opened(browser) as page:
        page.get_by_label("Examples").press("ArrowDown")
        page.wait_for_selector("select:open")
        assert scenario(page) == PAIR
        page.keyboard.press("ArrowDown")
        page.keyboard.press("Enter")
        wait_for_run(page, "title")
        assert page.locator(":focus").first.get_attribute("aria-label") == "Examples"


def test_the_controls_are_in_view_in_a_low_window(browser: Any) -> None:
    with opened(browser, Sandbox().first.scenario, viewport={"width": 1366, "height": 650}) as page:
        box = page.get_by_label("Play or pause").bounding_box()
        assert box["y"] + box["height"] <= 650


def test_a_request_that_fails_once_loses_nothing(browser: Any) -> None:
    with opened(browser) as page:
        write(page, f"{PAIR}at 1s kill b\n")
        page.goto("about:blank")
        fail_once(page, "**/api")
        page.go_back()
        click(page, "Try again")
        wait_for_run(page, "kill b")


def test_undo_goes_back_the_way_that_led_here_and_redo_reaches_the_rest(browser: Any) -> None:
    def steps() -> list[str]:
        return re.findall(r"(?m)^at \S+ (.*)", scenario(page))

    with opened(browser) as page:
        for node, label in (("a", "Kill"), ("a", "Start")):
            choose(page, node, label)
            wait_for_run(page, f"{label.lower()} {node}")
        click(page, "Undo")
        reloaded(page)
        choose(page, "b", "Pause")
        wait_for_run(page, "pause b")
        for expected in (["kill a"], []):
            click(page, "Undo")
            assert steps() == expected
        assert page.get_by_role("button", name="Undo").is_disabled()
        for expected in (["kill a"], ["kill a", "pause b"], ["kill a", "start a"]):
            click(page, "Redo")
            assert steps() == expected


def test_a_restarted_server_does_not_hide_the_draft(browser: Any) -> None:
    with serve_sandbox(Sandbox(Experiment(PAIR))) as server, browser.new_page() as page:
        page.goto(server.url)
        wait_for_run(page)
        choose(page, "b", "Kill")
        wait_for_run(page, "kill b")
        write(page, TYPO)
        server.token += "x"
        page.reload()
        assert page.inner_text(".problem pre") == TYPO
        assert "paste" not in page.inner_text(".problem")
        page.goto(server.url)
        wait_for_run(page, "kil a")


def test_each_mistake_stays_in_the_text_with_its_line_and_in_no_file(browser: Any) -> None:
    with opened(browser, f"{GROUP}end 2s\n", **PHONE) as page:
        for lines, message in (
            ("without majorty\nend 2s", "Line 7: 'majorty' is not a safeguard"),
            ("seed 5\nat 1s kil n1", "Line 8: "),
            ("at 50s kill n1\nend 2s", "Line 7: this step is after the end of the run (2s)."),
        ):
            write(page, GROUP + lines)
            click(page, "Run")
            page.locator(".notice.alert", has_text=message).wait_for()
            assert scenario(page) == GROUP + lines
            assert page.inner_text(".editor .wrong") in lines
        write(page, f"{GROUP}end 2s")
        click(page, "Run")
        page.wait_for_selector(".notice.alert", state="detached")

        downloads: list[object] = []
        page.on("download", lambda each: downloads.append(each))
        page.get_by_label("Seed").fill("abc")
        click(page, "Save")
        page.locator(".notice.alert", has_text="The seed must be").wait_for()
        assert not downloads


def test_on_a_phone_an_error_comes_into_view_and_the_buttons_are_large(browser: Any) -> None:
    with opened(browser, **PHONE) as page:
        write(page, TYPO)
        page.evaluate("scrollTo(0, 0)")
        page.get_by_role("button", name="+10 s").tap()
        box = page.locator(".notice.alert").bounding_box()
        assert 0 <= box["y"] <= PHONE["viewport"]["height"] - box["height"] + 1
        targets = page.locator(":is(nav > *, .control, .tabs button):not(.spacer):visible").all()
        assert min(each.bounding_box()["height"] for each in targets) >= 40


@pytest.mark.parametrize(("width", "height"), [(1280, 600), (1366, 650)])
def test_the_clients_lane_is_in_view_in_a_low_window(browser: Any, width: int, height: int) -> None:
    text = f"{Sandbox().first.scenario}at 5s kill n1\n"
    with opened(browser, text, viewport={"width": width, "height": height}) as page:
        lane = page.locator(".band.outage").first.bounding_box()
        assert lane["y"] + lane["height"] <= page.locator("nav").bounding_box()["y"]
