"""What an operator sees of an atomic slot migration and its connections, in Redis' terms."""

from __future__ import annotations

import re
from itertools import count
from typing import Any
from unittest import mock

import pytest

from pyredis.base.interfaces.machine import Address, Connected, Hold, Lost, Received, Tick
from pyredis.cluster.migration import snapshot
from pyredis.cluster.migration.incoming import Incoming
from pyredis.cluster.migration.target import Target
from tests.cluster.rig import SLOT_0, Rig
from tests.cluster.scripted import Node
from tests.support import EngineClient

TASK_ID = "1" * 40
MAIN, SNAPSHOT = 1, 2  # the target's links
HANDSHAKE = (
    Tick(),
    Connected(MAIN, Address("", "")),
    Received(MAIN, b"+OK\r\n+OK\r\n+RDBCHANNELSYNCSLOTS\r\n"),
    Connected(SNAPSHOT, Address("", "")),
    Received(SNAPSHOT, b"+OK\r\n"),
    Received(SNAPSHOT, b"+SLOTSSNAPSHOT\r\n"),
)


def target_after(steps: int, **settings: Any) -> Target:
    """Return a target that has seen so many events of the handshake."""
    task = Target(Rig("primary_b", **settings).cluster, TASK_ID, SLOT_0, count(MAIN), lambda: True)
    for event in HANDSHAKE[:steps]:
        task.step(0, event)
    return task


@pytest.mark.parametrize(
    ("steps", "states"),
    [
        (2, "state: auth-reply, rdb_channel_state: none"),
        (3, "state: init-rdbchannel, rdb_channel_state: connecting"),
        (4, "state: init-rdbchannel, rdb_channel_state: auth-reply"),
        (5, "state: init-rdbchannel, rdb_channel_state: rdbchannel-reply"),
        (6, "state: accumulate-buffer, rdb_channel_state: rdbchannel-transfer"),
    ],
)
def test_an_error_names_the_states_of_both_channels(steps: int, states: str) -> None:
    task = target_after(steps)
    task.step(0, Lost(MAIN))
    assert task.last_error == f"Main channel - Connection is closed ({states})"


def test_the_target_stops_reading_at_the_buffer_limit() -> None:
    task = target_after(len(HANDSHAKE), replica_full_sync_buffer_limit=100)
    assert task.step(0, Received(MAIN, bytes(99))) == []
    assert task.step(0, Received(MAIN, bytes(1))) == [Hold(MAIN)]


def request_snapshot(node: Node) -> EngineClient:
    """Play a target that imports slot 0. Return its snapshot channel, which is unread."""
    main, channel = node.client.another(), node.client.another()
    for client in (main, channel):
        assert client("AUTH", "internal connection", node.server.internal_secret()) == b"OK"
    assert main("CLUSTER", "SYNCSLOTS", "CONF", "NODE-ID", node.primary_b.id) == b"OK"
    assert main("CLUSTER", "SYNCSLOTS", "SYNC", TASK_ID, 0, 0) == b"RDBCHANNELSYNCSLOTS"
    channel.send("CLUSTER", "SYNCSLOTS", "RDBCHANNEL", TASK_ID)
    node.wait(1)
    return channel


def status(node: Node) -> dict[bytes, Any]:
    (fields,) = node("CLUSTER", "MIGRATION", "STATUS", "ALL")
    return dict(zip(fields[::2], fields[1::2], strict=True))


def test_the_source_reports_a_target_that_does_not_read_the_snapshot() -> None:
    node = Node("primary_a", repl_timeout=3)
    request_snapshot(node)
    node.wait(3000)
    assert status(node)[b"last_error"] == (
        b"RDB channel - Failed to send slots snapshot: timeout "
        b"(state: send-bulk-and-stream, rdb_channel_state: rdbchannel-transfer)"
    )


@pytest.mark.parametrize(
    ("missing_bytes", "state", "error"),
    [(0, b"send-stream", b""), (1, b"failed", b"RDB channel - Failed to send slots snapshot")],
)
def test_the_source_reports_a_snapshot_that_ends_early(
    missing_bytes: int, state: bytes, error: bytes
) -> None:
    node = Node("primary_a")
    written = snapshot.END[: len(snapshot.END) - missing_bytes]
    with mock.patch.object(snapshot, "commands", return_value=[written]):
        channel = request_snapshot(node)
    while channel.session.refill is not None and not channel.session.closing:
        channel.session.out.clear()
        channel.session.refill()
    assert status(node)[b"state"] == state
    assert status(node)[b"last_error"].partition(b":")[0] == error


def test_trimming_that_waits_for_a_pause_is_not_shown_as_running() -> None:
    node = Node("primary_a")
    node("CLIENT", "PAUSE", 10_000, "WRITE")
    node("CLUSTER", "MIGRATION", "IMPORT", 100, 100)
    node("CLUSTER", "MIGRATION", "CANCEL", "ALL")
    assert b"pending trim job" in node("CLUSTER", "SETSLOT", 100, "STABLE")
    assert node.info("cluster_slot_migration_active_trim_running") == "0"


def flags_of(node: Node, client_type: str) -> list[bytes]:
    return re.findall(rb"flags=(\S+)", node("CLIENT", "LIST", "TYPE", client_type))


def test_the_channels_are_replicas_on_the_source() -> None:
    node = Node("primary_a")
    request_snapshot(node)
    assert flags_of(node, "replica") == [b"gI", b"gI"]


def test_a_channel_is_not_a_normal_client_on_the_target() -> None:
    node = Node("primary_b", timeout=1)
    Incoming(node.server.engine).open(Address("10.0.0.1:7001", ""))
    assert node("CLIENT", "KILL", "TYPE", "normal") == 0
    node.wait(2000)
    node("PING")
    node.run_server_cron()
    assert flags_of(node, "master") == [b"oI"]
