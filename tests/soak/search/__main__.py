"""Compare search with a brute-force reference, on random commands, restarts and failovers.

    python -m tests.soak search                       # 100,000 steps
    python -m tests.soak search --seed 7 --runs 1     # repeat one run

The runs take turns with Sentinel groups (RDB files, and both kinds of AOF) and Raft groups.
"""

import argparse
from collections import Counter

from tests.soak.search.run import GROUPS, run


def main() -> None:
    """Run the comparison, which ends with a traceback at the first disagreement."""
    parser = argparse.ArgumentParser("python -m tests.soak search", description=__doc__)
    parser.add_argument("--seed", type=int, default=1, help="of the first run (1)")
    parser.add_argument("--runs", type=int, default=40)
    parser.add_argument("--steps", type=int, default=2500, help="of each run (2500)")
    options = parser.parse_args()
    counts: Counter[str] = Counter()
    for seed in range(options.seed, options.seed + options.runs):
        kind = list(GROUPS)[seed % len(GROUPS)]
        counts += run(kind, seed, options.steps)
        print(f"seed {seed}, {kind}: agrees", flush=True)
    for name, count in counts.most_common():
        print(f"{count:>8} {name}")
    print(f"The reference agrees over {options.runs * options.steps} steps.")


if __name__ == "__main__":
    main()
