"""Check the lessons and pitfalls with many seeds.

    python -m tests.soak course pitfall                  each pitfall, with 50 seeds
    python -m tests.soak course lesson --seeds 1..10     each lesson, with 10

Expectations, predictions and tasks are checked with every seed, and captions with the seed 1.
The exit status is 1 if a claim does not hold. ``compat.scenarios.claims`` checks them on Redis.
"""

import argparse
import sys

from pyredis.course.claims import check_document
from pyredis.course.library import installed
from pyredis.lab.simulator import reduced_gc
from pyredis.tools.lab.arguments import seed_range


def main() -> int:
    parser = argparse.ArgumentParser("python -m tests.soak course", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("kind", choices=("lesson", "pitfall"))
    parser.add_argument("--only", nargs="+", metavar="NAME")
    parser.add_argument("--seeds", type=seed_range, default=range(1, 51), metavar="A..B")
    options = parser.parse_args()
    documents = installed(options.kind)
    if unknown := set(options.only or ()) - {each["name"] for each in documents}:
        parser.error(f"there is no {options.kind} {unknown.pop()}")
    status = 0
    for document in documents:
        if options.only and document["name"] not in options.only:
            continue
        found = {seed: [*check_document(document, seed)] for seed in options.seeds}
        verdict = f"{sum(not each for each in found.values())} of {len(found)} seeds"
        failures = [f"seed {seed}: {text}" for seed in found for text in found[seed]]
        print(f"{document['name']:20}{verdict}", *failures, sep="\n    ", flush=True)
        status |= bool(failures)
    return status


if __name__ == "__main__":
    with reduced_gc():
        sys.exit(main())
