"""Runs Raft groups under random faults, slowness and damage. A single seed prints its faults."""

import argparse
import sys
from collections.abc import Iterator, Sequence
from functools import partial

from pyredis.lab.raft.safeguards import SAFEGUARDS
from pyredis.lab.simulator import map_seeds
from pyredis.tools.lab.arguments import seed_range
from tests.raft.simulation.runs import Result, Theme, simulate


def summary(results: Sequence[Result]) -> Iterator[str]:
    """Yield the lines that say what the runs have covered."""
    for theme in Theme:
        if own := [each for each in results if each.theme is theme]:
            slowest = max(each.service_timeouts for each in own)
            service = f"writes resumed within {slowest:.1f} election timeouts of the last repair"
            yield f"{theme.name.lower()}: {len(own)} runs; {service}"
    forked = sum(each.is_forked for each in results)
    down = sum(each.has_lost_majority for each in results)
    yield f"Damage forked the log in {forked} runs, and left no intact majority in {down}."
    failed = sum(bool(each.problems) for each in results)
    acknowledged = sum(each.acknowledged for each in results)
    yield f"{len(results)} runs, {failed} failed; {acknowledged:,} operations acknowledged"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=seed_range, default=range(1, 101), metavar="A..B")
    parser.add_argument("--theme", choices=[each.name.lower() for each in Theme])
    parser.add_argument("--without", choices=[each.name for each in SAFEGUARDS], metavar="NAME")
    parser.add_argument("--jobs", type=int, default=1, help="the number of processes")
    options = parser.parse_args()
    seeds = [seed for seed in options.seeds if options.theme in (None, Theme.of(seed).name.lower())]
    run = partial(simulate, removed=[options.without] if options.without else [])
    results = []
    for seed, result in zip(seeds, map_seeds(run, seeds, options.jobs), strict=True):
        results.append(result)
        if result.problems:
            print(f"seed {seed}: {result.problems[0]}", flush=True)
            if options.without:
                return 1
        if len(seeds) == 1:
            print(*result.story, sep="\n")
    print(*summary(results), sep="\n")
    return int(any(each.problems for each in results))


if __name__ == "__main__":
    sys.exit(main())
