"""What the AOF holds when a reply is sent: the three policies, WAITAOF, and a failing disk."""

import pytest

from pyredis.protocol.resp import encode_command
from tests.durability.helpers import (
    ALWAYS,
    EVERYSEC,
    FORKS,
    INCREMENT,
    NO_SYNC,
    SECOND_MS,
    aof_outcomes,
    keys_in,
)
from tests.support import WireClient
from tests.support.recorded import RecordedServer

pytestmark = FORKS

SYNC = f"sync {INCREMENT}"
BUSY_THRESHOLD_MS = 5000


def finish_background_sync(server: RecordedServer) -> None:
    server.until(lambda: server.info("persistence")["aof_pending_bio_fsync"] == "0")


def block(server: RecordedServer, client: WireClient, *command: object) -> None:
    client.send(*command)
    server.until(lambda: server.info("clients")["blocked_clients"] == "1")


# always


@pytest.fixture
def always(shared: RecordedServer) -> RecordedServer:
    """An empty server with that policy, which publishes expiries and evictions."""
    shared.reuse(*ALWAYS, "--notify-keyspace-events", "Exe", "--enable-debug-command", "yes")
    shared("CONFIG", "SET", "maxmemory", 0, "maxmemory-policy", "volatile-lru")
    shared("DEBUG", "SET-ACTIVE-EXPIRE", 1)
    shared.forget()
    return shared


def test_always_syncs_each_write_before_its_reply(always: RecordedServer) -> None:
    assert aof_outcomes(always.ask("SET", "a", 1)) == {"a"}
    always("MULTI")
    always("SET", "b", 1)
    always("DEL", "a")
    assert aof_outcomes(always.ask("EXEC")) == {"b"}
    assert aof_outcomes(always.ask("FLUSHDB")) == {""}


def test_a_pipeline_has_one_write_one_sync_and_then_its_replies(always: RecordedServer) -> None:
    always.connect().socket.sendall(b"SET a 1\r\nSET b 1\r\nQUIT\r\n")
    assert aof_outcomes(always.first("send")) == {"a b"}
    calls = [moment.call for moment in always.moments]
    assert calls == [f"write {INCREMENT}", f"begin {SYNC}", SYNC, "send"]


def test_debug_loadaof_finds_the_writes_of_its_own_batch(always: RecordedServer) -> None:
    always.connect().socket.sendall(b"SET a 1\r\nDEBUG LOADAOF\r\n")
    assert always.first("send").sent == b"+OK\r\n+OK\r\n"
    assert always("KEYS", "*") == [b"a"]


def test_a_woken_client_gets_its_element_after_the_pop_is_synced(always: RecordedServer) -> None:
    block(always, always.connect(), "BLMOVE", "queue", "taken", "LEFT", "LEFT", 0)
    always("RPUSH", "queue", "job")
    assert aof_outcomes(always.first("send", b"$3\r\njob")) == {"taken"}


def test_a_reply_that_leaves_during_a_busy_script_is_synced(server: RecordedServer) -> None:
    server.start(*ALWAYS)
    block(server, server.connect(), "BLMOVE", "queue", "taken", "LEFT", "LEFT", 0)
    server.forget()
    server.client.socket.sendall(b"RPUSH queue job\r\nEVAL 'while true do end' 0\r\n")
    server.until(lambda: server.find("send"), step_ms=BUSY_THRESHOLD_MS)
    server.kill()
    assert aof_outcomes(server.first("send", b"job")) == {"taken"}


def test_a_key_is_reported_missing_after_its_expiry_is_synced(always: RecordedServer) -> None:
    always("DEBUG", "SET-ACTIVE-EXPIRE", 0)
    always("SET", "a", 1, "PX", 1)
    always.advance(2)
    assert always.ask("GET", "a").durable(INCREMENT).endswith(encode_command((b"DEL", b"a")))


def test_an_active_expiry_is_synced_before_its_event(always: RecordedServer) -> None:
    always("SET", "a", 1, "PX", 1)
    always.connect()("PSUBSCRIBE", "*")
    always.advance(SECOND_MS)
    event = always.first("send", b":expired")
    assert event.durable(INCREMENT).endswith(encode_command((b"DEL", b"a")))


