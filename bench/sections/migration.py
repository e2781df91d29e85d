"""Moves slots with many small keys between two cluster nodes, while clients write.

One client increments counters in the moving slots at a fixed rate, and follows redirections. Each
node also has a *bystander*, which writes to a slot that stays. Its longest wait covers the move and
the deletion of the source's keys. The two nodes and the snapshot's child process run at the same
time, so they may use both cores.
"""

import itertools
import os
import statistics
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Final

from bench.report import Line, Table
from bench.servers import Server, Target
from pyredis import local
from pyredis.cluster.model.slots import tag_of
from pyredis.local.cluster import is_converged
from pyredis.protocol.client.blocking import Client, ResponseError
from pyredis.protocol.client.replies import Failure
from pyredis.tools.cluster.tasks import Task, query_tasks

SLOTS: Final = 1000  # The slots from 0 to this one, exclusive, are moved.
WRITES_PER_S: Final = 2000
_PIPELINE: Final = 10
_SOURCE_SLOTS: Final = (0, 8191)
_TARGET_SLOTS: Final = (8192, 16383)
_BYSTANDER_PAUSE_S: Final = 0.002
_POLL_S: Final = 0.05
_TIMEOUT_S: Final = 600
_TIME: Final = "atomic: time, ms"
_HASHES_TIME: Final = "atomic, hashes: time, ms"

Figures = dict[str, float]


def table(targets: Sequence[Target], rounds: int, keys: int, cores: set[int]) -> Table:
    """Move ``keys`` keys in both ways, in each round and on both servers."""
    title = f"Moving {keys:,} keys beside {WRITES_PER_S:,} writes a second"
    if missing := [target.name for target in targets if not _has_command(target, cores)]:
        print(f"{' and '.join(missing)}: no CLUSTER MIGRATION; Redis has it from 8.4 on")
        return Table(title, [])
    results: dict[str, list[Figures]] = {target.name: [] for target in targets}
    for _, target in itertools.product(range(rounds), targets):
        figures = _atomically(target, keys, cores) | _hashes(target, keys, cores)
        results[target.name].append(figures | _key_by_key(target, keys, cores))
    theirs, ours = results.values()
    lines = []
    for row in ours[0]:
        columns = {}
        for name, by_round in results.items():
            values = [figures[row] for figures in by_round]
            columns[f"{name} median"] = statistics.median(values)
            columns[f"{name} max"] = max(values)
        lines.append(Line(row, columns))

    def ratio_text(row: str) -> str:
        ratios = [own[row] / other[row] for own, other in zip(ours, theirs, strict=True)]
        return f"{statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"

    note = (
        f"The keys are in {SLOTS:,} slots. They are short strings, except in the row for hashes, "
        "where each has two fields."
        f"\nIn {rounds} rounds, the median ratio of the atomic times was {ratio_text(_TIME)} for "
        f"strings, and {ratio_text(_HASHES_TIME)} for hashes."
        "\nEach server reports its own write pause and buffer. The buffers are not comparable: "
        "Redis counts the blocks that it has allocated, and pyredis the bytes that are waiting."
    )
    return Table(title, lines, note)


# The two ways to move


def _atomically(program: Target, keys: int, cores: set[int]) -> Figures:
    with _cluster(program, keys, cores) as (source, target), _load(source, target) as waits:
        imported, elapsed_ms = _import(target)
        exported = _completed(source, imported.id)
        local.wait_until(lambda: _has_trimmed(source), _TIMEOUT_S, poll_s=_POLL_S)
        peak_bytes = int(target.info("memory")["mem_cluster_slot_migration_input_buffer_peak"])
    return {
        _TIME: elapsed_ms,
        "atomic: retries": imported.retries,
        "atomic: write pause, ms": exported.write_pause_ms,
        "atomic: longest wait on the source, ms": waits["source"],
        "atomic: longest wait on the target, ms": waits["target"],
        "atomic: peak of the target's buffer, KiB": peak_bytes / 1024,
    }


def _hashes(program: Target, keys: int, cores: set[int]) -> Figures:
    """Each small collection needs a command of its own, while one MSET carries many strings."""
    with _cluster(program, keys, cores, _add_hashes) as (source, target), _load(source, target):
        _, elapsed_ms = _import(target)
    return {_HASHES_TIME: elapsed_ms}


def _key_by_key(program: Target, keys: int, cores: set[int]) -> Figures:
    """The time is that of the whole tool, including its start."""
    with _cluster(program, keys, cores) as (source, target), _load(source, target) as waits:
        tool = [sys.executable, "-m", "pyredis.tools.cli", "cluster", "reshard", source.target.name]
        options = ["--to", target.target.name, "--slots", f"0-{SLOTS - 1}", "--key-by-key", "--yes"]
        started_s = time.perf_counter()
        subprocess.run([*tool, *options], stdout=subprocess.DEVNULL, check=True)
        elapsed_ms = (time.perf_counter() - started_s) * 1000
    return {
        "key by key: time, ms": elapsed_ms,
        "key by key: longest wait on the source, ms": waits["source"],
        "key by key: longest wait on the target, ms": waits["target"],
    }


def _import(target: Server) -> tuple[Task, float]:
    """Return the task, and the milliseconds from the request until the target has the slots."""
    started_s = time.perf_counter()
    task_id = target.call("CLUSTER", "MIGRATION", "IMPORT", 0, SLOTS - 1).decode()
    return _completed(target, task_id), (time.perf_counter() - started_s) * 1000


