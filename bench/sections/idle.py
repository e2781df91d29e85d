"""Measures the CPU time of deployments that have no clients: a node, a Sentinel group, a cluster.

All use their default timeouts, since shorter ones cause more heartbeats. They run the programs that
``pyredis.local`` finds, whatever ``--ours`` and ``--redis`` say.
"""

import time
from collections.abc import Iterator, Sequence
from statistics import mean

from bench.report import Line, Table
from bench.servers import cpu_time_s
from pyredis import local

_SETTLE_S = 2.0


def cpu_percent(members: Sequence[local.Member], duration_s: float) -> list[float]:
    """Return the share of a core that each process uses during a pause."""
    time.sleep(_SETTLE_S)
    before_s = [cpu_time_s(member) for member in members]
    time.sleep(duration_s)
    return [
        100 * (cpu_time_s(member) - start_s) / duration_s
        for member, start_s in zip(members, before_s, strict=True)
    ]


def measure(
    server: local.Program, sentinel: local.Program, duration_s: float
) -> Iterator[tuple[str, float]]:
    """Yield each kind of process with its CPU use in percent."""
    with local.LocalReplicationGroup([server]) as alone:
        yield "a single node", cpu_percent(alone.members, duration_s)[0]
    with local.LocalSentinelGroup([server] * 3, [sentinel] * 3, down_after_ms=30_000) as group:
        shares = cpu_percent([*group.servers, *group.sentinels], duration_s)
        yield "one of 3 monitored nodes", mean(shares[:3])
        yield "one of 3 Sentinels", mean(shares[3:])
    with local.LocalCluster([[server] * 2] * 3, node_timeout_ms=15_000) as cluster:
        yield "one of 6 cluster nodes", mean(cpu_percent(cluster.members, duration_s))


def table(duration_s: float) -> Table:
    """Return a table of the idle CPU use of both servers."""
    redis = dict(measure(local.REDIS, local.REDIS_SENTINEL, duration_s))
    lines = [
        Line(name, {"redis %": redis[name], "ours %": share, "ratio": share / redis[name]})
        for name, share in measure(local.PYREDIS, local.PYREDIS_SENTINEL, duration_s)
    ]
    return Table("CPU use without clients, in percent of a core", lines)
