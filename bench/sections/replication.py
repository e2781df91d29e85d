"""Replication benchmarks: the overhead on the primary, and whether replicas keep up.

Overhead: SETs are sent in pipelines of 16 to two primaries of the same implementation, one of which
has two replicas. The replicas are always redis-server, which uses little of the core shared with
the load generator, so the result reflects the primary alone. Rounds alternate, and the median ratio
is reported. CPU time per request is independent of other work on the core.

Keeping up: a primary and a replica of the same implementation run on separate cores. Under load,
the replica's CPU time is divided by the primary's. A ratio below 1 means that applying the
replication stream costs less than serving the requests did.

Full synchronization: a client continuously sends PINGs to a primary with many keys while a replica
synchronizes, disk-based or diskless. The longest PING latency is the longest time that the event
loop was blocked, including the fork.
"""

import subprocess
import time
from statistics import median

from bench.compare import LOAD_TIMEOUT_S, parse_csv
from bench.report import Bound, Line, Table
from bench.servers import REDIS, Server, Target
from pyredis.local import wait_until

PIPELINE = 16
COST_FLOOR = Bound(">=", 0.8)
APPLY_CEILING = Bound("<=", 1.0)
PAUSE_CEILING = Bound("<=", 50.0)
SYNC_TIMEOUT_S = 60.0


def load(server: Server, requests: int) -> tuple[float, float]:
    """Send pipelined SETs; return (requests per second, server CPU µs per request)."""
    command = ["redis-benchmark", "-p", str(server.port), "-t", "set", "-r", "100000"]
    command += ["-P", str(PIPELINE), "-n", str(requests), "--csv"]
    before_s = server.cpu_s()
    done = subprocess.run(
        command, check=True, capture_output=True, text=True, timeout=LOAD_TIMEOUT_S
    )
    return parse_csv(done.stdout).rate, (server.cpu_s() - before_s) * 1e6 / requests


def attach(replica: Server, primary: Server) -> None:
    """Make `replica` replicate `primary`, and wait until the link is up."""
    replica.call("REPLICAOF", "127.0.0.1", primary.port)
    await_field(replica, "master_link_status", "up")


def await_field(server: Server, name: str, value: str) -> None:
    """Wait until a field of INFO replication has this value. Raises WaitTimeoutError."""
    what = f"{name} of {server.name} is {value}"
    wait_until(lambda: server.info("replication").get(name) == value, SYNC_TIMEOUT_S, what)


def wait_for_offset(replica: Server, primary: Server) -> None:
    """Wait until the replica has applied the whole replication stream."""
    primary.call("WAIT", "1", "60000")
    await_field(replica, "slave_repl_offset", primary.info("replication")["master_repl_offset"])


def cost(target: Target, rounds: int, requests: int, core: int, load_core: int) -> Line:
    """Return the throughput of a primary with two replicas, compared with one without."""
    samples: list[tuple[float, float, float, float]] = []
    with (
        Server(target, core) as alone,
        Server(target, core) as primary,
        Server(REDIS, load_core) as first,
        Server(REDIS, load_core) as second,
    ):
        for replica in (first, second):
            attach(replica, primary)
        for _ in range(rounds):
            samples.append((*load(alone, requests), *load(primary, requests)))
            for replica in (first, second):
                wait_for_offset(replica, primary)
    figures = {
        "alone req/s": median(sample[0] for sample in samples),
        "2 replicas req/s": median(sample[2] for sample in samples),
        "ratio": median(sample[2] / sample[0] for sample in samples),
        "alone CPU µs": median(sample[1] for sample in samples),
        "2 replicas CPU µs": median(sample[3] for sample in samples),
        "CPU ratio": median(sample[1] / sample[3] for sample in samples),
    }
    return Line(target.name, figures, COST_FLOOR)


def apply_cost(target: Target, requests: int, core: int, load_core: int) -> Line:
    """Return the CPU time per request of a primary and of its replica."""
    with Server(target, core) as primary, Server(target, load_core) as replica:
        attach(replica, primary)
        before_s = replica.cpu_s()
        _, primary_us = load(primary, requests)
        wait_for_offset(replica, primary)
        replica_us = (replica.cpu_s() - before_s) * 1e6 / requests
    figures = {
        "primary CPU µs": primary_us,
        "replica CPU µs": replica_us,
        "ratio": replica_us / primary_us,
    }
    return Line(target.name, figures, APPLY_CEILING)


def full_sync(target: Target, diskless: bool, keys: int, core: int, load_core: int) -> Line:
    """Return the duration of a full synchronization and the longest PING latency during it."""
    with Server(target, core) as primary, Server(REDIS, load_core) as replica:
        primary.call("CONFIG", "SET", "repl-diskless-sync-delay", "0")
        primary.call("CONFIG", "SET", "repl-diskless-sync", "yes" if diskless else "no")
        primary.call("DEBUG", "POPULATE", keys, "key", "64")
        replica.call("REPLICAOF", "127.0.0.1", primary.port)
        worst_ms = 0.0
        started_s = time.perf_counter()
        with primary.connect() as client:
            while True:
                asked = time.perf_counter()
                client.call("PING")
                now = time.perf_counter()
                worst_ms = max(worst_ms, (now - asked) * 1000)
                if now - started_s > SYNC_TIMEOUT_S:
                    raise TimeoutError(f"{target.name}: no full sync")
                if int((now - started_s) * 100) != int((asked - started_s) * 100) and (
                    replica.info("replication").get("master_link_status") == "up"
                ):
                    break
        took_s = time.perf_counter() - started_s
    figures = {"keys": keys, "seconds": took_s, "worst PING ms": worst_ms}
    way = "without a disk" if diskless else "to disk"
    return Line(f"{target.name}, {way}", figures, PAUSE_CEILING, judged="worst PING ms")


def tables(
    targets: tuple[Target, Target], rounds: int, scale: float, core: int, load_core: int
) -> tuple[Table, Table, Table]:
    """Return the tables for primary overhead, replica CPU time and full synchronization."""
    requests = int(500_000 * scale)
    with_debug = [
        Target(each.name, (*each.command, "--enable-debug-command", "yes")) for each in targets
    ]
    return (
        Table(
            f"SET by {PIPELINE} in a pipeline, with two replicas attached",
            [cost(each, rounds, requests, core, load_core) for each in targets],
        ),
        Table(
            "A replica's work with the stream",
            [apply_cost(each, requests, core, load_core) for each in targets],
        ),
        Table(
            "A full sync, seen from the primary's clients",
            [
                full_sync(each, diskless, int(1_000_000 * scale), core, load_core)
                for each in with_debug
                for diskless in (False, True)
            ],
        ),
    )
