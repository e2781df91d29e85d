"""Reads and operates the lab's pages in a browser."""

import re
from collections.abc import Callable
from typing import Any
from urllib.parse import urlencode

Open = Callable[..., Any]
# Returns the texts of the drawings that overlap another text, leave the window or are small.
UNREADABLE = """(mayScroll) => {
  const texts = [...document.querySelectorAll("svg text")]
    .filter((text) => text.textContent && text.checkVisibility());
  const boxes = texts.map((text) => text.getBoundingClientRect().toJSON());
  const overlap = (a, b) => Math.min(a.right, b.right) - Math.max(a.left, b.left) > 0
    && Math.min(a.bottom, b.bottom) - Math.max(a.top, b.top) > 3;
  return texts.filter((text, index) => {
    const box = boxes[index];
    const size = parseFloat(getComputedStyle(text).fontSize) * text.getScreenCTM().a;
    return size < (text.closest(".stage") ? 13.99 : 12) || box.left < 0 || box.right > innerWidth
      || (box.bottom > innerHeight && !mayScroll)
      || boxes.some((other) => other !== box && overlap(box, other));
  }).map((text) => text.textContent);
}"""


def card(page: Any, name: str) -> Any:
    return page.locator(f'.card[data-node="{name}"]')


def now(page: Any) -> list[float]:
    """Return the current playback position of each timeline on the page, in seconds."""
    return [float(each.get_attribute("aria-valuenow")) for each in page.get_by_role("slider").all()]


def wait_for_step(page: Any) -> str:
    """Wait until the present step of a lesson is drawn, and return its type."""
    return str(page.get_attribute('.deck > main[aria-busy="false"]', "data-step"))


def advance_to(page: Any, step_type: str) -> None:
    """Go on in a lesson, by keyboard, unless or until its step has this type."""
    while wait_for_step(page) != step_type:
        button = page.get_by_role("button", name=re.compile("Next|Skip"))
        assert button.is_enabled(), f"no {step_type} follows"
        button.press("Enter")


def watch(page: Any) -> str:
    """Go through the captions of a run, and return the verdict that follows them."""
    advance_to(page, "review")
    return " ".join(page.inner_text(".verdict").split())


def grade(page: Any, text: str | None = None) -> str:
    """Grade a text, or the one in the editor, and return the verdict."""
    if text is not None:
        page.fill("textarea", text)
    page.press("textarea", "Control+Enter")
    return str(page.locator(".verdict").first.inner_text())


def click(page: Any, label: str) -> None:
    page.get_by_role("button", name=label, exact=True).click()


def scenario(page: Any) -> str:
    return str(page.get_by_role("textbox", name="Scenario").input_value())


def looks(page: Any, name: str, look: str) -> None:
    page.wait_for_selector(f'.card.{look}[data-node="{name}"]')


def link(text: str, **more: str) -> str:
    return "#" + urlencode({"seed": "1", "scenario": text, **more})
