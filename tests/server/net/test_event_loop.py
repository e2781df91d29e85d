"""The network layer in this process, on an event loop whose time passes only when a test says."""

import select
import socket
import ssl
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import trustme

from pyredis.replication.replica import State
from pyredis.server.inmemory.disk import SimDisk
from pyredis.server.net.startup import load_data
from pyredis.server.net.tls import TLSError, user_names
from tests.server.net.rig import HOST, PATIENCE_S, Client, Rig
from tests.support import free_port
from tests.support.simserver import SimServer


def test_traffic_and_time_are_counted(start: Callable[..., Rig]) -> None:
    rig = start(hz=4)
    client, stats = rig.connect(), rig.engine.stats
    rig.node.reset_stats()
    assert (client("PING", "DEBUG SLEEP 0.03"), client("DEBUG SLEEP 0.02")) == (b"PONG", b"OK")
    assert (stats.reads, stats.input_bytes, stats.writes, stats.output_bytes) == (2, 86, 2, 17)
    assert (stats.cycles, stats.cycles_ns, stats.cycle_max_ns) == (2, 50_000_000, 30_000_000)
    rig.engine.cron_jobs.append(lambda: rig.sleep(0.01))
    rig.wait(199, 1)
    assert stats.cycles == 2
    rig.wait(1, 1)  # the first cron, after 250 ms
    assert client.info("eventloop_cycles eventloop_duration_cron_sum") == [3, 10_000]
    assert client.info("eventloop_duration_sum eventloop_duration_cmd_sum") == [60_000, 50_000]
    assert client.info("eventloop_duration_max eventloop_cmd_per_cycle_max") == [30_000, 2]
    per_second = "instantaneous_ops_per_sec instantaneous_eventloop_cycles_per_sec"
    assert client.info(f"{per_second} instantaneous_eventloop_duration_usec") == [12, 8, 25_000]
    assert client.info("instantaneous_input_kbps instantaneous_output_kbps") == [0.34, 0.07]
    rig.wait(249, 1)
    assert stats.cron_ns == 10_000_000
    rig.wait(1, 1)
    assert stats.cron_ns == 20_000_000


def test_a_blocked_client_times_out_between_two_crons(start: Callable[..., Rig]) -> None:
    rig = start(hz=1)
    first, second = rig.connect(), rig.connect()
    first.send("BLPOP k 0.5")
    second.send("BLPOP k 0.25")
    rig.until(lambda: len(rig.engine.waiters.blocked) == 2)
    for client in (second, first):
        rig.wait(249, 1)
        assert client.session.blocked
        rig.wait(1, 1)
        assert client.receive() == b"*-1\r\n"


def test_input_that_has_arrived_is_served_before_an_overdue_timeout(
    start: Callable[..., Rig],
) -> None:
    rig = start()
    consumer, producer = rig.connect(), rig.connect()
    consumer.send("BLPOP k 0.25")
    rig.until(lambda: consumer.session.blocked)
    producer.send("RPUSH k v")
    assert select.select([producer.session.connection.sock], [], [], PATIENCE_S)[0]
    rig.wait(1000, 1000)
    assert consumer.receive() == b"*2\r\n$1\r\nk\r\n$1\r\nv\r\n"


def test_links_and_clients_share_a_batch_that_ends_with_the_cron(start: Callable[..., Rig]) -> None:
    rig = start()
    client, seen = rig.connect(), []
    with socket.create_server((HOST, 0)) as listener:
        assert client(f"REPLICAOF {HOST} {listener.getsockname()[1]}") == b"OK"
        replica = rig.node.replication.replica
        rig.until(lambda: replica.state is State.RECEIVE_PING_REPLY)
        primary = rig.stack.enter_context(listener.accept()[0])
    primary.sendall(b"+PONG\r\n")
    client.send("CLIENT SETNAME late")
    for fd in rig.server.sockets()[1:]:
        assert select.select([fd], [], [], PATIENCE_S)[0]
    rig.engine.cron_jobs.append(lambda: seen.append((replica.state, client.session.name)))
    cycles = rig.engine.stats.cycles
    rig.wait(1000, 1000)
    [(state, name)] = seen
    assert state is not State.RECEIVE_PING_REPLY
    assert name == b"late"
    assert rig.engine.stats.cycles <= cycles + 2  # The timers may request a second, idle batch.


