"""Resetting and restoring by the habits that people have from Redis."""

import errno
import os
import shutil
import subprocess

import pytest

from pyredis.engine.limits import SHORTAGE
from pyredis.persistence.journal.journal import CHECK_INTERVAL_MS
from pyredis.persistence.loading import LoadError
from pyredis.persistence.locks import Locks
from pyredis.protocol.resp import Error
from pyredis.server.inmemory.disk import SimDisk
from pyredis.server.process.disk import Directory
from tests.persistence.journaled import (
    DEFAULTS,
    JOURNAL,
    STAMP,
    FreeingDisk,
    finish_child,
    saved_and_changed,
    start,
)
from tests.replication.guarded import group_of
from tests.support.simlog import info
from tests.support.simserver import SimServer

BASE = "dump.rdb.journal.base.rdb"


def rewritten(**settings):
    server = saved_and_changed(auto_aof_rewrite_min_size=1, **settings)
    server("SET", "b", "x" * 1000)
    server.tick()
    finish_child(server)
    assert server.disk.exists(BASE)
    return server


def has_logged(server, text):
    return any(text in line for line in server.log)


# The journal continues one snapshot file


def test_a_crash_during_a_save_that_has_kept_the_old_snapshot_is_no_restore(monkeypatch):
    of_redis = saved_and_changed(journal="no", startup_guard="no", protect_files="no")
    server = start(appendonly="yes")
    server.disk.put("dump.rdb", of_redis.disk.files()["dump.rdb"])
    server("CONFIG", "SET", "appendonly", "no")
    server.tick()
    finish_child(server)
    # The child of this save does not get as far as replacing the snapshot.
    monkeypatch.setattr("pyredis.persistence.saver.store", lambda *args, **options: None)
    server.feed(("SET", "a", 1), ("BGSAVE",))
    assert has_logged(server, "dump.rdb is about to be replaced, and is kept")
    assert start(server)("GET", "a") == b"1"


@pytest.mark.parametrize("first", [{}, {"save": ""}, {"journal": "no"}, {"appendonly": "yes"}])
def test_deleting_the_snapshot_resets_a_server_that_has_never_saved(first):
    server = start(**first)
    server("SET", "a", 1)
    server("CONFIG", "SET", "save", "3600 1", "journal", "yes", "appendonly", "no")
    server.tick()
    finish_child(server)
    server = start(server)
    assert server("GET", "a") == b"1"
    server.disk.remove("dump.rdb")
    assert start(server)("DBSIZE") == 0


def test_nosave_returns_to_nothing_after_the_journal_was_switched_on():
    server = start(save="")
    server.feed(("SET", "a", 1), ("CONFIG", "SET", "save", "3600 1"))
    server.tick()
    finish_child(server)
    server.client.send("SHUTDOWN", "NOSAVE")
    assert start(server)("DBSIZE") == 0


@pytest.mark.linux("runs GNU cp and tar")
@pytest.mark.parametrize(
    ("script", "value"),
    [
        ("true", b"later"),
        ("cp backup data/dump.rdb", b"saved"),
        ("cp -a backup data/dump.rdb", b"saved"),
        ("mv backup data/dump.rdb", b"saved"),
        ("tar xf backup.tar -C data", b"saved"),
        ("chmod -R g+r data", b"later"),
        ("mv data old && cp -a old data", b"later"),
        ("mv data old && mkdir data && tar c -C old . | tar x -C data", b"later"),
    ],
)
def test_what_real_programs_do_to_the_files(tmp_path, script, value):
    def run(line):  # The kernel's clock for files may advance only every 10 ms.
        subprocess.run(["sh", "-ec", f"sleep 0.02; {line}"], cwd=tmp_path, check=True)

    (tmp_path / "data").mkdir()
    server = SimServer(Directory(str(tmp_path / "data")), **DEFAULTS)
    server.feed(("SET", "a", "saved"), ("SAVE",), ("SET", "a", "later"))
    server.node.loader.files.journal.feed.drop()
    run(f"cp -a data/dump.rdb backup; tar cf backup.tar -C data dump.rdb; {script}")
    server = SimServer(Directory(str(tmp_path / "data")), **DEFAULTS)
    server.node.loader.files.journal.feed.drop()
    assert (server("GET", "a"), info(server, "kept_copies")) == (value, str(int(value == b"saved")))


