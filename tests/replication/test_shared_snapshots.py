"""Several replicas that ask for a snapshot at about the same time. The test plays the replicas."""

import errno

import pytest

from pyredis.protocol.resp import encode_command
from tests.replication.helpers import (
    DISK,
    KINDS,
    acknowledge,
    jump,
    offset_of,
    online_peer,
    request_sync,
)
from tests.support.group import Group, Member

SECOND_MS = 1000
SIGKILL = 9
SMALL_BUFFERS = {"client_output_buffer_limit": "replica 32kb 0 0", "repl_backlog_size": "16kb"}


def slow_primary(**settings: object) -> Member:
    """Return a primary whose children exit only in ``end_child``."""
    primary = Group().add("primary", **settings)
    primary.children.auto = False
    return primary


def end_child(primary: Member, signal: int = 0) -> None:
    primary.children.finish(signal)
    jump(primary, SECOND_MS)


def test_replicas_that_join_a_snapshot_get_the_same_bytes_as_the_first() -> None:
    primary = slow_primary(**DISK)
    peers = []
    for port in (1, 2, 3):
        peers.append(request_sync(primary, port))
        primary.client.pipeline(f"SELECT {port}", "INCR n", "INCR n")
    end_child(primary)
    first, second, third = (peer.raw() for peer in peers)
    assert first == second == third
    assert first.count(b"INCR") == 6


def test_a_replica_with_fewer_capabilities_waits_for_its_own_snapshot() -> None:
    primary = slow_primary(**DISK)
    request_sync(primary, 1)
    other = request_sync(primary, 2, capability="none")
    assert other.raw() == b""
    end_child(primary)
    assert b"+FULLRESYNC" in other.raw()


def test_one_replica_that_needs_a_file_makes_it_a_file_for_all() -> None:
    primary = slow_primary()
    primary("BGREWRITEAOF")
    request_sync(primary, 1)
    request_sync(primary, 2, capability="none")
    end_child(primary)
    assert primary.children.jobs == ["redis-aof-rewrite", "redis-rdb-bgsave"]


@pytest.mark.parametrize("wait_together", [False, True])
def test_a_filtered_snapshot_is_not_shared_with_a_replica(wait_together: bool) -> None:
    primary = slow_primary(**DISK)
    primary("SET", "the key", 1)
    if wait_together:
        primary("BGREWRITEAOF")
    replica = request_sync(primary, 1)
    tool = primary.connect()
    tool("REPLCONF", "capa", "eof", "rdb-filter-only", "functions")
    tool.send("SYNC")
    for _ in range(3):
        end_child(primary)
    filtered = tool.raw()
    assert b"REDIS" in filtered
    assert b"the key" not in filtered
    assert b"the key" in replica.raw()


@pytest.mark.parametrize("failure", ["fork", "child"])
@pytest.mark.parametrize("settings", KINDS)
def test_a_failed_snapshot_closes_all_its_replicas_and_no_other(
    settings: dict[str, str], failure: str
) -> None:
    primary = Group().add("primary", **settings)
    online = online_peer(primary, 1)
    primary.children.auto = False
    primary("BGREWRITEAOF")
    waiting = [request_sync(primary, port) for port in (2, 3)]
    if failure == "fork":
        primary.children.fork_error = errno.EAGAIN
    end_child(primary)
    end_child(primary, SIGKILL)
    assert [peer.closed for peer in (online, *waiting)] == [False, True, True]


def test_after_a_diskless_sync_each_stream_waits_for_its_own_acknowledgement() -> None:
    primary = slow_primary(repl_diskless_sync_delay=1)
    peers = [request_sync(primary, port) for port in (1, 2)]
    jump(primary, SECOND_MS)
    end_child(primary)
    for peer in peers:
        peer.raw()
    primary("INCR", "n")
    stream = encode_command([b"SELECT", b"0"]) + encode_command([b"INCR", b"n"])
    for peer in peers:
        assert peer.raw() == b""
        acknowledge(peer, missing=len(stream))
        acknowledge(peer)
        assert peer.raw() == stream


@pytest.mark.parametrize("has_synced", [False, True])
def test_a_leaving_replica_kills_only_the_save_that_was_started_for_it(has_synced: bool) -> None:
    primary = slow_primary(**DISK)
    request_sync(primary, 1)
    if has_synced:
        end_child(primary)
        primary("BGSAVE")
    primary("CLIENT", "KILL", "TYPE", "replica")
    assert primary.children.killed is not has_synced


def test_rdb_del_sync_files_removes_the_file_after_its_use_and_no_later_one() -> None:
    primary = slow_primary(rdb_del_sync_files="yes", **DISK)
    peer = request_sync(primary, 1)
    jump(primary, SECOND_MS)
    end_child(primary)
    assert b"REDIS" in peer.raw()
    jump(primary, SECOND_MS)
    assert not primary.disk.exists("dump.rdb")
    primary("SAVE")
    jump(primary, SECOND_MS)
    assert primary.disk.exists("dump.rdb")


def test_the_backlog_keeps_what_the_slowest_replica_has_yet_to_get() -> None:
    primary = Group().add("primary", repl_backlog_size="16kb")
    start = offset_of(primary)
    for port in (1, 2):
        request_sync(primary, port)
        jump(primary, 0)
        primary("SET", "a", bytes(40_000))
    assert primary.info()["repl_backlog_first_byte_offset"] == str(start + 1)


def test_the_output_limit_closes_a_synchronizing_replica_beside_a_healthy_one() -> None:
    primary = Group().add("primary", **SMALL_BUFFERS)
    healthy = online_peer(primary, 1)
    stuck = request_sync(primary, 2)
    for is_over in (False, True):
        primary("SET", "a", bytes(20_000))
        jump(primary, 0)
        assert (healthy.closed, stuck.closed) == (False, is_over)


def test_role_lists_only_the_replicas_that_are_online() -> None:
    primary = Group().add("primary")
    online_peer(primary, 1)
    request_sync(primary, 2)
    assert primary("ROLE")[2] == [[b"127.0.0.1", b"1", b"0"]]


def test_a_snapshot_can_be_joined_after_its_first_replica_has_left() -> None:
    primary = slow_primary(**DISK)
    first = request_sync(primary, 1)
    primary("INCR", "n")
    second = request_sync(primary, 2)
    primary("CLIENT", "KILL", "ID", first.session.id)
    third = request_sync(primary, 3)
    assert first.raw() == second.raw() == third.raw()


def test_a_file_that_a_newer_save_has_replaced_is_not_sent() -> None:
    """The replica would apply the writes between the two saves twice."""
    primary = slow_primary(**DISK)
    peer = request_sync(primary, 1)
    primary("INCR", "n")
    primary.children.finish()
    primary("DEBUG", "RELOAD")
    jump(primary, 0)
    assert peer.closed
