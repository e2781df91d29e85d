"""The simulated network: connections that behave like TCP, on routes that can be blocked.

Vocabulary

    host       a computer with a name and an address; its programs listen on ports
    route      the path from one host to another, with a delay and a rate; it can be blocked. The
               reverse direction is another route, so a partition can be one-way.
    endpoint   one end of a connection; the two endpoints are each other's *peer*

**Delivery.** Data arrives complete and in order, or the connection is lost. The delay is random,
and a send may arrive in two pieces. As in TCP, a lost packet appears as a delay of at least one
retransmission timeout (200 ms, doubled on each retry). Data that overtakes earlier data waits in
the receiver's kernel, and is read together with it.

**Blocked routes** lose no data either: it waits at the sender, and is sent at the first
retransmission after the route reopens. With exponential backoff, that can take as long as the
route was blocked. A connection that makes no progress for ``give_up_us`` times out.

**Throttled routes** pass data in packets, at a limited rate; see ``bottleneck.py``.

**Flow control.** At most ``window_bytes`` can be in flight or unread by the receiving program. The
rest stays with the sending program (``unsent_bytes``). This is how a server notices a slow client.

**Closing.** If a program closes a connection or dies, the peer is notified after the last byte. On
a reset, both ends are notified at once. If a host loses power, its endpoints *vanish*: the peers
notice nothing until the host is back and answers their packets with a reset.

**Opening.** The SYN is retransmitted after 1, 3, 7 ... seconds while a route is blocked or the host
is off. If the host is up and no program listens, the connection is refused at once.
"""

from collections.abc import Callable, Iterable
from functools import partial
from itertools import product
from typing import TYPE_CHECKING, Any, Final, Protocol

from pyredis.base.interfaces.machine import ShellConnection
from pyredis.lab.world.bottleneck import Bottleneck
from pyredis.lab.world.dns import SimResolver, canonical, initial_address
from pyredis.lab.world.world import US_PER_MS, US_PER_S, World

if TYPE_CHECKING:
    from pyredis.lab.world.trace import Trace

SLOW_US: Final = 50_000
"""A longer delay counts as a fault of the network."""
_RTO_US: Final = 200 * US_PER_MS
_RTO_MAX_US: Final = 120 * US_PER_S
_SYN_TRIES: Final = 7
_FIRST_CLIENT_PORT: Final = 40_000

# One random number makes all choices for a send. Its lowest bits choose the delay. If its highest
# three bits are zero, the data is split in two, at a place that the bits after the delay's choose.
_DRAW_BITS: Final = 32
_DELAY_BITS: Final = 16
_DELAY_MASK: Final = (1 << _DELAY_BITS) - 1
_SPLIT_BELOW: Final = 1 << (_DRAW_BITS - 3)
_SPLIT_PLACE_MASK: Final = 0xFFF

REFUSED: Final = "Connection refused"
RESET: Final = "Connection reset by peer"
TIMED_OUT: Final = "Connection timed out"
UNKNOWN_HOST: Final = "Name or service not known"
CLOSED: Final = "closed by the other side"


class EndpointOwner(Protocol):
    """The callbacks of the program that owns an ``Endpoint``."""

    def opened(self, endpoint: Endpoint) -> None:
        """Handle the establishment of an outgoing connection."""

    def received(self, endpoint: Endpoint, data: bytes) -> None:
        """Handle incoming data. The program calls ``endpoint.acknowledge`` after reading it."""

    def lost(self, endpoint: Endpoint, reason: str) -> None:
        """Handle a connection that was lost or could not be opened."""

    def drained(self, endpoint: Endpoint) -> None:
        """Handle the notification that a connection's send queue has become empty."""


class NetworkSettings:
    """The network parameters that all routes share: delay, loss, rate, window and timeout."""

    __slots__ = (
        "delay_max_us",
        "delay_min_us",
        "give_up_us",
        "loss_ppm",
        "rate_bytes_s",
        "window_bytes",
    )

    def __init__(self) -> None:
        self.delay_min_us = 200
        self.delay_max_us = 1000
        self.loss_ppm = 0
        self.rate_bytes_s = 0  # 0: no limit
        self.window_bytes = 1 << 20
        self.give_up_us = 900 * US_PER_S


