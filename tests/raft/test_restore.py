"""``pyredis restore``: creating a group from an RDB file, or from one member's folder."""

import shutil
from collections.abc import Sequence
from pathlib import Path

import pytest

from pyredis import local
from pyredis.config.config import Config
from pyredis.persistence.rdb.dataset import load
from pyredis.protocol.resp import encode_command
from pyredis.raft.actions import Save
from pyredis.raft.messages import Entry
from pyredis.raft.server.storage import Storage
from pyredis.server.process.disk import Directory
from pyredis.tools import restore
from pyredis.tools.console import ToolError
from tests.support.payloads import file
from tests.support.samples import VALUES
from tests.support.saving import LIBRARY

Capture = pytest.CaptureFixture[str]
THREE = ("a:1", "b:1", "c:1")
KEY_RECORD = b"\0\1k\1v"
RDB = file(KEY_RECORD)
OTHER_TYPES = """ARSET array 3 a b; VADD vectors VALUES 2 0 1 a; PFADD hll a b; SETBIT bits 99 1;
    GEOADD geo 13.4 38.1 a; HSETEX fields EX 9000 FIELDS 1 a 1; SET ttl 1 EX 9000; MOVE ttl 9"""


@pytest.fixture(autouse=True)
def in_a_folder_with_a_snapshot(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(restore, "exit_on_signals", lambda: None)
    Path("dump.rdb").write_bytes(RDB)


def run(source: str, folder: str, *options: str, members: Sequence[str] = THREE) -> None:
    assert restore.main([source, "--to", folder, *options, "--raft-nodes", *members]) == 0


def files_in(folder: str) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in Path(folder).rglob("*") if path.is_file()}


def keys_in(member: str) -> set[bytes]:
    [snapshot] = Path(member).glob("raft/*.rdb")
    return set(load([snapshot.read_bytes()], Config(), 16).dbs[0].data)


def append_uncommitted(member: str, command: bytes) -> None:
    storage = Storage.of_any_member(Directory(f"{member}/raft"))
    storage.log.append(Entry(storage.current_term, encode_command(command.split())))
    storage.add(Save(storage.current_term, None, *storage.log.take_changes()))
    assert storage.flush(storage.metadata)
    storage.close()


def test_a_survivor_gives_its_whole_log_and_is_not_changed(capsys: Capture) -> None:
    run("dump.rdb", "old")
    append_uncommitted("old/node-2", b"SET last 1")
    before = files_in("old")
    run("old/node-2", "new")
    assert keys_in("new/node-3") == {b"k", b"last"}
    assert files_in("old") == before
    output = capsys.readouterr().out
    assert "The log of b:1 ends with entry 3 of term 1.\nPossibly missing" in output
    assert "Included: the writes after entry 2" in output


def test_a_command_that_fails_is_skipped_only_on_request(capsys: Capture) -> None:
    run("dump.rdb", "old")
    append_uncommitted("old/node-1", b"INCR k")
    with pytest.raises(ToolError, match="cannot apply 'incr' of entry 3"):
        run("old/node-1", "new")
    run("old/node-1", "new", "--raft-ignore-errors-until", "3")
    assert "skipped 'incr'" in capsys.readouterr().out


def test_writes_are_never_restored_into_another_database() -> None:
    run("dump.rdb", "old")
    append_uncommitted("old/node-1", b"SELECT 20")
    with pytest.raises(ToolError, match="only 16 databases"):
        run("old/node-1", "new", "--raft-ignore-errors-until", "3")


def test_a_path_above_or_below_a_member_leads_to_its_dir(capsys: Capture) -> None:
    run("dump.rdb", "old")
    with pytest.raises(ToolError, match=r"one member, such as old.node-1"):
        run("old", "new")
    run("old/node-1/raft/snapshot-2.rdb", "new")
    assert f"To keep them, restore {Path('old/node-1').absolute()}." in capsys.readouterr().out