def test_clients_get_a_whole_period_after_a_long_cron(start: Callable[..., Rig]) -> None:
    rig = start(hz=4)
    starts_ms = []

    def take_a_second() -> None:
        starts_ms.append(rig.clock.monotonic_ms)
        if len(starts_ms) == 1:
            rig.clock.advance(1000)

    rig.engine.cron_jobs.append(take_a_second)
    rig.wait(250, 250)
    rig.wait(250, 1)
    assert starts_ms[1] - starts_ms[0] == 1000 + 250


def test_only_ordinary_clients_are_closed_when_idle(start: Callable[..., Rig]) -> None:
    rig = start(timeout=2, hz=4)
    rig.engine.log = rig.note
    idle, busy, blocked, subscriber, monitor = clients = [rig.connect() for _ in range(5)]
    blocked.send("BLPOP k 0")
    assert subscriber("SUBSCRIBE c")
    assert monitor("MONITOR")
    rig.wait(2000)
    assert busy("PING")
    assert len(rig.engine.sessions) == 5
    rig.wait(250)
    assert idle.receive() == b""
    assert list(rig.engine.sessions.values()) == [each.session for each in clients[1:]]
    assert rig.log == ["Closing idle client"]


@pytest.mark.parametrize(("count", "closed"), [(8, [5, 8]), (24, [6, 11])])
def test_a_cron_checks_its_share_of_the_clients_but_at_least_five(
    start: Callable[..., Rig], count: int, closed: list[int]
) -> None:
    rig = start(timeout=1, hz=4)
    for _ in range(count):
        rig.connect()
    for expected, pause_ms in zip(closed, (2000, 250), strict=True):
        rig.wait(pause_ms, pause_ms)
        assert count - len(rig.engine.sessions) == expected


@pytest.mark.parametrize(("keepalive", "nagle"), [(0, "no"), (90, "yes")])
def test_a_tcp_client_has_its_addresses_and_socket_options(
    start: Callable[..., Rig], keepalive: int, nagle: str
) -> None:
    rig = start(tcp_keepalive=keepalive, repl_disable_tcp_nodelay=nagle)
    client = rig.connect()
    sock = client.session.connection.sock
    ends = (client.sock.getsockname()[1], rig.config.port, sock.fileno())
    assert b" addr=127.0.0.1:%d laddr=127.0.0.1:%d fd=%d " % ends in client("CLIENT INFO")
    assert bool(sock.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)) == bool(keepalive)
    if keepalive and hasattr(socket, "TCP_KEEPIDLE"):
        names = (socket.TCP_KEEPIDLE, socket.TCP_KEEPINTVL, socket.TCP_KEEPCNT)
        assert [sock.getsockopt(socket.IPPROTO_TCP, name) for name in names] == [90, 30, 3]
    assert sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)
    assert client("REPLCONF capa eof") == b"OK"
    client.send("PSYNC ? -1")
    rig.until(lambda: rig.node.replication.primary.replicas)
    assert bool(sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)) == (nagle == "no")


