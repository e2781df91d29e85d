"""Full copies: streamed or from disk, shared, given up, and children that fail."""

from __future__ import annotations

import errno
import random

import pytest

from pyredis.replication.attached_replica import Phase
from pyredis.replication.role import Replication
from tests.replication.helpers import (
    DISK,
    KINDS,
    downstream_phases,
    fill,
    held_pair,
    let_go,
)
from tests.support.group import Group

# Full copies


@pytest.mark.parametrize("settings", KINDS)
def test_a_full_copy_and_then_the_stream(settings: dict[str, str]) -> None:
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
def test_what_is_written_while_the_copy_is_made_comes_after_it(settings: dict[str, str]) -> None:
    group = Group()
    primary, replica = held_pair(group, **settings)
    offset = primary.replication.history.offset
    primary("SET", "late", "1")
    primary("SELECT", 3)
    primary("SET", "late", "3")
    primary("SELECT", 0)
    assert primary.replication.history.offset > offset
    let_go(group, primary)
    group.wait_for_links()
    assert replica("GET", "late") == b"1"
    assert replica.digest() == primary.digest()
    assert primary.children.jobs == [primary.children.jobs[0]], "one child"


@pytest.mark.parametrize("settings", KINDS)
@pytest.mark.parametrize("size", [1, 7, 4096])
def test_any_cut_of_the_bytes_gives_the_same(settings: dict[str, str], size: int) -> None:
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


def test_replicas_that_ask_together_share_a_streamed_copy() -> None:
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
    assert primary.said("done reading from pipe, 2 replicas still up.")


def test_enough_replicas_end_the_delay() -> None:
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


def test_a_period_keeps_streamed_copies_apart() -> None:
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


def test_no_delay_waits_for_nobody() -> None:
    group = Group()
    primary, replica = group.add("primary"), group.add("replica")
    replica.follow(primary)
    assert len(primary.children.jobs) == 1


def test_a_dump_to_disk_that_has_begun_is_joined() -> None:
    group = Group()
    primary, first = held_pair(group, **DISK)
    primary("SET", "between", "1")
    second = group.add("second")
    second.follow(primary)
    primary("SET", "after", "1")
    assert downstream_phases(primary) == [Phase.WAIT_END, Phase.WAIT_END]
    let_go(group, primary)
    group.wait_for_links()
    assert len(primary.children.jobs) == 1
    assert first.digest() == second.digest() == primary.digest()
    assert first.position == second.position == primary.position


@pytest.mark.parametrize("settings", KINDS)
def test_a_save_that_nobody_waits_for_is_of_no_use(settings: dict[str, str]) -> None:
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
def test_a_dump_that_no_replica_waits_for_any_more_is_given_up(save: str) -> None:
    group = Group()
    primary, first = held_pair(group, save=save, **DISK)
    second = group.add("second")
    second.follow(primary)
    first("REPLICAOF", "NO", "ONE")
    group.settle()
    assert not primary.children.killed
    second("REPLICAOF", "NO", "ONE")
    group.settle()
    assert bool(primary.children.killed) == (not save), "with save points it is wanted anyway"


def test_flushall_gives_up_a_streamed_copy() -> None:
    group = Group()
    primary, replica = held_pair(group)
    primary("FLUSHALL")
    assert primary.children.killed
    let_go(group, primary)
    group.wait_for_links()
    assert replica.digest() == primary.digest()


def test_a_streamed_copy_that_has_begun_is_not_joined() -> None:
    group = Group()
    primary, first = held_pair(group)
    second = group.add("second")
    second.follow(primary)
    group.wait(2000)
    assert downstream_phases(primary) == [Phase.WAIT_END, Phase.WAIT_START]
    let_go(group, primary)
    group.wait_for_links()
    assert len(primary.children.jobs) == 2
    assert first.digest() == second.digest() == primary.digest()


def test_a_rewrite_of_the_log_comes_first() -> None:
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
def test_a_replica_that_dies_midway_harms_no_other(settings: dict[str, str]) -> None:
    group = Group()
    primary, first = held_pair(group, **settings)
    assert downstream_phases(primary) == [Phase.WAIT_END]
    group.refusing.add("primary")
    group.cut(first, primary)
    assert downstream_phases(primary) == []
    if not settings:
        assert primary.children.killed, "nobody is left to send it to"
        assert primary.children.on_readable is None, "its end is not looked for again and again"
    group.refusing.clear()
    let_go(group, primary)
    group.wait_for_links()
    assert first.digest() == primary.digest()


def test_the_slowest_of_two_dies_and_the_other_gets_its_copy() -> None:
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
    assert not fast.replication.link_up, "the slower one sets the pace"
    group.refusing.add("primary")
    group.cut(slow, primary)
    assert not primary.children.killed
    group.wait(1000)
    assert fast.replication.link_up
    assert fast.digest() == primary.digest()


@pytest.mark.parametrize("settings", KINDS)
def test_the_child_is_killed_and_the_replica_tries_again(settings: dict[str, str]) -> None:
    group = Group()
    primary, replica = held_pair(group, **settings)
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
def test_no_child_can_be_had(settings: dict[str, str]) -> None:
    group = Group()
    primary, replica = group.add("primary", **settings), group.add("replica")
    primary.children.fork_error = errno.ENOMEM
    replica.follow(primary)
    group.wait(3000)
    assert not replica.replication.link_up
    assert primary.said("BGSAVE for replication failed")
    assert replica.said("BGSAVE failed, replication can't continue")
    primary.children.fork_error = 0
    group.wait_for_links()


def test_the_disk_is_full() -> None:
    group = Group()
    primary, replica = group.add("primary", **DISK), group.add("replica")
    fill(primary)
    primary.disk.faults["write"] = errno.ENOSPC
    replica.follow(primary)
    group.wait(2500)
    assert not replica.replication.link_up
    assert primary.said("SYNC failed. BGSAVE child returned an error")
    primary.disk.faults.clear()
    group.wait_for_links()
    assert replica.digest() == primary.digest()


def test_rdb_del_sync_files() -> None:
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


def test_rdb_del_sync_files_keeps_those_that_persist() -> None:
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
def test_a_copy_that_names_no_database_of_ours(
    stream_db: object, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The stream selects its database before it goes on, so the copy is as good as any."""
    told = Replication.aux
    monkeypatch.setattr(
        Replication, "aux", lambda role: {**told(role), "repl-stream-db": stream_db}
    )
    group = Group()
    primary, replica = group.add("primary"), group.add("replica")
    replica.follow(primary)
    group.wait_for_links()
    fill(primary, 5)
    assert replica.digest() == primary.digest()
    assert primary.info("stats")["sync_full"] == "1"
