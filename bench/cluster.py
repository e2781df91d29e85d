"""`python -m bench.cluster`: the overhead of cluster mode, and scaling to three primaries.

    python -m bench.cluster                           everything, about 15 minutes
    python -m bench.cluster --quick --only p16        shorter rounds, one table

One node: the same server runs with and without cluster mode on one core, with redis-benchmark on
another, and the load alternates between them test by test (see `compare.py`). A node that owns all
slots can skip the slot check for a single key; one that lacks a slot cannot. Two cluster nodes are
therefore measured: one owns all slots, the other all but one that the load does not use. The keys
of MSET and MGET share a hash tag. There are many short rounds, because the difference being
measured is smaller than the variation in machine speed within seconds.

Three primaries: they share two cores with the load, so throughput cannot triple. The baseline is
three independent servers, each under its own load at the same time. Three primaries of one cluster
then get the same load. If they match the baseline, clustering adds no overhead that would limit
scaling on more cores. A single server is shown for comparison.
"""

import argparse
import os
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from dataclasses import replace
from datetime import datetime
from pathlib import Path
from statistics import median

from bench import report
from bench.compare import LOAD_TIMEOUT_S, alternate, table
from bench.plan import Case, Section
from bench.report import Bound, Line, Table
from bench.servers import OURS, Server, Target, cores, cpu_time_s, pinned
from pyredis import local
from pyredis.cluster.model.slots import SLOTS, slot_of
from pyredis.local.cluster import is_served

RESULTS = Path(__file__).parent / "results"
KEYS = 1000
FLOOR = Bound(">=", 0.9)
TAGS = ("b", "c", "a")  # hash tags for the first, second and last third of the slots


def _case(*words: str) -> Case:
    return Case(words[0].upper(), words, fresh=words[0] not in ("get", "lpop", "mget"))


CASES = (
    _case("set", "key:__rand_int__", "xxx"),
    _case("get", "key:__rand_int__"),
    _case("incr", "counter:__rand_int__"),
    _case("lpush", "mylist", "xxx"),
    _case("lpop", "mylist"),
    _case("hset", "myhash", "element:__rand_int__", "xxx"),
    _case("sadd", "myset", "element:__rand_int__"),
    _case("zadd", "myzset", "__rand_int__", "element:__rand_int__"),
    _case("mset", *(word for at in range(5) for word in (f"{{k}}{at}:__rand_int__", "xxx"))),
    _case("mget", *(f"{{k}}{at}:__rand_int__" for at in range(5))),
)
"""The order matters: read commands use the data written by the preceding cases."""
SECTIONS = (
    Section("plain", "no pipelining", 1, 50, 20_000, CASES, {}, FLOOR.value, KEYS),
    Section("p16", "16 a pipeline", 16, 50, 64_000, CASES, {}, FLOOR.value, KEYS),
)


def free_slot() -> int:
    """Return a hash slot that no key of the load maps to."""
    words = {word for case in CASES for word in case.arguments[1:]}
    numbers = [f"{number:012d}" for number in range(KEYS)]
    taken = {
        slot_of(word.replace("__rand_int__", number).encode())
        for word in words
        for number in numbers
    }
    return min(set(range(SLOTS)) - taken)


def node() -> Target:
    """Return the name and command line of a pyredis server in cluster mode."""
    options = "--cluster-enabled yes --cluster-require-full-coverage no --cluster-port"
    return Target("cluster", (*OURS.command, *options.split(), str(local.free_port())))


def assign(server: Server, *ranges: tuple[int, int]) -> None:
    """Assign these slot ranges to a node and wait until it serves them."""
    server.call("CLUSTER", "ADDSLOTSRANGE", *(end for each in ranges for end in each))
    local.wait_until(lambda: is_served(server), what="the slots are served")


