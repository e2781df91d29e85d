"""The clients of one run: hosts that call a student's functions, and carry out their requests.

A session needs a scheduler and a network, which are the simulator's or stand for real ones. Each
client is a *module* of its own, so clients share nothing but the servers. Whatever a
module returns is checked here: it cannot reach the history, the clock or the verdict.

A client makes one call at a time, with a random wait between two calls. After the end of its
``load`` it stops at its first success. The run ends when all have stopped, or at the first finding.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass, field
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from pyredis.lab.checks.losses import seconds
from pyredis.lab.exercises.clients.aims import Shape, shape_of
from pyredis.lab.exercises.clients.applications import APPLICATIONS, Conditions
from pyredis.lab.exercises.clients.calls import Call, Finding, Score
from pyredis.lab.exercises.submission import Module, SubmissionError
from pyredis.lab.history.operations import History, Operation, Verdict
from pyredis.lab.world.world import US_PER_MS, US_PER_S
from pyredis.protocol.client.replies import Failure, Reply, ReplyReader, show, text
from pyredis.protocol.resp import encode_command

if TYPE_CHECKING:
    from pyredis.lab.clients.client import Load
    from pyredis.lab.exercises.clients.exercise import Trial
    from pyredis.lab.world.network import Endpoint, SimNetwork
    from pyredis.lab.world.world import World

_REQUESTS_MAX: Final = 10_000  # in one run; a good client needs about 500
_REQUEST_MAX_BYTES: Final = 10_000
_PAUSE_US: Final = (400 * US_PER_MS, 600 * US_PER_MS)
_QUERY_US: Final = (5 * US_PER_MS, 20 * US_PER_MS)
_QUERY_PAUSES: Final = 20  # queries are rare, so a pause after one is this many times as likely
_LUA_COMMANDS: Final = ("EVAL", "FCALL", "FUNCTION", "SCRIPT")
_HAS_LUA: Final = find_spec("lupa") is not None
_FORBIDDEN: Final = frozenset(
    """ACL BGREWRITEAOF BGSAVE CLIENT CLUSTER CONFIG DEBUG FAILOVER HELLO MIGRATE MODULE MONITOR
    PSUBSCRIBE PSYNC PUBLISH REPLCONF REPLICAOF SAVE SENTINEL SHUTDOWN SLAVEOF SSUBSCRIBE SUBSCRIBE
    SYNC""".split()
)
"""Commands of operators and servers, and those after which replies do not match the commands."""
_ALLOWED: Final = {
    "CLIENT": "GETNAME ID INFO SETINFO SETNAME".split(),
    "CLUSTER": "INFO KEYSLOT MYID NODES REPLICAS SHARDS SLOTS".split(),
    "SENTINEL": "GET-MASTER-ADDR-BY-NAME MASTER MASTERS REPLICAS SENTINELS SLAVES".split(),
}
"""The subcommands that are exempt."""


@contextmanager
def loaded(
    load: Callable[[str], AbstractContextManager[Module]], trial: Trial, servers: Sequence[str]
) -> Iterator[dict[str, Module]]:
    """Load a student's file once for each client, for a ``with`` block. Raises SubmissionError.

    ``load`` gets the source of the module ``lab``, in which ``servers`` are the addresses.
    """
    source = Path(__file__).with_name("library.py").read_text("utf-8")
    with ExitStack() as stack:
        yield {
            name: stack.enter_context(load(f"{source}\nname = {name!r}\nservers = {[*servers]!r}"))
            for name in (each.name for each in trial.scenario.loads)
        }


class Session:
    """The clients of one run, their history, and the verdict on it."""

    def __init__(
        self,
        trial: Trial,
        modules: Mapping[str, Module],
        world: World,
        network: SimNetwork,
        on_end: Callable[[], None],
    ) -> None:
        """Start a client for each ``load`` of the trial. ``modules`` has their code, by name.

        Raises SubmissionError if the student's file cannot be executed.
        """
        level, servers = trial.level, trial.exercise.servers
        grace_us = [round(each * US_PER_S) for each in level.grace]
        is_calm = not (level.faults or level.pauses or level.aims)
        conditions = Conditions(servers, is_calm, bool(level.pauses), grace_us)
        self.trial, self.application = trial, APPLICATIONS[trial.exercise.application](conditions)
        self.world, self.network = world, network
        self.history = History()
        self.operations: dict[Call, Operation] = {}  # the same calls, as the page draws them
        self.finding: Finding | None = None
        self.is_over = False
        self.requests = 0
        self.sent: list[tuple[int, Shape]] = []  # the time and the shape of each round trip
        self.paused_until_us = 0  # the end of the latest pause of any client
        self._on_end = on_end
        for module in modules.values():
            module.call("lab.restart", ())
        self._clients = [_Client(self, load, modules[load.name]) for load in trial.scenario.loads]
        world.at(trial.scenario.end_us, self.conclude)

    @property
    def score(self) -> Score:
        """The cost of the calls that have returned."""
        calls = [each for each in self.application.calls if each.has_returned]
        round_trips = sum(each.round_trips for each in calls) / max(1, len(calls))
        return Score(round_trips, max(map(_waited_us, calls), default=0) / US_PER_S)

    @property
    def hint(self) -> str:
        """Where to look for the cause of the finding; "" if it needs no hint."""
        return self.trial.level.hint if self.finding and self.finding.is_of_design else ""

    def details(self, calls: Iterable[Call]) -> list[str]:
        """Return calls as lines of text, each with its last requests."""
        lines = []
        for call in (each for each in calls if each.log or each.has_returned):
            lines += [f"{call}:", *(f"    {line}" for line in call.log)]
            if call.has_returned:
                lines.append(f"    {seconds(call.return_us)}  returned {call.result!r}")
        return lines

    def on_return(self, call: Call) -> None:
        """Judge a call that has returned."""
        finding, limit_s = next(self.application.judge(call), None), self.trial.level.outage
        if finding is None and _waited_us(call) > limit_s * US_PER_S:
            took = f"took {seconds(_waited_us(call))}, and this level allows {limit_s:g} s"
            finding = Finding("calls return in time", f"{call} {took}.", (call,))
        if finding is not None:
            self.end(finding)
        elif all(client.is_done for client in self._clients):
            self.conclude()

    def conclude(self) -> None:
        """End the run, and judge it as a whole."""
        end, limit = seconds(self.world.now_us), self.trial.level.round_trips
        for call in (each.call for each in self._clients if not each.is_done and each.call):
            # A client that is refused again and again may have a call under way, too.
            is_stuck = not call.has_returned and call.call_us < self.world.now_us - US_PER_S
            what = f"{call} had not returned" if is_stuck else f"{call.client} was still refused"
            # Without faults, a call is stuck because of its own commands, which the log shows.
            needs_hint = not (is_stuck and self.application.conditions.is_calm)
            self.end(Finding("clients are served", f"{what} at {end}.", (call,), needs_hint))
        if limit and (mean := self.score.round_trips) > limit:
            needs = f"The average call needed {mean:.2f} round trips; this level allows {limit:g}."
            self.end(Finding("few round trips", needs))
        self.end(next(self.application.judge_totals(), None))

    def end(self, finding: Finding | None) -> None:
        """End the run with a verdict, unless it has one."""
        if not self.is_over:
            self.is_over, self.finding = True, finding
            rule, reason, calls, _ = finding or Finding("the rules of the exercise", "")
            culprits = tuple(self.operations[each] for each in calls)
            self.history.verdict = Verdict(rule, finding is None, culprits, reason)
            self._on_end()


def _waited_us(call: Call) -> int:
    return call.return_us - call.call_us - call.paused_us


@dataclass(eq=False)
class _Connection:
    """A client's connection to one server."""

    endpoint: Endpoint
    unsent: bytes | None = b""  # None once the connection is open
    loss: str = ""  # why it was lost, until the client has been told
    reader: ReplyReader = field(default_factory=ReplyReader)
    late_until_us: int = 0  # when a request that is held back will be sent


