"""Datasets as applications have them: memory, saving, loading, full sync, and moving a large value.

Memory is the growth of VmRSS while keys of one kind are written over the protocol, on a new server
for each kind. The other figures are CPU seconds. Those of a full sync are the sum over the primary,
its child and the replica. Those of DUMP, RESTORE and MIGRATE are how long the server is blocked.
"""

import json
import os
import random
import shutil
import time
from collections.abc import Callable, Iterator, Sequence
from itertools import islice
from pathlib import Path
from statistics import median

from bench.report import Line, Table
from bench.servers import Server, Target

OPTIONS = ("--enable-debug-command", "yes", "--repl-diskless-sync-delay", "0")
TIMEOUT_S = 300.0
BATCH = 1000
SETTLE_STEP_S = 0.5
SETTLE_LIMIT_S = 20.0

Command = Sequence[object]
Kind = Callable[[str, int], Command]
"""Returns the command that creates a key, given its name and a number."""


def document(number: int) -> str:
    """Return about 330 bytes of JSON text."""
    rng = random.Random(number)
    items = [
        {"sku": f"P-{rng.randrange(10**6)}", "quantity": rng.randrange(9), "cents": number % 9973}
        for _ in range(4)
    ]
    customer = {"name": f"Customer {number}", "email": f"customer{number}@example.org"}
    return json.dumps({"id": number, "state": "shipped", "customer": customer, "items": items})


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
MIXTURE: tuple[Kind, ...] = (
    lambda key, n: ("SET", key, f"token:{n * 7919:016x}", "EX", 86_400),
    lambda key, n: ("SET", key, document(n)),
    *COLLECTIONS.values(),
)
ADD_ENTRIES = """for i = tonumber(ARGV[1]), tonumber(ARGV[2]) do
    redis.call('XADD', KEYS[1], '*', 'sensor', 'sensor:' .. i % 1000, 'value', i)
end"""
LARGE: dict[str, Kind] = {
    "hash": lambda key, n: ("HSET", key, *(w for i in _run(n) for w in (f"field:{i}", i))),
    "list": lambda key, n: ("RPUSH", key, *(f"element:{i}" for i in _run(n))),
    "set": lambda key, n: ("SADD", key, *(f"member:{i}" for i in _run(n))),
    "sorted set": lambda key, n: (
        "ZADD",
        key,
        *(w for i in _run(n) for w in (i * 7919 % 1_000_003, f"member:{i}")),
    ),
    "stream": lambda key, n: ("EVAL", ADD_ENTRIES, 1, key, _run(n)[0], _run(n)[-1]),
}
"""The commands that add the ``n``-th BATCH elements to a key."""


def _run(number: int) -> range:
    return range(number * BATCH, (number + 1) * BATCH)


def fill(servers: Sequence[Server], kinds: Sequence[Kind], keys: int) -> None:
    """Create the same keys on each server, taking the kinds in turn."""
    commands = (kinds[n % len(kinds)](f"key:{n:012}", n) for n in range(keys))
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


def cpu_s(server: Server, *command: object) -> float:
    """Run a command, and return the CPU seconds that the server needed."""
    with server.connect(timeout_s=TIMEOUT_S) as client:
        before_s = server.cpu_s()
        client.call(*command)
        return server.cpu_s() - before_s


