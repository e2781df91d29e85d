"""Real TCP ports for in-process nodes, so that subprocesses and other languages can connect.

One thread serves all sockets of a runtime. It only copies bytes between a socket and a ``Channel``,
so a socket client and a socket-less client are the same to the node. The thread also drives the
runtime's timers. It holds the runtime's lock except while it waits in ``select``.
"""

from __future__ import annotations

import contextlib
import errno
import gc
import os
import selectors
import socket
import ssl
import threading
import time
import weakref
from typing import TYPE_CHECKING, Any, Final, Literal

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
from pyredis.testing.channel import Channel, joined
from pyredis.testing.errors import UsageError
from pyredis.testing.node import InProcessHost

if TYPE_CHECKING:
    from pyredis.testing.node import InProcessNode
    from pyredis.testing.runtime import Runtime

_READ_BYTES: Final = 256 * 1024
_BACKLOG: Final = 511
_FILLERS: Final = 3  # more connections than any system queues for a backlog of 1
_THREAD_NAME: Final = "pyredis.testing"
_HANDICAP_ROUNDS: Final = 60  # of the loop; see ``Listener.handicap``
_QUIET_ROUNDS: Final = 6  # what a round counts in which nothing arrives for a millisecond
_NO_TLS: Final = "a server inside a test cannot connect to others with TLS"
_WOULD_BLOCK: Final = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)

SERVERS: Final[weakref.WeakValueDictionary[int | str, Any]] = weakref.WeakValueDictionary()
"""The servers of this process by port or path, for clients without a socket that get a URL."""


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
        self.held: _Bridge | None = None  # see ``handicap``
        self._held_rounds = 0
        self._known_threads = set(threading.enumerate())
        self._stopped = False
        self._threads: list[threading.Thread] = []  # the last one serves; see ``_hand_over``
        self._wake_reader.setblocking(False)
        gc.callbacks.append(self._hand_over)

    @classmethod
    def of(cls, runtime: Runtime) -> Listener:
        """Return the runtime's listener, starting it if necessary."""
        if runtime.listener is None:
            runtime.listener = cls(runtime)
            runtime.listener._start_thread()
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

    def handicap(self, bridge: _Bridge) -> None:
        """Hold a connection's reply back for some 10 ms, if several threads have just started.

        The thread that finds a connection in the pool would otherwise finish before the others
        have connected, and no race between them could show. The time is counted in rounds of the
        loop, so that it stretches on a busy machine.
        """
        known, self._known_threads = self._known_threads, set(threading.enumerate())
        started = [each for each in self._known_threads - known if each.name != _THREAD_NAME]
        if len(started) > 1 and self.held is None:
            self.held, self._held_rounds = bridge, _HANDICAP_ROUNDS

    def serve_nested(self) -> None:
        """Read the sockets during a slow script. Does nothing outside the listener thread."""
        if self._is_serving():
            self.catch_up()

    def catch_up(self) -> None:
        """Serve, in the calling thread, what has already arrived at the sockets."""
        for _ in range(2):  # the input of a new connection shows only after it has been accepted
            if not self._stopped:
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
        for thread in self._threads:
            if thread.is_alive() and thread.ident != threading.get_ident():
                thread.join()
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
        gc.callbacks.remove(self._hand_over)
        self._selector.close()
        self._wake_reader.close()
        self._wake_writer.close()

    def _wake(self) -> None:
        if self._wakes_ms:
            self._wakes_ms = 0
            self._wake_writer.send(b"!")

    def _start_thread(self) -> None:
        # A daemon, so that a server that was never closed does not keep the interpreter alive.
        thread = threading.Thread(target=self._loop, name=_THREAD_NAME, daemon=True)
        self._threads = [*filter(threading.Thread.is_alive, self._threads), thread]
        thread.start()

    def _is_serving(self) -> bool:
        return bool(self._threads) and self._threads[-1].ident == threading.get_ident()

    def _hand_over(self, phase: str, info: object) -> None:
        """Let a new thread serve if the garbage collector starts in the serving one.

        A finalizer may send a command, and would then wait for its own thread. The collector does
        not start under the lock (``Lock``), so the thread is between two batches.
        """
        if phase == "start" and self._is_serving() and not self._stopped:
            with contextlib.suppress(RuntimeError):  # the interpreter is shutting down
                self._start_thread()

    def _loop(self) -> None:
        runtime = self.runtime
        events: list[tuple[selectors.SelectorKey, int]] = []
        while True:
            with runtime.lock:
                if self._stopped or not self._is_serving():
                    return
                self._wakes_ms = 0
                self._serve(events)
                if self._stopped:
                    return  # closed during a slow script
                idle_s = runtime.idle_s()
                if (held := self.held) is not None:
                    idle_s = min(idle_s, 0.001)
                    self._held_rounds -= 1 if events else _QUIET_ROUNDS
                    if self._held_rounds <= 0:
                        self.held = None
                        held.on_ready(selectors.EVENT_WRITE)
                self._wakes_ms = runtime.clock.monotonic_ms() + round(idle_s * 1000)
            try:
                events = self._selector.select(idle_s if self._is_serving() else 0)
            except (OSError, ValueError):
                events = []  # select(2) fails if another thread closes one of its sockets

    def _serve(self, events: list[tuple[selectors.SelectorKey, int]]) -> None:
        # freezegun gives the real time to calls within five stack frames of ``threading``. Reading
        # the clock only below this method keeps this thread on the same time as the test.
        for key, mask in events:
            if key.data is None:
                # Another thread must leave the signal to the one that it is meant to wake.
                if self._is_serving():
                    with contextlib.suppress(BlockingIOError):
                        self._wake_reader.recv(4096)
            else:
                key.data.on_ready(mask)
        self.runtime.poll()


