"""Files that are being written, read or sent while another operation needs them."""

import errno
from pathlib import Path

import pytest

from pyredis.persistence.metadata import is_snapshot_name
from pyredis.persistence.saver import RdbFile
from pyredis.protocol.resp import encode_command
from pyredis.server.inmemory.disk import SimDisk
from pyredis.server.process.disk import Directory
from tests.support.group import Group, Member
from tests.support.saving import loading_server
from tests.support.simserver import SimServer

LOADING = b"LOADING Redis is loading the dataset in memory"


def copying() -> tuple[Group, Member, Member]:
    """Return a primary that is writing an RDB file for a replica."""
    group = Group()
    primary, replica = group.add("primary", repl_diskless_sync="no"), group.add("replica")
    primary.engine.config.enable_protected_configs = "yes"
    primary("SET", "other data", "1")
    assert primary("CONFIG", "SET", "dbfilename", "other.rdb") == b"OK"
    primary("SAVE")
    primary("CONFIG", "SET", "dbfilename", "dump.rdb")
    primary("DEL", "other data")
    primary("SET", "n", "1")
    primary.children.auto = False
    replica.follow(primary)
    group.settle()
    assert primary.children.at_work
    return group, primary, replica


def test_dbfilename_can_change_during_a_full_sync() -> None:
    group, primary, replica = copying()
    wanted = ("dbfilename", "other.rdb", "rdb-del-sync-files", "yes")
    assert primary("CONFIG", "SET", *wanted) == b"OK"
    primary("INCR", "n")
    primary.children.finish()
    group.wait_for_links()
    assert replica.digest() == primary.digest()
    group.wait(2000)
    snapshots = [name for name in primary.disk.names() if is_snapshot_name(name)]
    assert snapshots == ["other.rdb"], "only the file made for the replica was deleted"


@pytest.mark.parametrize("is_over", [False, True])
def test_rdb_file_can_be_overwritten_during_a_full_sync(is_over: bool) -> None:
    group, primary, replica = copying()
    primary("INCR", "n")
    if is_over:  # the server notices this only at the next cron run
        primary.children.finish()
    assert primary("DEBUG", "RELOAD") == b"OK"
    primary.children.auto = True
    group.wait_for_links()
    assert replica("GET", "n") == b"2"
    assert replica.digest() == primary.digest()


