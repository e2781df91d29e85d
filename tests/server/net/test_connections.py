"""What happens to a connection while another is served, a timer fires, or its peer goes away."""

import select
import socket
from collections.abc import Callable

import pytest

from pyredis.engine.context import PreservedContext
from pyredis.protocol.resp import Error, encode_command
from tests.server.net.rig import HOST, PATIENCE_S, Client, Rig
from tests.support import free_port

Start = Callable[..., Rig]

LARGE_BYTES = 1_000_000
OK = b"+OK\r\n"
PONG = b"+PONG\r\n"
TIMED_OUT = b"*-1\r\n"

needs_full_socket = pytest.mark.unix("Windows accepts a large write as a whole")


def arrive(client: Client, *commands: str) -> None:
    """Send commands, and wait until the server could read them. The event loop does not run."""
    client.send(*commands)
    readable, _, _ = select.select([client.session.connection.sock], [], [], PATIENCE_S)
    assert readable


def block(client: Client, *commands: str) -> None:
    client.send(*commands)
    client.rig.until(lambda: client.session.blocked)


def is_connected(client: Client) -> bool:
    return client.session.id in client.rig.engine.sessions


def slow_reader(rig: Rig) -> Client:
    """Return a client whose socket cannot take the whole value of the key large."""
    client = rig.connect()
    client.session.connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1 << 17)
    client.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 17)
    assert client(f"SETRANGE large {LARGE_BYTES - 1} x") == LARGE_BYTES
    return client


def fall_behind(client: Client) -> None:
    client.send("GET large")
    client.rig.until(lambda: client.session.unsent_bytes)


def catch_up(client: Client, following: bytes = b"") -> None:
    expected = b"$%d\r\n%bx\r\n%b" % (LARGE_BYTES, bytes(LARGE_BYTES - 1), following)
    received = bytearray()
    while len(received) < len(expected) and (piece := client.receive()):
        received += piece
    is_intact = received == expected  # The diff of a failed comparison would take minutes.
    assert is_intact


# Admission


def test_maxclients_counts_only_the_connections_that_are_open(start: Start) -> None:
    rig = start(maxclients=1)
    for _ in range(2):
        client = rig.connect()
        with socket.create_connection((HOST, rig.config.port), PATIENCE_S) as surplus:
            rig.until(lambda: select.select([surplus], [], [], 0)[0])
            assert surplus.recv(99) == b"-ERR max number of clients reached\r\n"
        client.sock.close()
        rig.until(lambda: not rig.engine.sessions)


@pytest.mark.parametrize(
    ("host", "setting", "is_served"),
    [
        ("192.0.2.1", "protected-mode yes", False),
        ("::ffff:192.0.2.1", "protected-mode yes", False),
        ("::1", "protected-mode yes", True),
        ("192.0.2.1", "protected-mode no", True),
        ("192.0.2.1", "requirepass secret", True),
    ],
)
def test_protected_mode_refuses_only_other_hosts_and_only_without_a_password(
    start: Start, monkeypatch: pytest.MonkeyPatch, host: str, setting: str, is_served: bool
) -> None:
    rig = start()
    admin = rig.connect()
    assert admin(f"CONFIG SET {setting}") == b"OK"
    accept = socket.socket.accept
    monkeypatch.setattr(socket.socket, "accept", lambda sock: (accept(sock)[0], (host, 50000)))
    with socket.create_connection((HOST, rig.config.port), PATIENCE_S) as visitor:
        rig.until(lambda: sum(admin.info("connected_clients rejected_connections")) == 2)
        assert admin.info("connected_clients") == [2 if is_served else 1]
        assert is_served or visitor.recv(999).startswith(b"-DENIED")


@pytest.mark.unix("uses a Unix socket")
def test_the_port_can_change_and_change_back_beside_a_unix_socket(
    start: Start, tmp_path_factory: pytest.TempPathFactory
) -> None:
    rig = start(unixsocket=tmp_path_factory.mktemp("s") / "s")
    admin = rig.connect()
    for setting in (f"port {free_port()}", f"port {rig.config.port}", f"bind -{HOST}"):
        assert admin(f"CONFIG SET {setting}") == b"OK"
        assert rig.connect()("PING") == b"PONG"
        assert sorted(rig.server.ports.kinds()) == ["tcp", "unix"]


# Time


