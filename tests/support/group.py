"""Several in-process servers, with connections that a test can cut, delay and inspect.

    group = Group()
    primary, replica = group.pair()       # a replica that has synchronised
    primary("SET", "a", "1")
    assert replica("GET", "a") == b"1"    # what was sent has arrived

Every call is a batch, followed by ``settle``, which delivers bytes until none are in flight. Time
advances only in ``group.wait``, on all servers together, one cron period at a time.

Unlike the groups of ``pyredis.testing``, which offer faults between whole nodes, this one gives
each server its own clock and seed, and stops a connection or a child process at a chosen byte.
"""

import random
from collections import deque
from collections.abc import Callable
from typing import Any

from pyredis.base.interfaces.machine import (
    Action,
    Address,
    Connect,
    Connected,
    Event,
    Hold,
    Lost,
    Received,
    Resume,
    Send,
)
from pyredis.base.interfaces.system import ManualClock
from pyredis.config.config import Config
from pyredis.engine.engine import Engine
from pyredis.engine.sessions.session import Session
from pyredis.protocol.client.info import parse_info
from pyredis.protocol.resp import encode_command
from pyredis.replication.role import Replication
from pyredis.server.assembly import DataKind, NodeKind, Ports, build_node, load_and_start
from pyredis.server.inmemory.disk import SimDisk
from pyredis.server.inmemory.files import MemoryFiles
from tests.support import parse_reply, to_argv
from tests.support.disks import ManualChildren

CRON_MS = 100
TURNS_MAX = 20_000


class Wire:
    """An in-memory connection between two servers of a test group."""

    def __init__(self, opener: Member, link: int, server: Member, session: Session) -> None:
        self.opener = opener
        self.link = link
        self.server = server
        self.session = session
        self.up: deque[bytes] = deque()
        self.down: deque[bytes] = deque()
        self.held = False  # if set, bytes stay in flight
        self.unread = False  # if set, the connecting side does not read
        self.sent_up = b""
        self.sent_down = b""  # all bytes that the server has sent
        self.room: int | None = None  # if set, how many more bytes reach the connecting side


class Client:
    """A client of one server of a test group."""

    def __init__(self, member: Member) -> None:
        self.member = member
        self.session = member.engine.connect(Address("127.0.0.1:50000", "127.0.0.1:6379"))
        self.session.connection = self
        self.received = b""

    def __call__(self, *args: Any) -> Any:
        """Send a command, deliver all traffic between the servers, and return the reply."""
        self.send(*args)
        found = self.replies()
        assert len(found) == 1, f"{args!r} got {found!r}"
        return found[0]

    def send(self, *args: Any) -> None:
        """Send a command, and deliver all resulting traffic between the servers."""
        self.feed(encode_command(to_argv(args)))

    def feed(self, data: bytes) -> None:
        """Send raw bytes, and deliver all resulting traffic between the servers."""
        self.member.batch(lambda: self.member.engine.feed(self.session, data))
        self.member.group.settle()

    def pipeline(self, *commands: str) -> list[Any]:
        """Run several commands in one batch, and return their replies."""
        self.feed(b"".join(encode_command(to_argv(tuple(each.split()))) for each in commands))
        return self.replies()

    def raw(self) -> bytes:
        """Return the bytes received since the last call."""
        data, self.received = self.received, b""
        return data

    def replies(self) -> list[Any]:
        """Return all replies received since the last call."""
        data, at, found = self.raw(), 0, []
        while at < len(data):
            reply, at = parse_reply(data, at)
            found.append(reply)
        return found

    @property
    def closed(self) -> bool:
        return self.session.id not in self.member.engine.sessions


