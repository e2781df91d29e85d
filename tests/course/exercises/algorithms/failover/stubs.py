"""A small world for monitors, which shares no code with the grader and is many times faster.

A server is a few numbers, a request is a delayed call, and ``Process`` is its own module ``lab``.
It has only the commands and the fields of INFO that the solutions in this folder use. Times are in
seconds.
"""

from __future__ import annotations

import builtins
import heapq
import json
import types
from collections import Counter
from collections.abc import Callable, Coroutine, Generator
from functools import partial
from importlib import import_module
from itertools import count
from random import Random
from typing import Any

SERVERS = ["n1:6379", "n2:6379", "n3:6379"]
STORE_S = 0.001
_EVENTS_MAX = 10_000  # in one call of ``advance``

Task = Coroutine[Any, Any, Any]
Resume = Callable[[Any], None]
"""Continues a task with a value, or with an OSError to raise."""


def _ignore(*arguments: object) -> None:
    pass


class World:
    """The clock, the network and the hosts."""

    def __init__(self, code: types.CodeType, monitors: list[str], seed: int) -> None:
        self.rng = Random(seed)
        self.now = 0.0
        self.cuts: Counter[tuple[str, str]] = Counter()  # how many faults block each route
        self.log: list[str] = []  # for the reader of a failure
        self.on_step: Callable[[Host], None] = _ignore  # a call of store, or of send with REPLICAOF
        self.on_announcement: Callable[[Host], None] = _ignore
        self.on_replicaof: Callable[[Host, Server, Server | None], None] = _ignore
        self._events: list[tuple[float, int, Callable[[], None]]] = []
        self._order = count()
        self.servers = {name: Server(self, name) for name in SERVERS}
        self.hosts = {name: Host(self, name, code) for name in monitors}

    def note(self, text: str) -> None:
        """Add a line to the log."""
        self.log.append(f"{self.now:.3f} {text}")

    def after(self, delay: float, call: Callable[[], None]) -> None:
        """Schedule a call."""
        heapq.heappush(self._events, (self.now + delay, next(self._order), call))

    def advance(self, duration: float) -> None:
        """Let time pass. Raises what a monitor raises."""
        end = self.now + duration
        for _ in range(_EVENTS_MAX):
            if not self._events or self._events[0][0] > end:
                self.now = end
                return
            self.now, _, call = heapq.heappop(self._events)
            call()
        raise RuntimeError("a monitor never waits")

    def connects(self, one: str, other: str) -> bool:
        """Return whether one host can make a request of the other, and get the reply."""
        return not self.cuts.get((one, other))


class Server:
    """A server's role and data."""

    def __init__(self, world: World, name: str) -> None:
        self.world = world
        self.name = name
        self.writes = 0  # Bit n is set if it has the client's write n.
        self.start()

    def start(self) -> None:
        """Start with the data from before, in the first role."""
        self.is_up = True
        self.offset = 0
        self._become_primary()
        if self.name != SERVERS[0]:
            self.source = SERVERS[0]

    def _become_primary(self) -> None:
        self.source: str | None = None
        self.history = self.world.rng.getrandbits(32)
        self.is_linked = False
        self.was_linked = False

    def replicate(self) -> None:
        """Copy the data of the source, if that can be reached and has any to give."""
        source = self.world.servers.get(self.source or "")
        if not self.is_up or source is None or not self.world.connects(self.name, source.name):
            return
        self.is_linked = source.is_up and (source.source is None or source.is_linked)
        if self.is_linked:
            self.was_linked = True
            self.copy(source)

    def copy(self, source: Server) -> None:
        """Take over the data of another server."""
        self.writes, self.offset, self.history = source.writes, source.offset, source.history

    def execute(self, command: tuple[str, ...]) -> str:
        """Return the reply to a command."""
        match command:
            case ("INFO", _):
                return self._info()
            case ("REPLICAOF", "NO", "ONE"):
                if self.source is not None:
                    self._become_primary()
            case ("REPLICAOF", host, port) if self.source != f"{host}:{port}":
                self.source = f"{host}:{port}"
                self.is_linked = False
        return "OK"

    def _info(self) -> str:
        position = f"# Replication\nmaster_replid:{self.history}\nmaster_repl_offset:{self.offset}"
        if self.source is None:
            return f"{position}\nrole:master"
        host, port = self.source.split(":")
        role = f"{position}\nrole:slave\nmaster_host:{host}\nmaster_port:{port}"
        if self.is_linked:
            return f"{role}\nmaster_link_status:up"
        since = 0 if self.was_linked else -1
        return f"{role}\nmaster_link_status:down\nmaster_link_down_since_seconds:{since}"


class Host:
    """The disk of a monitor, and its process if that runs."""

    def __init__(self, world: World, name: str, code: types.CodeType) -> None:
        self.world = world
        self.name = name
        self.code = code
        self.disk: dict[str, str] = {}
        self.process: Process | None = None

    @property
    def peers(self) -> list[str]:
        """The names of the other monitors."""
        return [name for name in self.world.hosts if name != self.name]

    def start(self) -> None:
        """Begin a new process."""
        self.process = Process(self)
        self.process.start(self.process.globals["monitor"]())


