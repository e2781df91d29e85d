"""One connection to another node, with or without TLS. ``driver.py`` owns these links.

Host names are resolved in the background (``resolver.py``), again for each link, and all addresses
of a name are tried in turn. A lookup outlives its link: if an attempt times out because DNS is
slow, the next attempt uses the answer. Older answers are never used, even if a lookup fails:
another server may have the address by then, and a replica would copy that server's data.

Output that the kernel does not accept at once is buffered without limit. Links carry requests and
acknowledgements, and each state machine is responsible for limiting what it sends.

With TLS, OpenSSL works on memory buffers between the socket and the state machine, and
``Connected`` is delivered after the handshake.
"""

import contextlib
import errno
import socket
import ssl
from collections import deque
from typing import TYPE_CHECKING, Any, Final

from pyredis.base.interfaces.machine import (
    Accepted,
    Address,
    Connect,
    Connected,
    Lost,
    Received,
)
from pyredis.base.system.sockets import error_text, tune
from pyredis.server.net.connection import (
    close_notify,
    end_input,
    format_address,
    has_given_up,
    is_loopback,
)
from pyredis.server.net.poller import WRITABLE

if TYPE_CHECKING:
    from pyredis.server.net.driver import Driver

READ_BYTES: Final = 28 << 10
"""The usual size of a read. So many bytes of short commands take a few milliseconds to run."""

LATE_ANSWER_S: Final = 2.0
"""How long the answer of a lookup that has outlived its link waits for the next attempt."""

_CLOSED: Final = "Connection closed by peer"

AddressInfo = tuple[Any, ...]
"""One answer of ``getaddrinfo``: family, kind, protocol, canonical name, address."""