@pytest.mark.parametrize(
    ("content", "message"),
    [
        (RDB[:-3], "Short read"),
        (RDB.replace(b"\1v", b"\1w"), "CRC error"),
        (RDB + encode_command([b"DEL", b"k"]), "append-only file"),
        (file(b"\xfe\x14", KEY_RECORD), "number of databases is 16"),
    ],
    ids=["cut", "changed", "AOF", "database 20"],
)
def test_a_bad_file_leaves_no_folder(content: bytes, message: str) -> None:
    Path("dump.rdb").write_bytes(content)
    with pytest.raises(ToolError, match=message):
        run("dump.rdb", "new")
    assert list(Path().iterdir()) == [Path("dump.rdb")]


def test_a_damaged_snapshot_of_a_survivor_is_refused_and_kept() -> None:
    run("dump.rdb", "old")
    [snapshot] = Path("old/node-1").glob("raft/*.rdb")
    snapshot.write_bytes(snapshot.read_bytes().replace(KEY_RECORD, b"\0\1k\1w"))
    before = files_in("old")
    with pytest.raises(ToolError, match="snapshot"):
        run("old/node-1", "new")
    assert files_in("old") == before


def test_a_snapshot_beside_an_append_only_file_is_not_taken_for_the_data() -> None:
    Path("appendonlydir").mkdir()
    with pytest.raises(ToolError, match="append-only file"):
        run(".", "new")


def test_nothing_is_overwritten() -> None:
    run("dump.rdb", "new")
    with pytest.raises(ToolError, match="new exists"):
        run("dump.rdb", "new")


def test_the_members_are_checked_as_a_server_would() -> None:
    with pytest.raises(ToolError, match="1, 3, 5 or 7"):
        run("dump.rdb", "new", members=THREE[:2])


# On real processes


def new_nodes(count: int) -> list[local.NodeSpec]:
    return [local.NodeSpec(local.PYREDIS, local.free_port()) for _ in range(count)]


def found(source: str, folder: str, nodes: list[local.NodeSpec]) -> local.LocalRaftGroup:
    run(source, folder, members=[node.endpoint for node in nodes])
    directives = ["enable-debug-command yes"]
    return local.LocalRaftGroup(nodes, directives=directives, folder=Path(folder).resolve())


def digests(group: local.LocalRaftGroup) -> set[str]:
    local.wait_until(group.is_stable)
    return {member.call("DEBUG", "DIGEST") for member in group.servers}


@pytest.mark.slow
def test_a_file_of_redis_becomes_a_group_of_three_and_then_of_five(reference_server: str) -> None:
    with local.LocalServer("--enable-debug-command", "yes", program=(reference_server,)) as redis:
        for name, commands in VALUES.items():
            for command in commands:
                redis.call(*command)
            redis.call("RENAME", "k", name)
        for line in OTHER_TYPES.split(";"):
            redis.call(*line.split())
        redis.call("FUNCTION", "LOAD", LIBRARY)
        redis.call("SAVE")
        shutil.copy(redis.folder / "dump.rdb", "dump.rdb")
        saved_digest = redis.call("DEBUG", "DIGEST")
        redis.call("RPUSH", "later", "a")
        later_digest = redis.call("DEBUG", "DIGEST")
    with found("dump.rdb", "three", new_nodes(3)) as group:
        assert digests(group) == {saved_digest}
        leader = group.primary()
        lost, survivor = (member for member in group.servers if member is not leader)
        lost.kill()
        leader.call("RPUSH", "later", "a")
        leader.kill()
        with pytest.raises(ToolError, match="its member is running"):
            run(str(survivor.folder), "five")
        survivor.kill()
    with found(str(survivor.folder), "five", new_nodes(5)) as group:
        assert digests(group) == {later_digest}
        assert group.primary().call("FCALL", "f", 0) == 1


@pytest.mark.slow
def test_a_member_of_the_old_group_joins_only_with_an_empty_folder() -> None:
    nodes = new_nodes(3)
    run("dump.rdb", "old", members=[node.endpoint for node in nodes])
    with found("old/node-1", "new", nodes) as group:
        member = next(each for each in group.servers if each is not group.primary())
        member.kill()
        shutil.rmtree(member.folder / "raft")
        shutil.copytree(Path("old", member.folder.name, "raft"), member.folder / "raft")
        member.start()
        local.wait_until(lambda: "another group" in str(member.call("RAFT", "WHY")))
        assert member.info("raft")["raft_leader"] == ""
        member.kill()
        shutil.rmtree(member.folder / "raft")
        member.start()
        assert len(digests(group)) == 1
