"""Links to other nodes: performs the network actions of the state machines on real sockets.

A state machine (replication, Sentinel or cluster) requests ``Connect``, ``Send``, ``Hold``,
``Resume`` and ``Close``, and receives the events ``Connected``, ``Received`` and ``Lost``;
``pyredis/base/interfaces/machine.py`` defines the contract. Events are delivered only by
``serve`` and ``read_more``, inside a batch. Those that occur elsewhere, as in ``perform``, wait.

Each connection is a ``Link`` (``link.py``).
``Driver.listen`` accepts inbound links. They are numbered -1, -2, -3 and so on, and are
reported with ``Accepted``.
"""

import asyncio
import ssl
from collections import deque
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Final

from pyredis.base.interfaces.machine import (
    UNPROVEN_MAX,
    Accepted,
    Action,
    Close,
    Connect,
    Connected,
    Event,
    Hold,
    Lost,
    Received,
    Send,
)
from pyredis.server.net.link import READ_BYTES, Link, TLSLink
from pyredis.server.net.listeners import Listener
from pyredis.server.net.poller import READABLE, WRITABLE, Poller
from pyredis.server.net.resolver import Resolver
from pyredis.server.net.tls import Contexts

if TYPE_CHECKING:
    from pyredis.config.config import Config
    from pyredis.engine.engine import LogFn

READ_MAX_BYTES: Final = 384 << 10
"""The size to which reads grow if their bytes are cheap to handle, like those of long values."""

READ_NS: Final = 5_000_000
"""The time that the handling of one read should take."""

ACCEPTS_MAX: Final = 100
"""The maximum number of links accepted in one event loop iteration."""

LOG_AGAIN_S: Final = 60
"""The minimum interval between logs of an accept error, which recurs in every loop iteration."""

_LinkEvent = Connected | Accepted | Received | Lost


