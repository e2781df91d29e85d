"""The host of one client: it calls a student's functions, and carries out their requests.

A client makes one call at a time, with a random wait between two calls. After the end of its
``load`` it stops at its first success. The faults that occur inside a client are injected here:
pauses of its process, and the late requests and lost replies of ``targeted_faults.py``.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final

from pyredis.course.exercises.clients.calls import Call, Finding
from pyredis.course.exercises.clients.requests import (
    Status,
    duration_us,
    encode_allowed,
    plain_reply,
)
from pyredis.course.exercises.clients.targeted_faults import (
    FaultKind,
    Shape,
    TargetedFault,
    shape_of,
)
from pyredis.course.exercises.submission import Module, SubmissionError
from pyredis.lab.checks.losses import seconds
from pyredis.lab.world.world import US_PER_MS, US_PER_S
from pyredis.protocol.client.replies import Failure, Reply, ReplyReader, show, text

if TYPE_CHECKING:
    from pyredis.course.exercises.clients.session import Session
    from pyredis.lab.clients.load import Load
    from pyredis.lab.world.network import Endpoint

_REQUESTS_MAX: Final = 10_000  # in one run; a good client needs about 500
_PAUSE_US: Final = (400 * US_PER_MS, 600 * US_PER_MS)
_QUERY_US: Final = (5 * US_PER_MS, 20 * US_PER_MS)
_QUERY_PAUSES: Final = 20  # queries are rare, so a pause after one is this many times as likely
_CLOCK_ORIGIN_MAX_US: Final = 1000 * US_PER_S

# Limits, in characters, on what the report of a failure shows
_LINE_SHOWN: Final = 200
_COMMANDS_SHOWN: Final = 110
_RESULT_SHOWN: Final = 100
_REPLY_SHOWN: Final = 40
_WORD_SHOWN: Final = 24
_RESULT_BITS_MAX: Final = 255  # A number of this size is short enough to be shown in full.


@dataclass(eq=False)
class _Connection:
    """A client's connection to one server."""

    endpoint: Endpoint
    is_open: bool = False
    unsent: bytes = b""  # the request that waits for the connection to open
    loss: str = ""  # why it was lost, until the client has been told
    reader: ReplyReader = field(default_factory=ReplyReader)
    late_until_us: int = 0  # when a request that is held back will be sent


@dataclass(eq=False)
class _Exchange:
    """Commands that wait for their replies."""

    server: str
    commands: list[list[bytes]]
    replies: list[Reply] = field(default_factory=list)
    silence_us: int | None = None  # for a lost reply, the time until the connection is reset


