"""Measures resident memory (VmRSS) with a dataset, and how much loading the dataset adds.

Distinct 16-byte keys with 64-byte values are sent over the protocol, because a dataset built in
process could share objects that a real one does not. VmRSS is read once it is stable, since
redis-server frees its old hash table some time after the last write. Peak VmRSS is shown too, as
that is the memory the machine must have. The second row shows the same servers after being flushed
and refilled, which reveals memory retained from earlier data.
"""

import time

from bench.report import Bound, Line, Table
from bench.servers import Server, Target

CEILING = Bound("<=", 1.42)
BATCH = 1000
SETTLE_STEP_S = 0.5
SETTLE_LIMIT_S = 20.0

Growth = tuple[int, int, int]
"""The initial VmRSS, its growth and its peak, in KiB."""


def pair(index: int) -> tuple[bytes, bytes]:
    """Return the unique 16-byte key and 64-byte value for an index."""
    return b"key:%012d" % index, b"value:%058d" % index


def fill(server: Server, keys: int) -> None:
    """Store `keys` keys. Raises RuntimeError if DBSIZE then differs."""
    with server.connect() as client:
        for start in range(0, keys, BATCH):
            client.pipeline(("SET", *pair(i)) for i in range(start, min(start + BATCH, keys)))
    if server.call("DBSIZE") != keys:
        raise RuntimeError(f"{server.name} does not hold {keys} keys")


def settled_kb(server: Server) -> int:
    """Return VmRSS once three readings agree, or the last reading when time is up."""
    readings = [server.memory_kb()]
    deadline_s = time.monotonic() + SETTLE_LIMIT_S
    while time.monotonic() < deadline_s:
        time.sleep(SETTLE_STEP_S)
        readings.append(server.memory_kb())
        if len(set(readings[-3:])) == 1 and len(readings) >= 3:
            break
    return readings[-1]


def growths(target: Target, keys: int, core: int) -> list[Growth]:
    """Measure a server's memory when it is filled, and again after FLUSHALL and a second fill."""
    found = []
    with Server(target, core) as server:
        before_kb = settled_kb(server)
        for _ in range(2):
            server.call("FLUSHALL")
            fill(server, keys)
            found.append((before_kb, settled_kb(server) - before_kb, server.memory_kb("VmHWM")))
    return found


def line(name: str, keys: int, redis: Growth, ours: Growth) -> Line:
    figures = {
        "redis empty MB": redis[0] / 1024,
        "ours empty MB": ours[0] / 1024,
        "redis growth MB": redis[1] / 1024,
        "ours growth MB": ours[1] / 1024,
        "redis B/key": redis[1] * 1024 / keys,
        "ours B/key": ours[1] * 1024 / keys,
        "redis peak MB": redis[2] / 1024,
        "ours peak MB": ours[2] / 1024,
        "growth ratio": ours[1] / redis[1],
        "ratio": (ours[0] + ours[1]) / (redis[0] + redis[1]),
    }
    return Line(name, figures, CEILING)


def table(targets: tuple[Target, Target], keys: int, core: int) -> Table:
    """Measure the resident memory of both servers in turn, and return the comparison table."""
    redis, ours = (growths(target, keys, core) for target in targets)
    names = (f"{keys:,} keys", "filled again")
    return Table(
        "Resident memory", [line(name, keys, redis[at], ours[at]) for at, name in enumerate(names)]
    )
