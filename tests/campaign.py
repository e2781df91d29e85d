"""Random scenarios with statistics: ``python -m tests.campaign --seeds 20000 --jobs 2``.

Each seed gives a random deployment, load and faults (``pyredis/sim/campaign.py``). A seed that
fails is printed with its violation. ``pyredis lab campaign --seeds N..N --show`` prints its
scenario, which can be run and shrunk like any other.
"""

from __future__ import annotations

import argparse
import sys
import time
from collections import Counter

from cluster.lab.kind import CLUSTERS
from pyredis.sim.runner import Runner, few_collections
from sentinel.lab.kind import SENTINELS

_ENOUGH = 100
"""With so many seeds every check must have been made."""


def main() -> int:
    """Run them; returns the exit status."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=int, default=1000, help="how many (1000)")
    parser.add_argument("--first", type=int, default=1, help="the first of them (1)")
    parser.add_argument("--jobs", type=int, default=2, help="processes (2)")
    parser.add_argument("--sentinels", action="store_true", help="groups that Sentinels watch")
    parser.add_argument("--cluster", action="store_true", help="clusters")
    options = parser.parse_args()
    totals: Counter[str] = Counter()
    looked: Counter[str] = Counter()
    failed = 0
    start_s = time.perf_counter()
    seeds = range(options.first, options.first + options.seeds)
    kind = CLUSTERS if options.cluster else SENTINELS if options.sentinels else None
    outcomes = Runner(kind).run_campaign(seeds, options.jobs)
    for done, outcome in enumerate(outcomes, 1):
        totals.update(outcome.counters)
        looked.update(outcome.checks_made)
        totals["virtual seconds"] += outcome.scenario.end_us // 1_000_000
        totals["faults"] += len(outcome.scenario.steps)
        if not outcome.succeeded:
            failed += 1
            print(f"seed {outcome.seed} FAILED at {outcome.violations[0]}", flush=True)
        if done % 1000 == 0:
            print(f"{done} seeds, {failed} failed", flush=True)
    spent_s = time.perf_counter() - start_s
    print(f"{len(seeds)} seeds in {spent_s:.0f} s, {1000 * spent_s / len(seeds):.1f} ms a seed")
    print(", ".join(f"{name} {value}" for name, value in sorted(totals.items())))
    print("checks made: " + ", ".join(f"{kind} {times}" for kind, times in looked.items()))
    idle = [kind for kind, times in looked.items() if not times]
    if idle:
        print(f"checks that were never made: {', '.join(idle)}")
    print(f"{failed} failed")
    return 1 if failed or (idle and len(seeds) >= _ENOUGH) else 0


if __name__ == "__main__":
    with few_collections():
        sys.exit(main())
