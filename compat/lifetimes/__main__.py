"""Compare expiry and eviction over time with Redis 8.8, on workloads that mix kinds of keys.

    python -m compat.lifetimes --seeds 1..20            pyredis compared with Redis
    python -m compat.lifetimes --seeds 7 -v             one workload, with all its measures
    python -m compat.lifetimes --seeds 1..20 --itself   Redis compared with Redis

A workload takes about ten seconds. The exit status is 1 if one exceeds a tolerance.

A seed determines an eviction policy and a mix of keys. The measures include the hit rate, the share
of evicted keys, and the share that have expired but are still in memory. They depend on how many
keys fit, so each server gets its own maxmemory, and longer names for the kinds of key that are
cheaper there. Each value of pyredis must lie between those of two Redis servers with 5 % less and
5 % more room. The tolerances in ``verdict.py`` come from comparing Redis with itself.
"""

import argparse
import shlex
import sys
from functools import partial
from typing import Final

from compat.environments import process_pool, redis_server
from compat.lifetimes.run import Contestant, run
from compat.lifetimes.verdict import TOLERANCES, Gap, widest_gaps
from compat.lifetimes.workload import draw
from pyredis import local

ROOM_ERROR: Final = 0.05
"""The share by which one Redis gets too little room for data, and another too much."""


def compare(reference: local.Program, program: local.Program, seed: int) -> list[Gap]:
    """Run the workload of a seed, and return the widest gap of each measure."""
    contestants = [
        Contestant(program),
        Contestant(reference, 1 - ROOM_ERROR),
        Contestant(reference, 1 + ROOM_ERROR),
    ]
    return widest_gaps(*run(draw(seed), contestants))


def report(seed: int, gaps: list[Gap], *, is_verbose: bool) -> bool:
    """Print the result of a workload, and return whether it is within the tolerances."""
    workload = draw(seed)
    agrees = all(gap.is_tolerated for gap in gaps)
    print(f"seed {seed} {'agrees' if agrees else 'DIFFERS'}: {workload}")
    if is_verbose or not agrees:
        for population in workload.populations:
            print(f"    {population}")
    for gap in gaps:
        if is_verbose or not gap.is_tolerated:
            print(f"  {' ' if gap.is_tolerated else '!'} {gap}")
    sys.stdout.flush()
    return agrees


def seed_range(text: str) -> range:
    """Parse ``A..B``, which includes B, or a single number."""
    first, _, last = text.partition("..")
    return range(int(first), int(last or first) + 1)


def main() -> int:
    """Run the command line, and return the exit status."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("--seeds", type=seed_range, default="1..10", help="A..B or a number (default: 1..10)")
    add("--jobs", type=int, default=4, help="workloads at a time (default: 4)")
    add("--itself", action="store_true", help="put Redis in the place of pyredis")
    add("--program", type=shlex.split, default=local.STAND_IN, help="a server in place of pyredis")
    add("-v", "--verbose", action="store_true", help="print all measures")
    options = parser.parse_args()
    reference = (redis_server(),)
    other = reference if options.itself else tuple(options.program)
    agreed = 0
    largest = dict.fromkeys(TOLERANCES, 0.0)
    with process_pool(options.jobs) as pool:
        results = pool.map(partial(compare, reference, other), options.seeds)
        for seed, gaps in zip(options.seeds, results, strict=True):
            agreed += report(seed, gaps, is_verbose=options.verbose)
            for gap in gaps:
                largest[gap.measure] = max(largest[gap.measure], gap.distance)
    for measure, distance in largest.items():
        print(f"{measure:24} largest distance {distance:.3f}, tolerance {TOLERANCES[measure]:.3f}")
    print(f"{agreed} of {len(options.seeds)} workloads are within the tolerances")
    return 0 if agreed == len(options.seeds) else 1


if __name__ == "__main__":
    sys.exit(main())
