"""Measures starts: of a server process to its first PONG, and of the first command of a test.

A tight loop on the other core connects and sends PING until it is answered, so the figure includes
interpreter startup, imports, opening the listener and one reply. The first start of each server is
not counted, because it fills the page cache and compiles modules.

CPU time is given as a multiple of what a user already waits for, such as importing redis-py. Both
are measured in turns, so the ratio says the same on a slow or a busy machine.
"""

import os
import subprocess
import sys
import time
from collections.abc import Callable
from functools import partial
from importlib.util import find_spec
from statistics import median

from bench.report import Line, Table
from bench.servers import Server, Target, pinned

FIRST_COMMAND = "import {} as library; library.FakeRedis().set('key', 1)"


def first_pong_ms(target: Target, core: int) -> float:
    """Start a server, and return the milliseconds until it answers PING; then stop it."""
    start = time.perf_counter()
    with Server(target, core):
        return (time.perf_counter() - start) * 1000


def table(targets: tuple[Target, Target], rounds: int, core: int) -> Table:
    """Return a table of the median startup times of both servers, started alternately."""
    for target in targets:
        first_pong_ms(target, core)
    rows = [[first_pong_ms(target, core) for target in targets] for _ in range(rounds)]
    redis, ours = zip(*rows, strict=True)
    figures = {
        "redis ms": median(redis),
        "ours ms": median(ours),
        "ours min ms": min(ours),
        "ours max ms": max(ours),
    }
    return Table("Start to first PONG", [Line("PING", figures)])


def wrapped_true_ms(core: int) -> float:
    """Return the milliseconds that ``pyredis up -- true`` takes, with all processes on one core."""
    command = [sys.executable, "-m", "pyredis.tools.cli", "up", "--", "true"]
    environment = os.environ | {"PYTHONDONTWRITEBYTECODE": ""}
    start = time.perf_counter()
    with pinned(core):
        subprocess.run(command, env=environment, capture_output=True, check=True)
    return (time.perf_counter() - start) * 1000


def wrapper_table(ours: Target, rounds: int, core: int) -> Table:
    """Return the median time of ``pyredis up -- true`` and that of a server's first PONG."""
    wrapped_true_ms(core)
    wrapped_ms = []
    bare_ms = []
    for _ in range(rounds):
        wrapped_ms.append(wrapped_true_ms(core))
        bare_ms.append(first_pong_ms(ours, core))
    figures = {
        "ours ms": median(wrapped_ms),
        "first PONG ms": median(bare_ms),
        "ratio": median(wrapped / bare for wrapped, bare in zip(wrapped_ms, bare_ms, strict=True)),
    }
    return Table("A command with its own server", [Line("pyredis up -- true", figures)])


def first_pong_cpu_s(target: Target, core: int) -> float:
    """Start a server, and return the CPU time that it has used when it answers PING."""
    with Server(target, core) as server:
        return server.cpu_s()


def python_cpu_s(core: int, *arguments: str) -> float:
    """Run Python with these arguments, and return its CPU time."""
    environment = os.environ | {"PYTHONDONTWRITEBYTECODE": ""}
    with pinned(core):
        child = subprocess.Popen(
            [sys.executable, *arguments], env=environment, stdout=subprocess.DEVNULL
        )
    _, child.returncode, usage = os.wait4(child.pid, 0)
    if child.returncode:
        raise subprocess.CalledProcessError(child.returncode, arguments)
    return usage.ru_utime + usage.ru_stime


def cpu_table(ours: Target, rounds: int, core: int) -> Table:
    """Return the CPU time of each kind of start. That of a test needs fakeredis to compare with."""

    def python(*arguments: str) -> Callable[[], float]:
        return partial(python_cpu_s, core, *arguments)

    def line(name: str, *starts: Callable[[], float]) -> Line:
        rows = [[start() * 1000 for start in starts] for _ in range(1 + rounds)][1:]
        figures = {
            "ours ms": median(row[0] for row in rows),
            "unit ms": median(row[1] for row in rows),
            "ratio": median(row[0] / row[1] for row in rows),
        }
        return Line(name, figures)

    client, server = python("-c", "import redis"), partial(first_pong_cpu_s, ours, core)
    lab = python("-m", "pyredis.tools.cli", "lab", "run", "first-steps")
    lines = [
        line("first PONG / import redis", server, client),
        line("lab run first-steps / import redis", lab, client),
    ]
    if find_spec("fakeredis") is not None:
        tests = (python("-c", FIRST_COMMAND.format(x)) for x in ("pyredis.testing", "fakeredis"))
        lines.append(line("import and first command / fakeredis", *tests))
    return Table("CPU time of a start", lines)
