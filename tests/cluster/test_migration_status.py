"""What an operator sees of an atomic slot migration and its connections, in Redis' terms."""

import re
from unittest import mock

import pytest

from pyredis.base.interfaces.machine import Address, Hold, Lost, Received
from pyredis.cluster.migration import snapshot
from pyredis.cluster.migration.incoming import Incoming
from tests.cluster.migration_peers import (
    HANDSHAKE,
    MAIN,
    read_all,
    request_snapshot,
    request_sync,
    status,
    target_after,
)
from tests.cluster.scripted import Node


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


def test_the_source_reports_a_target_that_does_not_read_the_snapshot() -> None:
    node = Node("primary_a", repl_timeout=3)
    request_sync(node)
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
    request_sync(node)
    written = snapshot.END[: len(snapshot.END) - missing_bytes]
    with mock.patch.object(snapshot, "commands", return_value=[written]):
        channel = request_snapshot(node)
    read_all(channel)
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
    request_sync(node)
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
