"""Draw the SVG pictures of the README and the manual again: ``python docs/site/pictures.py``.

The lab's page exports them, so this needs the extra ``browser`` and Chromium.
"""

from __future__ import annotations

import shutil
import tempfile
from pathlib import Path

from playwright.sync_api import sync_playwright

from pyredis.lab.simulator import Runner
from pyredis.lab.story.counterfactual import add_causes
from pyredis.lab.story.format import Story
from pyredis.lab.story.recorder import record
from pyredis.lab.web.page import render_page
from pyredis.tools.lab.files import read_scenario

DOCS = Path(__file__).parent.parent


def export(story: Story, moment: str, call: str) -> str:
    """Open a story's page at a moment, and return the result of a method of its viewer."""
    with tempfile.TemporaryDirectory() as folder, sync_playwright() as playwright:
        path = Path(folder, "page.html")
        path.write_text(render_page([story]), encoding="utf-8")
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"))
        page = browser.new_page(viewport={"width": 1280, "height": 720})
        page.goto(f"{path.as_uri()}#present=1&{moment}")
        return str(page.evaluate(f'async () => (await import("viewer/embedded.js")).viewer.{call}'))


def main() -> None:
    """Write ``failover.svg`` and ``election.svg``."""
    story = record(read_scenario(str(DOCS / "failover.txt"))[1], seed=1).story
    film = export(story, "t=3", "film(3e6, 22e6)")
    (DOCS / "failover.svg").write_text(film, encoding="utf-8")

    _, story = recording = record(read_scenario("first-failover")[1], seed=1)
    add_causes(recording, Runner())
    elected = next(each["id"] for each in story["events"] if each.get("rule") == "Elected")
    diagram = export(story, f"messages=1&event={elected}", "picture()")
    (DOCS / "election.svg").write_text(diagram, encoding="utf-8")


if __name__ == "__main__":
    main()
