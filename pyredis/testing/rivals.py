"""Tracks the connections that a fault's callback uses.

Commands on these connections must not trigger other faults.

The server cannot see which thread has written to a socket. So while a callback runs, the ``send``
methods of sockets are patched to record the thread. A profile function would be much slower.
"""

from __future__ import annotations

import contextlib
import socket
import ssl
import threading
from collections.abc import Callable, Iterator
from typing import Any, Final
from unittest import mock

from pyredis.testing.channel import Channel, joined

_USED: Final[dict[int, set[object]]] = {}  # channels and their peer addresses, by acting thread
_PATCHES: Final = contextlib.ExitStack()
_LOCK: Final = threading.Lock()


@contextlib.contextmanager
def acting() -> Iterator[None]:
    """Count the connections on which this thread sends as a rival's, until the block ends."""
    with _LOCK:
        for kind in () if _USED else (socket.socket, ssl.SSLSocket):
            for name in ("send", "sendall"):
                _PATCHES.enter_context(mock.patch.object(kind, name, _noting(getattr(kind, name))))
        _USED[threading.get_ident()] = set()
    try:
        yield
    finally:
        with _LOCK:
            del _USED[threading.get_ident()]
            if not _USED:
                _PATCHES.close()


def note(connection: Channel | str) -> None:
    """Note that this thread is about to send on a connection."""
    for thread, used in list(_USED.items()) if _USED else ():
        if thread == threading.get_ident():
            used.add(connection)
        elif not (isinstance(connection, str) and connection.endswith(":0")):  # a Unix socket
            used.discard(connection)  # a pool has passed it on


def is_rival(channel: Channel) -> bool:
    """Return whether a running action was the last to send on a connection."""
    return any(channel in each or channel.address.peer in each for each in list(_USED.values()))


def _noting(send: Callable[..., Any]) -> Callable[..., Any]:
    def noting(sock: socket.socket, *args: Any, **options: Any) -> Any:
        with contextlib.suppress(OSError):
            own = sock.getsockname()  # the clients of a Unix socket all have the same address
            note(joined(own) if isinstance(own, tuple) else f"{sock.getpeername()}:0")
        return send(sock, *args, **options)

    return noting