@pytest.mark.parametrize("make", [saved_and_changed, rewritten])
def test_the_advice_in_the_log_brings_the_writes_back_even_after_a_save(make):
    server = make()
    server.disk.change_access("dump.rdb")
    server = start(server)
    assert server("GET", "a") == b"saved"
    assert has_logged(server, "To get its writes back")
    server.client.send("SHUTDOWN")
    (names,) = server.node.saver.kept.copies()
    for name in names:
        server.disk.put(name.split("-", 2)[2], server.disk.files()[f"kept/{name}"])
    assert start(server)("GET", "a") == b"later"


def test_a_new_mode_under_a_running_server_is_no_restore():
    server = saved_and_changed()
    server.disk.change_access("dump.rdb")
    server.tick(CHECK_INTERVAL_MS)
    assert start(server)("GET", "a") == b"later"


def test_a_replay_says_how_much_it_has_restored_and_how_to_drop_that():
    server = saved_and_changed()
    server("SET", "b", 1)
    server = start(server)
    assert has_logged(server, "(changes: 2), which Redis would have lost. To drop them, send SHUT")


# Deleted data stays deleted


@pytest.mark.parametrize("appendonly", ["no", "yes"])
def test_flushall_leaves_no_data_in_the_folder(appendonly):
    server = saved_and_changed()
    server.disk.change_access("dump.rdb")
    server = start(server, appendonly=appendonly, aof_use_rdb_preamble="no")
    assert info(server, "kept_copies") == "1"
    server("FLUSHALL")
    files = [data for name, data in server.disk.files().items() if "appendonlydir" not in name]
    assert not [data for data in files if b"saved" in data or b"later" in data]


def test_flushall_leaves_the_copies_of_a_server_that_shares_the_folder():
    server = saved_and_changed()
    server.disk.remove("dump.rdb")
    server = start(start(server), dbfilename="dump-6380.rdb")
    server("FLUSHALL")
    assert info(server, "kept_copies") == "1"


@pytest.mark.parametrize(("is_running", "value"), [(False, b"saved"), (True, b"later")])
def test_a_cache_that_is_flushed_ends_the_journal_unless_its_server_is_running(
    monkeypatch, is_running, value
):
    monkeypatch.setattr(Locks, "is_snapshot_foreign", lambda locks: is_running)
    server = start(saved_and_changed(), save="")
    server("FLUSHALL")
    assert start(server)("GET", "a") == value


def test_a_replayed_flushall_deletes_no_copy():
    server = start(appendonly="yes")
    server("FLUSHALL")
    server.node.saver.kept.keep("A file", "id", {"dump.rdb": server.disk})
    assert info(start(server, appendonly="yes"), "kept_copies") == "1"


@pytest.mark.parametrize("is_saved", [False, True])
def test_a_journal_under_an_old_name_revives_no_key(is_saved):
    server = saved_and_changed(enable_protected_configs="yes")
    server.feed(("SET", "b", 1), ("CONFIG", "SET", "dbfilename", "new.rdb"), ("DEL", "b"))
    if is_saved:
        server.client.send("SHUTDOWN")
    server = start(server)
    assert (server("MGET", "a", "b"), info(server, "kept_copies")) == ([b"saved", None], "1")


@pytest.mark.skipif(not shutil.which("git"), reason="needs git")
def test_git_commits_nothing_if_it_ignores_snapshots(tmp_path):
    (tmp_path / ".gitignore").write_text(".gitignore\n*.rdb\n")
    for _ in range(2):
        server = SimServer(Directory(str(tmp_path)), **DEFAULTS)
        server("SET", "token", "secret")
        server.node.loader.files.journal.feed.drop()
        (tmp_path / "dump.rdb").unlink()
    assert os.listdir(tmp_path / "kept")
    subprocess.run(["git", "init", "-q"], cwd=tmp_path, check=True)
    assert not subprocess.check_output(["git", "status", "--porcelain"], cwd=tmp_path)


# A start that cannot read its files


class GuardedDisk(SimDisk):
    unreadable = ""

    def open(self, name):
        if name == self.unreadable:
            raise PermissionError(errno.EACCES, "Permission denied")
        return super().open(name)


@pytest.mark.parametrize("name", ["dump.rdb", JOURNAL, BASE, STAMP])
def test_an_unreadable_file_refuses_the_start_and_changes_nothing(name):
    disk = GuardedDisk()
    disk.restore(rewritten().disk.files())
    disk.unreadable, actions = name, disk.actions
    with pytest.raises(LoadError, match="Permission denied"):
        SimServer(disk, **DEFAULTS)
    assert disk.actions == actions


