"""Full syncs: diskless or disk-based, shared, canceled, and with failing child processes."""

import errno
import random

import pytest

from pyredis.replication.attached_replica import Phase
from pyredis.replication.role import Replication
from pyredis.server.inmemory.disk import SimInput
from tests.replication.helpers import (
    DISK,
    KINDS,
    downstream_phases,
    fill,
    finish_sync,
    stalled_pair,
)
from tests.support.group import Group

# Full syncs


@pytest.mark.parametrize("settings", KINDS)
def test_full_sync_is_followed_by_the_stream(settings: dict[str, str]) -> None:
    group = Group()
    primary, replica = group.add("primary", **settings), group.add("replica")
    fill(primary)
    replica.follow(primary)
    group.wait_for_links()
    assert replica.digest() == primary.digest()
    fill(primary, 60)
    assert replica.digest() == primary.digest()
    assert replica.position == primary.position
    assert primary.info("stats")["sync_full"] == "1"
    form = b"$EOF:" if not settings else b"$"
    assert form in group.wire(replica, primary).sent_down


@pytest.mark.parametrize("settings", KINDS)
def test_writes_during_a_full_sync_follow_the_snapshot(settings: dict[str, str]) -> None:
    group = Group()
    primary, replica = stalled_pair(group, **settings)
    offset = primary.replication.history.offset
    primary("SET", "late", "1")
    primary("SELECT", 3)
    primary("SET", "late", "3")
    primary("SELECT", 0)
    assert primary.replication.history.offset > offset
    finish_sync(group, primary)
    group.wait_for_links()
    assert replica("GET", "late") == b"1"
    assert replica.digest() == primary.digest()
    assert primary.children.jobs == [primary.children.jobs[0]], "only one child process was started"


@pytest.mark.parametrize("settings", KINDS)
@pytest.mark.parametrize("size", [1, 7, 4096])
def test_full_sync_succeeds_however_the_bytes_are_fragmented(
    settings: dict[str, str], size: int
) -> None:
    group = Group()
    primary, replica = group.add("primary", **settings), group.add("replica")
    fill(primary, 4)
    rng = random.Random(size)
    group.piece = lambda: rng.randint(1, size)
    replica.follow(primary)
    group.wait_for_links()
    fill(primary, 5)
    group.wait_for_links()
    assert replica.digest() == primary.digest()


def test_simultaneous_replicas_share_a_diskless_sync() -> None:
    group = Group()
    primary = group.add("primary", repl_diskless_sync_delay=5)
    fill(primary)
    first, second = group.add("first"), group.add("second")
    first.follow(primary)
    group.wait(3000)
    second.follow(primary)
    group.wait(1500)
    assert primary.children.jobs == []
    group.wait(2000)
    assert len(primary.children.jobs) == 1
    group.wait_for_links()
    assert first.digest() == second.digest() == primary.digest()
    assert len(primary.children.jobs) == 1
    assert primary.logged("done reading from pipe, 2 replicas still up.")


def test_reaching_max_replicas_ends_the_diskless_sync_delay() -> None:
    group = Group()
    primary = group.add("primary", repl_diskless_sync_delay=50, repl_diskless_sync_max_replicas=2)
    first, second = group.add("first"), group.add("second")
    first.follow(primary)
    group.wait(10_000)
    assert primary.children.jobs == []
    second.follow(primary)
    group.wait(1100)
    assert len(primary.children.jobs) == 1
    group.wait_for_links()


def test_diskless_syncs_are_separated_by_the_configured_period() -> None:
    group = Group()
    primary = group.add("primary", repl_diskless_sync_period=60)
    group.add("first").follow(primary)
    group.wait_for_links()
    for name in ("second", "third"):
        group.add(name).follow(primary)
        group.wait(25_000)
    assert len(primary.children.jobs) == 1
    group.wait(12_000)
    assert len(primary.children.jobs) == 2
    group.wait_for_links()


def test_zero_delay_starts_the_sync_immediately() -> None:
    group = Group()
    primary, replica = group.add("primary"), group.add("replica")
    replica.follow(primary)
    assert len(primary.children.jobs) == 1


