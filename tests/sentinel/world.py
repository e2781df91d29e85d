"""A small in-memory world: several Sentinels, stub servers, virtual time and seeded delays.

The stub servers implement only the commands that Sentinel sends; their data is a number that grows
with each write. A seed reproduces its run. The invariants are checked at each notification and each
write of a configuration file.

    world = World(seed=1)
    world.run(3000)
    world.kill(world.primary())
    assert world.run(3000, until=world.has_converged)
"""

from collections import defaultdict
from collections.abc import Callable
from functools import partial
from random import Random
from typing import Any

from pyredis.base.interfaces.machine import (
    Address,
    Close,
    Connect,
    Connected,
    Decision,
    Log,
    Lost,
    Persist,
    Received,
    Send,
    Tick,
)
from pyredis.config import ha_extensions
from pyredis.config.config import SentinelLine
from pyredis.protocol.quoting import split_args
from pyredis.protocol.requests import RequestReader
from pyredis.protocol.resp import Error, Simple, encode
from pyredis.sentinel.machine import Sentinel
from pyredis.sentinel.model.actions import Exit, Publish, Resolve, Resolved
from pyredis.sentinel.model.failover import Mode
from pyredis.sentinel.model.settings import Settings
from pyredis.sentinel.server.explain import why
from pyredis.sentinel.server.status import fields
from tests.support.stubs import Endpoint, Host, Network

NAME = "mymaster"
REFUSED = "Connection refused"
INBOUND = -1  # the number of every accepted endpoint


class Server(Host):
    """A host that answers the commands of Sentinels."""

    def __init__(self, world: World, host: str, port: int) -> None:
        super().__init__(host, port)
        self.world = world
        self.other_ips: list[str] = []  # of further network interfaces
        self.accepted: list[Endpoint] = []
        self.readers: dict[Endpoint, RequestReader] = {}

    @property
    def address(self) -> tuple[str, int]:
        return self.host, self.port

    def is_at(self, address: tuple[str, int] | None) -> bool:
        if address is None or address[1] != self.port:
            return False
        ips = self.world.names.get(address[0], (address[0],))
        return any(ip in ips for ip in (self.host, *self.other_ips))

    def receive(self, endpoint: Endpoint, data: bytes) -> None:
        self.when_running(self.read, endpoint, data)

    def read(self, wire: Endpoint, data: bytes) -> None:
        if not wire.other.is_open:
            return  # the requests of a Sentinel end with its connection
        reader = self.readers.setdefault(wire, RequestReader())
        reader.receive(data)
        while (argv := reader.next()) is not None:
            reply = self.answer(wire, [word.decode() for word in argv])
            if reply is not None:
                self.world.send(wire, encode(reply))

    def answer(self, wire: Endpoint, argv: list[str]) -> Any:
        raise NotImplementedError


