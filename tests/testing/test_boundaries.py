"""Faults, timers and records of a ``Server``, to the millisecond and to the byte."""

import asyncio
import socket
from collections.abc import Iterator
from datetime import timedelta

import pytest
import redis

from pyredis.local import wait_until
from pyredis.protocol.client.blocking import Client, Target
from pyredis.testing import Command, Server, UsageError
from pyredis.testing.fakes.transport import MemorySocket, MemoryStream

pytestmark = pytest.mark.usefixtures("stopped_clocks")


@pytest.fixture
def server() -> Iterator[Server]:
    with Server() as server:
        yield server


class Wire(MemorySocket):
    """A connection that never waits."""

    def __init__(self, server: Server, request: str = "") -> None:
        with server._runtime.lock:
            super().__init__(server._node.connect(), lambda: None, 0)
        self.send(request)

    def send(self, request: str) -> None:
        self.sendall(request.replace(";", "\r\n").encode() + b"\r\n")

    def arrived(self, request: str = "") -> str:
        """Send inline commands, and return the replies that can be read, and then any EOF."""
        if request:
            self.send(request)
        words = []
        while self.wait_readable(0) and words[-1:] != ["EOF"]:
            words += self.recv(1000).decode().split() or ["EOF"]
        return " ".join(words)


def arrivals(server: Server, wire: Wire, *steps_ms: int) -> list[str]:
    return [server.time.advance(milliseconds=each) or wire.arrived() for each in steps_ms]


# Faults


def test_delays_add_up_and_end_one_by_one(server: Server) -> None:
    first = server.faults.delay(0.02)
    server.faults.delay(timedelta(milliseconds=10), milliseconds=3)
    assert arrivals(server, Wire(server, "PING"), 32, 1) == ["", "+PONG"]
    first.end()
    first.end()
    assert arrivals(server, Wire(server, "PING"), 12, 1) == ["", "+PONG"]


def test_delayed_output_keeps_its_order_and_arrives_when_the_fault_ends(server: Server) -> None:
    with server.faults.delay(seconds=1):
        with server.faults.delay(seconds=10):
            wire = Wire(server, "INCR n")
        wire.send("INCR n;QUIT")
        assert arrivals(server, wire, 5000) == [""]
    assert wire.arrived() == ":1 :2 +OK EOF"


def test_dropping_a_connection_discards_its_delayed_output(server: Server) -> None:
    with server.faults.delay(seconds=1):
        wire = Wire(server, "PING")
        server.faults.drop_connections()
    assert wire.arrived() == "EOF"
    assert server.client().info()["connected_clients"] == 1


@pytest.mark.parametrize(
    ("options", "requests", "replies"),
    [
        ({}, "SELECT 1;CLIENT SETNAME a;PING;DBSIZE;DBSIZE", "+OK +OK +PONG -NO :0"),
        ({"times": 2}, "DBSIZE;DBSIZE;DBSIZE", "-NO -NO :0"),
        ({"nth": 2}, "INCR n;PING;INCR n;INCR n", ":1 +PONG -NO :2"),
        ({"key": "b", "times": None}, "DEL a;DEL a b;DEL b;DEL c", ":0 -NO -NO :0"),
        ({"where": lambda call: b"2" in call.args}, "SET a 1;SET a 2", "+OK -NO"),
        ({"command": "PING"}, "DBSIZE;PING", ":0 -NO"),
        ({"command": "select"}, "PING;SELECT 1;SELECT 1", "+PONG -NO +OK"),
        ({"command": "CONFIG"}, "CONFIG RESETSTAT", "-NO"),
        ({"command": "config|rewrite"}, "CONFIG RESETSTAT;CONFIG REWRITE", "+OK -NO"),
    ],
)
def test_which_commands_fail(server: Server, options: dict, requests: str, replies: str) -> None:
    server.faults.fail_next("-NO", **options)
    assert Wire(server, requests).arrived() == replies


@pytest.mark.parametrize(
    ("command", "requests", "replies", "count"),
    [
        ("INCR", "PING;INCR n;INCR n", "+PONG EOF", b"2"),
        ("MULTI", "MULTI;INCR n;EXEC;INCR n", "+OK +QUEUED EOF", b"2"),
        ("EXEC", "MULTI;INCR n;EXEC;INCR n", "+OK +QUEUED EOF", b"2"),
        ("INCR", "MULTI;INCR n;DISCARD;INCR n", "+OK +QUEUED +OK EOF", b"1"),
        (None, "GET n;DEL n;SET n 1 XX;INCR n", "$-1 :0 $-1 EOF", b"1"),
        (None, "MULTI;GET n;EXEC;PUBLISH a b", "+OK +QUEUED *1 $-1 EOF", None),
        ("BLPOP", "RPUSH list a;BLPOP list 0", ":1 EOF", None),
    ],
)
def test_which_reply_is_lost(
    server: Server, command: str, requests: str, replies: str, count: bytes | None
) -> None:
    server.faults.lose_next_reply(command=command)
    assert (Wire(server, requests).arrived(), server.client().get("n")) == (replies, count)


