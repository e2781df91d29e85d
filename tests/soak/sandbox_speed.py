"""Measure the sandbox with six servers: from a click to its result, and dragging the timeline.

It needs Chromium and the extra ``browser``. The limits are 300 ms and 30 frames a second.
"""

from __future__ import annotations

import argparse
import sys
from typing import Any

from pyredis.lab.simulator import reduced_gc
from pyredis.lab.web.api import Sandbox
from pyredis.lab.web.worker import Worker
from tests.support.browser import chromium, serve_sandbox, wait_for_run, watched_page

CLICK_MAX_MS = 300
FRAMES_MIN = 30
_CLICKS = [("a", "Kill"), ("a", "Start"), ("s", "Pause"), ("s", "Resume"), ("c", "Cut off")]
_READING_MS = 500  # from opening a menu to choosing from it
_AIMING_MS = 200  # from reaching a button with the pointer to clicking it

# Returns the time from the click to the end of the frame in which a new story is drawn.
_CLICK = """(button) => new Promise((resolve) => {
  const start = performance.now();
  const done = () => setTimeout(() => resolve(performance.now() - start));
  const observer = new MutationObserver(() => {
    observer.disconnect();
    requestAnimationFrame(done);
  });
  observer.observe(document.querySelector(".timeline svg"), { childList: true });
  button.click();
})"""
# Moves the pressed pointer across the timeline, once in each frame, and returns the frame rate.
_DRAG = """async (slider) => {
  const { left, width } = slider.getBoundingClientRect();
  const [frames, start, seen] = [180, performance.now(), new Set()];
  for (let frame = 0; frame < frames; frame++) {
    const clientX = left + 70 + ((width - 90) * frame) / frames;
    slider.dispatchEvent(new PointerEvent("pointermove", { pointerId: 1, clientX }));
    await new Promise(requestAnimationFrame);
    seen.add(slider.ariaValueNow);
  }
  return (1000 * seen.size) / (performance.now() - start);
}"""


def click_ms(page: Any, node: str, label: str) -> float:
    """Choose from a node's menu, and then move the cursor two major events ahead."""
    page.click(f'.card[data-node="{node}"]')
    page.wait_for_timeout(_READING_MS)
    elapsed_ms: float = page.get_by_role("menuitem", name=label, exact=True).evaluate(_CLICK)
    wait_for_run(page)
    for _ in range(2):
        page.keyboard.press("ArrowRight")
    return elapsed_ms


def button_ms(page: Any, label: str) -> float:
    """Press a button that changes the past. A new experiment runs again up to the cursor."""
    button = page.get_by_role("button", name=label)
    button.hover()
    page.wait_for_timeout(_AIMING_MS)
    elapsed_ms: float = button.evaluate(_CLICK)
    wait_for_run(page)
    return elapsed_ms


def frame_rate(page: Any) -> float:
    """Return the number of different moments that are drawn in a second of dragging."""
    slider = page.get_by_role("slider")
    box = slider.bounding_box()
    page.mouse.move(box["x"] + 70, box["y"] + 20)
    page.mouse.down()
    rate: float = slider.evaluate(_DRAG)
    page.mouse.up()
    return rate


def main() -> int:
    """Print the measurements, and return 1 if a limit is missed."""
    argparse.ArgumentParser(description=__doc__).parse_args()
    with (
        reduced_gc(),
        Worker(sandbox := Sandbox()),
        serve_sandbox(sandbox) as server,
        chromium() as browser,
        watched_page(browser, f"http://127.0.0.1:{server.port}/") as page,
    ):
        page.goto(server.url)
        wait_for_run(page)
        times_ms = {f"{label} {node}": click_ms(page, node, label) for node, label in _CLICKS}
        times_ms |= {label: button_ms(page, label) for label in ("Undo", "Add a client")}
        rate = frame_rate(page)
    for label, elapsed_ms in times_ms.items():
        print(f"{label}: {elapsed_ms:.0f} ms")
    print(f"dragging: {rate:.0f} frames a second")
    return 0 if max(times_ms.values()) <= CLICK_MAX_MS and rate >= FRAMES_MIN else 1


if __name__ == "__main__":
    sys.exit(main())
