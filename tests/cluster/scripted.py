"""One whole cluster node in virtual time, among peers that the test plays.

    node = Node("primary_a")
    node.replica_a1.take_over(NEXT_EPOCH)
    assert node("GET", KEY_A) == node.replica_a1.moved(0)

The node is built as the server builds it, with Redis' own defaults. A test reaches it only from
outside: through clients, packets, its replication link and its disk. The members are those of
``rig.py``. A peer answers pings, and otherwise does only what the test says.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from random import Random
from typing import Any

from pyredis.base.interfaces.machine import (
    Accepted,
    Address,
    Close,
    Connect,
    Connected,
    Event,
    Lost,
    Received,
    Send,
)
from pyredis.base.interfaces.system import ManualClock
from pyredis.cluster.model import messages, slots
from pyredis.cluster.model.messages import Body, Failure, Gossip, Header, Heartbeat, Message
from pyredis.cluster.model.packets import decode, encode
from pyredis.cluster.server.kind import ClusterKind
from pyredis.config.config import Config
from pyredis.protocol.client.info import parse_info
from pyredis.protocol.nodes import Line, read_line
from pyredis.protocol.resp import encode_command
from pyredis.server.assembly import Ports, build_node, load_and_start
from pyredis.server.inmemory.disk import SimDisk
from pyredis.server.inmemory.files import MemoryFiles
from tests.cluster import rig
from tests.support import EngineClient, to_argv
from tests.support.cluster_node import Shell
from tests.support.disks import ManualChildren

# The defaults and constants of Redis.
NODE_TIMEOUT_MS = 15_000
CRON_MS = 100
START_DELAY_MS = 2000
ELECTION_DELAY_MAX_MS = 999
MANUAL_TIMEOUT_MS = 5000

KEY_A = b"{%b}" % slots.tag_of(0)
KEY_A_OTHER_SLOT = b"{%b}" % slots.tag_of(1)
KEY_B = b"{%b}" % slots.tag_of(100)
DOWN = b"CLUSTERDOWN The cluster is down"
SYNC_OFFSET = 1000  # the replication offset of a replica after ``Node.synchronize``
REPLICATION_ID = b"1" * 40
EMPTY_RDB = b"REDIS0009\xff" + bytes(8)


class NodesConf(Shell):
    """A shell that also knows what a power cut would leave of ``nodes.conf``."""

    def __init__(self, text: str) -> None:
        self.text = self.synced_text = text
        self.unsent: dict[int, int] = {}  # the size of each link's send buffer
        self.lost: list[Lost] = []

    def load(self) -> str:
        return self.text

    def save(self, text: str, is_synced: bool) -> None:
        super().save(text, is_synced)
        if is_synced:
            self.synced_text = text

    def unsent_bytes(self, link: int) -> int:
        return self.unsent.get(link, 0)

    def give_up(self, link: int, reason: str) -> None:
        self.lost.append(Lost(link, reason))


class Peer:
    """A member of the cluster as it sees itself. Its attributes go into its next message."""

    def __init__(
        self, node: Node, name: str, owned: int = 0, epoch: int = 0, primary: Peer | None = None
    ) -> None:
        node.members.append(self)
        self.node = node
        self.number = len(node.members)
        self.id = rig.NODE_IDS[name]
        self.host = f"10.0.0.{self.number}"
        self.port = 7000 + self.number
        self.bus_port = 17_000 + self.number
        self.tls_port = 0
        self.slots = owned
        self.config_epoch = epoch
        self.current_epoch = rig.CURRENT_EPOCH
        self.primary = primary
        self.offset = 0
        self.flags = 0
        self.is_silent = False
        self.link = 0  # the latest link that the node has opened to this peer
        self.has_own_link = False
        self.inbox: list[Message] = []

    def packet(self, kind: int, body: Body = None, message_flags: int = 0) -> bytes:
        shard = self.primary or self
        header = Header(
            node_id=self.id,
            config_epoch=shard.config_epoch,
            slots=shard.slots,
            primary_id=self.primary.id if self.primary else "",
            host="",
            port=self.port,
            other_port=self.tls_port,
            bus_port=self.bus_port,
            flags=self.flags,
            is_ok=True,
        )
        if body is None and kind <= messages.MEET:
            body = Heartbeat()
        message_flags |= messages.EXT_DATA
        return encode(Message(kind, header, self.current_epoch, self.offset, message_flags, body))

    def send(self, kind: int, body: Body = None, message_flags: int = 0) -> None:
        """Send the node a message, on the link that this peer has opened."""
        if not self.has_own_link:
            self.has_own_link = True
            self.node.links[-self.number] = self
            me = self.node.me
            ends = Address(f"{self.host}:50000", f"{me.host}:{me.bus_port}")
            self.node.deliver(Accepted(-self.number, ends))
        self.node.deliver(Received(-self.number, self.packet(kind, body, message_flags)))

    def received(self, kind: int) -> list[Message]:
        """Return and forget the messages of this type that the node has sent to this peer."""
        found = [each for each in self.inbox if each.type == kind]
        self.inbox = [each for each in self.inbox if each.type != kind]
        return found

    def ping(self) -> Message:
        """Ping the node, and return its answer."""
        self.send(messages.PING)
        return self.received(messages.PONG)[-1]

    def recover(self) -> None:
        """End the silence with an answer to the node's ping."""
        self.is_silent = False
        self.node.deliver(Received(self.link, self.packet(messages.PONG)))

    def gossip(self, flags: int, *about: Peer) -> None:
        """Send a heartbeat in which the nodes ``about`` have these flags."""
        entries = [
            Gossip(
                each.id.encode(),
                0,
                0,
                each.host.encode(),
                each.port,
                each.bus_port,
                flags,
                each.tls_port,
            )
            for each in about
        ]
        self.send(messages.PING, Heartbeat(tuple(entries)))

    def declare_failed(self, other: Peer) -> None:
        """Silence ``other``, and tell the node that a majority cannot reach it."""
        other.is_silent = True
        self.send(messages.FAIL, Failure(other.id))

    def claim(self, more_slots: int, epoch: int) -> None:
        """Announce further slots with a new config epoch."""
        self.slots |= more_slots
        self.config_epoch = self.current_epoch = epoch
        self.send(messages.PONG)

    def take_over(self, epoch: int) -> None:
        """Announce that this replica has replaced its primary."""
        assert self.primary is not None
        inherited = self.primary.slots
        self.primary = None
        self.claim(inherited, epoch)

    def follow(self, primary: Peer) -> None:
        """Announce that this peer is now a replica of ``primary``."""
        self.primary = primary
        self.slots = 0
        self.send(messages.PONG)

    def gets_vote(self, epoch: int, message_flags: int = 0) -> bool:
        """Request the node's vote in ``epoch``, and return whether it arrives."""
        self.current_epoch = epoch
        self.send(messages.AUTH_REQUEST, message_flags=message_flags)
        return epoch in [vote.current_epoch for vote in self.received(messages.AUTH_ACK)]

    def vote(self) -> None:
        """Grant the one request for a vote that this peer has received."""
        [request] = self.received(messages.AUTH_REQUEST)
        self.current_epoch = request.current_epoch
        self.send(messages.AUTH_ACK)

    def moved(self, slot: int) -> bytes:
        return f"MOVED {slot} {self.host}:{self.port}".encode()

    def ask(self, slot: int) -> bytes:
        return f"ASK {slot} {self.host}:{self.port}".encode()


