"""The server as a process: sockets, limits and misbehaving clients."""

import asyncio
import contextlib
import errno
import os
import random
import selectors
import socket
import stat
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import MagicMock

import pytest

from pyredis.base.interfaces.machine import Address
from pyredis.base.system.processes import terminate
from pyredis.protocol.resp import encode_command
from pyredis.server.inmemory.disk import SimDisk
from pyredis.server.net.connection import Connection
from pyredis.server.net.listeners import ListenError, listen_tcp, listen_unix
from pyredis.server.net.poller import READABLE, WRITABLE
from pyredis.server.net.server import Server
from pyredis.server.net.startup import load_data
from tests.server.net.helpers import running, until_closed
from tests.support import (
    PyredisProcess,
    Status,
    WireClient,
    free_port,
    new_client,
    new_node,
    parse_reply,
)
from tests.support.simserver import SimServer
from tests.support.systems import unix_module

resource = unix_module("resource")


@pytest.fixture(scope="module")
def shared_node() -> Iterator[PyredisProcess]:
    """One process for the tests that change no setting."""
    with running() as server:
        yield server


def test_server_answers_requests_and_pipelines(shared_node: PyredisProcess) -> None:
    client = shared_node.client()
    assert client("SET", "a\r\nb", "\r\n") == Status(b"OK")
    assert client("GET", "a\r\nb") == b"\r\n"
    client.socket.sendall(b"PING\r\n" * 10_000)
    assert [client.read() for _ in range(10_000)] == [Status(b"PONG")] * 10_000


def test_request_sent_byte_by_byte_is_served(shared_node: PyredisProcess) -> None:
    client = shared_node.client()
    client.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    for byte in encode_command([b"SET", b"k", b"v"]) + b"GET k\r\n":
        client.socket.sendall(bytes([byte]))
    assert (client.read(), client.read()) == (b"OK", b"v")


def test_large_value_round_trips(shared_node: PyredisProcess) -> None:
    client = shared_node.client()
    value = random.Random(1).randbytes(1 << 20) * 8
    assert client("SET", "big", value) == b"OK"
    assert client("STRLEN", "big") == len(value)
    assert client("GET", "big") == value


@pytest.mark.unix("the limit of file descriptors")
def test_config_set_fails_if_the_system_rejects_the_value(node: PyredisProcess) -> None:
    client = node.client()
    taken = socket.create_server(("127.0.0.1", 0))
    for setting, value, reason in (
        ("bind", "127.0.0.1 192.0.2.1", b"bind') - Failed to bind to specified addresses."),
        ("port", str(taken.getsockname()[1]), b"port') - Unable to listen on this port. Check"),
        ("maxclients", "4294967295", b"maxclients') - The operating system is not able to"),
    ):
        before = client("CONFIG", "GET", setting)
        assert reason in client("CONFIG", "SET", setting, value)
        assert client("CONFIG", "GET", setting) == before
        assert node.client()("PING") == b"PONG"
    taken.close()


def test_http_request_closes_the_connection() -> None:
    with running() as node:
        for data in (
            b"POST / HTTP/1.1\r\nHost: x\r\n\r\nSET a 1\r\n",
            b"PING\r\nHost: x\r\nSET a 1\r\n",
            b"*1\r\n$4\r\npost\r\nSET a 1\r\n",
        ):
            client = node.client()
            client.socket.sendall(data)
            # On a busy machine, the pipeline's time slice may end after the PING.
            early = b"+PONG\r\n" if data.startswith(b"PING") else b""
            assert until_closed(client) in (b"", early)
        assert node.client()("EXISTS", "a") == 0
        terminate(node.process)
        node.finish()
        assert node.log.count("Possible SECURITY ATTACK detected") == 1


