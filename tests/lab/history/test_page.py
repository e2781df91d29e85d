"""The drawing of a history, in headless Chromium."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from pyredis.tools.lab import main

pytestmark = pytest.mark.needs("chromium")

MARKED_IN_VIEW = """() => [...document.querySelectorAll(".operation.culprit rect")].map((bar) => {
  const [box, view] = [bar, bar.closest(".bars")].map((each) => each.getBoundingClientRect());
  return box.left >= view.left && box.right <= view.right && box.width > 0;
})"""


@pytest.fixture
def page(browser: Any) -> Iterator[Any]:
    page = browser.new_page(viewport={"width": 1280, "height": 720})
    errors: list[object] = []
    page.on("console", lambda message: errors.append(message.text))
    page.on("pageerror", lambda error: errors.append(error))
    yield page
    page.close()
    assert errors == []


def test_marked_operations_that_are_far_apart_are_both_in_view(page: Any, tmp_path: Path) -> None:
    calls = [("write", "<b>1</b>", "a"), *[("read", None, "b")] * 3000, ("read", None, "a")]
    events = (
        {"process": 0, "type": kind, "f": f, "value": value, "key": key}
        for f, value, key in calls
        for kind in ("invoke", "ok")
    )
    file, html = tmp_path / "h.jsonl", tmp_path / "h.html"
    file.write_text("\n".join(map(json.dumps, events)))
    assert main(["history", str(file), "--html", str(html)]) == 1
    page.goto(html.as_uri())
    page.wait_for_selector(".operation")
    assert page.evaluate(MARKED_IN_VIEW) == [True, True]
    texts = page.locator(".culprit text").all_text_contents()
    assert texts == ['a write "<b>1</b>"', "a read → null"]
    page.get_by_label("show 1,501 of 3,002 operations").check()
    assert page.locator(".operation").count() == 1501


def test_the_page_of_a_run_shows_the_fault_beside_the_marked_operations(
    page: Any, tmp_path: Path
) -> None:
    html = tmp_path / "run.html"
    assert main(["run", "histories/replica-read", "--html", str(html)]) == 0
    page.goto(html.as_uri())
    page.wait_for_selector(".operation")
    assert page.evaluate(MARKED_IN_VIEW) == [True, True]
    assert page.locator(".operations .step text").all_text_contents() == ["delay {n1} -> {n2} 1s"]
    before = page.locator(".operations .now").get_attribute("d")
    page.locator(".culprit").last.click()
    assert page.locator(".operations .now").get_attribute("d") != before
    assert "read → 4" in "".join(page.locator(".card").all_text_contents())