class NetworkHost:
    """A host on the network, with its address, listening ports and open connections."""

    __slots__ = (
        "address",
        "endpoints",
        "name",
        "next_port",
        "node",
        "ports",
        "powered",
        "resolver",
    )

    def __init__(self, name: str, address: str) -> None:
        self.name = name
        self.address = address
        self.powered = True
        self.resolver = SimResolver()
        self.ports: dict[int, Callable[[Endpoint], None]] = {}
        self.endpoints: dict[Endpoint, None] = {}
        self.next_port = _FIRST_CLIENT_PORT
        self.node: Any = None  # the ``SimNode`` of a server; None for a client


class Route:
    """The one-way path from one host to another."""

    __slots__ = (
        "_bits",
        "_free_us",
        "blocked",
        "bottleneck",
        "draw",
        "fault_free_us",
        "lag_us",
        "late_us",
        "settings",
        "stalled",
        "world",
    )

    def __init__(self, world: World, settings: NetworkSettings, source: str, target: str) -> None:
        self.world = world
        self.settings = settings
        self.blocked = False
        self.lag_us = 0  # added to every delay while the route is slow
        self.bottleneck = Bottleneck(world)
        self.fault_free_us = 0  # the time from which no fault affects this route
        self.late_us = 0  # the last arrival of data that took longer than SLOW_US
        self.stalled: dict[Endpoint, None] = {}
        self._bits = world.stream(f"route {source} {target}").getrandbits
        self.draw: Callable[[], int] = partial(self._bits, _DRAW_BITS)
        self._free_us = 0  # when the rate allows the next bytes

    @property
    def is_faulty(self) -> bool:
        """Whether the route is blocked, is throttled, or has an injected delay."""
        return self.blocked or self.lag_us > 0 or self.bottleneck.bytes_per_s > 0

    def delay_us(self, bits: int, size: int) -> int:
        """Return the transit time of ``size`` bytes sent now, and charge them to the rate limit.

        ``bits`` is a random number from ``draw``.
        """
        settings = self.settings
        low_us = settings.delay_min_us
        spread_us = settings.delay_max_us - low_us
        delay_us = low_us + (((bits & _DELAY_MASK) * spread_us) >> _DELAY_BITS)
        if settings.loss_ppm:
            timeout_us = _RTO_US
            # Each attempt draws 20 bits, which are scaled to a number below a million.
            while (self._bits(20) * 1_000_000) >> 20 < settings.loss_ppm:
                delay_us += timeout_us
                timeout_us = min(2 * timeout_us, _RTO_MAX_US)
        if settings.rate_bytes_s:
            now_us = self.world.now_us
            self._free_us = max(self._free_us, now_us) + size * US_PER_S // settings.rate_bytes_s
            delay_us += self._free_us - now_us
        if delay_us > SLOW_US:
            self.late_us = max(self.late_us, self.world.now_us + delay_us)
        return delay_us + self.lag_us


