"""The startup guard undoes nothing that an operator has done."""

import pytest

from tests.replication.guarded import (
    RECOVERY_MS,
    SAVES,
    crash,
    fill,
    group_of,
    kept,
    recover,
    state,
)
from tests.support.group import Group


def test_flushall_stays_in_effect_although_the_snapshot_is_older() -> None:
    group, primary, _ = group_of(1)
    fill(primary, "old snapshot")
    primary("FLUSHALL")
    digest = primary.digest()
    crash(primary)
    recover(group, digest)


@pytest.mark.parametrize("save", [False, True])
def test_a_restored_backup_replaces_the_data_of_the_replicas(save: bool) -> None:
    group, primary, _ = group_of(1)
    primary.client.pipeline("SET k backup", "SAVE")
    backup, digest = primary.disk.files()["dump.rdb"], primary.digest()
    fill(primary, "old snapshot")
    primary.batch(lambda: primary.node.persist_before_exit(save=save))
    primary.kill()
    primary.disk.overwrite("dump.rdb", backup)
    primary.boot()
    assert primary("GET", "k") == b"backup"
    recover(group, digest)


def test_a_backup_that_is_put_in_place_before_shutdown_nosave_is_restored_too() -> None:
    group, primary, _ = group_of(1)
    primary.client.pipeline("SET k backup", "SAVE")
    backup, digest = primary.disk.files()["dump.rdb"], primary.digest()
    primary.restart(save="60 1")
    group.wait_for_links()
    fill(primary, "old snapshot")
    primary.disk.overwrite("dump.rdb", backup)
    primary.batch(lambda: primary.node.persist_before_exit(nosave=True))
    crash(primary)
    recover(group, digest)


@pytest.mark.parametrize("act", ["plain stop", "nosave", "copy the same snapshot in"])
def test_a_cache_takes_its_data_back_unless_the_operator_returns_to_the_snapshot(act: str) -> None:
    group, primary, _ = group_of(1)
    primary.client.pipeline("SET k saved", "SAVE")
    saved, later = primary.digest(), fill(primary)
    primary.batch(lambda: primary.node.persist_before_exit(nosave=act == "nosave"))
    if "copy" in act:
        primary.disk.put("dump.rdb", primary.disk.files()["dump.rdb"])
    crash(primary)
    recover(group, later if act == "plain stop" else saved)


@pytest.mark.parametrize(
    "act",
    [
        "nosave",
        "delete the journal",
        "delete the journal after a boot",
        "older snapshot after a boot",
    ],
)
def test_a_return_to_a_snapshot_stands_and_the_replica_keeps_the_rest(act: str) -> None:
    group, primary, (replica,) = group_of(1, SAVES, **SAVES)
    primary.client.pipeline("SET k saved", "SAVE")
    backup, saved = primary.disk.files()["dump.rdb"], primary.digest()
    later = fill(primary, "old snapshot" if "older" in act else "empty")
    if act == "nosave":
        primary.batch(lambda: primary.node.persist_before_exit(nosave=True))
    primary.kill()
    if "delete" in act:
        primary.disk.remove("dump.rdb.journal.rdb")
    primary.disk.overwrite("dump.rdb", backup)
    primary.boot_id += "+" if "boot" in act else ""
    primary.boot()
    assert not state(primary)
    recover(group, saved)
    assert kept(replica) == later


@pytest.mark.parametrize("appendonly", ["no", "yes"])
@pytest.mark.parametrize("last_write", ["SET k 2", "DEL k"])
def test_complete_files_cause_no_wait_and_outweigh_a_replica(
    appendonly: str, last_write: str
) -> None:
    group = Group()
    primary, replica = group.pair(appendonly=appendonly)
    primary("SET", "k", 1)
    group.wire(replica, primary).held = True
    primary(*last_write.split())
    digest = primary.digest()
    crash(primary) if appendonly == "yes" else primary.restart()
    assert not state(primary)
    recover(group, digest)
    assert kept(replica) is None


def test_a_snapshot_is_restored_by_moving_the_aof_away_even_after_a_crash() -> None:
    group = Group()
    primary, replica = group.pair(appendonly="yes")
    digest = fill(primary, "old snapshot")
    primary.kill()
    for name in primary.disk.names("appendonlydir"):
        primary.disk.remove(f"appendonlydir/{name}")
    crash(primary)
    group.wait_for_links(RECOVERY_MS)
    assert (replica("KEYS", "*"), kept(replica)) == ([b"deleted"], digest)


def test_a_replica_behind_the_snapshot_is_not_copied() -> None:
    group, primary, (replica,) = group_of(1)
    primary("SET", "k", 1)
    group.wire(replica, primary).held = True
    primary.client.pipeline("DEL k", "SAVE")
    crash(primary)
    group.wait_for_links(1500)
    assert replica("DBSIZE") == 0


@pytest.mark.parametrize("by", ["command", "configuration"])
@pytest.mark.parametrize("origin", ["a replica", "a primary"])
def test_a_server_that_is_sent_to_a_new_primary_gives_up_its_keys(by: str, origin: str) -> None:
    group, old, (replica,) = group_of(1)
    fill(old)
    new = group.add("new")
    server = replica if origin == "a replica" else old
    server.follow(new) if by == "command" else server.restart(replicaof=(new.host, new.port))
    group.wait(100)
    assert server.replication.link_up
    assert (server("DBSIZE"), new("DBSIZE")) == (0, 0)


def test_local_writes_of_a_replica_do_not_reach_a_primary_that_is_still_empty() -> None:
    group, primary, (replica,) = group_of(1, replica_read_only="no")
    group.wait(100)
    replica("SET", "local", 1)
    replica("CONFIG", "SET", "replica-read-only", "yes")
    group.cut(replica, primary)
    group.wait_for_links(1500)
    assert primary("DBSIZE") == 0


def test_a_new_primary_serves_redis_at_once_whatever_its_history() -> None:
    peer = Group().add("primary").connect()
    peer("REPLCONF", "listening-port", 7000)
    peer.send("PSYNC", "a" * 40, 8)
    assert peer.raw().startswith(b"+FULLRESYNC")


def test_nosave_stands_on_a_full_disk() -> None:
    group, primary, _ = group_of(1, SAVES)
    primary.client.pipeline("SET k saved", "SAVE")
    saved = primary.digest()
    primary.disk.free_bytes = 0
    fill(primary)
    primary.batch(lambda: primary.node.persist_before_exit(nosave=True))
    crash(primary)
    recover(group, saved)


def test_a_torn_journal_does_not_let_an_older_replica_undo_a_flush() -> None:
    group, primary, (replica,) = group_of(1, SAVES, **SAVES)
    fill(primary)
    replica.kill()
    primary.client.pipeline("FLUSHDB")
    primary.client.pipeline("SAVE", "SET torn 1")
    primary.kill()
    journal = primary.disk.files()["dump.rdb.journal.rdb"]
    primary.disk.overwrite("dump.rdb.journal.rdb", journal.partition(b"torn")[0])
    primary.boot()
    replica.boot()
    group.wait_for_links()
    assert replica("DBSIZE") == 0
