"""Measures the time from starting a server process to its first PONG.

A tight loop on the other core connects and sends PING until it is answered, so the figure includes
interpreter startup, imports, opening the listener and one reply. The first start of each server is
not counted, because it fills the page cache and compiles modules.
"""

import time
from statistics import median

from bench.report import Bound, Line, Table
from bench.servers import Server, Target

CEILING_MS = Bound("<=", 300.0)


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
    return Table("Start to first PONG", [Line("PING", figures, CEILING_MS, judged="ours ms")])
