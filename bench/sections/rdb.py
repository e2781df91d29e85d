"""RDB benchmarks: saving and loading speed, and client latency during BGSAVE.

A million small strings are created (DEBUG POPULATE), saved with SAVE and loaded with DEBUG RELOAD
NOSAVE, both timed by the client. Then BGSAVE runs while a client sends PINGs continuously. The
longest PING latency is the longest time that the event loop was blocked, including the fork.
"""

import time
from statistics import median

from bench.report import Bound, Line, Table
from bench.servers import Server, Target

SPEED_FLOOR = Bound(">=", 0.15)
PAUSE_CEILING = Bound("<=", 50.0)
TIMEOUT_S = 60.0


def timed(server: Server, *command: bytes) -> float:
    """Send a command and return the seconds until its reply."""
    started_s = time.perf_counter()
    server.call(*command)
    return time.perf_counter() - started_s


def worst_ping_ms(server: Server) -> float:
    """Run BGSAVE and return the longest PING latency until it ends, in ms."""
    server.call("BGSAVE")
    worst_ms = 0.0
    started_s = time.perf_counter()
    with server.connect() as client:
        while time.perf_counter() - started_s < TIMEOUT_S:
            for _ in range(200):
                asked = time.perf_counter()
                client.call("PING")
                worst_ms = max(worst_ms, (time.perf_counter() - asked) * 1000)
            if server.info("persistence")["rdb_bgsave_in_progress"] == "0":
                return worst_ms
    raise TimeoutError(f"{server.name}: BGSAVE timed out")


def tables(
    targets: tuple[Target, Target], rounds: int, keys: int, core: int
) -> tuple[Table, Table]:
    """Return the table of save and load times, and the table of latency during BGSAVE."""
    saves: list[list[float]] = []
    loads: list[list[float]] = []
    pauses: list[list[float]] = []
    options = ("--enable-debug-command", "yes")
    redis, ours = (Target(each.name, each.command + options) for each in targets)
    with Server(redis, core) as first, Server(ours, core) as second:
        servers = (first, second)
        for server in servers:
            server.call("DEBUG", "POPULATE", keys)
        for _ in range(rounds):
            saves.append([timed(server, b"SAVE") for server in servers])
            loads.append([timed(server, b"DEBUG", b"RELOAD", b"NOSAVE") for server in servers])
            pauses.append([worst_ping_ms(server) for server in servers])
    speed = [
        Line(
            name,
            {
                "redis s": median(row[0] for row in rows),
                "ours s": median(row[1] for row in rows),
                "ratio": median(row[0] / row[1] for row in rows),
            },
            SPEED_FLOOR,
        )
        for name, rows in (("save", saves), ("load", loads))
    ]
    pause = [
        Line(
            server.name,
            {
                "median ms": median(row[at] for row in pauses),
                "worst ms": max(row[at] for row in pauses),
            },
            PAUSE_CEILING,
            judged="worst ms",
        )
        for at, server in enumerate(servers)
    ]
    return (
        Table(f"Snapshots of {keys:,} strings", speed),
        Table(f"Worst PING during BGSAVE of {keys:,} strings", pause),
    )