class Endpoint(ShellConnection):
    """One endpoint of a simulated TCP connection."""

    __slots__ = (
        "_arrival_us",
        "_arriving",
        "_queue",
        "_stalled",
        "_stalled_since_us",
        "_unacknowledged_bytes",
        "_unacknowledged_us",
        "flight_bytes",
        "host",
        "is_ipv6",
        "name",
        "network",
        "on_send",
        "open",
        "owner",
        "peer",
        "port",
        "route",
        "state",
        "unsent_bytes",
        "vanished",
    )

    def __init__(
        self, network: SimNetwork, host: NetworkHost, route: Route, name: str, port: int
    ) -> None:
        self.network = network
        self.host = host
        self.route = route  # to the peer
        self.name = name  # of the connection, in the trace
        self.port = port
        self.is_ipv6 = False
        self.owner: EndpointOwner
        self.peer: Endpoint
        self.open = True
        self.vanished = False  # its host has lost power, and the peer does not retransmit yet
        self.flight_bytes = 0  # sent, and not acknowledged by the peer's program
        self.unsent_bytes = 0
        self.state: object = None  # for the owner
        self.on_send: Callable[[Endpoint, bytes], None] | None = None  # observes sent data
        self._queue: list[bytes] = []
        self._arrival_us = 0  # when the last bytes sent will arrive
        self._arriving: list[bytes] | None = None  # the data that arrives at that time
        self._stalled: list[bytes | None] | None = None  # held back by a block; None means close
        self._stalled_since_us = 0  # when that began
        self._unacknowledged_bytes = 0  # read here while the route to the peer was blocked
        self._unacknowledged_us = 0  # when that began
        host.endpoints[self] = None

    # Sending

    def send(self, data: bytes) -> None:
        """Send bytes. Those that exceed the TCP window are queued as ``unsent_bytes``."""
        if not self.open:
            return
        if self.on_send is not None:
            self.on_send(self, data)
        if self.network.on_send is not None:
            self.network.on_send(self, data)
        if self._queue or self.flight_bytes + len(data) > self.network.settings.window_bytes:
            self._queue.append(data)
            self.unsent_bytes += len(data)
            self._fill()
        else:
            self._transmit(data)

    def _fill(self) -> None:
        """Send as much of the queued data as fits into the TCP window."""
        window = self.network.settings.window_bytes
        while self._queue and self.flight_bytes < window:
            data = self._queue[0]
            room = window - self.flight_bytes
            if len(data) <= room:
                self._queue.pop(0)
            else:
                self._queue[0] = data[room:]
                data = data[:room]
            self.unsent_bytes -= len(data)
            self._transmit(data)

    def _transmit(self, data: bytes) -> None:
        self.flight_bytes += len(data)
        bottleneck = self.route.bottleneck
        if bottleneck.bytes_per_s or self in bottleneck.queues:
            bottleneck.add(self, data)
        else:
            self._propagate(data)

    def on_crossed(self, packet: bytes) -> None:
        """Pass on data that has crossed the route's bottleneck, and a close that waits for it."""
        self._propagate(packet)
        if not self.open and self not in self.route.bottleneck.queues:
            self._propagate_close()

    def _propagate(self, data: bytes) -> None:
        route = self.route
        if route.blocked or self._stalled is not None:
            self._stall(data)
            return
        bits = route.draw()
        if bits < _SPLIT_BELOW and len(data) > 1:
            at = 1 + ((bits >> _DELAY_BITS) & _SPLIT_PLACE_MASK) % (len(data) - 1)
            self._schedule(data[:at], route.delay_us(bits, at))
            data = data[at:]
            bits = route.draw()
        self._schedule(data, route.delay_us(bits, len(data)))

    def _schedule(self, data: bytes | None, delay_us: int) -> None:
        """Let data arrive after a delay, but not before earlier data. None stands for the close."""
        world = self.network.world
        time_us = world.now_us + delay_us
        if time_us < self._arrival_us:
            if self._arriving is not None and data is not None:
                self._arriving.append(data)
                return
            time_us = self._arrival_us
        self._arrival_us = time_us
        if data is None:
            world.at(time_us, self._arrive_closed)
        else:
            self._arriving = [data]
            world.at(time_us, self._arrive, self._arriving)

    def _arrive_closed(self) -> None:
        """Notify the peer that this endpoint has closed the connection."""
        self.peer._lose(CLOSED)

    def _arrive(self, parts: list[bytes]) -> None:
        """Deliver data to the peer's owner."""
        peer = self.peer
        if not peer.open:
            self.route.bottleneck.drop(self)  # Without acknowledgements, TCP sends no more.
            if peer.vanished:
                peer.vanished = False  # later data waits for the same timer
                self._probe(_RTO_US)
            return
        data = parts[0] if len(parts) == 1 else b"".join(parts)
        network = self.network
        network.trace.add(network.world.now_us, "data", self.name, peer.host.name, data)
        peer.owner.received(peer, data)

    def acknowledge(self, size: int) -> None:
        """Record that the owner has read ``size`` bytes, which lets the peer send more."""
        if self.route.blocked:
            if not self._unacknowledged_bytes:
                give_up_us = self.network.settings.give_up_us
                self._unacknowledged_us = self.network.world.now_us
                self.network.world.after(
                    give_up_us, self._give_up_unacknowledged, self._unacknowledged_us
                )
            self._unacknowledged_bytes += size
            self.route.stalled[self] = None
            return
        peer = self.peer
        peer.flight_bytes -= size
        if peer._queue and peer.open:
            peer._fill()
            if not peer._queue:
                peer.owner.drained(peer)

    # A blocked route

    def _stall(self, data: bytes | None) -> None:
        if self._stalled is None:
            self._stalled = []
            self._stalled_since_us = self.network.world.now_us
            self.network.note("stall", self.name, self.host.name)
            self.network.world.after(
                self.network.settings.give_up_us, self._give_up, self._stalled_since_us
            )
        self._stalled.append(data)
        self.route.stalled[self] = None

    def _give_up(self, since_us: int) -> None:
        if self.open and self._stalled is not None and self._stalled_since_us == since_us:
            self._lose(TIMED_OUT)

    def _give_up_unacknowledged(self, since_us: int) -> None:
        """Time out the peer if acknowledgements have been unable to reach it since ``since_us``."""
        if self._unacknowledged_bytes and self._unacknowledged_us == since_us:
            self.peer._lose(TIMED_OUT)

    def route_opened(self, *, at_once: bool) -> None:
        """Send stalled data on the unblocked route: at once, or at the next retransmission."""
        if self._stalled is not None:
            passed_us = self.network.world.now_us - self._stalled_since_us
            self.network.world.after(0 if at_once else _next_retry_us(passed_us), self._resume)
        if self._unacknowledged_bytes:
            size, self._unacknowledged_bytes = self._unacknowledged_bytes, 0
            self.acknowledge(size)

    def _resume(self) -> None:
        if self._stalled is None:
            return
        if self.route.blocked:
            self.route.stalled[self] = None
            return
        waiting, self._stalled = self._stalled, None
        for data in waiting:
            bits = self.route.draw()
            self._schedule(data, self.route.delay_us(bits, len(data or b"")))

    # Closing

    def close(self) -> None:
        """Close the connection. The owner gets no more events for it."""
        if not self.open:
            return
        self._close_here()
        self.network.note("close", self.name, self.host.name)
        if self not in self.route.bottleneck.queues:
            self._propagate_close()

    def _propagate_close(self) -> None:
        if self.route.blocked or self._stalled is not None:
            self._stall(None)
        else:
            self._schedule(None, self.route.delay_us(self.route.draw(), 0))

    def reset(self) -> None:
        """Reset the connection, notifying both ends at once."""
        for endpoint in (self, self.peer):
            if endpoint.open:
                endpoint._lose(RESET)

    def vanish(self) -> None:
        """Drop this endpoint without notifying the peer, because the host has lost power."""
        if self.open:
            self._close_here()
            self.route.bottleneck.drop(self)
            self._stalled = None
            self.vanished = True

    def _probe(self, wait_us: int) -> None:
        """Retransmit to a peer that lost power, until a reset arrives or time is up."""
        if not self.open:
            return
        if self.peer.host.powered and not self.route.blocked and not self.peer.route.blocked:
            self._lose(RESET)
        elif wait_us > self.network.settings.give_up_us:
            self._lose(TIMED_OUT)
        else:
            self.network.world.after(wait_us, self._probe, min(wait_us * 2, 1 << 62))

    def _lose(self, reason: str) -> None:
        self.route.bottleneck.drop(self)
        if self.open:
            self._close_here()
            self.network.note("lost", self.name, self.host.name, reason)
            self.owner.lost(self, reason)

    def _close_here(self) -> None:
        self.open = False
        self._queue.clear()
        self.unsent_bytes = 0
        self.host.endpoints.pop(self, None)

    # Opening

    def send_syn(self, number: int, host: NetworkHost, port: int) -> None:
        """Send the ``number``-th SYN."""
        if not self.open:
            return
        network = self.network
        back = network.route(host, self.host)
        if self.route.blocked or back.blocked or not host.powered:
            self._retry_syn(number, host, port)
            return
        there_us = self.route.delay_us(self.route.draw(), 0)
        network.world.after(there_us, self._receive_syn, number, host, port, back)

    def _retry_syn(self, number: int, host: NetworkHost, port: int) -> None:
        if number >= _SYN_TRIES:
            self._lose(TIMED_OUT)
        else:
            delay_us = US_PER_S << (number - 1)
            self.network.world.after(delay_us, self.send_syn, number + 1, host, port)

    def _receive_syn(self, number: int, host: NetworkHost, port: int, back: Route) -> None:
        if not self.open:
            return
        if not host.powered:  # it lost its power while the SYN was on its way
            self._retry_syn(number, host, port)
            return
        world = self.network.world
        back_us = back.delay_us(back.draw(), 0)
        accept = host.ports.get(port)
        if accept is None:
            world.after(back_us, self._lose, REFUSED)
            return
        peer = Endpoint(self.network, host, back, self.name, port)
        peer.peer = self
        self.peer = peer
        peer.is_ipv6 = self.is_ipv6
        peer._arrival_us = world.now_us + back_us
        world.after(back_us, self._established)
        accept(peer)

    def _established(self) -> None:
        if self.open:
            self.network.note("open", self.name, self.host.name, self.peer.host.name)
            self.owner.opened(self)


