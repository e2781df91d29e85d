"""``python -m bench.testing``: ``pyredis.testing`` compared with fakeredis.

Needs ``pip install 'fakeredis[lua,json,bf]'``. Times are CPU time: the median of several rounds in
which the two libraries alternate. The times of groups, which fakeredis lacks, are wall time.
"""

import argparse
import asyncio
import gc
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
import tracemalloc
from collections.abc import Callable
from pathlib import Path
from types import ModuleType
from typing import Any

import pyredis.testing
from bench.report import Line, Table

SCRIPT = "return redis.call('incrby', KEYS[1], ARGV[1])"
PIPELINE = 16
DOCUMENT = (
    '{"id":7,"name":"Ada","tags":["a","b"],"address":{"city":"London","zip":"N1"},"vip":true}'
)

Workload = Callable[[ModuleType, int], object]
"""Performs an operation a number of times with the clients of a library."""


def fresh_server(library: ModuleType, count: int) -> None:
    for _ in range(count):
        three_commands(library.FakeRedis())


def fresh_server_with_script(library: ModuleType, count: int) -> None:
    for _ in range(count):
        library.FakeRedis().eval(SCRIPT, 1, "counter", 1)


def three_commands(client: Any) -> Any:
    client.set("key", "1")
    client.incr("key")
    client.get("key")
    return client


def repeated(method: str, *arguments: object) -> Workload:
    def run(library: ModuleType, count: int) -> None:
        call = getattr(three_commands(library.FakeRedis()), method)
        for _ in range(count):
            call(*arguments)

    return run


def repeated_async(method: str, *arguments: object) -> Workload:
    async def run(library: ModuleType, count: int) -> None:
        client = library.FakeAsyncRedis()
        await client.set("key", "1")
        call = getattr(client, method)
        for _ in range(count):
            await call(*arguments)

    return lambda library, count: asyncio.run(run(library, count))


def json_command(*request: str) -> Workload:
    def run(library: ModuleType, count: int) -> None:
        client = library.FakeRedis()
        client.execute_command("JSON.SET", "doc", "$", DOCUMENT)
        for _ in range(count):
            client.execute_command(*request)

    return run


def bloom_add(library: ModuleType, count: int) -> None:
    client = library.FakeRedis()
    client.execute_command("BF.RESERVE", "filter", 0.01, count)
    for number in range(count):
        client.execute_command("BF.ADD", "filter", number)


