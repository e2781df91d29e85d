"""An exception in any function disconnects at most one client.

The interpreter reports each call into the server's code through ``sys.setprofile``, and an
exception raised in that hook propagates as if the called function had raised it. No list of
functions is maintained: a first run records all functions that a workload calls, and then each of
them is made to fail once. Only a failure to write the AOF stops the server, without replies.
"""

import asyncio
import contextlib
import socket
import sys
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path
from random import Random
from types import FrameType
from typing import Any, Final

import pytest

import pyredis
from pyredis.base.interfaces.system import SystemClock
from pyredis.commands.table import command_table
from pyredis.config.config import Config
from pyredis.engine.engine import Engine
from pyredis.engine.hotpath import serve
from pyredis.node.node import DataNode
from pyredis.protocol.resp import encode_command
from pyredis.protocol.specs.registry import Table
from pyredis.server.inmemory.disk import SimDisk
from pyredis.server.net.server import Server
from tests.support import EngineClient, Listener, free_port, new_client
from tests.support.simserver import SimServer

CODE = str(Path(pyredis.__file__).parent)
NULL = b"*-1\r\n"
DUE = {
    "reader": (b"$2\r\nhi\r\n$2\r\nho\r\n",),
    "popper": (b"*2\r\n$4\r\nlist\r\n$1\r\na\r\n", b"*2\r\n$4\r\nlist\r\n$1\r\nb\r\n"),
    "late": (NULL,),
    "paused": (b"+OK\r\n",),
    "pusher": (b":1\r\n",),
    "writer": (b"+OK\r\n$1\r\n2\r\n",),
}
"""The output that each client must eventually receive."""

BEYOND: Final = (
    "/engine/jobs.py:JobRunner.",  # the outermost exception handler
    "/data/keyspace/database.py:",  # a command that fails mid-update leaves partial changes
    "/data/keyspace/access.py:",
    "/data/structures/",
    "/engine/engine.py:Engine.begin_batch",  # called by the I/O layer: see the second test
    "/engine/hotpath.py:serve",
    "/engine/engine.py:Engine.take_output",
    "/engine/engine.py:Engine.take_closing",
)


class InjectedError(Exception):
    """The exception that these tests inject into the server's functions."""


def called(frame: FrameType) -> str:
    code = frame.f_code
    name = code.co_filename.removeprefix(CODE)
    if name == code.co_filename or "<" in code.co_name:
        return ""
    return f"{name}:{code.co_qualname}".replace("\\", "/")