def test_an_eviction_is_synced_before_its_event(always: RecordedServer) -> None:
    always("SET", "kept", 1)
    always("SET", "volatile", 1, "EX", 100)
    always.connect()("PSUBSCRIBE", "*")
    always("CONFIG", "SET", "maxmemory", 1)
    always("GET", "kept")
    assert aof_outcomes(always.first("send", b":evicted")) == {"kept"}


@pytest.mark.parametrize("call", ["write", "sync"])
def test_always_exits_without_a_reply_if_the_disk_fails(server: RecordedServer, call: str) -> None:
    server.start(*ALWAYS).forget()
    with server.failing(f"{call} {INCREMENT}"):
        server.client.send("SET", "a", 1)
    server.first("exit")
    assert not server.find("send")


# everysec and no


def test_everysec_writes_before_the_reply_and_syncs_once_a_second(server: RecordedServer) -> None:
    server.start(*EVERYSEC)
    for key, before, after in ("a", "", "a"), ("b", "a", "a b"):
        server.forget()
        server.advance(SECOND_MS - 1)
        assert keys_in(server.ask("SET", key, 1).written) == after
        finish_background_sync(server)
        assert aof_outcomes(server.now()) == {before, after}
        server.advance(1)
        server("PING")
        finish_background_sync(server)
        assert aof_outcomes(server.now()) == {after}


def test_writes_are_refused_while_background_syncs_fail(server: RecordedServer) -> None:
    server.start(*EVERYSEC)
    server("SET", "a", 1)
    with server.failing("sync *"):
        server.advance(SECOND_MS)
        server("PING")
        finish_background_sync(server)
        assert server("SET", "b", 1).startswith(b"MISCONF")
    server.until(lambda: server("PING") == b"PONG", step_ms=SECOND_MS)
    assert aof_outcomes(server.last_send_to(server.client)) == {"a"}


def test_no_writes_before_the_reply_and_never_syncs(server: RecordedServer) -> None:
    server.start(*NO_SYNC).forget()
    assert keys_in(server.ask("SET", "a", 1).written) == "a"
    server.advance(60 * SECOND_MS)
    server("SET", "b", 1)
    finish_background_sync(server)
    assert not server.find("begin sync *")


def test_a_change_to_always_secures_the_earlier_writes(server: RecordedServer) -> None:
    server.start(*NO_SYNC)
    server("SET", "a", 1)
    assert aof_outcomes(server.ask("CONFIG", "SET", "appendfsync", "always")) == {"a"}


@pytest.mark.parametrize("last", ["SHUTDOWN NOSAVE", "CONFIG SET appendonly no"])
def test_the_aof_is_synced_when_it_is_closed(server: RecordedServer, last: str) -> None:
    server.start(*NO_SYNC).forget()
    server.client.socket.sendall(f"SET a 1\r\n{last}\r\n".encode())
    end = server.first("exit" if last.startswith("SHUTDOWN") else "send")
    assert aof_outcomes(end) == {"a"}


# WAITAOF


def test_waitaof_replies_when_the_background_sync_has_ended(server: RecordedServer) -> None:
    writer = server.start(*EVERYSEC).connect()
    server.forget()
    writer("SET", "a", 1)
    with server.holding(SYNC):
        server.advance(SECOND_MS)
        block(server, writer, "WAITAOF", 1, 0, 0)
    assert writer.read() == [1, 0]
    assert aof_outcomes(server.last_send_to(writer)) == {"a"}


def test_waitaof_needs_another_sync_for_a_write_during_one(server: RecordedServer) -> None:
    writer = server.start(*EVERYSEC).connect()
    server.forget()
    writer("SET", "a", 1)
    with server.holding(SYNC):
        server.advance(SECOND_MS)
        server.first(f"begin {SYNC}")
        writer("SET", "b", 1)
        assert keys_in(server.last_send_to(writer).written) == "a b"
        block(server, writer, "WAITAOF", 1, 0, 0)
    finish_background_sync(server)
    server.advance(SECOND_MS)
    assert writer.read() == [1, 0]
    assert aof_outcomes(server.last_send_to(writer)) == {"a b"}
