"""``pyredis lab lessons``, ``lesson``, ``pitfalls`` and ``pitfall``: the course in a terminal."""

from __future__ import annotations

import argparse
import sys
from pathlib import Path

from pyredis.lab.course.experiments import check_document
from pyredis.lab.course.library import Kind, find, installed
from pyredis.lab.display import echo, print_table
from pyredis.lab.web.page import render_page
from pyredis.tools.lab.arguments import Commands, LabError, seed_number
from pyredis.tools.lab.files import write_file

_KINDS: dict[Kind, tuple[str, str]] = {
    "lesson": ("list the lessons of the course", "take a lesson"),
    "pitfall": ("list common mistakes in production", "show a mistake beside its cure"),
}


def add_commands(commands: Commands) -> None:
    """Add the commands of this module to the parser."""
    for kind, (list_help, show_help) in _KINDS.items():
        commands.add_parser(f"{kind}s", help=list_help).set_defaults(run=_list, kind=kind)
        show = commands.add_parser(kind, help=show_help)
        show.set_defaults(run=_show, kind=kind)
        show.add_argument("name", help=f"a number or name from '{kind}s', or a file NAME.md")
        show.add_argument(
            "--seed", type=seed_number, default=1, help="the random seed (default: 1)"
        )
        show.add_argument(
            "--check", action="store_true", help="for authors: test all claims against the runs"
        )
        show.add_argument(
            "--html", type=Path, metavar="OUT", help="write a page with the first two compared runs"
        )


def _list(options: argparse.Namespace) -> int:
    """Implement ``lessons`` and ``pitfalls``."""
    documents = enumerate(installed(options.kind), 1)
    rows = ((number, each["name"], each["title"]) for number, each in documents)
    print_table(("#", "name", "title"), rows, numeric=("#",))
    print(f"\nBegin with: pyredis lab {options.kind} 1")
    return 0


def _show(options: argparse.Namespace) -> int:
    """Implement ``lesson`` and ``pitfall``. Only a lesson on a terminal asks for input."""
    from pyredis.tools.lab.presenter import Presenter

    document = find(options.kind, options.name)
    if options.check:
        problems = list(check_document(document, options.seed))
        echo("\n".join(problems) or f"{document['name']}: all claims hold")
        return 1 if problems else 0
    comparisons = [block for block in document["blocks"] if block["type"] == "compare"]
    if options.html is not None and not comparisons:
        raise LabError(f"--html: {options.name} has no 'compare' block")
    is_interactive = options.kind == "lesson" and sys.stdin.isatty() and sys.stdout.isatty()
    presenter = Presenter(document, f"{options.kind}/{options.name}", options.seed, is_interactive)
    presenter.present()
    if options.html is not None:
        stories = [presenter.result(name)["story"] for name in comparisons[0]["experiments"]]
        write_file(options.html, render_page(stories).encode())
        print(f"Open in a browser: {options.html.resolve().as_uri()}")
    return 0
