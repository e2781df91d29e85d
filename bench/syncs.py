"""`python -m bench.syncs`: how often a server waits for its disk, in pyredis and in Redis.

A sync in the main thread stops all clients and heartbeats. So on a slow disk, their number decides
how long an event takes. This program counts them with strace, summed over the nodes of a group.
With --sync-ms, strace also delays each of them.
"""

import argparse
import contextlib
import time
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from compat.environments import redis_server
from pyredis import local

_TRACE_FILE = "syncs.trace"
# Without -f, strace follows neither threads nor children. With -D, the server keeps its process ID.
_STRACE = ("strace", "-D", "-A", "-o", _TRACE_FILE, "-e", "trace=fsync,fdatasync")
_PATIENCE_S = 60
_QUIET_S = 1.5  # A cluster node may postpone a sync by a second.
_WRITES = 20
_NO_SYNC_DELAY = "repl-diskless-sync-delay 0"


class Cost(NamedTuple):
    """What an event has taken."""

    syncs: int
    duration_s: float

    def __str__(self) -> str:
        return f"{self.syncs} ({self.duration_s:.1f} s)"


class Counts:
    """The syncs of one program, by event."""

    def __init__(self, program: Sequence[str], sync_ms: int) -> None:
        delay = f"inject=fsync,fdatasync:delay_exit={sync_ms}ms"
        self.program = (*_STRACE, "-e", delay, *program)
        self.by_event: dict[str, Cost] = {}

    @contextlib.contextmanager
    def during(self, event: str, nodes: Sequence[local.Member]) -> Iterator[None]:
        """Count the syncs of these nodes within a block."""
        before = _syncs_so_far(nodes)
        start_s = time.perf_counter()
        yield
        self.by_event[event] = Cost(_syncs_so_far(nodes) - before, time.perf_counter() - start_s)


def _await_quiet(nodes: Sequence[local.Member]) -> None:
    """Wait for the syncs that earlier events have postponed."""
    while True:
        before = _syncs_so_far(nodes)
        time.sleep(_QUIET_S)
        if _syncs_so_far(nodes) == before:
            return


def _syncs_so_far(nodes: Sequence[local.Member]) -> int:
    traces = (node.folder / _TRACE_FILE for node in nodes)
    return sum(trace.read_text().count("sync(") for trace in traces if trace.exists())


def _await_rewrite(node: local.Member) -> None:
    def is_done() -> bool:
        info = node.info("persistence")
        return info["aof_rewrite_in_progress"] == info["aof_rewrite_scheduled"] == "0"

    local.wait_until(is_done, _PATIENCE_S)


def server(counts: Counts) -> None:
    """Count the syncs of a server with an AOF, and of its replica."""
    directives = ["appendonly yes", _NO_SYNC_DELAY]
    with local.LocalReplicationGroup([counts.program] * 2, directives) as group:
        primary, replica = group.servers
        for policy in ("always", "everysec"):
            primary.call("CONFIG", "SET", "appendfsync", policy)
            with counts.during(f"{_WRITES} writes, appendfsync {policy}", [primary]):
                for _ in range(_WRITES):
                    primary.call("INCR", "count")
        # The child needs half a second, so that its start and its end can be told apart.
        primary.call("CONFIG", "SET", "rdb-key-save-delay", 500_000)
        with counts.during("the start of an AOF rewrite", [primary]):
            primary.call("BGREWRITEAOF")
        with counts.during("the end of an AOF rewrite", [primary]):
            _await_rewrite(primary)
        for command in ("SAVE", "CONFIG REWRITE"):
            with counts.during(command, [primary]):
                primary.call(*command.split())
        with counts.during("the promotion of a replica", [replica]):
            replica.call("REPLICAOF", "NO", "ONE")
        with counts.during("a full sync of a replica with an AOF", [replica]):
            replica.call("REPLICAOF", *primary.address)
            group.wait_until_stable()
            _await_rewrite(replica)


def sentinel(counts: Counts) -> None:
    """Count the syncs of a failover with three servers and three Sentinels."""
    sentinels = [("sh", "-c", 'exec "$@" --sentinel', "sh", *counts.program)] * 3
    group = local.LocalSentinelGroup(
        [counts.program] * 3, sentinels, down_after_ms=2000, directives=[_NO_SYNC_DELAY]
    )
    with group:
        nodes = [*group.servers, *group.sentinels]
        old = group.primary()
        _await_quiet(nodes)
        with counts.during("a failover under Sentinel", nodes):
            old.kill()
            group.wait_for_failover(old)


def cluster(counts: Counts) -> None:
    """Count the syncs of a failover in a cluster of six nodes."""
    shards = [[counts.program] * 2] * 3
    with local.LocalCluster(shards, node_timeout_ms=3000, directives=[_NO_SYNC_DELAY]) as group:
        _await_quiet(group.servers)
        with counts.during("the same, until all nodes have saved it", group.servers):
            with counts.during("a failover in a cluster", group.servers):
                group.shards[0].fail_over()
            _await_quiet(group.servers)


CASES = {case.__name__: case for case in (server, sentinel, cluster)}


def main() -> None:
    """Print the counts as a table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", nargs="+", choices=CASES, default=CASES, help="default: all")
    parser.add_argument("--sync-ms", type=int, default=0, help="the delay of each sync")
    options = parser.parse_args()
    print("| syncs in the main thread | pyredis | Redis |\n|---|--:|--:|")
    for name in options.only:
        ours = Counts(local.PYREDIS, options.sync_ms)
        theirs = Counts([redis_server()], options.sync_ms)
        CASES[name](ours)
        CASES[name](theirs)
        for event, cost in ours.by_event.items():
            print(f"| {event} | {cost} | {theirs.by_event[event]} |", flush=True)


if __name__ == "__main__":
    main()