def test_replica_joins_a_disk_based_sync_in_progress() -> None:
    group = Group()
    primary, first = stalled_pair(group, **DISK)
    primary("SET", "between", "1")
    second = group.add("second")
    second.follow(primary)
    primary("SET", "after", "1")
    assert downstream_phases(primary) == [Phase.WAIT_END, Phase.WAIT_END]
    finish_sync(group, primary)
    group.wait_for_links()
    assert len(primary.children.jobs) == 1
    assert first.digest() == second.digest() == primary.digest()
    assert first.position == second.position == primary.position


@pytest.mark.parametrize("settings", KINDS)
def test_unrelated_bgsave_is_not_reused_for_a_full_sync(settings: dict[str, str]) -> None:
    group = Group()
    primary, replica = group.add("primary", **settings), group.add("replica")
    fill(primary)
    primary.children.auto = False
    primary("BGSAVE")
    primary("SET", "later", "1")
    replica.follow(primary)
    group.wait(3000)
    assert downstream_phases(primary) == [Phase.WAIT_START]
    primary.children.auto = True
    group.wait_for_links()
    assert len(primary.children.jobs) == 2
    assert replica.digest() == primary.digest()


@pytest.mark.parametrize("save", ["", "900 1"])
def test_snapshot_is_canceled_when_no_replica_waits_for_it(save: str) -> None:
    group = Group()
    primary, first = stalled_pair(group, save=save, **DISK)
    second = group.add("second")
    second.follow(primary)
    first("REPLICAOF", "NO", "ONE")
    group.settle()
    assert not primary.children.killed
    second("REPLICAOF", "NO", "ONE")
    group.settle()
    assert bool(primary.children.killed) == (not save), (
        "with save points the snapshot is still needed"
    )


def test_flushall_cancels_a_diskless_sync() -> None:
    group = Group()
    primary, replica = stalled_pair(group)
    primary("FLUSHALL")
    assert primary.children.killed
    finish_sync(group, primary)
    group.wait_for_links()
    assert replica.digest() == primary.digest()


def test_replica_does_not_join_a_diskless_sync_in_progress() -> None:
    group = Group()
    primary, first = stalled_pair(group)
    second = group.add("second")
    second.follow(primary)
    group.wait(2000)
    assert downstream_phases(primary) == [Phase.WAIT_END, Phase.WAIT_START]
    finish_sync(group, primary)
    group.wait_for_links()
    assert len(primary.children.jobs) == 2
    assert first.digest() == second.digest() == primary.digest()


def test_full_sync_waits_for_an_aof_rewrite() -> None:
    group = Group()
    primary, replica = group.add("primary", appendonly="yes"), group.add("replica")
    fill(primary)
    primary.children.auto = False
    primary("BGREWRITEAOF")
    replica.follow(primary)
    group.wait(2000)
    assert downstream_phases(primary) == [Phase.WAIT_START]
    primary.children.auto = True
    group.wait_for_links()
    assert replica.digest() == primary.digest()


@pytest.mark.parametrize("settings", KINDS)
def test_replica_dying_during_a_sync_does_not_affect_others(settings: dict[str, str]) -> None:
    group = Group()
    primary, first = stalled_pair(group, **settings)
    assert downstream_phases(primary) == [Phase.WAIT_END]
    group.refusing.add("primary")
    group.cut(first, primary)
    assert downstream_phases(primary) == []
    if not settings:
        assert primary.children.killed, "no replica is left to receive the snapshot"
        assert primary.children._on_readable is None, "the pipe of the child is no longer polled"
    group.refusing.clear()
    finish_sync(group, primary)
    group.wait_for_links()
    assert first.digest() == primary.digest()


def test_sync_ends_when_its_last_replica_dies_after_the_child_has_exited() -> None:
    group = Group()
    primary, replica = stalled_pair(group)
    primary.children.finish()  # the rest of its output is still in the pipe
    group.wait(1000)
    primary("BGSAVE")
    group.cut(replica, primary)
    assert not primary.children.killed, "the running child is another one"
    finish_sync(group, primary)
    group.wait_for_links()
    assert replica.digest() == primary.digest()


