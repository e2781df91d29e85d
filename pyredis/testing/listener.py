"""Real TCP ports for in-process nodes, so that subprocesses and other languages can connect.

One thread serves all sockets of a runtime. It only copies bytes between a socket and a ``Channel``,
so a socket client and a socket-less client are the same to the node. The thread also drives the
runtime's timers. It holds the runtime's lock except while it waits in ``select``.

The garbage collector may start in that thread, and run a finalizer that sends a command. The thread
would then wait for itself. So a second thread stands by, and the two swap roles whenever it finds a
collection in progress. Only one collection runs at a time, so one of them is always free.
"""

from __future__ import annotations

import _socket
import contextlib
import errno
import gc
import selectors
from _queue import SimpleQueue
from _ssl import SSLWantReadError, SSLWantWriteError
from functools import partial
from os import chmod, unlink
from time import sleep
from typing import TYPE_CHECKING, Any, Final, Literal, cast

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
from pyredis.base.starting import importing, load
from pyredis.base.system import sockets
from pyredis.engine.host import BlockingConnection
from pyredis.protocol.resp import Error
from pyredis.testing import current
from pyredis.testing.channel import Channel, format_address
from pyredis.testing.errors import UsageError
from pyredis.testing.node import HOST, InProcessHost
from pyredis.testing.originals import Thread, get_ident, unpatched

if TYPE_CHECKING:
    import ssl

    from pyredis.testing.node import InProcessNode
    from pyredis.testing.runtime import Runtime

PortMode = Literal["accept", "refuse", "ignore"]

_READ_BYTES: Final = 64 * 1024  # for a larger buffer, malloc would map new memory at each read
_BACKLOG: Final = 511
_FILLERS: Final = 3  # more connections than any system queues for a backlog of 1
_NO_TLS: Final = "a server inside a test cannot connect to others with TLS"
_WOULD_BLOCK: Final = (BlockingIOError, SSLWantReadError, SSLWantWriteError)


class Socket(_socket.socket):
    """A socket of the operating system, which no patch of the module ``socket`` reaches."""

    def __enter__(self) -> Any:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()


