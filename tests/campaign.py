"""``pyredis lab campaign`` with its duration: ``python -m tests.campaign --seeds 20000 --jobs 2``.

Other options, such as ``--sentinels`` and ``--cluster``, are passed on.
"""

from __future__ import annotations

import argparse
import sys
import time

from pyredis.tools import cli


def main() -> int:
    """Run the campaign; returns the exit status."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=int, default=1000, help="how many (1000)")
    parser.add_argument("--first", type=int, default=1, help="the first of them (1)")
    parser.add_argument("--jobs", default="2", help="processes (2)")
    options, rest = parser.parse_known_args()
    seeds = f"{options.first}..{options.first + options.seeds - 1}"
    start_s = time.perf_counter()
    status = cli.main(
        ["lab", "campaign", "--seeds", seeds, "--jobs", options.jobs, *rest], "pyredis"
    )
    spent_s = time.perf_counter() - start_s
    print(f"{spent_s:.0f} s, {1000 * spent_s / options.seeds:.1f} ms a seed")
    return status


if __name__ == "__main__":
    sys.exit(main())
