"""Socket options, Unix sockets and selectors, and the best event loop of each system."""

import contextlib
import errno
import os
import select
import selectors
import socket
import struct
import sys
from collections.abc import Callable, Collection, Sequence
from typing import TYPE_CHECKING, Any, Final

from pyredis.base.system import NAME

if TYPE_CHECKING:
    import asyncio

if sys.platform == "win32":
    import ctypes

    from pyredis.base.system import win32

UNIX_PATH_BYTES: Final = 108 if sys.platform == "linux" else 104
"""The maximum size of a Unix socket path, including the terminating NUL."""

NEEDS_REUSE_ADDRESS: Final = sys.platform != "win32"
"""Whether a server needs ``SO_REUSEADDR`` to bind a port that has connections in TIME_WAIT. On
Windows that is the default, and the option would let two servers share a port."""

_KEEPALIVE_MAX_S: Final = 32767  # Linux refuses more
_JOINED_BYTES: Final = 1 << 18
_WAIT_MAX_S: Final = 0.1


# ``receive(handle, size)`` and ``transmit(handle, data)`` are ``recv`` and ``send`` for the result
# of ``io_handle``. The functions of ``os`` have less overhead, but take no socket on Windows.
receive: Callable[[Any, int], bytes] = socket.socket.recv if sys.platform == "win32" else os.read
transmit: Callable[[Any, bytes], int] = socket.socket.send if sys.platform == "win32" else os.write


def io_handle(sock: socket.socket) -> Any:
    """Return what ``receive`` and ``transmit`` take for a socket. It is invalid after ``close``."""
    return sock if sys.platform == "win32" else sock.fileno()


def unix_socket(kind: int = socket.SOCK_STREAM) -> socket.socket:
    """Return a new Unix domain socket. Raises OSError on Windows."""
    if not hasattr(socket, "AF_UNIX"):
        raise OSError(errno.EAFNOSUPPORT, f"Unix sockets are not available on {NAME}")
    return socket.socket(socket.AF_UNIX, kind)


def allow_rebind(sock: socket.SocketType) -> None:
    """Let a socket bind a port that has connections in TIME_WAIT, but not one with a listener."""
    if NEEDS_REUSE_ADDRESS:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)


def reset_on_close(sock: socket.SocketType) -> None:
    """Make ``close`` send a reset (RST) instead of ending the stream in order."""
    linger = struct.pack("HH" if sys.platform == "win32" else "ii", 1, 0)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, linger)


def send_with_close(sock: socket.SocketType) -> None:
    """Let the last bytes and the end of the stream arrive together. Only for TCP on Linux."""
    if sys.platform == "linux" and sock.family != socket.AF_UNIX and sock.fileno() >= 0:
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)


def set_mark(sock: socket.socket, mark: int) -> None:
    """Mark a socket's packets for routing and filters. Linux only; needs a privilege."""
    if sys.platform == "linux":
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, mark)


def tune(sock: socket.socket, keepalive_s: int) -> None:
    """Make a TCP socket send at once, and probe its peer after ``keepalive_s`` idle, unless 0.

    The probes give up after about twice that time. An option that the system refuses is left out:
    macOS refuses all of them once the peer is gone, which the next read reports.
    """
    options = [(socket.IPPROTO_TCP, "TCP_NODELAY", 1)]
    if idle_s := min(keepalive_s, _KEEPALIVE_MAX_S):
        idle = "TCP_KEEPALIVE" if sys.platform == "darwin" else "TCP_KEEPIDLE"
        options += [
            (socket.SOL_SOCKET, "SO_KEEPALIVE", 1),
            (socket.IPPROTO_TCP, idle, idle_s),
            (socket.IPPROTO_TCP, "TCP_KEEPINTVL", max(1, idle_s // 3)),
            (socket.IPPROTO_TCP, "TCP_KEEPCNT", 3),
        ]
    for level, name, value in options:
        if hasattr(socket, name):
            with contextlib.suppress(OSError):
                sock.setsockopt(level, getattr(socket, name), value)


def send_pieces(sock: socket.socket, pieces: Sequence[bytes | memoryview]) -> int:
    """Send a prefix of the concatenated pieces in one system call, and return its size."""
    if sys.platform == "win32":  # no sendmsg
        joined = bytearray()
        for piece in pieces:
            joined += memoryview(piece)[: _JOINED_BYTES - len(joined)]
        return sock.send(joined)
    return sock.sendmsg(pieces)


def error_text(code: int) -> str:
    """Return the message for a socket's error number, such as the value of ``SO_ERROR``."""
    if sys.platform == "win32":
        return ctypes.FormatError(code).rstrip(".")
    return os.strerror(code)


def select_ready(
    readers: Collection[int], writers: Collection[int], timeout_s: float = 0
) -> tuple[list[int], list[int]]:
    """Return the readable and the writable sockets, of any number; by default at once. O(n)."""
    if not readers and not writers:
        return [], []
    if sys.platform == "win32":
        return win32.select(readers, writers, timeout_s)
    # Not ``select``, which fails for descriptors from 1024 on.
    with getattr(selectors, "PollSelector", selectors.DefaultSelector)() as selector:
        for fd in {*readers, *writers}:
            reads = selectors.EVENT_READ if fd in readers else 0
            selector.register(fd, reads | (selectors.EVENT_WRITE if fd in writers else 0))
        ready = selector.select(timeout_s)
    return (
        [key.fd for key, events in ready if events & selectors.EVENT_READ],
        [key.fd for key, events in ready if events & selectors.EVENT_WRITE],
    )


def has_hung_up(sock: socket.socket) -> bool:
    """Return whether the peer has closed a connection, even if data is still unread.

    Only Linux can tell. Elsewhere the result is False.
    """
    if not hasattr(select, "POLLRDHUP"):
        return False
    poll = select.poll()
    poll.register(sock, select.POLLRDHUP)
    return bool(poll.poll(0))


def new_selector() -> selectors.BaseSelector:
    """Return a selector for any number of sockets. Its ``select`` may return early and empty."""
    if sys.platform == "win32":
        return _WinsockSelector()
    return selectors.DefaultSelector()


def new_event_loop() -> asyncio.AbstractEventLoop:
    """Return a new event loop that supports ``add_reader``: uvloop's if it is installed."""
    import asyncio

    if sys.platform == "win32":
        return asyncio.SelectorEventLoop(new_selector())
    try:
        import uvloop
    except ImportError:
        return asyncio.new_event_loop()
    return uvloop.new_event_loop()


if sys.platform == "win32":

    class _WinsockSelector(selectors.SelectSelector):
        """The standard selector of Windows, without its limit of 512 sockets."""

        def _select(
            self, readers: set[int], writers: set[int], _: object, timeout_s: float | None = None
        ) -> tuple[list[int], list[int], list[int]]:
            # No signal interrupts the wait, and Python runs signal handlers only after it.
            wait_s = _WAIT_MAX_S if timeout_s is None else min(timeout_s, _WAIT_MAX_S)
            return (*win32.select(readers, writers, wait_s), [])
