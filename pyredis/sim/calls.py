"""Calls of another server for which a process waits, as MIGRATE does.

A simulated process cannot wait in the middle of a batch. So the called one works at once, and the
caller is held for as long as the call would have taken. If the called process cannot work now, or
the way there or back is blocked, the caller gets no reply, and is held until its patience is over.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pyredis.protocol.replies import Failure, ReplyReader
from pyredis.sim.world import US_PER_MS

if TYPE_CHECKING:
    from pyredis.sim.node import Node


class Call:
    """A ``Line`` between two machines."""

    def __init__(self, caller: Node, host: str, port: int, timeout_ms: int) -> None:
        """Raises LookupError for an unknown host, OSError if it does not answer."""
        self._caller = caller
        self._timeout_us = timeout_ms * US_PER_MS
        network = caller.network
        found = network.find(host)
        if found is None:
            raise LookupError(host)
        self._ways = network.route(caller.host, found), network.route(found, caller.host)
        self._target = found.machine
        self._lines: list[bytes] = []
        if not found.powered or any(way.blocked for way in self._ways):
            self._wait_in_vain()
        if port not in found.ports:
            raise ConnectionRefusedError
        self._pass_through()

    def _wait_in_vain(self) -> None:
        self._caller.hold(self._timeout_us)
        self._caller.disturb(self._timeout_us)
        raise TimeoutError

    def _pass_through(self) -> None:
        """Something goes there, and something comes back."""
        self._caller.hold(sum(way.delay_us(way.draw(), 0) for way in self._ways))

    def send(self, data: bytes) -> None:
        """Send requests, which are answered at once."""
        reader = ReplyReader()  # a request looks like a reply that is a list
        reader.receive(data)
        requests = [[word for word in each if isinstance(word, bytes)] for each in reader.replies()]
        replies = self._target.answer(requests, f"call from {self._caller.name}")
        for reply in replies:
            self._lines.append(b"-" + reply.encode() if isinstance(reply, Failure) else b"+")

    def read_line(self) -> bytes:
        """The first line of the next reply: an error, or an empty one that stands for success."""
        if not self._lines:
            self._wait_in_vain()
        return self._lines.pop(0)

    def close(self) -> None:
        """The replies have come, or are not waited for."""
        self._pass_through()
