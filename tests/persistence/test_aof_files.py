"""The files of the AOF: legacy files, unrelated files and obsolete files."""

import contextlib
import errno

import pytest

from pyredis.server.inmemory.disk import PowerCut, SimDisk
from tests.support.disks import RecordingDisk
from tests.support.simlog import (
    FOLDER,
    SET_A,
    again,
    manifest,
    names,
    put,
    rewrite,
)
from tests.support.simserver import SimServer


def test_legacy_single_file_is_moved_into_the_aof_directory() -> None:
    disk = SimDisk()
    put(disk, "appendonly.aof", SET_A)
    server = SimServer(disk)
    assert server("GET", "a") == b"1"
    assert "appendonly.aof" not in disk.files()
    assert manifest(disk) == (
        "file appendonly.aof seq 1 type b\nfile appendonly.aof.1.incr.aof seq 1 type i\n"
    )
    server("SET", "b", 2)
    assert again(server)("MGET", "a", "b") == [b"1", b"2"]


def test_interrupted_upgrade_is_resumed() -> None:
    disk = SimDisk()
    put(disk, "appendonly.aof", SET_A)
    put(disk, FOLDER + "appendonly.aof.manifest", b"file appendonly.aof seq 1 type b\n")
    assert SimServer(disk)("GET", "a") == b"1"
    assert "appendonly.aof" not in disk.files()


def test_legacy_file_beside_a_multi_part_aof_is_ignored() -> None:
    server = SimServer(SimDisk())
    put(server.disk, "appendonly.aof", SET_A)
    assert again(server)("DBSIZE") == 0
    assert server.disk.files()["appendonly.aof"] == SET_A


def test_an_upgrade_creates_the_directory_and_syncs_both_directories() -> None:
    disk = RecordingDisk()
    server = SimServer(disk, appendonly="no")
    disk.restore({"appendonly.aof": SET_A})
    server.node.aof.files.upgrade_legacy_file()
    assert disk.files()[FOLDER + "appendonly.aof"] == SET_A
    assert disk.done[-3:] == ["rename", "sync_directory", "sync_directory"]


@pytest.mark.parametrize("base", ["appendonly.aof", "other.aof"])
def test_legacy_file_does_not_replace_an_existing_base(base: str) -> None:
    disk = SimDisk()
    put(disk, "appendonly.aof", SET_A)
    put(disk, FOLDER + base, b"")
    put(disk, FOLDER + "appendonly.aof.manifest", f"file {base} seq 1 type b\n".encode())
    assert SimServer(disk)("DBSIZE") == 0
    assert disk.files()["appendonly.aof"] == SET_A


def test_a_restart_only_opens_and_syncs_the_last_file() -> None:
    disk = RecordingDisk(SimServer(SimDisk()).disk.files())
    SimServer(disk)
    assert disk.done == ["append", "sync"]


def test_every_file_is_closed_in_the_end() -> None:
    disk = RecordingDisk()
    server = SimServer(disk)
    rewrite(server)
    disk.faults["rename"] = errno.EIO
    rewrite(server)
    server("CONFIG", "SET", "appendonly", "no")
    assert disk.done.count("close") == disk.done.count("create")


def test_two_servers_can_share_one_directory() -> None:
    disk = SimDisk()
    one, two = SimServer(disk, appendfilename="one"), SimServer(disk, appendfilename="two")
    one("SET", "a", 1)
    two("SET", "a", 2)
    two("BGREWRITEAOF")
    two.children.finish()
    two.tick()
    disk.kill()
    assert SimServer(disk, appendfilename="one")("GET", "a") == b"1"
    assert SimServer(disk, appendfilename="two")("GET", "a") == b"2"


# History


def test_obsolete_files_can_be_kept() -> None:
    server = SimServer(SimDisk(), aof_disable_auto_gc="yes")
    server("BGREWRITEAOF")
    server.children.finish()
    server.tick()
    assert manifest(server.disk).count("type h") == 2
    assert len(names(server.disk)) == 5
    server = again(server)
    assert len(names(server.disk)) == 3


def test_obsolete_files_are_deleted_as_soon_as_allowed() -> None:
    server = kept_history()
    server("CONFIG", "SET", "aof-disable-auto-gc", "no")
    assert len(names(server.disk)) == 3
    assert "type h" not in manifest(server.disk)


def kept_history() -> SimServer:
    """Return a server that has not deleted the AOF files that a rewrite made obsolete."""
    server = SimServer(SimDisk(), aof_disable_auto_gc="yes")
    server("SET", "a", 1)
    rewrite(server)
    assert len(names(server.disk)) == 5
    return server


def test_history_that_cannot_be_deleted_stays_listed() -> None:
    server = kept_history()
    server.disk.faults["remove"] = errno.EIO
    server = again(server)
    assert server.log[-1] == (
        "Can't remove appendonly.aof.1.incr.aof, appendonly.aof.1.base.rdb; this is retried at "
        "the next rewrite or startup"
    )
    assert manifest(server.disk).count("type h") == 2
    server.disk.faults.clear()
    server = again(server)
    assert "type h" not in manifest(server.disk)
    assert len(names(server.disk)) == 3
    assert server("GET", "a") == b"1"


def test_missing_obsolete_file_is_removed_from_the_manifest() -> None:
    server = kept_history()
    server.disk.remove(FOLDER + "appendonly.aof.1.base.rdb")
    server = again(server)
    assert "type h" not in manifest(server.disk)
    assert len(names(server.disk)) == 3


def test_no_crash_leaves_an_obsolete_file_permanently() -> None:
    """Obsolete AOF files are deleted in the end, wherever a crash interrupts their deletion."""
    for cut in range(20):
        server = kept_history()
        server.disk.kill()
        server.disk.cut_in = cut
        with contextlib.suppress(PowerCut):
            SimServer(server.disk, server.clock)
        server = again(server)
        assert "type h" not in manifest(server.disk)
        assert len(names(server.disk)) == 3
        assert server("GET", "a") == b"1"


def test_history_is_kept_until_the_manifest_is_known_to_be_durable() -> None:
    server = kept_history()
    server.disk.faults["sync_directory"] = errno.EIO
    assert len(names(again(server).disk)) == 5
