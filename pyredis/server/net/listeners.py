"""Opens listening sockets: TCP or TLS on several addresses, and Unix sockets."""

import contextlib
import errno
import os
import socket
from collections.abc import Callable
from dataclasses import dataclass

from pyredis.base.system import sockets

_NO_PROTOCOL = (
    errno.ENOPROTOOPT,
    errno.EPROTONOSUPPORT,
    errno.ESOCKTNOSUPPORT,
    errno.EPFNOSUPPORT,
    errno.EAFNOSUPPORT,
)


class ListenError(Exception):
    """A listening socket could not be opened. The message is meant for the log.

    ``port`` names the port that failed, as in ``6379 (tcp)``. It is empty for other causes.
    """

    def __init__(self, text: str, port: str = "") -> None:
        super().__init__(text)
        self.port = port


@dataclass(slots=True, eq=False, repr=False)
class Listener:
    """A socket that clients connect to."""

    sock: socket.socket
    tls: bool = False
    path: str = ""  # the path of a Unix socket; empty for TCP


def _bind(host: str, port: int, backlog: int, mark: int) -> socket.socket:
    wildcard = {"*": "0.0.0.0", "::*": "::"}
    host = wildcard.get(host, host)
    found = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
    # As in Redis, a name that has both kinds of address, such as localhost, stands for IPv4.
    family, kind, proto, _, address = min(found, key=lambda address: address[0] != socket.AF_INET)
    sock = socket.socket(family, kind, proto)
    try:
        sockets.allow_rebind(sock)
        if family == socket.AF_INET6:
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        if mark:
            sockets.set_mark(sock, mark)
        sock.bind(address)
        sock.listen(backlog)
        sock.setblocking(False)  # noqa: FBT003
    except BaseException:
        sock.close()
        raise
    return sock


def listen_tcp(
    hosts: tuple[str, ...],
    port: int,
    backlog: int,
    *,
    tls: bool = False,
    mark: int = 0,
    on_skipped: Callable[[str], None] = lambda reason: None,
) -> list[Listener]:
    """Open a listener on each host. Raises ListenError, after closing those already opened.

    A host is skipped, and ``on_skipped`` is called with the reason, if its protocol is unsupported,
    or if it has a leading ``-`` and the address is unavailable. ``mark`` is the Linux ``SO_MARK``
    for routing and packet filters; setting it requires a privilege.
    """
    found: list[Listener] = []
    for host in hosts:
        name = host.removeprefix("-")
        try:
            found.append(Listener(_bind(name, port, backlog, mark), tls))
        except OSError as error:
            reason = (
                f"Warning: Could not create server TCP listening socket {name}:{port}: "
                f"{'' if isinstance(error, socket.gaierror) else 'bind: '}{error.strerror}"
            )
            if error.errno in _NO_PROTOCOL or (error.errno == errno.EADDRNOTAVAIL and name != host):
                on_skipped(reason)
                continue
            for listener in found:
                listener.sock.close()
            raise ListenError(reason, f"{port} ({'tls' if tls else 'tcp'})") from error
    return found


def _is_in_use(path: str) -> bool:
    with sockets.unix_socket() as probe:
        probe.setblocking(False)  # noqa: FBT003
        try:
            probe.connect(path)
        except OSError as error:
            return error.errno == errno.EAGAIN  # the server's backlog is full
    return True


def listen_unix(path: str, permissions: int, backlog: int, group: str = "") -> Listener:
    """Listen on a Unix socket, replacing a file at ``path`` that no server listens on.

    Raises ListenError.
    """
    if _is_in_use(path):
        raise ListenError(f"Unix socket {path} is already in use")
    sock = sockets.unix_socket()
    try:
        with contextlib.suppress(OSError):
            os.unlink(path)
        sock.bind(path)
        if permissions:
            os.chmod(path, permissions)
        if group:
            import shutil  # slow to import

            shutil.chown(path, group=group)
        sock.listen(backlog)
        sock.setblocking(False)  # noqa: FBT003
    except LookupError as error:
        sock.close()
        raise ListenError(f"Failed opening Unix socket: {error}") from error
    except OSError as error:
        sock.close()
        size = len(os.fsencode(path))
        reason = f"bind: {error.strerror}"
        if size >= sockets.UNIX_PATH_BYTES:
            reason = f"unix socket path too long ({size}), must be under {sockets.UNIX_PATH_BYTES}"
        raise ListenError(f"Failed opening Unix socket: {reason}") from error
    return Listener(sock, path=path)