def one_node(section: Section, rounds: int, scale: float, core: int) -> Iterator[Table]:
    """Yield tables that compare a single cluster node with a standalone server.

    In the first table the node owns all slots, in the second all but one.
    """
    hole = free_slot()
    parts = {
        "all slots": [(0, SLOTS - 1)],
        "all slots but one": [(0, hole - 1), (hole + 1, SLOTS - 1)],
    }
    for title, ranges in parts.items():
        with Server(OURS, core) as standalone, Server(node(), core) as member:
            assign(member, *ranges)
            samples = alternate(section, standalone, member, rounds, scale)
        title = f"A cluster node with {title}, {section.title}"
        yield table(replace(section, title=title), samples, ("lone", "cluster"))


# Three primaries


def measure_load(
    servers: Sequence[local.Process], pipeline: int, requests: int
) -> tuple[float, float]:
    """Load all servers at once; return (total SETs per second, CPU µs per SET)."""
    loads = []
    cpu_s, started_s = sum(map(cpu_time_s, servers)), time.perf_counter()
    for at, server in enumerate(servers):
        command = ["redis-benchmark", "-p", str(server.port), "-n", str(requests), "-q"]
        command += ["-P", str(pipeline), "-r", str(KEYS)]
        command += ["set", f"{{{TAGS[at]}}}:__rand_int__", "xxx"]
        loads.append(subprocess.Popen(command, stdout=subprocess.DEVNULL))
    for load in loads:
        if load.wait(LOAD_TIMEOUT_S):
            raise RuntimeError(f"{load.args!r} ended with status {load.returncode}")
    took_s = time.perf_counter() - started_s
    cpu_s = sum(map(cpu_time_s, servers)) - cpu_s
    done = requests * len(servers)
    return done / took_s, cpu_s * 1e6 / done


def scaling(rounds: int, scale: float) -> Table:
    """Return a table that compares three primaries with three standalone servers and with one."""
    count = len(os.sched_getaffinity(0))
    lines = []
    with local.Cluster([[local.PYREDIS]] * 3) as cluster, ExitStack() as stack:
        primaries = cluster.servers
        standalone = [stack.enter_context(Server(OURS, 0)) for _ in primaries]
        for server in standalone:
            os.sched_setaffinity(server.pid, os.sched_getaffinity(0))
        for pipeline, requests in ((1, 15_000), (16, 100_000)):
            samples = []
            for _ in range(rounds):
                groups = standalone[:1], standalone, primaries
                found = [measure_load(group, pipeline, int(requests * scale)) for group in groups]
                samples.append([*(rate for rate, _ in found), *(cpu_us for _, cpu_us in found)])
            names = "one req/s", "three req/s", "primaries req/s"
            names += "one CPU µs", "three CPU µs", "primaries CPU µs"
            figures = {name: median(each[at] for each in samples) for at, name in enumerate(names)}
            figures["ratio"] = median(each[2] / each[1] for each in samples)
            figures["CPU ratio"] = median(each[4] / each[5] for each in samples)
            lines.append(Line(f"SET by {pipeline}", figures, FLOOR))
    return Table(f"Three primaries on {count} cores", lines)


def main() -> int:
    """Run the benchmarks. Return 0 even if a bound was missed; the summary lists those."""
    names = [*(section.key for section in SECTIONS), "scaling"]
    parser = argparse.ArgumentParser(prog="python -m bench.cluster")
    parser.add_argument("--rounds", type=int, default=25)
    parser.add_argument("--quick", action="store_true", help="a fifth of the requests")
    parser.add_argument(
        "--only", action="append", choices=names, help="only this table; may be repeated"
    )
    options = parser.parse_args()
    wanted, scale = options.only or names, 0.2 if options.quick else 1.0
    core, load_core = cores()
    done: list[Table] = []

    def show(found: Table) -> None:
        done.append(found)
        print(f"\n{found.render()}", flush=True)

    for section in SECTIONS:
        if section.key in wanted:
            with pinned(load_core):
                for found in one_node(section, options.rounds, scale, core):
                    show(found)
    if "scaling" in wanted:
        show(scaling(options.rounds, scale))
    path = report.write(RESULTS, datetime.now(), report.machine(), done)
    print(f"{report.summary(done)}\n{path}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
