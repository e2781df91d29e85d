"""Run client libraries against a cluster while slots move and nodes fail over.

    python -m tests.soak cluster-clients                     redis-py, sync and asyncio, and ioredis
    python -m tests.soak cluster-clients --only ioredis --rounds 5

Each client repeats a job: plain writes, pipelines over many slots, transactions, scripts and
sharded Pub/Sub. Meanwhile slots are migrated, primaries fail over to their replicas, and finally
one is killed. The same is done to a Redis cluster. The errors that the application saw are printed
for each phase; if there were none, all counters must be correct.
"""

import argparse
import asyncio
import contextlib
import json
import os
import subprocess
import sys
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Iterable
from pathlib import Path
from typing import Any, Final

import redis
from redis.asyncio.cluster import RedisCluster as AsyncCluster
from redis.cluster import ClusterNode, RedisCluster

from compat.environments import node_environment
from compat.programs import NODE
from pyredis.local import HOST, Shard
from pyredis.tools.console import exit_on_signals
from tests.cluster.groups import cli, is_agreed, my_id, place, settle, shards
from tests.sentinel.groups import OURS, REDIS, until

KEYS: Final = 50
WAIT_S: Final = 5
SCRIPT: Final = "return redis.call('INCR', KEYS[1])"
PARTS: Final = ("set", "pipeline", "transaction", "script")
"""What is counted: each part adds one to a counter of its own in each turn."""


Phases = dict[str, dict[str, int]]
"""How often each error was seen, by phase."""


class Job:
    """A client workload that increments counters in a thread, in rounds.

    After an error, the counters of that round may be one ahead.
    """

    name = ""

    def __init__(self, port: int) -> None:
        self.port = port
        self.turns = 0
        self.errors: Counter[str] = Counter()
        self.is_over = False
        self._thread = threading.Thread(target=self.run)
        self._thread.start()

    def run(self) -> None:
        """Run rounds until stopped."""
        raise NotImplementedError

    def key(self, part: str) -> str:
        """Return the key of the counter that one part of the workload increments in this round."""
        return f"{{{self.turns % KEYS}}}{self.name}-{part}"

    def failed(self, error: BaseException, part: str) -> None:
        """Count an error."""
        self.errors[f"{part}: {type(error).__name__}"] += 1

    def take_errors(self) -> dict[str, int]:
        """Return the errors since the last call."""
        errors, self.errors = self.errors, Counter()
        return dict(errors)

    def end(self) -> None:
        """Stop the job."""
        self.is_over = True
        self._thread.join()


class SyncJob(Job):
    """The workload on redis-py's RedisCluster."""

    name = "redis-py"

    def run(self) -> None:
        places = [ClusterNode(HOST, self.port)]  # type: ignore[no-untyped-call]
        with contextlib.closing(RedisCluster(startup_nodes=places)) as client:
            while not self.is_over:
                for part in (*PARTS, "messages"):
                    try:
                        getattr(self, f"_{part}")(client, self.key(part))
                    except (redis.RedisError, OSError) as error:
                        self.failed(error, part)
                self.turns += 1

    def _set(self, client: RedisCluster, key: str) -> None:
        client.incr(key)
        client.spublish(f"{key}:news", "hello")

    def _pipeline(self, client: RedisCluster, key: str) -> None:
        with client.pipeline() as pipeline:
            pipeline.incr(key)
            for number in range(5):
                pipeline.set(f"other:{number}", self.turns)
            pipeline.execute()

    def _transaction(self, client: RedisCluster, key: str) -> None:
        with client.pipeline(transaction=True) as pipeline:
            pipeline.incr(key)
            pipeline.set(f"{key}:last", self.turns)
            pipeline.execute()

    def _script(self, client: RedisCluster, key: str) -> None:
        client.eval(SCRIPT, 1, key)

    def _messages(self, client: RedisCluster, key: str) -> None:
        """Check that a message published to a shard channel is received."""
        end_s = time.monotonic() + WAIT_S
        # A failover or a move of the slot ends the subscription, so the client must make a new one.
        while not self._receives_own_message(client, key, end_s):
            pass

    def _receives_own_message(self, client: RedisCluster, key: str, end_s: float) -> bool:
        """Subscribe and publish. Return False if the server ends the subscription first.

        Raises TimeoutError if neither that nor the message has arrived at ``end_s``.
        """
        with contextlib.closing(client.pubsub()) as listener:
            listener.ssubscribe(key)
            while time.monotonic() < end_s:
                match listener.get_sharded_message(timeout=0.5):
                    case {"type": "ssubscribe"}:
                        client.spublish(key, "hello")
                    case {"type": "smessage"}:
                        return True
                    case {"type": "sunsubscribe"}:
                        return False
        raise TimeoutError(key)


class AsyncJob(Job):
    """The workload on redis-py's asyncio RedisCluster."""

    name = "asyncio"

    def run(self) -> None:
        asyncio.run(self._run())

    async def _run(self) -> None:
        async with AsyncCluster(host=HOST, port=self.port) as client:
            while not self.is_over:
                for part in PARTS:
                    try:
                        await self._turn(client, part, self.key(part))
                    except (redis.RedisError, OSError) as error:
                        self.failed(error, part)
                self.turns += 1

    async def _turn(self, client: Any, part: str, key: str) -> None:
        if part == "set":
            await client.incr(key)
            await client.spublish(f"{key}:news", "hello")
        elif part == "script":
            await client.eval(SCRIPT, 1, key)
        else:
            async with client.pipeline(transaction=part == "transaction") as pipeline:
                pipeline.incr(key)
                pipeline.set(f"{key}:last", self.turns)
                await pipeline.execute()


