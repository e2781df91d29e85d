"""Check that each lost write has a story without gaps, and that the cards show the servers' data.

    python -m tests.soak stories --seeds 1..300

A seed is an experiment such as a student makes by clicking, with Redis' or pyredis' defaults, and
without persistence, with snapshots or with an AOF. An observer reads the servers after each of
their batches. The cards are made by the page's own code, which needs Node.js.
"""

import argparse
import sys

from pyredis.lab.simulator import reduced_gc
from pyredis.tools.lab.arguments import seed_range
from tests.soak.stories.checker import check
from tests.soak.stories.experiments import random_experiment


def main() -> int:
    """Check the runs of the chosen seeds, and return the exit status."""
    parser = argparse.ArgumentParser("python -m tests.soak stories", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("--seeds", type=seed_range, default=range(1, 101), metavar="A..B")
    seeds = parser.parse_args().seeds
    lost = cards = failed = 0
    with reduced_gc():
        for seed in seeds:
            result = check(random_experiment(seed), seed)
            lost += result.lost_writes
            cards += result.cards
            failed += bool(result.problems)
            for problem in result.problems[:3]:
                print(f"seed {seed}: {problem}", flush=True)
    print(f"{len(seeds)} runs with {lost} lost writes and {cards} cards, {failed} with a problem")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
