"""``pyredis lab lesson``: open a lesson or a pitfall in a browser, or print it."""

import argparse
import sys
import webbrowser
from pathlib import Path

from pyredis.base.printing import echo
from pyredis.base.system.text import has_suffix
from pyredis.course.claims import check_document
from pyredis.course.experiments import PAGE_SEED, run_experiment
from pyredis.course.library import Kind, find
from pyredis.course.listing import list_events
from pyredis.lab.web.page import render_page
from pyredis.tools.lab import web
from pyredis.tools.lab.arguments import Commands, LabError, seed_number
from pyredis.tools.lab.files import write_file


def add_commands(commands: Commands) -> None:
    """Add the command of this module to the parser."""
    lesson = commands.add_parser("lesson", help="take a lesson, or see a mistake and its fix")
    lesson.set_defaults(run=_lesson)
    lesson.add_argument(
        "name", help="a number or name from 'list lessons', pitfall/NAME, or a file NAME.md"
    )
    lesson.add_argument(
        "--text", action="store_true", help="print the lesson and its answers in the terminal"
    )
    lesson.add_argument(
        "--seed", type=seed_number, help="print the lesson with this random seed instead of 1"
    )
    lesson.add_argument(
        "--check", action="store_true", help="for authors: test all claims against the runs"
    )
    lesson.add_argument(
        "--events",
        metavar="SCENARIO",
        help="for authors: list the events and facts of one run, as captions name them",
    )
    lesson.add_argument(
        "--html", type=Path, metavar="OUT", help="write a page with the first two compared runs"
    )


def _lesson(options: argparse.Namespace) -> int:
    """Implement ``lesson``."""
    from pyredis.tools.lab.printer import Printer

    name = options.name.removeprefix("pitfall/")
    kind: Kind = "lesson" if name == options.name else "pitfall"
    document = find(kind, name)
    seed = PAGE_SEED if options.seed is None else options.seed
    if options.events is not None:
        story = run_experiment(document, options.events, seed)["story"]
        echo("\n".join(list_events(story)))
        return 0
    if options.check:
        problems = list(check_document(document, seed))
        echo("\n".join(problems) or f"{document['name']}: all claims hold")
        return 1 if problems else 0
    # The course's page has only the installed documents, and runs them with one seed.
    needs_text = options.text or options.html or seed != PAGE_SEED or has_suffix(name, ".md")
    if not needs_text and sys.stdout.isatty() and _has_graphical_browser():
        return web.serve_course(f"{kind}/{name}")
    comparisons = [block for block in document["blocks"] if block["type"] == "compare"]
    if options.html is not None and not comparisons:
        raise LabError(f"--html: {options.name} has no 'compare' block")
    printer = Printer(document, f"{kind}/{name}", seed)
    printer.print_document()
    if options.html is not None:
        stories = [printer.result(each)["story"] for each in comparisons[0]["experiments"]]
        write_file(options.html, render_page(stories).encode())
        print(f"Open in a browser: {options.html.resolve().as_uri()}")
    return 0


def _has_graphical_browser() -> bool:
    try:
        browser = webbrowser.get()
    except webbrowser.Error:
        return False
    # These run in the terminal, and without JavaScript.
    return browser.name not in ("www-browser", "links", "elinks", "lynx", "w3m")
