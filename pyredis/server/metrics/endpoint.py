"""The HTTP listener that serves ``GET /metrics``.

prometheus_client formats the samples. Its own HTTP server is not used, because that runs a thread
for each connection: the samples must be read between batches, and the server forks.
"""

import asyncio
import re
from collections.abc import Callable, Iterable
from http import HTTPStatus
from ipaddress import ip_address
from typing import TYPE_CHECKING, Final

from prometheus_client import CollectorRegistry, Metric, generate_latest

from pyredis.server.metrics.info import node_samples
from pyredis.server.net.listeners import listen_tcp

if TYPE_CHECKING:
    from pyredis.server.metrics.samples import Sample, Source
    from pyredis.server.net.server import Server

MAX_CONNECTIONS: Final = 16  # these count against the file descriptors reserved beyond maxclients
MAX_REQUEST_BYTES: Final = 16 * 1024
TIMEOUT_S: Final = 10.0
_CONTENT_TYPE: Final = "text/plain; version=0.0.4; charset=utf-8"
# A Host that no web site can have: an address, a name without dots, or a reserved domain.
_LOCAL_HOST: Final = re.compile(rb"([\d.]+|\[.*\]|[^.]*|.*\.(localhost|internal))(:\d+)?")


def exposition(samples: Iterable[Sample]) -> bytes:
    """Return the samples in Prometheus' text format."""
    families: dict[str, Metric] = {}
    for name, text, value, labels in samples:
        family = name.removesuffix("_sum").removesuffix("_count")
        if family not in families:
            kind = "counter" if name.endswith("_total") else "gauge"
            kind = "summary" if "quantile" in labels else kind
            families[family] = Metric(name.removesuffix("_total"), text, kind)
        families[family].add_sample(name, {k: _valid_utf8(v) for k, v in labels.items()}, value)
    registry = CollectorRegistry()
    registry.register(_Collector(families.values))
    return generate_latest(registry)


def _valid_utf8(text: str) -> str:
    """Replace the bytes that are not UTF-8, which a group's name or an error code may contain."""
    return text.encode("utf-8", "surrogateescape").decode("utf-8", "backslashreplace")


class _Collector:
    def __init__(self, collect: Callable[[], Iterable[Metric]]) -> None:
        self.collect = collect


class MetricsEndpoint:
    """The listeners of ``metrics-port``, and the scrapes that are in progress."""

    def __init__(self, server: Server, sources: Iterable[Source]) -> None:
        """Start listening. ``sources`` add to the samples from INFO. Raises ListenError."""
        self.server = server
        self.sources = [lambda: node_samples(server.node), *sources]
        self.scrapes: dict[_Scrape, None] = {}  # the oldest first
        config, loop = server.config, server.loop
        hosts = config.metrics_bind or config.bind
        self._sockets = [
            listener.sock for listener in listen_tcp(hosts, config.metrics_port, MAX_CONNECTIONS)
        ]
        self._is_local = all(ip_address(s.getsockname()[0]).is_loopback for s in self._sockets)
        self._listeners = [
            loop.run_until_complete(
                loop.create_server(lambda: _Scrape(self), sock=sock, backlog=MAX_CONNECTIONS)
            )
            for sock in self._sockets
        ]

    def sockets(self) -> list[int]:
        """Return the descriptors of the listeners, for a forked child to close."""
        return [sock.fileno() for sock in self._sockets]

    def close(self) -> None:
        """Close the listeners and all connections."""
        for listener in self._listeners:
            listener.close()
        for scrape in list(self.scrapes):
            scrape.abort()

    def respond(self, request: bytes, peer_ip: str) -> tuple[HTTPStatus, bytes]:
        """Return the status and the body of the response to a request."""
        server = self.server
        words = request.partition(b"\r\n")[0].split()
        is_protected = server.config.protected_mode and server.node.acl.default.nopass
        if is_protected and not ip_address(peer_ip).is_loopback:
            return HTTPStatus.FORBIDDEN, b"The server is in protected mode.\n"
        hosts = re.findall(rb"\r\nhost:[ \t]*(\S*)", request.lower())
        if (is_protected or self._is_local) and not all(map(_LOCAL_HOST.fullmatch, hosts)):
            # Only this machine may read, but a web site can point its own name at 127.0.0.1.
            return HTTPStatus.FORBIDDEN, b"Name this server by its address, or as localhost.\n"
        if len(words) != 3:
            return HTTPStatus.BAD_REQUEST, b"This port serves HTTP.\n"
        method, target, _ = words
        if target.partition(b"?")[0] != b"/metrics":
            return HTTPStatus.NOT_FOUND, b"The metrics are at /metrics.\n"
        if method != b"GET":
            return HTTPStatus.NOT_IMPLEMENTED, b"Only GET is supported.\n"
        bodies: list[bytes] = []
        server.batch(
            lambda: bodies.append(
                exposition(family for source in self.sources for family in source())
            )
        )
        if not bodies:  # the batch has logged the exception as a bug
            return HTTPStatus.INTERNAL_SERVER_ERROR, b"See the server's log.\n"
        return HTTPStatus.OK, bodies[0]


class _Scrape(asyncio.Protocol):
    """One connection, which carries one request."""

    def __init__(self, endpoint: MetricsEndpoint) -> None:
        self._endpoint = endpoint
        self._request = b""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport: asyncio.Transport = transport  # type: ignore[assignment]
        self._timer = self._endpoint.server.loop.call_later(TIMEOUT_S, self.abort)
        scrapes = self._endpoint.scrapes
        scrapes[self] = None
        if len(scrapes) > MAX_CONNECTIONS:
            next(iter(scrapes)).abort()  # so that idle connections cannot lock Prometheus out

    def data_received(self, data: bytes) -> None:
        self._request += data
        peer = self._transport.get_extra_info("peername")
        if len(self._request) > MAX_REQUEST_BYTES or peer is None:
            self.abort()
        elif b"\r\n\r\n" in self._request:
            status, body = self._endpoint.respond(self._request, peer[0])
            head = (
                f"HTTP/1.1 {status.value} {status.phrase}\r\nContent-Type: {_CONTENT_TYPE}\r\n"
                f"Content-Length: {len(body)}\r\nConnection: close\r\n\r\n"
            )
            self._transport.write(head.encode() + body)
            self._transport.close()

    def connection_lost(self, error: Exception | None) -> None:
        self._timer.cancel()
        self._endpoint.scrapes.pop(self, None)

    def abort(self) -> None:
        self._endpoint.scrapes.pop(self, None)
        self._transport.abort()
