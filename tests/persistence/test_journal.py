"""The journal: a crash loses nothing, and what an operator does to the snapshot stands."""

import errno
import random

import pytest

from pyredis.persistence.loading import LoadError
from pyredis.persistence.locks import Locks
from pyredis.server.inmemory.disk import PowerCut
from pyredis.server.process.disk import Directory
from tests.persistence.journaled import (
    DEFAULTS,
    JOURNAL,
    STAMP,
    finish_child,
    saved_and_changed,
    start,
)
from tests.support.simlog import digest, info
from tests.support.simserver import SimServer


@pytest.mark.parametrize("has_snapshot", [False, True])
def test_a_crash_loses_no_write(has_snapshot):
    server = saved_and_changed() if has_snapshot else start()
    server.feed(("SELECT", 2), ("RPUSH", "list", 1, 2), ("SET", "t", 1, "EX", 100))
    for _ in range(2):
        server("INCR", "n")
        before, server = digest(server), start(server)
        assert digest(server) == before
    assert info(server, "loaded_from") == "snapshot+journal"


@pytest.mark.parametrize(("word", "value"), [("SAVE", b"later"), ("NOSAVE", b"saved")])
def test_an_orderly_stop_leaves_what_redis_leaves(word, value):
    server = saved_and_changed()
    server.client.send("SHUTDOWN", word)
    assert list(server.disk.files()) == ["dump.rdb"]
    assert start(server)("GET", "a") == value


def test_a_forced_stop_after_a_failed_save_leaves_the_journal():
    server = saved_and_changed()
    server.disk.faults["rename"] = errno.EIO
    server.client.send("SHUTDOWN", "FORCE")
    server.disk.faults.clear()
    assert start(server)("GET", "a") == b"later"


@pytest.mark.parametrize("setting", [("save", ""), ("journal", "no")])
def test_switching_it_off_removes_it(setting):
    server = saved_and_changed()
    server("CONFIG", "SET", *setting)
    assert list(server.disk.files()) == ["dump.rdb"]


def test_switching_it_on_makes_it_whole_without_touching_the_snapshot():
    server = saved_and_changed(save="")
    server("CONFIG", "SET", "save", "3600 1")
    assert info(server, "journal_status") == "rewriting"
    server.tick()
    finish_child(server)
    server("SET", "b", 1)
    assert info(server, "journal_status") == "on"
    assert start(server, save="")("MGET", "a", "b") == [b"saved", None]
    assert start(server)("MGET", "a", "b") == [b"later", b"1"]


@pytest.mark.parametrize("is_deleted", [False, True])
def test_it_counts_only_with_its_snapshot_and_is_kept_otherwise(is_deleted):
    server = saved_and_changed()
    backup = server.disk.files()["dump.rdb"]
    server.feed(("SAVE",), ("SET", "b", 1))
    server.disk.remove("dump.rdb") if is_deleted else server.disk.overwrite("dump.rdb", backup)
    journal = server.disk.files()[JOURNAL]
    server = start(server)
    assert server("MGET", "a", "b") == [None if is_deleted else b"saved", None]
    ((name,),) = server.node.saver.kept.copies()
    assert server.disk.files()[f"kept/{name}"] == journal


def test_a_key_that_had_expired_at_the_last_start_is_not_changed_by_the_replay():
    server = start()
    server("SET", "n", 10, "PX", 100)
    server.client.send("SHUTDOWN")
    server.clock.advance(200)
    server = start(server)
    server("INCR", "n")
    assert start(server)("GET", "n") == b"1"


def test_nothing_expires_before_the_end_of_the_replay():
    server = start()
    server.feed(("SET", "n", 10, "PX", 100), ("SAVE",), ("PERSIST", "n"))
    server.clock.advance(200)
    assert start(server)("GET", "n") == b"10"


@pytest.mark.parametrize("damage", [b"*3\r\n$3\r\nSE", bytes(9), b"*1\r\n$4\r\nWHAT\r\n"])
def test_damage_refuses_no_start_and_hides_no_later_write(damage):
    server = saved_and_changed()
    server.disk.overwrite(JOURNAL, server.disk.files()[JOURNAL] + damage)
    server = start(server)
    server("SET", "b", 1)
    assert info(server, "kept_copies") == "1"
    assert start(server)("MGET", "a", "b") == [b"later", b"1"]