@pytest.mark.unix("uses a Unix socket")
def test_shutdown_sends_earlier_replies_and_releases_everything(
    start: Callable[..., Rig], tmp_path: Path
) -> None:
    rig = start(unixsocket=tmp_path / "s", maxclients=2)
    sock = socket.socket(socket.AF_UNIX)
    sock.connect(str(tmp_path / "s"))
    sock.setblocking(False)
    local, remote = Client(rig, sock), rig.connect()
    line = local("CLIENT INFO").decode()
    assert f" addr={tmp_path}/s:0 laddr={tmp_path}/s:0 " in line
    assert " flags=U " in line
    with socket.create_connection((HOST, rig.config.port)) as third:
        third.setblocking(False)
        assert rig.retry(lambda: third.recv(99)) == b"-ERR max number of clients reached\r\n"
    assert local.info("rejected_connections total_connections_received") == [1, 2]
    assert rig.server.ports.kinds() == ["tcp", "unix"]
    assert len(set(rig.server.sockets())) == 4
    assert remote("PING", "SHUTDOWN") == b"PONG"
    assert (rig.exits[:1], rig.server.ports.kinds()) == ([0], [])
    rig.server.close()
    assert local.receive() == remote.receive() == b""
    rig.wait(1000)
    assert (rig.log, rig.engine.stats.cron_ns) == (["Removing the unix socket file."], 0)
    assert not [*rig.server.sockets(), *tmp_path.iterdir()]


def test_output_for_a_slow_reader_is_accounted_until_it_is_sent(start: Callable[..., Rig]) -> None:
    rig = start()
    slow, other = rig.connect(), rig.connect()
    slow.session.connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1 << 16)
    assert slow("SETRANGE k 2999999 x") == 3_000_000
    rig.node.reset_stats()
    slow.send("GET k")
    rig.until(lambda: slow.session.unsent_bytes)
    slow.send("PING", "QUIT")
    rig.until(lambda: slow.session.closing)
    total = 3_000_012 + len(b"+PONG\r\n+OK\r\n")
    assert rig.engine.stats.output_bytes + slow.session.unsent_bytes == total
    before = slow.session.unsent_bytes  # the kernel may accept more at any turn of the loop
    line = other(f"CLIENT LIST ID {slow.session.id}")
    reported = int(line.partition(b" oll=3 omem=")[2].split()[0])
    assert before >= reported >= slow.session.unsent_bytes > 0
    assert b" events=rw " in line
    data = b"".join(iter(slow.receive, b""))
    assert (len(data), data[-15:]) == (total, b"x\r\n+PONG\r\n+OK\r\n")
    assert list(rig.engine.sessions.values()) == [other.session]


def test_other_clients_are_served_from_inside_a_long_command(start: Callable[..., Rig]) -> None:
    rig = start()
    busy, other = rig.connect(), rig.connect()

    def keep_busy(duration_s: float) -> None:
        rig.stack.enter_context(socket.create_connection((HOST, rig.config.port)))
        other.send("CLIENT SETNAME served")
        end_s = time.monotonic() + PATIENCE_S
        while len(rig.engine.sessions) < 3 or not other.session.name:
            assert time.monotonic() < end_s
            rig.engine.poll_clients()
        assert not other.session.out

    rig.sleep = keep_busy
    assert busy("DEBUG SLEEP 0") == b"OK"
    assert other.receive() == b"+OK\r\n"


def test_listeners_follow_config_set(start: Callable[..., Rig]) -> None:
    rig = start()
    client, old = rig.connect(), rig.config.port
    with socket.create_server((HOST, 0)) as taken:
        assert b"Unable to listen" in client(f"CONFIG SET port {taken.getsockname()[1]}")
    assert b"Failed to bind" in client("CONFIG SET bind 192.0.2.1")
    assert [line.partition(": bind: ")[0].split()[-1].split(":")[0] for line in rig.log] == [
        HOST,
        "192.0.2.1",
    ]
    assert rig.connect()("PING")
    assert client(f"CONFIG SET port {free_port()}") == b"OK"
    assert rig.connect()("PING")
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection((HOST, old))
    assert client("CONFIG SET port 0") == b"OK"
    assert not rig.server.ports.kinds()


def test_tls_replication_needs_a_certificate_authority(start: Callable[..., Rig]) -> None:
    with pytest.raises(TLSError, match="tls-ca-cert-file"):
        start(tls_replication="yes")
    rig = start()
    assert b"Unable to update TLS" in rig.connect()("CONFIG SET tls-replication yes")
    assert not rig.config.tls_replication