class World:
    """A busy server, and an I/O layer that mimics ``pyredis/server/net/server.py``."""

    def __init__(self, table: Table, **settings: object) -> None:
        self.server = SimServer(SimDisk(), table=table, **settings)
        self.engine = self.server.engine
        self.crons = 0
        self.exited_unwritten = False
        self.engine.jobs.on_exit.append(self.note_exit)
        self.engine.cron_jobs.append(self.count)

    def count(self) -> None:
        self.crons += 1

    def note_exit(self) -> None:
        self.exited_unwritten = self.server.node.aof.feed.buffered_bytes > 0

    def turn(self, *requests: tuple[EngineClient, bytes], cron_ms: int = 0) -> None:
        """Run one event loop iteration; an exception ends only the callback that raised it."""
        engine = self.engine
        try:
            self.server.clock.advance(cron_ms)
            engine.begin_batch()
            if cron_ms:
                engine.cron()
            for client, data in requests:
                engine.jobs.run_for_client(client.session, serve, engine, client.session, data)
            engine.end_batch()
        except InjectedError:
            pass
        engine.take_output()
        for session in engine.take_closing():
            engine.disconnect(session)

    def workload(self, during: Callable[[Callable[[], None]], None]) -> list[str]:
        """Run the workload with ``during`` active in its middle, and return the problems found."""
        connect = self.server.connect
        names = "writer pusher reader popper late tracker subscriber watcher paused monitor leaver"
        each = {name: connect() for name in names.split()}
        self.turn(
            (each["popper"], b"BLPOP list 0\r\n"),
            (each["late"], b"BLPOP never 0.05\r\n"),
            (each["tracker"], b"HELLO 3\r\nCLIENT TRACKING ON BCAST\r\n"),
            (each["subscriber"], b"PSUBSCRIBE *\r\n"),
            (each["watcher"], b"SET w 1\r\nWATCH w\r\nMULTI\r\nGET w\r\n"),
            (each["monitor"], b"MONITOR\r\n"),
            (each["writer"], b"CLIENT PAUSE 20 WRITE\r\n"),
            (each["paused"], b"SET p 1\r\n"),
        )
        for client in each.values():
            client.take()
        jobs = self.crons

        def middle() -> None:
            self.turn(cron_ms=50)
            self.turn(
                (each["writer"], b"SET w 2 PX 10\r\n*2\r\n$3\r\nGET\r\n$1\r\nw\r\n"),
                (each["pusher"], b"RPUSH list a\r\n"),
                (each["reader"], b"*2\r\n$4\r\nECHO\r\n$2\r\nhi\r\nECHO ho\r\n"),
            )
            self.engine.run(self.engine.disconnect, each["leaver"].session)
            self.turn(cron_ms=100)

        during(middle)
        self.turn((connect(), b"RPUSH list b\r\n"), cron_ms=100)
        self.turn((each["watcher"], b"EXEC\r\n"), cron_ms=100)
        return self.wrong(each, jobs)

    def wrong(self, each: dict[str, EngineClient], jobs: int) -> list[str]:
        """Return the problems found: more than one client lacks replies, or state is left over."""
        engine = self.engine
        got = {name: client.take() for name, client in each.items()}
        if self.exited_unwritten:  # No reply may confirm a write that the AOF does not have.
            return [f"{name} got {got[name]!r}" for name in ("writer", "pusher") if got[name]]
        hurt = [
            name
            for name, client in each.items()
            if (client.session.closing and name != "leaver")
            or (name in DUE and got[name] not in DUE[name])
        ]
        found = [f"{name} got {got[name]!r}" for name in hurt] if len(hurt) > 1 else []
        found += [f"{name} waits" for name in hurt if each[name].session.blocked]
        if self.crons < jobs + 3:
            found.append(f"the last job of the cron ran {self.crons - jobs} times")
        reports = [line for line in self.server.log if "BUG REPORT" in line]
        if len(reports) > 1:
            found.append(f"{len(reports)} reports")
        if (
            engine.running
            or engine.unblocker.busy
            or engine.ks.unit.depth
            or engine.unblocker.resumed
        ):
            found.append("a state was left behind")
        for client in each.values():
            engine.disconnect(client.session)
        engine.waiters._check()
        return found


SETTINGS: Final[dict[str, dict[str, object]]] = {
    "plain": {},
    "watched": {"notify_keyspace_events": "KEA", "latency_monitor_threshold": 1},
    "limited": {"maxmemory": "2mb", "maxmemory_policy": "allkeys-lru", "maxmemory_clients": "1mb"},
}


def failing_at(place: str, middle: Callable[[], None]) -> None:
    """Make the given function raise on its first call."""

    def profile(frame: FrameType, event: str, arg: Any) -> None:
        if event == "call" and called(frame) == place:
            raise InjectedError(place)  # raising also uninstalls the profile hook

    sys.setprofile(profile)
    try:
        middle()
    finally:
        sys.setprofile(None)


def places(workload: Callable[[Callable[[Callable[[], None]], None]], list[str]]) -> list[str]:
    """Return all functions that the workload calls when nothing fails."""
    found: dict[str, None] = {}

    def profile(frame: FrameType, event: str, arg: Any) -> None:
        if event == "call" and (name := called(frame)):
            found[name] = None

    def during(middle: Callable[[], None]) -> None:
        sys.setprofile(profile)
        try:
            middle()
        finally:
            sys.setprofile(None)

    assert workload(during) == []
    return [each for each in found if not each.startswith(BEYOND)]


@pytest.mark.sample(1)
@pytest.mark.parametrize("name", SETTINGS)
@pytest.mark.plants_defect
def test_any_exception_disconnects_at_most_one_client(name: str) -> None:
    table = command_table()

    def workload(during: Callable[[Callable[[], None]], None]) -> list[str]:
        return World(table, **SETTINGS[name]).workload(during)

    found = places(workload)
    assert len(found) > 100
    wrong = {place: workload(partial(failing_at, place)) for place in found}
    assert {place: problems for place, problems in wrong.items() if problems} == {}