def pipelined(library: ModuleType, count: int) -> None:
    pipeline = library.FakeRedis().pipeline(transaction=False)
    for _ in range(count // PIPELINE):
        for number in range(PIPELINE):
            pipeline.set(f"key:{number}", "value")
        pipeline.execute()


WORKLOADS: list[tuple[str, Workload, int]] = [  # name, workload, count
    ("FakeRedis() and 3 commands", fresh_server, 100),
    ("FakeRedis() and an EVAL", fresh_server_with_script, 100),
    ("SET", repeated("set", "key", "value"), 2000),
    ("GET", repeated("get", "key"), 2000),
    ("async SET", repeated_async("set", "key", "value"), 2000),
    ("async GET", repeated_async("get", "key"), 2000),
    ("EVAL", repeated("eval", SCRIPT, 1, "key", 1), 1000),
    (f"SET in a pipeline of {PIPELINE}", pipelined, 4000),
    ("JSON.SET $", json_command("JSON.SET", "doc", "$", DOCUMENT), 500),
    ("JSON.SET $.address.zip", json_command("JSON.SET", "doc", "$.address.zip", '"E2"'), 500),
    ("JSON.GET $", json_command("JSON.GET", "doc", "$"), 500),
    ("JSON.GET $..city", json_command("JSON.GET", "doc", "$..city"), 500),
    ("BF.ADD", bloom_add, 500),
]


def cpu_us(workload: Workload, library: ModuleType, count: int) -> float:
    """Return the CPU time of one operation, including the collection of its garbage."""
    gc.collect()
    started = time.process_time()
    workload(library, count)
    gc.collect()
    return (time.process_time() - started) * 1e6 / count


def speed(fakeredis: ModuleType, rounds: int) -> Table:
    lines = []
    for name, workload, count in WORKLOADS:
        libraries = pyredis.testing, fakeredis
        for library in libraries:
            workload(library, PIPELINE)  # imports and caches
        gc.collect()
        gc.freeze()  # so that a collection visits only what the workload has created
        times = [[cpu_us(workload, each, count) for each in libraries] for _ in range(rounds)]
        ours, theirs = map(statistics.median, zip(*times, strict=True))
        figures = {"ours µs": ours, "fakeredis µs": theirs, "ratio": ours / theirs}
        lines.append(Line(name, figures))
    return Table("CPU time of one operation", lines)


def pytest_cpu_ms(library: str, tests: int) -> float:
    """Return the CPU time of a whole pytest process that runs ``typical_suite.py``."""
    # Other plugins would add the same time to both libraries, and so hide the difference.
    variables = {"LIBRARY": library, "TESTS": str(tests), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    command = [sys.executable, "-m", "pytest", "-q"]
    if library == "pyredis.testing":  # A user of fakeredis does not have this plugin.
        command.append("-ppyredis.testing.plugin")
    with tempfile.TemporaryDirectory() as folder:  # away from this project's pytest options
        shutil.copy(Path(__file__).with_name("typical_suite.py"), Path(folder, "test_typical.py"))
        before = os.times()
        subprocess.run(
            command, cwd=folder, env=os.environ | variables, stdout=subprocess.DEVNULL, check=True
        )
        after = os.times()
    user_s = after.children_user - before.children_user
    return (user_s + after.children_system - before.children_system) * 1000


def suites(rounds: int) -> Table:
    libraries = "pyredis.testing", "fakeredis"
    lines = []
    for name, tests in (("one test", 1), ("500 tests", 500)):
        times = [[pytest_cpu_ms(each, tests) for each in libraries] for _ in range(rounds)]
        ours, theirs = map(statistics.median, zip(*times, strict=True))
        lines.append(Line(name, {"ours ms": ours, "fakeredis ms": theirs, "ratio": ours / theirs}))
    note = "Each test has a new server and sends ten commands; every tenth also takes a lock."
    return Table("CPU time of a pytest process", lines, note)


def memory(fakeredis: ModuleType) -> Table:
    def kilobytes(library: ModuleType) -> float:
        tracemalloc.start()
        clients = [three_commands(library.FakeRedis()) for _ in range(50)]
        gc.collect()
        used = tracemalloc.get_traced_memory()[0]
        tracemalloc.stop()
        return used / len(clients) / 1024

    figures = {"ours KB": kilobytes(pyredis.testing), "fakeredis KB": kilobytes(fakeredis)}
    return Table("Memory", [Line("a server and its client", figures)])


def groups(rounds: int) -> Table:
    lines = []
    for kind in (pyredis.testing.SentinelGroup, pyredis.testing.Cluster):
        ready, total = map(
            statistics.median, zip(*(failover(kind) for _ in range(rounds)), strict=True)
        )
        lines.append(Line(f"{kind.__name__}: ready", {"ms": ready}))
        name = f"{kind.__name__}: a test with one failover"
        lines.append(Line(name, {"ms": total}))
    return Table("Groups with speed=100", lines)


def failover(kind: Callable[..., Any]) -> tuple[float, float]:
    """Return the milliseconds until a group is ready, and until a failover test has ended."""
    started = time.perf_counter()
    with kind(speed=100) as group:
        client = group.client()
        client.set("key", "value")
        ready = time.perf_counter()
        if isinstance(group, pyredis.testing.Cluster):
            group.failover(group.primary_of("key"))
        else:
            group.failover()
        assert client.get("key") == b"value"
    return (ready - started) * 1000, (time.perf_counter() - started) * 1000


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.testing", description=__doc__)
    parser.add_argument("--rounds", type=int, default=5, help="repetitions (default: 5)")
    parser.add_argument("--suite", action="store_true", help="measure only whole runs of pytest")
    options = parser.parse_args()
    rounds = options.rounds
    try:
        import fakeredis
    except ImportError:
        sys.exit("This benchmark needs fakeredis: pip install 'fakeredis[lua,json,bf]'")
    tables = [suites(rounds)]
    if not options.suite:
        tables += [speed(fakeredis, rounds), memory(fakeredis), groups(rounds)]
    print(*(table.render() for table in tables), sep="\n")


if __name__ == "__main__":
    main()