class NodeJob(Job):
    """The workload on ioredis' Cluster, in a separate process that reports each round."""

    name = "ioredis"

    def run(self) -> None:
        modules = node_environment("programs-node", NODE) / "node_modules"
        with subprocess.Popen(
            ["node", str(Path(__file__).with_name("ioredis_job.js"))],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
            env={**os.environ, "NODE_PATH": str(modules), "CLUSTER_PORT": str(self.port),
                 "KEYS": str(KEYS), "SCRIPT": SCRIPT},
        ) as process:  # fmt: skip
            assert process.stdin is not None
            assert process.stdout is not None
            for line in process.stdout:
                told = json.loads(line)
                self.turns = told["turns"]
                for error in told["errors"]:
                    self.errors[error] += 1
                if self.is_over:
                    process.stdin.close()


JOBS: Final = {job.name: job for job in (SyncJob, AsyncJob, NodeJob)}


def go_on(jobs: Iterable[Job], turns: int = 50) -> None:
    """Wait until each job has completed the given number of further rounds."""
    goals = [(job, job.turns + turns) for job in jobs]
    until(lambda: all(job.turns >= goal for job, goal in goals), 90, "all jobs go on")


def reshard(group: list[Shard], number: int) -> None:
    """Move some slots from one shard to the next."""
    until(lambda: is_agreed(group[0].primary), 30, "all nodes agree")
    source, target = group[number % 3].primary, group[(number + 1) % 3].primary
    cli("reshard", place(source), "--cluster-from", my_id(source), "--cluster-to", my_id(target),
        "--cluster-slots", "50", "--cluster-yes")  # fmt: skip


def switch(group: list[Shard], number: int) -> None:
    """Fail over from a primary to its replica."""
    shard = group[number % 3]
    settle([node for each in group for node in (each.primary, each.replica)])
    assert shard.replica("CLUSTER", "FAILOVER") == b"OK"
    until(lambda: shard.replica("ROLE")[0] == b"master", 30, "it has taken over")
    shard.primary, shard.replicas[0] = shard.replica, shard.primary
    shard.restore()


def total(port: int, job: Job, part: str) -> int:
    """Return the sum of all counters that one part of a job's workload has incremented."""
    places = [ClusterNode(HOST, port)]  # type: ignore[no-untyped-call]
    with contextlib.closing(RedisCluster(startup_nodes=places)) as client:
        keys = [f"{{{number}}}{job.name}-{part}" for number in range(KEYS)]
        return sum(int(client.get(key) or 0) for key in keys)


def watch(names: Iterable[str], maker: str, folder: Path, rounds: int) -> dict[str, Phases]:
    """Run these clients through all phases, and return the errors that each saw, by phase.

    Raises AssertionError if a client stops, or if a counter is wrong although there was no error.
    """
    found: dict[str, Phases] = {name: {} for name in names}
    with shards(folder, [(maker, maker)] * 3, "cluster-node-timeout 3000") as group:
        port = group[2].primary.port
        jobs = [JOBS[name](port) for name in found]
        try:
            go_on(jobs)
            for phase, change in (("reshard", reshard), ("switch", switch)):
                for number in range(rounds):
                    change(group, number)
                    go_on(jobs)
                for job in jobs:
                    found[job.name][phase] = job.take_errors()
            for job in jobs:
                job.end()
                if not any(found[job.name].values()):
                    counted = {part: total(port, job, part) for part in PARTS}
                    assert counted == dict.fromkeys(PARTS, job.turns)
            jobs = [JOBS[name](port) for name in found]
            go_on(jobs)
            group[0].fail_over()
            go_on(jobs)
            for job in jobs:
                found[job.name]["kill"] = job.take_errors()
        finally:
            for job in jobs:
                job.end()
    return found


def kinds(errors: dict[str, int]) -> set[str]:
    """Return the kinds of error seen in any phase."""
    return {error.partition(": ")[2] for error in errors}


def main(arguments: list[str] | None = None) -> int:
    """Run the check; the exit status is 1 if a client saw an error only with pyredis."""
    parser = argparse.ArgumentParser("python -m tests.soak cluster-clients", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("--only", choices=JOBS, nargs="*", default=list(JOBS))
    parser.add_argument("--rounds", type=int, default=3, help="of each change (3)")
    options = parser.parse_args(arguments)
    found = {}
    for maker in (REDIS, OURS):
        with tempfile.TemporaryDirectory(prefix="pyredis-clients-") as folder:
            found[maker] = watch(options.only, maker, Path(folder) / "nodes", options.rounds)
        for name, phases in found[maker].items():
            print(f"{name:8} {maker:5} {phases}", flush=True)
    return int(
        any(
            kinds(errors) - kinds(found[REDIS][name][phase])
            for name, phases in found[OURS].items()
            for phase, errors in phases.items()
        )
    )


if __name__ == "__main__":
    exit_on_signals()
    sys.exit(main())