class SocketServer:
    """A server on real sockets whose event loop is stepped manually."""

    def __init__(self, table: Table) -> None:
        self.log: list[str] = []
        config = Config()
        config.port, config.bind, config.hz = free_port(), ("127.0.0.1",), 100
        self.engine = Engine(
            config, SystemClock(), Random(1), table, lambda level, text: self.log.append(text)
        )
        self.node = DataNode(self.engine)
        self.loop = asyncio.SelectorEventLoop()
        self.loop.set_exception_handler(lambda loop, context: self.log.append("BUG REPORT"))
        self.server = Server(self.node, config, self.loop, self.engine.log)
        self.server.start()

    def connect(self) -> socket.socket:
        client = socket.create_connection(("127.0.0.1", self.engine.config.port), 10)
        client.setblocking(False)
        return client

    def turn(self, until: Callable[[], object] = lambda: True) -> None:
        """Step the loop at least once, until a condition holds or a few seconds have passed."""
        end_s = time.monotonic() + 5
        while True:
            self.loop.call_soon(self.loop.stop)
            self.loop.run_forever()
            if until() or time.monotonic() > end_s:
                return

    def workload(self, during: Callable[[Callable[[], None]], None]) -> list[str]:
        """Inject a failure while three clients send requests, one blocks and one disconnects."""
        server, got = self.server, dict.fromkeys(range(5), b"")
        clients = [self.connect() for _ in got]
        self.turn(lambda: len(server.connections) == len(clients))
        clients[3].sendall(b"BLPOP list 0\r\n")
        self.turn(lambda: self.engine.waiters.blocked)

        def read() -> bool:
            for number, client in enumerate(clients[:4]):
                with contextlib.suppress(OSError):
                    got[number] += client.recv(100) or b"gone"
            return all(got[number] for number in range(4))

        def middle() -> None:
            for client in clients[:3]:
                client.sendall(b"PING\r\n")
            clients[4].close()
            cycles = self.engine.stats.cycles
            self.turn(lambda: self.engine.stats.cycles > cycles + 2)

        during(middle)
        last = self.connect()
        last.sendall(b"RPUSH list a\r\n")
        self.turn(read)
        wrong = [number for number in range(3) if got[number] != b"+PONG\r\n"]
        wrong += [] if got[3] == b"*2\r\n$4\r\nlist\r\n$1\r\na\r\n" else [3]
        found = [f"{number} got {got[number]!r}" for number in wrong] if len(wrong) > 1 else []
        if (reports := sum("BUG REPORT" in line for line in self.log)) > 1:
            found.append(f"{reports} reports")
        for client in (*clients, last):
            client.close()
        self.turn(lambda: not server.connections)
        if server.connections or self.engine.sessions:
            found.append("clients that have gone are still known")
        server.close()
        self.loop.close()
        return found


@pytest.mark.slow
def test_any_exception_in_the_io_layer_disconnects_at_most_one_client() -> None:
    table = command_table()
    found = [
        each
        for each in places(lambda during: SocketServer(table).workload(during))
        if "/net/" in each
    ]
    assert len(found) > 10
    wrong = {place: SocketServer(table).workload(partial(failing_at, place)) for place in found}
    assert {place: problems for place, problems in wrong.items() if problems} == {}


@pytest.mark.parametrize("request_", [b"LPOP list 2", b"SPOP set 2"])
@pytest.mark.parametrize("count", [1, 20])
@pytest.mark.plants_defect
def test_write_is_propagated_even_if_its_reply_cannot_be_encoded(
    request_: bytes, count: int
) -> None:
    primary, replica = new_client(), new_client()
    engine = primary.engine
    propagated: list[tuple[int, tuple[bytes, ...]]] = []
    engine.feeds.append(Listener(propagated.extend))
    engine.update_observers()
    primary(*request_.split())  # the first use of a command takes the general path
    primary("RPUSH", "list", *range(100))
    primary("SADD", "set", *range(100))
    victim, left = primary.another(), iter(range(count - 1, -1, -1))

    def profile(frame: FrameType, event: str, arg: Any) -> None:
        if event == "call" and frame.f_code.co_name == "put_reply" and not next(left):
            raise MemoryError

    data = encode_command(request_.split()) * count
    sys.setprofile(profile)
    try:
        engine.jobs.run_for_client(victim.session, serve, engine, victim.session, data)
    finally:
        sys.setprofile(None)
    assert victim.session.closing
    primary("SET", "next", "write")
    assert primary("LLEN", "list") + primary("SCARD", "set") == 200 - 2 * count
    for _, argv in propagated:
        replica(*argv)
    for check in ("LRANGE list 0 -1", "SMEMBERS set", "GET next"):
        assert replica(*check.split()) == primary(*check.split())