def test_faults_survive_a_restart_and_clear_ends_them_all(server: Server) -> None:
    faults = server.faults
    faults.fail_next("FIRST")
    faults.fail_next("ENDED", optional=True).end()
    faults.out_of_memory()
    server.restart()
    assert Wire(server, "GET a;SET a 1").arrived().startswith("-FIRST -OOM ")
    faults.fail_next(optional=True)
    faults.refuse_connections(optional=True)
    faults.delay(seconds=1, optional=True)
    faults.clear()
    assert Wire(server, "SET a 1").arrived() == "+OK"


def test_new_server_that_is_out_of_memory_rejects_its_first_write(server: Server) -> None:
    with server.faults.out_of_memory(), pytest.raises(redis.OutOfMemoryError):
        server.client().set("key", 1)


def test_overlapping_faults_last_until_the_last_one_ends() -> None:
    with Server(maxmemory=10**9) as server:
        client = server.client()
        client.ping()
        with server.faults.out_of_memory(), server.faults.refuse_connections():
            server.faults.out_of_memory(optional=True).end()
            server.faults.refuse_connections(optional=True).end()
            with pytest.raises(redis.OutOfMemoryError):
                client.set("key", 1)
            with pytest.raises(ConnectionRefusedError):
                Wire(server)
        assert client.config_get("maxmemory") == {"maxmemory": "1000000000"}
        fault = server.faults.delay(1, optional=True)
    fault.end()  # after the server's end, this does nothing


@pytest.mark.parametrize("options", [{"error": " "}, {"error": OSError()}, {"times": 1.0}])
def test_invalid_fault_is_refused(server: Server, options: dict) -> None:
    with pytest.raises(UsageError, match=r"must be (the text of a reply|a positive integer)"):
        server.faults.fail_next(**options)


# Time


def test_blocking_command_times_out_on_the_servers_clock(server: Server) -> None:
    assert arrivals(server, Wire(server, "BLPOP list 0.05"), 49, 2) == ["", "*-1"]


def test_advance_has_a_resolution_of_one_millisecond(server: Server) -> None:
    start = server.time.now()
    server.time.advance()
    server.time.advance(0.0014)
    server.time.advance(microseconds=1600)
    assert server.time.now() - start == timedelta(milliseconds=3)
    assert server.client().time() == (start.timestamp(), 3000)
    with pytest.raises(UsageError, match="cannot be negative"):
        server.time.advance(-0.001)


def test_only_an_idle_connection_that_waits_for_nothing_times_out() -> None:
    with Server(timeout=2) as server:
        idle = Wire(server)
        waiting = [Wire(server, each) for each in ("BLPOP list 0", "SUBSCRIBE news", "MONITOR")]
        assert arrivals(server, idle, 2000, 1) == ["", "EOF"]
        assert not [wire for wire in waiting if "EOF" in wire.arrived()]


def test_waiting_client_sleeps_until_the_next_timer() -> None:
    with Server(hz=1) as server:
        runtime, _ = server._runtime, Wire(server, "PING")
        sleeps_s = [server.time.advance(0) or runtime.idle_s()]
        Wire(server, "BLPOP list 0.05")
        sleeps_s.append(runtime.idle_s())
        with server.faults.delay(milliseconds=20):
            Wire(server, "PING")
            sleeps_s.append(runtime.idle_s())
        server.kill()
        assert [*sleeps_s, runtime.idle_s()] == pytest.approx([0.1, 0.05, 0.02, 0.1], abs=0.0015)