@pytest.mark.plants_defect
def test_exception_disconnects_only_one_client() -> None:
    node, _ = new_node()
    engine = node.engine
    engine.config.port, engine.config.bind = free_port(), ("127.0.0.1",)
    loop, lines = asyncio.SelectorEventLoop(), []
    engine.log = lambda level, text: lines.append(text)
    server = Server(node, engine.config, loop, engine.log)
    engine.table.entries["ECHO"].handler = lambda ctx, text: "a defect"  # not a valid reply
    server.start()

    async def talk(data: bytes) -> bytes:
        reader, writer = await asyncio.open_connection("127.0.0.1", engine.config.port)
        writer.write(data)
        reply = await reader.read(100)
        writer.close()
        return reply

    try:
        assert loop.run_until_complete(talk(b"*2\r\n$4\r\nECHO\r\n$1\r\nx\r\n")) == b""
        assert loop.run_until_complete(talk(b"PING\r\n")) == b"+PONG\r\n"
        assert "TypeError: not a reply: 'a defect'" in lines
    finally:
        server.close()
        loop.close()


def test_output_waits_until_the_socket_is_writable() -> None:
    near, far = socket.socketpair()
    near.setblocking(False)
    session = new_node()[0].engine.connect(Address("a", "b"))
    connection = Connection(near, session)
    session.out.append(b"x" * (1 << 22))
    sent = connection.flush()
    connection.want_write = True  # as the server does for unsent output
    left = session.unsent_bytes
    assert 0 < sent == (1 << 22) - left
    session.out += [b"y", b"z"]
    assert connection.flush() == 0  # no write is attempted
    assert (session.unsent_bytes, session.unsent_pieces) == (left + 2, 3)
    received = 0
    while session.unsent_bytes:
        received += len(far.recv(1 << 20))
        connection.flush(writable=True)
    assert session.unsent_pieces == 0
    while received < (1 << 22) + 2:
        received += len(far.recv(1 << 20))
    connection.close()
    far.close()


@pytest.mark.parametrize("other", ["large", "small"])
def test_a_value_that_a_reply_repeats_is_not_copied(other: str) -> None:
    client = new_client()
    client("MSET", "large", b"x" * (1 << 20), "small", "y")
    client.send("MGET", *["large", other] * 20)
    near, far = socket.socketpair()
    with near, far:
        near.setblocking(False)
        connection = Connection(near, client.session)
        assert connection.flush() > 0
        assert far.recv(16) == b"*40\r\n$1048576\r\nx"
        value = client.engine.ks.dbs[0].data[b"large"]
        assert sum(piece is value for piece in connection.unsent) >= 18


def test_maxclients_rejects_further_connections(node: PyredisProcess) -> None:
    client = node.client()
    client("CONFIG", "SET", "maxclients", "2")
    second = node.client()
    assert second("PING") == b"PONG"
    third = node.client()
    assert until_closed(third) == b"-ERR max number of clients reached\r\n"
    assert b"rejected_connections:1\r\n" in client("INFO", "stats")
    second.close()
    while b"connected_clients:1\r\n" not in client("INFO", "clients"):
        pass
    assert node.client()("PING") == b"PONG"


@pytest.mark.slow
def test_server_handles_ten_thousand_idle_clients() -> None:
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if hard != resource.RLIM_INFINITY and hard < 10_200:
        pytest.skip("not enough file descriptors")
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, 10_200), hard))
    idle: list[socket.socket] = []
    with running("--maxclients", "10100") as node:
        try:
            for _ in range(10_000):
                idle.append(socket.create_connection(("127.0.0.1", node.port)))
            client = node.client()
            while b"connected_clients:10001\r\n" not in client("INFO", "clients"):
                pass
            assert client("SET", "a", "1") == b"OK"
            idle[5000].sendall(b"PING\r\n")
            assert idle[5000].recv(10) == b"+PONG\r\n"
        finally:
            for connection in idle:
                connection.close()
            resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
        while b"connected_clients:1\r\n" not in client("INFO", "clients"):
            pass


def test_client_that_never_reads_is_closed_at_its_output_limit(node: PyredisProcess) -> None:
    client = node.client()
    client("CONFIG", "SET", "client-output-buffer-limit", "normal 4mb 0 0")
    client("SET", "big", b"x" * 1_000_000)
    stalled = node.client()
    with contextlib.suppress(OSError):
        for _ in range(100):
            stalled.send("GET", "big")
    stats = b""
    while b"client_output_buffer_limit_disconnections:1\r\n" not in stats:
        stats = client("INFO", "stats")
    assert client("PING") == b"PONG"


