"""No handshake is computed for a peer that has given up while it waited in the backlog."""

import contextlib
import select
import socket
import ssl

import pytest

from pyredis.base.interfaces.machine import Lost
from pyredis.server.net.connection import TLSConnection
from pyredis.server.net.listeners import Listener
from pyredis.server.net.tls import server_context
from tests.server.net.helpers import Bench
from tests.support import EngineClient

pytestmark = pytest.mark.skipif(not hasattr(select, "POLLRDHUP"), reason="needs POLLRDHUP")


def waiting_peer(bench: Bench, gives_up: bool) -> tuple[socket.socket, socket.socket]:
    """Return both ends of a connection on which a ClientHello, and perhaps EOF, has arrived."""
    outgoing = ssl.MemoryBIO()
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).wrap_bio(ssl.MemoryBIO(), outgoing, False, "n")
    with contextlib.suppress(ssl.SSLWantReadError):
        tls.do_handshake()
    peer = socket.create_connection(("127.0.0.1", bench.port), 10)
    bench.peers.append(peer)
    peer.sendall(outgoing.read())
    if gives_up:
        peer.shutdown(socket.SHUT_WR)
    sock, poll = bench.accept(), select.poll()
    poll.register(sock, select.POLLRDHUP if gives_up else select.POLLIN)
    assert poll.poll(10_000)
    sock.setblocking(False)
    return peer, sock


@pytest.mark.parametrize("gives_up", [False, True])
def test_client(tls_bench: Bench, client: EngineClient, gives_up: bool) -> None:
    peer, sock = waiting_peer(tls_bench, gives_up)
    connection = TLSConnection(sock, client.session, server_context(tls_bench.config), print)
    with contextlib.suppress(BlockingIOError):
        assert connection.read() == b""
    connection.close()
    assert (peer.recv(1) == b"") == gives_up


def test_node(tls_bench: Bench) -> None:
    peer, sock = waiting_peer(tls_bench, gives_up=True)

    class Backlog(socket.socket):
        def accept(self) -> tuple[socket.socket, None]:
            if waiting:
                return waiting.pop(), None
            raise BlockingIOError

    waiting = [sock]
    tls_bench.driver.tls.for_bus = server_context(tls_bench.config, for_nodes=True)
    with Backlog() as backlog:
        tls_bench.driver._accept(Listener(backlog, tls=True))
    assert isinstance(tls_bench.until(1), Lost)
    assert peer.recv(1) == b""