@pytest.mark.parametrize("is_transaction", [False, True])
@pytest.mark.parametrize("appendonly", ["no", "yes"])
def test_a_replay_that_lacks_memory_refuses_the_start(appendonly, is_transaction):
    def refuse(*_):
        raise Error(SHORTAGE)

    def before(client):
        client.engine.require_memory = refuse

    server = start(appendonly=appendonly)
    writes = [("SETRANGE", "big", 2_000_000, "x"), ("SET", "last", 1)]
    server.feed(*[("MULTI",), *writes, ("EXEC",)] if is_transaction else writes)
    server.disk.kill()
    files = server.disk.files()
    with pytest.raises(LoadError, match="not enough memory"):
        SimServer(server.disk, before=before, **DEFAULTS | {"appendonly": appendonly})
    assert server.disk.files() == files


def test_a_base_is_loaded_without_the_snapshot_and_counts_as_unsaved():
    server = start(rewritten())
    assert (server("GET", "a"), info(server, "loaded_from")) == (b"later", "journal")
    assert info(server, "rdb_changes_since_last_save") == "1"


def test_after_a_damaged_base_the_snapshot_is_loaded_and_the_journal_kept():
    server = rewritten()
    server.disk.overwrite(BASE, server.disk.files()[BASE][:-20])
    server = start(server)
    assert (server("GET", "a"), info(server, "kept_copies")) == (b"saved", "1")
    server("SET", "c", 1)
    assert start(server)("MGET", "a", "c") == [b"saved", b"1"]


def test_a_journal_that_cannot_be_kept_is_neither_deleted_nor_replayed():
    server = saved_and_changed()
    server.disk.change_access("dump.rdb")
    journal = server.disk.files()[JOURNAL]
    server.disk.faults["make"] = errno.EACCES
    for stop in ("NOSAVE", "SAVE", "SAVE"):
        server = start(server)
        assert (server("GET", "a"), info(server, "journal_status")) == (b"saved", "paused")
        server.client.send("SHUTDOWN", stop)
        assert server.disk.files()[JOURNAL] == journal
    server.disk.faults.clear()
    assert info(start(server), "kept_copies") == "1"


def test_a_killed_replica_resumes_its_stream():
    group, primary, (replica,) = group_of(1, save="3600 1", auto_aof_rewrite_min_size=2000)
    for size in (1, 1, 5000, 1):  # The large value causes a rewrite.
        primary.client.pipeline("SELECT 3", "INCR n", f"SET s {'x' * size}")
        group.wait(300)
        replica.kill()
        primary("INCR", "n")
        replica.boot()
        group.wait_for_links()
        assert replica.digest() == primary.digest()
    assert replica.disk.exists(BASE)
    assert primary.info("stats")["sync_full"] == "1"


def test_a_replica_with_a_write_of_its_own_does_not_resume():
    group, primary, (replica,) = group_of(1, save="3600 1", replica_read_only="no")
    primary("SET", "a", 1)
    replica("SET", "local", 1)
    replica.kill()
    replica.boot()
    group.wait_for_links()
    assert replica.digest() == primary.digest()


# The journal notices when it has stopped protecting


@pytest.mark.parametrize("act", ["remove", "put"])
@pytest.mark.parametrize("name", ["dump.rdb", JOURNAL])
def test_it_pauses_if_a_file_is_deleted_or_replaced_and_does_not_save(name, act):
    server = saved_and_changed()
    server.disk.remove(name) if act == "remove" else server.disk.put(name, b"other")
    files = server.disk.files()
    for _ in range(3):
        server.tick(CHECK_INTERVAL_MS)
    assert (info(server, "journal_status"), server.disk.files()) == ("paused", files)
    assert has_logged(server, "The journal pauses")
    server.feed(("SAVE",), ("SET", "a", "last"))
    assert start(server)("GET", "a") == b"last"


@pytest.mark.parametrize("value_bytes", [10, 1000])
def test_on_a_full_disk_it_frees_its_own_space_and_goes_on(value_bytes):
    server = SimServer(FreeingDisk(), **DEFAULTS)
    server.disk.free_bytes = 8000
    count = 40_000 // (value_bytes + 40)
    for _ in range(count):
        server.feed(("SET", "a", "x" * value_bytes), ("INCR", "n"))
        server.tick()
        assert info(server, "journal_status") == "on"
    assert has_logged(server, "rewritten after a disk error")
    assert start(server)("GET", "n") == b"%d" % count


def test_on_a_full_disk_it_gives_way_to_no_base_that_would_not_fit():
    server = SimServer(FreeingDisk(), **DEFAULTS, rdbcompression="no")
    server.feed(*[("INCR", "n")] * 100)
    server.disk.free_bytes = 0
    server("SET", "large", "x" * 100_000)
    server.tick()
    assert info(server, "journal_status") == "paused"
    assert start(server)("GET", "n") == b"100"
