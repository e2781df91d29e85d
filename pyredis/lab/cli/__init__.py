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
    pyredis lab serve                             open the sandbox in a browser
    pyredis lab site DIR                          write the sandbox as static files
    pyredis lab explain FILE --at 6s              print what each node believes and waits for
    pyredis lab compare FILE --vary quorum=1,2    compare outages and losses over many seeds
    pyredis lab new mine --from first-failover    copy a scenario to mine.txt
    pyredis lab show t.lab --node b --kind log    print a trace as text
    pyredis lab replay t.lab                      repeat a run, and compare all events
    pyredis lab shrink FILE --seed 7 -o small.txt find the smallest scenario that still fails
    pyredis lab campaign --seeds 1..1000          run random replication scenarios
    pyredis lab campaign --cluster --seeds 1..100 run random cluster scenarios
    pyredis lab campaign --sentinels --without majority   disable one safeguard
    pyredis lab campaign --sentinels --without-each       disable each safeguard in turn
    pyredis lab exercises                         list the exercises
    pyredis lab start vote-rule                   write an exercise's task and a file to fill in
    pyredis lab grade vote-rule vote-rule.py      grade a file, or a folder of submissions
    pyredis lab run FILE --with my.py             run with your own functions in the servers

The exit status is 0 on success, 1 if a run failed, and 2 for invalid arguments or files.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Sequence

from pyredis.lab.cli import campaign, course, exercises, run, scenarios, traces, web
from pyredis.lab.cli.arguments import (
    LabError,
)
from pyredis.lab.cli.files import (
    SHIPPED,
)
from pyredis.lab.course.document import CourseError
from pyredis.lab.scenario.model import ScenarioError
from pyredis.lab.simulator import reduced_gc
from pyredis.lab.story.format import StoryError

__all__ = ["SHIPPED", "main"]

_EPILOG = """\
to begin:
  {program} run first-failover --html run.html    see a failover
  {program} new mine --from first-failover        copy it to mine.txt, to change it
  {program} lessons                               take the course

The tutorial and the scenario language: {reference}
"""

# Each has a function add_commands. The help lists the commands in this order.
_MODULES = (
    run,
    web,
    scenarios,
    course,
    traces,
    campaign,
    exercises,
)


def main(arguments: Sequence[str] | None = None, program: str = "pyredis lab") -> int:
    """Run ``pyredis lab`` and return the exit status."""
    options = _parser(program).parse_args(arguments)
    try:
        with reduced_gc():
            status: int = options.run(options)
    except (LabError, CourseError, ScenarioError, StoryError) as error:
        print(f"{program}: {error}", file=sys.stderr)
        return 2
    return status


def _parser(program: str) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        program,
        description="Run replication and failover scenarios under injected faults.",
        epilog=_EPILOG.format(program=program, reference=SHIPPED.parent / "README.md"),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    commands = parser.add_subparsers(required=True, metavar="command")
    for module in _MODULES:
        module.add_commands(commands)
    return parser
