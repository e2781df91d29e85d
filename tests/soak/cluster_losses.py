"""Kill several primaries of a simulated cluster at the same instant.

    python -m tests.soak cluster-losses --seeds 500

Only the state machines run (``tests/cluster/world.py``). Each seed has different delays, victims
and timing. Every slot must be served again within the node timeout plus five seconds.
"""

from __future__ import annotations

import argparse
import time

from tests.cluster.world import World
from tests.soak.cluster_sizes import formed_at_once

LIMIT_MS = 5000


def outage_ms(seed: int, primaries: int, lost: int, timeout_ms: int) -> int:
    """Return how long some slot was not served; fail if the outage is too long."""
    world = World(seed, primaries=primaries, replicas=1, node_timeout_ms=timeout_ms)
    formed_at_once(world)
    assert world.run(10_000, world.is_served), f"seed {seed}: it does not begin"
    world.run(world.rng.randrange(timeout_ms))
    world.write()
    start_ms = world.now_ms
    for member in world.rng.sample(world.members[:primaries], lost):
        world.kill(member)
    assert world.run(timeout_ms + LIMIT_MS, world.is_served), f"seed {seed}: not served again"
    return world.now_ms - start_ms


def main() -> None:
    """Run all seeds, and print how long the outages were."""
    parser = argparse.ArgumentParser("python -m tests.soak cluster-losses", description=__doc__)
    parser.add_argument("--seeds", type=int, default=500)
    parser.add_argument("--primaries", type=int, default=9)
    parser.add_argument("--lost", type=int, default=4)
    parser.add_argument("--node-timeout", type=int, default=2000, help="milliseconds (2000)")
    options = parser.parse_args()
    start_s = time.process_time()
    found = sorted(
        outage_ms(seed, options.primaries, options.lost, options.node_timeout)
        for seed in range(1, options.seeds + 1)
    )
    spent_s = time.process_time() - start_s
    print(
        f"{options.lost} of {options.primaries} primaries, {options.seeds} seeds: all slots served "
        f"after {found[0]} to {found[-1]} ms, median {found[len(found) // 2]}; {spent_s:.0f} s"
    )


if __name__ == "__main__":
    main()
