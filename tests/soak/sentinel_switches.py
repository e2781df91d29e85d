"""Run coordinated failovers under load, and check that clients see no errors.

    python -m tests.soak sentinel-switches --switches 50                 all clients
    python -m tests.soak sentinel-switches --only redis-py --clients 4   some of it

Unmodified client libraries write continuously while Sentinel moves the primary from node to node
with SENTINEL FAILOVER name COORDINATED. The check counts the errors that applications see and the
acknowledged writes that are lost, and measures the slowest write. The nodes share a port on several
addresses, as ``replication/maintenance_notifications.py`` explains.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import os
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from statistics import median
from typing import Any, Final, NamedTuple

import redis
import redis.asyncio

from compat.environments import node_environment
from compat.programs import NODE
from pyredis.tools.console import exit_on_signals
from tests.sentinel.groups import NAME, OURS, Group, until

_PAUSE_S: Final = 0.002  # between two writes of a client
_PARTS: Final = ("held by the old primary", "the library sleeps", "it connects and writes again")


class Result(NamedTuple):
    """The errors, losses and latencies that the clients observed."""

    acknowledged: dict[str, int]
    errors: list[str]
    longest_ms: float
    parts_ms: Sequence[Sequence[float]] = ()  # of each wait for a new connection, as in ``_PARTS``


End = Callable[[], Result]


class Notes:
    """Collects the observations of the clients in this process."""

    def __init__(self) -> None:
        self.result = Result({}, [], 0.0)
        self.is_over = False

    def note(self, key: str, value: int, started_s: float, error: Exception | None) -> None:
        if error is None:
            self.result.acknowledged[key] = value
        else:
            self.result.errors.append(f"{type(error).__name__}: {error}")
        spent_ms = (time.perf_counter() - started_s) * 1000
        if spent_ms > self.result.longest_ms:
            self.result = self.result._replace(longest_ms=spent_ms)


def sync_clients(group: Group, count: int) -> End:
    """Run blocking redis-py clients with default settings in threads; half share one client."""
    notes, (host, port) = Notes(), group.primary().address
    shared = redis.Redis(host, port)

    def write(key: str, client: Any) -> None:
        value = 0
        while not notes.is_over:
            value, started_s, error = value + 1, time.perf_counter(), None
            try:
                client.set(key, value)
            except redis.RedisError as caught:
                error = caught
            notes.note(key, value, started_s, error)
            time.sleep(_PAUSE_S)

    clients = [shared if number % 2 else redis.Redis(host, port) for number in range(count)]
    threads = [
        threading.Thread(target=write, args=(f"key-{number}", client))
        for number, client in enumerate(clients)
    ]
    for each in threads:
        each.start()

    def end() -> Result:
        notes.is_over = True
        for each in threads:
            each.join()
        return notes.result

    return end


def async_clients(group: Group, count: int) -> End:
    """Run redis-py's asyncio clients with their default settings."""
    notes, (host, port) = Notes(), group.primary().address

    async def write(key: str, client: Any) -> None:
        value = 0
        while not notes.is_over:
            value, started_s, error = value + 1, time.perf_counter(), None
            try:
                await client.set(key, value)
            except redis.RedisError as caught:
                error = caught
            notes.note(key, value, started_s, error)
            await asyncio.sleep(_PAUSE_S)

    async def write_all() -> None:
        shared = redis.asyncio.Redis(host=host, port=port)
        clients = [
            shared if number % 2 else redis.asyncio.Redis(host=host, port=port)
            for number in range(count)
        ]
        await asyncio.gather(*(write(f"key-{n}", client) for n, client in enumerate(clients)))

    thread = threading.Thread(target=asyncio.run, args=(write_all(),))
    thread.start()

    def end() -> Result:
        notes.is_over = True
        thread.join()
        return notes.result

    return end


def node_clients(library: str) -> Callable[[Group, int], End]:
    """Run a Node.js client library in a separate process; ioredis uses Sentinel discovery."""

    def start(group: Group, count: int) -> End:
        host, port = group.primary().address
        modules = node_environment("programs-node", NODE) / "node_modules"
        facts = {
            "NODE_PATH": str(modules),
            "LIBRARY": library,
            "HOST": host,
            "PORT": str(port),
            "SENTINEL_PORTS": ",".join(str(each.port) for each in group.sentinels),
            "SENTINEL_NAME": NAME,
            "CLIENTS": str(count),
        }
        process = subprocess.Popen(
            ["node", str(Path(__file__).with_name("writes.js"))],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            env={**os.environ, **facts},
        )

        def end() -> Result:
            try:
                found = json.loads(process.communicate(timeout=30)[0])
            finally:
                process.kill()
                process.wait()
            return Result(found["acknowledged"], found["errors"], found["longest"], found["parts"])

        return end

    return start


CLIENTS: Final[dict[str, Callable[[Group, int], End]]] = {
    "redis-py": sync_clients,
    "redis-py asyncio": async_clients,
    "ioredis": node_clients("ioredis"),
    "node-redis": node_clients("node-redis"),
}


def switch(group: Group, keys: Sequence[str]) -> None:
    """Fail over, and wait until all nodes have their new roles and each client writes again."""
    old, sentinel = group.primary(), group.sentinels[0]
    until(lambda: sentinel("SENTINEL", "FAILOVER", NAME, "COORDINATED") == b"OK", 20)
    new = group.wait_for_failover(old)
    group.wait_until_stable()
    before = new("MGET", *keys)
    until(lambda: all(a != b for a, b in zip(before, new("MGET", *keys), strict=True)), 20)


def run(name: str, switches: int, count: int) -> tuple[Result, dict[str, int]]:
    """Run failovers under client load; return the clients' errors and latencies, and lost
    writes.
    """
    with Group([OURS] * 3, [OURS] * 3, down_after_ms=5000, one_port=True) as group:
        primary, keys = group.primary(), [f"key-{n}" for n in range(count)]
        end = CLIENTS[name](group, count)
        try:
            until(lambda: all(primary("MGET", *keys)), 20, "all write")
            for _ in range(switches):
                switch(group, keys)
        finally:
            result = end()
        found = {key: int(group.primary()("GET", key) or 0) for key in result.acknowledged}
    lost = {key: value for key, value in result.acknowledged.items() if found[key] < value}
    return result, lost


def main(arguments: list[str] | None = None) -> int:
    """Run the check; the exit status is 1 if a client saw an error or a write was lost."""
    parser = argparse.ArgumentParser("python -m tests.soak sentinel-switches", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("--switches", type=int, default=50, help="for each library (50)")
    parser.add_argument("--clients", type=int, default=16, help="that write all the time (16)")
    parser.add_argument("--only", choices=CLIENTS, nargs="*", default=list(CLIENTS))
    options = parser.parse_args(arguments)
    failed = False
    for name in options.only:
        result, lost = run(name, options.switches, options.clients)
        failed = failed or bool(result.errors or lost)
        print(
            f"{name}: {options.switches} switches, {sum(result.acknowledged.values())} writes, "
            f"{len(result.errors)} errors, {len(lost)} lost, "
            f"longest wait {result.longest_ms:.0f} ms",
            flush=True,
        )
        for part, times in zip(_PARTS, zip(*result.parts_ms, strict=True), strict=False):
            print(f"    {part}: median {median(times):.0f} ms, at most {max(times):.0f} ms")
        for text in sorted(set(result.errors))[:5]:
            print(f"    {result.errors.count(text)} x {text}", flush=True)
    return int(failed)


if __name__ == "__main__":
    exit_on_signals()
    sys.exit(main())