class Port:
    """A node's TCP port or Unix socket. It refuses connections while the node is down.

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
        self._is_unix = isinstance(self._address, str)
        self.name: int | str = self._address if self._is_unix else self._address[1]
        self.is_filling = False  # it is connecting to itself; see ``_fill_backlog``
        self._fillers: list[socket.socket] = []
        self._mode = "refuse"
        self._listener = Listener.of(node.runtime)
        self._listener.ports.append(self)
        node.ports.append(self)

    def set_mode(self, mode: Literal["accept", "refuse", "ignore"]) -> None:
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
                os.chmod(self._address, permissions)
        if mode == "accept":
            self._sock.setblocking(False)
            self._sock.listen(_BACKLOG)
            self._listener.watch(self._sock, selectors.EVENT_READ, self)
        elif mode == "ignore":
            self._fill_backlog()

    def _rebind(self) -> socket.socket:
        # Without epoll or kqueue, a closed socket keeps its port until the thread leaves select.
        for _ in range(100):
            with contextlib.suppress(UsageError):
                return bind(*self._address[:2])
            time.sleep(0.005)
        return bind(*self._address[:2])

    def _fill_backlog(self) -> None:
        """Listen with a full queue of connections, so that the kernel answers no new one."""
        self._sock.listen(1)
        self.is_filling = True
        for _ in range(_FILLERS):
            self._fillers.append(filler := socket.socket(self._sock.family))
            filler.setblocking(False)
            filler.connect_ex(self._address)
        self.is_filling = False

    def close(self) -> None:
        """Release the port."""
        self._mode = "refuse"
        SERVERS.pop(self.name, None)
        if self._sock.fileno() >= 0:
            self._unbind()
        self.forget()

    def _unbind(self) -> None:
        self._listener.watch(self._sock, 0, self)
        self._close_sockets()
        if self._is_unix:
            with contextlib.suppress(FileNotFoundError):
                os.unlink(self._address)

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
            sock, peer = self._sock.accept()
        except OSError:
            return
        try:
            sock.setblocking(False)
            if self._is_unix:
                address = Address(f"{self.name}:0", f"{self.name}:0", sock.fileno(), unix=True)
            else:
                sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                own = joined(sock.getsockname())
                address = Address(joined(peer), own, sock.fileno(), tls=bool(self.tls))
            if self.tls is not None:
                # The handshake then happens inside the first reads.
                sock = self.tls.wrap_socket(sock, server_side=True, do_handshake_on_connect=False)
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
            if self.channel.resets:
                sockets.reset_on_close(self.sock)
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
            self._listener.handicap(self)
            self.channel.write(data)
        else:
            self._reads = False
            self.channel.node.later(self.channel.node.disconnect, self.channel)
            self._watch()

    def _flush(self) -> None:
        channel = self.channel
        if self._listener.held is self and not channel.eof:
            return
        if channel.eof and not channel.resets:
            sockets.send_with_close(self.sock)
        try:
            while channel.output:
                del channel.output[: self.sock.send(channel.output[:_READ_BYTES])]
        except _WOULD_BLOCK:
            pass
        except OSError:
            self.close()
            return
        if channel.eof and not channel.output:
            if channel.session is None or not self._reads:
                self.close()
                return
            with contextlib.suppress(OSError):
                # The method of a TLS socket would also end the decryption of input.
                socket.socket.shutdown(self.sock, socket.SHUT_WR)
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
                address = Address(joined(sock.getpeername()), joined(sock.getsockname()))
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


def bind_unix(path: str) -> socket.socket:
    """Return a Unix socket bound to a path. Raises UsageError if that is taken or impossible."""
    with contextlib.ExitStack() as cleanup:
        try:
            sock = cleanup.enter_context(sockets.unix_socket())
            sock.bind(path)
        except OSError as error:
            raise UsageError(f"Cannot listen on {path}: {error.strerror or error}.") from None
        cleanup.pop_all()
    return sock