def test_tls_certificates_name_users_and_are_reloaded(
    start: Callable[..., Rig], tmp_path: Path
) -> None:
    authority, file = trustme.CA(), tmp_path / "server.pem"

    def install(name: str) -> None:
        issued = authority.issue_cert(HOST, common_name=name)
        issued.private_key_and_cert_chain_pem.write_to_path(file)

    def connect(name: str | None = None) -> Any:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        authority.configure_trust(context)
        authority.issue_cert("client", common_name=name).configure_cert(context)
        return rig.connect(context)

    def shown() -> list[bytes]:
        return user_names(connect().sock.getpeercert(), "CN")

    install("first")
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    files = {"tls_cert_file": file, "tls_ca_cert_file": tmp_path / "ca.pem"}
    rig = start(tls_port=free_port(), tls_auto_reload_interval=2, hz=4, **files)
    admin = rig.connect()
    assert rig.server.ports.kinds() == ["tcp", "tls"]
    admin("ACL SETUSER alice on +@all")
    assert connect("alice")("ACL WHOAMI") == b"default"
    admin("CONFIG SET tls-auth-clients-user cn")
    users = [connect(name)("ACL WHOAMI") for name in ("alice", "nobody", None)]
    assert users == [b"alice", b"default", b"default"]
    assert [(each[3], each[9]) for each in admin("ACL LOG")] == [(b"tls-cert", b"nobody")]

    for name, previous in (("second", b"first"), ("third", b"second")):
        install(name)
        rig.wait(1950)
        assert shown() == [previous]
        rig.wait(50)
        assert shown() == [name.encode()]
    with socket.create_server((HOST, 0)) as taken:
        assert b"Unable to listen" in admin(f"CONFIG SET tls-port {taken.getsockname()[1]}")
    assert admin(f"CONFIG SET tls-port {free_port()}") == b"OK"
    assert b"Unable to update TLS" in admin("CONFIG SET tls-cert-file missing")
    file.unlink()
    rig.wait(2000)
    assert rig.log[-1].endswith(f"{file}. The previous certificates stay in use.")
    assert shown() == [b"third"]
    listeners = len(rig.server.sockets()) - len(rig.engine.sessions)
    assert (listeners, admin("CONFIG SET tls-port 0")) == (2, b"OK")
    assert rig.server.ports.kinds() == ["tcp"]


@pytest.mark.parametrize("damage", [b"", b"\xff"])
def test_clients_are_answered_while_the_data_is_loaded(
    start: Callable[..., Rig], monkeypatch: pytest.MonkeyPatch, damage: bytes
) -> None:
    monkeypatch.setattr("gc.freeze", lambda: None)
    saved, disk = SimServer(SimDisk(), appendonly="no", enable_debug_command="yes"), SimDisk()
    assert saved("DEBUG", "POPULATE", 500) == saved("SAVE")
    disk.create("dump.rdb").write(damage + saved.disk.files()["dump.rdb"])
    rig = start(key_load_delay=400, loading_process_events_interval_bytes=1024)
    rig.node.saver.connect(disk)
    rig.node.loader.connect(disk)
    rig.node.aof.connect(disk)
    client, ready = rig.connect(), []
    load_data(rig.loop, rig.server, rig.node, rig.note, lambda: ready.append(True))
    assert rig.node.engine.loading  # before the loop can serve anybody
    rig.wait(3, 1)
    if not damage:
        assert client("DBSIZE").startswith(b"LOADING")
    rig.wait(1000)
    if damage:
        assert (ready, rig.exits[:1]) == ([], [1])
        assert rig.log[-1] == "Fatal error loading the DB, check server logs. Exiting."
    else:
        assert (ready, rig.exits, client("DBSIZE")) == ([True], [], 500)
