"""A TCP proxy in front of a server's port that can block, delay and reset connections.

The proxy listens on the server's public address (``addresses.py``), and connects to the private one
from the caller's address. So both ends see each other as if they were connected directly. While the
server is down the proxy does not listen, and connections are refused.

On a blocked route, data waits and is retried with exponential backoff, as in TCP. One thing differs
from a real partition: a new connection is accepted, and then receives no data. If the caller
closes it before the route opens, what it has sent is dropped.
"""

import asyncio
import socket
import struct
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.base.system.sockets import has_hung_up
from pyredis.lab.world.world import US_PER_S

if TYPE_CHECKING:
    from pyredis.testbed.proxies.addresses import RealHost
    from pyredis.testbed.proxies.network import RealNetwork

_CHUNK_BYTES: Final = 1 << 16
_SEGMENT_BYTES: Final = 536
_FIRST_RETRY_S: Final = 0.2
_FIRST_SYN_RETRY_S: Final = 1.0
_RESET_ON_CLOSE: Final = struct.pack("ii", 1, 0)  # SO_LINGER: enabled, for 0 seconds


class Proxy:
    """The listener for one port of one server."""

    def __init__(self, network: RealNetwork, host: RealHost, port: int) -> None:
        """Listen on the host's public address. Raises OSError."""
        self.host = host
        self.port = port
        self._network = network
        self._listener = socket.create_server((host.address, port))
        self._listener.setblocking(False)  # noqa: FBT003
        self.limit(self._listener)
        network.loop.add_reader(self._listener, self._accept)

    def close(self) -> None:
        """Refuse new connections."""
        self._network.loop.remove_reader(self._listener)
        self._listener.close()

    def limit(self, sock: socket.socket) -> None:
        """Shrink a new socket's kernel buffers if the scenario sets a small network buffer.

        The lab cannot set the sender's buffer. It grows with the segment size and would reach
        megabytes on the loopback interface, so the segment size is limited too.
        """
        size = self._network.settings.window_bytes
        if size <= _CHUNK_BYTES:
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, _SEGMENT_BYTES)
            for way in (socket.SO_SNDBUF, socket.SO_RCVBUF):
                sock.setsockopt(socket.SOL_SOCKET, way, size // 4)

    def _accept(self) -> None:
        try:
            sock, (address, _) = self._listener.accept()
        except BlockingIOError, ConnectionError:
            return
        self._network.links.add(ProxyLink(self._network, self, sock, address))


class _Direction(NamedTuple):
    """One half of a connection: two hosts, and the proxy's socket for each."""

    source: str
    target: str
    reader: socket.socket
    writer: socket.socket


class ProxyLink:
    """One connection through a proxy."""

    def __init__(
        self, network: RealNetwork, proxy: Proxy, downstream: socket.socket, address: str
    ) -> None:
        caller = network.addresses.find(address)
        self.ends = (caller.name if caller else address, proxy.host.name)
        self._name = f"{'-'.join(self.ends)}#{next(network.numbers)}"
        self._network = network
        self._sockets = downstream, socket.socket()
        for sock in self._sockets:
            sock.setblocking(False)  # noqa: FBT003
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._task = network.loop.create_task(self._serve(proxy, address))
        self._task.add_done_callback(self._close)

    def reset(self) -> None:
        """Abort the connection with a TCP reset to both ends."""
        for sock in self._sockets:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET_ON_CLOSE)
        self._task.cancel()

    def _close(self, task: asyncio.Task[None]) -> None:
        self._network.links.discard(self)
        self._network.note("close", self._name, self.ends[0])
        for sock in self._sockets:
            sock.close()
        if not task.cancelled():
            task.result()  # pass a bug in the lab to the loop's exception handler

    async def _serve(self, proxy: Proxy, address: str) -> None:
        downstream, upstream = self._sockets
        source, target = self.ends
        proxy.limit(upstream)
        upstream.bind((address, 0))
        try:
            # The handshake needs both directions: SYN, and then SYN-ACK.
            is_blocked = self._network.is_blocked
            is_held_up = is_blocked(source, target) or is_blocked(target, source)
            await self._transit(source, target, 0, _FIRST_SYN_RETRY_S)
            await self._transit(target, source, 0, _FIRST_SYN_RETRY_S)
            if is_held_up and has_hung_up(downstream):
                return  # In a real network, the caller would never have got to send anything.
            await self._network.loop.sock_connect(
                upstream, (proxy.host.private_address, proxy.port)
            )
            self._network.note("open", self._name, source, target)
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(
                    self._copy(_Direction(source, target, downstream, upstream), tasks)
                )
                tasks.create_task(
                    self._copy(_Direction(target, source, upstream, downstream), tasks)
                )
        except* ConnectionError, TimeoutError:
            self.reset()

    async def _copy(self, direction: _Direction, tasks: asyncio.TaskGroup) -> None:
        """Forward one direction. EOF is delayed like data, and then closes the connection."""
        network = self._network
        size = min(_CHUNK_BYTES, network.settings.window_bytes)
        # Each piece waits for the added delay in its own task, so the delays do not add up.
        delayed: asyncio.Task[None] | None = None  # the latest of these tasks
        is_open = True
        while is_open:
            try:
                data = await network.loop.sock_recv(direction.reader, size)
            except ConnectionError:
                data = b""
            await self._transit(direction.source, direction.target, len(data))
            lag_us = network.routes.lags_us.get((direction.source, direction.target), 0)
            would_overtake = delayed is not None and not delayed.done()
            if lag_us or would_overtake:
                delayed = tasks.create_task(self._deliver_later(direction, data, lag_us, delayed))
                is_open = bool(data)
            else:
                is_open = await self._deliver(direction, data)

    async def _deliver(self, direction: _Direction, data: bytes) -> bool:
        """Pass on data or EOF, and return whether more can follow."""
        if not data:
            self._task.cancel()
            return False
        self._network.note("data", self._name, direction.target, data)
        try:
            await self._network.loop.sock_sendall(direction.writer, data)
        except ConnectionError:
            return False  # the other direction ends when it has delivered what was sent before
        return True

    async def _deliver_later(
        self, direction: _Direction, data: bytes, lag_us: int, previous: asyncio.Task[None] | None
    ) -> None:
        await asyncio.sleep(lag_us / US_PER_S)
        if previous is not None:
            await previous
        await self._deliver(direction, data)

    async def _transit(
        self, source: str, target: str, size: int, retry_s: float = _FIRST_RETRY_S
    ) -> None:
        """Wait while ``size`` bytes cross a route, without its added delay. Raises TimeoutError."""
        network = self._network
        left_s = network.settings.give_up_us / US_PER_S
        while network.is_blocked(source, target):
            if left_s <= 0:
                raise TimeoutError
            await network.wait_to_resend(source, target, min(retry_s, left_s))
            left_s -= retry_s
            retry_s *= 2
        await asyncio.sleep(network.transit_us(source, target, size) / US_PER_S)
