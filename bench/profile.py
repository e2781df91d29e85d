"""`python -m bench.profile`: where a command spends its time inside the engine.

The engine runs without sockets, on pipelines that are encoded beforehand. As in redis-benchmark,
each `__rand_int__` in a command becomes a number of 12 digits. The seed is fixed, so two runs do
the same work. Commands that read or pop need data: `filling` makes an element for each of them.

A tracing profiler exaggerates the cost of small functions, which is most of this code. So a timer
interrupts the run about a thousand times per second and records the current function and line.
Python handles signals only at certain points (function entry, loop iteration, return from C), so a
sample can be late: the code before a call may be charged to the callee's first line. Read adjacent
lines together. The microsecond figures are shares of the fastest pass.
"""

import argparse
import gc
import itertools
import random
import signal
import time
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from types import FrameType
from typing import Self

from bench.report import Line, Table
from pyredis.base.interfaces.machine import Address
from pyredis.base.interfaces.system import SystemClock
from pyredis.commands.table import command_table
from pyredis.config.config import Config
from pyredis.engine.engine import Engine
from pyredis.engine.sessions.session import Session
from pyredis.node.node import DataNode
from pyredis.protocol.resp import encode_command

INTERVAL_S = 0.001
BATCHES = 1000
DEFAULT = ["SET", "key:__rand_int__", "xxx"]
PLACEHOLDER = b"__rand_int__"
KEYSPACE = 1000
FILL_PIPELINE = 100
FILLERS = {
    **dict.fromkeys((b"GET", b"EXISTS", b"EXPIRE"), b"SET key:__rand_int__ xxx"),
    **dict.fromkeys((b"LPOP", b"RPOP", b"LRANGE"), b"RPUSH mylist xxx"),
    b"SPOP": b"SADD myset element:__rand_int__",
    b"HGET": b"HSET myhash element:__rand_int__ xxx",
    b"ZPOPMIN": b"ZADD myzset __rand_int__ element:__rand_int__",
}


def open_engine() -> tuple[Engine, Session]:
    """Return an engine with the default configuration and one session of it."""
    engine = Engine(Config(), SystemClock(), random.Random(1), command_table())
    DataNode(engine)
    return engine, engine.connect(Address("127.0.0.1:1", "127.0.0.1:2"))


def random_numbers(seed: int = 1) -> Iterator[int]:
    """Yield numbers below KEYSPACE forever, the same for the same seed."""
    rng = random.Random(seed)
    while True:
        yield rng.randrange(KEYSPACE)


def batches(
    command: Sequence[bytes], pipeline: int, size: int, numbers: Iterable[int] | None = None
) -> list[bytes]:
    """Return `size` encoded pipelines of `pipeline` commands each.

    Their arguments use `numbers`, or else random numbers.
    """
    source = iter(random_numbers() if numbers is None else numbers)

    def one() -> bytes:
        number = b"%012d" % next(source)
        return encode_command([arg.replace(PLACEHOLDER, number) for arg in command])

    return [b"".join(one() for _ in range(pipeline)) for _ in range(size)]


def filling(command: Sequence[bytes], commands: int) -> list[bytes]:
    """Return batches that create data for `commands` runs of the command; [] if it needs none."""
    filler = FILLERS.get(command[0].upper())
    if filler is None:
        return []
    return batches(filler.split(), FILL_PIPELINE, -(-commands // FILL_PIPELINE), itertools.count())


def feed_all(engine: Engine, session: Session, work: Sequence[bytes]) -> None:
    """Run each batch as the network layer does, including joining the output but not writing it."""
    for data in work:
        engine.begin_batch()
        engine.feed(session, data)
        engine.end_batch()
        for ready in engine.take_output():
            b"".join(ready.out)
            ready.out.clear()


def check(engine: Engine, session: Session, data: bytes) -> None:
    """Run one batch; raise ValueError if the first reply is an error, which would skew timings."""
    engine.feed(session, data)
    first = b"".join(session.out).split(b"\r\n", 1)[0]
    engine.take_output()
    session.out.clear()
    if not first or first.startswith(b"-"):
        raise ValueError(f"the engine answered {first!r}")


class Sampler:
    """A context manager that samples the running (file, function, line) on a timer."""

    def __init__(self) -> None:
        self.counts: Counter[tuple[str, str, int]] = Counter()

    def _note(self, _signal: int, frame: FrameType | None) -> None:
        if frame is not None:
            code = frame.f_code
            self.counts[code.co_filename, code.co_qualname, frame.f_lineno] += 1

    def __enter__(self) -> Self:
        self._before = signal.signal(signal.SIGALRM, self._note)
        signal.setitimer(signal.ITIMER_REAL, INTERVAL_S, INTERVAL_S)
        return self

    def __exit__(self, *_: object) -> None:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, self._before)


def short(filename: str) -> str:
    """Return a path relative to the repository, or only the file name for an external file."""
    parts = Path(filename).parts
    for package in ("pyredis", "bench"):
        if package in parts:
            return "/".join(parts[len(parts) - 1 - parts[::-1].index(package) :])
    return parts[-1] if parts else filename


def shares(title: str, counts: Counter[str], total_us: float, limit: int) -> Table:
    """Return a table of the `limit` most sampled names, with their share and µs per command."""
    total = counts.total()
    lines = [
        Line(name, {"share %": 100 * count / total, "µs": total_us * count / total})
        for name, count in counts.most_common(limit)
    ]
    return Table(title, lines)


def tables(counts: Counter[tuple[str, str, int]], total_us: float) -> list[Table]:
    """Return three tables of the samples: by file, by function and by line."""
    files: Counter[str] = Counter()
    functions: Counter[str] = Counter()
    lines: Counter[str] = Counter()
    for (filename, function, number), count in counts.items():
        name = short(filename)
        files[name] += count
        functions[f"{name} {function}"] += count
        lines[f"{name}:{number} {function}"] += count
    return [
        shares("By file", files, total_us, 10),
        shares("By function", functions, total_us, 15),
        shares("By line", lines, total_us, 20),
    ]


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.profile")
    parser.add_argument(
        "command",
        nargs="*",
        default=DEFAULT,
        help="the command to profile (default: SET key:__rand_int__ xxx)",
    )
    parser.add_argument("--pipeline", type=int, default=16, help="commands per batch (default: 16)")
    parser.add_argument("--seconds", type=float, default=5.0, help="seconds to sample (default: 5)")
    options = parser.parse_args()
    command = [arg.encode() for arg in options.command]
    engine, session = open_engine()
    work = batches(command, options.pipeline, BATCHES)
    fill = filling(command, BATCHES * options.pipeline)
    feed_all(engine, session, fill)
    check(engine, session, work[0])
    gc.freeze()
    sampler = Sampler()
    passes_s: list[float] = []
    deadline_s = time.monotonic() + options.seconds
    while time.monotonic() < deadline_s or not passes_s:
        feed_all(engine, session, fill)
        start = time.process_time()
        with sampler:
            feed_all(engine, session, work)
        passes_s.append(time.process_time() - start)
    total_us = min(passes_s) * 1e6 / (BATCHES * options.pipeline)
    print(f"{' '.join(options.command)}: {total_us:.2f} µs, {options.pipeline} a batch\n")
    for table in tables(sampler.counts, total_us):
        print(table.render())


if __name__ == "__main__":
    main()
