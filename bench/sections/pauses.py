"""The longest batch while a database grows large and shrinks again, which a mean would hide.

One client sends pipelines of 500 commands, and the server's CPU time is read after each. So other
programs hardly affect the figures, but work of other threads, such as Redis' lazy freeing, counts.
"""

from collections.abc import Iterable, Iterator
from statistics import median
from typing import Final

from bench.cpu.load import Clients, Pipeline
from bench.report import Line, Table
from bench.servers import Server, Target
from pyredis.protocol.resp import encode_command

BATCH: Final = 500


def numbered(commands: str, first: int, count: int) -> Iterator[Pipeline]:
    """Yield pipelines that repeat some commands ``count`` times, with their number as ``#``.

    ``@`` is the number minus ``first``.
    """
    requests = [each.encode().split() for each in commands.split(";")]
    marked = [
        [word.replace(b"#", b"%(n)08d").replace(b"@", b"%(m)08d") for word in argv]
        for argv in requests
    ]
    wire = b"".join(
        b"*%d\r\n" % len(argv)
        + b"".join(b"$%d\r\n%b\r\n" % (len(word % {b"n": 0, b"m": 0}), word) for word in argv)
        for argv in marked
    )
    step = BATCH // len(requests)
    for start in range(first, first + count, step):
        numbers = range(start, min(start + step, first + count))
        parts = [wire % {b"n": n, b"m": n - first} for n in numbers]
        yield Pipeline(b"".join(parts), len(parts) * len(requests))


def once(command: str) -> list[Pipeline]:
    return [Pipeline(encode_command(command.encode().split()), 1)]


def steps(keys: int) -> Iterator[tuple[str, Iterable[Pipeline]]]:
    """Yield the titles and the pipelines of the cases. Each works on what the earlier ones left."""
    yield f"SET of {keys:,} new keys", numbered("SET key:# value:#", 0, keys)
    yield "the first SCAN", once("SCAN 0")
    yield "INFO keysizes", once("INFO keysizes")
    yield "replacing half of them", numbered("DEL key:@;SET key:# value:#", keys, keys // 2)
    yield "setting maxmemory", once("CONFIG SET maxmemory 8gb")
    yield "", once("CONFIG SET maxmemory 0")
    yield "FLUSHALL ASYNC", once("FLUSHALL ASYNC")
    yield "", [*once("SET key value"), *once("FLUSHALL SYNC")]
    expiring = "SET key:# value:# EX 9999"
    yield f"SET EX of {keys * 2 // 5:,} new keys", numbered(expiring, 0, keys * 2 // 5)
    yield "", once("FLUSHALL SYNC")
    yield f"XADD to {keys // 20:,} new streams", numbered("XADD key:# * field #", 0, keys // 20)
    yield "", once("FLUSHALL SYNC")
    yield "", numbered(expiring, 0, keys)
    # pyredis rebuilds its dicts when most of their keys are gone.
    yield f"DEL of {keys:,} keys with a TTL", numbered("DEL key:#", 0, keys)


def batches_ms(server: Server, clients: Clients, work: Iterable[Pipeline]) -> list[float]:
    """Send one pipeline after the other, and return the server's CPU time for each."""
    found = []
    for pipeline in work:
        before_s = server.cpu_s()
        clients.run([pipeline])
        found.append((server.cpu_s() - before_s) * 1000)
    return found


def table(targets: tuple[Target, Target], keys: int, core: int) -> Table:
    """Return the median and the longest batch of each case, on both servers."""
    rows: dict[str, dict[str, float]] = {}
    for name, target in zip(("redis", "ours"), targets, strict=True):
        with Server(target, core) as server, Clients(server.target, 1) as clients:
            for title, work in steps(keys):
                times_ms = batches_ms(server, clients, work)
                if title:  # the others only prepare the next
                    figures = {f"{name} median": median(times_ms), f"{name} longest": max(times_ms)}
                    rows.setdefault(title, {}).update(figures)
    note = (
        f"CPU time in ms, for a pipeline of {BATCH} commands or for a single command. "
        "Linux updates the CPU time of a running process only at timer ticks, "
        "so a figure can be off by a few ms, and a short batch can show 0.\n"
        "FLUSHALL ASYNC is not comparable: Redis' figure includes some work of the thread that "
        "frees the keys, which delays no client, and pyredis frees them after the measured time."
    )
    return Table("The longest batch", [Line(*row) for row in rows.items()], note)
