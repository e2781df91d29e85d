"""Records what real programs send to redis-server, through a proxy.

Each program is a job of ``compat/programs.py``. On first use it is installed and recorded; the
recording is kept in the cache folder until the script or the versions change.
"""

import hashlib
import selectors
import shutil
import socket
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from typing import Final, NamedTuple

import msgpack

from bench.cpu.workloads import PREFIXES, Request
from bench.servers import Server, Target, cores
from compat import programs
from compat.environments import cache
from pyredis.commands.table import command_table
from pyredis.protocol.pipelines import parse

PREFIX: Final = PREFIXES[0] + b":"
"""The key prefix that a program is asked to use."""

_CHUNK_BYTES: Final = 1 << 20
_NO_RESULT: Final = (b"*-1\r\n", b"$-1\r\n", b"_\r\n")
_TABLE: Final = command_table()


@dataclass(frozen=True)
class Program:
    """A program's title in the tables, and the name of its job in ``compat.programs``."""

    title: str
    job: str
    fixed_prefix: bytes = b""  # of its keys, if it cannot use ``PREFIX``


PROGRAMS: Final = {
    "celery": Program("Celery", "celery-traffic"),
    "rq": Program("rq", "rq-traffic", fixed_prefix=b"rq:"),
    "bullmq": Program("BullMQ", "bullmq-traffic"),
    "django": Program("Django's cache and sessions", "django-traffic"),
    "limits": Program("limits, a rate limiter", "limits-traffic"),
}


class Write(NamedTuple):
    """The requests that a program sent at once, and the number of the connection."""

    connection: int
    requests: list[Request]


def recording(program: Program, redis: Target) -> list[Write]:
    """Return a program's traffic, in an order in which no request has to wait for a later one."""
    job = programs.PROGRAMS[program.job]
    source = (programs.JOBS / job.script).read_bytes() + repr(job).encode() + PREFIX
    # A client sends other commands to another release of the server.
    source += str(shutil.which(redis.command[0])).encode()
    path = cache() / f"traffic-{hashlib.sha1(source).hexdigest()}.msgpack"
    if not path.exists():
        path.write_bytes(msgpack.packb(_record(job, redis)))
    return [Write(*each) for each in msgpack.unpackb(path.read_bytes())]


def _record(job: programs.Program, redis: Target) -> list[Write]:
    with (
        Server(redis, cores()[0]) as server,
        socket.create_server(("127.0.0.1", 0)) as listener,
        ThreadPoolExecutor(1) as pool,
    ):
        outcome = pool.submit(programs.job, job, listener.getsockname()[1], PREFIX.decode())
        writes = _relay(listener, server, outcome.done)
    succeeded, output = outcome.result()
    if not succeeded:
        raise RuntimeError(f"{job.script} failed:\n{output}")
    return writes


def _relay(listener: socket.socket, server: Server, has_ended: Callable[[], bool]) -> list[Write]:
    """Pass bytes between the job's connections and the server until the job ends."""
    writes: list[Write] = []
    with ExitStack() as stack:
        selector = stack.enter_context(selectors.DefaultSelector())
        selector.register(listener, selectors.EVENT_READ)
        count = 0
        while not has_ended():
            for key, _ in selector.select(0.1):
                if key.fileobj is listener:
                    client = stack.enter_context(listener.accept()[0])
                    upstream = stack.enter_context(socket.create_connection(server.address))
                    tap, count = Tap(count, writes), count + 1
                    selector.register(client, selectors.EVENT_READ, (client, upstream, tap.sent))
                    selector.register(upstream, selectors.EVENT_READ, (upstream, client, tap.read))
                    continue
                source, target, observe = key.data
                with suppress(ConnectionError):
                    if data := source.recv(_CHUNK_BYTES):
                        observe(data)
                        target.sendall(data)
                        continue
                selector.unregister(source)
                with suppress(OSError):
                    target.shutdown(socket.SHUT_WR)
    return [write for write in writes if write.requests]


def _is_skipped(argv: Request) -> bool:
    """Return whether a request is QUIT, or a client's test for a feature that Redis lacks."""
    words = [word.upper() for word in argv[:2]]
    return words[0] == b"QUIT" or words == [b"CLIENT", b"MAINT_NOTIFICATIONS"]


class Tap:
    """Appends the requests of one connection to a recording.

    A blocking command is recorded when it is answered, and so after the write that it waited for.
    It is left out if it timed out. So is a single request that was answered with an error, such as
    the call of a script that is not loaded yet.
    """

    def __init__(self, connection: int, writes: list[Write]) -> None:
        self._connection = connection
        self._writes = writes
        self._partial = b""
        self._unanswered: list[Request] = []
        self._is_blocked = False

    def sent(self, data: bytes) -> None:
        """Observe bytes from the program."""
        requests, self._partial = parse(self._partial + data)
        requests = [argv for argv in requests if not _is_skipped(argv)]
        if requests:
            entry = _TABLE.find(requests[-1])
            self._unanswered = requests
            self._is_blocked = entry is not None and "blocking" in entry.spec.flags
            if not self._is_blocked:
                self._writes.append(Write(self._connection, requests))

    def read(self, data: bytes) -> None:
        """Observe bytes from the server."""
        requests, self._unanswered = self._unanswered, []
        if len(requests) == 1 and data.startswith(b"-"):
            requests.clear()
        elif requests and self._is_blocked and data not in _NO_RESULT:
            self._writes.append(Write(self._connection, requests))
