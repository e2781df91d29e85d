"""One whole Sentinel among scripted servers and peers, observed only from the outside.

The Sentinel is built from a configuration file, as in a real process. It runs Redis' rules, unless
the file selects extensions. A test changes what the others answer, lets time pass, and looks at the
commands that they have received, the notifications, the replies to a client, and the file.

Replies take no time, and the timer ticks exactly every ``TICK_MS``. So all times are exact: a limit
that must be *exceeded* shows as that limit plus one tick.

    solo = Solo()
    solo.primary.kill()
    assert solo.time_until("+sdown") == TICK_MS + DOWN_AFTER_MS
"""

from collections.abc import Callable
from itertools import pairwise
from random import Random
from typing import Any, NamedTuple

from pyredis.base.interfaces.machine import Address, Connect, Connected, Lost, Received, Send
from pyredis.base.interfaces.system import ManualClock
from pyredis.config.config import Config
from pyredis.config.file import CommandLine
from pyredis.protocol.requests import RequestReader
from pyredis.protocol.resp import OK, Error, Simple, encode
from pyredis.sentinel.machine import Event
from pyredis.sentinel.model.actions import Resolved
from pyredis.sentinel.server.kind import SentinelKind
from pyredis.server.assembly import Ports, build_node, load_config
from tests.support import EngineClient
from tests.support.sentinel_node import ID, Shell

TICK_MS = 100
DOWN_AFTER_MS = 500
FAILOVER_TIMEOUT_MS = 3000
PATIENCE_MS = 60_000  # A test fails if it waits for longer than this.
OWN_IP = "10.0.0.99"
DOMAIN = ".example"  # Each IP address with this suffix is a name for that address.
HELLO_CHANNEL = "__sentinel__:hello"
ASK = "SENTINEL is-master-down-by-addr"


class Dice(Random):
    """A generator that always draws the smallest number, or always the largest."""

    draws_largest = False

    def randrange(self, stop: int) -> int:  # type: ignore[override]
        return stop - 1 if self.draws_largest else 0


class Record(NamedTuple):
    """A command or a notification, with its time."""

    at_ms: int
    text: str


class Journal(list[Record]):
    """Records in the order of their times."""

    def texts(self, prefix: str = "") -> list[str]:
        return [each.text for each in self if each.text.startswith(prefix)]

    def times(self, prefix: str) -> list[int]:
        return [each.at_ms for each in self if each.text.startswith(prefix)]

    def intervals(self, prefix: str) -> set[int]:
        return {later - earlier for earlier, later in pairwise(self.times(prefix))}


class Stub:
    """A process to which the Sentinel connects."""

    def __init__(self, solo: Solo, host: str, port: int) -> None:
        self.solo = solo
        self.host = host
        self.port = port
        self.run_id = str(port) * 10
        self.is_up = True
        self.is_silent = False  # It accepts connections and commands, but answers nothing.
        self.errors: dict[str, str] = {}  # its error replies, by command name
        self.received = Journal()
        solo.stubs[host, port] = self

    @property
    def address(self) -> str:
        return f"{self.host} {self.port}"

    @property
    def links(self) -> list[int]:
        """The numbers of the Sentinel's open connections to it."""
        return [link for link, stub in self.solo.links.items() if stub is self]

    def kill(self) -> None:
        """Close its connections, and refuse new ones until ``is_up`` is set again.

        Its silence begins with the Sentinel's next tick.
        """
        self.is_up = False
        for link in self.links:
            del self.solo.links[link]
            self.solo.deliver(Lost(link))

    def receive(self, link: int, data: bytes) -> None:
        reader = RequestReader()
        reader.receive(data)
        while (argv := reader.next()) is not None:
            words = [word.decode() for word in argv]
            self.received.append(Record(self.solo.now_ms, " ".join(words)))
            if not self.is_silent:
                error = self.errors.get(words[0])
                reply = Error(error) if error else self.answer(link, words)
                self.solo.inbox.append(Received(link, encode(reply)))

    def answer(self, link: int, words: list[str]) -> Any:
        return Simple(b"PONG") if words == ["PING"] else OK


class Server(Stub):
    """A data node. It ignores MULTI and EXEC, and runs each command at once."""

    def __init__(self, solo: Solo, host: str, port: int, follows: Server | None = None) -> None:
        super().__init__(solo, host, port)
        self.follows = follows
        self.info: dict[str, object] = {}  # fields that are added to its INFO, or replace others
        self.subscriber: int | None = None

    def answer(self, link: int, words: list[str]) -> Any:
        match words:
            case ["INFO"]:
                fields = self._usual_info() | self.info
                return "".join(f"{name}:{value}\r\n" for name, value in fields.items()).encode()
            case ["SLAVEOF", "NO", "ONE"]:
                self.follows = None
            case ["SLAVEOF", host, port]:
                self.follows = self.solo.stubs[host.removesuffix(DOMAIN), int(port)]
            case ["SUBSCRIBE", _]:
                self.subscriber = link
            case ["PUBLISH", channel, text] if self.subscriber is not None:
                message = [b"message", channel.encode(), text.encode()]
                self.solo.inbox.append(Received(self.subscriber, encode(message)))
        return super().answer(link, words)

    def _usual_info(self) -> dict[str, object]:
        if self.follows is None:
            return {"run_id": self.run_id, "role": "master"}
        return {
            "run_id": self.run_id,
            "role": "slave",
            "master_host": self.follows.host,
            "master_port": self.follows.port,
            "master_link_status": "up",
        }


