"""One of a Sentinel's links to a server, without a network."""

from typing import Any

from pyredis.base.interfaces.machine import Address, Send
from pyredis.protocol.requests import RequestReader
from pyredis.sentinel.model.actions import Outbox
from pyredis.sentinel.model.links import Link
from pyredis.sentinel.model.names import Names
from pyredis.sentinel.model.settings import Periods

ENDS = Address("10.0.0.1:6379", "10.0.0.9:5000")


class LinkHarness:
    """A link to a data node, with access to the actions that it queues."""

    def __init__(
        self, *, subscribes: bool = True, password: str = "", host: str = "10.0.0.1"
    ) -> None:
        self.outbox = Outbox()
        self.received: list[bytes] = []
        self.now_ms = 1_000_000
        self.renamed = {"CLIENT": "zz"}
        self.link = Link(
            self.now_ms,
            self.outbox,
            Names(self.outbox),
            Periods(),
            host,
            6379,
            "sentinel-12345678",
            lambda: ("user" if password else "", password),
            self.renamed,
            (lambda now_ms, payload: self.received.append(payload)) if subscribes else None,
        )

    def run_rules(self, after_ms: int = 0) -> list[Any]:
        self.now_ms += after_ms
        self.link.maintain(self.now_ms, 1000)
        return self.take()

    def take(self) -> list[Any]:
        found: list[Any] = []
        for action in self.outbox.take():
            if isinstance(action, Send):
                reader = RequestReader()
                reader.receive(action.data)
                while (argv := reader.next()) is not None:
                    found.append(b" ".join(argv).decode())
            else:
                found.append(type(action))
        return found

    def connect(self, ends: Address = ENDS) -> list[Any]:
        connection = self.outbox.connections[max(self.outbox.connections)]
        self.link.connected(self.now_ms, connection, ends)
        return self.take()

    def answer(self, data: bytes) -> None:
        self.link.received(self.now_ms, self.link.commands, data)
