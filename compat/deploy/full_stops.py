"""Stops a whole Sentinel group during writes, and starts its members in random order.

An acknowledged write must survive if any AOF holds it. To find those writes, the check searches the
files for their keys while all nodes are stopped.
"""

import contextlib
import itertools
import random
import re
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from operator import methodcaller
from threading import Event
from typing import Final, NamedTuple

from compat.deploy.checks import passed, require
from compat.deploy.deployment import WAIT_S, Deployment, Service, eventually
from compat.deploy.scenarios import stable_primary
from pyredis.protocol.client.blocking import Client, ClientError

_WRITES: Final = 50  # at least, in each phase


class Case(NamedTuple):
    """How a group stops and returns."""

    title: str
    is_outdated: bool = False  # one replica has left earlier, and is the first node to return
    is_planned: bool = False  # with the stop hooks and SIGTERM, all at once; else SIGKILL
    stops_sentinels: bool = True
    damage: str = ""  # what the primary loses: its "volume", or the "tail" of its AOF
    idle_s: float = 0  # until the first node starts
    late_s: float = 0  # further delay of the primary, and with an outdated replica of the other


CASES: Final = (
    Case("killed, the primary's volume lost", is_outdated=True, damage="volume"),
    Case("stopped", is_planned=True),
    Case("killed, two nodes 25 s late", is_outdated=True, late_s=25),
    Case("nodes stopped, the primary 20 s late", is_planned=True, stops_sentinels=False, late_s=20),
    Case("killed, the end of the primary's AOF lost", damage="tail"),
    Case(
        "nodes killed for a minute", is_outdated=True, stops_sentinels=False, idle_s=60, late_s=10
    ),
    Case("stopped, the primary 20 s late", is_planned=True, late_s=20),
    Case("nodes stopped", is_planned=True, stops_sentinels=False),
    Case("killed, the end of the primary's AOF lost", is_outdated=True, damage="tail"),
    Case("stopped, two nodes 10 s late", is_outdated=True, is_planned=True, late_s=10),
)


@contextlib.contextmanager
def _writing(group: Deployment, prefix: str) -> Iterator[list[bytes]]:
    """Write new keys to whichever node accepts them; yield the list of the acknowledged ones."""
    acknowledged: list[bytes] = []
    keys = (f"{prefix}{number}.".encode() for number in itertools.count())
    done = Event()

    def write() -> None:
        for node in itertools.cycle(group.nodes):
            with contextlib.suppress(ClientError), Client(node.target, 3) as client:
                while not done.wait(0.02):
                    client.call("SET", key := next(keys), 1)
                    acknowledged.append(key)
            if done.is_set():
                return

    with ThreadPoolExecutor(1) as pool:
        writer = pool.submit(write)
        try:
            yield acknowledged
        finally:
            done.set()
    writer.result()


def _stop(group: Deployment, case: Case, old: Service, prefix: str) -> list[bytes]:
    """Stop the group during writes, ``old`` first if it is to be outdated. Return the writes."""
    with _writing(group, prefix) as acknowledged:
        eventually(lambda: len(acknowledged) > _WRITES, "the writer runs")
        if case.is_outdated:
            old.stop()
            count = len(acknowledged)
            eventually(lambda: len(acknowledged) > count + 2 * _WRITES, "the writer goes on")
        members = [*group.nodes, *(group.sentinels if case.stops_sentinels else ())]
        running = [each for each in members if not (case.is_outdated and each is old)]
        with ThreadPoolExecutor(len(running)) as pool:
            list(pool.map(methodcaller("stop" if case.is_planned else "kill"), running))
    return acknowledged


def stop_and_start(group: Deployment, seed: int) -> None:
    """Run one round. The seed selects the case and the order. Raises Failed."""
    rng, case, prefix = random.Random(seed), CASES[seed % len(CASES)], f"w{seed}."
    primary = stable_primary(group)
    eventually(
        lambda: all(b"aof_rewrite_in_progress:0" in each.call("INFO") for each in group.nodes),
        "all nodes have written their AOF",
    )
    old, other = rng.sample([each for each in group.nodes if each is not primary], 2)
    acknowledged = _stop(group, case, old, prefix)

    if case.damage == "volume":
        primary.erase()
    elif case.damage == "tail":  # as in a power failure
        last = max(primary.data.glob("appendonlydir/*.incr.aof"), key=lambda p: p.stat().st_mtime)
        last.write_bytes(last.read_bytes().partition(acknowledged[-_WRITES // 2])[0])
    files = [path for each in group.nodes for path in each.data.glob("appendonlydir/appendonly*")]
    pattern = re.escape(prefix).encode() + rb"\d+\."
    held = set(acknowledged) & {k for path in files for k in re.findall(pattern, path.read_bytes())}
    require(len(held) > _WRITES, "the files hold the writes")

    members = [*group.nodes, *(group.sentinels if case.stops_sentinels else ())]
    delays_s = {each: rng.uniform(0, 4) for each in members}
    for node in (primary, other) if case.is_outdated else (primary,):
        delays_s[node] += case.late_s + 4 * case.is_outdated
    started_s = time.monotonic() + case.idle_s
    order = sorted(members, key=delays_s.__getitem__)
    for each in order:
        time.sleep(max(0, started_s + delays_s[each] - time.monotonic()))
        each.start()
    last_s = time.monotonic()
    stable_primary(group, 2 * WAIT_S)  # the Sentinels may use their whole wait of 50 seconds
    took_s = time.monotonic() - last_s
    lost = max(len(held) - node.call("EXISTS", *held) for node in group.nodes)
    summary = (
        f"full stop {seed} ({case.title}{', a replica outdated' * case.is_outdated}; order "
        f"{' '.join(each.host.partition('.')[0] for each in order)}): {len(acknowledged)} writes, "
        f"{len(held)} in an AOF, {lost} of these lost; stable after {took_s:.0f} s"
    )
    require(not lost, f"no write is lost in {summary}")
    passed(summary)
