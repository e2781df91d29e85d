"""Benchmarks of slow commands: their CPU cost, and how long they block other clients.

Both servers get the same data and run each command in turn. The cost is the server's CPU time.
Until the reply arrives, a second client sends a PING every millisecond; its longest wait shows how
long the event loop was blocked. The PINGs add a few percent to the cost.

SAVE and DEBUG RELOAD represent the two sides of a full synchronization, with values that LZF can
compress.
"""

import random
import select
import time
from collections.abc import Callable, Iterable, Iterator
from itertools import chain, islice
from statistics import median
from typing import NamedTuple

from bench.report import Line, Table
from bench.servers import Server, Target
from pyredis.protocol.client.blocking import Connection, ResponseError

ARGUMENTS_MAX = 10_000  # per command that loads data
TIMEOUT_S = 60.0
PING_PERIOD_S = 0.001
END = b"end of the reply"

Commands = Iterator[list[bytes]]


def filling(head: str, arguments: Iterable[bytes]) -> Commands:
    """Yield commands that start with `head` and carry the arguments, in batches."""
    source = iter(arguments)
    while some := list(islice(source, ARGUMENTS_MAX)):
        yield head.encode().split() + some


def names(start: int, count: int) -> list[bytes]:
    return [b"element:%d" % number for number in range(start, start + count)]


def digits(rng: random.Random, count: int) -> list[bytes]:
    return [b"%d" % rng.randrange(10**9) for _ in range(count)]


def interleaved(first: list[bytes], second: list[bytes]) -> Iterator[bytes]:
    return chain.from_iterable(zip(first, second, strict=True))


def numbers(rng: random.Random, size: int) -> Commands:
    return filling("RPUSH list", digits(rng, size))


def sorted_sets(rng: random.Random, size: int) -> Commands:
    """Yield commands that create two sorted sets that share half of their members."""
    yield from filling("ZADD a", interleaved(digits(rng, size), names(0, size)))
    yield from filling("ZADD b", interleaved(digits(rng, size), names(size // 2, size)))


def fields(rng: random.Random, size: int) -> Commands:
    return filling("HSET hash", interleaved(names(0, size), digits(rng, size)))


def collections(rng: random.Random, size: int) -> Commands:
    yield from chain(numbers(rng, size), sorted_sets(rng, size), fields(rng, size))
    yield from filling("SADD set", names(0, size))


def keys(rng: random.Random, size: int) -> Commands:
    return filling("MSET", interleaved(names(0, size), digits(rng, size)))


def texts(rng: random.Random, size: int) -> Commands:
    for key in (b"a", b"b"):
        yield [b"SET", key, bytes(rng.choices(b"ACGT", k=size))]


def counters(_: random.Random, size: int) -> Commands:
    for number in range(30):
        yield from filling(f"PFADD day:{number}", names(number * size, size))


def documents(rng: random.Random, size: int) -> Commands:
    """Return commands that store `size` JSON documents of about 300 bytes each."""
    item = b'{"product":%b,"state":"delivered","currency":"EUR"}'
    values = [b"[%b]" % b",".join(item % each for each in digits(rng, 5)) for _ in range(size)]
    return filling("MSET", interleaved(names(0, size), values))


class Case(NamedTuple):
    """A command and the generator of its data. `title` has a format field for the data size."""

    title: str
    size: int
    data: Callable[[random.Random, int], Commands]
    command: str


_PFCOUNT = "PFCOUNT " + " ".join(f"day:{number}" for number in range(30))
CASES = (
    Case("SORT of {:,} numbers", 300_000, numbers, "SORT list"),
    Case("ZUNIONSTORE of twice {:,}", 100_000, sorted_sets, "ZUNIONSTORE union 2 a b"),
    Case("FLUSHDB SYNC, 5 values of {:,}", 100_000, collections, "FLUSHDB SYNC"),
    Case("LCS of twice {:,} bytes", 5000, texts, "LCS a b"),
    Case("PFCOUNT, 30 keys of {:,}", 10_000, counters, _PFCOUNT),
    Case("PFCOUNT, 30 sparse keys of {:,}", 500, counters, _PFCOUNT),
    Case("HSCAN of {:,} at once", 100_000, fields, "HSCAN hash 0 COUNT 1000000"),
    Case("SCAN of {:,} at once", 100_000, keys, "SCAN 0 COUNT 1000000"),
    Case("SCAN MATCH of {:,} at once", 100_000, keys, "SCAN 0 MATCH *:1*7 COUNT 1000000"),
    Case("LZF, saving {:,} documents", 10_000, documents, "SAVE"),
    Case("LZF, loading {:,} documents", 10_000, documents, "DEBUG RELOAD NOSAVE"),
)


def run(server: Server, command: str) -> tuple[float, float]:
    """Run a command; return (CPU time, longest PING latency) in ms. Raises RuntimeError."""
    with Connection(server.target, TIMEOUT_S) as client, server.connect() as other:
        before_s, wait_s, reply = server.cpu_s(), 0.0, bytearray()
        deadline_s = time.perf_counter() + TIMEOUT_S
        # The reply is not parsed, which would delay the PINGs; an ECHO marks its end.
        client.send(*command.split())
        client.send("ECHO", END)
        while not reply.endswith(END + b"\r\n"):
            asked = time.perf_counter()
            if asked > deadline_s:
                raise TimeoutError(f"{server.name}: {command} timed out")
            try:
                other.call("PING")
            except ResponseError as error:
                if "LOADING" not in str(error):  # During DEBUG RELOAD, Redis replies with that.
                    raise
            wait_s = max(wait_s, time.perf_counter() - asked)
            if select.select([client.socket], [], [], PING_PERIOD_S)[0]:
                reply += client.socket.recv(1 << 22)
        if reply.startswith(b"-"):
            raise RuntimeError(f"{server.name} answered {command} with {bytes(reply[:100])!r}")
        return (server.cpu_s() - before_s) * 1000, wait_s * 1000


def line(servers: tuple[Server, Server], case: Case, rounds: int, scale: float) -> Line:
    """Empty both servers, measure one slow command on them, and return a table row of medians."""
    size = int(case.size * scale)
    data = list(case.data(random.Random(1), size))
    rows = []
    for server in servers:
        server.call("FLUSHALL")
    for _ in range(rounds):
        for server in servers:
            if server.call("DBSIZE") == 0:
                for command in data:
                    server.call(*command)
                if "RELOAD" in case.command:
                    server.call("SAVE")
        rows.append((*run(servers[0], case.command), *run(servers[1], case.command)))
    figures = {
        "redis CPU ms": median(row[0] for row in rows),
        "ours CPU ms": median(row[2] for row in rows),
        "CPU ratio": median(row[2] / row[0] for row in rows),
        "redis holds ms": median(row[1] for row in rows),
        "ours holds ms": median(row[3] for row in rows),
    }
    return Line(case.title.format(size), figures)


def table(targets: tuple[Target, Target], rounds: int, scale: float, core: int) -> Table:
    """Return a table with one row for each slow command."""
    options = ("--enable-debug-command", "yes")
    redis, ours = (Target(each.name, each.command + options) for each in targets)
    with Server(redis, core) as first, Server(ours, core) as second:
        lines = [line((first, second), case, rounds, scale) for case in CASES]
    return Table("Single long commands", lines)
