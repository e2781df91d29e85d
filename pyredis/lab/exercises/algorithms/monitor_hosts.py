"""A simulated process that runs a student's monitor, and carries out what it asks for.

To clients and conditions it looks like a Sentinel: it answers the few SENTINEL commands that they
use. Monitors talk to each other on the same port. Each request has a connection of its own.

The requests of the student's code are those that ``clients/library.py`` lists, and also
``("ask", peer, message, timeout_s)``. That one travels as the command ``MESSAGE json``, and its
reply is an array with one JSON text.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.lab.exercises.clients.requests import (
    REQUEST_MAX_BYTES,
    Status,
    check_size,
    duration_us,
    plain_reply,
)
from pyredis.lab.exercises.submission import Answer, Module, SubmissionError
from pyredis.lab.nodes.node import OnReply, SimNode
from pyredis.lab.nodes.server import PORT
from pyredis.lab.scenario.groups import SENTINEL_PORT
from pyredis.lab.world.world import US_PER_S
from pyredis.protocol.client.replies import Reply, ReplyReader, text
from pyredis.protocol.resp import encode_command

if TYPE_CHECKING:
    from pyredis.lab.run.simulation import Simulation
    from pyredis.lab.world.network import Endpoint

CODE_FAILURE: Final = "the code of"
"""How the text of a defect begins if the student's code has caused it, and not a server."""

_STEPS_MAX: Final = 20_000  # of one monitor in a run; a good one needs about 1,500
_CARD_LINES: Final = 4  # that the page shows for a monitor
_CARD_WIDTH: Final = 60
_COMMANDS: Final = "PING INFO ROLE REPLICAOF CONFIG CLIENT FAILOVER MULTI EXEC".split()


class RoleChange(NamedTuple):
    """A REPLICAOF that a monitor has sent. These records sort by time."""

    time_us: int
    server: str
    is_promotion: bool
    monitor: str


class MonitorNode(SimNode):
    """The host of a monitor. ``saved`` is its disk."""

    def __init__(self, run: Simulation, name: str, number: int, module: Module) -> None:
        super().__init__(run.world, run.network, run.trace, name, number, lambda: Monitor(self), ())
        self.module = module
        self.servers = run.scenario.nodes
        self.peers = [each for each in run.scenario.sentinels if each != name]
        self.saved: dict[str, object] = {}
        self.role_changes: list[RoleChange] = []
        self.steps = 0


@dataclass(eq=False)
class _Exchange:
    """A task's request, until all its replies have arrived."""

    task: int
    data: bytes
    replies_needed: int
    deadline_us: int
    is_message: bool  # to a peer, as opposed to commands for a server
    replies: list[Reply] = field(default_factory=list)

    def result(self) -> object:
        """Return what the task gets: a peer's answer as JSON text, or a server's replies."""
        if self.is_message:
            (answer,) = self.replies[0]
            return answer.decode()
        return plain_reply(self.replies)


