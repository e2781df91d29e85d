"""Real TCP ports for in-process nodes, so that subprocesses and other languages can connect.

One thread serves all sockets of a runtime. It only copies bytes between a socket and a ``Channel``,
so a socket client and a socket-less client are the same to the node. The thread also drives the
runtime's timers. It holds the runtime's lock except while it waits in ``select``.
"""

from __future__ import annotations

import contextlib
import errno
import selectors
import socket
import ssl
import threading
import weakref
from typing import TYPE_CHECKING, Any, Final

from pyredis.base.interfaces.machine import (
    Address,
    Connect,
    Connected,
    Event,
    Hold,
    LinkUser,
    Lost,
    Received,
    Resume,
    Send,
)
from pyredis.base.system import sockets
from pyredis.engine.host import Line
from pyredis.protocol.resp import Error
from pyredis.testing.errors import UsageError
from pyredis.testing.node import InProcessHost

if TYPE_CHECKING:
    from pyredis.testing.channel import Channel
    from pyredis.testing.node import InProcessNode
    from pyredis.testing.runtime import Runtime

_READ_BYTES: Final = 256 * 1024
_BACKLOG: Final = 511
_NO_TLS: Final = "a server inside a test cannot connect to others with TLS"
_WOULD_BLOCK: Final = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)

NODES_BY_PORT: Final[weakref.WeakValueDictionary[int, InProcessNode]] = (
    weakref.WeakValueDictionary()
)
"""The nodes that this process serves. A client can reach them without a socket."""


class Listener:
    """The thread and the sockets of a runtime. Get it with ``Listener.of``."""

    def __init__(self, runtime: Runtime) -> None:
        self.runtime = runtime
        self.ports: list[Port] = []
        self.bridges: set[_Bridge] = set()
        self.links: set[_Link] = set()
        self._selector = sockets.new_selector()
        self._wake_reader, self._wake_writer = socket.socketpair()
        self._wake_writer.setblocking(False)
        self._selector.register(self._wake_reader, selectors.EVENT_READ)
        self._wakes_ms = 0  # the monotonic time at which ``select`` times out; 0 while awake
        self._stopped = False
        # A daemon, so that a server that was never closed does not keep the interpreter alive.
        self._thread = threading.Thread(target=self._loop, name="pyredis.testing", daemon=True)

    @classmethod
    def of(cls, runtime: Runtime) -> Listener:
        """Return the runtime's listener, starting it if necessary."""
        if runtime.listener is None:
            runtime.listener = cls(runtime)
            runtime.listener._thread.start()
        return runtime.listener

    def watch(self, sock: socket.socket, events: int, handler: Port | _Bridge | _Link) -> None:
        """Set the events for which ``handler.on_ready`` is called; 0 removes the socket."""
        with contextlib.suppress(KeyError):
            self._selector.unregister(sock)
        if events:
            self._selector.register(sock, events, handler)
        self._wake()

    def reschedule(self) -> None:
        """Wake the thread if a timer is now due before the end of its sleep."""
        for node in self.runtime.nodes:
            if node.due_ms < self._wakes_ms and node.is_running:
                self._wake()

    def serve_nested(self) -> None:
        """Read the sockets during a slow script. Does nothing outside the listener thread."""
        if threading.current_thread() is self._thread and not self._stopped:
            self._serve(self._selector.select(0))

    def close(self) -> None:
        """Close all sockets and join the thread. Call this without the runtime's lock."""
        with self.runtime.lock:
            self._stopped = True
            for port in self.ports:
                port.close()
            for bridge in list(self.bridges):
                bridge.close()
            self._wake()
        if self._thread.is_alive():
            self._thread.join()
        self._close_own()

    def abandon(self) -> None:
        """Close a forked child's copies of the sockets, without disturbing the parent."""
        # The epoll object is shared with the parent, so nothing may be unregistered from it.
        for port in self.ports:
            port.forget()
        for bridge in self.bridges:
            bridge.channel.close()
            bridge.sock.close()
        for link in self.links:
            link.forget()
        self._close_own()

    def _close_own(self) -> None:
        self._selector.close()
        self._wake_reader.close()
        self._wake_writer.close()

    def _wake(self) -> None:
        if self._wakes_ms:
            self._wakes_ms = 0
            self._wake_writer.send(b"!")

    def _loop(self) -> None:
        runtime = self.runtime
        events: list[tuple[selectors.SelectorKey, int]] = []
        while True:
            with runtime.lock:
                self._wakes_ms = 0
                if self._stopped:
                    return
                self._serve(events)
                if self._stopped:
                    return  # closed during a slow script
                idle_s = runtime.idle_s()
                self._wakes_ms = runtime.clock.monotonic_ms() + round(idle_s * 1000)
            try:
                events = self._selector.select(idle_s)
            except (OSError, ValueError):
                events = []  # select(2) fails if another thread closes one of its sockets

    def _serve(self, events: list[tuple[selectors.SelectorKey, int]]) -> None:
        # freezegun gives the real time to calls within five stack frames of ``threading``. Reading
        # the clock only below this method keeps this thread on the same time as the test.
        for key, mask in events:
            if key.data is None:
                self._wake_reader.recv(4096)
            else:
                key.data.on_ready(mask)
        self.runtime.poll()


