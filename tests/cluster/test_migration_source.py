"""The source of an atomic slot migration, against a target that is slow, mistaken or gone."""

from collections.abc import Callable
from typing import Any
from unittest import mock

import pytest

from pyredis.base.interfaces.machine import Event, Lost, Tick
from pyredis.cluster.migration import snapshot
from pyredis.protocol.resp import Error, encode_command
from pyredis.replication.downstream.diskless import CHUNK_BYTES
from tests.cluster.migration_group import key
from tests.cluster.migration_peers import (
    TASK_ID,
    log_in,
    read,
    read_all,
    request_snapshot,
    request_sync,
    status,
)
from tests.cluster.scripted import Node
from tests.support import EngineClient
from tests.support.disks import ManualChildren

KEY = key("a", 0)
OTHER_ID = "2" * 40
STREAM_EOF = encode_command((b"CLUSTER", b"SYNCSLOTS", b"STREAM-EOF"))


@pytest.fixture
def node() -> Node:
    return Node("primary_a", repl_timeout=3, cluster_slot_migration_handoff_max_lag_bytes=0)


def children(node: Node) -> ManualChildren:
    found = node.server.child.children
    assert isinstance(found, ManualChildren)
    return found


def fill(node: Node, total_bytes: int) -> None:
    for number in range(total_bytes // 20_000):
        node("SET", key(number, 0), bytes(20_000))


def acknowledge(main: EngineClient, offset: int = 0, state: str = "wait-stream-eof") -> None:
    main.send("CLUSTER", "SYNCSLOTS", "ACK", state, offset)


def disconnect(client: EngineClient) -> None:
    client.engine.disconnect(client.session)


def state(node: Node) -> str:
    return str(status(node)[b"state"].decode())


# Requests that are refused


@pytest.mark.parametrize(
    ("words", "error"),
    [
        (f"SYNC {TASK_ID} 0 0", "Another ASM task is already in progress"),
        (f"SYNC {OTHER_ID} 1 1", "Another ASM task is already in progress"),
        (f"RDBCHANNEL {OTHER_ID}", "Another migration task is already in progress"),
        (f"RDBCHANNEL {TASK_ID[1:]}", "Invalid task id"),
        (f"SYNC {TASK_ID[1:]}: 0 0", "Invalid task id"),
        ("ACK other 0", "syntax error"),
        ("SNAPSHOT-EOF", "syntax error"),
        ("CONF CAPA a CAPA", "syntax error"),
    ],
)
def test_a_refused_request_does_not_disturb_the_attempt(node: Node, words: str, error: str) -> None:
    request_sync(node)
    assert log_in(node)("CLUSTER", "SYNCSLOTS", *words.split()) == f"ERR {error}".encode()
    assert read_all(request_snapshot(node)).endswith(snapshot.END)


def test_an_attempt_has_one_snapshot_on_a_connection_of_its_own(node: Node) -> None:
    request = "CLUSTER", "SYNCSLOTS", "RDBCHANNEL", TASK_ID
    no_task = b"ERR No slot migration task in progress"
    assert log_in(node)(*request) == no_task
    main = request_sync(node)
    request_snapshot(node)
    assert log_in(node)(*request) == b"ERR Another migration task is already in progress"
    disconnect(main)
    assert log_in(node)(*request) == no_task
    main = request_sync(node)
    main.send(*request)
    assert main.session.closing  # An error reply would corrupt the stream.


@pytest.mark.parametrize("name", ["primary_a", "replica_b", None])
def test_only_another_primary_can_be_the_target(node: Node, name: str | None) -> None:
    client = node.client.another()
    client("AUTH", "internal connection", node.server.internal_secret())
    if name is not None:
        client("CLUSTER", "SYNCSLOTS", "CONF", "NODE-ID", getattr(node, name).id)
    assert b"not known here as another" in client("CLUSTER", "SYNCSLOTS", "SYNC", TASK_ID, 0, 0)


def test_a_replica_disconnects_a_target() -> None:
    node = Node("replica_a1")
    node("AUTH", "internal connection", node.server.internal_secret())
    assert node("CLUSTER", "SYNCSLOTS", "CONF", "CAPA", "a").endswith(b"only allowed for master")
    assert node.client.session.closing


def test_a_transaction_cannot_log_in_as_a_node(node: Node) -> None:
    node("MULTI")
    node("AUTH", "internal connection", node.server.internal_secret())
    assert node("EXEC")[0].endswith(b"cannot authenticate inside a transaction")


def test_the_rights_of_the_default_user_do_not_apply_to_a_target(node: Node) -> None:
    node("ACL", "SETUSER", "default", "-@all")
    request_sync(node)


# The snapshot


def test_the_snapshot_is_sent_only_as_fast_as_the_target_reads(node: Node) -> None:
    fill(node, 3 * CHUNK_BYTES)
    request_sync(node)
    channel = request_snapshot(node)
    children(node).room = 0
    assert read(channel) == b"+SLOTSSNAPSHOT\r\n"
    children(node).room = None
    on_readable = children(node).wants_to_read
    assert on_readable is not None
    on_readable()
    assert children(node).wants_to_read is None
    on_readable()  # The shell may have seen the event before the source stopped watching.
    assert len(channel.take()) == CHUNK_BYTES
    channel.session.unsent_bytes = 1
    on_readable()
    assert not channel.take()


def test_a_snapshot_that_advances_does_not_time_out(node: Node) -> None:
    fill(node, 3 * CHUNK_BYTES)
    request_sync(node)
    channel = request_snapshot(node)
    while read(channel):
        node.wait(2999)
    assert (state(node), channel.session.closing) == ("send-stream", "reply")


def test_a_thread_writes_the_keys_as_they_were_at_its_start_and_in_pieces(node: Node) -> None:
    fill(node, CHUNK_BYTES)
    node("SET", KEY, "before")
    children(node).shares_memory = True
    main = request_sync(node)
    with mock.patch.object(children(node), "start_stream") as start_stream:
        request_snapshot(node)
    node("APPEND", KEY, " and after")
    pieces: list[bytes] = []
    _, job = start_stream.call_args.args
    job(1, lambda keys: None, pieces.append)
    assert b"\r\nbefore\r\n" in b"".join(pieces)
    assert main.replies() == [[b"APPEND", KEY, b" and after"]]
    assert max(map(len, pieces)) < CHUNK_BYTES / 2


def test_a_write_that_is_in_the_snapshot_is_not_in_the_stream(node: Node) -> None:
    engine = node.server.engine
    node("CONFIG", "SET", "appendonly", "yes")
    main = request_sync(node)
    request_snapshot(node)  # It waits for the child that writes the AOF.
    children(node).finish()
    node.run_server_cron()
    node.clock.advance(100)
    engine.begin_batch()
    engine.ks.propagate(0, (b"INCR", KEY), is_side_effect=True)  # Its unit is still open.
    engine.end_batch()
    assert (state(node), main.take()) == ("send-bulk-and-stream", b"")


@pytest.mark.parametrize("is_main", [False, True])
def test_a_lost_connection_ends_the_child_process(node: Node, is_main: bool) -> None:
    main, channel = request_sync(node), request_snapshot(node)
    disconnect(main if is_main else channel)
    assert children(node).killed


def test_the_end_of_an_attempt_does_not_kill_a_later_child_process(node: Node) -> None:
    main, _ = request_sync(node), request_snapshot(node)
    children(node).finish()  # The rest of its output is still in the pipe.
    node.run_server_cron()
    assert node("BGSAVE") == b"Background saving started"
    disconnect(main)
    assert not children(node).killed


def start_full_sync(node: Node) -> EngineClient:
    """Play a replica that asks for a diskless sync. Return its connection, which is unread."""
    node("CONFIG", "SET", "repl-diskless-sync-delay", 0)
    replica = node.client.another()
    replica("REPLCONF", "capa", "eof")
    replica.send("PSYNC", "?", -1)
    node.wait(1000)
    node.run_server_cron()
    assert node.server.child.has_stream
    return replica


def test_the_snapshot_waits_until_a_replica_has_emptied_the_pipe(node: Node) -> None:
    fill(node, 3 * CHUNK_BYTES)
    start_full_sync(node)
    children(node).finish()
    node.run_server_cron()
    request_sync(node)
    request_snapshot(node)
    assert state(node) == "wait-bgsave-start"


def test_a_finished_snapshot_leaves_the_pipe_to_a_replica(node: Node) -> None:
    node("SET", KEY, 1)
    main, channel = request_sync(node), request_snapshot(node)
    read_all(channel)
    node.run_server_cron()
    start_full_sync(node)
    read(channel)
    disconnect(main)
    assert children(node).read_stream(5) == b"$EOF:"  # the start of the replica's snapshot


# Lost connections and timeouts


@pytest.mark.parametrize("is_waiting", [False, True])
def test_only_the_loss_of_its_own_connections_concerns_an_attempt(
    node: Node, is_waiting: bool
) -> None:
    if is_waiting:
        node("BGSAVE")
    request_sync(node)
    channel = request_snapshot(node)
    disconnect(log_in(node))
    assert state(node) == ("wait-bgsave-start" if is_waiting else "send-bulk-and-stream")
    disconnect(channel)
    assert state(node) == ("failed" if is_waiting else "send-stream")


@pytest.mark.parametrize(("has_snapshot", "channel"), [(False, b"RDB"), (True, b"Main")])
def test_a_silent_target_times_out(node: Node, has_snapshot: bool, channel: bytes) -> None:
    main = request_sync(node)
    if has_snapshot:
        read_all(request_snapshot(node))
    node.wait(2999)
    assert not main.session.closing
    node.wait(1)
    assert main.session.closing
    assert status(node)[b"last_error"].startswith(channel + b" channel - Connection timeout")


def test_the_time_to_catch_up_begins_when_the_target_has_emptied_its_buffer(node: Node) -> None:
    node("CONFIG", "SET", "cluster-slot-migration-sync-buffer-drain-timeout", 500)
    main = request_sync(node)
    read_all(request_snapshot(node))
    node("SET", KEY, 1)
    for _ in range(3):
        acknowledge(main, state="streaming-buffer")
        node.wait(2999)
    assert state(node) == "send-stream"


def test_a_second_attempt_continues_the_task_with_fresh_timers(node: Node) -> None:
    main = request_sync(node)
    read_all(request_snapshot(node))
    node("SET", KEY, 1)
    acknowledge(main)
    node.wait(60_000)
    assert b"does not catch up" in status(node)[b"last_error"]
    assert node.info("cluster_slot_migration_active_tasks") == "0"
    request_sync(node)
    node.wait(2999)
    assert (state(node), status(node)[b"retries"]) == ("wait-rdbchannel", 1)


def test_another_request_replaces_a_failed_task(node: Node) -> None:
    disconnect(request_sync(node))
    assert log_in(node)("CLUSTER", "SYNCSLOTS", "SYNC", OTHER_ID, 1, 1) == b"RDBCHANNELSYNCSLOTS"
    _, replaced = node("CLUSTER", "MIGRATION", "STATUS", "ALL")
    assert {TASK_ID.encode(), b"canceled"} <= set(replaced)


# The handoff


def begin_handoff(node: Node) -> EngineClient:
    """Have the source pause its writes, of which the target lacks one. Return the main channel."""
    node("CONFIG", "SET", "cluster-slot-migration-handoff-max-lag-bytes", 1000)
    main = request_sync(node)
    read_all(request_snapshot(node))
    node("SET", KEY, 1)
    acknowledge(main)
    assert state(node) == "handoff"
    return main


def test_stream_eof_is_sent_once_when_the_target_has_the_last_write(node: Node) -> None:
    main = begin_handoff(node)
    size = len(main.take())
    acknowledge(main, size - 1)
    assert main.take() == b""
    acknowledge(main, size)
    acknowledge(main, size)
    assert main.take() == STREAM_EOF


@pytest.mark.parametrize("earlier_ack", [(0, "streaming-buffer"), (-1, "wait-stream-eof")])
def test_an_earlier_ack_does_not_hide_that_redis_has_counted_bytes_twice(
    node: Node, earlier_ack: tuple[int, str]
) -> None:
    node("CONFIG", "SET", "cluster-slot-migration-handoff-max-lag-bytes", 2000)
    main, _ = request_sync(node), request_snapshot(node)
    node("SET", KEY, bytes(1000))
    first_bytes, excess = len(main.take()), 500
    node("DEL", KEY)
    second_bytes = len(main.take())
    acknowledge(main, *earlier_ack)
    acknowledge(main, excess)
    acknowledge(main, excess + first_bytes)
    assert state(node) == "handoff"
    acknowledge(main, excess + first_bytes + second_bytes)
    assert state(node) == "stream-eof"


@pytest.mark.parametrize("event", [Tick(), Lost(1)])
def test_a_stray_event_does_not_end_the_pause(node: Node, event: Event) -> None:
    begin_handoff(node)
    node.server.service.migrations.deliver(event)
    assert state(node) == "handoff"


@pytest.mark.parametrize(
    "end",
    [
        lambda node: node("CLUSTER", "MIGRATION", "CANCEL", "ALL"),
        lambda node: node("CLUSTER", "FORGET", node.primary_b.id),
    ],
)
def test_a_canceled_handoff_ends_the_pause(node: Node, end: Callable[[Node], Any]) -> None:
    node("CONFIG", "SET", "cluster-require-full-coverage", "no")
    main = begin_handoff(node)
    end(node)
    assert (state(node), node("SET", KEY, 2)) == ("canceled", b"OK")
    assert main.session.closing


def test_the_handoff_may_begin_before_the_source_has_seen_the_end_of_the_snapshot(
    node: Node,
) -> None:
    main, channel = request_sync(node), request_snapshot(node)
    acknowledge(main)
    disconnect(channel)
    assert (state(node), main.take()) == ("stream-eof", STREAM_EOF)


def test_a_second_target_is_refused_during_the_handoff(node: Node) -> None:
    begin_handoff(node)
    reply = log_in(node)("CLUSTER", "SYNCSLOTS", "SYNC", OTHER_ID, 1, 1)
    assert reply == b"ERR Another ASM task is already in progress"


def test_only_an_ack_on_the_main_channel_begins_the_handoff(node: Node) -> None:
    other = log_in(node)
    main, _ = request_sync(node), request_snapshot(node)
    acknowledge(other)
    assert node("SET", KEY, 1) == b"OK"
    disconnect(main)
    acknowledge(other)
    assert (state(node), other.replies()) == ("failed", [])


def test_an_ack_during_a_slow_script_waits_for_its_end(node: Node) -> None:
    other = log_in(node)
    main, _ = request_sync(node), request_snapshot(node)
    node.server.engine.begin_busy(Error("BUSY"))
    acknowledge(main)
    assert other("CLUSTER", "SYNCSLOTS", "SYNC", OTHER_ID, 1, 1) == b"BUSY"
    assert not node.server.engine.pause.active
    node.server.engine.end_busy()
    node.server.engine.end_batch()
    assert state(node) == "stream-eof"
    assert not main.session.closing
