"""Measure the bus traffic of simulated clusters of many sizes.

    python -m tests.soak cluster-sizes 6 10 30 100 300

Only the state machines run (``tests/cluster/world.py``), half of them replicas. Up to 100 nodes are
joined by MEET; larger clusters start from a ``nodes.conf`` that lists all nodes. The idle traffic
is measured for a while. Then a tenth of the nodes, all of them primaries, are killed.
"""

from __future__ import annotations

import argparse
import time

from pyredis.protocol.nodes import InitialNode, nodes_conf
from tests.cluster.world import World

INTRODUCED_MAX = 100
SETTLE_MS = 10_000
WATCHED_MS = 10_000
LIMIT_MS = 120_000


def formed(size: int, timeout_ms: int) -> World:
    """Return a cluster of the given size with all links open."""
    world = World(1, primaries=size // 2, replicas=1, node_timeout_ms=timeout_ms)
    if size <= INTRODUCED_MAX:
        world.form()
    else:
        formed_at_once(world)
    world.run(SETTLE_MS)
    return world


def formed_at_once(world: World) -> None:
    """Restart all nodes as members of a cluster. Each primary has one replica."""
    places = [InitialNode(member.id, member.host, member.port) for member in world.members]
    shards = list(zip(places, places[world.shards :], strict=False))
    for member, place in zip(world.members, places, strict=True):
        member.file = nodes_conf(shards, place.node_id)
        member.start()


def draw(rates: dict[int, float], timeout_ms: int, path: str) -> None:
    """Write a chart of the bytes that a node sends per second, by cluster size."""
    from matplotlib import rc_context
    from matplotlib.figure import Figure

    figure = Figure(figsize=(6, 3.5), layout="constrained")
    axes = figure.subplots()
    axes.loglog(list(rates), [rate / 1000 for rate in rates.values()], marker="o")
    for size, rate in rates.items():
        point = size, rate / 1000
        axes.annotate(f"{point[1]:.1f}", point, (-14, 7), textcoords="offset points")
    axes.set_xticks(list(rates), list(map(str, rates)))
    axes.margins(0.1)
    axes.set(xlabel="nodes", ylabel="kB a second, sent by each node")
    axes.set_title(f"The bus of a healthy cluster, cluster-node-timeout {timeout_ms}")
    with rc_context({"svg.fonttype": "none"}):
        figure.savefig(path, metadata={"Date": None})


def main() -> None:
    """Print a line for each size."""
    parser = argparse.ArgumentParser("python -m tests.soak cluster-sizes", description=__doc__)
    parser.add_argument("sizes", type=int, nargs="+", help="numbers of nodes, all even")
    parser.add_argument("--node-timeout", type=int, default=15_000, help="milliseconds (15000)")
    parser.add_argument("--only-watch", action="store_true", help="skip the kills, which take long")
    parser.add_argument("--chart", metavar="FILE", help="draw the bytes; needs the extra [chart]")
    options = parser.parse_args()
    rates: dict[int, float] = {}
    print("nodes  messages/s  bytes/s by each node  all slots served  CPU seconds", flush=True)
    for size in options.sizes:
        start_s = time.process_time()
        world = formed(size, options.node_timeout)
        assert world.is_served()
        world.packets = world.bytes = 0
        world.run(WATCHED_MS)
        node_seconds = WATCHED_MS / 1000 * size
        messages, rate = world.packets / node_seconds, world.bytes / node_seconds
        lost_ms = world.now_ms
        for member in world.members[: 0 if options.only_watch else max(1, size // 10)]:
            world.kill(member)
        assert world.run(LIMIT_MS, world.is_served), "some slots are not served any more"
        lost = f"after {(world.now_ms - lost_ms) / 1000:.1f} s"
        spent_s = time.process_time() - start_s
        line = f"{size:5} {messages:11.1f} {rate:21.0f} {lost:>17} {spent_s:12.0f}"
        print(line, flush=True)
        rates[size] = rate
    if options.chart:
        draw(rates, options.node_timeout, options.chart)


if __name__ == "__main__":
    main()
