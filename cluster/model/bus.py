"""The cluster bus: the links between nodes, and sending and receiving on them.

Every node opens an outbound link to every other and sends its messages on it, so each pair of nodes
has two links. Only a PONG is sent back on the link that its PING arrived on.

Only this module knows how messages are transported. The rules call ``cluster.send`` and get
messages from ``rules/dispatch.py``, so they would work with another transport.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING, Final

from pyredis.base.interfaces.machine import Close, Connect, Send
from pyredis.cluster.model.messages import Message
from pyredis.cluster.model.packets import PacketError, PacketReader, decode, encode

if TYPE_CHECKING:
    from pyredis.cluster.model.actions import Action
    from pyredis.cluster.model.nodes import KnownNode, Peer

DROP_NONE: Final = -1
DROP_ALL: Final = -2


class Link:
    """One inbound or outbound bus connection (``clusterLink`` in Redis)."""

    def __init__(
        self, number: int, now_ms: int, wall_ms: int, peer: Peer | None, host: str
    ) -> None:
        self.number = number
        self.since_ms = now_ms
        self.created_wall_ms = wall_ms  # the same instant as Unix time, for CLUSTER LINKS
        self.peer = peer  # the peer of an outbound link; None if inbound
        self.sender: KnownNode | None = None  # the peer of an inbound link, once it is known
        self.is_open = peer is None
        self.queued: list[Send] = []  # what was sent while it was still connecting
        self.host = host  # the address of the other end
        self.local_host = ""  # the address of our end
        self.reader = PacketReader()


class Bus:
    """All bus links of one node, with message counters."""

    def __init__(self, actions: list[Action], wall_ms: Callable[[], int]) -> None:
        self.links: dict[int, Link] = {}
        self.sent: Counter[int] = Counter()  # messages by type
        self.received: Counter[int] = Counter()
        self.overflows = 0  # links closed by cluster-link-sendbuf-limit
        self.dropped_type = DROP_NONE  # set by DEBUG DROP-CLUSTER-PACKET-FILTER
        self._actions = actions
        self._wall_ms = wall_ms
        self._count = 0

    def open(self, now_ms: int, peer: Peer, host: str, *, tls: bool) -> Link:
        """Ask the driver to connect to ``peer`` at ``host``, an IP address or a host name."""
        self._count += 1
        peer.link = self.links[self._count] = Link(self._count, now_ms, self._wall_ms(), peer, host)
        self._actions.append(Connect(self._count, host, peer.bus_port, tls))
        return peer.link

    def on_connected(self, link: Link) -> None:
        """Mark an outbound link as open, and send what has been waiting for that."""
        link.is_open = True
        self._actions += link.queued
        link.queued.clear()

    def accept(self, now_ms: int, number: int, host: str, local_host: str) -> None:
        """Register an inbound link."""
        link = self.links[number] = Link(number, now_ms, self._wall_ms(), None, host)
        link.local_host = local_host

    def close(self, link: Link) -> None:
        """Unregister a link, and ask the driver to close it."""
        if self.forget(link.number) is not None:
            self._actions.append(Close(link.number))

    def forget(self, number: int) -> Link | None:
        """Unregister a link and return it; None if it is not registered."""
        link = self.links.pop(number, None)
        if link is not None:
            link.is_open = False
            if link.peer is not None:
                link.peer.link = None
            elif link.sender is not None:
                link.sender.inbound = None
        return link

    def receive(self, link: Link, data: bytes) -> Iterator[Message]:
        """Yield the messages that ``data`` completes, skipping bad packets. Raises StreamError."""
        for packet in link.reader.feed(data):
            if not link.is_open:
                return  # Handling the previous message has closed the link.
            try:
                message = decode(packet)
            except PacketError:
                continue
            self.received[message.type] += 1
            if self.dropped_type not in (message.type, DROP_ALL):
                yield message

    def send(self, links: list[Link], message: Message) -> None:
        """Send a message on each of ``links``. One that is still connecting keeps it till then."""
        for link, send in zip(links, self.prepare(links, message), strict=True):
            if link.is_open:
                self._actions.append(send)
            else:
                link.queued.append(send)

    def prepare(self, links: Iterable[Link], message: Message) -> list[Send]:
        """Encode and count a message, and return its ``Send`` actions without queuing them."""
        packet = encode(message)
        sends = [Send(link.number, packet) for link in links]
        self.sent[message.type] += len(sends)
        return sends
