"""The servers of a differential test: an in-process engine, and processes compared with it.

The *leader* is an engine in this process; the harness sets its clock. It runs every command first,
so the harness knows how many replies to expect and which clients block. The *followers* are
processes behind real connections: the reference, and in wire mode pyredis, too. Both must reply as
the leader does.

Each client has one connection to each follower. Three more belong to the harness: one reads the
data, one the keyspace events, and one prepares and observes the server.
"""

import random
import re
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from compat.differential.differences import sent, serves
from compat.differential.evidence import claim
from compat.differential.propagation import FeedTap, Propagated, ReplicaTap
from compat.differential.recipes import CLEANUP, DEFAULTS, inside
from compat.differential.sequences import CLIENTS_MAX, Argv
from compat.differential.undefined import is_defined
from compat.environments import new_server, redis_server, reference_release
from compat.replies import Incomplete, parse
from pyredis import local
from pyredis.base.interfaces.machine import Address
from pyredis.base.interfaces.system import ManualClock
from pyredis.commands.table import command_table
from pyredis.config.config import Config
from pyredis.engine.engine import Engine
from pyredis.engine.host import Host
from pyredis.engine.sessions.session import Session
from pyredis.node.node import DataNode
from pyredis.protocol.client.blocking import Connection, Target
from pyredis.protocol.client.info import parse_info
from pyredis.protocol.resp import encode_command

REPLY_TIMEOUT_S = 1.0
"""How long to wait for a reply of a follower."""

SUBSCRIBE_EVENTS = [b"PSUBSCRIBE", b"__*key*__:*", b"__end"]
END_CHANNEL = b"__end"
STAND_IN = [b"PING"]
"""Is sent in place of a request that cannot be compared."""
STATISTICS = ("rdb_changes_since_last_save", "keyspace_hits", "keyspace_misses", "expired_keys")
OPTIONS = {
    "enable-debug-command": "yes",
    "repl-diskless-sync-delay": "0",
    "repl-timeout": "1000000",
}
CLOSED = b"(closed)"
"""The end of ``Wire.received`` if the server has closed the connection."""
_START_MARK = [b"PUBLISH", b"__afresh", b""]  # a channel without subscribers
_IS_BLOCKED = re.compile(rb" flags=\w*b")
_WAITS_FOR_THREAD = re.compile(rb" flags=\w*[bu].* cmd=(?i:vsim|vadd) ")


def real_time_ms() -> int:
    """Return the Unix time."""
    return time.time_ns() // 1_000_000


class NoReplyError(Exception):
    """Raised when a server does not reply or disconnects. ``args[0]`` is what was expected."""


class _VirtualSleepHost(Host):
    """A host whose ``sleep`` advances the manual clock instead of waiting."""

    def __init__(self, clock: ManualClock) -> None:
        self.clock = clock

    def sleep(self, duration_s: float) -> None:
        self.clock.advance(int(duration_s * 1000) + 1)


