"""``python -m tests.traces``: print what a refactoring must not change.

It runs every scenario file of the product and of the tests, and 20 seeds of each campaign. For each
run it prints the verdict, the number of checks made, the lost writes with their causes, and the
hash of the trace, which covers every byte sent and every line logged.

    python -m tests.traces > before.txt
    python -m tests.traces | diff before.txt -
"""

import argparse
from collections.abc import Iterator
from pathlib import Path

from pyredis.lab.scenario.model import Scenario
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.simulator import Runner, reduced_gc
from tests.lab.campaigns import GENERATORS
from tests.support.scenarios import parse_demanding

ROOT = Path(__file__).resolve().parent.parent
PARSERS = {
    "pyredis/lab/scenarios": parse_scenario,
    "tests/scenarios": parse_demanding,
    "tests/cluster/scenarios": parse_demanding,
}
"""The folders of scenarios, each with the function that reads its files."""
CAMPAIGN_SEEDS = range(1, 21)


def runs() -> Iterator[tuple[str, Scenario, int]]:
    """Yield the name, the scenario and the seed of each run."""
    for folder, parse in PARSERS.items():
        for path in sorted((ROOT / folder).rglob("*.txt")):
            name = path.relative_to(ROOT).as_posix()
            yield name, parse(path.read_text(encoding="utf-8"), name), 1
    for kind, random_scenario in GENERATORS.items():
        for seed in CAMPAIGN_SEEDS:
            yield f"campaign/{kind}/{seed}", random_scenario(seed), seed


def main() -> None:
    """Run the scenarios, and print the result of each. Every line begins with the run's name."""
    parser = argparse.ArgumentParser("python -m tests.traces", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("--only", default="", metavar="TEXT", help="runs whose name contains TEXT")
    options = parser.parse_args()
    with reduced_gc():
        for name, scenario, seed in runs():
            if options.only in name:
                outcome = Runner().run(scenario, seed)
                for line in (*outcome.lines(name), *outcome.details(), *outcome.lost):
                    print(f"{name}: {line}", flush=True)


if __name__ == "__main__":
    main()