class StubNode(Server):
    """A stub data node that implements only the commands that Sentinel sends."""

    def __init__(
        self, world: World, host: str, port: int, primary: tuple[str, int] | None = None
    ) -> None:
        super().__init__(world, host, port)
        self.run_id = f"{world.rng.getrandbits(160):040x}"
        self.started_ms = world.now_ms
        self.primary = primary
        self.offset = 0
        self.announced = host  # replica-announce-ip
        self.priority = 100
        self.subscribers: list[Endpoint] = []
        self.queued: dict[Endpoint, list[list[str]]] = {}
        self.refuses_hand_over = False
        self.is_paused = self.is_handing_over = False

    def replicas(self) -> list[StubNode]:
        return [data for data in self.world.data if self.is_at(data.primary) and data.is_up]

    def write(self) -> None:
        """Apply a client's write, and replicate it to the replicas that can be reached."""
        self.offset += 1
        for replica in self.replicas():
            if not replica.is_frozen and not self.world.is_cut(self, replica):
                replica.offset = max(replica.offset, self.offset)

    def info(self, sections: list[str]) -> bytes:
        uptime_s = (self.world.now_ms - self.started_ms) // 1000
        server = [f"run_id:{self.run_id}", f"uptime_in_seconds:{uptime_s}"]
        lines = [] if sections == ["replication"] else server
        if self.primary is None:
            lines += ["role:master", f"master_repl_offset:{self.offset}"]
            for number, each in enumerate(self.replicas()):
                lines.append(f"slave{number}:ip={each.announced},port={each.port},state=online")
        else:
            source = self.world.find(self.primary)
            is_linked = isinstance(source, StubNode) and source.is_up and not source.is_frozen
            lines += [
                "role:slave",
                f"master_host:{self.primary[0]}",
                f"master_port:{self.primary[1]}",
                f"master_link_status:{'up' if is_linked else 'down'}",
                f"slave_repl_offset:{self.offset}",
                f"slave_priority:{self.priority}",
            ]
        state = "waiting-for-sync" if self.is_handing_over else "no-failover"
        lines.append(f"master_failover_state:{state}")
        return "\r\n".join(lines).encode()

    def answer(self, wire: Endpoint, argv: list[str]) -> Any:
        name = argv[0].upper()
        if name == "MULTI":
            self.queued[wire] = []
        elif name == "EXEC":
            return [self.run(wire, command) for command in self.queued.pop(wire)]
        elif wire in self.queued:
            self.queued[wire].append(argv)
            return Simple(b"QUEUED")
        else:
            return self.run(wire, argv)
        return Simple(b"OK")

    def run(self, wire: Endpoint, argv: list[str]) -> Any:
        name = argv[0].upper()
        if name == "PING":
            return Simple(b"PONG")
        if name == "INFO":
            return self.info(argv[1:])
        if name == "SUBSCRIBE":
            self.subscribers.append(wire)
            return [b"subscribe", argv[1].encode(), 1]
        if name == "PUBLISH":
            for data in [self, *self.replicas()]:
                for each in data.subscribers:
                    self.world.send(each, encode([b"message", argv[1].encode(), argv[2].encode()]))
            return 1
        if name == "SLAVEOF":
            is_alone = argv[1:] == ["NO", "ONE"]
            self.world.record_command(f"{self.port} SLAVEOF {argv[1]} {argv[2]}")
            self.follow(None if is_alone else (argv[1], int(argv[2])))
        elif name == "FAILOVER" and argv[1] == "TO":
            listed = [[each.announced, str(each.port)] for each in self.replicas()]
            if self.refuses_hand_over or self.primary is not None or argv[2:4] not in listed:
                return Error("ERR FAILOVER target HOST and PORT is not a replica.")
            target = self.world.find((argv[2], int(argv[3])))
            assert isinstance(target, StubNode)
            self.is_handing_over = True
            self.world.at(self.world.now_ms + 5, lambda: self.hand_over(target))
        elif name == "CLIENT" and argv[1] == "PAUSE":
            self.is_paused = True
        elif name == "CLIENT" and argv[1] == "UNPAUSE":
            self.is_paused = False
        return Simple(b"OK")

    def hand_over(self, target: StubNode) -> None:
        self.is_handing_over = False
        if self.is_up and target.is_up:
            target.offset = self.offset
            target.follow(None)
            self.follow(target.address)

    def follow(self, primary: tuple[str, int] | None) -> None:
        self.primary = primary
        source = self.world.find(primary) if primary else None
        if isinstance(source, StubNode) and source.is_up:
            self.offset = source.offset


