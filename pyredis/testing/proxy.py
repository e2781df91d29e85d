"""The proxy between a client and the engine: it records commands, and applies faults to them.

While no fault is armed, input goes to the engine as it arrives. Otherwise the proxy passes on one
command at a time, so that it can act before and after each, and see what each has done.

A proxy must not wait inside a batch. It notes in its state where it has stopped, and ``proceed``
continues from there. A command skips the states in parentheses if it has nothing to wait for:

    Idle <-> Ready -> (BeforeCommand) -> (Blocked) -> (AfterCommand) -> Ready

Only ``Proxy._run_from`` changes that state. While the actions of faults run, the ``Channel`` holds
the output back, and ``ActionRun`` owns the threads.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.node.node import DataNode
from pyredis.protocol.pipelines import parse
from pyredis.protocol.requests import ProtocolError, RequestReader
from pyredis.protocol.resp import Error
from pyredis.protocol.specs.registry import NOT_QUEUED
from pyredis.protocol.specs.secrets import redacted
from pyredis.testing.actions import ActionRun
from pyredis.testing.channel import Channel, LateReply
from pyredis.testing.faults import Kind, NodeFault
from pyredis.testing.recorder import Call, CommandRecorder

if TYPE_CHECKING:
    from pyredis.engine.sessions.session import Session

_SETUP: Final = frozenset(
    "HELLO,AUTH,SELECT,READONLY,READWRITE,ASKING,QUIT,CLIENT,COMMAND,CLUSTER,PING,ECHO,INFO,ROLE,"
    "CONFIG GET,SCRIPT LOAD,SCRIPT EXISTS".split(",")
)
"""What client libraries send on their own: handshakes, health checks, discovery and scripts."""

_ERROR_OR_NULL: Final = (b"-", b"_", b"*-1", b"$-1")  # how such replies begin


class _Idle:
    """All input has been passed on to the engine."""


class _Ready:
    """The next piece of the backlog can be served at once."""


class _BeforeCommand(NamedTuple):
    """A command waits for the actions that come before it."""

    call: Call
    data: bytes


class _Blocked(NamedTuple):
    """The engine has a blocking command, such as BLPOP, and has not replied yet."""

    call: Call
    may_write: bool


class _AfterCommand:
    """A command has its reply. The backlog waits for the actions after it, or for a new batch."""


_State = _Idle | _Ready | _BeforeCommand | _Blocked | _AfterCommand


class _Piece(NamedTuple):
    """A part of the input, and the request that it completes, if any."""

    data: bytes
    argv: list[bytes] | None


class Proxy:
    """The proxy of one client connection. Its methods need the runtime's lock."""

    def __init__(self, channel: Channel, session: Session) -> None:
        self._channel = channel
        self._node = channel.node
        self._session = session
        self._splitter = _Splitter(session.id)
        self._state: _State = _Idle()
        self._backlog: deque[_Piece] = deque()  # the input that the engine has not got yet
        self._transaction: list[Call] = []  # MULTI and the commands that are queued after it
        self._is_abandoned = False

    def receive(self, data: bytes) -> None:
        """Pass input on to the engine, or queue it behind a command that waits."""
        node = self._node
        is_idle = isinstance(self._state, _Idle)
        if is_idle and not node.armed:
            self._splitter.skip(data, node.recorder)
            node.execute(self._session, data)
            return
        self._backlog.extend(self._splitter.split(data, node.recorder))
        if is_idle:
            self._run_from(_Ready())

    def proceed(self) -> None:
        """Continue after actions, or check whether a blocking command has its reply.

        An action may queue this call itself. The backlog is then served, but its output stays held.
        """
        if not isinstance(self._state, _Idle) and self._channel.session is not None:
            self._run_from(self._state)

    def adopt_blocked(self) -> None:
        """Let faults hit the reply of a command that was blocked before they were armed."""
        if isinstance(self._state, _Idle) and (blocked := self._session.blocked) is not None:
            call = self._describe(blocked.argv)
            self._run_from(_Ready() if call is None else self._blocked_state(call))

    def abandon(self) -> None:
        """Note that the client of a held channel has left. What it has sent is still executed."""
        self._is_abandoned = True

    def is_abandoned(self) -> bool:
        """Return whether the client has left while its channel was held."""
        return self._is_abandoned

    # The transitions. Each step returns the next state.

    def _run_from(self, state: _State) -> None:
        """Take steps until the backlog is empty or a command has to wait."""
        try:
            self._state = self._step(state)
            while isinstance(self._state, _Ready):
                self._state = self._step(self._state)
        except BaseException:
            self._state = _Idle()  # An interrupted command must not be executed again.
            raise
        if self._is_abandoned and not self._channel.is_held:
            self._node.disconnect(self._channel)

    def _step(self, state: _State) -> _State:
        match state:
            case _BeforeCommand(call, data):
                return self._serve_command(call, data)
            case _Blocked():
                return self._check_blocked(state)
            case _:  # No command is in progress.
                return self._serve_next()

    def _serve_next(self) -> _State:
        """Begin with the next piece of the backlog."""
        node, session = self._node, self._session
        if not self._backlog or session.closing:
            return _Idle()
        data, argv = self._backlog.popleft()
        call = None if argv is None else self._describe(argv)
        if call is None:
            node.execute(session, data)
            return _Ready()
        for fault in node.armed:
            if call.is_setup:
                fault.last_setup = call
            else:
                fault.seen.append(call)
        is_in_transaction = session.multi is not None and call.full_name not in NOT_QUEUED
        if call.full_name == "MULTI" or is_in_transaction:
            return self._serve_queued(call, data)
        if self._start_actions(Kind.BEFORE, call):
            return _BeforeCommand(call, data)
        return self._serve_command(call, data)

    def _serve_queued(self, call: Call, data: bytes) -> _State:
        """Add a command to a transaction. It may be rejected; the other faults wait for EXEC."""
        rejection = self._first_to_take(call, Kind.ERROR)
        start = len(self._session.out)
        self._execute(call, data, rejection)
        self._read_reply(call, start)
        self._transaction.append(call)
        return _Ready()

    def _serve_command(self, call: Call, data: bytes) -> _State:
        """Execute a command, unless a fault drops the connection first."""
        session = self._session
        if drop := self._first_to_take(call, Kind.DROP):
            self._channel.resets = drop.effect.resets
            self._node.engine.close(session)
            return _Ready()
        rejection = self._first_to_take(call, Kind.ERROR)
        start = len(session.out)
        changes = self._changes()
        self._execute(call, data, rejection)
        if session.blocked is not None:
            return self._check_blocked(self._blocked_state(call))
        self._read_reply(call, start)
        self._transaction.clear()
        call.changed_data = self._changes() > changes
        has_actions = self._conclude(call, start)
        return _AfterCommand() if has_actions else _Ready()

    def _blocked_state(self, call: Call) -> _Blocked:
        blocked = self._session.blocked
        assert blocked is not None
        return _Blocked(call, may_write="write" in blocked.entry.spec.flags)

    def _check_blocked(self, state: _Blocked) -> _State:
        """Conclude a blocking command if it has its reply."""
        if self._session.blocked is not None:
            self._node.blocked.append(self)  # The node calls ``proceed`` when a batch ends.
            return state
        # Other commands have run meanwhile, so only the reply tells what this one has done.
        reply = self._read_reply(state.call, 0)
        state.call.changed_data = state.may_write and not reply.startswith(_ERROR_OR_NULL)
        has_actions = self._conclude(state.call, 0)
        if not has_actions:
            self._node.later(self.proceed)  # This batch has ended, so the backlog needs a new one.
        return _AfterCommand()

    # Commands

    def _describe(self, argv: list[bytes]) -> Call | None:
        """Return a request as a ``Call``, or None if no fault may hit it."""
        node = self._node
        table = node.engine.table
        entry = table.find_shown(argv)
        if entry is None or not entry.arity_min <= len(argv) <= entry.arity_max:
            return None
        name = entry.spec.name
        is_lookup = name.startswith("SENTINEL") and node.engine.mode != "sentinel"  # with Raft
        if name == "SCRIPT EXISTS":
            node.probed_scripts.update(map(bytes.lower, argv[2:]))
        digest = argv[1].lower() if name in ("EVALSHA", "EVALSHA_RO") else None
        if digest is not None and self._session.multi is None:
            assert isinstance(node.parts, DataNode)
            if digest not in node.parts.scripting.scripts:
                node.probed_scripts.add(digest)
                return None  # the client will load the script and try again
        return Call(
            self._session.id,
            tuple(redacted(table, argv)),
            full_name=name,
            keys=tuple(entry.keys(argv)),
            port=node.engine.config.port or node.engine.config.tls_port,
            queued=tuple(self._transaction) if name == "EXEC" else (),
            is_setup=is_lookup or name in _SETUP or name.partition(" ")[0] in _SETUP,
            assumes_script=digest is not None and digest not in node.probed_scripts,
        )

    def _execute(self, call: Call, data: bytes, rejection: NodeFault | None) -> None:
        """Give a command to the engine, which answers with the error of ``rejection``, if any."""
        node, session = self._node, self._session
        engine = node.engine
        if rejection:
            # As an admission check, the error has the usual effects on a transaction.
            session.gates = (lambda *request: Error(rejection.effect.error),)
        # The counter, unlike the reply, also shows what has happened inside a script.
        refusals = engine.stats.errors["OOM"]
        node.execute(session, data)
        if engine.stats.errors["OOM"] > refusals:
            for fault in node.armed_of(Kind.NO_MEMORY):
                fault.hit(call)
        if rejection:
            engine.refresh(session)

    def _changes(self) -> int:
        """Return a number that grows with each change of data and each published message."""
        engine = self._node.engine
        publishers = (
            each for each in engine.table.in_use if each.spec.name in ("PUBLISH", "SPUBLISH")
        )
        return engine.ks.dirty + sum(each.calls for each in publishers)

    def _read_reply(self, call: Call, start: int) -> bytes:
        """Return the output from chunk ``start`` on. If it is an error, note that in the call."""
        reply = b"".join(self._session.out[start:])
        if reply.startswith(b"-"):
            call.error = reply[1:].partition(b"\r\n")[0].decode(errors="replace")
        return reply

    # Faults

    def _conclude(self, call: Call, start: int) -> bool:
        """Apply the faults that follow a command, whose reply begins at chunk ``start``.

        Return whether actions have been started.
        """
        node, channel = self._node, self._channel
        for fault in node.armed_of(Kind.RECORD):
            fault.takes(call)
        # A reply that is lost already must not use up another fault.
        if channel.sendable_chunks is None and (
            hit := self._first_to_take(call, Kind.LOST_REPLY, Kind.LATE_REPLY)
        ):
            if hit.kind is Kind.LOST_REPLY:
                channel.sendable_chunks = start
            else:
                # Replies keep their order, so the longest delay in a pipeline decides.
                due_ms = node.engine.monotonic_ms + hit.effect.delay_ms
                if channel.late is None or due_ms >= channel.late.due_ms:
                    channel.late = LateReply(hit, due_ms)
        return self._start_actions(Kind.AFTER, call)

    def _first_to_take(self, call: Call, *kinds: Kind) -> NodeFault | None:
        """Return the one fault of these kinds that hits a command, or None."""
        # Faults that wait for their nth command count this one, even if another fault hits it.
        faults = sorted(self._node.armed_of(*kinds), key=lambda each: not each.to_skip)
        return next((each for each in faults if each.takes(call)), None)

    def _start_actions(self, kind: Kind, call: Call) -> bool:
        """Start the actions that hit a command, and return whether there are any."""
        faults = [each for each in self._node.armed_of(kind) if each.takes(call)]
        if faults:
            self._channel.hold()
            ActionRun(
                self._node.runtime,
                faults,
                is_abandoned=self.is_abandoned,
                on_end=lambda: self._end_actions(kind),
            ).start()
        return bool(faults)

    def _end_actions(self, kind: Kind) -> None:
        """Release the output, and continue in the next batch. Runs in a thread of the actions."""
        if kind is Kind.BEFORE:  # The command may now meet a server that hangs.
            self._node.notice_waiting_client()
        self._channel.release()
        self._node.later(self.proceed)