def test_next_sync_waits_until_the_pipe_of_an_exited_child_is_drained() -> None:
    group = Group()
    primary, first = stalled_pair(group)
    primary.children.finish()
    group.wait(1000)
    second = group.add("second")
    second.follow(primary)
    group.wait(1000)
    assert downstream_phases(primary) == [Phase.WAIT_END, Phase.WAIT_START]
    finish_sync(group, primary)
    group.wait_for_links()
    assert first.digest() == second.digest() == primary.digest()


def test_shared_sync_continues_when_the_slower_replica_dies() -> None:
    group = Group()
    primary = group.add("primary", repl_diskless_sync_delay=2)
    fill(primary)
    fast, slow = group.add("fast"), group.add("slow")
    fast.follow(primary)
    slow.follow(primary)
    group.wire(slow, primary).held = True
    primary.children.room = 50
    group.wait(3000)
    assert downstream_phases(primary) == [Phase.WAIT_END, Phase.WAIT_END]
    primary.children.room = None
    group.wait(1000)
    assert not fast.replication.link_up, "the slower replica limits the transfer rate"
    group.refusing.add("primary")
    group.cut(slow, primary)
    assert not primary.children.killed
    group.wait(1000)
    assert fast.replication.link_up
    assert fast.digest() == primary.digest()


@pytest.mark.parametrize("settings", KINDS)
def test_replica_retries_after_the_child_is_killed(settings: dict[str, str]) -> None:
    group = Group()
    primary, replica = stalled_pair(group, **settings)
    group.refusing.add("primary")
    primary.children.finish(signal=9)
    primary.children.auto = True
    group.wait(200)
    assert downstream_phases(primary) == []
    group.refusing.clear()
    group.wait_for_links()
    assert replica.digest() == primary.digest()
    assert len(primary.children.jobs) == 2


@pytest.mark.parametrize("settings", KINDS)
def test_fork_failure_fails_the_full_sync(settings: dict[str, str]) -> None:
    group = Group()
    primary, replica = group.add("primary", **settings), group.add("replica")
    primary.children.fork_error = errno.ENOMEM
    replica.follow(primary)
    group.wait(3000)
    assert not replica.replication.link_up
    assert primary.logged("BGSAVE for replication failed")
    assert replica.logged("BGSAVE failed, replication can't continue")
    primary.children.fork_error = 0
    group.wait_for_links()


def test_full_disk_fails_the_sync_until_space_is_freed() -> None:
    group = Group()
    primary, replica = group.add("primary", **DISK), group.add("replica")
    fill(primary)
    primary.disk.faults["write"] = errno.ENOSPC
    replica.follow(primary)
    group.wait(2500)
    assert not replica.replication.link_up
    assert primary.logged("SYNC failed. BGSAVE child returned an error")
    primary.disk.faults.clear()
    group.wait_for_links()
    assert replica.digest() == primary.digest()


def test_rdb_del_sync_files_removes_the_files_after_a_sync() -> None:
    group = Group()
    primary = group.add("primary", rdb_del_sync_files="yes", **DISK)
    replica = group.add("replica", rdb_del_sync_files="yes")
    fill(primary)
    replica.follow(primary)
    group.wait_for_links()
    group.wait(2000)
    assert replica.digest() == primary.digest()
    assert not primary.disk.exists("dump.rdb")
    assert not replica.disk.exists("dump.rdb")


def test_rdb_del_sync_files_keeps_files_when_persistence_is_on() -> None:
    group = Group()
    primary = group.add("primary", rdb_del_sync_files="yes", save="3600 1", **DISK)
    replica = group.add("replica", rdb_del_sync_files="yes", appendonly="yes")
    fill(primary)
    primary("SAVE")
    replica.follow(primary)
    group.wait_for_links()
    group.wait(2000)
    assert primary.disk.exists("dump.rdb")
    assert replica.disk.exists("dump.rdb")