class Link:
    """A non-blocking TCP connection to another node: resolving, connecting, open or closed."""

    def __init__(self, driver: Driver, action: Connect) -> None:
        self.number = action.link
        self._is_inbound = action.link < 0
        self.fd = -1
        self.read_bytes = READ_BYTES  # the size of the next read
        self._driver = driver
        self._loop = driver.loop
        self._host = action.host
        self._port = action.port
        self._is_resolving = False
        self._addresses: deque[AddressInfo] = deque()
        self._sock: socket.socket | None = None
        self._unsent: deque[bytes | memoryview] = deque()
        self._waits_for_writable = False
        self._is_connected = False
        self._is_open = False  # The link is connected, and any TLS handshake is over.
        self._is_lost = False
        self._is_write_closed = False  # nothing can be sent any more
        self._is_held = False  # The state machine has paused reading.

    # Opening

    def open(self) -> None:
        """Start connecting, after resolving the host name if necessary."""
        if self._add_address(self._host):
            self._try_next()
            return
        self._is_resolving = True
        if addresses := self._driver.late_answers.pop(self._host, ()):
            self._resolved(addresses, "")
        else:
            self._driver.resolver.look_up(self._host, self._resolved)

    def _add_address(self, host: str) -> bool:
        """Queue an IP address for connecting. Return False for a host name; never block."""
        try:
            self._addresses += socket.getaddrinfo(
                host, self._port, type=socket.SOCK_STREAM, flags=socket.AI_NUMERICHOST
            )
        except OSError, ValueError:
            return False
        return True

    def _resolved(self, addresses: tuple[str, ...], reason: str) -> None:
        if self._is_resolving:
            self._is_resolving = False
            for address in addresses:
                self._add_address(address)
            self._try_next(reason)
        else:
            self._driver.late_answers[self._host] = addresses
            self._loop.call_later(LATE_ANSWER_S, self._driver.late_answers.pop, self._host, ())

    def _try_next(
        self, reason: str = "the host has no address", *, is_refused: bool = False
    ) -> None:
        """Connect to the next address, or report the link lost with ``reason`` if none is left."""
        while self._addresses:
            family, kind, protocol, _, address = self._addresses.popleft()
            try:
                self._begin(socket.socket(family, kind, protocol), address)
                return
            except OSError as error:
                self._forget_socket()
                reason = _reason(error)
                is_refused = isinstance(error, ConnectionRefusedError)
        self.report_lost(reason, is_refused=is_refused)

    def _begin(self, sock: socket.socket, address: Any) -> None:
        """Start a non-blocking connect on ``sock``. Raises OSError."""
        self._sock = sock
        sock.setblocking(False)  # noqa: FBT003
        if source := self._driver.config.bind_source_addr:
            sock.bind((source, 0))
        try:
            sock.connect(address)
        except BlockingIOError:
            pass
        self.fd = sock.fileno()
        self._driver.watch(self)
        self._driver.want_write(self, wanted=True)

    def adopt(self, sock: socket.socket) -> None:
        """Adopt the accepted socket of an inbound link."""
        self._sock = sock
        self.fd = sock.fileno()
        sock.setblocking(False)  # noqa: FBT003
        self._driver.watch(self)
        try:
            self._connected()
        except OSError as error:  # the peer has already disconnected
            self.report_lost(_reason(error))

    @property
    def awaits_handshake(self) -> bool:
        """Whether this is an inbound link whose peer has not completed TLS."""
        return self._is_inbound and not self._is_open

    @property
    def unsent_bytes(self) -> int:
        """The number of bytes of output that the kernel has not accepted yet."""
        return sum(map(len, self._unsent))

    def on_ready(self, events: int) -> int:
        """Complete the connect, or write and read. Return the number of bytes read."""
        if not self._is_connected:
            self._connected()
            return 0
        if events & WRITABLE:
            self._flush()
        if events != WRITABLE and self.fd >= 0 and not self._is_lost:
            return self._on_readable()
        return 0

    def _connected(self) -> None:
        """Check the result of the connect: set up the socket, or try the next address."""
        assert self._sock is not None
        code = self._sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
        if code:
            self._forget_socket()
            self._try_next(error_text(code), is_refused=code == errno.ECONNREFUSED)
            return
        self._is_connected = True
        self._driver.want_write(self, wanted=False)
        tune(self._sock, self._driver.config.tcp_keepalive)
        self._start_protocol()

    def _start_protocol(self) -> None:
        """Continue once TCP is connected. ``TLSLink`` overrides this to start its handshake."""
        self._opened()

    def _opened(self) -> None:
        assert self._sock is not None
        self._is_open = True
        try:
            peer = self._sock.getpeername()
            local = self._sock.getsockname()
        except OSError as error:  # the peer has already disconnected
            self.report_lost(_reason(error))
            return
        names = format_address(*peer[:2]), format_address(*local[:2])
        ends = Address(*names, self.fd, loopback=is_loopback(peer[0]))
        opened = Accepted if self._is_inbound else Connected
        self._driver.report(opened(self.number, ends))

    # Open

    def _on_readable(self) -> int:
        assert self._sock is not None
        try:
            data = self._sock.recv(self.read_bytes)
        except BlockingIOError, InterruptedError:
            return 0
        except OSError as error:
            self.report_lost(_reason(error))
            return 0
        if data:
            self._received(data)
        else:
            self._ended()
        return len(data)

    def _received(self, data: bytes) -> None:
        self._driver.report(Received(self.number, data))

    def _ended(self) -> None:
        self.report_lost(_CLOSED)

    def send(self, data: bytes) -> None:
        """Send bytes if the link is open, buffering what the kernel does not accept at once."""
        if self._is_open:
            self._write(data)

    def _write(self, data: bytes) -> None:
        if self._is_lost or self._is_write_closed or self._sock is None:
            return
        self._unsent.append(data)
        if not self._waits_for_writable:
            self._flush()

    def _flush(self) -> None:
        sock, unsent = self._sock, self._unsent
        assert sock is not None
        try:
            while unsent:
                sent = sock.send(unsent[0])
                if sent == len(unsent[0]):
                    unsent.popleft()
                else:
                    unsent[0] = memoryview(unsent[0])[sent:]  # Copies would take quadratic time.
        except BlockingIOError, InterruptedError:
            pass
        except OSError:
            # The link is dead. Pending input is read first; the read side then reports the loss.
            unsent.clear()
            self._is_write_closed = True
        if bool(unsent) != self._waits_for_writable:
            self._waits_for_writable = bool(unsent)
            if not self._is_held:
                self._driver.want_write(self, wanted=self._waits_for_writable)

    def hold(self) -> None:
        """Stop reading from the socket, so that TCP flow control holds back the peer."""
        if self._is_open and not self._is_lost and not self._is_held:
            self._is_held = True
            self._driver.unwatch(self)

    def resume(self) -> None:
        """Resume reading after ``hold``. A loss of the link in the meantime is reported now."""
        if self._is_held and not self._is_lost:
            self._is_held = False
            self._driver.watch(self)
            self._driver.want_write(self, wanted=self._waits_for_writable)

    # Ending

    def report_lost(self, reason: str, *, is_refused: bool = False) -> None:
        """Report the link as ``Lost``, once."""
        if not self._is_lost:
            self._is_lost = True
            self._stop_watching()
            self._driver.report(Lost(self.number, reason, is_refused=is_refused))
            self._driver.request_batch()

    def close(self) -> None:
        """Close the socket. Output that the kernel has not accepted yet is discarded."""
        self._is_resolving = False
        self._forget_socket()

    def _forget_socket(self) -> None:
        self._stop_watching()
        if self._sock is not None:
            self._sock.close()
            self._sock = None
        self.fd = -1

    def _stop_watching(self) -> None:
        self._driver.unwatch(self)
        self._waits_for_writable = False


