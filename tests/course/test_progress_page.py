"""The course keeps a student's work, and says "done", "Right" and "Passed" only if that is so."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from pyredis.tools.lab.web import _sandbox
from tests.course.exercises.answers import ANSWERS
from tests.lab.pages import advance_to, click, grade, wait_for_step, watch
from tests.support.browser import serve_sandbox, watched_page

pytestmark = pytest.mark.needs("chromium")

SOLUTION = ANSWERS["hash-slots"].solution
LESSON = """# Twins

One of them fails.

```scenario pair
nodes n1 n2
at 1s kill n2
end 2s
```

```predict
at 500ms
  Will n2 run?
  mark: n2
  check: n2.role == primary
* Yes | up n2
  It runs so far.
* No | down n2
```

```watch
at 1500ms
  It is down.
  mark: n2
  check: n2.role == down
```

## Repair it

```task repaired from pair
Bring n2 back.
allow: at
goal: expect up n2
solution: at 1500ms start n2
```

## Recap

* That is all.
"""


@pytest.fixture
def page(browser: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Any]:
    """The contents of a course that also has the lesson ``own``."""
    (tmp_path / "lessons").mkdir()
    (tmp_path / "lessons/own.md").write_text(LESSON)
    monkeypatch.setenv("PYREDIS_COURSE", str(tmp_path))
    with (
        serve_sandbox(_sandbox()) as server,
        watched_page(browser, f"http://127.0.0.1:{server.port}/", reduced_motion="reduce") as page,
    ):
        page.goto(f"{server.url}#course")
        page.wait_for_selector(".entries")
        yield page


def visit(page: Any, item: str) -> Any:
    """Load an item of the course afresh."""
    page.goto(f"{page.url.partition('#')[0]}#{item}")
    page.reload()
    page.wait_for_selector("h1")
    return page


def second_tab(page: Any) -> Any:
    other = page.context.new_page()
    other.goto(page.url)
    other.wait_for_selector("h1")
    return other


def status(page: Any, title: str) -> str:
    """Return what the contents say about an item, in another tab."""
    with second_tab(page) as other:
        entry = visit(other, "course").locator(".entries li", has_text=title).first
        return str(entry.get_attribute("class"))


def test_a_second_tab_takes_neither_a_solution_nor_its_mark(page: Any) -> None:
    other = second_tab(visit(page, "exercise/hash-slots"))
    assert grade(page, SOLUTION).startswith("Passed.")
    other.press("textarea", "Control+End")
    other.keyboard.type(" ")
    page.reload()
    assert page.input_value("textarea").rstrip(" ") == SOLUTION
    assert status(page, "hash-slots") == "done"


def test_reset_can_be_undone_after_a_reload(page: Any) -> None:
    template = visit(page, "exercise/hash-slots").input_value("textarea")
    page.fill("textarea", SOLUTION)
    click(page, "Reset")
    page.reload()
    assert page.input_value("textarea") == template
    click(page, "Undo")
    assert page.input_value("textarea") == SOLUTION


def test_drawing_a_task_keeps_the_answers(page: Any) -> None:
    answers = visit(page, "exercise/predict-lag").input_value("textarea").replace(" ?", " 7")
    usual = page.inner_text("pre.lines")
    page.fill("textarea", answers)
    for name in ("ada", "bob"):
        page.fill("form input", name)
        page.press("form input", "Enter")
        page.locator(".editor pre", has_text=f"student {name}").wait_for()
        assert page.input_value("textarea") == f"student {name}\n\n{answers}"
    page.reload()
    while "student" in page.input_value("textarea"):
        click(page, "Undo")
    assert (page.input_value("textarea"), page.inner_text("pre.lines")) == (answers, usual)


def test_a_grade_holds_only_for_the_text_that_was_graded(page: Any) -> None:
    visit(page, "exercise/hash-slots").fill("textarea", SOLUTION)
    held: list[Any] = []
    page.route("**/api", lambda route: held.append(route), times=1)
    with page.expect_request("**/api"):
        click(page, "Grade")
    page.fill("textarea", "broken")
    held[0].continue_()
    assert page.inner_text(".verdict").startswith("Not graded.")
    click(page, "Undo")
    assert page.inner_text(".verdict").startswith("Passed.")
    page.fill("textarea", "#" * 100_001)
    assert page.inner_text(".verdict").startswith("Not graded.")
    assert "Only 100,000 characters" in page.inner_text(".columns p.alert")


def test_an_unclear_answer_is_not_graded(page: Any) -> None:
    visit(page, "exercise/predict-lag")
    assert grade(page, "acknowledged 80\nlost about 30\n").startswith("Not graded.")
    assert page.locator(".points, li.wrong").count() == 0


def test_a_lesson_is_done_only_with_all_screens_and_its_task(page: Any) -> None:
    visit(page, "lesson/own").get_by_label("Section").select_option("Recap")
    wait_for_step(page)
    assert status(page, "Twins") == "begun"
    click(page, "Go there")
    advance_to(page, "task")
    click(page, "Skip")
    page.locator(".notes", has_text="a task is not solved").wait_for()
    assert status(page, "Twins") == "begun"
    click(page, "Go there")
    lines = page.get_by_label("Your lines")
    lines.fill("at 1500ms start n2")
    lines.press("Enter")
    assert page.inner_text(".verdict").startswith("Solved.")
    lines.fill("at 1500ms kill n1")
    assert page.inner_text(".verdict").startswith("Not tried:")
    while page.get_by_role("button", name="Next").is_enabled():
        click(page, "Next")
        wait_for_step(page)
    assert status(page, "Twins") == "done"


def test_a_prediction_is_final_once_any_tab_has_shown_the_result(page: Any) -> None:
    advance_to(visit(page, "lesson/own"), "question")
    other = second_tab(page)
    wait_for_step(other)
    page.get_by_label("Yes").check()
    advance_to(page, "caption")
    click(page, "Back")
    wait_for_step(page)
    assert page.get_by_role("radio", name="No").is_disabled()
    other.get_by_role("radio", name="No").click()
    assert watch(other).startswith("Wrong. You said “Yes”")


def test_the_keyboard_opens_the_sections_and_closes_the_whole_viewer(page: Any) -> None:
    advance_to(visit(page, "lesson/own"), "caption")
    click(page, "Show everything")
    page.keyboard.press("Escape")
    assert page.locator(".deck").is_visible()
    position = page.inner_text(".count")
    page.get_by_label("Section").press("ArrowDown")
    page.wait_for_selector("select:open")
    assert page.inner_text(".count") == position
    page.keyboard.press("End")
    page.keyboard.press("Enter")
    page.wait_for_selector(".end")
    assert page.locator(":focus").first.get_attribute("aria-label") == "Section"


def test_a_longer_lesson_keeps_the_progress_before_its_change(page: Any, tmp_path: Path) -> None:
    advance_to(visit(page, "lesson/own"), "question")
    page.get_by_role("radio", name="No").check()
    watch(page)
    page.get_by_label("Section").select_option("Recap")
    page.wait_for_selector(".end")
    addition = LESSON[LESSON.index("```scenario") : LESSON.index("## Repair")]
    longer = LESSON.replace("## Recap", f"## More\n\n{addition.replace('pair', 'more')}## Recap")
    (tmp_path / "lessons/own.md").write_text(longer)
    advance_to(visit(page, "lesson/own"), "question")
    assert page.get_by_role("radio", name="No").is_enabled()
    page.get_by_label("Section").select_option("Recap")
    assert "Right predictions: 1 of 1." in page.inner_text(".end")


def test_progress_of_the_last_release_opens(page: Any) -> None:
    stored = json.loads((Path(__file__).parent / "stored_progress.json").read_text("utf-8"))
    page.evaluate("(stored) => { Object.assign(localStorage, stored); }", stored)
    assert visit(page, "exercise/hash-slots").input_value("textarea") == "# my own text\n"
    assert status(page, "hash-slots") == "done"
    assert "student ada" in visit(page, "exercise/predict-lag").input_value("textarea")
    assert page.input_value("form input") == "Ada"
    drawn = json.loads(stored["pyredis-course/exercise/predict-lag"])["drawn"]["scenario"]
    assert page.inner_text("pre.lines").split() == drawn.split()
    assert status(page, "The commit rule") == "done"
    assert "Right predictions: 1 of 1." in visit(page, "lesson/commit-rule").inner_text(".end")
    lines = visit(page, "lesson/consensus-costs").get_by_label("Your lines")
    assert lines.input_value() == "at 2s switch"
    # This lesson has got more blocks since. Its place is the last screen that both versions have.
    assert status(page, "The primary that comes back empty") == "done"
    wait_for_step(visit(page, "lesson/empty-restart"))
    assert page.get_by_label("Section").input_value() == "Repair it"
    page.get_by_label("Section").select_option("Recap")
    assert "Right predictions: 2 of 3." in page.inner_text(".end")


def test_a_task_that_was_solved_in_2_0_0_stays_solved(page: Any) -> None:
    stored = json.loads((Path(__file__).parent / "stored_progress.json").read_text("utf-8"))
    page.evaluate("(stored) => { Object.assign(localStorage, stored); }", stored)
    assert wait_for_step(visit(page, "lesson/timeouts")) == "task"
    assert page.get_by_role("button", name="Next").is_visible()
    assert page.get_by_label("Your lines").input_value() == "set client-timeout 2s"
    click(page, "Try it")
    assert page.inner_text(".verdict").startswith("Solved.")
    page.get_by_label("Section").select_option("Recap")
    assert "Right predictions: 1 of 4." in page.inner_text(".end")


@pytest.mark.parametrize("reloads", [False, True])
def test_a_returning_tab_shows_the_text_that_another_has_passed(page: Any, reloads: bool) -> None:
    visit(page, "exercise/hash-slots").fill("textarea", "older")
    other = second_tab(page)
    other.get_by_role("link", name="Contents").click()
    assert grade(page, SOLUTION).startswith("Passed.")
    other.go_back()
    if reloads:
        other.reload()
    assert other.input_value("textarea") == SOLUTION
    assert other.inner_text(".verdict").startswith("Passed.")
    other.fill("textarea", "newer")
    assert other.inner_text(".verdict") == "Not graded. You have passed this exercise before."
