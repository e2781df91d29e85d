"""The course in headless Chromium. Every test fails on a console error or a foreign request."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from pyredis.lab.web.catalog import catalog
from pyredis.tools.lab.web import _sandbox
from tests.lab.exercises.answers import ANSWERS
from tests.lab.pages import click, grade, looks, scenario, watch
from tests.lab.samples import MARKUP, OWN
from tests.support.browser import serve_sandbox, wait_for_run, watched_page

pytestmark = pytest.mark.needs("chromium")

Open = Callable[[str], Any]


@pytest.fixture
def course(browser: Any) -> Iterator[Open]:
    """A function that opens a fragment in the page of ``pyredis lab serve``."""
    sandbox = _sandbox()
    with (
        serve_sandbox(sandbox) as server,
        watched_page(browser, f"http://127.0.0.1:{server.port}/") as page,
    ):

        def open_page(fragment: str) -> Any:
            page.goto(server.url + fragment)
            page.wait_for_selector("h1")
            return page

        yield open_page


def test_a_whole_lesson_is_taken_and_remembered(course: Open) -> None:
    page = course("#course")
    page.get_by_role("link", name="Replication lag").press("Enter")
    page.get_by_label("b) nil").check()
    assert "eventual consistency" not in page.inner_text("article")  # it follows the first run
    assert watch(page).startswith("Right. The run shows: b) nil")
    assert page.get_by_label("b) nil").is_disabled()
    page.keyboard.press("ArrowUp")
    assert page.inner_text(".caption p") == "n2 replied to GET color: (nil)"
    page.keyboard.press("End")  # it belongs to the text while that has the focus
    assert page.inner_text(".caption p") == "n2 replied to GET color: (nil)"
    page.click(".caption")
    page.keyboard.press("Home")
    assert page.inner_text(".clock") == "0.0000 s"

    page.get_by_label("Your answer").fill("3")
    assert watch(page).startswith("Wrong. You said 3. The run shows: 4")
    assert watch(page).startswith("No prediction.")

    lines = page.get_by_label("Your lines")
    for typed, expected in (
        ("kill n1", "must begin with"),
        ("at 5s n2: REPLICAOF NO ONE", "Not yet: the role of n1 is master, but should be slave"),
        ("at 5s n1: FAILOVER", "Solved."),
    ):
        click(page, "Hint")
        page.wait_for_selector("text=One command to n1 is enough")
        lines.fill(typed)
        lines.press("Enter")
        page.locator(".verdict", has_text=expected).wait_for()
    watch(page)
    click(page, "Primary.on_ack")
    assert "def on_ack(" in page.inner_text("dialog")
    page.keyboard.press("Escape")

    click(page, "Open in the sandbox")
    wait_for_run(page, "n1: FAILOVER")
    assert "expect" not in scenario(page)
    page.go_back()
    assert "Right predictions: 1 of 2." in page.inner_text(".end")
    assert lines.input_value() == "at 5s n1: FAILOVER"
    page.get_by_role("link", name="All lessons").click()
    assert page.inner_text(".entries .done strong") == "Replication lag done"
    page.click(".entries .done a")
    click(page, "Start again")
    assert page.locator(".verdict").count() == 0


def test_a_pitfall_shows_both_runs_side_by_side(course: Open) -> None:
    page = course("#pitfall/split-brain")
    click(page, "Run both")
    page.wait_for_selector(".comparing")
    assert page.locator(".variant code").all_inner_texts() == ["harm", "cure"]
    harm, cure = map(int, page.locator("tr:has-text('Lost writes') td").all_inner_texts())
    assert harm > 2 * cure
    left, right = (pane.bounding_box() for pane in page.locator(".pane").all())
    assert left["y"] == right["y"]
    assert page.evaluate("document.documentElement.scrollWidth <= innerWidth")


def test_a_function_is_typed_fails_beside_the_reference_and_passes(course: Open) -> None:
    page = course("#exercise/replica-choice")
    assert "not written yet" in grade(page)
    assert "NotImplementedError" in page.inner_text(".editor .wrong")
    page.fill("textarea", "")
    page.keyboard.type("def sort_key(host, priority, offset, run_id):\nif host:\npass\n")
    page.keyboard.press("Backspace")
    page.keyboard.type("return (priority, offset, run_id)")
    typed = page.input_value("textarea")
    assert typed.endswith(":\n    if host:\n        pass\n    return (priority, offset, run_id)")
    for key in ("Control+a", "Tab"):
        page.keyboard.press(key)
    assert page.input_value("textarea").startswith("    def ")
    for key in ("Shift+Tab", "Escape", "Tab", "Enter"):  # the last presses Grade
        page.keyboard.press(key)
    page.wait_for_selector(".comparing")
    assert page.input_value("textarea") == typed
    assert "failed: eventually" in page.locator(".caption p").first.inner_text()
    assert page.locator(".variant code").last.inner_text() == "The built-in rule"

    page.reload()
    assert page.input_value("textarea") == typed
    page.fill("textarea", ANSWERS["replica-choice"].solution)
    click(page, "Grade")
    page.wait_for_selector(".working progress")
    assert page.inner_text(".verdict").startswith("Passed.")
    with page.expect_download() as download:
        click(page, "Save")
    assert download.value.suggested_filename == "replica-choice.py"
    assert Path(download.value.path()).read_text() == ANSWERS["replica-choice"].solution


def test_a_students_code_runs_in_another_process(course: Open) -> None:
    page = course("#exercise/hash-slots")
    assert "ended or crashed its process" in grade(page, "import os\nos._exit(0)")
    assert "No module named 'pyredis'" in grade(page, "import pyredis")
    assert MARKUP in grade(page, f"raise ValueError({MARKUP!r})")


def test_markup_is_text_and_a_link_runs_nothing(
    course: Open, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "lessons").mkdir()
    (tmp_path / "lessons/own.md").write_text(OWN)
    monkeypatch.setenv("PYREDIS_COURSE", str(tmp_path))
    page = course("#exercise/vote-rule?text=print(1)")
    assert page.inner_text("[role=alert]") == "This course has no such exercise."
    requests: list[Any] = []
    page.on("request", requests.append)
    page.get_by_role("link", name=f"Own {MARKUP}").click()
    page.get_by_label("a) yes").check()
    assert requests == []
    assert watch(page).startswith("Right.")
    assert page.inner_text("article").count(MARKUP) == 11
    assert page.locator("img").count() == 0
    page.get_by_label("Your answer").fill("1")  # a later question about the same run
    assert "Right. The run shows: 1.0 s" in watch(page)


def test_every_item_has_a_page_that_fits_a_phone(course: Open) -> None:
    page = course("#course")
    page.set_viewport_size({"width": 390, "height": 800})
    faulty = page.evaluate("""() => {
      const entries = [...document.querySelectorAll(".entries a")];
      return [entries.length, ...entries.filter((entry) => {
        history.replaceState(null, "", entry.hash);
        dispatchEvent(new Event("hashchange"));
        document.querySelector(".end .rule")?.click();
        const isWhole = !!document.querySelector(".next");
        return !isWhole || document.documentElement.scrollWidth > innerWidth;
      }).map((entry) => entry.hash)];
    }""")
    assert faulty == [sum(map(len, catalog().values()))]


def test_the_sandbox_and_the_course_link_to_each_other(course: Open) -> None:
    page = course("")
    page.get_by_role("link", name="Course").click()
    page.get_by_role("link", name="Sandbox").click()
    looks(page, "n1", "primary")


def test_a_prediction_is_drawn_for_the_students_name(course: Open) -> None:
    page = course("#exercise/predict-lag")
    default = page.inner_text("pre.lines")
    page.fill("form input", "Ada")
    click(page, "Draw my task")
    # A function, because the page's security policy forbids evaluating an expression again.
    page.wait_for_function("() => document.querySelector('textarea').value.includes('student ada')")
    drawn = page.inner_text("pre.lines")
    assert drawn != default
    page.reload()
    assert page.inner_text("pre.lines") == drawn
    assert "no answer" in grade(page)
    assert page.inner_text(".points") == "0 of 2 points"