class Peer(Stub):
    """Another Sentinel. By default it confirms every failure, and grants every vote."""

    def __init__(self, solo: Solo, host: str, port: int) -> None:
        super().__init__(solo, host, port)
        self.confirms = True
        self.votes = True
        self.favorite: Peer | None = None  # who has its vote, if not the candidate that asks
        self.current_epoch = 0

    def answer(self, link: int, words: list[str]) -> Any:
        match words:
            case ["SENTINEL", "MYID"]:
                return self.run_id.encode()
            case ["SENTINEL", "is-master-down-by-addr", _, _, epoch, candidate]:
                if candidate == "*" or not self.votes:
                    return [int(self.confirms), b"*", 0]
                chosen = candidate if self.favorite is None else self.favorite.run_id
                return [int(self.confirms), chosen.encode(), int(epoch)]
        return super().answer(link, words)

    def announce(self, primary: Server, epoch: int, group: str = "m") -> None:
        """Send the Sentinel a hello message that names the primary of a config epoch."""
        sender = f"{self.host},{self.port},{self.run_id},{max(self.current_epoch, epoch)}"
        view = f"{group},{primary.host},{primary.port},{epoch}"
        assert self.solo(f"PUBLISH {HELLO_CHANNEL} {sender},{view}") == 1

    def request_vote(self, primary: Server, epoch: int) -> bool:
        """Ask the Sentinel for its vote, and return whether it is granted."""
        _, *vote = self.solo(f"{ASK} {primary.address} {epoch} {self.run_id}")
        return vote == [self.run_id.encode(), epoch]