class ClientHost:
    """One client. It is the ``EndpointOwner`` of its connections."""

    def __init__(self, session: Session, load: Load, module: Module) -> None:
        self.call: Call | None = None  # the latest call
        self.is_done = False
        self._session = session
        self._world = session.world
        self._load = load
        self._module = module
        self._host = session.network.host(load.name)
        self._rng = self._world.stream(f"client {load.name}")
        self._origin_us = self._rng.randrange(_CLOCK_ORIGIN_MAX_US)
        self._connections: dict[str, _Connection] = {}  # by address
        self._exchange: _Exchange | None = None
        self._last_hit: Call | None = None  # the last call that a targeted fault has hit
        self._world.at(load.start_us + self._rng.randrange(load.interval_us), self._begin)

    def _after(self, delay_us: int, call: Callable[..., None], *args: Any) -> None:
        # In real time, ``world.after`` counts from the last timer, and not from now.
        self._world.at(self._world.now_us + delay_us, call, *args)

    # Calls

    def _begin(self) -> None:
        session = self._session
        name = self._load.name
        now_us = self._world.now_us
        if session.is_over:
            return
        function, arguments = session.application.choose(name, self.call, self._rng)
        call = self.call = Call(name, function, arguments, now_us)
        session.application.calls.append(call)
        key, value = _key_and_value(call)
        session.operations[call] = session.client_history.invoke(
            name, function, value, time_us=now_us, key=key
        )
        self._run(call, "lab.begin", function, arguments)

    def _run(self, call: Call, entry: str, *arguments: object) -> None:
        """Run the student's code up to its next request, and start to carry that out."""
        session = self._session
        if session.is_over:
            return
        session.requests += 1
        try:
            now_s = (self._origin_us + self._world.now_us) / US_PER_S
            request, output = self._module.call(entry, (now_s, *arguments))
            for line in output.splitlines():
                self._log(call, f"printed: {line}")
            if session.requests > _REQUESTS_MAX:
                raise ValueError(
                    f"more than {_REQUESTS_MAX:,} requests, as a loop without a wait does"
                )
            self._carry_out(call, request)
        except SubmissionError as error:
            session.end(Finding("no exception", f"{error} (in {call})", (call,), needs_hint=False))
        except ValueError as error:
            session.end(
                Finding("valid requests", f"{call} asked for {error}.", (call,), needs_hint=False)
            )

    def _carry_out(self, call: Call, request: object) -> None:
        """Start on a request. Raises ValueError if it is not allowed."""
        match request:
            case ("return", result):
                self._return(call, result)
            case ("sleep", float(wait_s)):
                self._after(duration_us(wait_s), self._resume, call, "ok", None)
            case ("send", str(server), list(commands), float(timeout_s)) if commands:
                self._send(call, _Exchange(server, commands), duration_us(timeout_s))
            case ("load", _) | ("store", _, _):
                assert isinstance(request, tuple | list)
                value = self._session.application.query(call, *request)
                call.round_trips += 1
                self._log(call, f"database: {text([*request])} -> {text(value)}")
                delay_us = self._rng.randrange(*_QUERY_US)
                self._after(delay_us, self._resume, call, "ok", value, _QUERY_PAUSES)
            case _:
                raise ValueError("something that is not from the module lab, such as asyncio")

    def _resume(self, call: Call, status: Status, value: object, weight: int = 1) -> None:
        """Hand the result of a request to the student's code, perhaps after a pause."""
        if pause_us := self._pause_us(call, weight):
            call.paused_us += pause_us
            self._after(pause_us, self._run, call, "lab.resume", (status, value))
        else:
            self._run(call, "lab.resume", (status, value))

    def _return(self, call: Call, result: object) -> None:
        session = self._session
        now_us = self._world.now_us
        result = _abridged(result)
        call.return_us = now_us
        call.result = result
        session.client_history.ok(session.operations[call], result, time_us=now_us)
        self.is_done = call.call_us > self._load.end_us and session.application.is_success(call)
        session.on_return(call)
        if not self.is_done:
            weight = session.application.pause_weight(call)
            wait_us = 1 + self._rng.randrange(2 * self._load.interval_us)
            self._after(wait_us + self._pause_us(call, weight), self._begin)

    def _pause_us(self, call: Call, weight: int) -> int:
        """Return for how long the process stops now, as for a garbage collection; mostly 0.

        ``weight`` multiplies the level's chance of a pause.
        """
        session = self._session
        now_us = self._world.now_us
        if not self._may_fail_now():
            return 0
        if self._rng.randrange(100) >= session.trial.level.pauses * weight:
            return 0
        pause_us = self._rng.randrange(*_PAUSE_US)
        session.paused_until_us = now_us + pause_us
        self._log(call, f"the process is paused for {seconds(pause_us)}")
        return pause_us

    def _may_fail_now(self) -> bool:
        # A pause matters only if the other clients go on. After the load, all clients must be
        # served.
        return self._session.paused_until_us <= self._world.now_us <= self._load.end_us

    def _log(self, call: Call, line: str) -> None:
        call.log.append(f"{seconds(self._world.now_us)}  {line[:_LINE_SHOWN]}")

    # Connections

    def _send(self, call: Call, exchange: _Exchange, timeout_us: int) -> None:
        """Send an exchange's commands, unless a targeted fault or a lost connection prevents it."""
        now_us = self._world.now_us
        data = encode_allowed(exchange.commands)
        shape = shape_of(call.function, exchange.commands)
        fault = self._draw_fault(call, exchange.server, shape)
        if fault and fault.kind is FaultKind.PAUSE:
            self._log(call, f"the process is paused for {seconds(fault.length_us)}")
            call.paused_us += fault.length_us
            self._session.paused_until_us = now_us + fault.length_us
            self._after(fault.length_us, self._send, call, exchange, timeout_us)
            return
        self._session.sent.append((now_us, shape))
        connection = self._connection_to(exchange.server)
        self._exchange = exchange
        call.round_trips += 1
        if fault and fault.kind is FaultKind.LOST:
            exchange.silence_us = fault.length_us
        self._transmit(call, exchange, connection, data, fault)
        self._after(timeout_us, self._fail, exchange, "timeout", "no reply in time")

    def _transmit(
        self,
        call: Call,
        exchange: _Exchange,
        connection: _Connection,
        data: bytes,
        fault: TargetedFault | None,
    ) -> None:
        """Send a request as soon as its connection is open and no fault holds the request back."""
        if connection.loss:
            self._after(0, self._fail, exchange, "lost", connection.loss)
        elif fault and fault.kind is FaultKind.LATE:
            self._log(
                call, f"the network holds the next request back for {seconds(fault.length_us)}"
            )
            connection.late_until_us = self._world.now_us + fault.length_us
            self._after(fault.length_us, connection.endpoint.send, data)
        elif connection.is_open:
            connection.endpoint.send(data)
        else:
            connection.unsent = data

    def _connection_to(self, server: str) -> _Connection:
        if server not in self._connections:
            host, _, port = server.rpartition(":")
            endpoint = self._session.network.connect(self, self._host, host, int(port) & 0xFFFF)
            self._connections[server] = _Connection(endpoint)
        return self._connections[server]

    def _draw_fault(self, call: Call, server: str, shape: Shape) -> TargetedFault | None:
        """Return the run's targeted fault if it hits this request, with a varied length."""
        fault = self._session.trial.targeted_fault
        if fault is None or shape not in fault.shapes or call is self._last_hit:
            return None
        connection = self._connections.get(server)
        if connection is None or not connection.is_open or not self._may_fail_now():
            return None
        # A mistake shows only if other calls succeed while a fault lasts, so half of the requests
        # get no fault.
        if self._rng.randrange(2):
            return None
        self._last_hit = call
        # The length varies by a quarter, so that the fault ends at different points of other calls.
        length_us = self._rng.randint(fault.length_us * 3 // 4, fault.length_us * 5 // 4)
        return fault._replace(length_us=length_us)

    def _fail(self, exchange: _Exchange, status: Status, reason: str) -> None:
        """End an exchange with an exception, and close its connection, unless it has ended."""
        if exchange is self._exchange:
            connection = self._connections.pop(exchange.server)
            if connection.late_until_us >= self._world.now_us:  # the close follows the request
                self._world.at(connection.late_until_us, connection.endpoint.close)
            else:
                connection.endpoint.close()
            self._finish(exchange, status, f"{exchange.server}: {reason}", f"({reason})")

    def _finish(self, exchange: _Exchange, status: Status, value: object, shown: str) -> None:
        assert self.call is not None
        self._exchange = None
        commands = "; ".join(map(_show_command, exchange.commands))
        self._log(self.call, f"{exchange.server}: {commands[:_COMMANDS_SHOWN]} -> {shown}")
        self._resume(self.call, status, value)

    def _find(self, endpoint: Endpoint) -> tuple[_Connection | None, _Exchange | None]:
        """Return an endpoint's connection, and the exchange that waits on it; each may be gone."""
        for server, connection in self._connections.items():
            if connection.endpoint is endpoint:
                exchange = self._exchange
                return connection, exchange if exchange and exchange.server == server else None
        return None, None

    def opened(self, endpoint: Endpoint) -> None:
        """Send the commands for which the connection was opened."""
        connection, _ = self._find(endpoint)
        if connection is not None and connection.unsent:
            endpoint.send(connection.unsent)
            connection.unsent = b""
            connection.is_open = True

    def received(self, endpoint: Endpoint, data: bytes) -> None:
        """Collect replies, and resume the client when it has them all."""
        endpoint.acknowledge(len(data))
        connection, exchange = self._find(endpoint)
        if connection is None or exchange is None:
            return
        if exchange.silence_us is not None:
            self._after(exchange.silence_us, self._fail, exchange, "lost", "connection reset")
            return
        connection.reader.receive(data)
        try:
            exchange.replies += connection.reader.replies()
        except ValueError:  # the port is not one for clients
            self._fail(exchange, "lost", "not a reply")
            return
        if len(exchange.replies) < len(exchange.commands):
            return
        assert self.call is not None
        self.call.servers.append(endpoint.peer.host.name)
        for command, reply in zip(exchange.commands, exchange.replies, strict=False):
            if not isinstance(reply, Failure):
                self.call.accepted.append((command, reply))
        shown = "; ".join(show(reply, _REPLY_SHOWN) for reply in exchange.replies)
        self._finish(exchange, "ok", plain_reply(exchange.replies), shown)

    def lost(self, endpoint: Endpoint, reason: str) -> None:
        """Report a lost connection: now, or when it is used next, as a socket does."""
        connection, exchange = self._find(endpoint)
        if exchange is not None:
            self._fail(exchange, "lost", reason)
        elif connection is not None:
            connection.loss = reason

    def drained(self, endpoint: Endpoint) -> None:
        """Do nothing: the client does not track its send queue."""


def _key_and_value(call: Call) -> tuple[str, object]:
    """Return a call's arguments as a client history has them. Only reads and writes have a key."""
    match call.function, call.arguments:
        case "write", (key, value):
            return key, value
        case "read", (key,):
            return key, None
        case _, (value,):
            return "", value
    return "", None


def _abridged(result: object) -> object:
    """Return a result in a form that a message can quote. No rule needs a large one."""
    if result is None or (isinstance(result, int) and result.bit_length() <= _RESULT_BITS_MAX):
        return result
    if isinstance(result, str):
        return result[:_RESULT_SHOWN]
    return f"<{type(result).__name__}>"


def _show_command(command: list[bytes]) -> str:
    """Return the start of each word, on one line even if the word is a script."""
    words = [" ".join(show(word, _WORD_SHOWN).split()) for word in command]
    return " ".join(words)
