"""The screens of all lessons and pitfalls in Chromium, judged by ``soak/lesson_screens.py``."""

from collections.abc import Iterator
from itertools import islice
from typing import Any

import pytest

from pyredis.course.library import installed
from tests.soak.lesson_screens import (
    SIZES,
    accessibility_problems,
    course_page,
    layout_problems,
    screens,
)

pytestmark = pytest.mark.needs("chromium", "npm")

ADDRESSES = [
    *(f"lesson/{number}" for number, _ in enumerate(installed("lesson"), 1)),
    *(f"pitfall/{number}" for number, _ in enumerate(installed("pitfall"), 1)),
]


@pytest.mark.ci
def test_the_first_run_of_figure_8_can_be_read_on_a_phone(browser: Any) -> None:
    with course_page(browser, "phone") as page:
        for screen in islice(screens(page, "lesson/18"), 5):
            assert screen.problems + accessibility_problems(page) == [], screen.name


@pytest.mark.slow
@pytest.mark.parametrize("size", SIZES)
@pytest.mark.parametrize("address", ADDRESSES)
def test_each_screen_shows_its_subject_and_can_be_read(
    browser: Any, address: str, size: str
) -> None:
    with course_page(browser, size) as page:
        problems = [
            f"{screen.name}: {problem}"
            for screen in screens(page, address)
            for problem in screen.problems + accessibility_problems(page)
        ]
    assert problems == []


@pytest.fixture
def five_logs(browser: Any) -> Iterator[Any]:
    """The first screen of the lesson on the commit rule."""
    with course_page(browser, "phone") as page:
        assert next(screens(page, "lesson/18")).problems == []
        yield page


@pytest.mark.parametrize(
    ("selector", "damage", "expected"),
    [
        ("[data-card=n5] .marked", "remove()", "n5.entry.1 is marked, but not drawn"),
        (".viewport", "style.maxHeight = '300px'", "n5.entry.1 is out of view"),
        (".role", "setAttribute('x', 33)", '"n1" overlaps "leader"'),
        (".role", "setAttribute('x', 900)", '"leader" is cut off'),
        (".role", "textContent = 'lea…'", '"lea…" is cut off'),
        (".role", "style.fontSize = '9px'", '"leader" is too small'),
        (".summary", "style.height = '900px'", "the text does not fit the screen"),
    ],
)
def test_the_check_finds_a_damaged_screen(
    five_logs: Any, selector: str, damage: str, expected: str
) -> None:
    five_logs.eval_on_selector(selector, f"(element) => element.{damage}")
    assert expected in layout_problems(five_logs, [{"node": "n5", "part": "entry", "item": "1"}])


def test_the_check_finds_an_arrow_that_points_the_other_way(five_logs: Any) -> None:
    assert layout_problems(five_logs, [{"node": "n1", "part": "link", "item": "n2"}]) == []
    problems = layout_problems(five_logs, [{"node": "n2", "part": "link", "item": "n1"}])
    assert problems == ["n2.link.n1 is marked, but not drawn"]


def test_axe_finds_a_button_without_a_name(five_logs: Any) -> None:
    five_logs.eval_on_selector("button.main", "(button) => button.replaceChildren()")
    [problem] = accessibility_problems(five_logs)
    assert problem.startswith("Buttons must have discernible text")