def test_timeout_of_a_socket_passes_in_real_time(
    server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    readings_ms = iter([0, 2999, 3000, 9999])
    monkeypatch.setattr("pyredis.testing.runtime.real_ns", lambda: next(readings_ms) * 10**6)
    assert not Wire(server).wait_readable(3)
    assert list(readings_ms) == [9999]


# Records


@pytest.mark.parametrize(
    ("args", "shown"),
    [
        ([b"a"] * 12, "a " * 11 + "a"),
        ([b"a"] * 13, "a " * 12 + "... (1 more arguments)"),
        ([b"x" * 60], "x" * 60),
        ([b"x" * 61], "x" * 60 + "... (61 bytes)"),
        ([b"", b"a b", b"\n"], r"'' 'a b' '\n'"),
    ],
)
def test_command_is_shown_in_one_short_line(args: list[bytes], shown: str) -> None:
    assert str(Command(1, tuple(args))) == shown


def test_the_recorder_joins_pieces_and_outlives_the_server(server: Server) -> None:
    wire = Wire(server)
    for piece in (b"EC", b"HO a\r\n", b"*x\r\n"):
        wire.sendall(piece)
    assert wire.arrived().endswith("invalid multibulk length EOF")
    server.close()
    assert list(map(str, server.commands)) == ["ECHO a"]
    assert repr(server) == "<pyredis.testing.Server closed>"


def test_log_keeps_the_last_200_lines_from_its_level_on(server: Server) -> None:
    script = "for n = 1, 300 do for level = 0, 3 do redis.log(level, level .. ':' .. n) end end"
    server.client().eval(script, 0)
    assert server.log == [f"{level}:{n}" for n in range(201, 301) for level in (2, 3)]
    server.reset()
    assert "3:300" not in server.log


def test_statistics_count_the_traffic(server: Server) -> None:
    server.client().config_set("maxclients", 2)
    wire = Wire(server, "CONFIG RESETSTAT")
    wire.send("PING")
    stats = wire.arrived("INFO stats").split()
    assert {
        "total_reads_processed:2",
        "total_net_input_bytes:18",
        "total_writes_processed:2",
        "total_net_output_bytes:12",
    } <= set(stats)
    others = [Wire(server) for _ in range(2)]
    refused = sum("EOF" in each.arrived() for each in others)
    assert f"rejected_connections:{refused} " in wire.arrived("INFO stats")


def test_shutdown_stops_the_server_until_it_is_restarted(server: Server) -> None:
    assert Wire(server, "SET a 1;SHUTDOWN SAVE").arrived().endswith("EOF")
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection((server.host, server.port))
    server.restart()
    assert server.client().get("a") == b"1"


# Transports


def test_memory_socket_behaves_like_a_socket(server: Server) -> None:
    wire, buffer = Wire(server), bytearray(4)
    with pytest.raises(BlockingIOError):
        wire.recv(1)
    wire.settimeout(0.001)
    with pytest.raises(TimeoutError):
        wire.recv(1)
    wire.send("PING")
    assert (wire.recv_into(buffer), buffer, wire.recv(3)) == (4, b"+PON", b"G\r\n")
    assert (wire.getpeername(), wire.gettimeout()) == ((server.host, server.port), 0.001)
    host, port = wire.getsockname()
    assert f" addr={host}:{port} " in wire.arrived("CLIENT INFO")
    assert Wire(server).getsockname() == (host, port + 1)
    wire.shutdown(socket.SHUT_RDWR)
    assert wire.arrived() == "EOF"


def test_memory_stream_behaves_like_the_streams_of_asyncio(server: Server) -> None:
    async def main() -> None:
        with server._runtime.lock:
            stream = MemoryStream(server._node.connect(), lambda: None)
        assert stream.transport.get_extra_info("peername") == stream.getpeername()
        assert stream.get_extra_info("sockname") == stream.getsockname()
        assert stream.get_extra_info("socket", "none") == "none"
        reading = asyncio.gather(stream.readexactly(14))
        for _ in range(2):
            await asyncio.sleep(0)
            assert not reading.done()
            stream.write(b"PING\r\n")
        assert (await reading, stream.is_closing()) == ([b"+PONG\r\n" * 2], False)
        stream.writelines([b"PING\r\n", b"QUIT\r\n"])
        assert (stream.is_closing(), stream.at_eof()) == (True, False)
        assert (await stream.read(2), await stream.readline()) == (b"+P", b"ONG\r\n")
        with pytest.raises(asyncio.IncompleteReadError) as caught:
            await stream.readexactly(6)
        assert caught.value.partial == b"+OK\r\n"
        assert (stream.at_eof(), await stream.readline(), await stream.read(1)) == (True, b"", b"")

    asyncio.run(main())


@pytest.mark.slow
def test_replica_follows_over_tcp_and_notices_the_end_of_its_primary() -> None:
    def until_link_is(status: str) -> None:
        def has_status() -> bool:
            for each in (primary, replica):
                each.time.advance(milliseconds=100)
            return replica.client().info("replication")["master_link_status"] == status

        wait_until(has_status, poll_s=0.001)

    with Server(repl_diskless_sync_delay=0) as primary, Server() as replica:
        with Client(Target(port=primary.port)) as client, Client(Target(port=replica.port)) as copy:
            client.call("SET", "before", 1)
            copy.call("REPLICAOF", primary.host, primary.port)
            until_link_is("up")
            client.call("SET", "after", 2)
            wait_until(lambda: replica.time.advance(1) or copy.call("DBSIZE") == 2)
        replica.kill()
        wait_until(lambda: not primary.client().info("replication")["connected_slaves"])
        replica.restart()
        replica.client().replicaof(primary.host, primary.port)
        until_link_is("up")
        primary.kill()
        wait_until(lambda: replica.client().info("replication")["master_link_status"] == "down")


def test_migrate_with_tls_is_refused() -> None:
    with Server(tls=True, tls_cluster=True) as server:
        client = server.client()
        client.set("key", 1)
        with pytest.raises(redis.ResponseError, match="cannot connect to others with TLS"):
            client.migrate(server.host, 1, "key", 0, 1000)
