"""Helpers for the tests of the network layer: a driver under test, and a server process."""

import asyncio
import contextlib
import socket
from collections.abc import Callable, Iterator
from typing import Any

from pyredis.base.interfaces.machine import Connect, Connected, Event
from pyredis.config.config import Config
from pyredis.server.net.driver import Driver
from pyredis.server.net.poller import BatchScheduler
from pyredis.server.net.tls import Contexts
from tests.support import PyredisProcess, WireClient
from tests.support.systems import unix_module

uvloop = unix_module("uvloop")


def local_host(event: Event) -> str:
    """Return the source host of a connected link."""
    assert isinstance(event, Connected)
    assert event.address is not None
    return event.address.local.rpartition(":")[0]


class Bench:
    """A driver on its own event loop, a listening socket, and the events received so far."""

    def __init__(self, loop: asyncio.AbstractEventLoop, **settings: Any) -> None:
        self.loop = loop
        self.config = Config()
        if settings:
            pairs = [(name.replace("_", "-"), str(value)) for name, value in settings.items()]
            self.config.set(pairs)
        self.events: list[Event] = []
        self.on_event: Callable[[Event], None] = lambda event: None
        self.logged: list[str] = []
        self.driver = Driver(
            self.config,
            Contexts(self.config),
            loop,
            BatchScheduler(loop, self._run_batch).request,
            self._deliver,
            lambda level, text: self.logged.append(text),
            lambda: 0,
        )
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.listener.settimeout(10)
        self.port: int = self.listener.getsockname()[1]
        self.peers: list[socket.socket] = []

    def _run_batch(self) -> None:
        self.driver.serve()
        while self.driver.read_more():
            pass

    def _deliver(self, event: Event) -> None:
        self.events.append(event)
        self.on_event(event)

    def run(self, met: Callable[[], object]) -> None:
        """Run the loop until a condition holds."""

        async def watch() -> None:
            while not met():
                await asyncio.sleep(0)

        self.loop.run_until_complete(asyncio.wait_for(watch(), 10))

    def turns(self, count: int = 20) -> None:
        """Run the loop briefly."""

        async def pass_by() -> None:
            for _ in range(count):
                await asyncio.sleep(0)

        self.loop.run_until_complete(pass_by())

    def until(self, count: int) -> Event:
        """Run the loop until the event with that index arrives, and return it."""
        self.run(lambda: len(self.events) >= count)
        return self.events[count - 1]

    def accept(self) -> socket.socket:
        peer, _ = self.listener.accept()
        peer.settimeout(10)
        self.peers.append(peer)
        return peer

    def connect(self, host: str = "127.0.0.1", link: int = 1) -> socket.socket:
        """Open a link and return the peer's socket."""
        self.driver.perform([Connect(link, host, self.port)])
        assert local_host(self.until(len(self.events) + 1)) == "127.0.0.1"
        return self.accept()

    def close(self) -> None:
        self.driver.close()
        self.listener.close()
        for peer in self.peers:
            peer.close()
        self.turns(3)
        self.loop.close()


LOOPS = {"asyncio": asyncio.SelectorEventLoop, "uvloop": lambda: uvloop.new_event_loop()}


@contextlib.contextmanager
def running(*options: str) -> Iterator[PyredisProcess]:
    server = PyredisProcess("--save", "", *options)
    try:
        yield server
    finally:
        server.close()


def until_closed(client: WireClient) -> bytes:
    """Read until the server closes the connection, and return all bytes."""
    out = client.buffer
    with contextlib.suppress(ConnectionResetError):
        while piece := client.socket.recv(1 << 16):
            out += piece
    return out