class Member:
    """One server with its own clock, disk and child processes."""

    def __init__(self, group: Group, name: str, host: str, **settings: Any) -> None:
        self.group = group
        self.name = name
        self.host = host
        self.port = 6379
        self.settings = settings
        self.clock = ManualClock(group.time_ms)
        self.disk = SimDisk()
        self.boots = 0
        self.boot_id = "first"  # of the machine
        self.log: list[str] = []
        self.up = False
        self.engine: Engine
        self.children: ManualChildren
        self.client: Client

    def boot(self) -> None:
        """Start the server and load its files."""
        self.boots += 1
        config = Config()
        usual: dict[str, Any] = {
            "save": "",
            "repl_diskless_sync_delay": 0,
            "port": self.port,
        }
        wanted = usual | self.settings
        config.replicaof = wanted.pop("replicaof", None)
        config.renamed_commands = wanted.pop("renamed_commands", [])
        config.announced_version = wanted.pop("announced_version", config.announced_version)
        config.set([(name.replace("_", "-"), str(value)) for name, value in wanted.items()])
        config.enable_debug_command = "yes"
        self.children = ManualChildren(auto=True)
        ports = Ports(
            self.clock,
            random.Random(f"{self.name} {self.boots}"),
            self.disk,
            self.children,
            MemoryFiles(),
            log=lambda level, text: self.log.append(text),
        )
        self.node = build_node(self.kind(config), config, ports)
        self.engine = self.node.engine
        self.engine.host.boot_id = self.boot_id
        self.up = True
        self.batch(lambda: load_and_start(self.node))
        self.client = self.connect()
        self.group.settle()

    def kind(self, config: Config) -> NodeKind[Any]:
        """Return the kind of server to start with this configuration."""
        return DataKind()

    def kill(self) -> None:
        """Simulate a crash: connections are closed and files remain."""
        self.up = False
        for wire in self.group.wires_of(self):
            self.group.cut_wire(wire, closed_by=self)
        self.disk.kill()
        self.group.settle()

    def restart(self, **settings: Any) -> None:
        """Run SHUTDOWN SAVE and start again, optionally with other settings."""
        self.batch(lambda: self.node.persist_before_exit(save=True))
        self.kill()
        self.settings |= settings
        self.boot()

    # Clients and batches

    def __call__(self, *args: Any) -> Any:
        return self.client(*args)

    def connect(self) -> Client:
        """Return a new client."""
        self.engine.begin_batch()
        return Client(self)

    def batch(self, what: Callable[[], object] = lambda: None) -> None:
        """Run a function as one iteration of this server's event loop."""
        engine = self.engine
        engine.begin_batch()
        what()
        engine.end_batch()
        self.emit()

    def emit(self) -> None:
        """Flush output at the end of a batch, as the I/O layer does."""
        engine = self.engine
        for session in engine.take_output():
            self.flush(session)
        for session in engine.take_closing():
            self.dismiss(session)
        for action in self.replication.take_actions():
            self.group.perform(self, action)

    def flush(self, session: Session) -> None:
        data = b"".join(session.out)
        session.out.clear()
        wire = session.connection
        if isinstance(wire, Wire):
            wire.down.append(data)
            wire.sent_down += data
            session.unsent_bytes += len(data)
        elif isinstance(wire, Client):
            wire.received += data
            if session.refill is not None:
                self.engine.refill(session)

    def dismiss(self, session: Session) -> None:
        wire = session.connection
        if session.closing == "reply" and isinstance(wire, Wire) and (wire.down or session.out):
            wire.held = False
            self.engine.to_close.append(session)
            return
        self.engine.disconnect(session)
        if isinstance(wire, Wire):
            self.group.cut_wire(wire, closed_by=self)

    def deliver(self, event: Event) -> None:
        """Deliver an event on one of this member's links."""
        self.batch(lambda: self.replication.deliver(event))

    # Inspection

    @property
    def replication(self) -> Replication:
        return self.node.replication

    def info(self, section: str = "replication") -> dict[str, str]:
        """Return INFO as a dict."""
        return parse_info(self("INFO", section))

    def digest(self) -> bytes:
        """Return the result of DEBUG DIGEST."""
        return bytes(self("DEBUG", "DIGEST"))

    def follow(self, other: Member) -> Any:
        """Make this member a replica of another one with REPLICAOF."""
        return self("REPLICAOF", other.host, other.port)

    def logged(self, text: str) -> bool:
        """Return whether the log contains the text, and clear the log if it does."""
        found = any(text in line for line in self.log)
        if found:
            self.log.clear()
        return found

    @property
    def position(self) -> tuple[str, int]:
        return self.replication.history.replid, self.replication.history.offset


