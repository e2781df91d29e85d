"""Push to lists while their slots migrate, and check that no write is lost.

    python -m tests.soak cluster-reshard                    200,000 pushes on 50,000 lists
    python -m tests.soak cluster-reshard --kill-every 10    also kill a node every 10 seconds

Slots are migrated by the two methods in turn: key by key, as tools do, and atomically by CLUSTER
MIGRATION. A migration that a kill interrupts is completed with the steps of ``pyredis cluster
doctor``. At the end every node is restarted. Each list must then hold the pushed values in order,
replicas must equal their primaries, and no key may remain on the wrong node.

With kills, each push is followed by WAIT. A write that a replica confirmed must be present. A write
that only the primary acknowledged may be lost with it, and the outcome of an unanswered write is
unknown.
"""

from __future__ import annotations

import argparse
import contextlib
import random
import sys
import threading
import time
from collections import Counter, defaultdict
from collections.abc import Sequence
from functools import partial
from typing import Any, Final

from pyredis.cluster.model.slots import members, slot_of
from pyredis.local import HOST, Shard, WaitTimeoutError
from pyredis.local.cluster import is_served, is_synced
from pyredis.protocol.client.blocking import ClientError, Target
from pyredis.protocol.resp import encode_command
from pyredis.tools.cluster.doctor import Inspector, examine
from pyredis.tools.cluster.open_slots import Step, diagnose
from pyredis.tools.console import ToolError, exit_on_signals
from tests.cluster.groups import try_out
from tests.sentinel.groups import OURS, Process, until
from tests.support import ReplyError, WireClient

LINES: Final = ("appendonly yes", "enable-debug-command yes", "cluster-node-timeout 2000")
BATCH: Final = 60  # pushes in flight
BATCH_CONFIRMED: Final = 600  # pushes in flight when using WAIT
WAIT_MS: Final = 300
SLOTS_BY_HAND: Final = 10
SLOTS_AS_A_WHOLE: Final = 300
LOST, ACKNOWLEDGED, CONFIRMED = "no answer", "acknowledged", "confirmed"


class Writer:
    """Pushes numbers to lists, and records the replies."""

    def __init__(self, nodes: Sequence[Process], options: argparse.Namespace) -> None:
        self._nodes = nodes
        self._keys = [b"list:%d" % number for number in range(options.lists)]
        self._waits = bool(options.kill_every)
        self._rng = random.Random(options.seed)
        self._clients: dict[int, WireClient] = {}  # by port
        self._ports: dict[int, int] = {}  # by slot
        self.pushed: dict[bytes, dict[bytes, str]] = defaultdict(dict)  # the outcome of each push
        self.replies: Counter[str] = Counter()
        self.longest_s = 0.0

    def push(self, count: int) -> None:
        """Push the given count of numbers, retrying each until a node accepts it."""
        size = min(len(self._keys), BATCH_CONFIRMED if self._waits else BATCH)
        for first in range(0, count, size):
            numbers = range(first, min(first + size, count))
            left = {
                key: b"%d" % n
                for key, n in zip(self._rng.sample(self._keys, len(numbers)), numbers, strict=True)
            }
            began_s = time.monotonic()
            while left:
                left = self._send(left)
            self.longest_s = max(self.longest_s, time.monotonic() - began_s)

    def _send(self, wanted: dict[bytes, bytes]) -> dict[bytes, bytes]:
        """Send pushes to the presumed slot owners, and return those that were rejected."""
        by_port: dict[int, list[bytes]] = defaultdict(list)
        for key in wanted:
            by_port[self._ports.get(slot_of(key), self._nodes[0].port)].append(key)
        refused: dict[bytes, bytes] = {}
        for port, keys in by_port.items():
            answers = self._ask(port, [(b"RPUSH", key, wanted[key]) for key in keys])
            is_confirmed = self._waits and type(answers[-1]) is int and answers[-1] > 0
            for key, answer in zip(keys, answers, strict=False):
                if type(answer) is int:
                    self.pushed[key][wanted[key]] = CONFIRMED if is_confirmed else ACKNOWLEDGED
                elif answer is None:
                    self.pushed[key][wanted[key]] = LOST
                elif not self._follow(key, wanted[key], bytes(answer)):
                    refused[key] = wanted[key]
        if refused:
            time.sleep(0.01)
        return refused

    def _ask(self, port: int, commands: list[tuple[bytes, ...]]) -> list[Any]:
        """Send commands, and WAIT if configured; return the replies, with None for missing ones."""
        requests = [*commands, (b"WAIT", b"1", b"%d" % WAIT_MS)] if self._waits else commands
        answers: list[Any] = []
        try:
            client = self._clients.get(port)
            if client is None:
                client = self._clients[port] = WireClient(port, 20, HOST)
        except OSError:
            self._ports.clear()  # the node is unreachable, so ask another one
            self._nodes = [*self._nodes[1:], self._nodes[0]]
            return [ReplyError(b"CLUSTERDOWN nobody listens")] * len(requests)
        try:
            client.socket.sendall(b"".join(map(encode_command, requests)))
            answers += [client.read() for _ in requests]
        except (OSError, EOFError):
            self._clients.pop(port).close()
            self._ports.clear()
        return answers + [None] * (len(requests) - len(answers))

    def _follow(self, key: bytes, number: bytes, error: bytes) -> bool:
        """Handle an error reply, and return whether the push is finished."""
        word, *rest = error.split()
        self.replies[word.decode()] += 1
        if word == b"MOVED":
            self._ports[slot_of(key)] = int(rest[1].rpartition(b":")[2])
        elif word == b"ASK":
            commands = [(b"ASKING",), (b"RPUSH", key, number)]
            answer = self._ask(int(rest[1].rpartition(b":")[2]), commands)[1]
            if answer is None or type(answer) is int:
                self.pushed[key][number] = LOST if answer is None else ACKNOWLEDGED
                return True
        else:
            self._ports.pop(slot_of(key), None)
        return False


