"""Check the lessons and pitfalls with many seeds.

    python -m tests.soak course pitfall                  harm and cure of each, with 50 seeds
    python -m tests.soak course lesson --seeds 10        predictions, tasks; captions with seed 1

The exit status is 1 if a claim does not hold. ``compat.scenarios.claims`` checks them on Redis.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Iterator

from pyredis.lab.course.document import Document
from pyredis.lab.course.experiments import check_document, scenario_text
from pyredis.lab.course.library import installed
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.simulator import Runner, reduced_gc


def check_expectations(document: Document, seed: int) -> Iterator[str]:
    """Yield the violations in the scenarios of a document. This records no story, so it is fast."""
    for name in document["experiments"]:
        outcome = Runner().run(parse_scenario(scenario_text(document, name)), seed)
        yield from (f"{name}: {each}" for each in outcome.violations)


def main() -> int:
    parser = argparse.ArgumentParser("python -m tests.soak course", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("kind", choices=("lesson", "pitfall"))
    parser.add_argument("--only", nargs="+", metavar="NAME")
    parser.add_argument("--seeds", type=int, default=50, help="how many (50)")
    options = parser.parse_args()
    documents = installed(options.kind)
    if unknown := set(options.only or ()) - {each["name"] for each in documents}:
        parser.error(f"there is no {options.kind} {unknown.pop()}")
    check = check_document if options.kind == "lesson" else check_expectations
    status = 0
    for document in documents:
        if options.only and document["name"] not in options.only:
            continue
        found = {seed: [*check(document, seed)] for seed in range(1, options.seeds + 1)}
        verdict = f"{sum(not each for each in found.values())} of {options.seeds} seeds"
        failures = [f"seed {seed}: {text}" for seed in found for text in found[seed]]
        print(f"{document['name']:20}{verdict}", *failures, sep="\n    ", flush=True)
        status |= bool(failures)
    return status


if __name__ == "__main__":
    with reduced_gc():
        sys.exit(main())
