"""Links between nodes, and what goes over them.

Every node opens a link to every other, and uses it for what it has to say; so there are two between
any two nodes. Only PONG goes back by the link on which it was asked for.

This is the one place that knows how messages travel. The rules say ``cluster.tell(node, ...)`` and
get messages from ``reception.py``; they would not notice another kind of bus.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Final

from cluster.messages import Message
from cluster.packets import PacketError, PacketReader, decode, encode
from pyredis.ports.machine import Close, Connect, Send

if TYPE_CHECKING:
    from cluster.actions import Action
    from cluster.nodes import Contact, Node

DROP_NONE: Final = -1
DROP_ALL: Final = -2


class Link:
    """One connection."""

    def __init__(self, number: int, now_ms: int, contact: Contact | None, host: str = "") -> None:
        self.number = number
        self.since_ms = now_ms
        self.contact = contact  # to whom we opened it; None if the other side did
        self.sender: Node | None = None  # who opened it to us, once that is known
        self.is_open = contact is None
        self.host = host  # the address of the other end
        self.local_host = ""  # of ours
        self.reader = PacketReader()


class Bus:
    """All links of one node."""

    def __init__(self, actions: list[Action]) -> None:
        self.links: dict[int, Link] = {}
        self.sent: Counter[int] = Counter()  # messages by type
        self.received: Counter[int] = Counter()
        self.overflows = 0  # links lost since too much waited to be sent
        self.dropped_type = DROP_NONE  # set by DEBUG DROP-CLUSTER-PACKET-FILTER
        self._actions = actions
        self._count = 0

    def open(self, now_ms: int, contact: Contact, host: str, tls: bool) -> None:
        """Ask for a link to somebody who is to be at that address, or under that name."""
        self._count += 1
        contact.link = self.links[self._count] = Link(self._count, now_ms, contact, host)
        self._actions.append(Connect(self._count, host, contact.bus_port, tls))

    def accept(self, now_ms: int, number: int, host: str, local_host: str) -> None:
        """Know of a link that somebody has opened to us."""
        link = self.links[number] = Link(number, now_ms, None, host)
        link.local_host = local_host

    def close(self, link: Link) -> None:
        """End a link, for a reason of ours."""
        if self.forget(link.number) is not None:
            self._actions.append(Close(link.number))

    def forget(self, number: int) -> Link | None:
        """Strike out a link that has ended; returns it."""
        link = self.links.pop(number, None)
        if link is not None:
            link.is_open = False
            if link.contact is not None:
                link.contact.link = None
            elif link.sender is not None:
                link.sender.inbound = None
        return link

    def receive(self, link: Link, data: bytes) -> Iterator[Message]:
        """Bytes have come; returns the messages in them. Raises StreamError."""
        for packet in link.reader.feed(data):
            if not link.is_open:
                return  # closed for what the last one said
            try:
                message = decode(packet)
            except PacketError:
                continue
            self.received[message.type] += 1
            if self.dropped_type not in (message.type, DROP_ALL):
                yield message

    def send(self, links: Iterable[Link], message: Message) -> None:
        """Send a message by each of these links."""
        self._actions += self.prepare(links, message)

    def prepare(self, links: Iterable[Link], message: Message) -> list[Send]:
        """The same, to be done by the caller."""
        packet = encode(message)
        sends = [Send(link.number, packet) for link in links]
        self.sent[message.type] += len(sends)
        return sends