@pytest.mark.parametrize("action", ["write", "sync"])
@pytest.mark.parametrize("appendfsync", ["everysec", "always"])
def test_a_disk_error_refuses_no_write_and_the_next_save_ends_the_pause(action, appendfsync):
    server = start(appendfsync=appendfsync)
    server.disk.faults[action] = errno.EIO
    for _ in range(3):
        assert isinstance(server("INCR", "n"), int)
        server.tick(1000)
        server.disk.finish_syncs()
    assert (info(server, "journal_status"), server.engine.exit_status) == ("paused", None)
    server.disk.faults.clear()
    server.feed(("SAVE",), ("INCR", "n"))
    assert start(server)("GET", "n") == b"4"


def test_a_read_only_folder_refuses_no_start():
    server = saved_and_changed()
    server.disk.faults = dict.fromkeys(("create", "append", "remove", "rename"), errno.EROFS)
    assert start(server)("GET", "a") == b"later"


def test_it_is_rewritten_at_the_limits_of_an_aof_and_nosave_still_returns_to_the_snapshot():
    server = saved_and_changed(auto_aof_rewrite_min_size=2000)
    for _ in range(3):
        server.feed(*[("INCR", "n")] * 200)
        server.tick()
        finish_child(server)
        assert sum(map(len, server.disk.files().values())) < 2000
    server = start(server)
    assert server("MGET", "a", "n") == [b"later", b"600"]
    server.client.send("SHUTDOWN", "NOSAVE")
    assert start(server)("MGET", "a", "n") == [b"saved", None]


def test_a_rewrite_does_not_undo_a_restore_into_the_running_servers_folder():
    server = saved_and_changed(auto_aof_rewrite_min_size=2000)
    backup = server.disk.files()["dump.rdb"]
    server("SAVE")
    server.disk.put("dump.rdb", backup)
    server.feed(*[("INCR", "n")] * 200)
    server.tick()
    finish_child(server)
    assert start(server)("MGET", "a", "n") == [b"saved", None]


@pytest.mark.parametrize("command", ["BGSAVE", "BGREWRITEAOF"])
def test_its_rewrite_delays_no_other_child(command):
    server = start(auto_aof_rewrite_min_size=1)
    server("SET", "a", "x" * 1000)
    server.tick()
    assert server.children.at_work
    assert server(command).endswith(b"started")


@pytest.mark.parametrize("seed", range(3))
def test_a_crash_at_any_disk_operation_loses_no_acknowledged_write(seed):
    steps = ["SAVE", "BGSAVE", "end", "tick", "FLUSHDB", "restart"]
    plan = random.Random(seed).choices(steps, k=12)
    for count in range(10_000):
        server, acknowledged = start(auto_aof_rewrite_min_size=100, appendfsync="always"), 0
        server.disk.cut_in = count
        try:
            for step in plan:
                acknowledged = server("INCR", "n")
                if step == "end":
                    finish_child(server)
                elif step == "tick":
                    server.tick()
                elif step == "restart":
                    left = server.disk.cut_in
                    server.disk.kill()
                    server.disk.cut_in = left
                    server = SimServer(server.disk, **DEFAULTS, appendfsync="always")
                    server.engine.rng.seed(acknowledged)
                else:
                    server.feed(("SELECT", 1), (step,), ("SELECT", 0))
        except PowerCut:
            server.disk.power_cut(random.Random(count)) if count % 2 else None
            assert int(start(server)("GET", "n") or 0) - acknowledged in (0, 1)
        else:
            assert count > len(plan)
            break


@pytest.mark.parametrize("seed", range(8))
def test_a_power_cut_brings_back_no_segment_that_continues_an_older_snapshot(seed):
    server = saved_and_changed()
    backup = server.disk.files()["dump.rdb"]
    server("SAVE")
    server.disk.power_cut(random.Random(seed))
    server.disk.overwrite("dump.rdb", backup)
    assert start(server)("GET", "a") == b"saved"


