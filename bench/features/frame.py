"""What a row is, and the ways to measure one.

A row is a function that gets a ``Run`` and a size, and returns a ``Cost``. Everything runs on one
core. So a server is never running while its CPU time is read, which makes that time exact.
"""

import gc
import os
import random
import re
import resource
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from statistics import geometric_mean
from typing import Any, Final, NamedTuple

from bench.cpu.load import Clients, pipelines
from bench.report import Line, Table
from bench.servers import OURS, REDIS, Server, Target, cores, pinned
from pyredis.protocol.client.blocking import to_argv

PYREDIS: Final = (sys.executable, "-m", "pyredis")
_ROUND_S: Final = 0.02  # shorter work is repeated
_ROW_S: Final = 3.0  # longer work gets no further round
_DEPTH: Final = 100

Commands = Iterable[Sequence[Any]]


class PeerTooOld(Exception):
    """The ``redis-server`` on the PATH lacks a command, so the row is left out."""


class Cost(NamedTuple):
    """The CPU seconds of pyredis and of its peer for the same work."""

    ours: float
    peer: float


@dataclass(frozen=True)
class Run:
    """What a row needs: the source of its input, an empty folder, and ways to measure."""

    rng: random.Random
    folder: Path
    rounds: int

    def best(self, ours: Callable[[], float], peer: Callable[[], float]) -> Cost:
        """Call in turn two functions that return CPU seconds, and return the least of each."""
        found: list[Cost] = []
        while len(found) < self.rounds and sum(map(sum, found)) < _ROW_S:
            found.append(Cost(_mean(ours), _mean(peer)))
        return Cost(*map(min, zip(*found, strict=True)))

    def calls(self, ours: Callable[[], object], peer: Callable[[], object]) -> Cost:
        """Return the CPU time of two functions, with that of the programs that they run."""
        return self.best(lambda: cpu_s(ours), lambda: cpu_s(peer))

    @contextmanager
    def servers(self, setup: Commands = (), *options: str) -> Iterator[tuple[Server, Server]]:
        """Start pyredis and Redis with these options, and send them the same commands."""
        setup = list(setup)
        with self.server(OURS, setup, *options) as ours, self.server(REDIS, setup, *options) as its:
            yield ours, its

    @contextmanager
    def server(self, target: Target, setup: Commands = (), *options: str) -> Iterator[Server]:
        """Start one server with these options, and send it commands."""
        with Server(Target(target.name, (*target.command, *options)), cores()[0]) as server:
            with Clients(server.target, 1) as clients:
                Sender(server, clients, setup)()
            yield server

    def commands(self, timed: Commands, setup: Commands = (), before: Commands = ()) -> Cost:
        """Return the servers' CPU time for ``timed``. Each repetition follows ``before``.

        Raises PeerTooOld.
        """
        timed, before = list(timed), list(before)
        with self.servers(setup) as servers, ExitStack() as stack:
            if servers[1].call("COMMAND", "INFO", timed[0][0]) == [None]:
                raise PeerTooOld(timed[0][0])
            ours, peer = (
                Sender(server, stack.enter_context(Clients(server.target, 1)), timed, before)
                for server in servers
            )
            return self.best(ours, peer)

    def programs(self, ours: Sequence[Any], peer: Sequence[Any], stdin: bytes = b"") -> Cost:
        """Return the CPU time of two command lines."""
        return self.calls(lambda: self.execute(ours, stdin), lambda: self.execute(peer, stdin))

    def execute(self, argv: Sequence[Any], stdin: bytes = b"") -> None:
        """Run a program in the row's folder. Raises RuntimeError if it fails."""
        words = list(map(str, argv))
        done = subprocess.run(words, input=stdin, capture_output=True, cwd=self.folder, check=False)
        if done.returncode:
            raise RuntimeError(f"{words} failed: {done.stdout[-500:]!r} {done.stderr[-500:]!r}")


class Sender:
    """A function that sends commands in pipelines, and returns the server's CPU time for them."""

    def __init__(
        self, server: Server, clients: Clients, timed: Commands, before: Commands = ()
    ) -> None:
        self._server = server
        self._clients = clients
        self._timed = pipelines([to_argv(command) for command in timed], _DEPTH)
        self._before = pipelines([to_argv(command) for command in before], _DEPTH)

    def __call__(self) -> float:
        self._clients.run(self._before)
        started_s = self._server.cpu_s()
        self._clients.run(self._timed)
        return self._server.cpu_s() - started_s


def cpu_s(function: Callable[[], object]) -> float:
    """Call a function, and return the CPU time of this process and of its finished children."""

    def used_s() -> float:
        children = resource.getrusage(resource.RUSAGE_CHILDREN)
        return time.process_time() + children.ru_utime + children.ru_stime

    started_s = used_s()
    function()
    return used_s() - started_s


def _mean(measure: Callable[[], float]) -> float:
    ends = time.monotonic() + 10 * _ROUND_S  # the preparation may take longer than the work
    found = [measure()]
    while sum(found) < _ROUND_S and time.monotonic() < ends:
        found.append(measure())
    return sum(found) / len(found)


Row = Callable[[Run, int], Cost]
_ROWS: Final[list[tuple[str, tuple[int, ...], Row]]] = []


def row(title: str, *sizes: int, peer: str = "Redis") -> Callable[[Row], Row]:
    """Register a row for each size, which takes the place of ``{}`` in the title."""

    def register(function: Row) -> Row:
        _ROWS.append((f"{title} ({peer})", sizes or (1,), function))
        return function

    return register


class Case(NamedTuple):
    """A row at one size."""

    title: str
    size: int
    function: Row


def cases(scale: float) -> list[Case]:
    """Return the registered rows, with their sizes multiplied by ``scale``."""
    return [
        Case(title.replace("{}", f"{size:,}"), size, function)
        for title, sizes, function in _ROWS
        for size in (max(1, round(each * scale)) for each in sizes)
    ]


def redis_version() -> str:
    """Return the name and version of the ``redis-server`` on the PATH."""
    text = subprocess.run(["redis-server", "--version"], capture_output=True, check=True).stdout
    return "redis " + re.findall(r"v=(\S+)", os.fsdecode(text))[0]


def table(selected: Sequence[Case], seed: int, rounds: int) -> Table:
    """Measure the rows. Each is reported on the standard error when it is done."""
    lines = []
    for title, size, function in selected:
        started_s = time.monotonic()
        with pinned(cores()[0]), tempfile.TemporaryDirectory() as folder:
            gc.collect()  # so that no row pays for the garbage of another
            run = Run(random.Random(f"{seed} {title}"), Path(folder), rounds)
            try:
                ours, peer = function(run, size)
            except PeerTooOld as command:
                print(f"left out, since Redis lacks {command}: {title}", file=sys.stderr)
                continue
        figures = {"ours ms": ours * 1000, "peer ms": peer * 1000, "ratio": ours / peer}
        lines.append(Line(title, figures))
        print(f"{ours / peer:6.1f}  {title}, {time.monotonic() - started_s:.0f} s", file=sys.stderr)
    ratios = [line.figures["ratio"] for line in lines]
    note = (
        f"CPU time with seed {seed}; the peer is in parentheses. The geometric mean of the ratios "
        f"is {geometric_mean(ratios):.2f}, and {sum(each > 10 for each in ratios)} of "
        f"{len(ratios)} are above 10."
    )
    return Table("Features beside their peers", lines, note)