class Leader:
    """The in-process pyredis engine, without sockets, that runs every command first."""

    def __init__(self, seed: int, time_ms: Callable[[], int] = real_time_ms) -> None:
        self.time_ms = time_ms
        self.request: Argv = [b""]  # the latest one
        self.clock = ManualClock()
        self.follow_time()
        config = Config(stands_in=True)
        config.enable_debug_command = "yes"
        config.announced_version = reference_release().name
        self.engine = Engine(config, self.clock, random.Random(seed), command_table())
        self.node = DataNode(self.engine)
        self.engine.host = _VirtualSleepHost(self.clock)
        self.tap = FeedTap()
        self.is_dirty = False  # the last sequence may have left scripts, users or settings
        self.contradictions: list[tuple[list[bytes], Any]] = []  # replies that contradict the data
        self.connect()

    def connect(self) -> None:
        """Disconnect all sessions and create new ones."""
        engine = self.engine
        for session in list(engine.sessions.values()):
            engine.disconnect(session)
        engine.begin_batch()
        names = ["control", "listener", *(f"client {n}" for n in range(CLIENTS_MAX))]
        self.control, self.listener, *self.clients = (
            engine.connect(Address(f"127.0.0.1:{50000 + n}", "127.0.0.1:6379"))
            for n, _ in enumerate(names)
        )
        engine.end_batch()
        self.ask(SUBSCRIBE_EVENTS, self.listener)

    def feed(self, wanted: bool) -> None:
        """Start or stop recording the commands that would be propagated to replicas."""
        self.tap.commands()
        self.engine.feeds[:] = [self.tap] if wanted else []
        self.engine.update_observers()

    def follow_time(self) -> None:
        """Set the engine's wall clock to ``time_ms``, and advance its monotonic clock to match."""
        clock, now_ms = self.clock, self.time_ms()
        clock.monotonic_ms += max(0, now_ms - clock.time_ms)
        clock.time_ms = now_ms

    def run(self, session: Session, commands: list[list[bytes]]) -> list[bytes]:
        """Run commands as one batch and return the encoded reply of each.

        If the client blocks, the remaining commands are not run. Commands whose effect is undefined
        or known to differ are replaced by ``STAND_IN`` in ``commands``.
        """
        engine = self.engine
        engine.begin_batch()
        out = session.out
        chunks = []
        for at, argv in enumerate(commands):
            db, queued = session.db, session.multi is not None
            gone = bool(db.expires) and min(db.expires.values()) <= self.clock.time_ms
            fit = _is_comparable(argv, db.data, engine.config, gone, queued)
            if not fit or (db.waiting and serves(argv, db.waiting)):
                commands[at] = argv = STAND_IN
            check = None if queued else claim(argv, db, engine.config, not self.is_dirty)
            self.request = argv
            engine.feed(session, encode_command(argv))
            chunks.append(b"".join(out))
            if check is not None and chunks[-1] and not check(parse(chunks[-1])[0]):
                self.contradictions.append((argv, parse(chunks[-1])[0]))
            out.clear()
            if session.blocked is not None:
                break
        engine.end_batch()
        if session.blocked is not None and self._ends_soon(session):
            self.clock.advance(session.blocked.block.deadline_ms - self.clock.monotonic_ms)
            engine.begin_batch()
            engine.end_batch()
        if out:  # a blocked command that completed within the batch
            chunks[-1] += b"".join(out)
            out.clear()
        engine.take_output()
        return chunks

    def _ends_soon(self, session: Session) -> bool:
        """Return whether a blocked client will time out well within ``REPLY_TIMEOUT_S``."""
        assert session.blocked is not None
        left_ms = session.blocked.block.deadline_ms - self.clock.monotonic_ms
        return 0 < left_ms < REPLY_TIMEOUT_S * 800

    def ask(self, argv: list[bytes], session: Session | None = None) -> bytes:
        """Run one command and return its encoded reply."""
        return self.run(session or self.control, [argv])[0]

    @staticmethod
    def take(session: Session) -> bytes:
        """Return and clear a session's pending output, such as Pub/Sub messages."""
        wire = b"".join(session.out)
        session.out.clear()
        return wire

    def statistics(self) -> list[int]:
        """Return the current values of the counters named in ``STATISTICS``."""
        ks = self.engine.ks
        return [ks.dirty, ks.hits, ks.misses, ks.expired]


def _is_comparable(
    argv: list[bytes], data: dict[bytes, Any], config: Config, gone: bool, queued: bool
) -> bool:
    """Return whether a request, with any commands its script calls, is defined on both servers."""
    called, _several = inside(argv)
    return (
        is_defined(argv, data, config, gone, queued)
        and sent(argv, data, queued or gone)  # in both cases the data may still change
        and all(
            is_defined(each, data, config, gone, True) and sent(each, data, True) for each in called
        )
    )


