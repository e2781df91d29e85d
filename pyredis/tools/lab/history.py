"""``pyredis lab history``: check a history of operations, from the lab or from anywhere else."""

import argparse
import sys
from pathlib import Path

from pyredis.base.printing import echo
from pyredis.base.system.text import read_text
from pyredis.lab.history.jsonl import HistoryError, parse_history
from pyredis.lab.history.operations import ClientHistory
from pyredis.lab.history.picture import judge, picture
from pyredis.lab.history.verdicts import STEPS
from pyredis.lab.web.page import render_history
from pyredis.tools.lab.arguments import Commands, LabError, positive_int
from pyredis.tools.lab.files import write_file

_MILLION = 1_000_000
_FILE_MAX = 32 * _MILLION  # bytes


def add_commands(commands: Commands) -> None:
    """Add the command of this module to the parser."""
    parser = commands.add_parser(
        "history",
        help="check whether a history of operations is linearizable",
        description="The exit status is 0 if the history is linearizable, 1 if it is not, and 2 "
        "if the file is invalid or the search reaches its limit.",
    )
    parser.set_defaults(run=_history)
    parser.add_argument("file", help="one JSON object for each call and reply; - for stdin")
    parser.add_argument("--html", type=Path, metavar="OUT", help="draw the history on a page")
    parser.add_argument(
        "--limit",
        type=positive_int,
        default=STEPS // _MILLION,
        metavar="N",
        help="give up after N million steps (default: %(default)s)",
    )


def _history(options: argparse.Namespace) -> int:
    history = _read(options.file)
    verdicts = judge(history, options.limit * _MILLION)
    silent = sum(op.status == "info" for op in history.operations)
    echo(f"operations: {len(history.operations)}, of which {silent} without a reply")
    echo(*(line for verdict in verdicts for line in verdict.lines()), sep="\n")
    if options.html is not None:
        page = render_history(Path(options.file).name, picture(history, verdicts))
        write_file(options.html, page.encode(errors="replace"))
        print(f"Open in a browser: {options.html.resolve().as_uri()}")
    is_linearizable = verdicts[0].holds  # The other verdicts are on weaker guarantees.
    if is_linearizable is None:
        raise LabError(f"{options.file}: undecided within --limit {options.limit}")
    return 0 if is_linearizable else 1


def _read(name: str) -> ClientHistory:
    try:
        text = read_text(sys.stdin.buffer if name == "-" else name, size_max=_FILE_MAX)
        return ClientHistory(parse_history(text.split("\n")))
    except OSError as error:
        raise LabError(f"cannot read {name}: {error.strerror}") from error
    except HistoryError as error:
        raise LabError(f"{name}: {error}") from error
