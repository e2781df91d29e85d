"""``python -m compat.caching``: web applications with a cache, under load and under faults.

    python -m compat.caching                      both applications on all three deployments
    python -m compat.caching --application django --deployment sentinel --redis

An application (see ``applications/``) has three worker processes, redis-py's clients with their
default options, and a database in SQLite. Its users read items and increment their versions. The
checks use only what the users see, and none of the library's counters:

- No request fails, and none takes longer than ``SLOW_S``.
- While there is no fault, the database gets at most twice as many reads as there are misses. Every
  change causes one miss at most, since no value expires.
- A read is *stale* if it began after a change was answered, and returns an earlier version. No
  stale read is allowed without a fault, or later than ``RECOVERY_S`` after the group is stable
  again.

The exit status is 1 if any of this does not hold.
"""

import argparse
import http.client
import itertools
import json
import os
import random
import signal
import sqlite3
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from bench.report import align
from compat.environments import ROOT, own_requirements, python_environment, redis_server
from pyredis import local
from pyredis.tools.console import exit_on_signals

PACKAGES: Final = (
    *("redis==8.2.1", "fastapi==0.171.0", "uvicorn==0.59.1", "django==6.1.4", "gunicorn==27.0.1"),
)
SERVERS: Final = {
    "fastapi": "uvicorn --workers 3 --log-level warning --port {port} fastapi_app:application",
    "django": "gunicorn -w 3 --threads 4 --log-level warning -b 127.0.0.1:{port} django_app",
}
FAULTS: Final = {
    "server": ("kill", "freeze"),
    "sentinel": ("kill", "freeze", "switch"),
    "cluster": ("kill", "freeze", "switch"),
}
ITEMS, USERS, WRITES, PAUSE_S = 40, 8, 0.1, 0.05
FAULT_S, RECOVERY_S, QUIET_S, SLOW_S = 6, 10, 4, 5


@dataclass
class Phase:
    """What the users have seen in a period; a request belongs to the one in which it began."""

    name: str
    has_fault: bool
    seconds: list[float] = field(default_factory=list)  # the duration of each request
    errors: list[str] = field(default_factory=list)
    stale: list[float] = field(default_factory=list)  # for each such read, since when
    changes: int = 0
    loads: int = 0

    def row(self) -> list[str]:
        counts = len(self.seconds), len(self.errors), self.changes, self.loads, len(self.stale)
        longest = (f"{max(each, default=0):.1f}" for each in (self.stale, self.seconds))
        return [self.name, *map(str, counts), *longest]

    def problems(self, earlier_misses: int) -> Iterator[str]:
        """Yield the broken promises. So many items may have been missing when the phase began."""
        yield from self.errors[:3]
        if not self.seconds or max(self.seconds) > SLOW_S:
            yield f"a request took more than {SLOW_S} s"
        if not self.has_fault and self.stale:
            yield f"{len(self.stale)} stale reads"
        if not self.has_fault and self.loads > 2 * self.changes + earlier_misses:
            yield f"{self.loads} reads of the database after {self.changes} changes"


class Users:
    """Threads that send requests to an application, and record the results in the last phase."""

    def __init__(self, port: int) -> None:
        self.phases = [Phase("start", has_fault=True)]
        self._port, self._stop, self._lock = port, threading.Event(), threading.Lock()
        self._answered: list[dict[int, float]] = [{} for _ in range(ITEMS)]  # times, by version
        self._threads = [threading.Thread(target=self._use, args=(n,)) for n in range(USERS)]

    def __enter__(self) -> Users:
        for each in self._threads:
            each.start()
        return self

    def __exit__(self, *_error: object) -> None:
        self._stop.set()
        for each in self._threads:
            each.join()

    def _use(self, seed: int) -> None:
        rng = random.Random(seed)
        while not self._stop.wait(rng.uniform(0, 2 * PAUSE_S)):
            phase, started = self.phases[-1], time.monotonic()
            item, is_change = rng.randrange(ITEMS), rng.random() < WRITES
            try:
                reply = request(self._port, "POST" if is_change else "GET", item)
            except (OSError, http.client.HTTPException) as error:
                phase.errors.append(f"a request failed: {error!r}")
                continue
            with self._lock:
                phase.seconds.append(time.monotonic() - started)
                answered = self._answered[item]
                if is_change:
                    phase.changes += 1
                    answered[reply["version"]] = time.monotonic()
                    continue
                phase.loads += reply["loads"]
                newer = [at for version, at in answered.items() if version > reply["version"]]
                if min(newer, default=started) < started:
                    phase.stale.append(started - min(newer))


