"""``pyredis lab``: the command line of the simulator and the course.

    run FILE --html run.html                run a scenario, and write its page
    run FILE --real --server redis-server   run it on real processes
    explain FILE --at 6s                    print what each node believes and waits for
    hunt FILE --expect 'lost-writes == 0'   find the fewest faults that break this, and shrink
    hunt FILE --seeds 1000                  find the seeds that fail, and shrink the first
    compare FILE --vary quorum=1,2          compare outages and losses over many seeds
    history h.jsonl                         check whether a history is linearizable
    list [lessons|pitfalls|exercises]       list these, or the scenarios and safeguards
    new mine --from first-failover          copy a scenario to mine.txt
    lesson 1, lesson pitfall/split-brain    open a part of the course
    start vote-rule                         write an exercise's task, and a file to fill in
    grade vote-rule vote-rule.py            grade a file, or a class's folder or ZIP
    serve                                   open the sandbox in a browser
    site DIR                                write the sandbox and the course as static files

The exit status is 0 on success, 1 if a run failed, and 2 for invalid arguments or files.
"""

import argparse
import atexit
import gc
import importlib
import sys
from collections.abc import Sequence

from pyredis.base.printing import echo
from pyredis.base.starting import importing
from pyredis.course.document import CourseError
from pyredis.lab.scenario.model import ScenarioError
from pyredis.lab.simulator import reduced_gc
from pyredis.lab.story.format import StoryError
from pyredis.tools.lab.arguments import LabError
from pyredis.tools.lab.files import SHIPPED

__all__ = ["SHIPPED", "main"]

_EPILOG = """\
to begin:
  {program} run first-failover --html run.html    see a failover
  {program} new mine --from first-failover        copy it to mine.txt, to change it
  {program} lesson 1                              take the course

The scenario language: {reference}
"""

# Each has a function add_commands. The help lists the commands in this order.
_MODULES = ("run", "hunt", "scenarios", "history", "course", "exercises", "web")


def main(arguments: Sequence[str] | None = None, program: str = "pyredis lab") -> int:
    """Run ``pyredis lab`` and return the exit status."""
    words = sys.argv[1:] if arguments is None else arguments
    with importing():
        parser = _parser(program, words[0] if words else "")
    options = parser.parse_args(words)
    atexit.register(gc.freeze)  # collecting the runs at the exit would add a twentieth to the time
    try:
        with reduced_gc():
            status: int = options.run(options)
    except (LabError, CourseError, ScenarioError, StoryError) as error:
        echo(f"{program}: {error}", file=sys.stderr)
        return 2
    return status


def _parser(program: str, wanted: str = "") -> argparse.ArgumentParser:
    """Return a parser of the commands up to ``wanted``, or of all if there is no such command."""
    parser = argparse.ArgumentParser(
        program,
        description="Run replication and failover scenarios under injected faults.",
        epilog=_EPILOG.format(program=program, reference=SHIPPED.parent / "README.md"),
        formatter_class=argparse.RawDescriptionHelpFormatter,
        suggest_on_error=True,
    )
    commands = parser.add_subparsers(required=True, metavar="command")
    for module in _MODULES:
        importlib.import_module(f"{__name__}.{module}").add_commands(commands)
        if wanted in commands.choices:
            break
    return parser