@pytest.mark.parametrize("stream_db", [-100, 16, 10**30, "x", "9" * 5000, ""])
def test_snapshot_with_an_invalid_stream_database_is_accepted(
    stream_db: object, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A replica accepts a snapshot whose ``repl-stream-db`` field is invalid.

    The replication stream selects a database before its next command, so the snapshot is usable.
    """
    original = Replication.aux_fields
    monkeypatch.setattr(
        Replication, "aux_fields", lambda role: {**original(role), "repl-stream-db": stream_db}
    )
    group = Group()
    primary, replica = group.add("primary"), group.add("replica")
    replica.follow(primary)
    group.wait_for_links()
    fill(primary, 5)
    assert replica.digest() == primary.digest()
    assert primary.info("stats")["sync_full"] == "1"


def test_a_diskless_primary_buffers_only_one_chunk(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pyredis.replication.downstream.diskless.CHUNK_BYTES", 50)
    group = Group()
    primary, replica = stalled_pair(group)
    wire = group.wire(replica, primary)
    wire.held = True
    finish_sync(group, primary)
    assert wire.session.unsent_bytes == 50


# Requests of a plain client


@pytest.mark.parametrize("failure", ["fork", "open", "read"])
def test_a_replica_is_disconnected_if_its_file_cannot_be_sent(
    failure: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    group = Group()
    primary = group.add("primary", **DISK)
    if failure == "fork":
        primary.children.fork_error = errno.ENOMEM
    elif failure == "open":
        primary.disk.faults["open"] = errno.EIO
    else:
        monkeypatch.setattr(SimInput, "read", lambda file, size: b"")
    replica = primary.connect()
    replica.send("PSYNC", "?", -1)
    group.wait(100)
    assert replica.closed
    assert downstream_phases(primary) == []


def test_sync_gets_one_file_at_once_and_never_times_out() -> None:
    group = Group()
    primary = group.add("primary", repl_timeout=1, repl_diskless_sync_delay=5)
    replica = primary.connect()
    replica.send("SYNC")
    group.wait(100)
    assert b"$%d\r\nREDIS" % primary.disk.size("dump.rdb") in replica.raw()
    replica.send("SYNC")
    group.wait(3000)
    assert not replica.closed
    stats = primary.info("stats")
    assert (stats["sync_full"], stats["sync_partial_err"]) == ("1", "0")


def test_a_replica_waits_for_another_child_and_gets_no_stream_meanwhile() -> None:
    group = Group()
    primary = group.add("primary", repl_timeout=1, repl_diskless_sync_delay=60)
    primary.children.auto = False
    primary("BGREWRITEAOF")
    replica = primary.connect()
    replica.send("PSYNC", "?", -1)
    primary("SET", "a", 1)
    group.wait(3000)
    assert replica.raw().strip() == b""
    primary.children.finish()
    group.wait(1000)
    assert b"+FULLRESYNC" in replica.raw()


def test_the_first_replica_starts_a_new_history() -> None:
    primary = Group().add("primary")
    replid, _ = primary.position
    primary.connect().send("PSYNC", "?", -1)
    assert primary.position[0] != replid


def test_a_replica_without_psync2_is_not_told_the_id() -> None:
    primary, _ = Group().pair()
    replid, offset = primary.position
    assert primary.connect()("PSYNC", replid, offset + 1) == b"CONTINUE"


def test_a_broken_transfer_or_stream_is_resumed_without_a_wait() -> None:
    group = Group()
    primary, replica = group.add("primary"), group.add("replica", repl_diskless_load="swapdb")
    primary("DEBUG", "POPULATE", 100)
    group.room = 500
    replica.follow(primary)
    group.wait_until(lambda: replica.replication.receiver.snapshot, 500)
    group.room = None
    group.cut(replica, primary)
    assert replica.logged("Internal error in RDB")
    group.wait_for_links(300)
    group.cut(replica, primary)
    assert replica.replication.link_up