class Solo:
    """A Sentinel that has just received the first INFO of each server. Call it to send a command.

    ``primary`` and ``replicas`` are the servers of the group ``m``, by their first roles. Other
    things being equal, the first replica is promoted. With ``has_second_group``, the same Sentinels
    also monitor the group ``n`` of ``other_primary`` and ``other_replica``.
    """

    def __init__(
        self,
        *lines: str,
        replicas: int = 1,
        peers: int = 0,
        quorum: int = 1,
        has_second_group: bool = False,
    ) -> None:
        """Start the Sentinel. ``lines`` are added to its file."""
        self.clock = ManualClock()
        self.clock.advance(1_000_000)  # No real monotonic clock is still at zero.
        self.dice = Dice(1)
        self.shell = Shell()
        self.events = Journal()
        self.stubs: dict[tuple[str, int], Any] = {}
        self.links: dict[int, Stub] = {}
        self.connects: list[Connect] = []
        self.inbox: list[Event] = []
        self.primary = Server(self, "10.0.0.1", 7001)
        self.replicas = [
            Server(self, f"10.0.0.{n}", 7000 + n, self.primary) for n in range(2, 2 + replicas)
        ]
        self.peers = [Peer(self, f"10.0.1.{n}", 8000 + n) for n in range(1, 1 + peers)]
        file = [f"sentinel myid {ID}", *self._group_lines("m", quorum, self.primary, self.replicas)]
        if has_second_group:
            self.other_primary = Server(self, "10.0.2.1", 9001)
            self.other_replica = Server(self, "10.0.2.2", 9002, self.other_primary)
            file += self._group_lines("n", quorum, self.other_primary, [self.other_replica])
        self.shell.saved = [*file, *lines]
        self.restart()

    def _group_lines(
        self, name: str, quorum: int, primary: Server, replicas: list[Server]
    ) -> list[str]:
        return [
            f"sentinel monitor {name} {primary.address} {quorum}",
            f"sentinel down-after-milliseconds {name} {DOWN_AFTER_MS}",
            f"sentinel failover-timeout {name} {FAILOVER_TIMEOUT_MS}",
            *(f"sentinel known-replica {name} {each.address}" for each in replicas),
            *(f"sentinel known-sentinel {name} {one.address} {one.run_id}" for one in self.peers),
        ]

    def restart(self) -> None:
        """Start a new Sentinel from the file, as after a crash."""
        self.links.clear()
        kind = SentinelKind(self.shell)
        config = Config("/", stands_in=True)
        path = load_config(kind, config, self.shell, CommandLine(path="/sentinel.conf"))
        ports = Ports(
            self.clock, self.dice, disk=None, children=None, files=self.shell, config_path=path
        )
        self._node = build_node(kind, config, ports)
        self.client = EngineClient(self._node, self.clock)
        self._listener = self.client.another()
        if config.requirepass:
            for client in (self.client, self._listener):
                client("AUTH", config.requirepass)
        self._listener("PSUBSCRIBE", "*")
        self._node.start()
        self._exchange()
        self.run(TICK_MS)

    # What a client sees

    def __call__(self, command: str) -> Any:
        reply = self.client(*command.split())
        self._exchange()
        return reply

    def do(self, subcommand: str) -> None:
        """Run a subcommand of SENTINEL, which must succeed."""
        assert self(f"SENTINEL {subcommand}") == b"OK"

    def named_primary(self, group: str = "m") -> Server:
        """Return the server whose address clients are given."""
        host, port = self(f"SENTINEL GET-MASTER-ADDR-BY-NAME {group}")
        return self.stubs[host.decode(), int(port)]

    def state(self, member: Stub, group: str = "m") -> dict[str, str]:
        """Return the one entry that SENTINEL MASTER, REPLICAS and SENTINELS have for a member."""
        entries = [self(f"SENTINEL MASTER {group}")]
        entries += self(f"SENTINEL REPLICAS {group}") + self(f"SENTINEL SENTINELS {group}")
        [found] = [each for each in map(as_dict, entries) if each["port"] == str(member.port)]
        return found

    def info(self, field: str) -> str:
        """Return a field of INFO."""
        _, *lines = self("INFO sentinel").decode().splitlines()
        return dict(line.split(":", 1) for line in lines)[field]

    # Time

    @property
    def now_ms(self) -> int:
        return self.clock.monotonic_ms

    @property
    def due_ms(self) -> int | None:
        """When the Sentinel wants to be woken."""
        return self._node.engine.deadline_ms()

    def run(self, duration_ms: int, until: Callable[[], object] = lambda: False) -> None:
        """Let time pass, and stop early if ``until`` becomes true."""
        end_ms = self.now_ms + duration_ms
        while self.now_ms < end_ms and not until():
            step_ms = min(self.due_ms or end_ms, end_ms) - self.now_ms
            self.client.tick(max(step_ms, 1))
            self._exchange()

    def time_until(self, prefix: str, receiver: Stub | None = None) -> int:
        """Run until the next such notification, or command to ``receiver``. Return the duration."""
        journal = self.events if receiver is None else receiver.received
        start_ms = self.now_ms
        count = len(journal.texts(prefix))
        self.run(PATIENCE_MS, until=lambda: len(journal.texts(prefix)) > count)
        assert len(journal.texts(prefix)) > count, f"no {prefix} after {self.events.texts()}"
        return self.now_ms - start_ms

    def wait_for(self, prefix: str, receiver: Stub | None = None) -> None:
        """Run until the next such notification, or command to ``receiver``."""
        self.time_until(prefix, receiver)

    def stall(self, late_ms: int) -> None:
        """Wake the Sentinel that much later than it wants to be woken."""
        self.client.tick(self.due_ms - self.now_ms + late_ms)
        self._exchange()

    def shift_wall_clock(self, by_ms: int) -> None:
        """Set the wall clock, and let the Sentinel notice that."""
        self.clock.time_ms += by_ms
        self(f"{ASK} {self.primary.address} 0 *")

    # The network

    def deliver(self, event: Event) -> None:
        self.inbox.append(event)
        self._exchange()

    def deliver_with_request(self, event: Event, command: str) -> None:
        """Deliver a link event and then a client's command, in one batch."""
        engine = self._node.engine
        engine.begin_batch()
        self._node.service.deliver(event)
        engine.feed(self.client.another().session, f"{command}\r\n".encode())
        engine.end_batch()
        self._exchange()

    def _exchange(self) -> None:
        """Carry requests and replies until none is left."""
        engine, service = self._node.engine, self._node.service
        while True:
            for action in service.take_actions():
                self._perform(action)
            while self.shell.lookups:
                name = self.shell.lookups.pop(0)
                self.inbox.append(Resolved(name, (name.removesuffix(DOMAIN),)))
            engine.deadline_ms()  # An event loop asks for it after each batch.
            if not self.inbox:
                break
            engine.begin_batch()
            while self.inbox:
                service.deliver(self.inbox.pop(0))
            engine.end_batch()
        for _, _, channel, message in self._listener.replies():
            self.events.append(Record(self.now_ms, f"{channel.decode()} {message.decode()}"))

    def _perform(self, action: Any) -> None:
        if isinstance(action, Connect):
            self.connects.append(action)
            stub = self.stubs.get((action.host, action.port))
            if stub is not None and stub.is_up:
                self.links[action.link] = stub
                ends = Address(f"{stub.host}:{stub.port}", f"{OWN_IP}:50000")
                self.inbox.append(Connected(action.link, ends))
            else:
                self.inbox.append(Lost(action.link, "Connection refused", is_refused=True))
        elif isinstance(action, Send):
            self.links[action.link].receive(action.link, action.data)
        else:
            del self.links[action.link]


def as_dict(reply: list[Any]) -> dict[str, Any]:
    """Return a flat list of names and values as a dictionary, with its strings decoded."""
    words = [each.decode() if isinstance(each, bytes) else each for each in reply]
    return dict(zip(words[::2], words[1::2], strict=True))
