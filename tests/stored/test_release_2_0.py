"""The files in ``f5af9b26`` were written by release 2.0.0, and must open whole. Never renew them.

Each data folder ends with the writes of ``writes.txt``:

    no-snapshot        killed before its first save
    snapshot           killed after an early SAVE
    base               the same, after a rewrite of the journal
    base-no-snapshot   killed after such a rewrite, before its first save
    kept               as ``snapshot``, then started and stopped, which left ``kept/previous-*``
    pair               a primary and its replica, both killed after an early SAVE
"""

import contextlib
import random

import pytest

from pyredis.server.inmemory.disk import PowerCut, SimDisk
from tests.stored.folders import STORED, expected, read_all
from tests.support.group import Group
from tests.support.simserver import SimServer

DEFAULTS = {"appendonly": "no", "save": "3600 1"}
CRASHED = ("no-snapshot", "snapshot", "base", "base-no-snapshot")


def files_of(name):
    folder = STORED / "f5af9b26" / name
    paths = (path for path in folder.rglob("*") if path.is_file())
    return {path.relative_to(folder).as_posix(): path.read_bytes() for path in paths}


def disk_of(name):
    disk = SimDisk()
    disk.restore(files_of(name))
    return disk


def start(disk, **settings):
    disk.kill()
    server = SimServer(disk, **DEFAULTS | settings)
    server.engine.rng.seed(disk.lives)
    return server


@pytest.mark.parametrize("appendonly", ["no", "yes"])
@pytest.mark.parametrize("name", [*CRASHED, "kept"])
def test_a_folder_opens_whole_and_goes_on(name, appendonly):
    disk = disk_of(name)
    for count in (1, 2):
        server = start(disk, appendonly=appendonly)
        assert read_all(server) == expected()
        assert server.feed(("SELECT", 9), ("INCR", "n")) == [b"OK", count]
    assert not server.node.saver.kept.copies()
    server.client.send("SHUTDOWN")
    assert not [file for file in disk.files() if "journal" in file]


@pytest.mark.parametrize("name", CRASHED)
def test_a_power_cut_during_the_first_start_loses_nothing(name):
    for count in range(100):
        disk = disk_of(name)
        disk.cut_in = count
        with contextlib.suppress(PowerCut):
            SimServer(disk, **DEFAULTS)
            break
        disk.power_cut(random.Random(count))
        assert read_all(start(disk)) == expected()
    assert 0 < count < 99


@pytest.mark.parametrize("name", CRASHED)
def test_after_the_first_start_deleting_the_snapshot_resets(name):
    disk = start(disk_of(name)).disk
    disk.remove("dump.rdb")
    assert start(disk)("DBSIZE") == 0


def test_flushall_deletes_the_earlier_snapshot_that_was_kept():
    server = start(disk_of("kept"))
    assert server.disk.names("kept") == ["previous-dump.rdb"]
    server("FLUSHALL")
    assert server.disk.names("kept") == []


@pytest.mark.parametrize("is_power_cut", [False, True])
def test_a_pair_opens_whole_and_its_record_still_counts(is_power_cut):
    group = Group()
    primary, replica = (group.add(name, save="3600 1") for name in ("primary", "replica"))
    for member, port in ((primary, 17411), (replica, 17412)):
        member.kill()
        member.disk.restore(files_of(f"pair/{member.name}"))
        member.host, member.port = "127.0.0.1", port
    if is_power_cut:
        journal = primary.disk.files()["dump.rdb.journal"]
        primary.disk.overwrite("dump.rdb.journal", journal.partition(b"*")[0])
    replica.settings["replicaof"] = primary.host, primary.port
    primary.boot()
    replica.boot()
    group.wait_for_links()
    assert (read_all(primary), primary.digest()) == (expected(), replica.digest())
    assert bool(primary.info("persistence")["taken_back_from"]) == is_power_cut
    assert not primary.disk.exists("replication-17411.json")
