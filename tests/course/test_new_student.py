"""A student takes each lesson in Chromium, from the first screen, and never asks for a solution."""

import itertools
import re
from typing import Any

import pytest

from pyredis.course.document import Document
from pyredis.course.library import installed
from pyredis.course.sweep import expand
from tests.lab.pages import click, wait_for_step
from tests.soak.lesson_screens import course_page

pytestmark = pytest.mark.needs("chromium")


def as_typed(answer: str) -> str:
    """Return an answer with a capital, decimal commas, and spaces before its units."""
    answer = re.sub(r"(\d)\.(\d)", r"\1,\2", answer[0].upper() + answer[1:])
    return re.sub(r"(\d)(ms|s|kb)\b", r"\1 \2", answer).replace("; ", "\n")


def try_lines(page: Any, answer: str) -> str:
    page.get_by_label("Your lines").fill(as_typed(answer))
    with page.expect_response(lambda response: '"attempt"' in (response.request.post_data or "")):
        click(page, "Try it")
    return str(page.locator(".verdict", has_text=re.compile("Solved|Not yet|Not run")).inner_text())


@pytest.mark.parametrize("lesson", installed("lesson"), ids=lambda lesson: lesson["name"])
def test_a_lesson_can_be_finished(browser: Any, lesson: Document) -> None:
    [task] = (block for block in lesson["blocks"] if block["type"] == "task")
    predictions = sum(block["type"] == "predict" for block in lesson["blocks"])
    # A time before the command or after the run is handed back, and the student then tries another.
    guesses = itertools.cycle(f"{seconds},5" for seconds in range(3, 41))
    with course_page(browser, "laptop") as page:
        page.click(f'.entries a[href^="#lesson/"]:has-text("{lesson["title"]}")')
        while step := wait_for_step(page):
            assert not re.search("differs from the lesson|Error\\.", page.inner_text(".notes"))
            if step == "question" and page.get_by_role("radio").count():
                page.get_by_role("radio").first.check()
            elif step == "question":
                page.get_by_label("Your answer").clear()
                page.get_by_label("Your answer").press_sequentially(next(guesses))
            elif step == "task":
                assert try_lines(page, expand(task["wrong"][0])[0]).startswith("Not yet:")
                assert try_lines(page, expand(task["right"][0])[-1]).startswith("Solved.")
            if page.locator(".end").count():
                break
            click(page, "Next")
        assert re.match(rf"Right predictions: \d+ of {predictions}\.", page.inner_text(".end"))
        page.get_by_role("link", name="All lessons").click()
        assert page.locator(".entries .done").count() == 1
