"""Outgoing links on real sockets: connecting, I/O, link loss, name resolution and TLS."""

import asyncio
import contextlib
import socket
import ssl
import struct
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from socket import getaddrinfo as _getaddrinfo
from typing import Any

import pytest
import trustme

from pyredis.base.interfaces.machine import (
    UNPROVEN_MAX,
    Address,
    Close,
    Connect,
    Connected,
    Event,
    Hold,
    Lost,
    Received,
    Resume,
    Send,
)
from pyredis.server.net.listeners import Listener
from pyredis.server.net.tls import TLSError
from tests.server.net.helpers import Bench, local_host
from tests.support import PyredisProcess, RedisProcess, WireClient, free_port


def test_link_carries_bytes_in_both_directions(bench: Bench) -> None:
    peer = bench.connect()
    assert len(bench.driver.sockets()) == 1
    bench.driver.perform([Send(1, b"one"), Send(1, b"two")])
    assert peer.recv(6, socket.MSG_WAITALL) == b"onetwo"
    peer.sendall(b"three")
    assert bench.until(2) == Received(1, b"three")


@pytest.mark.parametrize("host", ["localhost", "LOCALHOST"])
def test_link_connects_by_host_name(bench: Bench, host: str) -> None:
    bench.connect(host)


def test_link_connects_over_ipv6(bench: Bench) -> None:
    try:
        listener = socket.create_server(("::1", 0), family=socket.AF_INET6)
    except OSError:
        pytest.skip("no IPv6 here")
    with listener:
        bench.driver.perform([Connect(1, "::1", listener.getsockname()[1])])
        assert local_host(bench.until(1)) == "[::1]"


def test_output_larger_than_the_socket_buffer_is_delivered(bench: Bench) -> None:
    peer = bench.connect()
    data = bytes(range(256)) * (1 << 16)
    bench.driver.perform([Send(1, data), Send(1, b"end")])
    peer.setblocking(False)
    received = bytearray()

    def drained() -> bool:
        try:
            received.extend(peer.recv(1 << 20))
        except BlockingIOError:
            pass
        return len(received) == len(data) + 3

    bench.run(drained)
    assert received == data + b"end"
    bench.driver.perform([Send(1, b"again")])
    bench.run(lambda: drained() or received.endswith(b"again"))


def test_large_input_is_delivered(bench: Bench) -> None:
    peer = bench.connect()
    data = bytes(range(256)) * 4000
    peer.setblocking(False)
    left = memoryview(data)

    def received() -> bytes:
        return b"".join(each.data for each in bench.events if isinstance(each, Received))

    def fed() -> bool:
        nonlocal left
        try:
            left = left[peer.send(left) :]
        except BlockingIOError:
            pass
        return not left and len(received()) == len(data)

    bench.run(fed)
    assert received() == data


def test_close_by_the_peer_is_reported(bench: Bench) -> None:
    peer = bench.connect()
    peer.sendall(b"farewell")
    peer.close()
    bench.until(3)
    assert bench.events[1:] == [
        Received(1, b"farewell"),
        Lost(1, "Connection closed by peer"),
    ]
    bench.driver.perform([Send(1, b"x"), Close(1)])  # the machine may not have seen the event yet
    bench.turns()
    assert len(bench.events) == 3
    assert bench.driver.sockets() == []


def test_data_before_a_reset_are_delivered_first(bench: Bench) -> None:
    peer = bench.connect()
    bench.driver.perform([Send(1, b"unread")])
    peer.sendall(b"last words")
    peer.close()  # closing with unread input resets the connection
    for _ in range(3):
        bench.driver.perform([Send(1, b"into the void")])
    bench.run(lambda: isinstance(bench.events[-1], Lost))
    assert [type(each) for each in bench.events] in (
        [Connected, Received, Lost],
        [Connected, Lost],  # on kernels that discard received data on a reset
    )


def test_refused_connection_is_reported(bench: Bench) -> None:
    bench.driver.perform([Connect(1, "127.0.0.1", free_port()), Send(1, b"too early")])
    assert bench.until(1) == Lost(1, "Connection refused", is_refused=True)
    bench.turns()
    assert len(bench.events) == 1


