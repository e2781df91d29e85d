"""Clusters of real processes, each node of ours or of Redis, and redis-cli to run them.

with nodes(tmp_path, [OURS, REDIS, OURS]) as (one, two, three):     # each alone, still
    create([one, two, three])                                       # a cluster that is served

with shards(tmp_path, [(OURS, REDIS)] * 3) as (first, *others):     # primaries and replicas
    first.fail_over()
    first.restore()

All processes are gone when the block ends, however it ends.
"""

from __future__ import annotations

import contextlib
import shutil
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

from pyredis.cluster.model.slots import tag_of
from pyredis.tools.cluster_views import read_view
from tests.sentinel.groups import DATA, HOST, Process, TookTooLongError, quiet_port, until
from tests.support import WireClient

REDIS_CLI: Final = shutil.which("redis-cli")
BUS: Final = 10_000
POLL_S: Final = 0.002
LINES: Final = (
    "cluster-enabled yes",
    "cluster-node-timeout 1500",
    'save ""',
    "repl-diskless-sync-delay 0",
)


def port_with_bus(host: str = HOST) -> int:
    """A free port with room for the bus."""
    while True:
        port = quiet_port((host,))
        if port >= 2 * BUS:  # it could be the bus of a node that has not started yet
            continue
        with contextlib.suppress(OSError), socket.socket() as bus:
            bus.bind((host, port + BUS))
            return port


@contextlib.contextmanager
def nodes(
    folder: Path, kinds: Sequence[str], *lines: str, hosts: Sequence[str] = (HOST,)
) -> Iterator[list[Process]]:
    """Nodes that know nobody yet; the addresses of this machine are used in turn."""
    found = []
    for at, kind in enumerate(kinds):
        host = hosts[at % len(hosts)]
        where = folder / f"node-{at}"
        own = [*LINES, *lines, *([f"cluster-announce-ip {host}"] if host != HOST else [])]
        found.append(Process(DATA[kind], where, host, port_with_bus(host), own))
    try:
        for each in found:
            each.launch()
        for each in found:
            until(each.responds, 60, f"{each!r} starts")
        yield found
    finally:
        for each in found:
            each.close()


def place(node: Process) -> str:
    """A node as redis-cli wants it."""
    return f"{node.host}:{node.port}"


def run_cli(*words: str) -> subprocess.CompletedProcess[str]:
    """What came of redis-cli --cluster."""
    assert REDIS_CLI is not None
    return subprocess.run(
        [REDIS_CLI, "--cluster", *words], capture_output=True, text=True, timeout=100, check=False
    )


def cli(*words: str) -> str:
    """What redis-cli --cluster prints; it must succeed."""
    end = run_cli(*words)
    assert end.returncode == 0, end.stdout + end.stderr
    return end.stdout


def create(group: Sequence[Process], replicas: int = 0) -> None:
    """Make a cluster of these, and return when it is served and all replicas have their data."""
    cli("create", *map(place, group), "--cluster-replicas", str(replicas), "--cluster-yes")
    settle(group)


def settle(group: Sequence[Process]) -> None:
    """Return when nothing is going on any more between these, which are all nodes of a cluster.

    All serve clients, reach each other and believe the same; replicas have their data; and no
    primary is about to take another config epoch.
    """

    def belief(node: Process) -> frozenset[tuple[str, str, int, int]] | None:
        lines = read_view(node("CLUSTER", "NODES").decode()).lines.values()
        well = [e for e in lines if e.is_linked and e.is_member and not e.flags & {"fail", "fail?"}]
        epochs = {each.id: each.config_epoch for each in lines if each.is_primary}
        if not len(well) == len(lines) == len(group) or len(set(epochs.values())) < len(epochs):
            return None
        return frozenset((e.id, e.primary_id, e.slots, epochs.get(e.id, 0)) for e in lines)

    def all_believe_the_same() -> bool:
        first, *others = set(map(belief, group))
        return first is not None and not others

    until(all_believe_the_same, 60)
    until(lambda: all(map(is_served, group)), 30, "the cluster is served")
    until(lambda: all(map(is_in_place, group)), 30, "all replicas have their data")


