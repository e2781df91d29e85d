"""Check the lessons and pitfalls with many seeds, or the pitfalls on real processes.

    python -m tests.soak course pitfall                  harm and cure of each, with 50 seeds
    python -m tests.soak course lesson --seeds 10        all captions, predictions and tasks
    python -m tests.soak course pitfall --redis          once each, on redis-server

The exit status is 1 if a claim does not hold.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from pyredis.lab.course.document import Document
from pyredis.lab.course.experiments import check_document, scenario_text
from pyredis.lab.course.library import installed
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.simulator import Runner, reduced_gc
from tests.soak.real_scenarios import judge


def check_expectations(document: Document, seed: int) -> Iterator[str]:
    """Yield the violations in the scenarios of a document. This records no story, so it is fast."""
    for name in document["experiments"]:
        outcome = Runner().run(parse_scenario(scenario_text(document, name)), seed)
        yield from (f"{name}: {each}" for each in outcome.violations)


def check_on_redis(document: Document) -> tuple[str, list[str]]:
    """Run both sides of a pitfall on Redis; return a verdict and the failures."""
    comparison = next(block for block in document["blocks"] if block["type"] == "compare")
    if comparison["simulator_only"]:
        return f"simulator only: {comparison['simulator_only']}", []
    verdicts, failures = [], []
    with tempfile.TemporaryDirectory() as folder:
        for name in comparison["experiments"]:
            path = Path(folder, f"{name}.txt")
            path.write_text(scenario_text(document, name))
            verdict, reasons = judge(["--patience", "30"], True, path)
            verdicts.append(f"{name} {verdict}")
            if verdict not in ("holds", "late"):
                failures += (f"{name}: {each}" for each in reasons)
    return ", ".join(verdicts), failures


def main() -> int:
    parser = argparse.ArgumentParser("python -m tests.soak course", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("kind", choices=("lesson", "pitfall"))
    parser.add_argument("--only", nargs="+", metavar="NAME")
    parser.add_argument("--seeds", type=int, default=50, help="how many (50)")
    parser.add_argument("--redis", action="store_true", help="run the pitfalls on redis-server")
    options = parser.parse_args()
    documents = installed(options.kind)
    if unknown := set(options.only or ()) - {each["name"] for each in documents}:
        parser.error(f"there is no {options.kind} {unknown.pop()}")
    if options.redis and options.kind == "lesson":
        parser.error("--redis is for pitfalls")
    check = check_document if options.kind == "lesson" else check_expectations
    status = 0
    for document in documents:
        if options.only and document["name"] not in options.only:
            continue
        if options.redis:
            verdict, failures = check_on_redis(document)
        else:
            found = {seed: [*check(document, seed)] for seed in range(1, options.seeds + 1)}
            verdict = f"{sum(not each for each in found.values())} of {options.seeds} seeds"
            failures = [f"seed {seed}: {text}" for seed in found for text in found[seed]]
        print(f"{document['name']:20}{verdict}", *failures, sep="\n    ", flush=True)
        status |= bool(failures)
    return status


if __name__ == "__main__":
    with reduced_gc():
        sys.exit(main())
