"""A connection to an in-process node, as a pair of byte streams without a socket."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pyredis.base.interfaces.machine import Address
    from pyredis.engine.sessions.session import Session
    from pyredis.protocol.resp import RequestReader
    from pyredis.testing.node import InProcessNode


class Channel:
    """One connection. The client calls ``write`` and ``close``, and consumes ``output``.

    ``is_client`` is False for a connection from another node, which is exempt from injected faults
    and from the command history.
    """

    def __init__(self, node: InProcessNode, address: Address, is_client: bool) -> None:
        self.node = node
        self.address = address
        self.is_client = is_client
        self.output = bytearray()  # replies that the client has not read yet
        self.eof = False  # the node has closed the connection; ``output`` is still readable
        self.on_output: Callable[[], None] | None = None  # called when either of them changes
        # The node's side:
        self.session: Session | None = None  # None until accepted, and after closing
        self.reader: RequestReader | None = None  # parses the requests for the history
        self.delayed: deque[tuple[int, bytes | None]] = deque()  # (monotonic ms, data or EOF)
        self.loses_exec_reply = False
        self.sendable_chunks: int | None = None  # the rest of ``session.out`` is a lost reply

    def write(self, data: bytes) -> None:
        """Queue request bytes. They are executed by the next ``Runtime.run``."""
        self.node.later(self.node.receive, self, data)

    def close(self) -> None:
        """Queue the closing of the connection.

        This takes no lock and runs no batch, because the garbage collector can call it through a
        client's ``__del__`` at any point, even in the middle of a batch.
        """
        self.on_output = None
        if not self.eof:
            self.node.later(self.node.disconnect, self)

    def is_readable(self) -> bool:
        """Return whether a read would return at once, with data or with EOF."""
        return bool(self.output) or self.eof

    def take(self, size: int) -> bytes:
        """Remove and return up to ``size`` bytes of output."""
        output = self.output
        data = bytes(output if len(output) <= size else output[:size])
        del output[:size]
        return data

    def deliver(self, data: bytes | None) -> None:
        """Make reply bytes, or EOF if ``data`` is None, visible to the client."""
        if data is None:
            self.eof = True
        else:
            self.output += data
        if self.on_output is not None:
            self.on_output()