class Wire(Connection):
    """One connection to a server process. Its methods raise NoReplyError instead of OSError."""

    def __init__(self, port: int) -> None:
        super().__init__(Target(port=port), REPLY_TIMEOUT_S)
        self.received = bytearray()  # since the connection was set up
        self.id = self.ask(b"CLIENT", b"ID")

    def send_argv(self, argv: list[bytes]) -> None:
        """Send one command."""
        self.send_bytes(encode_command(argv))

    def send_bytes(self, data: bytes) -> None:
        """Send encoded commands."""
        try:
            self.socket.sendall(data)
        except OSError:
            raise NoReplyError("an open connection") from None

    def fill(self) -> None:
        """Wait for more bytes."""
        known = len(self.buffer)
        try:
            super().fill()
            self.received += self.buffer[known:]
        except TimeoutError:
            raise NoReplyError("a reply") from None
        except OSError:
            raise NoReplyError("an open connection") from None

    def match(self, expected: bytes) -> bool:
        """Return whether exactly these bytes arrive next, and consume them only if so.

        Raises NoReplyError if only a prefix of them arrives.
        """
        size = len(expected)
        while len(self.buffer) < size:
            if not expected.startswith(self.buffer):
                return False
            self.fill()
        if self.buffer.startswith(expected):
            self.buffer = self.buffer[size:]
            return True
        return False

    def value(self) -> Any:
        """Read the next reply."""
        while True:
            try:
                reply, at = parse(self.buffer)
            except Incomplete:
                self.fill()
            else:
                self.buffer = self.buffer[at:]
                return reply

    def ask(self, *argv: bytes) -> Any:
        """Send a command and read its reply."""
        self.send_argv(list(argv))
        return self.value()

    def is_closed(self) -> bool:
        """Return whether the server has closed the connection, discarding any earlier output."""
        try:
            while self.socket.recv(1 << 16):
                pass
        except TimeoutError:
            return False
        except OSError:
            pass
        self.received += CLOSED
        return True


