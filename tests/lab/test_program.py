"""A simulated host can run any ``SimProgram``, here one that polls a data server for its role.

The example has the parts of any monitoring program: an outgoing link, a durable file and a
listening port.
"""

import pytest

from pyredis.base.interfaces.machine import Close, Connect, Connected, Event, Lost, Received, Send
from pyredis.lab.nodes.links import SimLinks
from pyredis.lab.nodes.node import OnReply, ProcessState, SimNode
from pyredis.lab.nodes.server import PORT, SimDataNode
from pyredis.lab.world.network import Endpoint, SimNetwork
from pyredis.lab.world.trace import Trace
from pyredis.lab.world.world import US_PER_MS, World
from pyredis.protocol.client.replies import ReplyReader

WATCHER_PORT = 26379


class Watcher:
    """A program that sends ROLE ten times a second, and serves the last result to clients."""

    hz = 10

    def __init__(self, node: SimNode) -> None:
        self.node = node
        self.links = SimLinks(node, self.step)
        self.link = 0
        self.up = False
        self.reply_count = 0
        self.replies = ReplyReader()

    def start(self) -> None:
        self.node.listen(WATCHER_PORT)
        self.cron()

    def begin_batch(self) -> None:
        """Do nothing: this program needs no preparation before it handles events."""

    def end_batch(self) -> None:
        """Do nothing: this program has no work left after it has handled events."""

    def emit(self) -> None:
        """Do nothing: output is sent at once."""

    def cron(self) -> None:
        if self.up:
            self.links.perform(Send(self.link, b"ROLE\r\n"))
        else:
            self.links.perform(Close(self.link))
            self.link += 1
            self.replies = ReplyReader()
            self.links.perform(Connect(self.link, "a", PORT))

    def step(self, event: Event) -> None:
        if isinstance(event, Connected):
            self.up = True
        elif isinstance(event, Lost):
            self.up = False
        elif isinstance(event, Received):
            self.replies.receive(event.data)
            for role, *_ in self.replies.replies():
                self.note(role)

    def note(self, role: bytes) -> None:
        self.reply_count += 1
        if self.node.files.read(self.node.path) != role:
            self.node.files.replace(self.node.path, role)
            self.node.log("notice", f"a is a {role.decode()}")

    def accepted(self, endpoint: Endpoint) -> None:
        endpoint.send(self.node.files.read(self.node.path))

    def opened(self, endpoint: Endpoint) -> None:
        self.links.opened(endpoint)

    def received(self, endpoint: Endpoint, data: bytes) -> None:
        self.links.received(endpoint, data)

    def lost(self, endpoint: Endpoint, reason: str) -> None:
        self.links.lost(endpoint, reason)

    def drained(self, endpoint: Endpoint) -> None:
        """Do nothing: the send queue never fills."""

    def command(self, argv: list[bytes], on_reply: OnReply, connection: str) -> None:
        on_reply(self.reply_count)

    def ended(self) -> None:
        self.up = False

    def release(self) -> None:
        """Do nothing: no objects are shared between runs."""


class Client:
    """A client on another host that records what it receives."""

    def __init__(self) -> None:
        self.data = b""

    def opened(self, endpoint: Endpoint) -> None:
        """Do nothing: the client only waits for data once it is connected."""

    def received(self, endpoint: Endpoint, data: bytes) -> None:
        self.data += data

    def lost(self, endpoint: Endpoint, reason: str) -> None:
        self.data += reason.encode()

    def drained(self, endpoint: Endpoint) -> None:
        """Do nothing: the client sends no data."""


class Pair:
    """A simulated data server, and a program that polls it with ROLE."""

    def __init__(self) -> None:
        self.world, self.trace = World(1), Trace()
        self.network = SimNetwork(self.world, self.trace)
        self.server = SimDataNode(self.world, self.network, self.trace, "a", 1)
        self.watcher = SimNode(
            self.world, self.network, self.trace, "s", 2, self.watch, ["unknown"]
        )
        for node in (self.server, self.watcher):
            node.boot()
        self.run_ms(1000)

    def watch(self) -> Watcher:
        return Watcher(self.watcher)

    def run_ms(self, duration_ms: int) -> None:
        self.world.run(self.world.now_us + duration_ms * US_PER_MS)

    @property
    def log(self) -> list[str]:
        return [text for _, _, text in self.watcher.lines]


@pytest.fixture
def pair() -> Pair:
    return Pair()


def test_a_program_opens_and_accepts_connections(pair: Pair) -> None:
    assert pair.log == ["a is a master"]
    assert pair.watcher.ask_now("COUNT") >= 5
    client = Client()
    pair.network.connect(client, pair.network.host("v"), "s", WATCHER_PORT)
    pair.run_ms(100)
    assert client.data == b"master"


def test_a_program_can_be_paused_and_restarted(pair: Pair) -> None:
    pair.watcher.pause()
    pair.run_ms(1000)
    pair.server.ask_now("REPLICAOF", "b", "6379")
    pair.run_ms(1000)
    assert pair.log == ["a is a master"]
    pair.watcher.resume()
    pair.run_ms(1000)
    assert pair.log == ["a is a master", "a is a slave"]
    first = pair.watcher.program
    pair.watcher.power_off()
    assert pair.watcher.state is ProcessState.DOWN
    pair.watcher.boot()
    pair.run_ms(1000)
    assert pair.watcher.program is not first
    assert pair.log == ["a is a master", "a is a slave"]  # the role was in its file
    assert pair.watcher.incarnation == 2


def test_exceptions_of_a_program_are_reported_as_defects(pair: Pair) -> None:
    defects: list[str] = []
    pair.watcher.on_defect = defects.append
    pair.watcher.files.disk.faults["create"] = 5
    pair.server.ask_now("REPLICAOF", "b", "6379")
    pair.run_ms(1000)
    assert "Input/output error" in defects[0]
    assert pair.watcher.state is ProcessState.DOWN
    assert pair.watcher.exited_unexpectedly
