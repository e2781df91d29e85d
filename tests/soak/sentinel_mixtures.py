"""Fail over repeatedly with a mix of pyredis and Redis Sentinels.

    python -m tests.soak sentinel-mixtures --kills 20                all mixtures, side by side
    python -m tests.soak sentinel-mixtures --only 2+1 --data redis   one of them

In each mix the primary is killed repeatedly. After each kill, all Sentinels must name the same new
primary with the same epoch; the redis-py and ioredis clients, which write continuously, must follow
it; and the old primary must rejoin as a replica. Finally each Sentinel is replaced by the other
implementation, which continues with the same configuration file, and then replaced again.
"""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
import threading
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

import redis

from compat.environments import node_environment
from compat.programs import NODE
from pyredis.local import HOST, WaitTimeoutError
from pyredis.tools.console import exit_on_signals
from tests.sentinel.groups import NAME, OURS, REDIS, SENTINELS, Group, until

MIXTURES: Final = {
    "3+0": (OURS, OURS, OURS),
    "2+1": (OURS, OURS, REDIS),
    "1+2": (OURS, REDIS, REDIS),
}


class PythonClient:
    """redis-py's Sentinel client with its default settings, writing continuously."""

    key = "by-redis-py"

    def __init__(self, group: Group) -> None:
        addresses = [(HOST, each.port) for each in group.sentinels]
        self._client = redis.Sentinel(addresses).master_for(NAME)
        self.errors: list[str] = []
        self._is_over = False
        self._thread = threading.Thread(target=self._write)
        self._thread.start()

    def _write(self) -> None:
        while not self._is_over:
            try:
                self._client.incr(self.key)
            except redis.RedisError as error:
                self.errors.append(f"{type(error).__name__}: {error}")
            time.sleep(0.005)

    def end(self) -> list[str]:
        """Stop, and return the errors that the application would have seen."""
        self._is_over = True
        self._thread.join()
        self._client.close()
        return self.errors


class NodeClient:
    """ioredis' Sentinel client, writing continuously in a separate process."""

    key = "by-ioredis"

    def __init__(self, group: Group) -> None:
        modules = node_environment("programs-node", NODE) / "node_modules"
        ports = ",".join(str(each.port) for each in group.sentinels)
        self._process = subprocess.Popen(
            ["node", str(Path(__file__).with_name("ioredis_follows.js"))],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE,
            env={**os.environ, "NODE_PATH": str(modules),
                 "SENTINEL_PORTS": ports, "SENTINEL_NAME": NAME},
        )  # fmt: skip

    def end(self) -> list[str]:
        """Stop, and return the errors that the application would have seen."""
        try:
            output, _ = self._process.communicate(timeout=20)
        finally:
            self._process.kill()
            self._process.wait()
        errors: list[str] = json.loads(output)["errors"]
        return errors


def follows(group: Group, client: Any) -> None:
    """Wait until the client writes to the current primary."""
    primary = group.primary()
    before = int(primary("GET", client.key) or 0)
    until(lambda: int(primary("GET", client.key) or 0) > before, 30, f"{client.key} goes on")


def kill(group: Group, clients: Sequence[Any]) -> float:
    """Kill the primary and check the failover; return the seconds without a primary."""
    old = group.primary()
    started_s = time.monotonic()
    old.kill()
    new = group.wait_for_failover(old, 60)
    spent_s = time.monotonic() - started_s
    until(lambda: len(group.epochs()) == 1, 20, "one epoch")
    for each in clients:
        follows(group, each)
    old.start()
    group.wait_until_stable(60)
    assert group.primary() is new
    return spent_s


def exchange(group: Group) -> None:
    """Replace each Sentinel by the other implementation, using the same file."""
    for each in group.sentinels:
        my_id, epochs = each("SENTINEL", "MYID"), group.epochs()
        each.stop()
        each.use(SENTINELS[REDIS if each.kind == OURS else OURS])
        each.start()
        assert each("SENTINEL", "MYID") == my_id
        assert group.epochs() == epochs
    group.wait_until_stable(60)


def run(name: str, data: str, kills: int) -> str:
    """Repeatedly kill the primary under one mix of Sentinels, and return a summary.

    Raises AssertionError on failure.
    """
    with Group([data] * 3, MIXTURES[name], down_after_ms=1000) as group:
        clients: list[Any] = [PythonClient(group), NodeClient(group)]
        try:
            spent = [kill(group, clients) for _ in range(kills)]
            exchange(group)
            exchange(group)
            kill(group, clients)
        finally:
            errors = {each.key: each.end() for each in clients}
    middle = sorted(spent)[len(spent) // 2]
    seen = ", ".join(f"{key} {len(each)}" for key, each in errors.items())
    return f"{middle:.2f} s to a new primary, at most {max(spent):.2f} s; errors: {seen}"


def main(arguments: list[str] | None = None) -> int:
    """Run the check; the exit status is 1 if a mix fails."""
    parser = argparse.ArgumentParser("python -m tests.soak sentinel-mixtures", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("--kills", type=int, default=20, help="in each mixture (20)")
    parser.add_argument("--only", choices=MIXTURES, nargs="*", default=list(MIXTURES))
    parser.add_argument("--data", choices=(OURS, REDIS), nargs="*", default=[OURS, REDIS])
    options = parser.parse_args(arguments)
    mixtures = [(name, data) for name in options.only for data in options.data]
    if len(mixtures) > 1:
        return side_by_side(mixtures, options.kills)
    [(name, data)] = mixtures
    try:
        result, status = f"{options.kills} kills hold: {run(name, data, options.kills)}", 0
    except (AssertionError, WaitTimeoutError) as error:
        result, status = "\n".join(["FAILS", str(error), *getattr(error, "__notes__", [])]), 1
    print(f"{name} Sentinels of ours + Redis', nodes {data}: {result}", flush=True)
    return status


def side_by_side(mixtures: Sequence[tuple[str, str]], kills: int) -> int:
    """Test each mix of Sentinels in its own process, and return the worst exit status."""
    command = [sys.executable, "-m", "tests.soak.sentinel_mixtures", "--kills", str(kills)]
    processes = [
        subprocess.Popen([*command, "--only", name, "--data", data]) for name, data in mixtures
    ]
    try:
        return max([each.wait() for each in processes])
    finally:
        for each in processes:
            each.terminate()
        for each in processes:
            each.wait()


if __name__ == "__main__":
    exit_on_signals()
    sys.exit(main())