class Follower:
    """A server process that is compared with the in-process engine, and its connections."""

    has_stream = True
    """Whether the commands that the server propagates can be read."""

    def __init__(self, name: str, program: local.Program, ours: bool) -> None:
        self.name = name
        self.ours = ours
        self.wires: list[Wire] = []
        self.counts: list[int] = []  # see read_counts
        self.propagated: list[Propagated] = []  # see read_propagated
        self._counts_before: list[int] = []
        self._is_dirty = False  # see Leader.is_dirty
        self._resources = ExitStack()
        try:
            self._start(program)
        except BaseException:  # a signal, too
            self.close()
            raise

    def _start(self, program: local.Program) -> None:
        options = [word for name, value in self._options() for word in (f"--{name}", value)]
        self._use(self._resources.enter_context(new_server(program, *options)))
        self._stream = self._resources.enter_context(ReplicaTap(self.port))

    def _options(self) -> list[tuple[str, str]]:
        own = [("announced-version", reference_release().name)] if self.ours else []
        return [*OPTIONS.items(), *own]

    def _use(self, server: local.Process) -> None:
        """Open all connections to a server."""
        self.server, self.port = server, server.port
        self._admin = self._resources.enter_context(Wire(self.port))
        self._admin.ask(b"DEBUG", b"SET-ACTIVE-EXPIRE", b"0")
        self.connect()

    @classmethod
    def reference(cls, program: str = "") -> Follower:
        """Start a real server: by default the reference, which is installed if necessary."""
        path = program or redis_server()
        return cls(Path(path).name, (path,), ours=False)

    @classmethod
    def node(cls) -> Follower:
        """Start a pyredis server process."""
        return cls("pyredis", local.STAND_IN, ours=True)

    def connect(self) -> None:
        """Close all connections and open new ones."""
        for wire in self.wires:
            wire.close()
        self.wires = [Wire(self.port) for _ in range(CLIENTS_MAX + 2)]
        self.control, self.listener, *self.clients = self.wires
        self.listener.send_argv(SUBSCRIBE_EVENTS)
        for _ in SUBSCRIBE_EVENTS[1:]:
            self.listener.value()
        for wire in self.wires:
            wire.received.clear()

    def begin(self, settings: dict[str, str], is_dirty_after: bool) -> None:
        """Undo the last sequence, apply the settings, and empty the databases."""
        ask = self._admin.ask
        if self._is_dirty:
            *_, users = [ask(*argv) for argv in CLEANUP]
            for user in users:
                ask(b"ACL", b"DELUSER", user)
            settings = DEFAULTS | settings
        self._is_dirty = is_dirty_after
        ask(b"CONFIG", b"SET", *(word.encode() for pair in settings.items() for word in pair))
        ask(*_START_MARK)
        self.read_propagated(_START_MARK)
        ask(b"FLUSHALL")
        self._counts_before = self._statistics()

    def read_counts(self) -> None:
        """Set ``counts`` to the growth of the counters in ``STATISTICS`` since ``begin``."""
        pairs = zip(self._statistics(), self._counts_before, strict=True)
        self.counts = [now - before for now, before in pairs]

    def _statistics(self) -> list[int]:
        fields = parse_info(self._admin.ask(b"INFO", b"persistence", b"stats"))
        return [int(fields[name]) for name in STATISTICS]

    def read_propagated(self, mark: Argv) -> None:
        """Set ``propagated`` to the commands that were sent to replicas before ``mark``."""
        self.propagated = self._stream.until(mark)

    def barrier(self, wire: Wire) -> None:
        """Wait until the server has processed a client's requests, including those without a reply.

        Two PINGs are sent. Anything sent before the first is read in the same event loop iteration
        at the latest, so it has been started when the second is answered. Raises NoReplyError.
        """
        for _ in range(2):
            self._admin.ask(b"PING")
        # Redis runs VSIM and VADD CAS in threads. Meanwhile it serves others, and the client's
        # later requests wait.
        if not self._await_client(wire, lambda line: not _WAITS_FOR_THREAD.search(line)):
            raise NoReplyError("end of a threaded command")

    def await_blocked(self, wire: Wire) -> bool:
        """Wait until CLIENT LIST shows the client as blocked; return False on timeout."""
        return self._await_client(wire, _IS_BLOCKED.search)

    def _await_client(self, wire: Wire, condition: Callable[[bytes], object]) -> bool:
        deadline = time.monotonic() + REPLY_TIMEOUT_S
        while time.monotonic() < deadline:
            if condition(self._admin.ask(b"CLIENT", b"LIST", b"ID", b"%d" % wire.id)):
                return True
        return False

    def close(self) -> None:
        """Close the connections, kill the process and delete its folder."""
        for wire in self.wires:
            wire.close()
        self._resources.close()


class RaftLeader(Follower):
    """The leader of a Raft group of three processes."""

    has_stream = False

    def __init__(self) -> None:
        super().__init__("pyredis with Raft", local.STAND_IN, ours=True)

    def _start(self, program: local.Program) -> None:
        lines = [f"{name} {value}" for name, value in self._options()] + ["raft-log-max-size 4mb"]
        self._group = self._resources.enter_context(local.LocalRaftGroup(directives=lines))
        self._use(self._group.primary())

    def read_propagated(self, mark: Argv) -> None:
        """Read nothing. ``have_same_data`` judges what the leader has propagated."""

    def have_same_data(self) -> bool:
        """Wait until the followers have applied all entries, and compare the members' digests."""
        self._admin.ask(b"WAIT", b"2", b"0")
        self._admin.ask(b"DBSIZE")  # The heartbeat of a read tells the followers of the commit.
        self._group.wait_until_stable()
        return len({each.call("DEBUG", "DIGEST") for each in self._group.servers}) == 1

    def fail_over(self) -> bool:
        """Kill the leader, go on with the next, and return whether that has the same data."""
        old = self.server
        self._is_dirty, digest = True, old.call("DEBUG", "DIGEST")
        old.kill()
        self._use(self._group.primary())
        old.start()
        return self.have_same_data() and self.server.call("DEBUG", "DIGEST") == digest
