"""Blocking calls from one simulated server to another, as MIGRATE makes them.

A simulated process cannot block in the middle of a batch. So the target runs the requests at once,
and the caller is then suspended for as long as the call would have taken. If the target cannot run
now, or a route is blocked, the caller gets no reply and is suspended until its timeout.
"""

from typing import TYPE_CHECKING

from pyredis.lab.world.world import US_PER_MS
from pyredis.protocol.client.replies import Failure, ReplyReader

if TYPE_CHECKING:
    from pyredis.lab.nodes.node import SimNode


class BlockingCall:
    """A ``BlockingConnection`` between two simulated hosts."""

    def __init__(self, caller: SimNode, host: str, port: int, timeout_ms: int) -> None:
        """Connect. Raises LookupError for an unknown host, and OSError on a timeout or refusal."""
        self._caller = caller
        self._timeout_us = timeout_ms * US_PER_MS
        network = caller.network
        found = network.find(host)
        if found is None:
            raise LookupError(host)
        self._routes = network.route(caller.host, found), network.route(found, caller.host)
        self._target = found.node
        self._lines: list[bytes] = []
        if not found.powered or any(route.blocked for route in self._routes):
            self._time_out()
        if port not in found.ports:
            raise ConnectionRefusedError
        self._wait_round_trip()

    def _time_out(self) -> None:
        self._caller.hold(self._timeout_us)
        self._caller.record_fault(self._timeout_us)
        raise TimeoutError

    def _wait_round_trip(self) -> None:
        """Suspend the caller for one network round trip."""
        duration_us = sum(route.delay_us(route.draw(), 0) for route in self._routes)
        self._caller.hold(duration_us)
        if any(route.is_faulty for route in self._routes):  # it answers nobody meanwhile
            self._caller.record_fault(duration_us)

    def send(self, data: bytes) -> None:
        """Run RESP requests on the target at once, and queue the replies for ``read_line``."""
        reader = ReplyReader()  # a request looks like a reply that is a list
        reader.receive(data)
        requests = [[word for word in each if isinstance(word, bytes)] for each in reader.replies()]
        replies = self._target.answer(requests, f"call from {self._caller.name}")
        for reply in replies:
            self._lines.append(b"-" + reply.encode() if isinstance(reply, Failure) else b"+")

    def read_line(self) -> bytes:
        """Return the next reply: an error line, or b"+" for success. Raises TimeoutError."""
        if not self._lines:
            self._time_out()
        return self._lines.pop(0)

    def close(self) -> None:
        """End the call, charging the caller one round trip for the requests and replies."""
        self._wait_round_trip()
