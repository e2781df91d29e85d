"""Go through lessons and pitfalls in Chromium, check each screen, and save pictures of them.

A screen fails if a subject of its caption is not drawn or is out of view, or if a text overlaps
another or is cut off. The first screen must have its picture and few words. Each prediction is
answered wrongly, so that the feedback is shown too. This needs Chromium and the extra ``browser``.
"""

import argparse
import io
import sys
import tarfile
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from typing import Any, NamedTuple

from pyredis.course.web.api import with_course
from pyredis.course.web.catalog import catalog
from pyredis.lab.web.api import Json, Sandbox
from pyredis.tools.lab.web import _npm_pack
from tests.lab.pages import wait_for_step
from tests.support.browser import chromium, serve_sandbox, watched_page

SIZES = {"laptop": {"width": 1366, "height": 768}, "phone": {"width": 390, "height": 844}}
FIRST_WORDS_MAX = 80
_AXE = "axe-core@4.14.2"
_CHECKER = Path(__file__).with_suffix(".js").read_text(encoding="utf-8")
_STEPS = 'async (item) => (await import("./course/steps.js")).stepsOf(item)'


class Screen(NamedTuple):
    """A step of a lesson, which the page is showing."""

    name: str  # such as "lesson-18-04-question"
    problems: list[str]


@cache
def documents() -> dict[str, Json]:
    """Return the lessons and pitfalls of the catalog by their addresses, such as "lesson/18"."""
    items = catalog()
    return {
        f"{kind}/{item['number']}": item for kind in ("lesson", "pitfall") for item in items[kind]
    }


@contextmanager
def course_page(browser: Any, size: str) -> Iterator[Any]:
    """Provide the course's page in a window of one of ``SIZES``."""
    with (
        serve_sandbox(with_course(Sandbox())) as server,
        watched_page(browser, f"http://127.0.0.1:{server.port}/") as page,
    ):
        page.set_viewport_size(SIZES[size])
        page.emulate_media(reduced_motion="reduce")
        page.goto(f"{server.url}#course")
        page.wait_for_selector("h1")
        yield page


def screens(page: Any, address: str) -> Iterator[Screen]:
    """Show each step of a lesson or pitfall in turn, by keyboard, and judge it."""
    item = documents()[address]
    page.evaluate("(address) => { location.hash = address; }", address)
    page.locator(".deck h1", has_text=item["title"]).wait_for()
    for number, step in enumerate(page.evaluate(_STEPS, item), 1):
        wait_for_step(page)
        problems = layout_problems(page, _subjects(item, step))
        if number == 1:
            problems += _opening_problems(page)
        yield Screen(f"{address.replace('/', '-')}-{number:02}-{step['type']}", problems)
        if step["type"] == "question":
            _answer_wrongly(page, item["blocks"][step["block"]])
        else:
            page.keyboard.press("ArrowRight")


def layout_problems(page: Any, subjects: list[Json]) -> list[str]:
    """Return what is wrong with the screen, whose caption has these subjects."""
    return list(page.evaluate(_CHECKER, subjects))


def _subjects(item: Json, step: Json) -> list[Json]:
    match step:
        case {"type": "caption", "block": block, "caption": caption}:
            return list(item["blocks"][block]["captions"][caption]["subjects"])
        case {"type": "question", "block": block}:
            return list(item["blocks"][block]["question"]["subjects"])
    return []


def _opening_problems(page: Any) -> Iterator[str]:
    if not page.locator(".card").count():
        yield "the first screen has no picture"
    words = " ".join(page.locator(".notes, .headline p").all_inner_texts()).split()
    if len(words) > FIRST_WORDS_MAX:
        yield f"the first screen has {len(words)} words"


def _answer_wrongly(page: Any, prediction: Json) -> None:
    page.keyboard.press("Tab")
    if choices := prediction["choices"]:
        # Only the right choice has no explanation.
        page.keyboard.press("Space" if choices[0]["why"] else "ArrowDown")
    elif mistakes := prediction["mistakes"]:
        page.keyboard.type(str(mistakes[0]["value"]))
    page.keyboard.press("Enter")


@cache
def _axe_source() -> str:
    with tarfile.open(fileobj=io.BytesIO(_npm_pack(_AXE))) as archive:
        file = archive.extractfile("package/axe.min.js")
        assert file is not None
        return file.read().decode()


def accessibility_problems(page: Any) -> list[str]:
    """Return the serious and critical findings of axe-core on the page. This needs npm."""
    if not page.evaluate("() => 'axe' in window"):
        page.evaluate(_axe_source())
    violations = page.evaluate(
        "async () => (await axe.run({ resultTypes: ['violations'], preload: false })).violations"
    )
    return [
        f"{violation['help']}: {node['html']:.100}"
        for violation in violations
        if violation["impact"] in ("serious", "critical")
        for node in violation["nodes"]
    ]


def main() -> int:
    """Print the problems of each screen, and return the exit status."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("addresses", nargs="*", help="such as lesson/18 pitfall/4; default: all")
    parser.add_argument("--size", choices=SIZES, default="laptop", help="of the window")
    parser.add_argument("--save", type=Path, metavar="FOLDER", help="write a PNG of each screen")
    parser.add_argument("--axe", action="store_true", help="also run axe-core, which needs npm")
    options = parser.parse_args()
    if unknown := set(options.addresses) - documents().keys():
        parser.error(f"the course has no {min(unknown)}")
    total = failed = 0
    with chromium() as browser, course_page(browser, options.size) as page:
        for address in options.addresses or documents():
            for name, problems in screens(page, address):
                if options.save:
                    page.screenshot(path=options.save / f"{name}.png", caret="initial")
                if options.axe:
                    problems.extend(accessibility_problems(page))
                if problems:
                    print(f"{name}: {'; '.join(problems)}", flush=True)
                total += 1
                failed += bool(problems)
    print(f"{total} screens, {failed} with problems")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