class TLSLink(Link):
    """A link to another node that is encrypted with TLS."""

    def __init__(self, driver: Driver, action: Connect, context: ssl.SSLContext) -> None:
        super().__init__(driver, action)
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_side=self._is_inbound)
        self._awaits_hello = self._is_inbound

    def _start_protocol(self) -> None:
        self._handshake()

    def _handshake(self) -> None:
        try:
            self._tls.do_handshake()
        except ssl.SSLWantReadError:
            self._push()
            return
        except ssl.SSLError as error:
            self._push()  # This sends the TLS alert, which tells the peer the reason.
            self.report_lost(_tls_reason(error))
            return
        self._push()
        self._opened()

    def _received(self, data: bytes) -> None:
        assert self._sock is not None
        is_hello, self._awaits_hello = self._awaits_hello, False
        if is_hello and has_given_up(self._sock):
            self._ended()
            return
        self._incoming.write(data)
        if not self._is_open:
            self._handshake()
            if not self._is_open:
                return
        pieces: list[bytes] = []
        failure = ""
        try:
            while piece := self._tls.read(READ_BYTES):
                pieces.append(piece)
            end_input(self._sock)
            if not pieces:
                self._ended()
                return
        except ssl.SSLWantReadError:
            pass
        except ssl.SSLError as error:
            failure = _tls_reason(error)
        self._push()
        if pieces:
            super()._received(b"".join(pieces))
        if failure:  # The TLS records before a damaged record are still valid.
            self.report_lost(failure)

    def send(self, data: bytes) -> None:
        """Encrypt and send bytes. Ignored before the handshake is complete."""
        if not self._is_open or self._is_lost:
            return
        try:
            self._tls.write(data)
        except ssl.SSLError as error:
            self.report_lost(_tls_reason(error))
            return
        self._push()

    def close(self) -> None:
        """Close the link, after sending TLS ``close_notify`` unless output is being discarded."""
        if self._is_open and self._sock is not None and not self._unsent:
            with contextlib.suppress(OSError):
                self._sock.send(close_notify(self._tls, self._outgoing))
        super().close()

    def _push(self) -> None:
        if self._outgoing.pending:
            self._write(self._outgoing.read())


def _reason(error: OSError) -> str:
    return error.strerror or str(error)


def _tls_reason(error: ssl.SSLError) -> str:
    return getattr(error, "verify_message", "") or error.reason or str(error)