def test_subscriber_that_never_reads_is_closed(node: PyredisProcess) -> None:
    client, stalled = node.client(), node.client()
    client("CONFIG", "SET", "client-output-buffer-limit", "pubsub 1mb 0 0")
    stalled("SUBSCRIBE", "news")
    while client("PUBLISH", "news", b"x" * 100_000):
        pass
    assert client("PUBSUB", "NUMSUB", "news") == [b"news", 0]


def test_slow_reader_receives_all_replies(shared_node: PyredisProcess) -> None:
    client = shared_node.client()
    client("SET", "big", b"y" * 3_000_000)
    slow = shared_node.client()
    for _ in range(5):
        slow.send("GET", "big")
    assert client("PING") == b"PONG"
    assert [len(slow.read()) for _ in range(5)] == [3_000_000] * 5


@pytest.mark.slow
def test_an_idle_client_is_closed_after_its_timeout(node: PyredisProcess) -> None:
    client = node.client()
    client("CONFIG", "SET", "timeout", "1")
    assert until_closed(node.client()) == b""


def test_the_reply_before_a_protocol_error_is_sent(shared_node: PyredisProcess) -> None:
    client = shared_node.client()
    client.socket.sendall(b"PING\r\n*x\r\nPING\r\n")
    assert until_closed(client) == b"+PONG\r\n-ERR Protocol error: invalid multibulk length\r\n"


def test_a_client_that_half_closes_still_gets_its_replies(shared_node: PyredisProcess) -> None:
    client = shared_node.client()
    client.socket.sendall(b"PING\r\nPING\r\n")
    client.socket.shutdown(socket.SHUT_WR)
    assert until_closed(client) == b"+PONG\r\n+PONG\r\n"


def test_accepts_per_loop_iteration_are_limited() -> None:
    node, _clock = new_node(max_new_connections_per_cycle=3)
    engine = node.engine
    loop = asyncio.SelectorEventLoop()
    server = Server(node, engine.config, loop, engine.log)
    port = free_port()
    (listener,) = listen_tcp(("127.0.0.1",), port, 511)
    peers = [socket.create_connection(("127.0.0.1", port)) for _ in range(5)]
    for expected in (3, 5, 5):
        server._accept(listener)
        assert len(server.connections) == expected
    for each in peers:
        each.close()
    listener.sock.close()
    server.close()
    loop.close()


@pytest.mark.unix("uses a Unix socket")
def test_unix_socket_is_served_with_the_configured_mode(tmp_path: Path) -> None:
    path = tmp_path / "redis.sock"
    with running("--unixsocket", str(path), "--unixsocketperm", "700", "--port", "0") as node:
        assert path.stat().st_mode & 0o777 == 0o700
        with socket.socket(socket.AF_UNIX) as connection:
            connection.connect(str(path))
            connection.sendall(b"CLIENT INFO\r\n")
            reply, _ = parse_reply(connection.recv(4096))
            assert f"addr={path}:0 ".encode() in reply
        assert "Ready to accept connections unix" in node.log


@pytest.mark.unix("uses a Unix socket")
@pytest.mark.parametrize("kind", ["file", "fifo", "link", "socket"])
def test_existing_file_at_the_unix_socket_path_is_replaced(kind: str, tmp_path: Path) -> None:
    path = tmp_path / "redis.sock"
    if kind == "file":
        path.write_text("x")
    elif kind == "fifo":
        os.mkfifo(path)
    elif kind == "link":
        path.symlink_to("nowhere")
    else:
        with socket.socket(socket.AF_UNIX) as earlier:
            earlier.bind(str(path))
    listen_unix(str(path), 0, 1).sock.close()
    assert stat.S_ISSOCK(path.lstat().st_mode)