def request(port: int, method: str, item: int) -> dict[str, int]:
    """Send a request on a new connection, so that any worker may get it."""
    with closing(http.client.HTTPConnection(local.HOST, port, timeout=30)) as connection:
        connection.request(method, f"/items/{item}")
        response = connection.getresponse()
        if response.status != http.HTTPStatus.OK:
            raise http.client.HTTPException(f"status {response.status}")
        return json.load(response)


@contextmanager
def application(name: str, python: Path, group: local.LocalGroup, deployment: str) -> Iterator[int]:
    """Run an application with a new database, and yield its port."""

    def answers() -> bool:
        with suppress(ConnectionError):
            return bool(request(port, "GET", 0))
        return False

    with tempfile.TemporaryDirectory() as folder:
        database, port = Path(folder, "items.db"), local.free_port()
        with closing(sqlite3.connect(database, isolation_level=None)) as connection:
            connection.execute("PRAGMA journal_mode = WAL")
            connection.execute("CREATE TABLE item (id INTEGER PRIMARY KEY, version INTEGER)")
            connection.executemany("INSERT INTO item VALUES (?, 0)", zip(range(ITEMS)))
        ports = [each.port for each in group.sentinels or group.servers]
        settings = json.dumps({"database": str(database), "deployment": deployment, "ports": ports})
        process = subprocess.Popen(
            [python, "-m", *SERVERS[name].format(port=port).split()],
            cwd=Path(__file__).parent / "applications",
            env={**os.environ, "PYTHONPATH": str(ROOT), "SETTINGS": settings},
            start_new_session=True,
        )
        try:
            local.wait_until(answers, 60, f"the {name} application answers")
            yield port
        finally:
            os.killpg(process.pid, signal.SIGKILL)
            process.wait()


def new_group(deployment: str, on_redis: bool) -> local.LocalGroup:
    server = (redis_server(),) if on_redis else local.PYREDIS
    if deployment == "server":
        return local.LocalReplicationGroup([server], ["appendonly yes"])
    if deployment == "cluster":
        return local.LocalCluster([(server, server)] * 3)
    sentinel = local.PYREDIS_SENTINEL
    if on_redis:
        sentinel = (str(Path(redis_server()).with_name("redis-sentinel")),)
    return local.LocalSentinelGroup([server] * 3, [sentinel] * 3, down_after_ms=1500)


def begin(fault: str, group: local.LocalGroup) -> Callable[[], None]:
    """Begin a fault of a primary, and return the function that repairs it."""
    by_role = {each.call("ROLE")[0]: each for each in group.servers}
    if fault == "kill":
        by_role[b"master"].kill()
        return by_role[b"master"].start
    if fault == "freeze":
        by_role[b"master"].pause()
        return by_role[b"master"].resume
    if group.sentinels:
        group.sentinels[0].call("SENTINEL", "FAILOVER", local.GROUP_NAME)
    else:
        by_role[b"slave"].call("CLUSTER", "FAILOVER")
    return lambda: None


def trial(name: str, deployment: str, python: Path, on_redis: bool) -> list[Phase]:
    with (
        new_group(deployment, on_redis) as group,
        application(name, python, group, deployment) as port,
        Users(port) as users,
    ):
        time.sleep(QUIET_S)
        for fault in (None, *FAULTS[deployment]):
            if fault:
                users.phases.append(Phase(fault, has_fault=True))
                repair = begin(fault, group)
                time.sleep(FAULT_S)
                repair()
                group.wait_until_stable()  # a replaced primary may accept writes until then
                time.sleep(RECOVERY_S)
            users.phases.append(Phase(f"after the {fault or 'start'}", has_fault=False))
            time.sleep(QUIET_S)
    return users.phases


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--application", choices=SERVERS, action="append", help="default: both")
    parser.add_argument("--deployment", choices=FAULTS, action="append", help="default: all")
    parser.add_argument("--redis", action="store_true", help="on Redis 8.8 instead of pyredis")
    options = parser.parse_args()
    exit_on_signals()
    python = python_environment("caching", [*PACKAGES, *own_requirements()])
    header = "", "requests", "failed", "changes", "loads", "stale", "stale for, s", "slowest, s"
    problems = []
    for name, deployment in itertools.product(
        options.application or SERVERS, options.deployment or FAULTS
    ):
        phases = trial(name, deployment, python, options.redis)
        print(f"\n{name}, {deployment}\n\n{align([header, *map(Phase.row, phases)])}", flush=True)
        for phase in phases:
            where = f"{name}, {deployment}, {phase.name}"
            problems += [f"FAILED {where}: {each}" for each in phase.problems(USERS)]
    print("", *problems or ["All promises were kept."], sep="\n")
    return int(bool(problems))


if __name__ == "__main__":
    sys.exit(main())