class Port:
    """A node's TCP port. It stays reserved, and refuses connections, while the node is down.

    ``sock`` is a bound socket, as from ``bind``. With ``tls``, clients must use TLS. Without
    ``owns_address``, ``sock`` is a duplicate of a listening socket that the caller keeps. The port
    then cannot refuse connections, and closes them at once instead.
    """

    def __init__(
        self,
        node: InProcessNode,
        sock: socket.socket,
        tls: ssl.SSLContext | None = None,
        owns_address: bool = True,
    ) -> None:
        self.node = node
        self.tls = tls
        self._sock = sock
        self._owns_address = owns_address
        self._address = sock.getsockname()
        self.number: int = self._address[1]
        self._accepting = False
        self._listener = Listener.of(node.runtime)
        self._listener.ports.append(self)
        node.port = self
        NODES_BY_PORT[self.number] = node

    def set_accepting(self, wanted: bool) -> None:
        """Start or stop accepting connections."""
        wanted = wanted or not self._owns_address
        if wanted == self._accepting:
            return
        self._accepting = wanted
        if wanted:
            self._sock.setblocking(False)
            self._sock.listen(_BACKLOG)
            self._listener.watch(self._sock, selectors.EVENT_READ, self)
            return
        # A socket cannot stop listening. One that is only bound refuses, and keeps the port.
        self._listener.watch(self._sock, 0, self)
        self._sock.close()
        if not self.node.runtime.closed:
            self._sock = bind(*self._address[:2])

    def close(self) -> None:
        """Release the port."""
        if self._accepting:
            self._accepting = False
            self._listener.watch(self._sock, 0, self)
        self._sock.close()
        self.node.port = None

    def forget(self) -> None:
        """Leave the port to the parent process, so that this child's clients connect to it."""
        self._sock.close()
        self.node.port = None
        NODES_BY_PORT.pop(self.number, None)

    def on_ready(self, events: int) -> None:
        """Accept one connection."""
        if not self._accepting:
            return
        try:
            sock, peer = self._sock.accept()
        except OSError:
            return
        try:
            sock.setblocking(False)
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if self.tls is not None:
                # The handshake then happens inside the first reads.
                sock = self.tls.wrap_socket(sock, server_side=True, do_handshake_on_connect=False)
            address = Address(
                _joined(peer), _joined(sock.getsockname()), sock.fileno(), tls=bool(self.tls)
            )
            _Bridge(self._listener, sock, self.node.connect(address))
        except OSError:
            sock.close()


class _Bridge:
    """Copies bytes between an accepted socket and its channel."""

    def __init__(self, listener: Listener, sock: socket.socket, channel: Channel) -> None:
        self.sock = sock
        self.channel = channel
        self._listener = listener
        self._events = 0
        self._reads = True  # False once the client has closed its sending side
        channel.on_output = self._flush
        listener.bridges.add(self)
        self._watch()

    def on_ready(self, events: int) -> None:
        if self.sock.fileno() < 0:
            return  # closed by another thread since ``select`` returned
        if events & selectors.EVENT_READ and self._reads:
            self._read()
        else:
            self._flush()

    def close(self) -> None:
        if self.sock.fileno() >= 0:
            self._listener.watch(self.sock, 0, self)
            self._listener.bridges.discard(self)
            self.sock.close()
            self.channel.close()

    def _read(self) -> None:
        try:
            data = self.sock.recv(_READ_BYTES)  # more than a TLS record, so none stays buffered
        except _WOULD_BLOCK:
            return
        except OSError:
            self.close()
            return
        if data:
            self.channel.write(data)
        else:
            self._reads = False
            self.channel.node.later(self.channel.node.disconnect, self.channel)
            self._watch()

    def _flush(self) -> None:
        channel = self.channel
        try:
            while channel.output:
                del channel.output[: self.sock.send(channel.output[:_READ_BYTES])]
        except _WOULD_BLOCK:
            pass
        except OSError:
            self.close()
            return
        if channel.eof and not channel.output:
            self.close()
        else:
            self._watch()

    def _watch(self) -> None:
        events = selectors.EVENT_READ if self._reads else 0
        if self.channel.output:
            events |= selectors.EVENT_WRITE
        if events != self._events:
            self._events = events
            self._listener.watch(self.sock, events, self)