@pytest.mark.slow
def test_the_unix_socket_gets_its_group(tmp_path: Path) -> None:
    grp = pytest.importorskip("grp")
    group = grp.getgrgid(1 if os.geteuid() == 0 else (os.getgroups() or [os.getgid()])[-1])
    listen_unix(str(tmp_path / "s"), 0, 1, group.gr_name).sock.close()
    assert (tmp_path / "s").stat().st_gid == group.gr_gid
    with pytest.raises(ListenError, match="no such group"):
        listen_unix(str(tmp_path / "s"), 0, 1, "no such group")


@pytest.mark.slow
def test_unusable_unix_socket_path_stops_the_server(tmp_path: Path) -> None:
    (tmp_path / "folder").mkdir()
    for name, reason in (
        ("folder", "bind: Address already in use"),
        ("no/s", "bind: No such file or directory"),
        ("x" * 200, f"unix socket path too long ({len(str(tmp_path)) + 201}), must be under 108"),
    ):
        end = PyredisProcess("--unixsocket", str(tmp_path / name), wait=False)
        try:
            assert end.finish() == 1
            assert end.log.endswith(f" # Failed opening Unix socket: {reason}\n")
        finally:
            end.close()


@pytest.mark.linux("uses several loopback addresses")
def test_server_binds_several_addresses_and_changes_its_port() -> None:
    with running("--bind", "127.0.0.1 127.0.0.2 -127.0.0.3") as node:
        for host in ("127.0.0.1", "127.0.0.2", "127.0.0.3"):
            socket.create_connection((host, node.port)).close()
        client = node.client()
        for _ in range(5):  # another process may take the free port first
            other = free_port()
            reply = client("CONFIG", "SET", "port", str(other))
            if reply == b"OK":
                break
            assert reply.endswith(b"Unable to listen on this port. Check server logs.")
            assert WireClient(node.port)("PING") == b"PONG"
        for host in ("127.0.0.1", "127.0.0.2", "127.0.0.3"):
            assert WireClient(other, host=host)("PING") == b"PONG"
        with pytest.raises(ConnectionRefusedError):
            WireClient(node.port)


@pytest.mark.slow
def test_port_in_use_stops_the_server() -> None:
    with running() as first:
        second = PyredisProcess("--port", str(first.port), wait=False)
        try:
            assert second.finish() == 1
            assert f"Failed listening on port {first.port} (tcp), aborting." in second.log
        finally:
            second.close()


def test_protected_mode_rejects_remote_clients(monkeypatch: pytest.MonkeyPatch) -> None:
    """Protected mode rejects a client on another machine, which a socket pair simulates."""
    import asyncio

    from pyredis.base.interfaces.machine import Address
    from pyredis.server.net import server as net
    from pyredis.server.net.listeners import Listener
    from tests.support import new_node

    node, _ = new_node()
    engine = node.engine
    loop = asyncio.SelectorEventLoop()
    server = net.Server(node, engine.config, loop, lambda level, text: None)
    remote = Address("192.0.2.7:5000", "192.0.2.1:6379", loopback=False)
    monkeypatch.setattr(net, "address_of", lambda *ignored: remote)
    for password, beginning in (("", b"-DENIED Redis is running in protected mode"), ("pw", b"")):
        engine.config.set([("requirepass", password)])
        ours, theirs = socket.socketpair()
        ours.setblocking(False)
        server._add_client(ours, None, Listener(theirs, path="x"))
        theirs.settimeout(0.1)
        try:
            out = theirs.recv(4096)
        except TimeoutError:
            out = b""
        assert out.startswith(beginning)
        assert bool(out) is bool(beginning)
        theirs.close()
    server.close()
    loop.close()