class Mover:
    """A loop that migrates slots between primaries, alternately key by key and atomically."""

    def __init__(self, nodes: Sequence[Process], rng: random.Random, way: str) -> None:
        self._way = way
        self._nodes = nodes
        self._rng = rng
        self._stops = threading.Event()
        self._thread = threading.Thread(target=self._run)
        self.moved: Counter[str] = Counter()
        self.repaired = 0
        self.interrupted = 0
        self.pauses_ms: list[int] = []

    def __enter__(self) -> Mover:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stops.set()
        self._thread.join()

    def _run(self) -> None:
        chosen = {"hand": [self._by_hand], "whole": [self._as_a_whole]}
        ways = chosen.get(self._way) or [self._by_hand, self._as_a_whole]
        while not self._stops.is_set():
            ways.reverse()
            try:
                with contextlib.closing(self.look()) as inspector:
                    self.repair(inspector)
                    ways[0](inspector)
            except (ToolError, ClientError, OSError, WaitTimeoutError, IndexError):
                self.interrupted += 1  # a node has died: continue from the current state
                self._stops.wait(0.5)

    def look(self) -> Inspector:
        """Return the state of all nodes, starting from one that answers."""
        living = [node for node in self._nodes if node.is_up]
        return Inspector(Target(HOST, self._rng.choice(living).port))

    def repair(self, inspector: Inspector) -> None:
        """Complete interrupted migrations."""
        for diagnosis in inspector.diagnose():
            self.repaired += bool(diagnosis.steps)
            for step in diagnosis.steps:
                inspector.perform(step)

    def _ends(self, inspector: Inspector) -> tuple[Any, Any]:
        """Choose two primaries; the one with more slots is the source."""
        views = [view for view in inspector.primaries() if view.myself.slots]
        pair = self._rng.sample(views, 2)
        source, target = sorted(pair, key=lambda view: view.myself.slots.bit_count(), reverse=True)
        return source.myself, target.myself

    def _by_hand(self, inspector: Inspector) -> None:
        source, target = self._ends(inspector)
        slots = self._rng.sample(list(members(source.slots)), SLOTS_BY_HAND)
        for slot in slots:
            inspector.perform(Step(target, slot, ("IMPORTING", source.id)))
            inspector.perform(Step(source, slot, ("MIGRATING", target.id)))
            target.importing[slot], source.migrating[slot] = source.id, target.id
            for step in diagnose(slot, inspector.primaries(), {source.id: 1}).steps:
                inspector.perform(step)
            self.moved["by hand"] += 1

    def _as_a_whole(self, inspector: Inspector) -> None:
        source, target = self._ends(inspector)
        slots = list(members(source.slots))
        at = self._rng.randrange(len(slots))
        run = slots[at : at + SLOTS_AS_A_WHOLE]
        edges = [str(edge) for slot in run for edge in (slot, slot)]
        client = WireClient(target.port, 20, HOST)
        try:
            task_id = client("CLUSTER", "MIGRATION", "IMPORT", *edges)
            if isinstance(task_id, ReplyError):
                raise ToolError(task_id.decode())
            until(lambda: _state(client, task_id) in (b"completed", b"canceled"), 30)
            if _state(client, task_id) == b"completed":
                self.moved["as a whole"] += len(run)
        finally:
            client("CLUSTER", "MIGRATION", "CANCEL", "ALL")
            client.close()


def _state(client: WireClient, task_id: bytes) -> bytes:
    (task,) = client("CLUSTER", "MIGRATION", "STATUS", "ID", task_id)
    found: bytes = task[11]
    return found


class Killer:
    """Periodically kills and restarts a node, waiting for the cluster to recover in between."""

    def __init__(self, nodes: Sequence[Process], every_s: float, rng: random.Random) -> None:
        self._nodes = nodes
        self._every_s = every_s
        self._rng = rng
        self._stops = threading.Event()
        self._thread = threading.Thread(target=self._run)
        self.killed = 0

    def __enter__(self) -> Killer:
        if self._every_s:
            self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stops.set()
        if self._every_s:
            self._thread.join()

    def _run(self) -> None:
        while not self._stops.wait(self._every_s):
            victim = self._rng.choice(self._nodes)
            victim.kill()
            self.killed += 1
            self._stops.wait(3)  # its replica takes over
            victim.start()
            until(lambda: all(is_served(each) and is_synced(each) for each in self._nodes), 60)


