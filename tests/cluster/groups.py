"""Clusters of real processes for tests, and redis-cli to administer them.

with nodes(tmp_path, [OURS, REDIS, OURS]) as (one, two, three):     # not connected yet
    create([one, two, three])                                       # with redis-cli

with shards(tmp_path, [(OURS, REDIS)] * 3) as (first, *others):     # primaries and replicas
    first.fail_over()
    first.restore()
"""

import contextlib
import shutil
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, Final

from pyredis import local
from pyredis.local import HOST, NodeSpec, Shard, free_cluster_port, wait_until
from pyredis.local.cluster import is_converged
from tests.sentinel.groups import DATA, Process

REDIS_CLI: Final = shutil.which("redis-cli")
LINES: Final = (
    "cluster-enabled yes",
    "cluster-node-timeout 1500",
    'save ""',
    "repl-diskless-sync-delay 0",
)


class _Group(local.LocalGroup):
    member_type = Process


class _Cluster(local.LocalCluster):
    member_type = Process


@contextlib.contextmanager
def nodes(
    folder: Path, kinds: Sequence[str], *lines: str, hosts: Sequence[str] = (HOST,)
) -> Iterator[list[Any]]:
    """Yield running cluster nodes that have not met yet. ``hosts`` are used in turn."""
    layout = []
    for index, kind in enumerate(kinds):
        host = hosts[index % len(hosts)]
        own = (*LINES, *lines, *([f"cluster-announce-ip {host}"] if host != HOST else []))
        layout.append(NodeSpec(DATA[kind], free_cluster_port(host), host, own))
    with _Group(layout, folder) as group:
        yield group.members


@contextlib.contextmanager
def shards(folder: Path, kinds: Sequence[tuple[str, str]], *lines: str) -> Iterator[list[Shard]]:
    """Yield the shards of a running cluster, each a primary and a replica of these kinds."""
    programs = [[DATA[kind] for kind in shard] for shard in kinds]
    with _Cluster(programs, directives=lines, folder=folder) as cluster:
        yield cluster.shards


def place(node: Process) -> str:
    """Return a node's address as ``host:port``."""
    return f"{node.host}:{node.port}"


def run_cli(*words: str) -> subprocess.CompletedProcess[str]:
    """Run ``redis-cli --cluster``, and return the completed process."""
    assert REDIS_CLI is not None
    return subprocess.run(
        [REDIS_CLI, "--cluster", *words], capture_output=True, text=True, timeout=100, check=False
    )


def cli(*words: str) -> str:
    """Run ``redis-cli --cluster``, assert that it succeeds, and return its output."""
    end = run_cli(*words)
    assert end.returncode == 0, end.stdout + end.stderr
    return end.stdout


def create(group: Sequence[Process], replicas: int = 0) -> None:
    """Create a cluster from these nodes with redis-cli, and wait until it has converged."""
    cli("create", *map(place, group), "--cluster-replicas", str(replicas), "--cluster-yes")
    settle(group)


def settle(group: Sequence[Process]) -> None:
    """Wait until these nodes, which are all nodes of a cluster, have converged."""
    wait_until(lambda: is_converged(group), 120, "the cluster has converged")


def is_agreed(node: Process) -> bool:
    """Return whether ``redis-cli --cluster check`` finds full coverage and consistent views."""
    return run_cli("check", place(node)).returncode == 0


def my_id(node: Process) -> str:
    """Return a node's ID."""
    found: bytes = node("CLUSTER", "MYID")
    return found.decode()


def knows(node: Process, ids: Sequence[str]) -> bool:
    """Return whether a node knows all of these IDs, and has no handshake in progress."""
    told = node("CLUSTER", "NODES").decode()
    return all(each in told for each in ids) and "handshake" not in told
