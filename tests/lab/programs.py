"""The other end of a simulated connection, for tests of the network and of nodes."""

from pyredis.lab.world.network import Endpoint


class Program:
    """A fake program that records the data and events of its simulated connections."""

    def __init__(self, reads: bool = True) -> None:
        self.reads = reads
        self.data = b""
        self.ends: list[int] = []  # the offset after each delivery
        self.events: list[str] = []
        self.endpoints: list[Endpoint] = []

    def accept(self, endpoint: Endpoint) -> None:
        endpoint.owner = self
        self.endpoints.append(endpoint)

    def opened(self, endpoint: Endpoint) -> None:
        self.events.append("opened")

    def received(self, endpoint: Endpoint, data: bytes) -> None:
        self.data += data
        self.ends.append(len(self.data))
        if self.reads:
            endpoint.acknowledge(len(data))

    def lost(self, endpoint: Endpoint, reason: str) -> None:
        self.events.append(reason)

    def drained(self, endpoint: Endpoint) -> None:
        self.events.append("drained")
