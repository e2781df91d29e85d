"""The record of the startup guard, and the warnings without the guard."""

import errno
import json
import random

import pytest

from pyredis.replication.guard.record import _parse
from tests.replication.guarded import (
    LIKE_REDIS,
    RECORD,
    SAVES,
    crash,
    fill,
    group_of,
    kept,
    recover,
)
from tests.support.group import Group


def test_the_record_exists_only_with_replication_and_the_guard() -> None:
    assert not Group().add("alone").disk.files()
    group, primary, _ = group_of(1)
    assert primary.disk.exists(RECORD)
    primary("CONFIG", "SET", "startup-guard", "no")
    group.wait(100)
    assert not primary.disk.exists(RECORD)


@pytest.mark.parametrize("text", [b"[1]", b'{"replicas": 2}', b'{"other": 1}', b"\xff"])
def test_a_damaged_record_is_reported_and_counts_as_none(text: bytes) -> None:
    group, primary, (replica,) = group_of(1, **SAVES)
    digest = fill(primary)
    primary.disk.overwrite(RECORD, text)
    crash(primary)
    assert primary.logged(f"ignoring {RECORD}")
    recover(group, primary.digest())
    assert (replica("DBSIZE"), kept(replica)) == (0, digest)


def test_a_failover_waits_for_no_sync_of_the_record() -> None:
    group, primary, (promoted, other) = group_of(2)
    primary.kill()
    for member in (promoted, other):
        member.disk.faults["sync_directory"] = member.disk.faults["sync"] = errno.EIO
    promoted("REPLICAOF", "NO", "ONE")
    other.follow(promoted)
    group.wait_for_links()
    for member in (promoted, other):
        assert not member.logged("cannot write")
        assert member.replication.guard.recorder.is_member
    assert promoted.position[0][:8].encode() in promoted.disk.files()[RECORD]


@pytest.mark.parametrize("tail", [b"", b'\n{"primary": "", "repl'])
def test_the_record_of_a_promotion_survives_a_power_cut(tail: bytes) -> None:
    group, primary, (promoted, other) = group_of(2)
    primary.kill()
    promoted("REPLICAOF", "NO", "ONE")
    other.follow(promoted)
    digest = fill(promoted, "old snapshot")
    promoted.disk.finish_syncs()
    promoted.disk.power_cut(random.Random(1))
    promoted.disk.overwrite(RECORD, promoted.disk.files()[RECORD] + tail)
    del promoted.settings["replicaof"]
    crash(promoted)
    recover(group, digest)


def test_zeros_in_place_of_the_next_version_do_not_hide_the_last_one() -> None:
    assert _parse(b'{"replicas": "a:1"}\n{"replicas": "b:1"}' + bytes(9)).replicas == "b:1"


def test_the_record_does_not_grow_for_ever() -> None:
    group, primary, _ = group_of(1)
    for _ in range(200):
        primary("DEBUG", "CHANGE-REPL-ID")
        group.wait(100)
    assert len(primary.disk.files()[RECORD]) < 17_000


def test_a_record_that_cannot_be_written_is_reported_once() -> None:
    group = Group()
    primary = group.add("primary")
    primary.disk.faults["create"] = errno.EACCES
    for name in ("one", "two"):
        group.add(name).follow(primary)
    group.wait_for_links()
    assert sum(f"cannot write {RECORD}" in line for line in primary.log) == 1


def test_without_the_guard_the_data_is_lost_with_a_warning() -> None:
    group = Group()
    primary, replica = group.pair(**LIKE_REDIS)
    assert sum("persistence is off" in line for line in primary.log) == 1
    fill(primary)
    crash(primary)
    group.wait_for_links(1500)
    assert replica("DBSIZE") == 0


@pytest.mark.parametrize(("exit_offset", "comes_back"), [(-1, True), (0, False)])
def test_the_record_of_a_release_without_a_journal_is_read(exit_offset, comes_back) -> None:
    group, primary, (replica,) = group_of(1, **LIKE_REDIS)
    fill(primary, "old snapshot")
    old = {"primary": "", "primary_replid": "", "sync_stamp": 0, "replicas": "10.0.0.2:6379"}
    old |= {"replid": primary.position[0], "replid2": "0" * 40, "fork_offset": -2}
    old |= {"saved_stamp": 1, "exit_offset": exit_offset, "exit_stamp": 0, "aof_end": ""}
    primary.disk.overwrite(RECORD, json.dumps(old).encode())
    crash(primary)
    group.wait_for_links()
    assert replica("EXISTS", "k") == comes_back