class Node:
    """The member named ``me``, ready to serve. Calling it runs a command."""

    def __init__(self, me: str, **settings: Any) -> None:
        self.members: list[Peer] = []
        self.primary_a = Peer(self, "primary_a", rig.SLOTS_A, rig.EPOCH_A)
        self.primary_b = Peer(self, "primary_b", rig.SLOTS_B, rig.EPOCH_B)
        self.primary_c = Peer(self, "primary_c", rig.SLOTS_C, rig.EPOCH_C)
        self.replica_a1 = Peer(self, "replica_a1", primary=self.primary_a)
        self.replica_a2 = Peer(self, "replica_a2", primary=self.primary_a)
        self.replica_b = Peer(self, "replica_b", primary=self.primary_b)
        self.me: Peer = getattr(self, me)
        self.peers = [each for each in self.members if each is not self.me]
        self.clock = ManualClock()
        self.disk = SimDisk()
        self.shell = NodesConf(self._initial_file())
        self._settings = {"port": self.me.port, **settings}
        self._events: list[Event] = []
        self._is_collecting = False
        self._start()
        self.wait(START_DELAY_MS)
        self.receivers(messages.PONG)  # A primary announces its epoch once it has heard them all.

    def _initial_file(self) -> str:
        lines = []
        for each in self.members:
            shard = each.primary or each
            address = f"{each.host}:{each.port}@{each.bus_port},,shard-id={shard.id}"
            myself = "myself," if each is self.me else ""
            role = f"slave {shard.id}" if each.primary else "master -"
            claim = f"{shard.config_epoch} connected {slots.describe(each.slots)}"
            lines.append(f"{each.id} {address} {myself}{role} 0 0 {claim}\n")
        return "".join(lines) + f"vars currentEpoch {rig.CURRENT_EPOCH} lastVoteEpoch 0\n"

    def _start(self) -> None:
        config = Config()
        config.cluster_enabled = True
        config.set([(name.replace("_", "-"), str(value)) for name, value in self._settings.items()])
        ports = Ports(self.clock, Random(1), self.disk, ManualChildren(auto=True), MemoryFiles())
        self.server = build_node(ClusterKind(self.shell), config, ports)
        self.links: dict[int, Peer] = {}
        for peer in self.peers:
            peer.has_own_link = False
        self.client = EngineClient(self.server, self.clock)
        load_and_start(self.server)
        self.wait(0)

    def restart(self, *, is_power_cut: bool = False) -> None:
        """Kill the node and start it. A power cut also undoes unsynced writes of ``nodes.conf``."""
        if is_power_cut:
            self.shell.text = self.shell.synced_text
        self.disk.kill()
        self._start()

    # Time and the bus

    def wait(self, duration_ms: int) -> None:
        """Let time pass in one jump. If that is a period or more, the cron runs at its end."""
        self.client.tick(duration_ms)
        self.settle()

    def run_server_cron(self) -> None:
        """Run the periodic jobs of the data node, which ``wait`` leaves out."""
        with self._batch():
            self.server.engine.cron()
        self.settle()

    def time_out(self, *peers: Peer) -> None:
        """Silence ``peers`` until the node has flagged them PFAIL and has reconnected to them."""
        for peer in peers:
            peer.is_silent = True
        self.wait(NODE_TIMEOUT_MS // 2 + 1)
        self.wait(NODE_TIMEOUT_MS + 1)
        self.wait(CRON_MS)

    def deliver(self, event: Event) -> None:
        self._events.append(event)
        if not self._is_collecting:
            self.settle()

    @contextmanager
    def at_once(self) -> Iterator[None]:
        """Deliver the messages that peers send inside this block in one batch."""
        self._is_collecting = True
        yield
        self._is_collecting = False
        self.settle()

    @contextmanager
    def _batch(self) -> Iterator[None]:
        self.server.engine.begin_batch()
        yield
        self.server.engine.end_batch()

    def settle(self) -> None:
        """Exchange packets until none is in flight."""
        while True:
            for action in self.server.service.take_actions():
                self._perform(action)
            events = [*self._events, *self.shell.lost]
            self._events.clear()
            self.shell.lost.clear()
            if not events:
                return
            with self._batch():
                for event in events:
                    self.server.service.deliver(event)

    def _perform(self, action: object) -> None:
        if isinstance(action, Connect):
            for peer in self.peers:
                if (peer.host, peer.bus_port) == (action.host, action.port):
                    peer.link = action.link
                    self.links[action.link] = peer
                    self._events.append(Connected(action.link, Address("", "")))
        elif isinstance(action, Close) and action.link < 0:
            self.links[action.link].has_own_link = False
        elif isinstance(action, Send):
            peer, message = self.links[action.link], decode(action.data)
            peer.inbox.append(message)
            if message.type in (messages.PING, messages.MEET) and not peer.is_silent:
                self._events.append(Received(action.link, peer.packet(messages.PONG)))

    def receivers(self, kind: int) -> list[Peer]:
        """Return the peers that have received a message of this type, and forget those messages."""
        return [peer for peer in self.peers if peer.received(kind)]

    # Replication

    def synchronize(self) -> None:
        """Play the primary to which this replica is connecting: send it an empty snapshot."""
        replication = self.server.replication
        attempts = [each for each in replication.take_actions() if isinstance(each, Connect)]
        self._primary_link = attempts[-1].link
        with self._batch():
            replication.deliver(Connected(self._primary_link, Address("", "")))
        self._send_as_primary(b"+PONG\r\n")
        sent = b"".join(each.data for each in replication.take_actions() if isinstance(each, Send))
        self._send_as_primary(b"+OK\r\n" * sent.count(b"REPLCONF"))
        self._send_as_primary(b"+FULLRESYNC %b %d\r\n" % (REPLICATION_ID, SYNC_OFFSET))
        self._send_as_primary(b"$%d\r\n%b" % (len(EMPTY_RDB), EMPTY_RDB))
        self.wait(1)
        assert self("ROLE")[3] == b"connected"

    def replicate(self, *command: Any) -> None:
        """Send this replica a command of the replication stream."""
        self._send_as_primary(encode_command(to_argv(command)))

    def lose_replication_link(self) -> None:
        with self._batch():
            self.server.replication.deliver(Lost(self._primary_link))

    def _send_as_primary(self, data: bytes) -> None:
        with self._batch():
            self.server.replication.deliver(Received(self._primary_link, data))
        self.settle()

    # Clients

    def __call__(self, *command: Any) -> Any:
        reply = self.client(*command)
        self.settle()
        return reply

    def waiting_client(self, *command: Any) -> EngineClient:
        """Return a new client, which has sent ``command`` and has no reply yet."""
        client = self.client.another()
        client.send(*command)
        self.settle()
        assert client.replies() == []
        return client

    def info(self, field: str) -> str:
        """Return a field of CLUSTER INFO."""
        return parse_info(self("CLUSTER", "INFO"))[field]

    def view(self) -> dict[str, Line]:
        """Return the lines of CLUSTER NODES by ID."""
        lines = map(read_line, self("CLUSTER", "NODES").decode().splitlines())
        return {line.id: line for line in lines}

    def flagged(self, flag: str) -> list[Peer]:
        """Return the peers that have ``flag`` in CLUSTER NODES."""
        view = self.view()
        return [peer for peer in self.peers if flag in view[peer.id].flags]

    def source(self) -> Peer | None:
        """Return the peer from which the node replicates according to ROLE; None for a primary."""
        role = self("ROLE")
        if role[0] == b"master":
            return None
        return next(peer for peer in self.peers if role[1:3] == [peer.host.encode(), peer.port])


def synchronized_replica(**settings: Any) -> Node:
    """Return ``replica_a1`` after it has synchronized with its primary."""
    node = Node("replica_a1", **settings)
    node.synchronize()
    return node