def test_directory_can_change_during_a_background_save(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    old, new = tmp_path / "old", tmp_path / "new"
    old.mkdir()
    new.mkdir()
    monkeypatch.chdir(old)
    server = SimServer(Directory(), appendonly="no")  # type: ignore[arg-type]
    results: list[RdbFile | None] = []
    server.node.saver.on_save_end.append(results.append)
    server("SET", "a", "1")
    server("BGSAVE")
    monkeypatch.chdir(new)
    server.children.finish()
    server.tick(0)
    assert results[0] is not None
    file = results[0].open()
    assert file.size == (old / "dump.rdb").stat().st_size
    file.close()


def movable(old: Path, new: Path, monkeypatch: pytest.MonkeyPatch) -> SimServer:
    """A server with two directories, so that CONFIG SET dir can move it from one to the other."""
    old.mkdir()
    new.mkdir()
    monkeypatch.chdir(old)
    server = SimServer(Directory())  # type: ignore[arg-type]
    config = server.engine.config
    # The callback that changes the directory must run first.
    config._subscribers = {lambda: monkeypatch.chdir(new): {"dir"}, **config._subscribers}
    config.enable_protected_configs = "yes"
    return server


def test_aof_moves_with_the_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    old, new = tmp_path / "old", tmp_path / "new"
    server = movable(old, new, monkeypatch)
    server("SET", "a", "1")
    assert server("CONFIG", "SET", "dir", str(new)) == b"OK"
    server("SET", "b", "2")
    server.children.finish()
    server.tick()
    server("SET", "c", "3")
    server.node.aof.feed.finish()
    assert SimServer(Directory())("DBSIZE") == 3  # type: ignore[arg-type]
    monkeypatch.chdir(old)
    assert SimServer(Directory())("DBSIZE") == 1  # type: ignore[arg-type]


def test_rewrite_leaves_nothing_in_the_previous_directory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    old, new = tmp_path / "old", tmp_path / "new"
    server = movable(old, new, monkeypatch)
    server("BGREWRITEAOF")
    assert server("CONFIG", "SET", "dir", str(new)) == b"OK"
    server.children.finish()
    server.tick()
    assert not list(old.rglob("temp-*"))


@pytest.mark.parametrize("appendonly", ["yes", "no"])
def test_a_move_ends_all_work_in_the_previous_directory(
    appendonly: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    old, new = tmp_path / "old", tmp_path / "new"
    server = movable(old, new, monkeypatch)
    server("CONFIG", "SET", "appendonly", appendonly)
    server("BGREWRITEAOF")
    rewriting = server.node.child.process_id
    server("CONFIG", "SET", "dir", str(new))
    server("SET", "later", 1)
    assert server.node.child.process_id != rewriting != 0
    assert not list(old.rglob("temp-rewrite*"))
    assert not any(b"later" in path.read_bytes() for path in old.rglob("*.incr.aof"))
    assert server.node.aof.files.manifest.empty
    assert server.node.aof.off == (appendonly == "no")
    server.children.finish()
    server.tick()
    assert any(b"later" in path.read_bytes() for path in new.rglob("*.incr.aof")) == (
        appendonly == "yes"
    )


# While loading


@pytest.mark.parametrize("words", ["RELOAD", "RELOAD NOSAVE", "LOADAOF", "POPULATE 5"])
def test_debug_waits_until_all_data_are_loaded(words: str) -> None:
    server = loading_server()
    server.engine.config.enable_debug_command = "yes"
    before = server.disk.files()["dump.rdb"]
    loader = server.node.loader
    assert loader.begin_loading()
    assert server("DEBUG", *words.split()) == LOADING
    assert server("DEBUG", "SET-ACTIVE-EXPIRE", "1") == b"OK"
    while loader.load_slice() is not None:
        pass
    assert server.disk.files()["dump.rdb"] == before
    assert server("DBSIZE") == 20_003


def test_loading_the_aof_does_not_replace_the_rdb_file() -> None:
    disk = SimDisk()
    server = SimServer(disk, save="3600 1")
    server("SET", "a", "1")
    server("SAVE")
    before = disk.files()["dump.rdb"]
    name = "appendonlydir/appendonly.aof.1.incr.aof"
    file = disk.append(name)
    file.write(encode_command((b"FLUSHALL",)) + encode_command((b"SET", b"b", b"1")))
    file.close()
    again = SimServer(disk, save="3600 1")
    assert again("KEYS", "*") == [b"b"]
    assert disk.files()["dump.rdb"] == before


# At shutdown


@pytest.mark.parametrize("action", ["write", "sync"])
def test_shutdown_is_refused_while_the_aof_lacks_changes(action: str) -> None:
    server = SimServer(SimDisk())
    server.disk.faults[action] = errno.EIO
    server("SET", "a", "1")
    assert server("SHUTDOWN").startswith(b"ERR Errors trying to SHUTDOWN")
    assert server.engine.exit_status is None
    server.disk.faults.clear()
    server.client.send("SHUTDOWN", "NOSAVE")
    assert server.engine.exit_status == 0
    assert SimServer(server.disk)("GET", "a") == b"1"


@pytest.mark.parametrize("word", ["FORCE", "NOSAVE"])
def test_forced_shutdown_with_unwritten_changes_exits_with_an_error(word: str) -> None:
    server = SimServer(SimDisk())
    server.disk.faults["write"] = errno.EIO
    server("SET", "a", "1")
    server.client.send("SHUTDOWN", word)
    assert server.engine.exit_status == 1
    assert "Error writing the last changes to the AOF. Exit anyway." in server.log


def test_shutdown_is_refused_before_the_first_base_is_started() -> None:
    """SHUTDOWN is refused while the first AOF rewrite still waits for another child process.

    The files on disk do not hold the data yet.
    """
    server = SimServer(SimDisk(), appendonly="no")
    server("SET", "a", "1")
    server("BGSAVE")
    server("CONFIG", "SET", "appendonly", "yes")
    assert server("SHUTDOWN").startswith(b"ERR Errors trying to SHUTDOWN")
