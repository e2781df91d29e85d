"""A start loads the newer of the snapshot and the AOF, or refuses."""

import os
import random
import time

import pytest

from pyredis.base.interfaces.system import ManualClock
from pyredis.persistence.loading import LoadError
from pyredis.server.inmemory.disk import SimDisk
from pyredis.server.process.disk import Directory
from tests.support.simlog import FOLDER, again, last_file, rewrite
from tests.support.simserver import SimServer


def start(disk, appendonly, clock=None, guard="yes"):
    return SimServer(disk, clock, appendonly=appendonly, startup_guard=guard)


@pytest.mark.sample(40)
@pytest.mark.parametrize("seed", range(300))
def test_no_history_of_switches_saves_and_crashes_goes_back(seed):
    """The counter is on disk after a save, and after each write while the AOF is on."""
    rng = random.Random(seed)
    disk = SimDisk()
    is_on = rng.random() < 0.5
    server = start(disk, "yes" if is_on else "no")
    value = stored = 0
    for _ in range(25):
        step = rng.choice(["write", "write", "save", "bgsave", "switch", "rewrite", "restart"])
        if step == "write":
            value = server("INCR", "n")
        elif step == "save":
            server.feed(("INCR", "n"), ("SAVE",))
            value += 1
        elif step == "bgsave":
            server("BGSAVE")
            server.children.finish()
            server.tick()
        elif step == "switch":
            is_on = not is_on
            assert server("CONFIG", "SET", "appendonly", "yes" if is_on else "no") == b"OK"
            if is_on:
                server.children.finish()
                server.tick()
        elif step == "rewrite":
            rewrite(server)
        else:
            disk.kill()
            is_on = rng.random() < 0.5
            server = start(disk, "yes" if is_on else "no")
            value = int(server("GET", "n") or 0)
            assert value == stored
        if is_on or step in ("save", "bgsave", "rewrite"):
            stored = value


@pytest.mark.sample(40)
@pytest.mark.parametrize("seed", range(300))
def test_no_history_goes_back_while_children_run(seed):
    """Children end at any time, or never. A start has at least what any complete file had."""
    rng = random.Random(seed)
    disk = SimDisk()
    server = start(disk, rng.choice(["yes", "no"]))
    value = stored = 0
    for _ in range(40):
        value = server("INCR", "n")
        if server.node.aof.on:
            stored = value
        step = rng.choice(["SAVE", "BGSAVE", "BGREWRITEAOF", "yes", "no", "end", "end", "restart"])
        if step in ("yes", "no"):
            server("CONFIG", "SET", "appendonly", step)
        elif step == "end":
            if server.node.child.purpose:
                server.children.finish()
            server.tick()
        elif step == "restart":
            disk.kill()
            server = start(disk, rng.choice(["yes", "no"]))
            assert stored <= int(server("GET", "n") or 0) <= value
        elif server(step) == b"OK":
            stored = value


@pytest.mark.parametrize("fate", ["untouched", "moved back", "copied back", "copied, unmarked"])
def test_with_appendonly_no_a_newer_aof_is_loaded_unless_the_snapshot_may_be_meant(tmp_path, fate):
    disk, clock, dump = Directory(str(tmp_path)), ManualClock(), tmp_path / "dump.rdb"
    server = start(disk, "no", clock, guard="no" if "unmarked" in fate else "yes")
    server.feed(("SET", "a", "rdb"), ("SAVE",), ("CONFIG", "SET", "appendonly", "yes"))
    server.children.finish()
    server.tick()
    server.feed(("SET", "a", "aof"), ("CONFIG", "SET", "appendonly", "no"))
    if "unmarked" in fate:  # A copy of the folder has given the stale AOF the later time.
        clock.advance(60_000)
        server.feed(("SET", "a", "later"), ("SAVE",))
    aof_s = time.time() + (-10 if "back" in fate else 10)
    for path in (tmp_path / FOLDER).iterdir():
        os.utime(path, (aof_s, aof_s))
    if fate == "moved back":
        os.utime(dump, (aof_s - 10,) * 2)
    if fate == "untouched":
        assert start(disk, "no")("GET", "a") == b"aof"
    else:
        with pytest.raises(LoadError, match="Start with appendonly yes, or move appendonlydir"):
            start(disk, "no")