class SocketLinks(InProcessHost):
    """Opens a node's outgoing TCP connections to other servers, for REPLICAOF and MIGRATE."""

    def __init__(self, node: InProcessNode) -> None:
        self._node = node
        self._links: dict[tuple[LinkUser, int], _Link] = {}  # by component and link number
        node.after_batch = [self._perform_all]
        node.on_stop.append(self._close_all)

    def dial(self, host: str, port: int, timeout_ms: int, tls: bool = False) -> Line:
        """Open a blocking connection. Raises LookupError for an unknown host, or OSError."""
        from pyredis.server.process.host import TcpLine  # few tests need this module

        if tls:
            raise Error(f"ERR {_NO_TLS}")
        step_s = timeout_ms / 1000
        try:
            return TcpLine(socket.create_connection((host, port), step_s), step_s)
        except socket.gaierror as error:
            raise LookupError(host) from error

    def _perform_all(self) -> None:
        for user in self._node.parts.link_users:
            for action in user.take_actions():
                key = user, action.link
                if isinstance(action, Connect):
                    self._links = {at: each for at, each in self._links.items() if each.is_open}
                    self._links[key] = _Link(self._node, user, action)
                elif (link := self._links.get(key)) is None:
                    pass  # the link has been lost
                elif isinstance(action, Send):
                    link.output += action.data
                    link.watch()
                elif isinstance(action, (Hold, Resume)):
                    link.is_held = isinstance(action, Hold)
                    link.watch()
                else:
                    link.close()

    def _close_all(self) -> None:
        while self._links:
            self._links.popitem()[1].close()


class _Link:
    """An outgoing connection of a node's component. It reports to that component in batches."""

    def __init__(self, node: InProcessNode, user: LinkUser, request: Connect) -> None:
        self.output = bytearray()
        self.is_held = False
        self.is_open = True  # until the component closes it, or learns that it is lost
        self._node = node
        self._user = user
        self._number = request.link
        self._is_connected = False
        self._sock: socket.socket | None = None
        listener = node.runtime.listener
        if request.tls or listener is None:  # a forked child has no listener
            self._report(Lost(self._number, _NO_TLS if request.tls else "Network is unreachable"))
            return
        self._listener = listener
        listener.links.add(self)
        try:
            self._sock = socket.socket(socket.AF_INET6 if ":" in request.host else socket.AF_INET)
            self._sock.setblocking(False)
            self._sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            with contextlib.suppress(BlockingIOError):
                self._sock.connect((request.host, request.port))
        except OSError as error:
            self._fail(error)
        self.watch()

    def watch(self) -> None:
        if self._sock is not None:
            events = selectors.EVENT_READ if self._is_connected and not self.is_held else 0
            if self.output or not self._is_connected:
                events |= selectors.EVENT_WRITE
            self._listener.watch(self._sock, events, self)

    def on_ready(self, events: int) -> None:
        if (sock := self._sock) is None:
            return  # closed by another thread since ``select`` returned
        try:
            if not self._is_connected:
                if code := sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
                    raise OSError(code, sockets.error_text(code))
                self._is_connected = True
                address = Address(_joined(sock.getpeername()), _joined(sock.getsockname()))
                self._report(Connected(self._number, address))
            elif events & selectors.EVENT_WRITE:
                del self.output[: sock.send(self.output[:_READ_BYTES])]
            elif data := sock.recv(_READ_BYTES):
                self._report(Received(self._number, data))
            else:
                raise OSError(errno.ECONNRESET, "closed by the peer")
        except BlockingIOError:
            pass
        except OSError as error:
            self._fail(error)
        self.watch()

    def close(self) -> None:
        self.is_open = False
        self._release()

    def forget(self) -> None:
        """Close the socket without touching the selector, which a forked child shares."""
        if self._sock is not None:
            self._sock.close()
            self._sock = None

    def _release(self) -> None:
        if self._sock is not None:
            self._listener.watch(self._sock, 0, self)
            self._listener.links.discard(self)
            self.forget()

    def _fail(self, error: OSError) -> None:
        self._release()
        is_refused = isinstance(error, ConnectionRefusedError)
        self._report(Lost(self._number, error.strerror or str(error), is_refused))

    def _report(self, event: Event) -> None:
        self._node.later(self._deliver, event)

    def _deliver(self, event: Event) -> None:
        if self.is_open:
            self.is_open = not isinstance(event, Lost)
            self._node.engine.run(self._user.deliver, event)


def bind(host: str, port: int = 0) -> socket.socket:
    """Return a TCP socket bound to a port, or to a free one. Raises UsageError if it is taken."""
    sock = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET)
    try:
        sockets.allow_rebind(sock)
        sock.bind((host, port))
    except (OSError, OverflowError, TypeError) as error:
        sock.close()
        reason = getattr(error, "strerror", None) or "it is not a port number"
        raise UsageError(f"Cannot listen on {host}:{port}: {reason}.") from None
    return sock


def _joined(address: Any) -> str:
    host, port = address[:2]
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