def test_a_request_sees_the_time_of_its_arrival(start: Start) -> None:
    rig = start(hz=1)
    client = rig.connect()
    client("SET k v PX 500")
    rig.clock.advance(200)
    assert client("PTTL k") == 300


def test_the_cron_keeps_expiring_keys_at_the_current_hz(start: Start) -> None:
    rig = start(hz=1)
    client = rig.connect()
    client("CONFIG SET hz 4")
    rig.wait(1000, 1000)
    for _ in range(2):
        client("SET k v PX 249")
        rig.wait(249, 249)
        assert client("DBSIZE") == 1
        rig.wait(1, 1)
        assert client("DBSIZE") == 0


def test_what_the_cron_publishes_is_sent_without_any_request(start_each_transport: Start) -> None:
    rig = start_each_transport(hz=4)
    client = rig.connect()
    client("CONFIG SET notify-keyspace-events Ex")
    client("SET k v PX 1")
    client("SUBSCRIBE __keyevent@0__:expired")
    rig.wait(250)
    assert client.receive().endswith(b"expired\r\n$1\r\nk\r\n")


def test_a_later_client_with_an_earlier_deadline_moves_the_timer(start: Start) -> None:
    rig = start(hz=1)
    patient, hasty = rig.connect(), rig.connect()
    block(patient, "BLPOP k 0.75")
    block(hasty, "BLPOP k 0.25", "BLPOP k 0.25")
    for client in (hasty, hasty, patient):
        rig.wait(250)
        assert client.receive() == TIMED_OUT


def test_a_client_is_answered_and_read_again_after_each_pause(start_each_transport: Start) -> None:
    rig = start_each_transport(hz=1)
    client = rig.connect()
    for _ in range(2):
        assert client("CLIENT PAUSE 250 WRITE") == b"OK"
        block(client, "SET k v")
        rig.wait(250)
        assert client.receive() == OK


def test_a_timer_that_fires_early_is_set_again(start: Start) -> None:
    rig = start(hz=1)
    client = rig.connect()
    block(client, "BLPOP k 0.25")
    rig.loop.time = lambda: (rig.clock.monotonic_ms + 1) / 1000
    rig.wait(249, 249)
    assert client.session.blocked
    rig.wait(1, 1)
    assert client.receive() == TIMED_OUT


def test_the_idle_time_runs_from_the_connection_or_the_last_byte_received(start: Start) -> None:
    rig = start(timeout=1, hz=1)
    idle, typing = rig.connect(), rig.connect()
    rig.clock.advance(1)
    rig.stack.enter_context(socket.create_connection((HOST, rig.config.port)))
    rig.until(lambda: len(rig.engine.sessions) == 3)
    typing.sock.sendall(b"PI")
    rig.until(lambda: typing.session.has_input)
    rig.wait(1000, 1000)
    assert not is_connected(idle)
    assert len(rig.engine.sessions) == 2


@pytest.mark.parametrize("commands", [["BLPOP k 2"], ["CLIENT PAUSE 2000 WRITE", "SET k v"]])
def test_the_idle_time_of_a_waiting_client_begins_with_its_reply(
    start: Start, commands: list[str]
) -> None:
    rig = start(timeout=1, hz=4)
    client = rig.connect()
    block(client, *commands)
    rig.wait(2000 + 1000, 250)
    assert is_connected(client)
    rig.wait(250)
    assert not is_connected(client)


@needs_full_socket
def test_a_client_is_not_idle_while_it_reads_a_long_reply(start: Start) -> None:
    rig = start(timeout=1, hz=4)
    slow = slow_reader(rig)
    fall_behind(slow)
    rig.wait(1000, 250)
    unsent_bytes = slow.session.unsent_bytes
    while slow.session.unsent_bytes == unsent_bytes:
        assert slow.receive()
    rig.wait(1000, 250)
    assert is_connected(slow)


@needs_full_socket
def test_output_that_cannot_be_sent_does_not_end_the_idle_time(start: Start) -> None:
    rig = start(timeout=1, hz=4)
    stalled, writer = slow_reader(rig), rig.connect()
    stalled("HELLO 3")
    stalled("CLIENT TRACKING on BCAST")
    stalled.send(*["GET large"] * 4)
    rig.until(lambda: stalled.session.unsent_bytes)
    stalled.session.connection.flush = lambda writable=False: (
        0
    )  # the kernel may enlarge its buffers
    for _ in range(5):
        assert is_connected(stalled)
        writer("INCR n")
        rig.wait(250)
    assert not is_connected(stalled)


