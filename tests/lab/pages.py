"""Reads and operates the lab's pages in a browser."""

import re
from collections.abc import Callable
from itertools import combinations
from typing import Any
from urllib.parse import urlencode

from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.story.format import Story
from pyredis.lab.story.recorder import record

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


# Returns what misleads about the link that is crossed out, for each step of a run that cuts one.
MISLEADING_CROSSES = """(steps) => Array.from({ length: steps }).flatMap(() => {
  const caption = () => document.querySelector(".caption p").textContent;
  const next = new KeyboardEvent("keydown", { key: "ArrowRight", bubbles: true });
  do document.body.dispatchEvent(next); while (!caption().startsWith("partition"));
  const [, one, other] = caption().match(/(\\w+)\\W+from\\W+(\\w+)/);
  const cross = document.querySelector(".cut");
  const ends = cross?.dataset.ends;
  if (![`${one} ${other}`, `${other} ${one}`].includes(ends)) return [`${caption()}: no cross`];
  const { left, right, top, bottom } = cross.getBoundingClientRect();
  const center = { x: (left + right) / 2, y: (top + bottom) / 2 };
  const cards = [...document.querySelectorAll(".card .body")].map((e) => e.getBoundingClientRect());
  const isOnCard = ({ x, y }) =>
    cards.some((box) => box.left < x && x < box.right && box.top < y && y < box.bottom);
  const pointsOf = (selector) => [...document.querySelectorAll(`${selector} polyline`)]
    .flatMap((line) => [...line.points].map((point) => point.matrixTransform(line.getScreenCTM())));
  const own = pointsOf(`.link[data-ends="${ends}"]`);
  const distance = (points) =>
    Math.min(...points.map(({ x, y }) => Math.hypot(x - center.x, y - center.y)));
  return [
    isOnCard(center) && "the cross is on a card",
    own.some(isOnCard) && "the link passes under a card",
    distance(pointsOf(`.link:not([data-ends="${ends}"])`)) < 4 && "the cross is on another link",
    distance(own) > 8 && "the cross is beside its link",
  ].filter(Boolean).map((problem) => `${caption()}: ${problem}`);
})"""


def cutting_each_link(group: str) -> tuple[Story, int]:
    """Return a run that cuts each link between two servers for a moment, and their number."""
    pairs = list(combinations(parse_scenario(group).servers, 2))
    steps = [
        f"at {3000 + 20 * at}ms partition {one} from {other}\nat {3010 + 20 * at}ms heal"
        for at, (one, other) in enumerate(pairs)
    ]
    return record(parse_scenario("\n".join([group, *steps, "end 4s"])), 1).story, len(pairs)