class SentinelHost(Server):
    """A Sentinel state machine with its configuration file, which survives a crash."""

    def __init__(self, world: World, host: str, port: int, lines: list[str]) -> None:
        super().__init__(world, host, port)
        self.file = lines
        self.events: list[tuple[int, str, str]] = []
        self.log: list[str] = []
        self.decisions: list[Decision] = []
        self.saves = 0
        self.wall_offset_ms = 0
        self.exit_status: int | None = None
        self.start()

    def start(self) -> None:
        self.is_up = True
        self.endpoints, self.readers = {}, {}
        self.timer_ms = 0
        self.machine = Sentinel(
            Settings(port=self.port, ha_extensions=self.world.extensions),
            self,
            Random(self.world.rng.random()),
            Environment(),
        )
        words = [tuple(word.decode() for word in split_args(line.encode())) for line in self.file]
        lines = [
            SentinelLine(number, text, tuple(each[1:]))
            for number, (text, each) in enumerate(zip(self.file, words, strict=True), 1)
        ]
        self.machine.load(self.world.now_ms, lines)
        self.perform(self.machine.start(self.world.now_ms))

    @property
    def group(self) -> Any:
        return self.machine.groups[NAME]

    @property
    def primary_address(self) -> tuple[str, int]:
        """The primary's address that this Sentinel gives to clients."""
        return self.group.announced_primary.host, self.group.announced_primary.port

    def event(self, event: Any) -> None:
        if self.is_up:
            self.perform(self.machine.step(self.world.now_ms, event))

    def read(self, wire: Endpoint, data: bytes) -> None:
        if wire.number == INBOUND:
            super().read(wire, data)
        elif wire.is_open:
            self.event(Received(wire.number, data))

    def lose(self, wire: Endpoint, reason: str) -> None:
        wire.is_open = False
        self.event(Lost(wire.number, reason, reason == REFUSED))

    def now_ms(self) -> int:
        """Return the wall clock time; this object is the state machine's ``Clock``."""
        return self.world.now_ms + self.wall_offset_ms

    def now_us(self) -> int:
        return self.now_ms() * 1000

    def monotonic_ns(self) -> int:
        return self.world.now_ms * 1_000_000

    def serve(self) -> None:
        """Let the Sentinel react to a client's command, and perform the resulting actions."""
        self.machine.finish(self.world.now_ms)
        self.perform(self.machine.take())

    def perform(self, actions: list[Any]) -> None:
        world = self.world
        for action in actions:
            if not self.is_up:
                return
            if isinstance(action, Connect):
                self.connect(action)
            elif isinstance(action, Send):
                world.send(self.endpoints.get(action.link), action.data)
            elif isinstance(action, Close) and action.link in self.endpoints:
                world.close(self.endpoints.pop(action.link))
            elif isinstance(action, Resolve):
                self.resolve(action.name)
            elif isinstance(action, Persist):
                self.saves += 1
                self.file = [line for _, line in action.content]
                self.machine.saved()
                world.check_saved_state(self)
            elif isinstance(action, Publish):
                self.events.append((world.now_ms, action.channel, action.message))
                world.check_notification(self, action.channel, action.message)
            elif isinstance(action, Log):
                self.log.append(f"{world.now_ms} {action.text}")
            elif isinstance(action, Decision):
                self.decisions.append(action)
            elif isinstance(action, Exit):
                self.exit_status = action.status
                world.kill(self)
        self.set_timer()

    def resolve(self, name: str) -> None:
        machine = self.machine

        def answer(addresses: tuple[str, ...]) -> None:
            if machine is self.machine:
                self.event(Resolved(name, addresses))

        self.world.look_up(name, partial(self.when_running, answer))

    def set_timer(self) -> None:
        due_ms = self.machine.deadline()
        if due_ms is not None and due_ms != self.timer_ms:
            self.timer_ms = due_ms
            self.world.at(due_ms, self.when_running, self.on_timer, self.machine, due_ms)

    def on_timer(self, machine: Sentinel, due_ms: int) -> None:
        if machine is self.machine and machine.deadline() == due_ms:
            self.timer_ms = 0
            self.event(Tick())

    def connect(self, action: Connect) -> None:
        world = self.world
        server = world.find((action.host, action.port))
        if server is None:
            refused = Lost(action.link, REFUSED, is_refused=True)
            world.at(world.now_ms + 1, self.when_running, self.event, refused)
            return
        wire = self.endpoints[action.link] = Endpoint(self, action.link)
        accepted = Endpoint(server, INBOUND, wire)
        if world.is_cut(self, server):
            return

        def arrive() -> None:
            if not server.is_up:
                self.when_running(self.lose, wire, REFUSED)
                return
            server.accepted.append(accepted)
            address = Address(f"{server.host}:{server.port}", f"{self.host}:5000")
            self.when_running(lambda: wire.is_open and self.event(Connected(action.link, address)))

        world.at(world.now_ms + world.delay_ms(), arrive)

    def answer(self, wire: Endpoint, argv: list[str]) -> Any:
        """Return the reply to another Sentinel's command."""
        now_ms, name = self.world.now_ms, argv[0].upper()
        if name == "PING":
            return Simple(b"PONG")
        if name == "INFO":
            return b"redis_mode:sentinel\r\npyredis_version:1\r\n"
        if name == "PUBLISH":
            self.machine.on_hello(now_ms, argv[2].encode())
        elif argv == ["SENTINEL", "MYID"]:
            return self.machine.settings.my_id.encode()
        elif argv[:2] == ["SENTINEL", "MASTER"]:
            group = self.machine.groups.get(argv[2])
            if group is None:
                return Error("ERR No such master with that name")
            return [word for pair in fields(group, now_ms, group.primary).items() for word in pair]
        elif name == "SENTINEL":
            assert argv[1] == "is-master-down-by-addr"
            host, port, epoch, candidate = argv[2:]
            is_down, leader, leader_epoch = self.machine.is_master_down(
                now_ms, host, int(port), int(epoch), candidate
            )
            self.serve()
            return [int(is_down), leader.encode() or b"*", leader_epoch]
        self.serve()
        return 1 if name == "PUBLISH" else Simple(b"OK")


