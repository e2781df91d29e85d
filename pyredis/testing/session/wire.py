"""A control connection between pytest and the session's server. It carries plain values."""

from __future__ import annotations

from _socket import IPPROTO_TCP, TCP_NODELAY, socket
from marshal import dumps, loads
from typing import Any, Final, TypedDict

from pyredis.testing.recorder import Call

SECRET_BYTES: Final = 16
"""A connection begins with a secret of this size, since other users of the host can connect."""


class FaultState(TypedDict):
    """What the child reports about a fault. A message that does not apply is empty."""

    fired: bool
    hits: list[dict[str, Any]]  # as ``pack`` returns them
    failure: str  # the message of an exception of the action or of ``where``
    miss_message: str


class Undone(TypedDict):
    """What the child has undone after a test."""

    changes: list[str]  # such as "LPOP jobs" or "CONFIG SET hz"
    keys: set[bytes]


class Wire:
    """One end of a blocking connection. It closes when it is no longer referenced."""

    def __init__(self, sock: socket) -> None:
        self.sock = sock
        sock.setblocking(True)  # noqa: FBT003
        sock.setsockopt(IPPROTO_TCP, TCP_NODELAY, 1)

    def send(self, value: Any) -> None:
        """Send a value that ``marshal`` can encode. Raises OSError."""
        data = dumps(value)
        self.sock.sendall(len(data).to_bytes(8) + data)

    def receive(self) -> Any:
        """Return the next value. Raises OSError, also at the end of the connection."""
        return loads(self.read(int.from_bytes(self.read(8))))

    def read(self, size: int) -> bytes:
        """Return exactly ``size`` bytes. Raises OSError."""
        data = bytearray()
        while len(data) < size:
            if not (more := self.sock.recv(size - len(data))):
                raise ConnectionResetError
            data += more
        return bytes(data)

    def __del__(self) -> None:
        self.sock.close()


def pack(call: Call) -> dict[str, Any]:
    """Return a ``Call`` as plain values."""
    return vars(call) | {"queued": tuple(map(pack, call.queued))}


def unpack(fields: dict[str, Any]) -> Call:
    """Return the ``Call`` that ``pack`` has converted."""
    fields["queued"] = tuple(map(unpack, fields["queued"]))
    return Call(**fields)