def is_agreed(node: Process) -> bool:
    """Whether redis-cli finds all slots covered and all nodes of one opinion."""
    return run_cli("check", place(node)).returncode == 0


def is_served(node: Process) -> bool:
    """Whether the node would serve clients, as far as the cluster is concerned."""
    return b"cluster_state:ok" in node("CLUSTER", "INFO")


def is_in_place(node: Process) -> bool:
    """Whether a node is a primary, or has the data of its primary."""
    role = node("ROLE")
    return bool(role[0] == b"master" or role[3] == b"connected")


def my_id(node: Process) -> str:
    """The id of a node."""
    found: bytes = node("CLUSTER", "MYID")
    return found.decode()


@dataclass
class Shard:
    """A primary and its replica, which change places whenever one is lost."""

    primary: Process
    replica: Process
    key: str  # in one of its slots

    def fail_over(self, limit_s: float = 60) -> float:
        """Kill the primary; returns the seconds until its replica acknowledges a write."""
        old, heir = self.primary, self.replica
        with contextlib.closing(WireClient(heir.port, 5, heir.host)) as client:
            started_s = time.perf_counter()
            old.kill()
            while client("SET", self.key, "written") != b"OK":
                if time.perf_counter() > started_s + limit_s:
                    raise TookTooLongError(f"{heir!r} takes the place of {old!r}")
                time.sleep(POLL_S)
            spent_s = time.perf_counter() - started_s
        self.primary, self.replica = heir, old
        return spent_s

    def restore(self) -> None:
        """Start the lost one again, and return when it is a replica that has all data."""
        self.replica.launch()
        self.wait_until_whole()

    def wait_until_whole(self) -> None:
        """Return when the replica has the data of the primary."""
        until(self.replica.responds, 60, f"{self.replica!r} starts")
        goal = [b"slave", self.primary.host.encode(), self.primary.port, b"connected"]
        until(lambda: self.replica("ROLE")[:4] == goal, 60, f"{self.replica!r} follows")


@contextlib.contextmanager
def shards(folder: Path, kinds: Sequence[tuple[str, str]], *lines: str) -> Iterator[list[Shard]]:
    """A cluster in which each shard has a primary and a replica of these kinds."""
    size = len(kinds)
    every = [kind for kind, _ in kinds] + [kind for _, kind in kinds]
    with nodes(folder, every, *lines) as group:
        create(group[:size])
        found = []
        for number, (primary, replica) in enumerate(zip(group, group[size:], strict=False)):
            slot = 16384 * number // size + 100
            found.append(Shard(primary, replica, key_in(slot)))
            replica("CLUSTER", "MEET", primary.host, primary.port)
        ids = [my_id(each) for each in group]
        until(lambda: all(map(partial(knows, ids=ids), group)), 60, "everybody knows everybody")
        for shard in found:
            assert shard.replica("CLUSTER", "REPLICATE", my_id(shard.primary)) == b"OK"
        for shard in found:
            shard.wait_until_whole()
        settle(group)
        yield found


def try_out(
    job: Callable[[list[Shard]], None], kinds: Sequence[tuple[str, str]], *lines: str
) -> int:
    """Run a job on a cluster of its own; returns the exit status. Shows the logs if it fails."""
    with tempfile.TemporaryDirectory(prefix="pyredis-cluster-") as folder:
        try:
            with shards(Path(folder), kinds, *lines) as group:
                job(group)
        except (AssertionError, subprocess.TimeoutExpired) as error:
            print(f"FAILS: {str(error)[:2000]}")
            for path in sorted(Path(folder).glob("*/log")):
                last = path.read_text("utf-8", "replace").splitlines()[-60:]
                print(f"--- {path}", *last, sep="\n")
            return 1
    return 0


def key_in(slot: int) -> str:
    """A key of a slot."""
    return tag_of(slot).decode()


def knows(node: Process, ids: Sequence[str]) -> bool:
    """Whether a node has all of these as members."""
    told = node("CLUSTER", "NODES").decode()
    return all(each in told for each in ids) and "handshake" not in told