def _completed(node: Server, task_id: str) -> Task:
    """Wait for the success of a task. Polling every 5 ms limits the error of a short time."""
    with node.connect() as client:

        def has_completed() -> bool:
            return query_tasks(client, task_id)[0].state == "completed"

        local.wait_until(has_completed, _TIMEOUT_S, poll_s=0.005)
        return query_tasks(client, task_id)[0]


def _has_trimmed(node: Server) -> bool:
    """INFO counts the keys that wait for their deletion, and DBSIZE does not."""
    return node.info("keyspace")["db0"].startswith(f"keys={node.call('DBSIZE')},")


# The cluster


@contextmanager
def _node(program: Target, cores: set[int]) -> Iterator[Server]:
    options = "--cluster-enabled", "yes", "--cluster-port", str(local.free_port())
    with Server(Target(program.name, (*program.command, *options)), min(cores)) as server:
        # Each thread has its own affinity, and Redis deletes the moved keys in another thread.
        for thread in Path(f"/proc/{server.pid}/task").iterdir():
            os.sched_setaffinity(int(thread.name), cores)
        yield server


def _has_command(program: Target, cores: set[int]) -> bool:
    with _node(program, cores) as server:
        try:
            server.call("CLUSTER", "MIGRATION", "STATUS", "ALL")
        except ResponseError:
            return False
    return True


def _add_strings(client: Client, names: Sequence[bytes]) -> None:
    client.call("MSET", *itertools.chain.from_iterable((name, 0) for name in names))


def _add_hashes(client: Client, names: Sequence[bytes]) -> None:
    client.pipeline(("HSET", name, "name", name, "seen", 1) for name in names)


@contextmanager
def _cluster(
    program: Target,
    keys: int,
    cores: set[int],
    add_keys: Callable[[Client, Sequence[bytes]], None] = _add_strings,
) -> Iterator[tuple[Server, Server]]:
    """Yield a source with the keys, and a target. Afterwards, check that all keys have moved."""
    with _node(program, cores) as source, _node(program, cores) as target:
        source.call("CLUSTER", "ADDSLOTSRANGE", *_SOURCE_SLOTS)
        target.call("CLUSTER", "ADDSLOTSRANGE", *_TARGET_SLOTS)
        bus_port = target.call("CONFIG", "GET", "cluster-port")[1]
        source.call("CLUSTER", "MEET", local.HOST, target.port, bus_port)
        local.wait_until(lambda: is_converged([source, target]))
        keys_per_slot = keys // SLOTS
        with source.connect() as client:
            for slot in range(SLOTS):
                client.call("SET", _key(slot, 0), 0)  # the counter that the load increments
                add_keys(client, [_key(slot, number) for number in range(1, keys_per_slot)])
        yield source, target
        moved = sum(target.call("CLUSTER", "COUNTKEYSINSLOT", slot) for slot in range(SLOTS))
        if moved != keys_per_slot * SLOTS:
            raise RuntimeError(f"{program.name} has moved {moved} of {keys} keys")


def _key(slot: int, number: int) -> bytes:
    return b"{%s}:%d" % (tag_of(slot), number)


# The clients


@contextmanager
def _load(source: Server, target: Server) -> Iterator[Figures]:
    """Run the clients. Afterwards the yielded dict has each bystander's longest wait, in ms."""
    waits: Figures = {}
    stop = threading.Event()
    with ThreadPoolExecutor(3) as pool, ExitStack() as stack:
        stack.callback(stop.set)
        writer = pool.submit(_write, source, target, stop)
        bystanders = {
            "source": pool.submit(_stand_by, source, _SOURCE_SLOTS[1], stop),
            "target": pool.submit(_stand_by, target, _TARGET_SLOTS[1], stop),
        }
        yield waits
    waits.update((name, each.result()) for name, each in bystanders.items())
    stored = sum(int(target.call("GET", _key(slot, 0))) for slot in range(SLOTS))
    if stored != writer.result():
        raise RuntimeError(f"The counters add up to {stored} after {writer.result()} increments")


def _write(source: Server, target: Server, stop: threading.Event) -> int:
    """Increment a key of each moving slot in turn, and return the number of increments."""
    keys = itertools.cycle([_key(slot, 0) for slot in range(SLOTS)])
    moved: set[bytes] = set()
    count = 0
    started_s = time.perf_counter()
    with source.connect() as old, target.connect() as new:
        while not stop.is_set():
            batch = list(itertools.islice(keys, _PIPELINE))
            at_source = [key for key in batch if key not in moved]
            at_target = [key for key in batch if key in moved]
            replies = old.pipeline(("INCR", key) for key in at_source)
            for key, reply in zip(at_source, replies, strict=True):
                if isinstance(reply, Failure):
                    at_target.append(key)
                    if reply.startswith("MOVED"):
                        moved.add(key)
            _increment_on_target(new, at_target)
            count += len(batch)
            # After a wait, the client catches up, so that a slow server gets no fewer writes.
            stop.wait(started_s + count / WRITES_PER_S - time.perf_counter())
    return count


def _increment_on_target(client: Client, keys: Sequence[bytes]) -> None:
    client.pipeline(command for key in keys for command in [("ASKING",), ("INCR", key)])


def _stand_by(node: Server, slot: int, stop: threading.Event) -> float:
    """Write to one key until ``stop`` is set, and return the longest wait in ms."""
    longest_s = 0.0
    with node.connect() as client:
        while not stop.wait(_BYSTANDER_PAUSE_S):
            started_s = time.perf_counter()
            client.call("SET", _key(slot, 0), "value")
            longest_s = max(longest_s, time.perf_counter() - started_s)
    return longest_s * 1000