class Listener:
    """The thread and the sockets of a runtime. Get it with ``Listener.of``."""

    def __init__(self, runtime: Runtime) -> None:
        self.runtime = runtime
        self.ports: list[Port] = []
        self.bridges: set[_Bridge] = set()
        self.links: set[_Link] = set()
        with unpatched("select", "selectors", "sys"):
            self._selector = sockets.new_selector()
        self._alarm = Socket(type=_socket.SOCK_DGRAM)  # it sends to itself, to end a ``select``
        self._alarm.bind((HOST, 0))
        self._alarm.connect(self._alarm.getsockname())
        self._alarm.setblocking(False)  # noqa: FBT003
        self._selector.register(self._alarm, selectors.EVENT_READ)
        self._wakes_ms = 0  # the monotonic time at which ``select`` times out; 0 while awake
        self._stopped = False
        self._collector_phases: SimpleQueue[str] = SimpleQueue()  # "start" and "stop"
        # A callback written in Python would swallow a Ctrl-C that arrives during a collection.
        self._on_collection = cast(Any, self._collector_phases.put)
        gc.callbacks.append(self._on_collection)
        # The threads wait for the lock, which the caller holds.
        self._threads = [Thread(self._take_turns), Thread(self._take_turns)]
        self._serving_ident = self._threads[0].ident

    @classmethod
    def of(cls, runtime: Runtime) -> Listener:
        """Return the runtime's listener, starting it if necessary."""
        if runtime.listener is None:
            runtime.listener = cls(runtime)
        return runtime.listener

    def watch(self, sock: Socket, events: int, handler: Port | _Bridge | _Link) -> None:
        """Set the events for which ``handler.on_ready`` is called; 0 removes the socket."""
        with contextlib.suppress(KeyError):
            self._selector.unregister(sock)
        if events:
            self._selector.register(sock, events, handler)
        self._wake()

    def reschedule(self) -> None:
        """Wake the thread if a timer is now due before the end of its sleep."""
        if not self._wakes_ms:
            return
        for node in self.runtime.nodes:
            if node.due_ms < self._wakes_ms and node.is_running:
                self._wake()

    def serve_nested(self) -> None:
        """Read the sockets during a slow script. Does nothing outside the listener thread."""
        if self._is_serving():
            self.catch_up()

    def catch_up(self) -> None:
        """Serve, in the calling thread, what has already arrived at the sockets."""
        for _ in range(2):  # the input of a new connection shows only after it has been accepted
            if not self._stopped:
                self._serve(self._selector.select(0))
                self.runtime.poll()

    def close(self) -> None:
        """Close all sockets and join the thread. Call this without the runtime's lock."""
        with self.runtime.lock:
            self._stopped = True
            while self.ports:
                self.ports.pop().close()
            for bridge in list(self.bridges):
                bridge.close()
            self._wake()
        self._collector_phases.put("stop")  # this wakes the thread that stands by
        for thread in self._threads:
            if thread.ident != get_ident():
                thread.join()
        self._close_own()

    def abandon(self) -> None:
        """Close the sockets when the threads are gone: in a forked child, or as Python exits."""
        # A child shares the epoll object with its parent, so nothing may be unregistered from it.
        for port in self.ports:
            port.forget()
        for bridge in self.bridges:
            bridge.channel.close()
            bridge.sock.close()
        for link in self.links:
            link.forget()
        self._close_own()

    def _close_own(self) -> None:
        with contextlib.suppress(ValueError):  # a test may have cleared the list
            gc.callbacks.remove(self._on_collection)
        self._selector.close()
        self._alarm.close()

    def _wake(self) -> None:
        if self._wakes_ms:
            self._wakes_ms = 0
            self._alarm.send(b"!")

    def _is_serving(self) -> bool:
        return self._serving_ident == get_ident()

    def _take_turns(self) -> None:
        while not self._stopped:
            self._loop()
            self._stand_by()

    def _loop(self) -> None:
        runtime = self.runtime
        events: list[tuple[selectors.SelectorKey, int]] = []
        while True:
            with runtime.lock:
                if self._stopped or not self._is_serving():
                    return
                self._wakes_ms = 0
                if events:
                    runtime.clock.while_idle(partial(self._serve, events))
                if not events or not (idle_s := runtime.idle_s()):
                    runtime.clock.while_idle(runtime.poll)
                    idle_s = runtime.idle_s()
                if self._stopped:
                    return  # closed during a slow script
                self._wakes_ms = runtime.clock.monotonic_ms() + round(idle_s * 1000)
            try:
                events = self._selector.select(idle_s)
            except OSError, ValueError:
                events = []  # select(2) fails if another thread closes one of its sockets

    def _stand_by(self) -> None:
        """Wait for a collection that has not ended yet, and take over from the other thread."""
        while not self._stopped:
            if self._collector_phases.get() == "start" and self._collector_phases.empty():
                with self.runtime.lock:
                    self._serving_ident = get_ident()
                return

    def _serve(self, events: list[tuple[selectors.SelectorKey, int]]) -> None:
        for key, mask in events:
            if key.data is None:
                # Another thread must leave the signal to the one that it is meant to wake.
                if self._is_serving():
                    with contextlib.suppress(BlockingIOError):
                        self._alarm.recv(4096)
            else:
                key.data.on_ready(mask)
        self.runtime.run()