class _Splitter:
    """Finds the requests in the input of one client, and gives them to a recorder, if any."""

    def __init__(self, client_id: int) -> None:
        self._client_id = client_id
        self._reader: RequestReader | None = None  # keeps an unfinished request

    def split(self, data: bytes, recorder: CommandRecorder | None) -> list[_Piece]:
        """Return the input, cut at the ends of requests."""
        reader = self._reader = self._reader or RequestReader()
        start = 0
        pieces = []
        reader.receive(data)
        try:
            while (argv := reader.next()) is not None:
                end = len(data) - reader.unfinished_bytes
                pieces.append(_Piece(data[start:end], argv))
                start = end
                if recorder is not None:
                    recorder.record(self._client_id, argv)
        except ProtocolError:
            self._reader = None  # The engine finds the same error and closes the connection.
        if start < len(data):
            pieces.append(_Piece(data[start:], None))
        return pieces

    def skip(self, data: bytes, recorder: CommandRecorder | None) -> None:
        """Only record the requests, which is several times faster than ``split``."""
        if recorder is None:
            self._reader = None
            return
        if self._reader is None or not self._reader.unfinished_bytes:
            requests, rest = parse(data)
            for argv in requests:
                recorder.record(self._client_id, argv)
            data = rest
        if data:
            self.split(data, recorder)
