"""`python -m bench.cluster_failover`: how long the slots of a killed primary are unavailable.

    python -m bench.cluster_failover --trials 30                   everything, in ten minutes
    python -m bench.cluster_failover --trials 5 --only ours-2000   one case

In each trial a primary is killed (SIGKILL) and a client keeps trying to write to its replica. The
result is the time from the kill to the first acknowledged write, which necessarily includes the
node timeout.

A trial is mostly waiting, so Redis, pyredis and mixed clusters run concurrently. Within each, the
trials rotate over three shards: while one fails over, the previous one regains its old primary as a
replica.

In ``mixed``, each shard has one Redis node and one pyredis node, so a majority usually needs a
Redis voter. ``mostly-ours`` has the same three shards plus four pyredis shards that only vote. The
difference between the two is the extra time that Redis voters take to flag the primary as PFAIL.
"""

import sys
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import cycle, islice
from typing import Final

from bench.failover import line, run
from bench.report import Line
from pyredis.local import PYREDIS, REDIS, LocalCluster, Program, Shard

CONCURRENT_CLUSTERS: Final = 2  # concurrent clusters of each kind
KEYS: Final = 10_000  # in each shard
MIXED: Final = [(PYREDIS, REDIS), (REDIS, PYREDIS), (PYREDIS, REDIS)]
CLUSTERS: Final = {
    "Redis": [(REDIS, REDIS)] * 3,
    "ours": [(PYREDIS, PYREDIS)] * 3,
    "mixed": MIXED,
    "mostly-ours": MIXED + [(PYREDIS, PYREDIS)] * 4,
}
CASES: Final = [
    (f"{kind}-{timeout_ms}", kind, timeout_ms)
    for timeout_ms in (1000, 2000, 5000)
    for kind in ("ours", "mixed", "mostly-ours")
]
"""Each case is (name, kind of cluster, node timeout in ms)."""


def trials_of(shards: Sequence[Sequence[Program]], timeout_ms: int, trials: int) -> list[float]:
    """Run trials on one cluster and return the failover time of each, in ms."""
    times_ms = []
    with LocalCluster(shards, node_timeout_ms=timeout_ms) as cluster:
        tried = cluster.shards[: len(MIXED)]
        for shard in tried:
            fill(shard)
        for shard in islice(cycle(tried), trials):
            shard.restore()
            times_ms.append(shard.fail_over() * 1000)
            shard.replica.launch()
    return times_ms


def fill(shard: Shard) -> None:
    """Write ``KEYS`` keys to a shard."""
    for first in range(0, KEYS, 1000):
        pairs = [
            word
            for at in range(first, first + 1000)
            for word in (f"{{{shard.key}}}{at}", "x" * 100)
        ]
        shard.primary.call("MSET", *pairs)


def measure(kind: str, timeout_ms: int, known: dict[int, list[float]], trials: int) -> Line:
    """Measure one kind of cluster against Redis. ``known`` caches Redis' times by node timeout."""
    kinds = [kind] if timeout_ms in known else ["Redis", kind]
    shares = [
        trials * (at + 1) // CONCURRENT_CLUSTERS - trials * at // CONCURRENT_CLUSTERS
        for at in range(CONCURRENT_CLUSTERS)
    ]
    with ThreadPoolExecutor() as pool:
        running = {
            each: [
                pool.submit(trials_of, CLUSTERS[each], timeout_ms, share)
                for share in shares
                if share
            ]
            for each in kinds
        }
        times_ms = {
            each: [ms for future in found for ms in future.result()]
            for each, found in running.items()
        }
    if "Redis" in times_ms:
        known[timeout_ms] = times_ms["Redis"]
    title = f"SIGKILL, node timeout {timeout_ms}, {kind}"
    return line(title, known[timeout_ms], times_ms[kind])


def main(arguments: list[str] | None = None) -> int:
    """Run the command-line interface and return the exit status."""
    known: dict[int, list[float]] = {}
    cases = [(name, partial(measure, *rest, known)) for name, *rest in CASES]
    return run(
        "Failover in a cluster", "python -m bench.cluster_failover", __doc__, cases, arguments
    )


if __name__ == "__main__":
    sys.exit(main())
