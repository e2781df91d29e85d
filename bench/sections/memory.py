"""The memory of small keys: the growth of VmRSS while a new server receives keys of one kind."""

import time
from collections.abc import Callable, Sequence
from itertools import islice

from bench.report import Line, Table
from bench.servers import Server, Target

BATCH = 1000
SETTLE_STEP_S = 0.5
SETTLE_LIMIT_S = 20.0

Command = Sequence[object]
Kind = Callable[[str, int], Command]
"""Returns the command that creates a key, given its name and a number."""


def profile(number: int) -> Command:
    """Return five fields with their values."""
    contact = ("name", f"User {number}", "email", f"user{number}@example.org")
    return (*contact, "city", "London", "visits", number % 1000, "plan", "pro")


STRINGS: dict[str, Kind] = {"string of 64 bytes": lambda key, n: ("SET", key, f"value:{n:058}")}
COLLECTIONS: dict[str, Kind] = {
    "hash of 5": lambda key, n: ("HSET", key, *profile(n)),
    "list of 3": lambda key, n: ("RPUSH", key, f"job:{n}", f"job:{n + 1}", f"job:{n + 2}"),
    "set of 3": lambda key, n: ("SADD", key, f"tag:{n % 997}", f"group:{n % 89}", "active"),
    "set of 3 integers": lambda key, n: ("SADD", key, n, n + 7, n + 11),
    "sorted set of 3": lambda key, n: ("ZADD", key, n, f"a:{n}", n + 1, f"b:{n}", 2.5, f"c:{n}"),
}


def fill(servers: Sequence[Server], kind: Kind, keys: int) -> None:
    """Create the same keys on each server."""
    commands = (kind(f"key:{n:012}", n) for n in range(keys))
    while batch := list(islice(commands, BATCH)):
        for server in servers:
            with server.connect() as client:
                client.pipeline(batch)
    for server in servers:
        if server.call("DBSIZE") != keys:
            raise RuntimeError(f"{server.name} does not hold {keys} keys")


def settled_kb(server: Server) -> int:
    """Return VmRSS once three readings agree, or the last reading when time is up.

    redis-server frees its old hash table some time after the last write.
    """
    readings = [server.memory_kb()]
    deadline_s = time.monotonic() + SETTLE_LIMIT_S
    while time.monotonic() < deadline_s:
        time.sleep(SETTLE_STEP_S)
        readings.append(server.memory_kb())
        if len(set(readings[-3:])) == 1 and len(readings) >= 3:
            break
    return readings[-1]


def table(targets: Sequence[Target], keys: int, core: int) -> Table:
    """Return the resident bytes per key, for strings and each kind of small collection."""
    lines = []
    for name, kind in (STRINGS | COLLECTIONS).items():
        with Server(targets[0], core) as first, Server(targets[1], core) as second:
            before_kb = [server.memory_kb() for server in (first, second)]
            fill((first, second), kind, keys)
            redis, ours = (
                (settled_kb(server) - empty_kb) * 1024 / keys
                for server, empty_kb in zip((first, second), before_kb, strict=True)
            )
        figures = {"redis B/key": redis, "ours B/key": ours, "ratio": ours / redis}
        lines.append(Line(name, figures))
    return Table(f"Resident memory of {keys:,} keys", lines)
