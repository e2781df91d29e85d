"""A simulated process that runs a student's monitor, and carries out what it asks for.

To the client it looks like a Sentinel. Monitors talk to each other on the same port. A connection
carries one request at a time, and is used again after its reply.

The requests of the student's code are those that ``clients/library.py`` lists, and also
``("ask", peer, message, timeout_s)``. That one travels as the command ``MESSAGE json``, and its
reply is an array with one JSON text, which the peer gives with ``("answer", connection, json)``.
"""

import re
from collections import deque
from collections.abc import Callable, Iterator
from copy import deepcopy
from dataclasses import dataclass, field
from functools import partial
from itertools import count
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.course.exercises.clients.requests import (
    Status,
    check_size,
    duration_us,
    plain_reply,
)
from pyredis.course.exercises.submission import Module, SubmissionError
from pyredis.lab.nodes.node import OnReply, SimNode
from pyredis.lab.nodes.server import PORT
from pyredis.lab.scenario.groups import SENTINEL_PORT
from pyredis.lab.world.world import US_PER_MS, US_PER_S
from pyredis.protocol.client.replies import Reply, ReplyReader, text
from pyredis.protocol.resp import encode_command

if TYPE_CHECKING:
    from pyredis.lab.run.simulation import Simulation
    from pyredis.lab.world.network import Endpoint

CODE_FAILURE: Final = "student-code"
"""The kind of a violation that the student's code has caused, and not a server."""

_REQUESTS_PER_S_MAX: Final = 2000  # of one monitor; a good one makes about 30
# A message leaves later than the disk is written, so that a fault can be injected at a moment at
# which only a candidate knows of its election.
_STORE_US: Final = US_PER_MS
_ASK_DELAY_US: Final = 2 * US_PER_MS
_CARD_LINES: Final = 4  # that the page shows for a monitor
_CARD_WIDTH: Final = 60
_END_SHOWN: Final = 100  # characters at each end of a long value in a report
_REPLICATION_ID: Final = re.compile(r"\b([0-9a-f]{8})[0-9a-f]{32}\b")
_COMMANDS: Final = ("PING", "INFO", "ROLE", "REPLICAOF")


class RoleChange(NamedTuple):
    """A REPLICAOF that a monitor sends."""

    monitor: str
    server: str
    primary: str | None  # the host to follow; None for NO ONE

    def __str__(self) -> str:
        return f"{self.monitor} sent REPLICAOF {self.primary or 'NO ONE'} to {self.server}"


class MonitorNode(SimNode):
    """The host of a monitor. ``saved`` is its disk.

    The hosts share ``free_modules``, the loaded copies of the student's file. A new process takes
    the copy that has been unused for longest, so it does not find what its predecessor has hidden
    in the interpreter.
    """

    def __init__(
        self, run: Simulation, name: str, number: int, free_modules: deque[Module]
    ) -> None:
        super().__init__(run.world, run.network, run.trace, name, number, lambda: Monitor(self), ())
        self.free_modules = free_modules
        self.servers = run.scenario.nodes
        self.peers = [each for each in run.scenario.sentinels if each != name]
        self.saved: dict[str, object] = {}
        self.announced: str | None = None  # a server's name
        self.on_code_failure: Callable[[str], None] = lambda text: run.checkers.fail(
            CODE_FAILURE, text
        )
        self.on_answer: Callable[[str], None] = lambda text: None
        self.on_note: Callable[[str], None] = lambda text: None
        self.on_store: Callable[[str], None] = lambda text: None
        self.on_announcement: Callable[[], None] = lambda: None
        self.on_role_change: Callable[[RoleChange], None] = lambda change: None


class _Request(NamedTuple):
    """Commands for a server, or a message for a peer."""

    host: str
    port: int
    commands: list[list[bytes]]
    timeout_us: int

    @property
    def is_message(self) -> bool:
        """Whether it is for a peer."""
        return self.port == SENTINEL_PORT

    def encoded(self) -> bytes:
        """Return the commands in RESP."""
        return b"".join(map(encode_command, self.commands))

    def checked(self) -> _Request:
        """Return this request. Raises ValueError, with a phrase, if it is too large."""
        check_size(self.encoded())
        return self


@dataclass(eq=False)
class _Exchange:
    """A task's request, until all its replies have arrived."""

    task: int
    request: _Request
    deadline_us: int
    role_changes: list[RoleChange]
    replies: list[Reply] = field(default_factory=list)

    def result(self) -> object:
        """Return what the task gets: a peer's answer as JSON text, or a server's replies."""
        if self.request.is_message:
            (answer,) = self.replies[0]
            return answer.decode()
        return plain_reply(self.replies)


