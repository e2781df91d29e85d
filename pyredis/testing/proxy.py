"""The proxy between a client and the engine: it records commands, and applies faults to them.

While no fault is armed, input goes to the engine as it arrives. Otherwise the proxy passes on one
command at a time, so that it can act before and after each, and see what each has done.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from pyredis.node.node import DataNode
from pyredis.protocol.pipelines import parse
from pyredis.protocol.requests import ProtocolError, RequestReader
from pyredis.protocol.resp import Error
from pyredis.protocol.specs.registry import NOT_QUEUED
from pyredis.protocol.specs.secrets import redacted
from pyredis.testing import current
from pyredis.testing.channel import Channel, LateReply
from pyredis.testing.errors import UsageError
from pyredis.testing.faults import Kind, NodeFault
from pyredis.testing.originals import Thread
from pyredis.testing.recorder import Call, CommandRecorder

if TYPE_CHECKING:
    from pyredis.engine.sessions.session import Session

_SETUP: Final = frozenset(
    "HELLO,AUTH,SELECT,READONLY,READWRITE,ASKING,QUIT,CLIENT,COMMAND,CLUSTER,PING,ECHO,INFO,ROLE,"
    "CONFIG GET,SCRIPT LOAD,SCRIPT EXISTS".split(",")
)
"""What client libraries send on their own: handshakes, health checks, discovery and scripts."""

_TICK_S: Final = 0.1
_STUCK_TICKS: Final = 150
_ABANDONED_TICKS: Final = 30  # less than redis-py's default timeout, with a margin for slow ticks
_STUCK: Final = (
    "The action of {} has kept its command waiting for {:.0f} seconds; it must not need that "
    "client's connection, or a lock that the command's caller holds."
)


class Proxy:
    """The proxy of one client connection. Its methods run inside a batch."""

    def __init__(self, channel: Channel, session: Session) -> None:
        self._channel = channel
        self._node = channel.node
        self._session = session
        self._reader: RequestReader | None = None
        self._backlog: deque[tuple[bytes, list[bytes] | None]] = deque()  # None: not a request
        self._transaction: list[Call] = []
        self._steps: Iterator[None] | None = None  # ``_serve``, while it waits
        self.is_held = False  # an action is running
        self.closes = False  # the client has disconnected meanwhile

    def receive(self, data: bytes) -> None:
        """Pass input on to the engine."""
        node = self._node
        if node.armed or self._steps is not None:
            self._backlog.extend(self._split(data))
            if self._steps is None:
                self._steps = self._serve()
                self.proceed()
            return
        if node.recorder is None:
            self._reader = None
        else:
            self._record(node.recorder, data)
        node.execute(self._session, data)

    def proceed(self) -> None:
        """Continue after an action, or after a blocking command has its reply."""
        if self._steps is None or self._channel.session is None:
            return
        has_ended = True  # also if it raises an exception
        try:
            next(self._steps)
            has_ended = False
        except StopIteration:
            pass
        finally:
            if has_ended:
                self._steps = None
        if self.closes and not self.is_held:
            self._node.disconnect(self._channel)

    def adopt_blocked(self) -> None:
        """Let faults hit the reply of a command that was blocked before they were armed."""
        if self._steps is None and (blocked := self._session.blocked) is not None:
            self._steps = self._serve(self._describe(blocked.argv))
            self.proceed()

    def _record(self, recorder: CommandRecorder, data: bytes) -> None:
        if self._reader is None or not self._reader.unfinished_bytes:
            requests, rest = parse(data)  # several times faster than the reader
            for argv in requests:
                recorder.record(self._session.id, argv)
            data = rest
        if data:
            self._split(data)

    def _split(self, data: bytes) -> list[tuple[bytes, list[bytes] | None]]:
        """Cut input at the ends of requests, and record the requests."""
        reader = self._reader = self._reader or RequestReader()
        recorder = self._node.recorder
        start = 0
        pieces: list[tuple[bytes, list[bytes] | None]] = []
        reader.receive(data)
        try:
            while (argv := reader.next()) is not None:
                end = len(data) - reader.unfinished_bytes
                pieces.append((data[start:end], argv))
                start = end
                if recorder is not None:
                    recorder.record(self._session.id, argv)
        except ProtocolError:
            self._reader = None  # the engine finds the same error and closes the connection
        if start < len(data):
            pieces.append((data[start:], None))
        return pieces

    def _serve(self, blocked: Call | None = None) -> Iterator[None]:
        """Execute the backlog. Yields whenever it has to wait for ``proceed``."""
        if blocked is not None:
            yield from self._await_reply(blocked)
        while self._backlog and not self._session.closing:
            data, argv = self._backlog.popleft()
            if argv is not None and (call := self._describe(argv)) is not None:
                yield from self._serve_call(call, data)
            else:
                self._node.execute(self._session, data)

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

    def _serve_call(self, call: Call, data: bytes) -> Iterator[None]:
        """Execute one command, with the faults that come before and after it."""
        node, session = self._node, self._session
        for fault in node.armed:
            if call.is_setup:
                fault.last_setup = call
            else:
                fault.seen.append(call)
        is_queued = call.full_name == "MULTI" or (
            session.multi is not None and call.full_name not in NOT_QUEUED
        )
        if not is_queued:
            if self._start_actions(Kind.BEFORE, call):
                yield
            if drop := self._first_to_take(call, Kind.DROP):
                self._channel.resets = drop.effect.resets
                node.engine.close(session)
                return
        rejection = self._first_to_take(call, Kind.ERROR)
        start = len(session.out)
        changes = self._changes()
        self._execute(call, data, rejection)
        if session.blocked is not None and not is_queued:
            yield from self._await_reply(call)
            return
        self._read_reply(call, start)
        self._transaction = [*self._transaction, call] if is_queued else []
        if not is_queued:
            call.changed_data = self._changes() > changes
            if self._conclude(call, start):
                yield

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

    def _await_reply(self, call: Call) -> Iterator[None]:
        node, session = self._node, self._session
        assert session.blocked is not None
        may_write = "write" in session.blocked.entry.spec.flags
        node.blocked.append(self)
        yield
        while session.blocked is not None:
            node.blocked.append(self)
            yield
        # Other commands have run meanwhile, so only the reply tells what this one has done.
        reply = self._read_reply(call, 0)
        call.changed_data = may_write and not reply.startswith((b"-", b"_", b"*-1", b"$-1"))
        if not self._conclude(call, 0):
            node.later(self.proceed)  # this batch has ended
        yield

    def _read_reply(self, call: Call, start: int) -> bytes:
        reply = b"".join(self._session.out[start:])
        if reply.startswith(b"-"):
            call.error = reply[1:].partition(b"\r\n")[0].decode(errors="replace")
        return reply

    def _conclude(self, call: Call, start: int) -> bool:
        """Apply the faults that follow a command. Return whether actions have been started."""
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
        # Faults that wait for their nth command count this one, even if another fault hits it.
        faults = sorted(self._node.armed_of(*kinds), key=lambda each: not each.to_skip)
        return next((each for each in faults if each.takes(call)), None)

    def _start_actions(self, kind: Kind, call: Call) -> bool:
        """Hold the connection, and run the actions that hit a command. Return if there are any."""
        faults = [each for each in self._node.armed_of(kind) if each.takes(call)]
        if faults:
            _Actions(self, faults).start()
        return bool(faults)


class _Actions:
    """The actions that one command has started. Its connection is held until they end."""

    def __init__(self, proxy: Proxy, faults: list[NodeFault]) -> None:
        self._proxy = proxy
        self._faults = faults
        self._runtime = proxy._node.runtime
        self._ticks = 0  # how long the actions have run
        self._is_released = False

    def start(self) -> None:
        self._proxy.is_held = True
        self._proxy._channel.in_flight = []
        for fault in self._faults:
            fault.is_acting = True
        # In a thread of its own and without the lock, an action can do all that a test can.
        self._actor = Thread(self._act)
        self._watcher = Thread(self._watch)
        current.actions[self._watcher] = self._runtime

    def _act(self) -> None:
        with self._runtime.lock:
            pass  # the batch of the command has ended
        for fault in self._faults:
            assert fault.effect.action is not None
            try:
                fault.effect.action()
            except BaseException as error:  # pytest.fail raises no Exception
                fault.fail(error)
        self._release()

    def _watch(self) -> None:
        while self._ticks < _STUCK_TICKS and not self._actor.join(_TICK_S):
            with self._runtime.lock:  # so work in the server, such as a failover, is not counted
                self._ticks += 1
        self._release()
        del current.actions[self._watcher]

    def _release(self) -> None:
        proxy, node = self._proxy, self._proxy._node
        with self._runtime.lock:
            if self._is_released:
                return
            self._is_released = True
            # An action that waits for its own client is freed when that client's timeout ends.
            is_stuck = self._ticks >= (_ABANDONED_TICKS if proxy.closes else _STUCK_TICKS)
            for fault in self._faults:
                fault.is_acting = False
                if is_stuck:
                    fault.fail(UsageError(_STUCK.format(fault.kind.value, self._ticks * _TICK_S)))
            if self._faults[0].kind is Kind.BEFORE:  # the command may now meet a server that hangs
                node.notice_waiting_client()
            proxy.is_held = False
            proxy._channel.release()
            node.later(proxy.proceed)
            self._runtime.run()
