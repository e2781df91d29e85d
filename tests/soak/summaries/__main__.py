"""Check each sentence of the summaries that ``lab run`` prints against a second, observed run.

    python -m tests.soak summaries course                  all runs of the lessons and pitfalls
    python -m tests.soak summaries random --seeds 1..100   scenarios such as students write

The checker reads only the printed text. It shares no code with ``pyredis/lab/story``: its evidence
is the trace, the servers' logs and memory, and further runs without each step that is called a
cause. A line of no known form is an error, too.
"""

import argparse
import sys
from collections.abc import Iterator

from pyredis.course.experiments import scenario_text
from pyredis.course.library import installed
from pyredis.lab.simulator import reduced_gc
from pyredis.tools.lab.arguments import seed_range
from tests.soak.summaries.checker import Case, problems, tell
from tests.soak.summaries.scenarios import random_text


def course() -> Iterator[Case]:
    """Yield the runs of all lessons and pitfalls."""
    for kind in ("lesson", "pitfall"):
        for document in installed(kind):
            for name, experiment in document["experiments"].items():
                text, without = scenario_text(document, name), tuple(experiment["without"])
                yield Case(f"{kind}/{document['name']}/{name}", text, 1, without)


def main() -> int:
    """Check the chosen summaries, and return the exit status."""
    parser = argparse.ArgumentParser("python -m tests.soak summaries", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("what", choices=("course", "random"))
    parser.add_argument("--seeds", type=seed_range, default=range(1, 101), metavar="A..B")
    parser.add_argument("--only", default="", metavar="TEXT", help="the runs whose name has this")
    options = parser.parse_args()
    drawn = (Case(f"seed {seed}", random_text(seed), seed) for seed in options.seeds)
    runs = lines = failed = 0
    with reduced_gc():
        for case in course() if options.what == "course" else drawn:
            if options.only in case.name:
                told = tell(case)
                found = [*problems(case, told)]
                runs, lines, failed = runs + 1, lines + len(told.summary), failed + bool(found)
                print(*(f"{case.name}: {each}\n" for each in found), sep="", end="", flush=True)
    print(f"{runs} summaries with {lines} lines, {failed} with a false or unknown sentence")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