class SimNetwork:
    """The simulated network: all hosts and the routes between them."""

    def __init__(self, world: World, trace: Trace, settings: NetworkSettings | None = None) -> None:
        self.world = world
        self.trace = trace
        self.settings = settings or NetworkSettings()
        self.hosts: dict[str, NetworkHost] = {}  # by name and by address
        self.routes: dict[tuple[str, str], Route] = {}  # by the names of source and target
        self.on_send: Callable[[Endpoint, bytes], None] | None = None  # observes all sent data
        self._connection_counts: dict[tuple[str, str], int] = {}  # by source and target

    def note(self, *what: str) -> None:
        """Add a network event to the trace at the current time."""
        self.trace.add(self.world.now_us, *what)

    def host(self, name: str) -> NetworkHost:
        """Return the host with this name, creating it if necessary."""
        if name not in self.hosts:
            count = len(self.hosts) // 2  # Each host has two entries.
            host = NetworkHost(name, initial_address(count + 1))
            self.hosts[name] = self.hosts[host.address] = host
        return self.hosts[name]

    def find(self, text: str) -> NetworkHost | None:
        """Return the host with this name or address in any spelling (``dns.py``), or None."""
        return self.hosts.get(text) or self.hosts.get(canonical(text))

    def look_up(
        self, source: NetworkHost, name: str, on_answer: Callable[[str | None], None]
    ) -> None:
        """Resolve a name with the resolver of ``source``.

        ``on_answer`` gets the address, or None. A resolver without delay calls it at once.
        """
        fails = source.resolver.fails

        def answer() -> None:
            found = None if fails else self.find(name)
            on_answer(None if found is None else found.address)

        if source.resolver.delay_us:
            self.world.after(source.resolver.delay_us, answer)
        else:
            answer()

    def route(self, source: NetworkHost, target: NetworkHost) -> Route:
        """Return the route from ``source`` to ``target``, creating it if necessary."""
        key = source.name, target.name
        route = self.routes.get(key)
        if route is None:
            route = self.routes[key] = Route(self.world, self.settings, *key)
        return route

    def connect(
        self, owner: EndpointOwner, source: NetworkHost, target: str, port: int
    ) -> Endpoint:
        """Open a connection. ``owner.opened`` or ``owner.lost`` is called later."""
        host = self.find(target)
        pair = source.name, target if host is None else host.name
        number = self._connection_counts[pair] = self._connection_counts.get(pair, 0) + 1
        name = f"{pair[0]}-{pair[1]}#{number}"
        source.next_port += 1
        route = self.route(source, host or source)
        endpoint = Endpoint(self, source, route, name, source.next_port)
        endpoint.owner = owner
        endpoint.peer = endpoint  # until the other host has accepted the connection
        endpoint.is_ipv6 = ":" in target
        if host is None:
            self.world.after(0, endpoint._lose, UNKNOWN_HOST)
        else:
            endpoint.send_syn(1, host, port)
        return endpoint

    # Faults

    def readdress(self, name: str) -> None:
        """Give a host a new IP address and reset its connections. The change is not announced."""
        host = self.host(name)
        del self.hosts[host.address]
        first, second, *rest = host.address.split(".")
        host.address = ".".join((first, str(int(second) + 1), *rest))
        self.hosts[host.address] = host
        for endpoint in list(host.endpoints):
            endpoint.reset()

    def block(self, sources: Iterable[str], targets: Iterable[str]) -> None:
        """Block the routes from each of ``sources`` to each of ``targets``."""
        for source, target in product(sources, targets):
            if source != target:
                route = self.route(self.host(source), self.host(target))
                if not route.blocked:
                    route.blocked = True
                    route.fault_free_us = self.world.now_us

    def delay(self, sources: Iterable[str], targets: Iterable[str], lag_us: int) -> None:
        """Add ``lag_us`` to the delay of every route from ``sources`` to ``targets``."""
        for source, target in product(sources, targets):
            self.route(self.host(source), self.host(target)).lag_us = lag_us

    def throttle(self, sources: Iterable[str], targets: Iterable[str], bytes_per_s: int) -> None:
        """Limit the rate of every route from ``sources`` to ``targets``; 0 lifts the limit."""
        for source, target in product(sources, targets):
            self.route(self.host(source), self.host(target)).bottleneck.bytes_per_s = bytes_per_s

    def heal(self) -> None:
        """Open all blocked routes, and give slow routes their normal delay and rate."""
        for route in self.routes.values():
            self._unblock(route, at_once=False)
            if route.lag_us:  # bytes that were sent just now are still late
                route.fault_free_us = max(route.fault_free_us, self.world.now_us + route.lag_us)
                route.lag_us = 0
            if route.bottleneck.bytes_per_s:  # The packet that is crossing it is still late.
                route.fault_free_us = max(route.fault_free_us, self.world.now_us + SLOW_US)
                route.bottleneck.bytes_per_s = 0

    def release(self, sources: Iterable[str], targets: Iterable[str]) -> None:
        """Open the routes from ``sources`` to ``targets``, and send the waiting data at once."""
        for source, target in product(sources, targets):
            self._unblock(self.route(self.host(source), self.host(target)), at_once=True)

    def _unblock(self, route: Route, *, at_once: bool) -> None:
        if route.blocked:
            route.blocked = False
            route.fault_free_us = recovered_us(route.fault_free_us, self.world.now_us)
            stalled, route.stalled = route.stalled, {}
            for endpoint in stalled:
                endpoint.route_opened(at_once=at_once)

    def cut(self, one: str, other: str) -> int:
        """Reset all connections between two hosts; returns how many there were."""
        found = [
            endpoint
            for endpoint in self.host(one).endpoints
            if endpoint.peer.host.name == other and endpoint.host.name != other
        ]
        for endpoint in found:
            endpoint.route.fault_free_us = endpoint.peer.route.fault_free_us = self.world.now_us
            endpoint.reset()
        return len(found)

    def is_fault_free(self, one: str, other: str, since_us: int) -> bool:
        """Return whether both routes between two hosts have been fault-free since ``since_us``."""
        there = self.route(self.host(one), self.host(other))
        back = self.route(self.host(other), self.host(one))
        return all(not way.is_faulty and way.fault_free_us <= since_us for way in (there, back))


def recovered_us(since_us: int, now_us: int) -> int:
    """Return the time by which peers have recovered from a fault that lasted from ``since_us``.

    The fault ends at ``now_us``. A peer that retries with exponential backoff may need as long
    again as the fault lasted.
    """
    return now_us + now_us - since_us


def _next_retry_us(passed_us: int) -> int:
    """Return the time until the next retransmission, ``passed_us`` after the first attempt."""
    timeout_us = sum_us = _RTO_US
    while sum_us < passed_us:
        timeout_us = min(2 * timeout_us, _RTO_MAX_US)
        sum_us += timeout_us
    return sum_us - passed_us
