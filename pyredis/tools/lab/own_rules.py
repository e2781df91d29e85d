"""``pyredis lab run --with``: a student's functions in place of the built-in rules."""

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from pyredis.base.system.interpreter import python_command
from pyredis.tools.lab.arguments import LabError


@contextmanager
def own_functions(path: Path, *, reports_calls: bool) -> Iterator[None]:
    """Make simulated servers call the functions in a file, within a ``with`` block.

    What the functions print, and how often they were called, goes to standard error. Raises
    LabError if a function fails.
    """
    from pyredis.course.exercises.exports import read_submission
    from pyredis.course.exercises.rules import Replacement, defined_rules
    from pyredis.course.exercises.submission import LocalModule, SubmissionError

    try:
        module = LocalModule(read_submission(path), path.name)
        own = Replacement(module, defined_rules(module, path.name), sys.stderr.write)
        with own.installed():
            yield
    except SubmissionError as error:
        raise LabError(str(error)) from None
    if reports_calls:
        counts = ", ".join(f"{rule.name} {own.calls[rule.name]:,}" for rule in own.rules)
        sys.stdout.flush()
        print(f"Calls to {path.name}: {counts}", file=sys.stderr)


def server_command(path: Path) -> list[str]:
    """Return the command that starts a real server with the functions in a file."""
    return list(python_command("-m", "pyredis.course.exercises.server", str(path.resolve())))