class Monitor:
    """One process. It implements ``SimProgram``."""

    hz = 1

    def __init__(self, node: MonitorNode) -> None:
        self.parts = self  # for the recorder of stories
        self.announced: str | None = None  # a server's name
        self.shown: list[str] = []
        self._node = node
        self._origin_us = node.rng.randrange(1000 * US_PER_S)  # of its clock
        self._task_count = 0
        self._readers: dict[Endpoint, ReplyReader] = {}
        self._exchanges: dict[Endpoint, _Exchange] = {}
        self._askers: dict[int, Endpoint] = {}  # by the task that answers

    def start(self) -> None:
        """Listen, and call the student's function ``monitor``."""
        self._node.listen(SENTINEL_PORT)
        self._task_count = 1
        if self._call("boot", self._node.peers) is not None:
            self._resume(0, None)

    def _idle(self, *arguments: object) -> None:
        """Stand for the methods of ``SimProgram`` that concern batches, buffers and cron jobs."""

    begin_batch = end_batch = emit = cron = drained = reply_now = ended = _idle

    # The student's code

    def _call(self, function: str, *arguments: object) -> Answer | None:
        """Call a function of the module ``lab``. Return None if the student's code fails."""
        node = self._node
        node.steps += 1
        try:
            if node.steps > _STEPS_MAX:
                raise SubmissionError(f"it has made {_STEPS_MAX:,} requests, as if it never waited")
            answer = node.module.call(f"lab.{function}", arguments)
        except SubmissionError as error:
            node.on_defect(f"{CODE_FAILURE} {node.name} fails: {error}")
            return None
        for line in answer.output.splitlines():
            node.trace.add(node.world.now_us, "print", node.name, line)
        return answer

    def _resume(self, task: int, result: tuple[Status, object] | None) -> None:
        """Run a task up to its next request. ``result`` is None for a task that is new."""
        node = self._node
        now_s = (self._origin_us + node.world.now_us) / US_PER_S
        answer = self._call("step", now_s, task, result)
        if answer is None:
            return
        try:
            request, task_count, address, shown = answer.value
            self.announced = node.servers[_addresses(node).index(address)] if address else None
            self.shown = [str(line)[:_CARD_WIDTH] for line in shown[:_CARD_LINES]]
            self._carry_out(task, request)
            # Tasks have consecutive numbers, so a larger count means that the code started some.
            for new_task in range(self._task_count, min(task_count, _STEPS_MAX)):
                self._after(0, self._resume, new_task, None)
            self._task_count = max(self._task_count, task_count)
        except (ValueError, TypeError) as error:
            node.on_defect(f"{CODE_FAILURE} {node.name} has asked for {error}")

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
        match request:
            case ("return", answer):
                if asker := self._askers.pop(task, None):
                    _reply(asker, [str(answer)[:REQUEST_MAX_BYTES].encode()])
            case ("sleep", float(wait_s)):
                self._after(duration_us(wait_s), self._resume, task, ("ok", None))
            case ("load", str(key)):
                self._after(0, self._resume, task, ("ok", node.saved.get(key)))
            case ("store", str(key), value):
                node.saved[key] = value
                self._after(0, self._resume, task, ("ok", None))
            case ("ask", str(peer), str(message), float(timeout_s)):
                self._send(task, peer, SENTINEL_PORT, [[b"MESSAGE", message.encode()]], timeout_s)
            case ("send", str(server), list(commands), float(timeout_s)):
                if server not in _addresses(node):
                    raise ValueError(f"the server {server[:40]!r}, which is not in lab.servers")
                name = server.partition(":")[0]
                for command in commands:
                    self._admit(name, command)
                self._send(task, name, PORT, commands, timeout_s)
            case _:
                raise ValueError("something that is not from the module lab, such as asyncio")

    def _admit(self, server: str, command: list[bytes]) -> None:
        """Note a command if it changes a role. Raises ValueError if a monitor may not send it."""
        node = self._node
        words = [text(word).upper() for word in command]
        if not words or words[0] not in _COMMANDS:
            raise ValueError(f"a command other than {', '.join(_COMMANDS)}")
        if words[0] == "REPLICAOF":
            is_promotion = words[1:] == ["NO", "ONE"]
            node.role_changes.append(RoleChange(node.world.now_us, server, is_promotion, node.name))

    # Connections

    def _send(
        self, task: int, host: str, port: int, commands: list[list[bytes]], timeout_s: float
    ) -> None:
        node = self._node
        timeout_us = duration_us(timeout_s)
        data = b"".join(map(encode_command, commands))
        check_size(data)
        endpoint = node.network.connect(node, node.host, host, port)
        self._exchanges[endpoint] = _Exchange(
            task,
            data,
            replies_needed=len(commands),
            deadline_us=node.world.now_us + timeout_us,
            is_message=port == SENTINEL_PORT,
        )
        self._readers[endpoint] = ReplyReader()
        self._after(timeout_us, self._end, endpoint, "timeout", f"{host}: no reply in time")

    def _end(self, endpoint: Endpoint, status: Status, value: object) -> None:
        """Forget a connection, and resume the task that waits on it, if one does."""
        self._readers.pop(endpoint, None)
        exchange = self._exchanges.pop(endpoint, None)
        if exchange is None:
            return
        if status == "ok":
            endpoint.close()
        else:
            # A reset drops what a partition holds back, so no command arrives after its timeout.
            endpoint.reset()
        self._resume(exchange.task, (status, value))

    def opened(self, endpoint: Endpoint) -> None:
        """Send a request, unless the process has been paused beyond its timeout."""
        exchange = self._exchanges.get(endpoint)
        if exchange and self._node.world.now_us < exchange.deadline_us:
            endpoint.send(exchange.data)

    def accepted(self, endpoint: Endpoint) -> None:
        """Await the commands of a client or a peer."""
        self._readers[endpoint] = ReplyReader()

    def lost(self, endpoint: Endpoint, reason: str) -> None:
        """Raise ConnectionError in the task that waits on a connection, if one does."""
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
        if exchange is not None and len(exchange.replies) >= exchange.replies_needed:
            self._end(endpoint, "ok", exchange.result())

    def _on_message(self, endpoint: Endpoint, message: str) -> None:
        """Start a task that answers a peer."""
        answer = self._call("receive", endpoint.peer.host.name, message)
        if answer is not None:
            task = answer.value
            self._askers[task] = endpoint
            self._task_count += 1
            self._resume(task, None)

    def command(self, argv: list[bytes], on_reply: OnReply, connection: str) -> None:
        """Answer SENTINEL GET-MASTER-ADDR-BY-NAME, MASTER or REPLICAS."""
        port = b"%d" % PORT
        if self.announced is None:
            on_reply(None)
        elif argv[1] == b"MASTER":
            on_reply([b"ip", self.announced.encode(), b"port", port])
        elif argv[1] == b"REPLICAS":
            others = [name for name in self._node.servers if name != self.announced]
            on_reply([[b"ip", name.encode(), b"port", port] for name in others])
        else:
            on_reply([self.announced.encode(), port])


def _reply(endpoint: Endpoint, words: Reply) -> None:
    if endpoint.open:
        endpoint.send(b"*-1\r\n" if words is None else encode_command(words))


def _addresses(node: MonitorNode) -> list[str]:
    return [f"{name}:{PORT}" for name in node.servers]