def family_cpu_s(server: Server) -> float:
    """Return the CPU seconds of a server and of the children that it has reaped."""
    fields = Path(f"/proc/{server.pid}/stat").read_text().rpartition(")")[2].split()
    return server.cpu_s() + (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")


def load_s(server: Server) -> float:
    """Return the CPU seconds for loading the server's RDB file, without freeing the old data."""
    cpu_s(server, "FLUSHALL")
    return cpu_s(server, "DEBUG", "RELOAD", "NOSAVE")


def full_sync_s(primary: Server, target: Target, core: int) -> float:
    """Return the CPU seconds of all processes for the full sync of a new replica."""
    with Server(target, core) as replica:
        before_s = family_cpu_s(primary) + replica.cpu_s()
        replica.call("REPLICAOF", "127.0.0.1", primary.port)
        deadline_s = time.monotonic() + TIMEOUT_S
        while (
            replica.info("replication")["master_link_status"] != "up"
            or primary.info("persistence")["rdb_bgsave_in_progress"] != "0"
        ):
            if time.monotonic() > deadline_s:
                raise TimeoutError(f"{primary.name}: the full sync timed out")
            time.sleep(0.1)
        return family_cpu_s(primary) + replica.cpu_s() - before_s


def memory_table(targets: Sequence[Target], keys: int, core: int) -> Table:
    """Return the resident bytes per key, for strings and each kind of small collection."""
    lines = []
    for name, kind in (STRINGS | COLLECTIONS).items():
        with Server(targets[0], core) as first, Server(targets[1], core) as second:
            before_kb = [server.memory_kb() for server in (first, second)]
            fill((first, second), [kind], keys)
            redis, ours = (
                (settled_kb(server) - empty_kb) * 1024 / keys
                for server, empty_kb in zip((first, second), before_kb, strict=True)
            )
        figures = {"redis B/key": redis, "ours B/key": ours, "ratio": ours / redis}
        lines.append(Line(name, figures))
    return Table(f"Resident memory of {keys:,} keys", lines)


def snapshot_table(targets: Sequence[Target], rounds: int, keys: int, core: int) -> Table:
    """Return the CPU time for saving, loading and replicating a mixed dataset."""
    with Server(targets[0], core) as first, Server(targets[1], core) as second:
        servers = (first, second)
        fill(servers, MIXTURE, keys)

        def line(name: str, measure: Callable[[int], float]) -> Line:
            rows = [(measure(0), measure(1)) for _ in range(rounds)]
            redis, ours = (median(row[at] for row in rows) for at in (0, 1))
            return Line(name, {"redis s": redis, "ours s": ours, "ratio": ours / redis})

        lines = [
            line("SAVE", lambda at: cpu_s(servers[at], "SAVE")),
            line("full sync", lambda at: full_sync_s(servers[at], targets[at], core)),
            line("loading", lambda at: load_s(servers[at])),
        ]
        files = [Path(server.folder, "dump.rdb") for server in servers]
        note = "Files: redis {:.1f} MB, ours {:.1f} MB.".format(
            *(file.stat().st_size / 1e6 for file in files)
        )
        shutil.copyfile(*files)
        lines.append(line("loading the file of redis", lambda at: load_s(servers[at])))
    return Table(f"CPU time for {keys:,} keys: strings, JSON text, small collections", lines, note)


def moving_s(target: Target, kind: Kind, elements: int, core: int) -> dict[str, float]:
    """Return the CPU seconds of DUMP, RESTORE and MIGRATE (on both servers) for a large value."""
    with (
        Server(target, core) as source,
        Server(target, core) as other,
        source.connect(timeout_s=TIMEOUT_S) as client,
    ):
        for number in range(elements // BATCH):
            client.call(*kind("large", number))
        before_s = source.cpu_s()
        payload = client.call("DUMP", "large")
        times = {"DUMP": source.cpu_s() - before_s}
        times["RESTORE"] = cpu_s(other, "RESTORE", "copy", 0, payload)
        before_s = other.cpu_s()
        request = ("MIGRATE", "127.0.0.1", other.port, "large", 0, int(TIMEOUT_S * 1000))
        times["MIGRATE"] = cpu_s(source, *request) + other.cpu_s() - before_s
    return times


def moving_table(targets: Sequence[Target], elements: int, core: int) -> Table:
    """Return how long the commands that move a large value block the server."""
    lines = []
    for name, kind in LARGE.items():
        redis, ours = (moving_s(target, kind, elements, core) for target in targets)
        for command in ours:
            figures = {"redis s": redis[command], "ours s": ours[command]}
            lines.append(Line(f"{command} of a {name}", figures))
    return Table(f"Blocking time for a value of {elements:,} elements", lines)


def tables(
    targets: tuple[Target, Target], rounds: int, is_quick: bool, core: int
) -> Iterator[Table]:
    """Yield the tables of snapshots and of large values; ``is_quick`` selects a tenth of each."""
    share = 10 if is_quick else 1
    ready = [Target(each.name, each.command + OPTIONS) for each in targets]
    yield snapshot_table(ready, rounds, 700_000 // share, core)
    yield moving_table(ready, 1_000_000 // share, core)