def test_a_client_is_not_idle_between_the_time_slices_of_its_pipeline(start: Start) -> None:
    rig = start(timeout=1, hz=4)
    client = rig.connect()
    assert client("CLIENT REPLY OFF", *["DEBUG SLEEP 0.2"] * 20, "CLIENT REPLY ON") == b"OK"


def test_a_monitor_of_a_quiet_server_is_not_closed_as_idle(start: Start) -> None:
    rig = start(timeout=1, hz=1)
    monitor = rig.connect()
    monitor("MONITOR")
    rig.wait(2000, 1000)
    assert is_connected(monitor)


def test_a_silent_replica_is_not_closed_as_idle(start: Start) -> None:
    rig = start(timeout=1, hz=1)
    replica = rig.connect()
    replica("REPLCONF capa eof")
    replica.send("PSYNC ? -1")
    rig.until(lambda: rig.node.replication.primary.replicas)
    rig.clock.advance(2000)
    rig.turn()
    assert is_connected(replica)


# Clients that go away


@pytest.mark.parametrize("commands", [["BLPOP k 0"], ["CLIENT PAUSE 9000 WRITE", "DEL k"]])
def test_the_command_of_a_client_that_left_while_waiting_never_runs(
    start_each_transport: Start, commands: list[str]
) -> None:
    rig = start_each_transport()
    leaving, other = rig.connect(), rig.connect()
    block(leaving, *commands)
    leaving.sock.close()
    rig.until(lambda: not is_connected(leaving))
    other("CLIENT UNPAUSE", "RPUSH k v")
    assert other("LLEN k") == 1


def test_of_two_clients_that_kill_each_other_in_one_batch_one_survives(
    start_each_transport: Start,
) -> None:
    rig = start_each_transport()
    clients = [rig.connect(), rig.connect()]
    for client in clients:
        arrive(client, "CLIENT KILL TYPE normal", "INCR survivors")
    rig.until(lambda: len(rig.engine.sessions) < 2)
    assert rig.connect()("GET survivors") == b"1"


def test_a_client_that_quits_with_replies_off_is_closed(start_each_transport: Start) -> None:
    client = start_each_transport().connect()
    client.send("CLIENT REPLY OFF", "QUIT")
    assert client.receive() == b""


# Slow readers


@needs_full_socket
def test_a_client_can_fall_behind_twice_and_its_replies_stay_in_order(
    start_each_transport: Start,
) -> None:
    rig = start_each_transport()
    slow, other = slow_reader(rig), rig.connect()
    for _ in range(2):
        fall_behind(slow)
        slow.send("PING")
        catch_up(slow, following=PONG)
        line = other(f"CLIENT LIST ID {slow.session.id}")
        assert {b"oll=0", b"omem=0", b"events=r"} <= set(line.split())
    assert slow.session.sent_bytes + other.session.sent_bytes == rig.engine.stats.output_bytes


@needs_full_socket
def test_a_client_that_quits_is_closed_after_all_its_output(start_each_transport: Start) -> None:
    slow = slow_reader(start_each_transport())
    slow.send("GET large", "QUIT")
    catch_up(slow, following=OK)
    slow.rig.until(lambda: not is_connected(slow))


@needs_full_socket
def test_a_client_that_leaves_with_output_pending_is_closed(start_each_transport: Start) -> None:
    slow = slow_reader(start_each_transport())
    fall_behind(slow)
    slow.sock.close()
    slow.rig.until(lambda: not is_connected(slow))


@needs_full_socket
def test_a_killed_client_is_closed_without_waiting_for_its_output(
    start_each_transport: Start,
) -> None:
    rig = start_each_transport()
    slow, other = slow_reader(rig), rig.connect()
    slow.send("GET large", "QUIT")
    rig.until(lambda: slow.session.closing)
    sockets = len(rig.server.sockets())
    assert other(f"CLIENT KILL ID {slow.session.id}") == 1
    assert len(rig.server.sockets()) == sockets - 1


@needs_full_socket
def test_the_cron_enforces_the_soft_limit_of_a_client_that_gets_no_more_output(
    start_each_transport: Start,
) -> None:
    rig = start_each_transport(hz=4)
    slow = slow_reader(rig)
    rig.config.set([("client-output-buffer-limit", "normal 0 1000 1")])
    fall_behind(slow)
    rig.wait(1000, 250)
    assert is_connected(slow)
    rig.wait(250)
    assert not is_connected(slow)