class Group:
    """Servers and the connections between them."""

    def __init__(self) -> None:
        self.time_ms = 1_700_000_000_000
        self.members: list[Member] = []
        self.wires: list[Wire] = []
        self.piece: Callable[[], int] | None = None  # returns the size of the next chunk
        self.room: int | None = None  # the initial ``room`` of new wires
        self.refusing: set[str] = set()  # names of members that refuse connections
        self._next_port = 50_001
        self._settling = False

    def add(self, name: str, **settings: Any) -> Member:
        """Add a server."""
        member = Member(self, name, f"10.0.0.{len(self.members) + 1}", **settings)
        self.members.append(member)
        member.boot()
        return member

    def pair(self, **settings: Any) -> tuple[Member, Member]:
        """Return a primary and a synchronized replica."""
        primary, replica = self.add("primary", **settings), self.add("replica", **settings)
        replica.follow(primary)
        self.wait_for_links()
        return primary, replica

    # Wires

    def perform(self, member: Member, action: Action) -> None:
        if isinstance(action, Connect):
            self._open(member, action)
            return
        for wire in self.wires_of(member):
            if wire.opener is member and wire.link == action.link:
                if isinstance(action, Send):
                    wire.up.append(action.data)
                    wire.sent_up += action.data
                elif isinstance(action, Hold | Resume):
                    wire.unread = isinstance(action, Hold)
                else:
                    self.cut_wire(wire, closed_by=member)

    def _open(self, member: Member, action: Connect) -> None:
        server = next(
            (
                each
                for each in self.members
                if (each.host, each.port) == (action.host, action.port) and each.up
            ),
            None,
        )
        if server is None or server.name in self.refusing:
            member.deliver(Lost(action.link, "Connection refused"))
            return
        address = Address(f"{member.host}:{self._next_port}", f"{server.host}:{server.port}")
        self._next_port += 1
        server.engine.begin_batch()
        session = server.engine.connect(address)
        wire = session.connection = Wire(member, action.link, server, session)
        wire.room = self.room
        self.wires.append(wire)
        ends = Address(session.address.local, session.address.peer, 3)
        member.deliver(Connected(action.link, ends))

    def wires_of(self, member: Member) -> list[Wire]:
        return [each for each in self.wires if member in (each.opener, each.server)]

    def wire(self, opener: Member, server: Member) -> Wire:
        """Return the connection that one member has opened to the other."""
        found = [each for each in self.wires if (each.opener, each.server) == (opener, server)]
        assert len(found) == 1, f"{len(found)} wires from {opener.name} to {server.name}"
        return found[0]

    def cut(self, opener: Member, server: Member) -> None:
        """Drop the connection, losing the bytes in flight."""
        self.cut_wire(self.wire(opener, server))
        self.settle()

    def cut_wire(self, wire: Wire, closed_by: Member | None = None) -> None:
        """Close the connection after delivering the bytes in flight."""
        if wire not in self.wires:
            return
        self.wires.remove(wire)
        if closed_by is wire.server:
            while wire.down and wire.opener.up and not wire.held and wire.room != 0:
                self._down(wire)
        if closed_by is not wire.opener and wire.opener.up:
            wire.opener.deliver(Lost(wire.link, "cut"))
        if closed_by is wire.opener:
            while wire.up and wire.server.up and not wire.held:
                self.send_up(wire)
        if closed_by is not wire.server and wire.server.up:
            wire.server.batch(lambda: wire.server.engine.disconnect(wire.session))
        wire.session.connection = None

    def _cut_off(self, queue: deque[bytes], most: int | None = None) -> bytes:
        data = b"".join(queue)
        queue.clear()
        size = len(data) if self.piece is None else max(1, self.piece())
        size = size if most is None else min(size, most)
        if data[size:]:
            queue.append(data[size:])
        return data[:size]

    def send_up(self, wire: Wire) -> None:
        """Deliver the next bytes that the connecting side has sent."""
        data = self._cut_off(wire.up)
        wire.server.batch(lambda: wire.server.engine.feed(wire.session, data))

    def _down(self, wire: Wire) -> None:
        data = self._cut_off(wire.down, wire.room)
        if wire.room is not None:
            wire.room -= len(data)
        wire.session.unsent_bytes -= len(data)
        wire.opener.deliver(Received(wire.link, data))
        if not wire.down and wire.session.refill is not None and wire in self.wires:
            wire.server.batch(lambda: wire.server.engine.refill(wire.session))

    # Time

    def settle(self) -> None:
        """Deliver the bytes in transit between the servers until there are none left."""
        if self._settling:
            return
        self._settling = True
        try:
            for _ in range(TURNS_MAX):
                if not self._turn():
                    return
            raise AssertionError("the servers never stop sending")
        finally:
            self._settling = False

    def _turn(self) -> bool:
        moved = False
        for wire in list(self.wires):
            if wire.held:
                continue
            if wire.up and wire in self.wires:
                self.send_up(wire)
                moved = True
            if wire.down and wire in self.wires and wire.room != 0 and not wire.unread:
                self._down(wire)
                moved = True
        for member in self.members:
            if not member.up:
                continue
            engine = member.engine
            deadline_ms = engine.deadline_ms()
            if deadline_ms is not None and deadline_ms <= member.clock.monotonic_ms:
                member.batch()
                moved = True
            if (on_readable := member.children.wants_to_read) is not None:
                member.batch(on_readable)
                moved = True
            if engine.with_output or engine.to_close or member.replication.link_actions:
                member.emit()
                moved = True
        return moved

    def wait(self, duration_ms: int) -> None:
        """Advance the clocks of all servers."""
        left = duration_ms
        while left > 0:
            step = min(left, CRON_MS)
            left -= step
            self.time_ms += step
            for member in self.members:
                member.clock.advance(step)
                if member.up:
                    member.batch(member.engine.cron)
            self.settle()

    def wait_until(self, met: Callable[[], object], limit_ms: int = 30_000) -> int:
        """Advance the clocks until a condition holds, and return the elapsed time."""
        for passed_ms in range(0, limit_ms, CRON_MS):
            if met():
                return passed_ms
            self.wait(CRON_MS)
        logs = "\n".join(f"{each.name}: {line}" for each in self.members for line in each.log)
        raise AssertionError(f"not within {limit_ms} ms\n{logs}")

    def wait_for_links(self, limit_ms: int = 30_000) -> int:
        """Wait until every replica's link is up and it has caught up with its primary."""
        return self.wait_until(self.in_sync, limit_ms)

    def in_sync(self) -> bool:
        """Return whether all links are up and every primary lists its replicas as online."""
        for member in self.members:
            node = member.replication
            if member.up and node.address is not None:
                if not node.link_up:
                    return False
                host, port = node.address
                above = next(e for e in self.members if (e.host, e.port) == (host, port))
                if above.position != member.position:
                    return False
            if member.up and not all(
                each.online and not each.starts_on_ack for each in node.primary.replicas.values()
            ):
                return False
        return True
