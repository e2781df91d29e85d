"""Draw the README's animation and the manual's screenshots again.

Run ``python docs/site/pictures.py``. The lab's page draws them, so this needs
 the extra ``browser`` and Chromium.
"""

import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from playwright.sync_api import Page, expect, sync_playwright

from pyredis.course.web.api import with_course
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.simulator import Runner
from pyredis.lab.story.counterfactual import add_causes
from pyredis.lab.story.format import Story
from pyredis.lab.story.recorder import record
from pyredis.lab.web.api import Sandbox
from pyredis.lab.web.page import render_page
from pyredis.lab.web.server import WebServer
from pyredis.tools.lab.files import read_scenario

DOCS = Path(__file__).parent.parent


@contextmanager
def opened(page: Page, story: Story, moment: str) -> Iterator[None]:
    """Show a story's page at a moment."""
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder, "page.html")
        path.write_text(render_page([story]), encoding="utf-8")
        page.goto(f"{path.as_uri()}#{moment}")
        page.wait_for_selector(".viewer")
        yield


def export(page: Page, story: Story, moment: str, call: str) -> str:
    """Return the result of a method of a story's viewer."""
    with opened(page, story, f"present=1&{moment}"):
        return str(page.evaluate(f'async () => (await import("viewer/embedded.js")).viewer.{call}'))


def draw_stories(page: Page) -> None:
    """Write ``failover.svg``, ``election.svg`` and ``stage.png``."""
    readme = (DOCS.parent / "README.md").read_text("utf-8")
    scenario = readme.partition('title="partition.txt"\n')[2].partition("```")[0]
    scenario += "title A failover behind a partition\nview streams votes epochs\n"
    story = record(parse_scenario(scenario), seed=1).story
    # The first frame is at a moment when no write is on its way to the replicas.
    film = export(page, story, "t=3.5", "film(3.5e6, 22e6)")
    (DOCS / "failover.svg").write_text(film, encoding="utf-8")

    _, story = recording = record(read_scenario("first-failover")[1], seed=1)
    add_causes(recording, Runner())
    elected = next(each["id"] for each in story["events"] if each.get("rule") == "Elected")
    diagram = export(page, story, f"messages=1&event={elected}", "picture()")
    (DOCS / "election.svg").write_text(diagram, encoding="utf-8")

    story = record(read_scenario("lesson/split-brain/split")[1], seed=1).story
    with opened(page, story, "t=13"):
        page.screenshot(path=DOCS / "stage.png")


def draw_lesson(page: Page, url: str) -> None:
    """Write ``course.png``: frame (b) of Raft's Figure 8."""
    page.goto(f"{url}#lesson/commit-rule")
    while not page.inner_text('[aria-busy="false"] .headline p').startswith("(b)"):
        page.keyboard.press("ArrowRight")
    page.screenshot(path=DOCS / "course.png")


def draw_sandbox(page: Page, url: str) -> None:
    """Write ``sandbox.png``: the cause of an election during a failover."""
    page.set_viewport_size({"width": 1600, "height": 900})
    page.goto(url)
    page.get_by_role("button", name="Add a client").click()
    page.wait_for_selector('.sandbox:not([aria-busy="true"]) [data-node="w2"]')
    page.click('[data-node="n1"] .name')
    page.get_by_role("menuitem", name="Kill", exact=True).click()
    page.wait_for_selector('.sandbox:not([aria-busy="true"]) .chip.harm')
    page.get_by_role("button", name="became the leader").last.click()
    expect(page.get_by_text("Looking for its cause")).to_be_hidden(timeout=120_000)
    page.screenshot(path=DOCS / "sandbox.png")


def main() -> None:
    """Write all pictures."""
    sandbox = with_course(Sandbox())
    with sync_playwright() as playwright, WebServer(sandbox.handle, "app/serve.js") as server:
        server.start()
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"))
        page = browser.new_page(viewport={"width": 1280, "height": 720}, reduced_motion="reduce")
        draw_stories(page)
        draw_lesson(page, server.url)
        draw_sandbox(page, server.url)
        server.shutdown()


if __name__ == "__main__":
    main()