def test_each_reply_is_measured_anew_against_the_output_limit(start_each_transport: Start) -> None:
    rig = start_each_transport()
    rig.config.set([("client-output-buffer-limit", "normal 100 0 0")])
    client = rig.connect()
    for _ in range(2):
        assert client("ECHO " + "x" * 80) == b"x" * 80
    client.send("ECHO " + "x" * 200)
    assert client.receive() == b""


# While one command keeps the server busy. DEBUG SLEEP stands in for a slow script.


def serve_others(rig: Rig) -> None:
    """Do what a script does once it has run for ``busy-reply-threshold``."""
    rig.engine.begin_busy(Error("BUSY"))
    with PreservedContext(rig.engine):
        rig.engine.poll_clients()
    rig.engine.end_busy()


def test_the_next_request_of_the_busy_client_waits_while_others_are_refused(
    start_each_transport: Start,
) -> None:
    rig = start_each_transport()
    busy, other = rig.connect(), rig.connect()

    def meanwhile(duration_s: float) -> None:
        arrive(busy, "INCR n", "QUIT")
        arrive(other, "INCR n")
        serve_others(rig)

    rig.sleep = meanwhile
    busy.send("DEBUG SLEEP 0")
    assert b"".join(iter(busy.receive, b"")) == OK + b":1\r\n" + OK
    assert other.receive() == b"-BUSY\r\n"


def test_time_stands_still_for_the_busy_client_when_another_connects(start: Start) -> None:
    rig = start()
    busy = rig.connect()
    busy("SET k v PX 50")

    def meanwhile(duration_s: float) -> None:
        rig.clock.advance(60)
        rig.stack.enter_context(socket.create_connection((HOST, rig.config.port)))
        select.select(rig.server.sockets(), [], [], PATIENCE_S)
        serve_others(rig)

    rig.sleep = meanwhile
    for command in ("MULTI", "DEBUG SLEEP 0", "PTTL k"):
        busy(command)
    assert busy("EXEC") == [b"OK", 50]


# Work that takes several batches


def test_a_request_that_takes_many_reads_arrives_intact(start_each_transport: Start) -> None:
    rig = start_each_transport()
    client = rig.connect()
    value = bytes(range(251)) * 1000
    unsent = bytearray(encode_command([b"SET", b"k", value]))
    while unsent:
        del unsent[: rig.retry(lambda: client.sock.send(unsent))]
    assert client.receive() == OK
    is_intact = client("GET k") == value
    assert is_intact


def test_a_long_pipeline_runs_to_its_end_although_the_client_has_half_closed(start: Start) -> None:
    client = start(hz=1).connect()
    client.send(*["DEBUG SLEEP 0.004"] * 20)
    client.sock.shutdown(socket.SHUT_WR)
    assert b"".join(iter(client.receive, b"")) == OK * 20


def test_work_from_outside_sees_the_current_time_and_its_output_is_sent(start: Start) -> None:
    rig = start(hz=1)
    client = rig.connect()
    client("SUBSCRIBE c")
    rig.clock.advance(7)
    rig.server.batch(lambda: rig.engine.pubsub.publish(b"c", b"%d" % rig.engine.monotonic_ms))
    assert client.receive().endswith(b"\r\n7\r\n")


def test_a_transfer_in_pieces_goes_on_without_any_input(start_each_transport: Start) -> None:
    """A snapshot is sent to a replica in this way."""
    rig = start_each_transport(hz=1)
    client = rig.connect()
    pieces = [b"a", b"b", b"c"]

    def refill() -> None:
        if pieces:
            rig.engine.push(client.session, pieces.pop(0))
        else:
            rig.engine.close(client.session)

    client.session.refill = refill
    client.send("PING")
    assert b"".join(iter(client.receive, b"")) == PONG + b"abc"


def test_closing_the_server_ends_its_connections_and_its_cron(start_each_transport: Start) -> None:
    rig = start_each_transport()
    client = rig.connect()
    cycles = rig.engine.stats.cycles
    rig.server.close()
    rig.wait(200)
    assert client.receive() == b""
    assert (rig.server.sockets(), rig.engine.stats.cycles) == ([], cycles)
