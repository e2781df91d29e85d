"""A real server in which a student's functions replace the built-in rules.

    python -m pyredis.course.exercises.server my.py redis.conf
    python -m pyredis.course.exercises.server my.py sentinel.conf --sentinel

The arguments after the Python file are those of ``pyredis-server``. If a function fails, the server
prints the reason and exits. ``pyredis lab run --real --with my.py`` starts its servers this way.
"""

import os
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any, NoReturn

from pyredis.__main__ import main as run_server
from pyredis.course.exercises.exports import read_submission
from pyredis.course.exercises.rules import Replacement, defined_rules
from pyredis.course.exercises.submission import LocalModule, SubmissionError


class _FatalReplacement(Replacement):
    """Ends the process if a function fails: the event loop would log the error and continue."""

    def call(self, name: str, *arguments: object) -> Any:
        try:
            return super().call(name, *arguments)
        except SubmissionError as error:
            _abort(error)

    def breakdown(self) -> NoReturn:
        _abort(SubmissionError(super().breakdown()))


def _abort(error: SubmissionError) -> NoReturn:
    print(error, file=sys.stderr, flush=True)
    os._exit(1)


def main(arguments: Sequence[str]) -> int:
    """Run a server with the functions in the file ``arguments[0]``. Return the exit status."""
    if not arguments:
        print(__doc__, file=sys.stderr)
        return 2
    path = Path(arguments[0])
    try:
        module = LocalModule(read_submission(path), path.name)
        rules = defined_rules(module, path.name)
    except SubmissionError as error:
        print(error, file=sys.stderr)
        return 2
    print(f"Using {', '.join(rule.name for rule in rules)} from {path}", flush=True)
    own = _FatalReplacement(module, rules, lambda text: print(text, end="", flush=True))
    with own.installed():
        return run_server(arguments[1:], stands_in=True)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
