"""`python -m bench.cluster_failover`: how long the slots of a killed primary have no owner.

    python -m bench.cluster_failover --trials 30              everything, in ten minutes
    python -m bench.cluster_failover --trials 5 --only 2000   some of it

A trial: a primary is killed (SIGKILL), and a client writes to its replica, again and again. The
time from the kill to the first acknowledged write counts. The node timeout is a part of it that
nobody can save.

Most of a trial is waiting. So clusters of Redis, of ours, and of both kinds run side by side, each
at its own pace, and in each of them three shards take turns: while one is without its primary,
the one before gets its old primary back as a replica.

In ``mixed`` each shard has one node of each kind, so a majority mostly needs a voter of Redis.
``mostly-ours`` has the same three shards, and four of ours that only vote. The difference between
the two is the time by which Redis' voters suspect later.
"""

import sys
import tempfile
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import cycle, islice
from pathlib import Path
from typing import Final

from bench.failover import line, run
from bench.report import Line
from tests.cluster.groups import Shard, shards
from tests.sentinel.groups import OURS, REDIS

SIDE_BY_SIDE: Final = 2  # clusters of each make
KEYS: Final = 10_000  # in each shard
MIXED: Final = [(OURS, REDIS), (REDIS, OURS), (OURS, REDIS)]
MAKES: Final = {
    "Redis": [(REDIS, REDIS)] * 3,
    "ours": [(OURS, OURS)] * 3,
    "mixed": MIXED,
    "mostly-ours": MIXED + [(OURS, OURS)] * 4,
}
CASES: Final = [
    (f"{kind}-{timeout_ms}", kind, timeout_ms, timeout_ms + more_ms)
    for timeout_ms in (1000, 2000, 5000)
    for kind, more_ms in (("ours", 500), ("mixed", 1100), ("mostly-ours", 1100))
]
"""Name, make, node timeout, and what the median is to reach."""


def trials_of(make: Sequence[tuple[str, str]], timeout_ms: int, trials: int) -> list[float]:
    """Run one cluster; returns the milliseconds of each trial."""
    spent = []
    with (
        tempfile.TemporaryDirectory(prefix="pyredis-bench-") as folder,
        shards(Path(folder) / "nodes", make, f"cluster-node-timeout {timeout_ms}") as group,
    ):
        tried = group[: len(MIXED)]
        for shard in tried:
            fill(shard)
        for shard in islice(cycle(tried), trials):
            shard.wait_until_whole()
            spent.append(shard.fail_over() * 1000)
            shard.replica.launch()
    return spent


def fill(shard: Shard) -> None:
    """Give a shard its data."""
    for first in range(0, KEYS, 1000):
        pairs = [
            word
            for at in range(first, first + 1000)
            for word in (f"{{{shard.key}}}{at}", "x" * 100)
        ]
        assert shard.primary("MSET", *pairs) == b"OK"


def measure(
    kind: str, timeout_ms: int, goal_ms: int, known: dict[int, list[float]], trials: int
) -> Line:
    """Return the figures of a make; ``known`` keeps those of Redis."""
    kinds = [kind] if timeout_ms in known else ["Redis", kind]
    shares = [
        trials * (at + 1) // SIDE_BY_SIDE - trials * at // SIDE_BY_SIDE
        for at in range(SIDE_BY_SIDE)
    ]
    with ThreadPoolExecutor() as pool:
        running = {
            each: [
                pool.submit(trials_of, MAKES[each], timeout_ms, share) for share in shares if share
            ]
            for each in kinds
        }
        spent = {
            each: [ms for future in found for ms in future.result()]
            for each, found in running.items()
        }
    if "Redis" in spent:
        known[timeout_ms] = spent["Redis"]
    title = f"SIGKILL, node timeout {timeout_ms}, {kind}"
    return line(title, known[timeout_ms], spent[kind], goal_ms)


def main(arguments: list[str] | None = None) -> int:
    """The command line."""
    known: dict[int, list[float]] = {}
    cases = [(name, partial(measure, *rest, known)) for name, *rest in CASES]
    return run(
        "Failover in a cluster", "python -m bench.cluster_failover", __doc__, cases, arguments
    )


if __name__ == "__main__":
    sys.exit(main())