class Environment:
    """A stub environment in which the scripts under /bin are executable."""

    def can_run(self, path: str) -> bool:
        return path.startswith("/bin/")


class World(Network):
    """Virtual time, the network, and the checks of the invariants."""

    def __init__(
        self,
        seed: int = 0,
        sentinels: int = 3,
        replicas: int = 2,
        quorum: int = 2,
        down_after_ms: int = 1000,
        options: tuple[str, ...] = (),
        extensions: str = "none",
    ) -> None:
        super().__init__(seed)
        self.extensions = ha_extensions.parse(extensions)
        self.delays_ms = (0, 0, 1, 1, 2)
        self.names: dict[str, tuple[str, ...]] = {}  # the DNS
        self.lookup_ms = 0
        self.lookups_fail = False
        self.commands: list[str] = []
        self.votes: dict[tuple[str, int], str] = {}  # (voter, epoch): candidate
        self.leaders: dict[int, str] = {}  # by epoch: the leader
        self.configurations: dict[int, str] = {}  # config epoch: address
        self.epochs: dict[str, int] = defaultdict(int)  # config epoch by Sentinel
        first = ("10.0.0.1", 7000)
        self.data = [StubNode(self, *first)]
        self.data += [StubNode(self, "10.0.0.1", 7001 + n, first) for n in range(replicas)]
        lines = [
            f"sentinel monitor {NAME} 10.0.0.1 7000 {quorum}",
            f"sentinel down-after-milliseconds {NAME} {down_after_ms}",
            f"sentinel failover-timeout {NAME} 20000",
            *(f"sentinel {option}" for option in options),
        ]
        self.sentinels: list[SentinelHost] = []
        for number in range(sentinels):
            self.sentinels.append(SentinelHost(self, "10.0.0.1", 5000 + number, lines))

    # Time and network

    def run(self, duration_ms: int, until: Callable[[], bool] | None = None) -> bool:
        """Advance time. Stop early and return True if ``until`` becomes true."""
        end_ms = self.now_ms + duration_ms
        while self.step(end_ms):
            if until is not None and until():
                return True
        return False

    def find(self, address: tuple[str, int] | None) -> Server | None:
        servers: list[Server] = [*self.data, *self.sentinels]
        return next((server for server in servers if server.is_at(address)), None)

    def look_up(self, name: str, then: Callable[[tuple[str, ...]], None]) -> None:
        """Pass the addresses of a name to ``then`` when the lookup ends; none if it fails."""

        def answer() -> None:
            then(() if self.lookups_fail else self.names.get(name, ()))

        self.at(self.now_ms + self.lookup_ms, answer)

    def disconnect(self, server: Server, reason: str = "") -> None:
        """Close the connections that a server has accepted."""

        def lose(wire: Endpoint) -> None:
            if wire.is_open:
                wire.owner.lose(wire, reason)

        for end in server.accepted:
            wire = end.other
            if wire.is_open and not self.is_cut(server, wire.owner):
                self.carry(end, wire.owner.when_running, lose, wire)

    def kill(self, host: Any) -> None:
        super().kill(host)
        self.disconnect(host, "Connection closed by peer")
        host.accepted.clear()
        if isinstance(host, StubNode):
            host.subscribers.clear()

    def start(self, server: Server) -> None:
        """Restart a killed server, in the role that its file gives it."""
        server.is_up = True
        if isinstance(server, SentinelHost):
            server.start()
        elif isinstance(server, StubNode):
            server.run_id = f"{self.rng.getrandbits(160):040x}"
            server.started_ms = self.now_ms

    # Inspection

    def record_command(self, text: str) -> None:
        self.commands.append(f"{self.now_ms} {text}")

    def primary(self) -> StubNode:
        """Return the primary according to the first running Sentinel."""
        address = next(sentinel for sentinel in self.sentinels if sentinel.is_up).primary_address
        found = self.find(address)
        assert isinstance(found, StubNode)
        return found

    def has_converged(self) -> bool:
        """Return whether all running Sentinels name one primary, and all other nodes follow it."""
        running = [sentinel for sentinel in self.sentinels if sentinel.is_up]
        if len({sentinel.primary_address for sentinel in running}) != 1:
            return False
        primary = self.primary()
        return primary.is_up and all(
            data.primary is None if data is primary else primary.is_at(data.primary)
            for data in self.data
            if data.is_up and not data.is_frozen
        )

    def is_ready(self) -> bool:
        """Return whether each Sentinel has discovered and connected to all other members."""
        return all(
            len(sentinel.group.peers) == len(self.sentinels) - 1
            and len(sentinel.group.replicas) == len(self.data) - 1
            and all(member.link.is_open for member in sentinel.group.members())
            and all(node.info_ms for node in sentinel.group.nodes())
            for sentinel in self.sentinels
        )

    # Invariants

    def check_notification(self, sentinel: SentinelHost, event: str, payload: str) -> None:
        my_id = sentinel.machine.settings.my_id
        if event == "+vote-for-leader":  # one vote per voter and epoch, also over restarts
            candidate, epoch = payload.split(" ")
            assert self.votes.setdefault((my_id, int(epoch)), candidate) == candidate, payload
        elif event == "+elected-leader" and sentinel.group.failover.mode is not Mode.FORCED:
            epoch_ = sentinel.group.failover.epoch
            assert self.leaders.setdefault(epoch_, my_id) == my_id, f"two leaders in {epoch_}"

    def check_saved_state(self, sentinel: SentinelHost) -> None:
        """Check that a config epoch has one primary, and never decreases on a Sentinel."""
        my_id = sentinel.machine.settings.my_id
        for group in sentinel.machine.groups.values():
            epoch, address = (
                group.config_epoch,
                (group.announced_primary.host, group.announced_primary.port),
            )
            server = self.find(address)
            if server is None:
                continue  # a name without an address
            where = f"the server at port {server.port}"
            assert epoch >= self.epochs[my_id], "the config epoch has decreased"
            self.epochs[my_id] = epoch
            assert self.configurations.setdefault(epoch, where) == where, f"two for epoch {epoch}"


def ready(**settings: object) -> World:
    """Return a world in which each Sentinel has discovered all other members."""
    world = World(**settings)  # type: ignore[arg-type]
    assert world.run(5000, world.is_ready)
    world.run(2500)
    return world


def names(sentinel: SentinelHost) -> list[str]:
    return [name for _, name, _ in sentinel.events]


def leader(world: World) -> SentinelHost:
    return next(sentinel for sentinel in world.sentinels if "+elected-leader" in names(sentinel))


def why_reply(sentinel: SentinelHost) -> Any:
    return why(sentinel.group, sentinel.machine.tilt, sentinel.world.now_ms)
