"""``pyredis lab``: run scenarios, show traces, shrink failing scenarios.

    pyredis lab list                              list the built-in scenarios and safeguards
    pyredis lab lesson 1                          take a lesson; 'lessons' lists them
    pyredis lab pitfall split-brain               show a mistake and its cure; 'pitfalls' lists them
    pyredis lab run FILE --seed 7 --verbose       run once, and print every event
    pyredis lab run FILE --seeds 1..1000          run many seeds, and print those that fail
    pyredis lab run FILE --seed 7 --trace t.lab   run once, and save the trace
    pyredis lab run FILE --real --server b=redis-server   use real processes, with Redis as b
    pyredis lab run FILE --real --server sentinels=redis-sentinel --patience 30
    pyredis lab run FILE --story s.json           run once, and save the story
    pyredis lab run FILE --html run.html          run once, and write an interactive page
    pyredis lab run FILE --history h.jsonl        run once, and save the clients' operations
    pyredis lab history h.jsonl --html h.html     check whether a history is linearizable
    pyredis lab draw FILE --at 6s -o frame.svg    draw a moment, its messages or an animation
    pyredis lab serve                             open the sandbox in a browser
    pyredis lab site DIR                          write the sandbox as static files
    pyredis lab explain FILE --at 6s              print what each node believes and waits for
    pyredis lab compare FILE --vary quorum=1,2    compare outages and losses over many seeds
    pyredis lab new mine --from first-failover    copy a scenario to mine.txt
    pyredis lab show t.lab --node b --kind log    print a trace as text
    pyredis lab replay t.lab                      repeat a run, and compare all events
    pyredis lab shrink FILE --seed 7 -o small.txt find the smallest scenario that still fails
    pyredis lab hunt FILE --expect 'lost-writes == 0'     find the fewest faults that break this
    pyredis lab campaign --seeds 1..1000          run random replication scenarios
    pyredis lab campaign --cluster --seeds 1..100 run random cluster scenarios
    pyredis lab campaign --sentinels --without majority   disable one safeguard
    pyredis lab campaign --sentinels --without-each       disable each safeguard in turn
    pyredis lab exercises                         list the exercises
    pyredis lab start vote-rule                   write an exercise's task and a file to fill in
    pyredis lab grade vote-rule vote-rule.py      grade a file, or a folder of submissions
    pyredis lab try client-lock client-lock.py    run your client of an exercise, without marks
    pyredis lab autograder vote-rule OUT.zip      write an autograder for Gradescope
    pyredis lab run FILE --with my.py             run with your own functions in the servers

The exit status is 0 on success, 1 if a run failed, and 2 for invalid arguments or files.
"""

from __future__ import annotations

import argparse
import atexit
import gc
import importlib
import sys
from collections.abc import Sequence

from pyredis.base.starting import importing
from pyredis.lab.course.document import CourseError
from pyredis.lab.display import echo
from pyredis.lab.scenario.model import ScenarioError
from pyredis.lab.simulator import reduced_gc
from pyredis.lab.story.format import StoryError
from pyredis.tools.lab.arguments import (
    LabError,
)
from pyredis.tools.lab.files import (
    SHIPPED,
)

__all__ = ["SHIPPED", "main"]

_EPILOG = """\
to begin:
  {program} run first-failover --html run.html    see a failover
  {program} new mine --from first-failover        copy it to mine.txt, to change it
  {program} lessons                               take the course

The scenario language: {reference}
"""

# Each has a function add_commands. The help lists the commands in this order.
_MODULES = (
    *("run", "draw", "web", "scenarios", "course", "traces", "history", "hunt", "campaign"),
    *("exercises", "clients"),
)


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
    )
    commands = parser.add_subparsers(required=True, metavar="command")
    for module in _MODULES:
        importlib.import_module(f"{__name__}.{module}").add_commands(commands)
        if wanted in commands.choices:
            break
    return parser