class Port:
    """A node's TCP port or Unix socket. It refuses connections while the node is down.

    ``sock`` is a bound socket, as from ``bind``. With ``tls``, clients must use TLS. Without
    ``owns_address``, ``sock`` is a duplicate of a listening socket that the caller keeps. The port
    then cannot refuse connections, and closes them at once instead.
    """

    def __init__(
        self,
        node: InProcessNode,
        sock: Socket,
        tls: ssl.SSLContext | None = None,
        *,
        owns_address: bool = True,
    ) -> None:
        self.node = node
        self.tls = tls
        self._sock = sock
        self._owns_address = owns_address
        self._address = sock.getsockname()
        self._is_unix = isinstance(self._address, str)
        self.name: int | str = self._address if self._is_unix else self._address[1]
        self._fillers: list[Socket] = []
        self._mode: PortMode = "refuse"
        self._listener = Listener.of(node.runtime)
        self._listener.ports.append(self)
        node.ports.append(self)

    def set_mode(self, mode: PortMode) -> None:
        """Set what happens to an attempt to connect."""
        mode = mode if self._owns_address else "accept"
        if mode == self._mode:
            return
        if self._mode != "refuse":
            # A socket cannot stop listening. One that is only bound refuses, and keeps the port.
            self._unbind()
            if not self.node.runtime.closed:
                self._sock = bind_unix(self._address) if self._is_unix else self._rebind()
        self._mode = mode
        if self._is_unix and (permissions := self.node.engine.config.unixsocketperm):
            with contextlib.suppress(FileNotFoundError):  # the server is being closed
                chmod(self._address, permissions)
        if mode == "accept":
            self._sock.setblocking(False)  # noqa: FBT003
            try:
                self._sock.listen(_BACKLOG)
            except OSError as error:  # Several sockets can bind a port, until one of them listens.
                raise UsageError(f"Cannot listen on port {self.name}: {error.strerror}.") from None
            self._listener.watch(self._sock, selectors.EVENT_READ, self)
        elif mode == "ignore":
            self._fill_backlog()

    def _rebind(self) -> Socket:
        # Without epoll or kqueue, a closed socket keeps its port until the thread leaves select.
        for _ in range(100):
            with contextlib.suppress(UsageError):
                return bind(*self._address[:2])
            sleep(0.005)
        return bind(*self._address[:2])

    def _fill_backlog(self) -> None:
        """Listen with a full queue of connections, so that the kernel answers no new one."""
        self._sock.listen(1)
        for _ in range(_FILLERS):
            filler = Socket(self._sock.family)
            self._fillers.append(filler)
            filler.setblocking(False)  # noqa: FBT003
            filler.connect_ex(self._address)

    def close(self) -> None:
        """Release the port."""
        self._mode = "refuse"
        current.servers.pop(self.name, None)
        if self._sock.fileno() >= 0:
            self._unbind()
        self.forget()

    def _unbind(self) -> None:
        self._listener.watch(self._sock, 0, self)
        self._close_sockets()
        if self._is_unix:
            with contextlib.suppress(FileNotFoundError):
                unlink(self._address)

    def forget(self) -> None:
        """Close the sockets without touching the selector, which a forked child shares."""
        self._close_sockets()
        self.node.ports.remove(self)

    def _close_sockets(self) -> None:
        self._sock.close()
        while self._fillers:
            self._fillers.pop().close()

    def on_ready(self, events: int) -> None:
        """Accept one connection."""
        if self._mode != "accept":
            return
        try:
            descriptor, peer = self._sock._accept()  # type: ignore[attr-defined]
        except OSError:
            return
        sock = Socket(fileno=descriptor)
        try:
            sock.setblocking(False)  # noqa: FBT003
            if self._is_unix:
                address = Address(f"{self.name}:0", f"{self.name}:0", sock.fileno(), unix=True)
            else:
                sock.setsockopt(_socket.IPPROTO_TCP, _socket.TCP_NODELAY, 1)
                own = format_address(sock.getsockname())
                address = Address(format_address(peer), own, sock.fileno(), tls=bool(self.tls))
            _Bridge(self._listener, sock, self.tls, self.node.connect(address))
        except OSError:
            sock.close()