def is_settled(mover: Mover) -> bool:
    """Return whether all nodes agree and no slot is migrating."""
    with contextlib.closing(mover.look()) as inspector:
        return not [each for each in examine(inspector, inspector.diagnose()) if not each.is_note]


def restart(nodes: Sequence[Process]) -> None:
    """Shut down all nodes gracefully, and start them again."""
    until(lambda: all(is_served(each) and is_synced(each) for each in nodes), 240)
    for each in nodes:
        each.stop()
    for each in nodes:
        each.launch()
    until(lambda: all(each.is_ready() for each in nodes), 240)
    until(lambda: all(is_served(each) and is_synced(each) for each in nodes), 240)


def compare(nodes: Sequence[Process], writer: Writer) -> None:
    """Assert that each value that must have survived is present once, on primary and replica."""
    primaries = [each for each in nodes if each("ROLE")[0] == b"master"]
    found: dict[bytes, list[bytes]] = {}
    for node in primaries:
        client = WireClient(node.port, 60, HOST)
        keys = client("KEYS", "*")
        for at in range(0, len(keys), 1000):
            page = keys[at : at + 1000]
            client.socket.sendall(
                b"".join(encode_command((b"LRANGE", k, b"0", b"-1")) for k in page)
            )
            for key in page:
                assert key not in found, f"{key!r} is at two nodes"
                found[key] = client.read()
        client.close()
    outcomes: Counter[str] = Counter()
    for key, numbers in writer.pushed.items():
        there = found.pop(key, [])
        assert isinstance(there, list), f"{key!r}: {there!r}"
        wanted = [number for number in numbers if number in there]
        assert there == wanted, f"{key!r} holds {there}, pushed were {numbers}"
        lost = [n for n, became in numbers.items() if became == CONFIRMED and n not in there]
        if lost:
            print(f"  {key!r} lacks {lost}, holds {there}; all pushes: {list(numbers)}")
        for number, became in numbers.items():
            outcomes[f"{became}, {'there' if number in there else 'missing'}"] += 1
    assert not found, f"{len(found)} keys that nobody has written"
    print("  pushes:", ", ".join(f"{count} {name}" for name, count in sorted(outcomes.items())))
    assert not outcomes[f"{CONFIRMED}, missing"]
    for node in nodes:
        role = node("ROLE")
        if role[0] == b"slave":
            primary = next(each for each in nodes if each.port == role[2])
            until(partial(_are_equal, node, primary), 30, f"{node!r} is equal")


def _are_equal(one: Process, other: Process) -> bool:
    return bool(one("DEBUG", "DIGEST") == other("DEBUG", "DIGEST"))


def run(group: Sequence[Shard], options: argparse.Namespace) -> None:
    """Run the whole check. Raises AssertionError if it fails."""
    nodes = [each for shard in group for each in (shard.primary, shard.replica)]
    writer = Writer(nodes, options)
    began_s = time.monotonic()
    with (
        Mover(nodes, random.Random(options.seed + 1), options.way) as mover,
        Killer(nodes, options.kill_every, random.Random(options.seed + 2)) as killer,
    ):
        writer.push(options.pushes)
    spent_s = time.monotonic() - began_s
    moved = ", ".join(f"{count} {way}" for way, count in sorted(mover.moved.items()))
    print(f"{options.pushes} pushes in {spent_s:.0f} s, {killer.killed} kills")
    print(f"  slots moved: {moved}; {mover.repaired} repaired, {mover.interrupted} moves cut off")
    print(f"  longest batch {writer.longest_s:.2f} s; errors: {dict(writer.replies)}", flush=True)
    until(lambda: all(is_served(each) and is_synced(each) for each in nodes), 240)
    for _ in range(2):  # a restart would report keys on the wrong node
        with contextlib.closing(mover.look()) as inspector:
            mover.repair(inspector)
        until(lambda: is_settled(mover), 60, "all nodes agree, and no slot is open")
        restart(nodes)
    compare(nodes, writer)
    if not options.kill_every:
        states = {state for numbers in writer.pushed.values() for state in numbers.values()}
        assert states == {ACKNOWLEDGED}, states
    print("  after a restart of all nodes: content exact, replicas equal")


def main(arguments: list[str] | None = None) -> int:
    """Run the check; the exit status is 1 if it fails."""
    parser = argparse.ArgumentParser("python -m tests.soak cluster-reshard", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("--pushes", type=int, default=200_000)
    parser.add_argument("--lists", type=int, default=50_000)
    parser.add_argument("--kill-every", type=float, default=0, metavar="SECONDS")
    parser.add_argument("--way", choices=["hand", "whole", "both"], default="both")
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args(arguments)
    return try_out(lambda group: run(group, options), [(OURS, OURS)] * 3, *LINES)


if __name__ == "__main__":
    exit_on_signals()
    sys.exit(main())
