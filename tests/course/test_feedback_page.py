"""A lesson's page drops no typed answer, and shows a student what their attempt has done."""

from collections.abc import Iterator
from typing import Any

import pytest

from tests.lab.pages import advance_to, click, wait_for_step, watch
from tests.soak.lesson_screens import course_page

pytestmark = pytest.mark.needs("chromium")


@pytest.fixture
def page(browser: Any) -> Iterator[Any]:
    with course_page(browser, "laptop") as page:
        yield page


def open_at(page: Any, lesson: int, step_type: str, section: str = "") -> None:
    page.evaluate("(lesson) => { location.hash = `lesson/${lesson}`; }", lesson)
    wait_for_step(page)
    if section:
        page.get_by_label("Section").select_option(section)
    advance_to(page, step_type)


def try_line(page: Any, line: str) -> str:
    page.get_by_label("Your lines").fill(line)
    click(page, "Try it")
    return str(page.locator(".verdict").inner_text())


def test_a_duration_is_handed_back_if_a_time_is_asked_for(page: Any) -> None:
    open_at(page, 19, "question")
    answer = page.get_by_label("Your answer")
    answer.fill("200 ms")
    answer.press("Enter")
    assert "not a duration. It shows 2.90 s now" in page.inner_text(".unread .verdict")
    answer.fill("3.6")
    assert watch(page) == "Wrong. You said 3.6. The run shows: 3.20 s"


def test_a_jump_submits_an_earlier_prediction_or_returns_to_it(page: Any) -> None:
    open_at(page, 15, "question")
    for typed in ("hardly", "never"):
        page.get_by_label("Your answer").fill(typed)
        click(page, "Back")
        wait_for_step(page)
        page.get_by_label("Section").select_option("Recap")
        page.wait_for_selector(".end" if typed == "never" else ".unread .verdict")
    page.get_by_label("Section").select_option("The problem")
    advance_to(page, "question")
    assert page.get_by_label("Your answer").input_value() == "never"
    assert watch(page).startswith("Right.")


def test_a_failed_attempt_shows_its_history_up_to_the_end_of_its_scenario(page: Any) -> None:
    open_at(page, 14, "task", "Repair it")
    verdict = try_line(page, "load w1 to n1 rate 1 from 3500ms register write")
    assert verdict == "Not yet: the history is not linearizable"
    assert page.locator(".operation.culprit").count() == 2
    assert page.inner_text(".clock") == "8.000 s"


def test_a_longer_run_is_explained(page: Any) -> None:
    open_at(page, 15, "task", "Repair it")
    assert try_line(page, "at 10s n2/w1: ZADD document 1 by-w1").startswith("Solved.")
    assert "the run went on until 12.0 s" in page.inner_text(".notes")


def test_the_lesson_before_linearizability_shows_calls_without_a_verdict(page: Any) -> None:
    open_at(page, 13, "task", "Repair it")
    line = "load w1 to n1 rate 2 from 2s until 6200ms timeout 400ms counter add"
    assert try_line(page, line).startswith("Solved.")
    assert page.locator(".operation").count() == 6
    assert "lineariz" not in page.inner_text(".deck")


def test_a_fault_divides_the_folded_operations(page: Any) -> None:
    order = page.evaluate(
        """async () => {
          const { Operations } = await import("./history.js");
          const bar = (_, at) => ({
            client: "w1", label: "write", status: "ok", instants: [], marked: at === 39,
            call: 2 * at, end: 2 * at + 1, call_time: 10 * at, end_time: 10 * at + 1,
          });
          const bars = Array.from({ length: 40 }, bar);
          const events = [{ type: "fault", time: 95, text: "partition n1" }];
          const panel = new Operations({ story: { history: { bars, verdicts: [] }, events } });
          panel.resize();
          return panel.points.map((point) => point.text).filter(Boolean);
        }"""
    )
    assert order == ["10 more", "partition", "29 more"]
