"""Real TCP connections behind the interface of the simulated network.

All traffic between two hosts goes through a proxy (``proxy.py``). The simulator's ``Route``
computes delay, loss and rate. There is no delay unless the scenario asks for one.
"""

import asyncio
import contextlib
import itertools
from collections.abc import Callable, Iterable
from typing import Any, cast

from pyredis.lab.world.network import NetworkSettings, Route
from pyredis.lab.world.world import World
from pyredis.testbed.proxies.addresses import PORT, RealAddresses, RealHost
from pyredis.testbed.proxies.proxy import Proxy, ProxyLink
from pyredis.testbed.routes import Routes
from pyredis.testbed.world import RealWorld


class RealNetwork:
    """All proxies and their connections; the counterpart of ``SimNetwork``."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        addresses: RealAddresses,
        seed: int,
        note: Callable[..., None],
    ) -> None:
        """Create a network without proxies.

        It calls ``note`` to add a record to the run's trace.
        """
        self.loop = loop
        self.addresses = addresses
        self.note = note
        self.settings = NetworkSettings()
        self.settings.delay_min_us = self.settings.delay_max_us = 0
        self.links: set[ProxyLink] = set()
        self.endpoints: set[RealEndpoint] = set()
        self.numbers = itertools.count(1)  # of links
        self.unpowered: set[str] = set()  # nothing reaches these hosts, or comes from them
        self.routes = Routes()
        self._world = cast(World, RealWorld(loop, seed))  # its time is never stopped
        self._paths: dict[tuple[str, str], Route] = {}
        self._releases: dict[tuple[str, str], asyncio.Event] = {}  # by route
        self._proxies: dict[str, list[Proxy]] = {}

    def listen(self, name: str, ports: Iterable[int]) -> None:
        """Open the proxies of a server that has started, so peers can reach it. Raises OSError."""
        self.refuse(name)
        for port in ports:
            self._proxies.setdefault(name, []).append(Proxy(self, self.host(name), port))

    def refuse(self, name: str) -> None:
        """Close a stopped server's proxies, unless its host has no power and stays silent."""
        if name not in self.unpowered:
            for proxy in self._proxies.pop(name, ()):
                proxy.close()

    def power_on(self, name: str) -> None:
        """Restore a host's power. Its old connections end at their next retransmission."""
        if name in self.unpowered:
            self.unpowered.remove(name)
            self.refuse(name)

    def is_blocked(self, source: str, target: str) -> bool:
        """Return whether a route passes nothing, due to a partition or a host without power."""
        route = source, target
        return route in self.routes.blocked or not self.unpowered.isdisjoint(route)

    def transit_us(self, source: str, target: str, size: int) -> int:
        """Return the time that ``size`` bytes need on a route, as the ``settings`` have it."""
        if (source, target) not in self._paths:
            self._paths[source, target] = Route(self._world, self.settings, source, target)
        path = self._paths[source, target]
        return path.delay_us(path.draw(), size)

    def resend(self, routes: Iterable[tuple[str, str]]) -> None:
        """Try again at once to send what waits on these routes."""
        for route in routes:
            if released := self._releases.pop(route, None):
                released.set()

    async def wait_to_resend(self, source: str, target: str, seconds: float) -> None:
        """Wait for ``seconds``, or until the route from ``source`` to ``target`` is released."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._releases.setdefault((source, target), asyncio.Event()).wait()

    def cut(self, *names: str) -> None:
        """Reset each connection whose endpoints include all of ``names``."""
        for link in self.links:
            if set(names) <= set(link.ends):
                link.reset()

    def close(self) -> None:
        """Close all proxies and connections."""
        self.unpowered.clear()
        for name in list(self._proxies):
            self.refuse(name)
        self.cut()
        self.disconnect_clients()

    def disconnect_clients(self) -> None:
        """Close the connections of the clients."""
        for endpoint in list(self.endpoints):
            endpoint.close()

    # The interface that clients use

    def host(self, name: str) -> RealHost:
        """Return the host with this name."""
        return self.addresses[name]

    def connect(self, client: Any, source: RealHost, target: str, port: int) -> RealEndpoint:
        """Connect a client to a node, given by name or by an address from a server's reply."""
        host = self.addresses.find(target)
        if host is not None and host.name == target:
            port = PORT  # The port that goes with a name is that of the simulator.
        return RealEndpoint(self, client, source, host, port)


class RealEndpoint(asyncio.Protocol):
    """A client's real connection; it stands in for both ends of a simulated connection."""

    def __init__(
        self, network: RealNetwork, client: Any, source: RealHost, host: RealHost | None, port: int
    ) -> None:
        self.host = host  # of the server
        self.peer = self
        self.on_send: Callable[[Any, bytes], None] | None = None
        self._network = network
        self._client = client
        self._transport: asyncio.Transport | None = None
        self._task = network.loop.create_task(self._connect(source, port))
        network.endpoints.add(self)

    async def _connect(self, source: RealHost, port: int) -> None:
        if self.host is None:
            self.connection_lost(None)
            return
        try:
            await self._network.loop.create_connection(
                lambda: self, self.host.address, port, local_addr=(source.address, 0)
            )
        except OSError as error:
            self.connection_lost(error)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Report the established connection to the client, unless the client has closed it."""
        self._transport = cast(asyncio.Transport, transport)
        if self in self._network.endpoints:
            self._client.opened(self)

    def data_received(self, data: bytes) -> None:
        """Pass incoming data to the client."""
        if self.on_send is not None:
            self.on_send(self, data)
        self._client.received(self, data)

    def connection_lost(self, exc: Exception | None) -> None:
        """Report the lost connection to the client."""
        self._network.endpoints.discard(self)
        self._client.lost(self, str(exc or "closed"))

    def send(self, data: bytes) -> None:
        """Send data to the server."""
        assert self._transport is not None
        self._transport.write(data)

    def acknowledge(self, size: int) -> None:
        """Do nothing: the kernel handles flow control on a real connection."""

    def close(self) -> None:
        """Close the connection, or stop opening it."""
        self._network.endpoints.discard(self)
        self._task.cancel()
        if self._transport is not None:
            self._transport.abort()