@types.coroutine
def _suspend(begin: Callable[[Resume], None]) -> Generator[Any, Any, Any]:
    result = yield begin
    if isinstance(result, OSError):
        raise result
    return result


class Process:
    """One run of a monitor's file, to which this object is the module ``lab``."""

    servers = SERVERS

    class ReplyError(Exception):
        """The stub servers never raise it."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._world = host.world
        self._origin = host.world.rng.uniform(0, 1000)
        self._backlog: list[Callable[[], None]] = []  # what has come due during a pause
        self.is_paused = False
        self.is_listening = True
        self.resumed_at = float("-inf")
        self.announced: str | None = None
        self.announced_at = 0.0
        self.name = host.name
        self.peers = host.peers
        modules = {"lab": self, "random": host.world.rng}
        names = {
            **vars(builtins),
            "__import__": lambda name, *_: modules.get(name) or import_module(name),
        }
        self.globals: dict[str, Any] = {"__builtins__": names, "__name__": "monitor"}
        exec(host.code, self.globals)

    def resume(self) -> None:
        """End a pause."""
        self.is_paused = False
        self.is_listening = True
        self.resumed_at = self._world.now
        backlog, self._backlog = self._backlog, []
        for call in backlog:
            call()

    def _step(self, task: Task, value: object) -> None:
        if self._host.process is not self:
            task.close()
        elif self.is_paused:
            self._backlog.append(partial(self._step, task, value))
        else:
            try:
                begin = task.send(value)
            except StopIteration:
                return
            begin(partial(self._step, task))

    async def _request(self, target: str, handle: Callable[[Resume], None], timeout: float) -> Any:
        world = self._world

        def begin(resume: Resume) -> None:
            is_over = False

            def finish(result: object) -> None:
                nonlocal is_over
                if not is_over:
                    is_over = True
                    resume(result)

            def arrive() -> None:
                if not is_over and world.connects(self.name, target):
                    handle(lambda result: world.after(0.003, partial(finish, result)))

            world.after(world.rng.uniform(0.003, 0.012), arrive)
            world.after(max(timeout, 0), partial(finish, TimeoutError()))

        return await _suspend(begin)

    # The module ``lab``, as the task describes it

    def now(self) -> float:
        return self._origin + self._world.now

    def announce(self, server: str | None) -> None:
        if server != self.announced:
            self.announced = server
            self.announced_at = self._world.now
            self._world.note(f"{self.name} announces {server}")
            # No client can see an announcement that is replaced within the same instant.
            self._world.after(1e-6, partial(self._world.on_announcement, self._host))

    def start(self, task: Task) -> None:
        self._world.after(0, partial(self._step, task, None))

    async def sleep(self, seconds: float) -> None:
        await _suspend(lambda resume: self._world.after(max(seconds, 0.001), partial(resume, None)))

    async def load(self, key: str) -> Any:
        await self.sleep(0)
        return json.loads(self._host.disk.get(key, "null"))

    async def store(self, key: str, value: object) -> None:
        text = json.dumps(value)
        self._world.on_step(self._host)
        await self.sleep(STORE_S)
        if text != self._host.disk.get(key):
            self._world.note(f"{self.name} has stored {text}")
        self._host.disk[key] = text

    async def send(self, name: str, *command: str, timeout: float = 0.2) -> Any:
        world = self._world
        server = world.servers[name]

        def handle(reply: Resume) -> None:
            if server.is_up and command[0] == "REPLICAOF":
                world.on_replicaof(self._host, server, world.servers.get(":".join(command[1:])))
            reply(server.execute(command) if server.is_up else ConnectionError())

        deadline = world.now + timeout
        if command[0] == "REPLICAOF":
            world.on_step(self._host)
            await self.sleep(0)  # A fault can strike before the command has left.
        return await self._request(name, handle, deadline - world.now)

    async def ask(self, peer: str, message: object, timeout: float = 0.2) -> Any:
        text = json.dumps(message)

        async def answer(process: Process, reply: Resume) -> None:
            reply(json.dumps(await process.globals["on_message"](self.name, json.loads(text))))

        def handle(reply: Resume) -> None:
            process = self._world.hosts[peer].process
            if process is None:
                reply(ConnectionError())
            elif process.is_listening:
                process._step(answer(process, reply), None)

        return json.loads(await self._request(peer, handle, timeout))

    async def gather(self, *tasks: Task) -> list[Any]:
        results = {}

        async def collect(task: Task, resume: Resume) -> None:
            try:
                results[task] = await task
            except OSError as error:
                results[task] = error
            if len(results) == len(tasks):
                self._world.after(0, partial(resume, None))

        def begin(resume: Resume) -> None:
            for task in tasks:
                self._step(collect(task, resume), None)

        if tasks:
            await _suspend(begin)
        return [results[task] for task in tasks]
