"""The course in headless Chromium. Every test fails on a console error or a foreign request."""

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from pyredis.course.exercises.library import all_exercises
from pyredis.tools.lab.web import _sandbox
from tests.course.exercises.answers import ANSWERS
from tests.lab.pages import advance_to, card, click, grade, looks, scenario, wait_for_step, watch
from tests.lab.samples import MARKUP, OWN
from tests.support.browser import choose, serve_sandbox, wait_for_run, watched_page

pytestmark = pytest.mark.needs("chromium")

Open = Callable[[str], Any]

STALE_READ = """# A stale read

A client reads from a replica.

```scenario stale
nodes n1 n2
config n2: replicaof {n1}
config *: repl-diskless-sync-delay 0
load w1 to n1 rate 2 from 2s until 5s register write
load r1 to n2 rate 2 from 2250ms until 5s register read
at 3400ms partition n1 from n2
at 6s kill n2
end 8s
```

```predict
at 3300ms
  Will all reads be up to date?
  mark: history timeline messages inspector
  check: n2.role == replica
* Yes | linearizable
  They have been so far.
* No | not linearizable
```

```watch
at 8s
  One has not been.
  mark: history timeline
  check: n2.role == down
```
"""


@pytest.fixture
def own_lesson(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The path at which a test can add the lesson ``own`` to the course."""
    (tmp_path / "lessons").mkdir()
    monkeypatch.setenv("PYREDIS_COURSE", str(tmp_path))
    return tmp_path / "lessons/own.md"


@pytest.fixture
def course(browser: Any) -> Iterator[Open]:
    """A function that opens a fragment in the page of ``pyredis lab serve``."""
    sandbox = _sandbox()
    with (
        serve_sandbox(sandbox) as server,
        watched_page(browser, f"http://127.0.0.1:{server.port}/") as page,
    ):
        page.emulate_media(reduced_motion="reduce")

        def open_page(fragment: str) -> Any:
            page.goto(server.url + fragment)
            page.wait_for_selector("h1")
            return page

        yield open_page


def test_the_answers_in_a_lesson_are_judged_and_remembered(course: Open) -> None:
    page = course("#course")
    page.get_by_role("link", name="The commit rule").first.press("Enter")
    advance_to(page, "question")
    page.get_by_label("Yes", exact=True).check()
    assert watch(page) == "Right. The run shows: Yes"
    for _ in range(2):
        page.keyboard.press("ArrowLeft")
    assert page.get_by_label("Yes", exact=True).is_disabled()

    page.get_by_label("Section").select_option("An entry on a majority")
    advance_to(page, "question")
    page.get_by_role("radio", name="Entry 2").check()
    assert watch(page).startswith("Wrong. You said “Entry 2”. Three of five are a majority")
    advance_to(page, "question")
    assert watch(page).startswith("No prediction.")

    page.get_by_label("Section").select_option("Recap")
    click(page, "Raft.may_count_copies")
    assert "def may_count_copies(" in page.inner_text("dialog")
    page.reload()
    assert "Right predictions: 1 of 2." in page.inner_text(".end")
    page.get_by_role("link", name="All lessons").click()
    assert page.inner_text(".entries .begun strong") == "The commit rule begun"
    page.click(".entries .begun a")
    click(page, "Start again")
    assert page.inner_text(".count").startswith("1 of")
    page.reload()
    click(page, "Restore my earlier answers")
    assert "Right predictions: 1 of 2." in page.inner_text(".end")


@pytest.mark.parametrize("typed", ["2,5", "3 seconds", "2500 MS"])
def test_a_prediction_is_submitted_only_when_it_has_been_read(course: Open, typed: str) -> None:
    page = course("#lesson/quorum")
    advance_to(page, "question")
    position = page.inner_text(".count")
    field = page.get_by_label("Your answer")
    field.press("Enter")
    for unclear, advice in (("about 3", "write a time"), ("2,500", "write 2500 or 2.5")):
        field.press_sequentially(unclear)
        field.press("Enter")
        assert advice in page.inner_text(".unread .verdict")
        page.get_by_label("Section").select_option("Recap")
        assert wait_for_step(page) == "question"
        assert page.inner_text(".count") == position
        field.clear()
    field.press_sequentially(typed)
    page.reload()
    assert field.input_value() == typed
    assert watch(page).startswith("Right.")


def test_a_task_unfolds_its_scenario_and_judges_each_attempt(course: Open) -> None:
    page = course("#lesson/consensus-costs")
    page.get_by_label("Section").select_option("Repair it")
    wait_for_step(page)
    assert "raft 3" not in page.inner_text("body")
    advance_to(page, "task")
    assert "raft 3" in page.inner_text(".lines")
    lines = page.get_by_label("Your lines")
    for typed, expected in (
        ("kill n1", "Not run: in this task a line must begin with"),
        ("at 8s switch n2", "Not yet:"),
        ("At 2,5 S switch N3", "Solved."),
    ):
        click(page, "Hint")
        page.wait_for_selector("text=Which member has a majority nearby?")
        lines.fill(typed)
        lines.press("Enter")
        page.locator(".verdict", has_text=expected).wait_for()
    looks(page, "n3", "primary")
    page.reload()
    assert lines.input_value() == "At 2,5 S switch N3"


def test_the_whole_viewer_opens_at_the_moment_of_a_caption_but_not_of_a_question(
    course: Open,
) -> None:
    page = course("#lesson/elections")
    advance_to(page, "question")
    assert page.get_by_role("button", name="Show everything").is_disabled()
    click(page, "Back")
    click(page, "Show everything")
    assert page.inner_text(".viewer .clock") == "1.4000 s"
    page.keyboard.press("ArrowRight")  # The key now belongs to the viewer.
    assert page.inner_text(".viewer .clock") == "1.5000 s"
    click(page, "Close")
    assert page.inner_text(".count").startswith("1 of")
    click(page, "Show everything")
    click(page, "Open in the sandbox")
    wait_for_run(page, "n1: SET x 1")
    assert "expect" not in scenario(page)


def test_a_caption_appears_only_when_the_clock_has_reached_it(course: Open) -> None:
    page = course("#lesson/commit-rule")
    wait_for_step(page)
    page.emulate_media(reduced_motion="no-preference")
    page.clock.install(time=0)
    page.clock.pause_at(3600)
    page.keyboard.press("ArrowRight")
    page.clock.run_for(400)
    assert "1.800 s" < page.inner_text(".clock") < "2.400 s"
    assert not page.locator(".headline p").is_visible()
    page.keyboard.press("ArrowRight")  # An impatient student does not miss the caption.
    assert page.inner_text(".headline p").startswith("(a)")
    assert page.inner_text(".clock") == "2.400 s"
    assert page.locator(".marked").all_text_contents() == ["entry 2 · term 1SET x"] * 2
    assert page.locator(".card.receded .name").all_text_contents() == ["n3", "n4", "n5"]


def test_the_panels_of_a_question_show_nothing_after_its_moment(
    course: Open, own_lesson: Path
) -> None:
    own_lesson.write_text(STALE_READ)
    page = course("#lesson/own")
    outcomes = ("linearizable: no", "kill n2", "partition")
    advance_to(page, "question")
    assert page.locator(".extras > *").count() == 4
    assert "write 1" in page.text_content(".extras")
    assert [each for each in outcomes if each in page.text_content(".deck")] == []
    advance_to(page, "caption")
    assert [each for each in outcomes if each not in page.text_content(".deck")] == []


def test_a_pitfall_shows_both_runs_side_by_side(course: Open) -> None:
    page = course("#pitfall/split-brain")
    advance_to(page, "compare")
    assert page.locator(".when strong").all_inner_texts() == ["harm", "cure"]
    harm, cure = map(int, page.locator("tr:has-text('Lost writes') td").all_inner_texts())
    assert harm > 2 * cure
    left, right = (pane.bounding_box() for pane in page.locator(".pane").all())
    assert left["y"] == right["y"]
    assert page.evaluate("document.documentElement.scrollWidth <= innerWidth")
    click(page, "Show everything")
    assert page.locator(".variant strong").all_inner_texts() == ["harm", "cure"]
    assert "min-replicas-to-write not set" in page.locator(".variant").first.inner_text()


def test_a_function_is_typed_fails_next_to_the_reference_and_passes(course: Open) -> None:
    page = course("#exercise/replica-choice")
    assert "not written yet" in grade(page)
    assert "NotImplementedError" in page.inner_text(".editor .wrong")
    page.fill("textarea", "")
    page.keyboard.type("def sort_key(replica):\nif replica:\npass\n")
    page.keyboard.press("Backspace")
    page.keyboard.type("return replica.report.replica_offset")
    typed = page.input_value("textarea")
    assert typed.endswith(
        ":\n    if replica:\n        pass\n    return replica.report.replica_offset"
    )
    for key in ("Control+a", "Tab"):
        page.keyboard.press(key)
    assert page.input_value("textarea").startswith("    def ")
    for key in ("Shift+Tab", "Escape", "Tab", "Enter"):  # the last presses Grade
        page.keyboard.press(key)
    page.wait_for_selector(".comparing")
    assert page.input_value("textarea") == typed
    assert "failed: eventually" in page.locator(".caption p").first.inner_text()
    assert page.locator(".variant strong").last.inner_text() == "The built-in rule"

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


def test_markup_is_text_and_a_link_carries_no_code(course: Open, own_lesson: Path) -> None:
    own_lesson.write_text(OWN)
    page = course("#exercise/vote-rule?text=print(1)")
    assert page.inner_text("[role=alert]") == "This course has no such exercise."
    page.get_by_role("link", name=f"Own {MARKUP}").click()
    wait_for_step(page)
    assert f"Text {MARKUP}" in page.inner_text(".notes")
    advance_to(page, "question")
    assert page.inner_text("main").count(MARKUP) == 2
    page.get_by_role("radio", name="no", exact=True).check()
    assert f"Why not {MARKUP}" in watch(page)
    assert page.inner_text(".headline p") == f"Caption {MARKUP}"
    advance_to(page, "question")  # a later question about the same run
    page.get_by_label("Your answer").fill("2")
    assert f"You said 2. Too late {MARKUP}" in watch(page)
    click(page, "Scenario")
    assert page.inner_text("dialog").count(MARKUP) == 2
    assert page.locator("img").count() == 0


def test_every_exercise_has_a_page_that_fits_a_phone(course: Open) -> None:
    page = course("#course")
    page.set_viewport_size({"width": 390, "height": 800})
    faulty = page.evaluate("""() => {
      const entries = [...document.querySelectorAll("#all-exercises a")];
      return [entries.length, ...entries.filter((entry) => {
        history.replaceState(null, "", entry.hash);
        dispatchEvent(new Event("hashchange"));
        const isWhole = !!document.querySelector(".next");
        return !isWhole || document.documentElement.scrollWidth > innerWidth;
      }).map((entry) => entry.hash)];
    }""")
    assert faulty == [len(all_exercises())]


def test_on_a_phone_the_sandbox_opens_at_its_picture(course: Open) -> None:
    page = course("#course")
    page.set_viewport_size({"width": 390, "height": 844})
    page.get_by_role("link", name="Sandbox").click()
    wait_for_run(page)
    assert page.evaluate("scrollY") == 0
    choose(page, "n1", "Kill")
    wait_for_run(page, "kill n1")
    assert 0 < card(page, "n1").bounding_box()["y"] < 700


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
    assert "no answers" in grade(page)
    grade(page, page.input_value("textarea").replace(" ?", " 999"))
    assert page.inner_text(".points") == "0 of 2 points"