@pytest.mark.parametrize("is_switched_off", [False, True])
def test_a_snapshot_with_all_the_data_of_the_aof_is_not_refused(is_switched_off):
    server = start(SimDisk(), "yes")
    server("SET", "a", 1)
    if is_switched_off:
        server("CONFIG", "SET", "appendonly", "no")
    server.feed(("SET", "a", 2), ("SAVE",))
    assert again(server, appendonly="no")("GET", "a") == b"2"


def test_an_aof_that_the_snapshot_replaces_is_kept_and_can_be_loaded():
    server = start(SimDisk(), "yes")
    server("SET", "a", "old")
    server("CONFIG", "SET", "appendonly", "no")
    server.feed(("SET", "a", "new"), ("SAVE",))
    server = again(server)
    rewrite(server)
    assert server("GET", "a") == b"new"
    server.disk.rename(f"{FOLDER}appendonly.aof.1.replaced.manifest", f"{FOLDER}old.manifest")
    assert again(server, appendfilename="old", startup_guard="no")("GET", "a") == b"old"


def test_an_aof_that_was_cut_back_on_purpose_beats_the_later_snapshot():
    server = start(SimDisk(), "yes")
    server("SET", "a", 1)
    before = server.disk.files()[last_file(server)]
    server.feed(("FLUSHALL",), ("SAVE",))
    server.disk.overwrite(last_file(server), before)
    assert again(server)("GET", "a") == b"1"


def test_without_the_guard_only_appendonly_decides():
    server = start(SimDisk(), "yes")
    server("SET", "a", 1)
    assert again(server, appendonly="no", startup_guard="no")("DBSIZE") == 0


def test_the_first_files_of_an_aof_need_no_manifest():
    server = start(SimDisk(), "yes")
    server("SET", "a", 1)
    server.disk.remove(f"{FOLDER}appendonly.aof.manifest")
    assert again(server)("GET", "a") == b"1"


def test_an_aof_that_has_lost_its_manifest_is_not_overwritten():
    server = start(SimDisk(), "yes")
    rewrite(server)
    server("SET", "a", 1)
    server.disk.remove(f"{FOLDER}appendonly.aof.manifest")
    files = server.disk.files()
    with pytest.raises(LoadError, match="Put the manifest back"):
        again(server)
    assert server.disk.files() == files


def damaged_length():
    server = start(SimDisk(), "yes")
    server.feed(("SET", "a", 1), ("SET", "b", "x" * 10000), ("SET", "c", 1))
    name = last_file(server)
    damaged = server.disk.files()[name].replace(b"$10000", b"$90000")
    server.disk.overwrite(name, damaged)
    return server, name, damaged


def test_what_a_start_cuts_off_is_kept():
    server, name, damaged = damaged_length()
    assert again(server)("KEYS", "*") == [b"a"]
    files = server.disk.files()
    assert files[name] + files[f"{name}.removed"] == damaged


def test_nothing_is_cut_off_that_cannot_be_kept():
    server, name, damaged = damaged_length()
    server.disk.room_bytes = 100
    with pytest.raises(LoadError, match="No space left"):
        again(server)
    assert server.disk.files()[name] == damaged


def test_debug_loadaof_without_an_aof_keeps_the_data():
    server = SimServer(SimDisk(), appendonly="no", enable_debug_command="yes")
    server("SET", "a", 1)
    assert server("DEBUG", "LOADAOF").startswith(b"ERR")
    assert server("GET", "a") == b"1"