class Driver:
    """The owner of the sockets of one state machine's links to other nodes."""

    def __init__(
        self,
        config: Config,
        tls: Contexts,
        loop: asyncio.AbstractEventLoop,
        request_batch: Callable[[], None],
        deliver: Callable[[Event], None],
        log: LogFn,
        clock_ns: Callable[[], int],
    ) -> None:
        """Create a driver. It calls ``request_batch`` when ``serve`` has events for ``deliver``."""
        self.config = config
        self.tls = tls
        self.loop = loop
        self.request_batch = request_batch
        self.deliver = deliver
        self.log = log
        self.clock_ns = clock_ns
        self.behind: dict[Link, None] = {}  # the links that probably have more input
        self.resolver = Resolver(loop)
        self.late_answers: dict[str, tuple[str, ...]] = {}  # DNS answers by name; see ``link.py``
        self._links: dict[int, Link] = {}
        self._poller = Poller(loop, request_batch)
        self._watched: dict[int, Link] = {}  # by descriptor
        self._listeners: list[Listener] = []
        self._events: deque[_LinkEvent] = deque()  # reported, but not delivered yet
        self._last_inbound_number = 0
        self._log_again_s = 0.0  # when an accept error may be logged again

    def listen(self, listeners: Iterable[Listener]) -> None:
        """Accept inbound links on these listeners. The driver closes them when it is closed."""
        for listener in listeners:
            self._listeners.append(listener)
            self.loop.add_reader(listener.sock.fileno(), self._accept, listener)

    def _accept(self, listener: Listener) -> None:
        for _ in range(ACCEPTS_MAX):  # Further connections wait for the loop's next turn.
            try:
                sock, _ = listener.sock.accept()
            except BlockingIOError, InterruptedError:
                return
            except OSError as error:
                self._not_accepted(error.strerror or str(error))
                return
            self._last_inbound_number -= 1
            action = Connect(self._last_inbound_number, "", 0, tls=listener.tls)
            link = self._add_link(action, self.tls.for_bus)
            link.adopt(sock)
            self.request_batch()
            if (old := self._links.get(link.number + UNPROVEN_MAX)) and old.awaits_handshake:
                old.report_lost("The TLS handshake has not ended")

    def _not_accepted(self, reason: str) -> None:
        now_s = self.loop.time()
        if now_s >= self._log_again_s:
            self._log_again_s = now_s + LOG_AGAIN_S
            self.log("warning", f"Error accepting a connection from another node: {reason}")

    def serve(self) -> None:
        """Read each ready link once, and deliver all events. Call this at the start of a batch.

        The links in ``behind`` are left to ``read_more``, which must follow before the timers run.
        """
        for fd, events in self._poller.take():
            if (link := self._watched.get(fd)) is not None:
                if link not in self.behind or events & WRITABLE:
                    self._serve_link(link, events)
                self._poller.rearm(link.fd)
        if self._events:
            self._deliver_events()

    def read_more(self) -> bool:
        """Read each link that is behind once more, and return whether any is still behind."""
        links, self.behind = self.behind, {}
        for link in links:
            if self._watched.get(link.fd) is link:
                self._serve_link(link, READABLE)
        return bool(self.behind)

    def _serve_link(self, link: Link, events: int) -> None:
        """Let a link write and read once, and choose the size of its next read."""
        start_ns = self.clock_ns()
        try:
            size = link.on_ready(events)
        except Exception as error:
            self._failed(link.number, error)
            return
        self._deliver_events()
        if size < READ_BYTES:
            link.read_bytes = READ_BYTES
            return
        self.behind[link] = None
        affordable_bytes = size * READ_NS // max(1, self.clock_ns() - start_ns)
        link.read_bytes = min(max(affordable_bytes, READ_BYTES), READ_MAX_BYTES)

    def _deliver_events(self) -> None:
        while self._events:
            event = self._events.popleft()
            if event.link in self._links:  # Otherwise the state machine has closed the link.
                if isinstance(event, Lost):
                    self._links.pop(event.link).close()
                self.deliver(event)

    def perform(self, actions: Iterable[Action]) -> None:
        """Perform a state machine's network actions. Failures are reported later, as ``Lost``."""
        for action in actions:
            try:
                self._perform(action)
            except Exception as error:
                self._failed(action.link, error)

    def _perform(self, action: Action) -> None:
        if isinstance(action, Connect):
            self._add_link(action, self.tls.outgoing).open()
        elif (link := self._links.get(action.link)) is not None:
            if isinstance(action, Close):
                del self._links[action.link]
                link.close()
            elif isinstance(action, Send):
                link.send(action.data)
            elif isinstance(action, Hold):
                link.hold()
            else:
                link.resume()

    @property
    def link_count(self) -> int:
        """The number of links, whether or not they are connected."""
        return len(self._links)

    def sockets(self) -> list[int]:
        """Return the descriptors of all listeners and links, for a forked child to close."""
        listeners = [listener.sock.fileno() for listener in self._listeners]
        return [*listeners, *(link.fd for link in self._links.values() if link.fd >= 0)]

    def unsent_bytes(self, number: int) -> int:
        """Return the number of bytes of a link's output that the kernel has not accepted yet."""
        link = self._links.get(number)
        return 0 if link is None else link.unsent_bytes

    def abort_link(self, number: int, reason: str) -> None:
        """Close a link locally, and report it to the state machine as ``Lost``."""
        if (link := self._links.get(number)) is not None:
            link.report_lost(reason)

    def close(self) -> None:
        """Close all listeners and links, without delivering events."""
        for listener in self._listeners:
            self.loop.remove_reader(listener.sock.fileno())
            listener.sock.close()
        self._listeners.clear()
        while self._links:
            self._links.popitem()[1].close()

    # Called by the links

    def watch(self, link: Link) -> None:
        """Call ``link.on_ready`` whenever the link's socket is readable."""
        self._watched[link.fd] = link
        self._poller.add(link.fd)

    def want_write(self, link: Link, *, wanted: bool) -> None:
        """Start or stop calling ``link.on_ready`` when the link's socket is writable."""
        self._poller.want_write(link.fd, wanted=wanted)

    def unwatch(self, link: Link) -> None:
        """Stop watching a link's socket. Does nothing if it is not watched."""
        if self._watched.get(link.fd) is link:
            del self._watched[link.fd]
            self._poller.remove(link.fd)

    def _failed(self, number: int, error: Exception) -> None:
        """Log an internal error, and report the link on which it occurred as ``Lost``."""
        self.loop.call_exception_handler({"message": "Link to another node", "exception": error})
        self.report(Lost(number, "internal error, see the log"))
        self.request_batch()

    def report(self, event: _LinkEvent) -> None:
        """Queue an event for ``serve`` to deliver."""
        self._events.append(event)

    def _add_link(self, action: Connect, context: ssl.SSLContext | None) -> Link:
        """Create a link, which uses ``context`` if the action asks for TLS."""
        if action.tls:
            assert context is not None, "the setting that asks for TLS has loaded its files"
            self._links[action.link] = TLSLink(self, action, context)
        else:
            self._links[action.link] = Link(self, action)
        return self._links[action.link]
