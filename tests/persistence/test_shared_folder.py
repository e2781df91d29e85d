"""Real servers in one folder: none writes the files of another."""

import re

import pytest

from pyredis.local import HOST, free_port
from pyredis.protocol.client.blocking import Client, Target
from tests.support.processes import info, running, until

pytestmark = pytest.mark.slow

SNAPSHOTS = ("--save", "3600 1")
AOF = ("--appendonly", "yes")


def guarded(folder, *options, wait=True):
    return running(folder, "--enable-protected-configs", "yes", *options, wait=wait)


def contents(folder):
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


@pytest.mark.parametrize("options", [SNAPSHOTS, AOF], ids=["rdb", "aof"])
def test_a_second_server_has_its_own_files_in_whichever_order_they_start(tmp_path, options):
    port = str(free_port())
    with guarded(tmp_path, *options) as first:
        owner = first.client()
        owner("MSET", "saved", 1, "name", "first")
        owner("SAVE")
        with guarded(tmp_path, *options, "--port", port) as second:
            assert "This server shares its folder" in second.log
            with Client(Target(HOST, int(port))) as client:
                assert client.call("GET", "saved") == b"1"
                client.call("SET", "name", "second")
        assert owner("GET", "name") == b"first"
    with (
        guarded(tmp_path, *options, "--port", port),
        guarded(tmp_path, *options) as first,
        Client(Target(HOST, int(port))) as client,
    ):
        assert (first.client()("GET", "name"), client.call("GET", "name")) == (b"first", b"second")


def test_a_backup_with_the_port_in_its_name_is_left_alone(tmp_path):
    port = free_port()
    backup = tmp_path / f"dump-{port}.rdb"
    with guarded(tmp_path, *SNAPSHOTS) as first:
        client = first.client()
        client("SAVE")
        backup.write_bytes(before := (tmp_path / "dump.rdb").read_bytes())
        client("SET", "later", 1)
    with guarded(tmp_path, *SNAPSHOTS, "--port", str(port)), Client(Target(HOST, port)) as client:
        assert client.call("GET", "later") == b"1"
        client.call("SAVE")
    assert backup.read_bytes() == before


@pytest.mark.linux("binds a second loopback address")
@pytest.mark.parametrize("options", [SNAPSHOTS, AOF], ids=["rdb", "aof"])
def test_a_second_server_with_the_same_port_is_refused(tmp_path, options):
    with guarded(tmp_path, *options, "--bind", HOST) as first:
        same_port = ("--port", str(first.port), "--bind", "127.0.0.2")
        with guarded(tmp_path, *options, *same_port, wait=False) as second:
            assert second.finish() == 1
            assert "Another server uses" in second.log


def test_a_server_without_persistence_shares_the_folder_but_not_the_files(tmp_path):
    with guarded(tmp_path, *SNAPSHOTS, *AOF) as first:
        owner = first.client()
        owner("SET", "a", 1)
        owner("SAVE")
        owner("SET", "a", 2)
        before = contents(tmp_path)
        with guarded(tmp_path) as second:
            client = second.client()
            for command in (
                ("SAVE",),
                ("BGSAVE",),
                ("BGREWRITEAOF",),
                ("CONFIG", "SET", "save", "1 1"),
                ("CONFIG", "SET", "appendonly", "yes"),
                ("SHUTDOWN", "SAVE"),
            ):
                assert client(*command).startswith(b"ERR"), command
            owner("CONFIG", "SET", "repl-diskless-sync-delay", 0)
            client("REPLICAOF", "127.0.0.1", first.port)
            until(lambda: client("GET", "a") == b"2")
        after = contents(tmp_path)
        for path, data in before.items():  # For a replica, the owner notes its position in the AOF.
            assert re.fullmatch(re.escape(data) + rb"(#[^\n]*\n)?", after[path]), path


def test_config_set_cannot_move_to_locked_files_and_releases_the_old_ones(tmp_path):
    other = tmp_path / "other"
    other.mkdir()
    with guarded(tmp_path, *SNAPSHOTS) as first, guarded(other, *SNAPSHOTS) as second:
        client = second.client()
        assert b"Another server uses dump.rdb" in client("CONFIG", "SET", "dir", str(tmp_path))
        assert client("CONFIG", "SET", "dir", str(tmp_path), "dbfilename", "b.rdb") == b"OK"
        assert b"Another server uses" in client("CONFIG", "SET", "dbfilename", "dump.rdb")
        assert first.client()("CONFIG", "SET", "dir", str(other)) == b"OK"