def test_asyncio_poller_serves_clients() -> None:
    """Clients are served on a plain asyncio loop, the fallback for platforms without uvloop."""
    import asyncio

    from pyredis.server.net import server as net
    from tests.support import free_port, new_node

    node, _ = new_node()
    engine = node.engine
    engine.config.port = free_port()
    engine.config.bind = ("127.0.0.1",)
    loop = asyncio.SelectorEventLoop()
    server = net.Server(node, engine.config, loop, lambda level, text: None)
    server.start()

    async def talk() -> bytes:
        reader, writer = await asyncio.open_connection("127.0.0.1", engine.config.port)
        writer.write(encode_command([b"SET", b"a", b"x" * 5_000_000]) + b"GET a\r\nPING\r\n")
        out = await reader.readuntil(b"+PONG\r\n") if False else b""
        while not out.endswith(b"+PONG\r\n"):
            out += await reader.read(1 << 16)
        writer.close()
        return out

    out = loop.run_until_complete(asyncio.wait_for(talk(), 30))
    assert out == b"+OK\r\n$5000000\r\n" + b"x" * 5_000_000 + b"\r\n+PONG\r\n"
    server.close()
    loop.close()


def test_many_concurrent_clients_are_served(shared_node: PyredisProcess) -> None:
    clients = [shared_node.client() for _ in range(200)]
    with selectors.DefaultSelector() as selector:
        for number, client in enumerate(clients):
            client.socket.sendall(
                encode_command([b"INCR", b"n"]) * 50 + encode_command([b"ECHO", b"%d" % number])
            )
            selector.register(client.socket, selectors.EVENT_READ)
    for number, client in enumerate(clients):
        replies = [client.read() for _ in range(51)]
        assert replies[-1] == b"%d" % number
        assert replies[:-1] == sorted(replies[:-1])
    assert shared_node.client()("GET", "n") == b"10000"


def test_no_reply_is_sent_before_the_aof_is_written() -> None:
    sim = SimServer(SimDisk(), appendfsync="always")
    sim.disk.faults["sync"] = errno.EIO
    loop = asyncio.SelectorEventLoop()
    server = Server(sim.node, sim.engine.config, loop, lambda level, text: None)
    ours, theirs = socket.socketpair()
    ours.setblocking(False)
    connection = Connection(ours, sim.client.session)
    sim.client.session.connection = connection
    server.connections[connection.fd] = connection
    server._poller.add(connection.fd)
    connection.unsent.append(b"an earlier reply")
    connection.want_write = True
    theirs.sendall(encode_command([b"SET", b"a", b"1"]))
    server._poller._mark(connection.fd, READABLE | WRITABLE)
    server._run_batch()
    assert sim.engine.exit_status == 1
    assert theirs.recv(100) == b"an earlier reply"
    server.close()
    theirs.close()
    loop.close()


@pytest.mark.parametrize("name", ["begin_loading", "load_slice"])
def test_any_error_while_loading_stops_the_server(
    name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    server = SimServer(SimDisk())
    broken = MagicMock(side_effect=RuntimeError("of no kind that is expected"))
    monkeypatch.setattr(server.node.loader, name, broken)
    logged: list[str] = []
    loop = asyncio.SelectorEventLoop()
    load_data(
        loop,
        MagicMock(wake=loop.stop),
        server.node,
        lambda level, text: logged.append(text),
        lambda: logged.append("ready"),
    )
    loop.run_forever()
    loop.close()
    assert server.engine.exit_status == 1
    assert "=== BUG REPORT: loading failed" in logged
    assert "ready" not in logged


def test_a_killed_client_is_closed_before_the_reply_to_client_kill(
    shared_node: PyredisProcess,
) -> None:
    killer = shared_node.client()
    for _ in range(50):
        victim = shared_node.client()
        assert killer("CLIENT", "KILL", "ID", victim("CLIENT", "ID")) == 1
        victim.socket.setblocking(False)
        assert victim.socket.recv(1) == b""
        victim.close()


def test_accept_failures_are_logged_once_a_minute() -> None:
    server, listener = MagicMock(_log_again_s=0.0), MagicMock(tls=False)
    server.config.max_new_connections_per_cycle = 10
    listener.sock.accept.side_effect = OSError(errno.EMFILE, "Too many open files")
    for server.loop.time.return_value, lines in ((1, 1), (60, 1), (61, 2)):
        Server._accept(server, listener)
        assert server.log.call_count == lines