def test_a_reload_inside_a_transaction_repeats_no_write():
    server = start(enable_debug_command="yes")
    server.feed(("MULTI",), ("INCR", "n"), ("DEBUG", "RELOAD"), ("INCR", "n"), ("EXEC",))
    server.tick()
    finish_child(server)
    assert start(server)("GET", "n") == b"2"


@pytest.mark.parametrize("appendonly", ["no", "yes"])
@pytest.mark.parametrize("is_transaction", [False, True])
def test_writes_for_a_missing_database_reach_no_other(appendonly, is_transaction):
    server = start(databases=32, appendonly=appendonly)
    writes = [("SET", "a", "first"), ("SELECT", 20), ("SET", "a", "other")]
    server.feed(*[("MULTI",), *writes, ("EXEC",)] if is_transaction else writes)
    before = digest(server)
    with pytest.raises(LoadError, match="a database that this server does not have"):
        start(server, appendonly=appendonly)
    assert digest(start(server, databases=32, appendonly=appendonly)) == before


@pytest.mark.parametrize(("stop", "value"), [("PING", b"last"), ("SHUTDOWN NOSAVE", b"saved")])
def test_it_goes_on_after_a_backup_under_another_name(stop, value):
    server = saved_and_changed(enable_protected_configs="yes")
    rename = "CONFIG", "SET", "dbfilename"
    server.feed((*rename, "backup.rdb"), ("SAVE",), (*rename, "dump.rdb"))
    server.tick()
    finish_child(server)
    server("SET", "a", "last")
    server.client.send(*stop.split())
    assert start(server)("GET", "a") == value


@pytest.mark.parametrize(("command", "value"), [("SAVE", b"last"), ("SHUTDOWN NOSAVE", None)])
def test_it_follows_a_renamed_folder(tmp_path, monkeypatch, command, value):
    old, new = tmp_path / "data", tmp_path / "moved"
    old.mkdir()
    monkeypatch.chdir(old)
    server = SimServer(Directory(), **DEFAULTS)
    server("SET", "a", 1)
    old.rename(new)
    old.mkdir()
    (old / JOURNAL).write_text("of another server")
    server.client.send(*command.split())
    server.client.send("SET", "a", "last")
    server.node.loader.files.journal.feed.drop()
    assert [each.read_text() for each in old.iterdir()] == ["of another server"]
    server = SimServer(Directory(), **DEFAULTS)
    assert server("GET", "a") == value
    server.node.loader.files.journal.feed.drop()


def test_a_first_aof_begins_with_the_journal_even_without_save_points():
    server = start(saved_and_changed(), appendonly="yes", save="")
    assert server("GET", "a") == b"later"
    assert JOURNAL not in server.disk.files()
    server.disk.create(JOURNAL).close()  # of a server that has started since
    server.client.send("SHUTDOWN")
    assert JOURNAL in server.disk.files()
    assert start(server, appendonly="yes", save="")("GET", "a") == b"later"


def test_a_server_without_save_points_leaves_the_journal_of_a_running_one(monkeypatch):
    server = saved_and_changed()
    monkeypatch.setattr(Locks, "is_snapshot_foreign", lambda self: True)
    assert start(server, appendonly="yes", save="")("GET", "a") == b"saved"
    assert JOURNAL in server.disk.files()


def test_with_journal_no_it_is_loaded_once_and_then_kept():
    server = start(saved_and_changed(), journal="no")
    assert (server("GET", "a"), info(server, "kept_copies")) == (b"later", "1")
    assert start(server)("GET", "a") == b"saved"


def test_a_save_that_keeps_failing_adds_no_parts():
    server = saved_and_changed()
    server.disk.faults["rename"] = errno.EIO
    for _ in range(3):
        assert server("SAVE") != b"OK"
    assert sorted(server.disk.files()) == ["dump.rdb", JOURNAL, STAMP]
    server("SET", "b", 1)
    assert start(server)("MGET", "a", "b") == [b"later", b"1"]