def test_the_aof_of_a_server_with_another_snapshot_is_no_obstacle(tmp_path):
    with guarded(tmp_path, *AOF) as first:
        first.client()("SET", "a", 1)
    with guarded(tmp_path, *SNAPSHOTS, "--dbfilename", "b.rdb") as second:
        assert second.client()("SAVE") == b"OK"
    with guarded(tmp_path, *AOF) as first:
        assert first.client()("GET", "a") == b"1"


def test_without_protection_a_second_server_starts(tmp_path):
    with guarded(tmp_path, *SNAPSHOTS), guarded(tmp_path, "--protect-files", "no") as second:
        assert second.client()("SAVE") == b"OK"


@pytest.mark.unix("file modes")
def test_new_data_files_are_private_and_their_successors_keep_the_mode(tmp_path):
    def modes():
        files = [tmp_path / "dump.rdb", *(tmp_path / "appendonlydir").iterdir()]
        return {path: path.stat().st_mode & 0o777 for path in files}

    with guarded(tmp_path, *AOF) as server:
        client = server.client()
        client("SAVE")
        assert set(modes().values()) == {0o600}
        for path in modes():
            path.chmod(0o640)
        client("SAVE")
        client("BGREWRITEAOF")
        until(lambda: info(client, "aof_rewrite_in_progress") == "0")
        assert set(modes().values()) == {0o640}


@pytest.mark.unix("file modes")
def test_the_journal_of_a_read_only_snapshot_is_writable(tmp_path):
    snapshot = tmp_path / "dump.rdb"
    with guarded(tmp_path, *SNAPSHOTS) as server:
        client = server.client()
        client("SAVE")
        snapshot.chmod(0o444)
        client("SAVE")
        assert {path.stat().st_mode & 0o777 for path in tmp_path.glob("*.journal*")} == {0o644}
        assert snapshot.stat().st_mode & 0o777 == 0o444


@pytest.mark.parametrize("options", [("--save", ""), SNAPSHOTS], ids=["no-save", "save"])
def test_servers_with_an_empty_dbfilename_start_as_in_redis(tmp_path, options):
    options = (*options, "--dbfilename", "")
    with guarded(tmp_path, *options) as first, guarded(tmp_path, *options) as second:
        for server in (first, second):
            client = server.client()
            assert client("INCR", "counter") == 1
            client("CONFIG", "SET", "save", "")  # The last save would fail.
    assert contents(tmp_path) == {}


@pytest.mark.linux("creates symbolic links")
@pytest.mark.parametrize(("name", "options"), [("dump.rdb", SNAPSHOTS), ("appendonlydir", AOF)])
def test_a_link_stays_and_its_target_is_locked(tmp_path, name, options):
    real, linked = tmp_path / "real", tmp_path / "linked"
    real.mkdir()
    linked.mkdir()
    with guarded(real, *options) as first:
        first.client().send("SHUTDOWN")
        first.finish()
    (linked / name).symlink_to(real / name)
    with guarded(linked, *options) as second:
        client = second.client()
        client("SET", "a", 1)
        assert client("SAVE") == b"OK"
        with guarded(real, *options) as neighbor:
            assert "This server shares its folder" in neighbor.log
    assert (linked / name).is_symlink()
    with guarded(real, *options) as third:
        assert third.client()("GET", "a") == b"1"


@pytest.mark.linux("creates symbolic links")
def test_a_full_sync_writes_the_target_of_a_link(tmp_path):
    for name in ("primary", "replica", "volume"):
        (tmp_path / name).mkdir()
    link, target = tmp_path / "replica/dump.rdb", tmp_path / "volume/data.rdb"
    with guarded(tmp_path / "primary", "--repl-diskless-sync", "no") as primary:
        primary.client()("SET", "a", "synced")
        with guarded(link.parent, "--repl-diskless-load", "disabled") as replica:
            link.symlink_to(target)
            client = replica.client()
            client("REPLICAOF", "127.0.0.1", primary.port)
            until(lambda: client("GET", "a") == b"synced")
    assert link.is_symlink()
    assert b"synced" in target.read_bytes()


@pytest.mark.linux("creates symbolic links")
def test_a_link_to_a_missing_snapshot_is_refused(tmp_path):
    (tmp_path / "dump.rdb").symlink_to(tmp_path / "unmounted/dump.rdb")
    with guarded(tmp_path, *SNAPSHOTS, wait=False) as server:
        assert server.finish() == 1
        assert "dump.rdb is a link to" in server.log