@dataclass(eq=False)
class _Exchange:
    """Commands that wait for their replies."""

    server: str
    commands: list[list[bytes]]
    replies: list[Reply] = field(default_factory=list)
    silence_us: int | None = None  # if its reply is lost: until the connection is reset


class _Client:
    """One client. It is the ``EndpointOwner`` of its connections."""

    def __init__(self, session: Session, load: Load, module: Module) -> None:
        self.call: Call | None = None  # the latest
        self.is_done = False
        self._session, self._world = session, session.world
        self._load, self._module = load, module
        self._host = session.network.host(load.name)
        self._rng = self._world.stream(f"client {load.name}")
        self._origin_us = self._rng.randrange(1000 * US_PER_S)  # of its clock
        self._connections: dict[str, _Connection] = {}  # by address
        self._exchange: _Exchange | None = None
        self._struck: Call | None = None  # the last call that an aimed fault has met
        self._world.at(load.start_us + self._rng.randrange(load.interval_us), self._begin)

    def _after(self, delay_us: int, call: Callable[..., None], *args: Any) -> None:
        self._world.at(self._world.now_us + delay_us, call, *args)

    # Calls

    def _begin(self) -> None:
        session, name, now_us = self._session, self._load.name, self._world.now_us
        if session.is_over:
            return
        function, arguments = session.application.choose(name, self.call, self._rng)
        call = self.call = Call(name, function, arguments, now_us)
        session.application.calls.append(call)
        key, value = "", arguments[-1] if arguments else None
        if function in ("read", "write"):
            key, value, *_ = *arguments, None
        session.operations[call] = session.history.invoke(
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
            session.end(Finding("no exception", f"{error} (in {call})", (call,), False))
        except ValueError as error:
            session.end(Finding("valid requests", f"{call} asked for {error}.", (call,), False))

    def _carry_out(self, call: Call, request: object) -> None:
        """Start on a request. Raises ValueError, with a phrase, if it is not allowed."""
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

    def _resume(self, call: Call, kind: str, value: object, weight: int = 1) -> None:
        """Hand the result of a request to the student's code, perhaps after a pause."""
        if pause_us := self._pause_us(call, weight):
            call.paused_us += pause_us
            self._after(pause_us, self._run, call, "lab.resume", (kind, value))
        else:
            self._run(call, "lab.resume", (kind, value))

    def _return(self, call: Call, result: object) -> None:
        session, now_us = self._session, self._world.now_us
        # No rule needs a large result, and messages quote it.
        is_short = isinstance(result, int) and result.bit_length() < 256
        if not (result is None or is_short):
            result = result[:100] if isinstance(result, str) else f"<{type(result).__name__}>"
        call.return_us, call.result = now_us, result
        session.history.ok(session.operations[call], result, time_us=now_us)
        self.is_done = call.call_us > self._load.end_us and session.application.is_success(call)
        session.on_return(call)
        if not self.is_done:
            weight = session.application.pause_weight(call)
            wait_us = 1 + self._rng.randrange(2 * self._load.interval_us)
            self._after(wait_us + self._pause_us(call, weight), self._begin)

    def _pause_us(self, call: Call, weight: int) -> int:
        """Return for how long the process stops now, as for a garbage collection; mostly 0."""
        session, now_us = self._session, self._world.now_us
        # One client at a time, since a pause matters only if the others go on.
        if not session.paused_until_us <= now_us <= self._load.end_us:
            return 0
        if self._rng.randrange(100) >= session.trial.level.pauses * weight:
            return 0
        pause_us = self._rng.randrange(*_PAUSE_US)
        session.paused_until_us = now_us + pause_us
        self._log(call, f"the process is paused for {seconds(pause_us)}")
        return pause_us

    def _log(self, call: Call, line: str) -> None:
        call.log.append(f"{seconds(self._world.now_us)}  {line[:200]}")

    # Connections

    def _send(self, call: Call, exchange: _Exchange, timeout_us: int) -> None:
        session = self._session
        data = b"".join(map(_checked_command, exchange.commands))
        if len(data) > _REQUEST_MAX_BYTES:
            raise ValueError(f"a request of more than {_REQUEST_MAX_BYTES:,} bytes")
        shape = shape_of(call.function, exchange.commands)
        kind, length_us = self._strike(call, exchange.server, shape)
        if kind == "pause":
            self._log(call, f"the process is paused for {seconds(length_us)}")
            call.paused_us += length_us
            session.paused_until_us = self._world.now_us + length_us
            self._after(length_us, self._send, call, exchange, timeout_us)
            return
        session.sent.append((self._world.now_us, shape))
        server = exchange.server
        if server not in self._connections:
            host, _, port = server.rpartition(":")
            endpoint = session.network.connect(self, self._host, host, int(port) & 0xFFFF)
            self._connections[server] = _Connection(endpoint)
        connection, self._exchange = self._connections[server], exchange
        call.round_trips += 1
        if kind == "lost":
            exchange.silence_us = length_us
        if connection.loss:
            self._after(0, self._fail, exchange, "lost", connection.loss)
        elif kind == "late":
            self._log(call, f"the network holds the next request back for {seconds(length_us)}")
            connection.late_until_us = self._world.now_us + length_us
            self._after(length_us, connection.endpoint.send, data)
        elif connection.unsent is None:
            connection.endpoint.send(data)
        else:
            connection.unsent = data
        self._after(timeout_us, self._fail, exchange, "timeout", "no reply in time")

    def _strike(self, call: Call, server: str, shape: Shape) -> tuple[str, int]:
        """Return the kind and the length of the aimed fault that meets a request, or ("", 0)."""
        session, now_us = self._session, self._world.now_us
        aim, connection = session.trial.aim, self._connections.get(server)
        if aim is None or shape not in aim.shapes or call is self._struck:
            return "", 0
        is_open = connection is not None and connection.unsent is None
        is_due = session.paused_until_us <= now_us <= self._load.end_us
        # A mistake shows only if other calls succeed while a fault lasts, so half are spared.
        if not (is_open and is_due) or self._rng.randrange(2):
            return "", 0
        self._struck = call
        return aim.kind, self._rng.randint(aim.length_us * 3 // 4, aim.length_us * 5 // 4)

    def _fail(self, exchange: _Exchange, kind: str, reason: str) -> None:
        """End an exchange with an exception, and close its connection, unless it has ended."""
        if exchange is self._exchange:
            connection = self._connections.pop(exchange.server)
            if connection.late_until_us >= self._world.now_us:  # the end travels behind the request
                self._world.at(connection.late_until_us, connection.endpoint.close)
            else:
                connection.endpoint.close()
            self._finish(exchange, kind, f"{exchange.server}: {reason}", f"({reason})")

    def _finish(self, exchange: _Exchange, kind: str, value: object, shown: str) -> None:
        assert self.call is not None
        self._exchange = None
        commands = "; ".join(
            " ".join(" ".join(show(word, 24).split()) for word in each)
            for each in exchange.commands
        )
        self._log(self.call, f"{exchange.server}: {commands[:110]} -> {shown}")
        self._resume(self.call, kind, value)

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
            connection.unsent = None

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
        if len(replies := exchange.replies) >= len(exchange.commands):
            assert self.call is not None
            self.call.servers.append(endpoint.peer.host.name)
            pairs = zip(exchange.commands, replies, strict=False)
            self.call.accepted += (each for each in pairs if not isinstance(each[1], Failure))
            self._finish(
                exchange, "ok", plain_reply(replies), "; ".join(show(e, 40) for e in replies)
            )

    def lost(self, endpoint: Endpoint, reason: str) -> None:
        """Report a lost connection: now, or when it is used next, as a socket does."""
        connection, exchange = self._find(endpoint)
        if exchange is not None:
            self._fail(exchange, "lost", reason)
        elif connection is not None:
            connection.loss = reason

    def drained(self, endpoint: Endpoint) -> None:
        """Do nothing: the client does not track its send queue."""


def duration_us(duration_s: float) -> int:
    """Convert a wait that a student's code asks for. Raises ValueError, with a phrase."""
    if not math.isfinite(duration_s):
        raise ValueError(f"a time of {duration_s} seconds")
    return round(min(max(duration_s, 0.001), 3600) * US_PER_S)


def _checked_command(words: object) -> bytes:
    """Return a command in RESP. Raises ValueError, with a phrase, if a client may not send it."""
    if not (isinstance(words, list) and words and all(type(each) is bytes for each in words)):
        raise ValueError("a command that is not a list of words")
    name, subcommand, *_ = (text(each).upper() for each in (*words[:2], b""))
    if name in _FORBIDDEN and subcommand not in _ALLOWED.get(name, ()):
        shown = f"{name} {subcommand[:40]}" if name in _ALLOWED else name
        raise ValueError(f"{shown}, which the clients of these exercises may not send")
    if name.startswith(_LUA_COMMANDS) and not _HAS_LUA:
        raise ValueError(f"{name[:40]}, but Lua cannot run in the browser; use MULTI and WATCH")
    return encode_command(words)


def plain_reply(reply: Reply) -> object:
    """Return a reply in built-in types. An error is a tuple with its text."""
    if isinstance(reply, list):
        return [*map(plain_reply, reply)]
    if isinstance(reply, str):
        return (str(reply),) if isinstance(reply, Failure) else str(reply)
    return reply
