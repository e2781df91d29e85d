"""Compare pyredis with Redis in a cluster whose slots are assigned at random.

    python -m tests.soak cluster-fragmented [--nodes 20] [--primaries 5] [--node-timeout 3000]

Prints the seconds from the first ADDSLOTS until every node reports ``cluster_state:ok``, and the
server's CPU time for each of ``COMMANDS``. The exit status is 1 if ours is not up within 10 s, or
if a command takes more than three times as long as on Redis.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
import time
from functools import partial
from pathlib import Path
from random import Random
from typing import Final

from pyredis.cluster.model.slots import SLOTS
from pyredis.local.cluster import is_served
from pyredis.protocol.client.blocking import Connection
from tests.cluster.groups import knows, my_id, nodes
from tests.sentinel.groups import OURS, REDIS, Process, until
from tests.support import REDIS_SERVER

UP_MAX_S: Final = 10
RATIO_MAX: Final = 3
COMMANDS: Final = ("SAVECONFIG", "NODES", "SLOTS", "SHARDS", "INFO")
CALLS: Final = 30
PONG: Final = b"+PONG\r\n"


def cpu_ms(node: Process, subcommand: str) -> float:
    """Return the server's CPU time for one CLUSTER subcommand, as the best of three pipelines.

    The pipelines are short, so that bus traffic contributes little of the time.
    """
    times = []
    with Connection(node.target) as connection:
        for _ in range(3):
            started_s = _used_s(node)
            # The replies can have megabytes, so they are not parsed: the PONG marks their end.
            connection.socket.sendall((f"CLUSTER {subcommand}\r\n" * CALLS + "PING\r\n").encode())
            tail = b""
            while tail != PONG:
                tail = (tail + connection.take())[-len(PONG) :]
            times.append(1000 * (_used_s(node) - started_s) / CALLS)
    return min(times)


def _used_s(node: Process) -> float:
    info = node.info("cpu")
    return float(info["used_cpu_sys"]) + float(info["used_cpu_user"])


def measure(kind: str, options: argparse.Namespace) -> tuple[float, list[float]]:
    """Return the seconds until the cluster is up, and the milliseconds of each measured command."""
    rng = Random(options.seed)
    owners = [rng.randrange(options.primaries) for _ in range(SLOTS)]
    timeout = f"cluster-node-timeout {options.node_timeout}"
    with (
        tempfile.TemporaryDirectory(prefix="pyredis-fragmented-") as folder,
        nodes(Path(folder), [kind] * options.nodes, timeout) as group,
    ):
        for node in group[1:]:
            group[0]("CLUSTER", "MEET", node.host, node.port)
        ids = [my_id(node) for node in group]
        until(lambda: all(map(partial(knows, ids=ids), group)), 120, "all nodes know each other")
        started_s = time.perf_counter()
        for number, node in enumerate(group[: options.primaries]):
            share = [slot for slot, owner in enumerate(owners) if owner == number]
            assert node("CLUSTER", "ADDSLOTS", *share) == b"OK"
        until(lambda: all(map(is_served, group)), 120, "the cluster is up")
        up_s = time.perf_counter() - started_s
        return up_s, [cpu_ms(group[0], name) for name in COMMANDS]


def main() -> int:
    """Measure a Redis cluster and a pyredis cluster, and return the exit status."""
    parser = argparse.ArgumentParser("python -m tests.soak cluster-fragmented", description=__doc__)
    parser.add_argument("--nodes", type=int, default=20)
    parser.add_argument("--primaries", type=int, default=5)
    parser.add_argument("--node-timeout", type=int, default=3000)
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    results = {}
    for kind in (OURS, REDIS) if REDIS_SERVER else (OURS,):
        up_s, times = results[kind] = measure(kind, options)
        shown = ", ".join(f"{name} {ms:.2f} ms" for name, ms in zip(COMMANDS, times, strict=True))
        print(f"{kind}: up after {up_s:.1f} s, {shown}", flush=True)
    up_s, times = results[OURS]
    pairs = zip(times, results.get(REDIS, results[OURS])[1], strict=True)
    return int(up_s > UP_MAX_S or any(ours > RATIO_MAX * theirs for ours, theirs in pairs))


if __name__ == "__main__":
    sys.exit(main())