class _Bridge:
    """Copies bytes between an accepted socket and its channel."""

    def __init__(self, listener: Listener, sock: Socket, tls: Any, channel: Channel) -> None:
        self.sock = sock
        self._recv = sock.recv
        self._send = sock.send
        if tls is not None:
            # This is what ``wrap_socket`` uses. The handshake happens inside the first reads.
            stream = tls._wrap_socket(sock, server_side=True)
            self._recv = stream.read
            self._send = stream.write
        self.channel = channel
        self._listener = listener
        self._events = 0
        channel.on_output = self._flush
        listener.bridges.add(self)
        self._watch()

    def on_ready(self, events: int) -> None:
        if self.sock.fileno() < 0:
            return  # closed by another thread since ``select`` returned
        if events & selectors.EVENT_READ and not self.channel.has_client_left:
            self._read()
        else:
            self._flush()

    def close(self) -> None:
        if self.sock.fileno() >= 0:
            self._listener.watch(self.sock, 0, self)
            self._listener.bridges.discard(self)
            if self.channel.resets:
                sockets.reset_on_close(self.sock)
            self.sock.close()
            self.channel.close()

    def _read(self) -> None:
        try:
            data = self._recv(_READ_BYTES)  # more than a TLS record, so none stays buffered
        except _WOULD_BLOCK:
            return
        except OSError:
            self.close()
            return
        if data:
            self.channel.write(data)
        else:
            self.channel.has_client_left = True
            self.channel.node.later(self.channel.node.disconnect, self.channel)
            self._watch()

    def _flush(self) -> None:
        channel = self.channel
        if channel.eof and not channel.resets:
            sockets.send_with_close(self.sock)
        try:
            while channel.output:
                sent = self._send(channel.output[:_READ_BYTES])
                del channel.output[:sent]
        except _WOULD_BLOCK:
            pass
        except OSError:
            self.close()
            return
        if channel.eof and not channel.output:
            if channel.session is None or channel.has_client_left:
                self.close()
                return
            with contextlib.suppress(OSError):
                self.sock.shutdown(_socket.SHUT_WR)
        self._watch()

    def _watch(self) -> None:
        events = 0 if self.channel.has_client_left else selectors.EVENT_READ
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

    def dial(
        self, host: str, port: int, timeout_ms: int, *, tls: bool = False
    ) -> BlockingConnection:
        """Open a blocking connection. Raises LookupError for an unknown host, or OSError."""
        if tls:
            raise Error(f"ERR {_NO_TLS}")
        sock = _tcp_socket(host)
        step_s = timeout_ms / 1000
        try:
            sock.settimeout(step_s)
            sock.connect((host, port))
        except OSError as error:
            sock.close()
            if isinstance(error, _socket.gaierror):
                raise LookupError(host) from error
            raise
        # The module is rarely needed.
        connection: BlockingConnection = load("pyredis.server.process.host").TcpConnection(
            sock, step_s
        )
        return connection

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
        self._sock: Socket | None = None
        listener = node.runtime.listener
        if request.tls or listener is None:  # a forked child has no listener
            self._report(Lost(self._number, _NO_TLS if request.tls else "Network is unreachable"))
            return
        self._listener = listener
        listener.links.add(self)
        try:
            self._sock = _tcp_socket(request.host)
            self._sock.setblocking(False)  # noqa: FBT003
            self._sock.setsockopt(_socket.IPPROTO_TCP, _socket.TCP_NODELAY, 1)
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
                if code := sock.getsockopt(_socket.SOL_SOCKET, _socket.SO_ERROR):
                    raise OSError(code, sockets.error_text(code))
                self._is_connected = True
                address = Address(
                    format_address(sock.getpeername()), format_address(sock.getsockname())
                )
                self._report(Connected(self._number, address))
            elif events & selectors.EVENT_WRITE:
                sent = sock.send(self.output[:_READ_BYTES])
                del self.output[:sent]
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


def _tcp_socket(host: str) -> Socket:
    return Socket(_socket.AF_INET6 if ":" in host else _socket.AF_INET)


def bind(host: str, port: int = 0) -> Socket:
    """Return a TCP socket bound to a port, or to a free one. Raises UsageError if it is taken."""
    sock = _tcp_socket(host)
    try:
        sockets.allow_rebind(sock)
        sock.bind((host, port))
    except (OSError, OverflowError, TypeError) as error:
        sock.close()
        reason = getattr(error, "strerror", None) or "it is not a port number"
        raise UsageError(f"Cannot listen on {host}:{port}: {reason}.") from None
    return sock


def bind_unix(path: str) -> Socket:
    """Return a Unix socket bound to a path. Raises UsageError if that is taken or impossible."""
    with contextlib.ExitStack() as cleanup:
        try:
            with importing():  # for the real functions
                sock: Socket = cleanup.enter_context(Socket(fileno=sockets.unix_socket().detach()))
            sock.bind(path)
        except OSError as error:
            raise UsageError(f"Cannot listen on {path}: {error.strerror or error}.") from None
        cleanup.pop_all()
    return sock