def test_unknown_host_name_is_reported(bench: Bench, monkeypatch: pytest.MonkeyPatch) -> None:
    found = resolver(monkeypatch, socket.gaierror(-2, "Name or service not known"))
    bench.driver.perform([Connect(1, "nobody.example", 1)])
    assert bench.until(1) == Lost(1, "Name or service not known")
    assert found == ["nobody.example"]


def test_old_address_of_an_unresolvable_name_is_not_used(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    resolver(monkeypatch, ["127.0.0.1"])
    bench.connect("one.example")
    resolver(monkeypatch, socket.gaierror(-2, "Name or service not known"))
    bench.driver.perform([Connect(2, "one.example", bench.port)])
    assert bench.until(2) == Lost(2, "Name or service not known")


def test_result_of_a_slow_lookup_serves_the_next_attempt(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A DNS lookup that outlasts one connection attempt is used by the next attempt.

    Each attempt times out before its lookup ends, as with a short repl-timeout.
    """
    monkeypatch.setattr("pyredis.server.net.link.LATE_ANSWER_S", 60)
    gate = threading.Semaphore(0)
    resolver(monkeypatch, ["127.0.0.1"], gate)
    bench.driver.perform([Connect(1, "slow.example", bench.port), Close(1)])
    answered = bench.loop.create_future()
    bench.driver.resolver.look_up("slow.example", lambda *_: answered.set_result(None))
    gate.release()
    bench.loop.run_until_complete(asyncio.wait_for(answered, 10))
    bench.connect("slow.example", link=2)


def test_slow_lookups_do_not_delay_other_links(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    gate = threading.Semaphore(0)
    resolver(monkeypatch, ["127.0.0.1"], gate)
    bench.driver.perform([Connect(10 + n, f"slow{n}.example", 1) for n in range(20)])
    bench.connect("one.example")
    gate.release(20)


def test_all_addresses_of_a_name_are_tried(bench: Bench, monkeypatch: pytest.MonkeyPatch) -> None:
    resolver(monkeypatch, ["::1", "127.0.0.1"])
    bench.connect("two.example")
    bench.driver.perform([Connect(2, "two.example", free_port())])
    assert bench.until(2) == Lost(2, "Connection refused", is_refused=True)
    resolver(monkeypatch, [])
    bench.driver.perform([Connect(3, "none.example", 1)])
    assert bench.until(3) == Lost(3, "the host has no address")


def resolver(
    monkeypatch: pytest.MonkeyPatch, answer: Any, gate: threading.Semaphore | None = None
) -> list[str]:
    """Resolve every name to the addresses ``answer``, or raise it; return the names looked up.

    Lookups of names that begin with "slow" wait for the gate.
    """
    names: list[str] = []

    def getaddrinfo(host: str, port: int | None, **hints: Any) -> Any:
        if hints.get("flags"):
            return _getaddrinfo(host, port, **hints)
        names.append(host)
        if gate is not None and host.startswith("slow"):
            gate.acquire(timeout=30)
        if isinstance(answer, Exception):
            raise answer
        return [each for ip in answer for each in _getaddrinfo(ip, port, **hints)]

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
    return names


def test_closed_links_emit_no_events(bench: Bench) -> None:
    bench.driver.perform([Connect(1, "127.0.0.1", bench.port), Close(1)])
    bench.driver.perform([Connect(2, "127.0.0.1", free_port()), Close(2)])
    bench.driver.perform([Connect(3, "localhost", bench.port), Close(3)])
    peer = bench.connect(link=4)
    peer = bench.accept()  # the first connection was closed immediately
    peer.sendall(b"x")
    bench.driver.perform([Close(4), Close(4), Send(4, b"x")])
    bench.turns(50)
    assert [each.link for each in bench.events] == [4]
    assert bench.driver.sockets() == []


def test_connected_event_has_both_addresses(bench: Bench) -> None:
    peer = bench.connect("localhost")
    event = bench.events[0]
    assert isinstance(event, Connected)
    local = "{}:{}".format(*peer.getpeername())
    assert event.address == Address(f"127.0.0.1:{bench.port}", local, bench.driver.sockets()[0])


@pytest.mark.parametrize("size", [10, 20_000_000])
def test_paused_link_is_not_read(bench: Bench, size: int) -> None:
    peer = bench.connect()
    bench.driver.perform([Hold(1), Send(1, b"x" * size)])
    peer.sendall(b"later")
    bench.turns(50)
    assert len(bench.events) == 1
    bench.driver.perform([Hold(1), Resume(1), Resume(1)])
    assert bench.until(2) == Received(1, b"later")
    missing = size
    peer.setblocking(False)

    def take() -> bool:
        nonlocal missing
        with contextlib.suppress(BlockingIOError):
            missing -= len(peer.recv(1 << 20))
        return not missing

    bench.run(take)


def test_loss_of_a_paused_link_is_reported_on_resume(bench: Bench) -> None:
    peer = bench.connect()
    bench.driver.perform([Hold(1)])
    peer.sendall(b"the end")
    peer.close()
    bench.turns(50)
    assert len(bench.events) == 1
    bench.driver.perform([Resume(1)])
    assert bench.until(2) == Received(1, b"the end")
    assert isinstance(bench.until(3), Lost)


def test_data_sent_before_close_are_delivered(bench: Bench) -> None:
    peer = bench.connect()
    bench.driver.perform([Send(1, b"the end"), Close(1)])
    assert (peer.recv(100), peer.recv(100)) == (b"the end", b"")


def test_machine_may_close_its_link_while_handling_input(bench: Bench) -> None:
    peer = bench.connect()
    bench.on_event = lambda event: bench.driver.perform(
        [Close(1), Connect(2, "127.0.0.1", bench.port)] if isinstance(event, Received) else []
    )
    peer.sendall(b"x")
    assert local_host(bench.until(3)) == "127.0.0.1"
    bench.turns()
    assert len(bench.events) == 3


@pytest.mark.linux("uses a second loopback address")
def test_the_source_address_can_be_chosen(bench: Bench) -> None:
    bench.config.set([("bind-source-addr", "127.0.0.3")])
    bench.driver.perform([Connect(1, "127.0.0.1", bench.port)])
    assert local_host(bench.until(1)) == "127.0.0.3"
    assert bench.accept().getpeername()[0] == "127.0.0.3"
    bench.config.set([("bind-source-addr", "192.0.2.1")])
    bench.driver.perform([Connect(2, "127.0.0.1", bench.port)])
    assert bench.until(2) == Lost(2, "Cannot assign requested address")


def test_link_has_the_socket_options_of_clients(bench: Bench) -> None:
    bench.connect()
    (fd,) = bench.driver.sockets()
    with socket.socket(fileno=socket.dup(fd)) as sock:
        assert sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)
        assert sock.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)


# TLS


def talk(bench: Bench, authority: trustme.CA, signer: trustme.CA, say: bytes) -> bytes:
    """Act as a TLS server that requires a certificate; return all data received."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    signer.issue_cert("another.example").configure_cert(context)
    authority.configure_trust(context)
    context.verify_mode = ssl.CERT_REQUIRED
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    tls = context.wrap_bio(incoming, outgoing, server_side=True)
    bench.driver.perform([Connect(1, "127.0.0.1", bench.port, tls=True)])
    peer = bench.accept()
    peer.setblocking(False)
    heard = b""
    shaken = False

    def move() -> bool:
        nonlocal heard, shaken
        try:
            data = peer.recv(1 << 16)
            incoming.write(data)
            if not data:
                incoming.write_eof()
        except BlockingIOError:
            pass
        try:
            if not shaken:
                tls.do_handshake()
                shaken = True
                tls.write(say)
            heard += tls.read(1 << 16)
        except ssl.SSLWantReadError:
            pass
        except ssl.SSLError:
            peer.close()
            return True
        if outgoing.pending:
            peer.sendall(outgoing.read())
        return len(heard) >= len(say) or any(isinstance(each, Lost) for each in bench.events)

    bench.on_event = lambda event: (
        bench.driver.perform([Send(1, event.data)]) if isinstance(event, Received) else None
    )
    bench.run(move)
    return heard


def test_link_carries_data_over_tls(tls_bench: Bench, authority: trustme.CA) -> None:
    assert talk(tls_bench, authority, authority, b"secret" * 5000) == b"secret" * 5000
    assert local_host(tls_bench.events[0]) == "127.0.0.1"
    tls_bench.peers[0].close()
    tls_bench.run(lambda: isinstance(tls_bench.events[-1], Lost))


def test_a_silent_peer_makes_room_for_later_ones(tls_bench: Bench) -> None:
    tls_bench.driver.tls.for_bus = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    sock = socket.create_server(("127.0.0.1", 0), backlog=UNPROVEN_MAX + 1)
    sock.setblocking(False)
    tls_bench.driver.listen([Listener(sock, tls=True)])
    peers = [socket.create_connection(sock.getsockname(), 10) for _ in range(UNPROVEN_MAX + 1)]
    tls_bench.peers += peers
    assert isinstance(tls_bench.until(1), Lost)
    assert peers[0].recv(1) == b""
    assert len(tls_bench.driver.sockets()) == 1 + UNPROVEN_MAX


@pytest.mark.unix("a socket that becomes readable when its input is shut down")
def test_tls_shuts_down_cleanly_on_both_sides(tls_bench: Bench, authority: trustme.CA) -> None:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    authority.issue_cert("another.example").configure_cert(context)

    def connect(link: int) -> ssl.SSLSocket:
        tls_bench.driver.perform([Connect(link, "127.0.0.1", tls_bench.port, tls=True)])
        peer = context.wrap_socket(
            tls_bench.accept(), True, do_handshake_on_connect=False, suppress_ragged_eofs=False
        )
        peer.setblocking(False)

        def shaken() -> bool:
            with contextlib.suppress(ssl.SSLWantReadError):
                peer.do_handshake()
                return True
            return False

        tls_bench.run(shaken)
        tls_bench.run(lambda: any(isinstance(each, Connected) for each in tls_bench.events))
        return peer

    peer = connect(1)
    tls_bench.on_event = lambda event: (
        tls_bench.driver.perform([Hold(1)]) if isinstance(event, Received) else None
    )
    peer.write(b"last words")
    with pytest.raises(ssl.SSLWantReadError):
        peer.unwrap()
    tls_bench.run(lambda: tls_bench.events[-1] == Received(1, b"last words"))
    tls_bench.turns()
    assert isinstance(tls_bench.events[-1], Received), "a paused link receives no events"
    tls_bench.driver.perform([Resume(1)])
    tls_bench.run(lambda: isinstance(tls_bench.events[-1], Lost))

    tls_bench.events.clear()
    peer = connect(2)
    tls_bench.driver.perform([Close(2)])
    peer.settimeout(10)
    assert peer.read(1) == b""


def test_tls_uses_a_separate_client_certificate(
    tls_bench: Bench, authority: trustme.CA, tmp_path: Path
) -> None:
    client = authority.issue_cert("client.example")
    client.private_key_and_cert_chain_pem.write_to_path(tmp_path / "client.pem")
    path = str(tmp_path / "client.pem")
    tls_bench.config.set([("tls-client-cert-file", path), ("tls-client-key-file", path)])
    tls_bench.driver.tls.load()
    assert talk(tls_bench, authority, authority, b"x") == b"x"


def test_tls_rejects_a_server_of_another_authority(tls_bench: Bench, authority: trustme.CA) -> None:
    assert talk(tls_bench, authority, trustme.CA(), b"x") == b""
    (event,) = tls_bench.events
    assert isinstance(event, Lost)
    assert "unable to get local issuer certificate" in event.reason


def test_tls_fails_against_a_plaintext_server(tls_bench: Bench) -> None:
    tls_bench.driver.perform([Connect(1, "127.0.0.1", tls_bench.port, tls=True)])
    tls_bench.accept().sendall(b"-ERR what is this?\r\n")
    event = tls_bench.until(1)
    assert isinstance(event, Lost)
    assert "WRONG_VERSION" in event.reason


def test_a_link_uses_the_files_of_the_last_successful_load(
    tls_bench: Bench, authority: trustme.CA, tmp_path: Path
) -> None:
    (tmp_path / "ca.pem").unlink()
    with pytest.raises(TLSError, match=r"ca\.pem"):
        tls_bench.driver.tls.load()
    assert talk(tls_bench, authority, authority, b"x") == b"x"


# In the server


def replicates(node: PyredisProcess, host: str, port: int, primary: WireClient) -> None:
    """Make the node a replica, and check that it receives existing data and new writes."""
    client = node.client()
    assert primary("SET", "before", 1) == b"OK"
    assert client("REPLICAOF", host, port) == b"OK"
    deadline = time.monotonic() + 10
    while b"master_link_status:up" not in client("INFO", "replication"):
        assert time.monotonic() < deadline
    assert primary("SET", "after", 2) == b"OK"
    assert primary("WAIT", 1, 10_000) == 1
    assert client("MGET", "before", "after") == [b"1", b"2"]


@pytest.fixture
def primary(redis_server: str) -> Iterator[Callable[..., RedisProcess]]:
    servers: list[RedisProcess] = []

    def start(*options: str) -> RedisProcess:
        servers.append(RedisProcess("--repl-diskless-sync-delay", "0", *options))
        return servers[-1]

    yield start
    for server in servers:
        server.close()


def test_server_replicates_from_a_primary_given_by_name(
    node: PyredisProcess, primary: Callable[..., RedisProcess]
) -> None:
    server = primary()
    replicates(node, "localhost", server.port, server.client())


def test_server_replicates_over_tls(
    primary: Callable[..., RedisProcess], authority: trustme.CA, tmp_path: Path
) -> None:
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    identity = authority.issue_cert("node.example")
    identity.private_key_and_cert_chain_pem.write_to_path(tmp_path / "node.pem")
    path, tls_port = str(tmp_path / "node.pem"), free_port()
    files = ["--tls-cert-file", path, "--tls-key-file", path]
    files += ["--tls-ca-cert-file", str(tmp_path / "ca.pem")]
    server = primary("--tls-port", str(tls_port), *files)
    node = PyredisProcess("--save", "", "--tls-replication", "yes", *files)
    try:
        replicates(node, "127.0.0.1", tls_port, server.client())
    finally:
        node.close()


def test_reset_after_slowly_read_data_is_handled(
    bench: Bench, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pyredis.server.net.link.READ_BYTES", 1000)
    monkeypatch.setattr("pyredis.server.net.driver.READ_BYTES", 1000)
    monkeypatch.setattr("pyredis.server.net.driver.READ_MAX_BYTES", 1000)
    peer = bench.connect()
    peer.sendall(b"x" * 50_000)

    def reset(event: Event) -> None:
        if len(bench.events) == 5:
            peer.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            peer.close()

    bench.on_event = reset
    bench.run(lambda: isinstance(bench.events[-1], Lost))


def test_accept_failures_are_logged_once(bench: Bench) -> None:
    sock = socket.socket()
    sock.close()
    for _ in range(3):
        bench.driver._accept(Listener(sock))
    (line,) = bench.logged
    assert line.startswith("Error accepting a connection from another node: ")


def test_exception_closes_only_the_affected_link(bench: Bench) -> None:
    logged: list[str] = []
    bench.loop.set_exception_handler(lambda loop, context: logged.append(str(context["exception"])))
    links = [Connect(number, "127.0.0.1", bench.port) for number in range(3)]
    bench.driver.perform(links)
    bench.run(lambda: len(bench.events) == 3)

    def fail(*args: object) -> None:
        raise RuntimeError("planted")

    bench.driver._links[0].send = fail  # type: ignore[method-assign]
    bench.driver._links[1].on_ready = fail  # type: ignore[method-assign]
    bench.driver.perform([Send(0, b"a"), Send(2, b"b")])
    peers = [bench.listener.accept()[0] for _ in links]
    for peer in peers:
        peer.sendall(b"hello")
    bench.run(lambda: len(bench.events) >= 6)
    assert Received(2, b"hello") in bench.events
    assert {event.link for event in bench.events if isinstance(event, Lost)} == {0, 1}
    assert logged == ["planted", "planted"]
    for peer in peers:
        peer.close()
