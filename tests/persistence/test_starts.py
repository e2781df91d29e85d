"""Which file a start loads, and what is kept of the others."""

import pytest

from pyredis.persistence.kept import COPIES_MAX
from pyredis.persistence.loading import LoadError
from pyredis.server.inmemory.disk import SimDisk
from pyredis.server.process.disk import Directory
from tests.persistence.journaled import FreeingDisk
from tests.support.simlog import FOLDER, LIKE_REDIS, again, last_file, rewrite
from tests.support.simserver import SimServer

SAVES = {"save": "3600 1"}


def copies(server):
    return server.node.saver.kept.copies()


def backup(value, **settings):
    """Return the snapshot of a server with another history."""
    other = SimServer(SimDisk(), appendonly="no", **settings)
    other.engine.rng.seed(value)
    other.node.replication.history.start_new()
    other.feed(("SET", "a", value), ("SAVE",))
    return other.disk.files()["dump.rdb"]


def put_snapshot(server, data):
    server.disk.restore(server.disk.files() | {"dump.rdb": data})


def test_appendonly_no_never_loads_the_aof():
    server = SimServer(SimDisk())
    server.feed(("SET", "a", 1), ("SAVE",), ("DEL", "a"))
    server = again(server, appendonly="no")
    assert server("GET", "a") == b"1"
    assert any("is not loaded" in line for line in server.log)
    assert again(server)("DBSIZE") == 0


@pytest.mark.parametrize("is_saved", [False, True])
@pytest.mark.parametrize("first", ["yes", "no"])
def test_an_aof_that_was_switched_off_yields_to_the_snapshot_and_its_journal(first, is_saved):
    server = SimServer(SimDisk(), appendonly=first, **SAVES)
    for setting in ("yes", "no"):
        server("CONFIG", "SET", "appendonly", setting)
        server.tick()
        server.children.finish()
        server.tick()
        server("SET", "a", setting)
    if is_saved:
        server("SAVE")
    server = again(server, **SAVES)
    assert (server("GET", "a"), copies(server)) == (b"no", [])
    assert not server.disk.exists("dump.rdb.journal.rdb")
    assert again(server)("GET", "a") == b"no"


def test_writes_before_the_first_rewrite_ends_survive_a_crash():
    server = SimServer(SimDisk(), appendonly="no", **SAVES)
    server.feed(("CONFIG", "SET", "appendonly", "yes"), ("SET", "a", 1))
    assert again(server, **SAVES)("GET", "a") == b"1"


def test_an_aof_that_was_cut_back_on_purpose_beats_the_later_snapshot_which_is_kept():
    server = SimServer(SimDisk(), **SAVES)
    server("SET", "a", 1)
    before = server.disk.files()[last_file(server)]
    server.feed(("SET", "a", 2), ("SAVE",))
    server.disk.overwrite(last_file(server), before)
    server = again(server, **SAVES)
    assert server("GET", "a") == b"1"
    server("SAVE")
    ((name,),) = copies(server)
    put_snapshot(server, server.disk.files()[f"kept/{name}"])
    assert again(server, appendonly="no")("GET", "a") == b"2"


def test_an_aof_with_other_data_is_kept_when_a_new_one_replaces_it_and_can_be_loaded():
    server = SimServer(SimDisk())
    server("SET", "a", "old")
    server = again(server, appendonly="no")
    server("CONFIG", "SET", "appendonly", "yes")
    server.children.finish()
    server.tick()
    (names,) = copies(server)
    name = names[-1].removesuffix(".manifest")
    assert again(server, appenddirname="kept", appendfilename=name)("GET", "a") == b"old"


@pytest.mark.parametrize("writer", [{}, LIKE_REDIS])
def test_only_the_latest_copies_stay_and_none_twice(writer):
    server = SimServer(SimDisk())
    server("SET", "a", 1)
    snapshots = [backup(number, **writer) for number in range(COPIES_MAX + 2)]
    for data in (*snapshots, snapshots[-1]):
        put_snapshot(server, data)
        server = again(server)
        server("SAVE")
    found = [server.disk.files()[f"kept/{name}"] for (name,) in copies(server)]
    assert found == snapshots[-COPIES_MAX:]


def test_a_copy_on_a_real_disk_outlives_the_file(tmp_path):
    (tmp_path / "dump.rdb").write_bytes(backup("old"))
    server = SimServer(Directory(str(tmp_path)), appendonly="no", journal="no", **SAVES)
    (tmp_path / "dump.rdb").write_bytes(data := backup("new"))
    server("SAVE")
    assert [each.read_bytes() for each in (tmp_path / "kept").glob("*.rdb")] == [data]


def test_a_start_that_fails_changes_nothing():
    server = SimServer(SimDisk(), **SAVES)
    server("SET", "a", 1)
    server.disk.overwrite(last_file(server), b"damaged")
    put_snapshot(server, backup("b"))
    files = server.disk.files()
    with pytest.raises(LoadError):
        again(server, **SAVES)
    assert server.disk.files() == files


def test_the_first_files_of_an_aof_need_no_manifest():
    server = SimServer(SimDisk())
    server("SET", "a", 1)
    server.disk.remove(f"{FOLDER}appendonly.aof.manifest")
    assert again(server)("GET", "a") == b"1"


def test_an_aof_that_has_lost_its_manifest_is_not_overwritten():
    server = SimServer(SimDisk())
    rewrite(server)
    server("SET", "a", 1)
    server.disk.remove(f"{FOLDER}appendonly.aof.manifest")
    files = server.disk.files()
    with pytest.raises(LoadError, match="Put the manifest back"):
        again(server)
    assert server.disk.files() == files


def test_what_a_start_cuts_off_is_kept():
    server = SimServer(SimDisk())
    server.feed(("SET", "a", 1), ("SET", "b", "x" * 10000), ("SET", "c", 1))
    name = last_file(server)
    damaged = server.disk.files()[name].replace(b"$10000", b"$90000")
    server.disk.overwrite(name, damaged)
    server = again(server)
    assert server("KEYS", "*") == [b"a"]
    ((end,),) = copies(server)
    assert server.disk.files()[name] + server.disk.files()[f"kept/{end}"] == damaged


def test_debug_loadaof_without_an_aof_keeps_the_data():
    server = SimServer(SimDisk(), appendonly="no", enable_debug_command="yes")
    server("SET", "a", 1)
    assert server("DEBUG", "LOADAOF").startswith(b"ERR")
    assert server("GET", "a") == b"1"


@pytest.mark.parametrize(("value_bytes", "fits"), [(10, True), (100_000, False)])
def test_on_a_full_disk_the_journal_gives_way_only_to_a_snapshot_that_then_fits(value_bytes, fits):
    settings = {"appendonly": "no", "rdbcompression": "no", **SAVES}
    server = SimServer(FreeingDisk(), **settings)
    server.feed(("SET", "a", "x" * value_bytes), ("SAVE",), *[("INCR", "n")] * 100)
    server.disk.free_bytes = 100
    assert (server("SAVE") == b"OK") == fits
    assert again(server, **settings)("GET", "n") == b"100"
