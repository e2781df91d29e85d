"""``pyredis lab draw``: a frame, a space-time diagram or an animation of a run, as an SVG file.

The pictures are those of the page, so a headless browser draws them. Playwright drives it.
"""

from __future__ import annotations

import argparse
import shutil
import tempfile
from contextlib import suppress
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlencode

from pyredis.lab.scenario.render import show_time
from pyredis.lab.story.format import Story
from pyredis.lab.web.page import render_page
from pyredis.lab.world.world import US_PER_S
from pyredis.tools.lab.arguments import Commands, LabError, add_changes, seed_number, virtual_time
from pyredis.tools.lab.files import story_of, write_file

_DRAW: Final = """async (interval) => {
  const { viewer } = await import("viewer/embedded.js");
  return interval ? viewer.film(...interval) : viewer.picture();
}"""


def add_commands(commands: Commands) -> None:
    """Add the commands of this module to the parser."""
    draw = commands.add_parser("draw", help="draw a moment, its messages or an animation as SVG")
    draw.set_defaults(run=_draw)
    draw.add_argument("file", help="a scenario, or a story whose name ends in .json")
    draw.add_argument("-o", "--output", type=Path, required=True, metavar="OUT")
    moment = draw.add_mutually_exclusive_group()
    moment.add_argument("--at", type=virtual_time, metavar="TIME", help="a moment, such as 6.5s")
    moment.add_argument("--event", metavar="TEXT", help="the first event whose sentence has TEXT")
    kind = draw.add_mutually_exclusive_group()
    kind.add_argument(
        "--messages",
        action="store_true",
        help="the messages that led to the event, or an interval's",
    )
    kind.add_argument("--animate", action="store_true", help="an animation of an interval")
    draw.add_argument("--from", dest="start", type=virtual_time, metavar="TIME")
    draw.add_argument("--until", type=virtual_time, metavar="TIME")
    draw.add_argument("--dark", action="store_true", help="use the dark theme")
    draw.add_argument("--seed", type=seed_number, help="the random seed (default: 1)")
    add_changes(draw)


def _draw(options: argparse.Namespace) -> int:
    """Implement ``draw``."""
    has_interval = options.start is not None or options.until is not None
    if has_interval and not (options.messages or options.animate):
        raise LabError("--from and --until require --messages or --animate")
    if (has_interval or options.animate) and (options.event or options.at is not None):
        raise LabError("--at and --event cannot be combined with --from, --until or --animate")
    story = story_of(options)
    start, until = options.start or 0, story["end"] if options.until is None else options.until
    if max(until, options.at or 0) > story["end"] or start >= until:
        raise LabError(f"expected times in order, up to the run's end at {show_time(story['end'])}")
    moment: dict[str, Any] = {"present": 1} | ({"messages": 1} if options.messages else {})
    if options.event:
        moment["event"] = _find_event(story, options.event)
    elif options.at is not None:
        moment["t"] = options.at / US_PER_S
    elif has_interval:
        moment |= {"t": start / US_PER_S, "zoom": f"{start / US_PER_S:f}-{until / US_PER_S:f}"}
    picture = _render(story, moment, [start, until] if options.animate else None, options.dark)
    if picture is None:
        raise LabError("too many events for an animation; shorten it with --from and --until")
    write_file(options.output, picture.encode())
    return 0


def _find_event(story: Story, text: str) -> int:
    for event in story["events"]:
        if event["type"] != "why" and text in event["text"]:
            return event["id"]
    raise LabError(f"--event: no sentence has {text!r}; 'explain' lists the main ones")


def _render(
    story: Story, moment: dict[str, Any], interval: list[int] | None, is_dark: bool
) -> str | None:
    """Open the story's page at a moment, and return its picture or film. Raises LabError."""
    try:
        from playwright.sync_api import Error, sync_playwright
    except ImportError as error:
        raise LabError("'draw' needs Playwright: pip install playwright") from error
    installed = filter(None, map(shutil.which, ("chromium", "chromium-browser")))
    choices: list[dict[str, Any]] = [{"executable_path": path} for path in installed]
    choices += [{}, {"channel": "chrome"}, {"channel": "msedge"}]  # {} is Playwright's own
    with tempfile.TemporaryDirectory() as folder, sync_playwright() as playwright:
        for choice in choices:
            with suppress(Error):
                browser = playwright.chromium.launch(**choice)
                break
        else:
            raise LabError(
                "'draw' needs Chromium, Chrome or Edge: try 'playwright install chromium'"
            )
        path = Path(folder, "page.html")
        path.write_text(render_page([story]), encoding="utf-8")
        page = browser.new_page(color_scheme="dark" if is_dark else "light")
        page.set_viewport_size({"width": 1280, "height": 720})
        page.goto(f"{path.as_uri()}#{urlencode(moment)}")
        picture: str | None = page.evaluate(_DRAW, interval)
        return picture