class Monitor:
    """One process. It implements ``SimProgram``."""

    hz = 1

    def __init__(self, node: MonitorNode) -> None:
        self.parts = self  # for the recorder of stories
        self.shown: list[str] = []
        self._node = node
        self._module = node.free_modules.popleft()
        self._stored = dict(node.saved)  # including the writes that have not reached the disk
        self._origin_us = node.rng.randrange(1000 * US_PER_S)  # of its clock
        self._recent_requests = 0  # since the last ``cron``
        self._readers: dict[Endpoint, ReplyReader] = {}
        self._exchanges: dict[Endpoint, _Exchange] = {}
        self._unused: dict[str, Endpoint] = {}  # connections without a request, by host
        self._askers: dict[int, Endpoint] = {}  # the connections that await an answer, by number
        self._asker_numbers = count()

    @property
    def announced(self) -> str | None:
        """The name of the server to which this monitor sends the client."""
        return self._node.announced

    def start(self) -> None:
        """Listen, and call the student's function ``monitor``."""
        self._node.listen(SENTINEL_PORT)
        self._call("boot", self._node.name, self._node.peers)

    def cron(self) -> None:
        """Begin the next second of the limit on requests."""
        self._recent_requests = 0

    def ended(self) -> None:
        """Withdraw the announcement, and give the student's file back."""
        self._node.announced = None
        self._node.free_modules.append(self._module)

    def _idle(self, *arguments: object) -> None:
        """Stand for the methods of ``SimProgram`` that concern batches and buffers."""

    begin_batch = end_batch = emit = drained = reply_now = _idle

    # The student's code

    def _call(self, function: str, *arguments: object) -> None:
        """Run the student's code through a function of ``lab``, and start on its requests."""
        node = self._node
        now_us = node.world.now_us
        clock_s = (self._origin_us + now_us) / US_PER_S
        try:
            answer = self._module.call(f"lab.{function}", (clock_s, *arguments))
        except SubmissionError as error:
            node.on_code_failure(f"the code of {node.name} fails: {error}")
            return
        for line in answer.output.splitlines():
            node.trace.add(now_us, "print", node.name, line)
            node.on_note(f"{node.name} printed: {line}")
        try:
            requests, address, shown = answer.value
            self._announce(node.servers[_addresses(node).index(address)] if address else None)
            self.shown = [str(line)[:_CARD_WIDTH] for line in shown[:_CARD_LINES]]
            for task, request in requests:
                self._carry_out(task, request)
        except (ValueError, TypeError, LookupError) as error:
            node.on_code_failure(f"the code of {node.name} has asked for {error}")

    def _announce(self, server: str | None) -> None:
        if server != self._node.announced:
            self._node.announced = server
            self._node.on_announcement()

    def _resume(self, task: int, result: tuple[Status, object]) -> None:
        self._call("step", task, result)

    def _after(self, delay_us: int, call: Callable[..., None], *arguments: object) -> None:
        """Make a call in this process later, or when it resumes. A crash cancels it."""
        node = self._node
        incarnation = self._node.incarnation

        def run() -> None:
            if node.is_same_process(incarnation):
                node.later(call, *arguments)

        node.world.after(delay_us, run)

    def _carry_out(self, task: int, request: object) -> None:
        """Start on a request. Raises ValueError, with a phrase, if it is not allowed."""
        node = self._node
        self._recent_requests += 1
        if self._recent_requests > _REQUESTS_PER_S_MAX:
            raise ValueError(f"{_REQUESTS_PER_S_MAX:,} things in a second, as if it never waited")
        match request:
            case ("answer", int(connection), str(answer)):
                check_size(answer.encode())
                if asker := self._askers.pop(connection, None):
                    _reply(asker, [answer.encode()])
            case ("sleep", float(wait_s)):
                self._after(duration_us(wait_s), self._resume, task, ("ok", None))
            case ("load", str(key)):
                self._after(0, self._resume, task, ("ok", deepcopy(self._stored.get(key))))
            case ("store", str(key), value):
                self._stored[key] = value
                self._after(_STORE_US, self._finish_store, task, key, value)
            case ("ask", str(peer), str(message), float(timeout_s)) if peer in node.peers:
                command = [b"MESSAGE", message.encode()]
                question = _Request(peer, SENTINEL_PORT, [command], duration_us(timeout_s))
                self._after(_ASK_DELAY_US, self._send, task, question.checked())
            case ("send", str(server), list(commands), float(timeout_s)):
                if server not in _addresses(node):
                    raise ValueError(f"the server {server[:40]!r}, which is not in lab.servers")
                name = server.partition(":")[0]
                for command in commands:
                    _check_allowed(command)
                self._send(task, _Request(name, PORT, commands, duration_us(timeout_s)).checked())
            case _:
                raise ValueError("something that is not from the module lab, such as asyncio")

    def _finish_store(self, task: int, key: str, value: object) -> None:
        node = self._node
        if value != node.saved.get(key):
            node.on_store(abridged(f"{node.name} has stored {key} = {value!r}"))
        node.saved[key] = value
        self._resume(task, ("ok", None))

    def _role_changes(self, server: str, commands: list[list[bytes]]) -> Iterator[RoleChange]:
        node = self._node
        for command in commands:
            match [text(word).lower() for word in command]:
                case ["replicaof", "no", "one"]:
                    yield RoleChange(node.name, server, None)
                case ["replicaof", address, _]:
                    host = node.network.find(address)
                    primary = host.name if host else address
                    yield RoleChange(node.name, server, primary)

    # Connections

    def _send(self, task: int, request: _Request) -> None:
        node = self._node
        host, port, commands, timeout_us = request
        role_changes = list(self._role_changes(host, commands))
        exchange = _Exchange(task, request, node.world.now_us + timeout_us, role_changes)
        reused = self._take_unused(host)
        endpoint = reused or node.network.connect(node, node.host, host, port)
        self._exchanges[endpoint] = exchange
        self._after(timeout_us, self._time_out, endpoint, exchange)
        if reused:
            self.opened(endpoint)
        else:
            self._readers[endpoint] = ReplyReader()

    def _take_unused(self, host: str) -> Endpoint | None:
        """Return a working connection to a host, which is cheaper to simulate than a new one."""
        endpoint = self._unused.pop(host, None)
        if endpoint is None or (endpoint.open and endpoint.peer.open):
            return endpoint
        endpoint.reset()
        return None

    def _time_out(self, endpoint: Endpoint, exchange: _Exchange) -> None:
        if self._exchanges.get(endpoint) is exchange:
            self._end(endpoint, "timeout", f"{exchange.request.host}: no reply in time")

    def _end(self, endpoint: Endpoint, status: Status, value: object) -> None:
        """Resume the task that waits on a connection, if one does."""
        exchange = self._exchanges.pop(endpoint, None)
        if exchange is None:
            return
        if status != "ok":
            self._readers.pop(endpoint, None)
            # A reset drops what a partition holds back, so no command arrives after its timeout.
            endpoint.reset()
        elif exchange.request.host not in self._unused:
            self._unused[exchange.request.host] = endpoint
        else:
            del self._readers[endpoint]
            endpoint.close()
        if exchange.request.is_message:
            ((_, message),) = exchange.request.commands
            question = f"{self._node.name} asked {exchange.request.host} {text(message)}"
            self._node.on_answer(f"{abridged(question)} -> {abridged(str(value))}")
        self._resume(exchange.task, (status, value))

    def opened(self, endpoint: Endpoint) -> None:
        """Send a request, unless the process has been paused beyond its timeout."""
        exchange = self._exchanges.get(endpoint)
        if exchange and self._node.world.now_us < exchange.deadline_us:
            endpoint.send(exchange.request.encoded())
            for change in exchange.role_changes:
                self._node.on_role_change(change)

    def accepted(self, endpoint: Endpoint) -> None:
        """Await the commands of a client or a peer."""
        self._readers[endpoint] = ReplyReader()

    def lost(self, endpoint: Endpoint, reason: str) -> None:
        """Raise ConnectionError in the task that waits on a connection, if one does."""
        self._readers.pop(endpoint, None)
        self._end(endpoint, "lost", reason)

    def received(self, endpoint: Endpoint, data: bytes) -> None:
        """Handle replies, a peer's message, or a client's question."""
        endpoint.acknowledge(len(data))
        reader = self._readers.get(endpoint)
        exchange = self._exchanges.get(endpoint)
        if reader is None:
            return
        reader.receive(data)
        for value in reader.replies():
            if exchange is not None:
                exchange.replies.append(value)
            elif value[0] == b"MESSAGE":
                self._on_message(endpoint, value[1].decode())
            else:
                self.command(value, partial(_reply, endpoint), "")
        if exchange is not None and len(exchange.replies) >= len(exchange.request.commands):
            self._end(endpoint, "ok", exchange.result())

    def _on_message(self, endpoint: Endpoint, message: str) -> None:
        """Start a task that answers a peer."""
        number = next(self._asker_numbers)
        self._askers[number] = endpoint
        self._call("receive", number, endpoint.peer.host.name, message)

    def command(self, argv: list[bytes], on_reply: OnReply, connection: str) -> None:
        """Answer any command as SENTINEL GET-MASTER-ADDR-BY-NAME, which the client sends."""
        on_reply([self.announced.encode(), b"%d" % PORT] if self.announced else None)


def abridged(value: str) -> str:
    """Shorten a monitor's data for a report: each replication ID, and then the middle."""
    value = _REPLICATION_ID.sub(r"\1...", value)
    if len(value) <= 2 * _END_SHOWN:
        return value
    return f"{value[:_END_SHOWN]} [...] {value[-_END_SHOWN:]}"


def _check_allowed(command: list[bytes]) -> None:
    """Raise ValueError, with a phrase, if a monitor may not send a command."""
    if not command or text(command[0]).upper() not in _COMMANDS:
        raise ValueError(f"a command other than {', '.join(_COMMANDS)}")


def _reply(endpoint: Endpoint, words: Reply) -> None:
    if endpoint.open:
        endpoint.send(b"*-1\r\n" if words is None else encode_command(words))


def _addresses(node: MonitorNode) -> list[str]:
    return [f"{name}:{PORT}" for name in node.servers]