@pytest.mark.parametrize(
    ("taken_s", "written_s", "loaded", "is_set_aside"),
    [(-9, -9, b"aof", False), (9, 9, b"rdb", False), (-9, 9, b"aof", True), (0, 1, b"aof", True)],
)
def test_a_snapshot_without_a_mark_is_judged_by_time(
    tmp_path, taken_s, written_s, loaded, is_set_aside
):
    """The times count from the AOF's last write."""
    disk, now_s = Directory(str(tmp_path)), int(time.time())
    server = start(disk, "yes", ManualClock((now_s + taken_s) * 1000), guard="no")
    server("SET", "a", "aof")
    server("CONFIG", "SET", "appendonly", "no")
    server.feed(("SET", "a", "rdb"), ("SAVE",))
    os.utime(tmp_path / "dump.rdb", (now_s + written_s,) * 2)
    for path in (tmp_path / FOLDER).iterdir():
        os.utime(path, (now_s + 0.5,) * 2)
    server = start(disk, "yes")
    server.node.aof.feed.drop()
    assert server("GET", "a") == loaded
    assert (tmp_path / "dump.rdb.unused").exists() == is_set_aside


class WithMovedSnapshot(Directory):
    """A folder into which the snapshot was moved a minute after everything else."""

    def placed_s(self, name):
        return super().placed_s(name) + (60 if name == "dump.rdb" else 0)


def move_backup_into(folder):
    """Give a stopped server an old snapshot of another, and return its bytes."""
    other = start(SimDisk(), "no", ManualClock(1000))
    other.feed(("SET", "a", "backup"), ("SAVE",))
    (folder / "dump.rdb").write_bytes(backup := other.disk.files()["dump.rdb"])
    os.utime(folder / "dump.rdb", (1, 1))
    return backup


def test_no_save_replaces_a_backup_that_was_moved_beside_the_aof(tmp_path):
    disk = WithMovedSnapshot(str(tmp_path))
    start(disk, "yes").feed(("SET", "a", "aof"), ("CONFIG", "SET", "appendonly", "no"))
    backup = move_backup_into(tmp_path)
    replies = start(disk, "yes").feed(("GET", "a"), ("CONFIG", "SET", "appendonly", "no"))
    assert replies[0] == b"aof"
    assert (tmp_path / "dump.rdb.unused").read_bytes() == backup


@pytest.mark.parametrize("appendonly", ["yes", "no"])
@pytest.mark.parametrize("preamble", ["yes", "no"])
def test_a_backup_is_loaded_beside_an_aof_that_never_had_data(tmp_path, appendonly, preamble):
    disk = WithMovedSnapshot(str(tmp_path))
    SimServer(disk, aof_use_rdb_preamble=preamble)("CONFIG", "SET", "appendonly", "no")
    move_backup_into(tmp_path)
    replies = start(disk, appendonly).feed(("GET", "a"), ("CONFIG", "SET", "appendonly", "no"))
    assert replies[0] == b"backup"


def test_the_refusal_has_the_cure_if_the_aof_lacks_a_file(tmp_path):
    disk = Directory(str(tmp_path))
    start(disk, "yes").feed(("SAVE",), ("CONFIG", "SET", "appendonly", "no"))
    (tmp_path / FOLDER / "appendonly.aof.1.base.rdb").unlink()
    with pytest.raises(LoadError, match="move appendonlydir away"):
        start(disk, "no")


def test_switching_the_aof_on_keeps_one_that_another_server_has_written_meanwhile():
    disk = SimDisk()
    late = start(disk, "no")
    start(disk, "yes")("SET", "a", "other")
    late("CONFIG", "SET", "appendonly", "yes")
    late.children.finish()
    late.tick()
    disk.rename(f"{FOLDER}appendonly.aof.1.replaced.manifest", f"{FOLDER}old.manifest")
    assert again(late, appendfilename="old")("GET", "a") == b"other"
