"""The user's files in ``pyredis up``: included ones, and the directory of ``--keep``."""

import os
import shlex
import signal
from pathlib import Path

import pytest

from pyredis import local
from pyredis.tools import cli
from pyredis.tools.console import ToolError
from pyredis.tools.up import group as watched
from pyredis.tools.up import kept, options
from pyredis.tools.up.layout import Layout
from tests.tools.up import HOSTS, LIMIT_S, Start, homes

AOF = "appendonlydir/appendonly.aof.manifest appendonlydir/appendonly.aof.1.incr.aof"


@pytest.fixture(autouse=True)
def _in_empty_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def prepared(arguments: str) -> Layout:
    """Return the layout that ``pyredis up`` would start."""
    words = shlex.split(arguments)
    kind = "" if words[0].startswith("-") else words.pop(0)
    group, given = options.parse("up", kind, words, "")
    if given.keep is None:
        return group.layout()
    with kept.reserved(given.keep, group):
        return kept.resume(given.keep, group, group.layout())


def create(names: str) -> None:
    for path in map(Path, names.split()):
        path.parent.mkdir(exist_ok=True)
        path.write_text(path.name)


def test_lines_of_included_files_count_as_options() -> None:
    usual = 'bind 127.0.0.1 -::1\ndaemonize no\nlogfile ""\ndir ./\nlua-replicate-commands yes\n'
    Path("redis.conf").write_text(f"# it's a comment\n{usual}\nPORT 7000\ninclude more-*\n")
    Path("more-1").write_text('requirepass "a b"\r\naclfile users.acl')
    expected = prepared(
        f"--port 7000 --requirepass 'a b' --aclfile '{Path.cwd()}/users.acl' --keep ."
    )
    assert prepared("--include redis.conf --keep .") == expected


@pytest.mark.parametrize("group", ["", "sentinel --port 7000", "cluster", "raft"])
@pytest.mark.parametrize(
    "lines",
    [
        "pidfile /var/run/redis_6379.pid\ndir ./",
        "daemonize yes\npidfile /run/redis/redis-server.pid\n"  # Debian
        "logfile /var/log/redis/redis-server.log\ndir /var/lib/redis",
        "pidfile /opt/conda/var/run/redis.pid\ndir /opt/conda/var/db/redis/",
    ],
)
def test_the_stock_file_can_be_included(group: str, lines: str) -> None:
    Path("redis.conf").write_text(f"port 6379\n{lines}\nhz 10\n")
    assert prepared(f"{group} --include redis.conf") == prepared(f"{group} --hz 10")


@pytest.mark.parametrize(
    ("line", "arguments", "message"),
    [
        ("port 1", "--port 2", "port (a.conf, line 1) is 1, but the port is also set to 2"),
        ("port 0", "", "'0' is not a number from 1"),
        ("logfile mine.log", "", "logfile (a.conf, line 1) cannot be set here"),
        ("dir /data", "", "with --keep"),
        ("bind 0.0.0.0", "", "bind (a.conf, line 1) needs --host"),
        ("dir .", "--keep other", "with --keep"),
        ("unixsocket s", "cluster", "all servers would share that path"),
        ("aclfile users.acl", "raft --production", "--production sets it"),
        ("maxmemory much", "", "maxmemory (a.conf, line 1): argument must be"),
        ("include a.conf", "", "The files include each other"),
        ("include b.conf", "", "Cannot read b.conf"),
        ("include", "", "needs one path"),
        ("hz '1", "", "a.conf, line 1: unbalanced quotes"),
    ],
)
def test_conflicts_are_refused_before_a_start(line: str, arguments: str, message: str) -> None:
    Path("a.conf").write_text(line)
    with pytest.raises(ToolError) as raised:
        prepared(f"{arguments} --include a.conf")
    assert message in str(raised.value)


@pytest.mark.parametrize(
    ("files", "arguments", "advice"),
    [
        (AOF, "--appenddirname b", "--appenddirname appendonlydir --appendfilename appendonly.aof"),
        ("a/b.manifest a/b.2.incr.aof dump.rdb", "", "--appenddirname a --appendfilename b"),
        ("other.rdb", "", "--dbfilename other.rdb"),
    ],
)
def test_a_server_that_would_miss_its_data_is_refused(
    files: str, arguments: str, advice: str
) -> None:
    create(files)
    with pytest.raises(ToolError, match=f"Add {advice}"):
        prepared(f"--keep . {arguments}")
    prepared(f"--keep . {arguments} {advice}")


@pytest.mark.parametrize("is_pyredis", [True, False])
def test_only_redis_gets_its_snapshot_as_an_aof(is_pyredis: bool) -> None:
    create("dump.rdb")
    group, _ = options.parse("up", "", ["--keep", "."], "")
    kept.resume(Path(), group, group.layout()._replace(is_pyredis=is_pyredis))
    assert Path("appendonly.aof").exists() != is_pyredis


@pytest.mark.slow
def test_only_a_snapshot_with_other_data_is_kept(start: Start, tmp_path: Path) -> None:
    folder = tmp_path / "a"
    options = f"--keep={folder}", "--save", "3600 1"
    assert start(*options).end() == 0
    server = start(*options)
    server.ask("CONFIG", "SET", "appendonly", "no")
    server.ask("SET", "saved", "1")
    assert server.end() == 0
    server = start(*options)
    assert server.ask("GET", "saved") == b"1"
    assert not (folder / "kept").exists()
    create("a/dump.rdb")  # while the server runs
    assert server.end() == 0
    assert [each.read_text() for each in (folder / "kept").glob("*.rdb")] == ["dump.rdb"]


def test_a_wrong_directory_is_noticed(capsys: pytest.CaptureFixture[str]) -> None:
    create(AOF)
    with pytest.raises(ToolError) as raised:
        prepared("--keep appendonlydir")
    assert str(raised.value).endswith(f"Give --keep {Path.cwd()}")
    prepared("--keep other")
    assert "other is new" in capsys.readouterr().err


@pytest.mark.slow
def test_a_damaged_file_gets_advice(start: Start, tmp_path: Path) -> None:
    create("a/dump.rdb")
    with pytest.raises(AssertionError, match="pyredis check-aof or pyredis rdb"):
        start(f"--keep={tmp_path / 'a'}", "--appendonly", "no")


def test_a_directory_has_one_user_at_a_time() -> None:
    group, _ = options.parse("up", "", [], "")
    with kept.reserved(Path("a"), group), pytest.raises(ToolError, match="Another pyredis up"):
        prepared("--keep a --port 7000")


@pytest.mark.parametrize("other", ["", "raft", "cluster", "cluster --shards 2 --port 7000"])
def test_a_renamed_group_names_the_command_that_starts_it(other: str) -> None:
    layout = prepared("cluster --shards 2 --keep a")
    os.rename("a", "b c")
    with pytest.raises(ToolError) as raised:
        prepared(f"{other} --keep 'b c'")
    assert prepared(str(raised.value).partition("pyredis up ")[2]) == layout
    assert os.listdir() == ["b c"]


def test_a_group_does_not_start_empty_in_a_servers_directory() -> None:
    create("dump.rdb")
    with pytest.raises(ToolError, match="has files, but no group"):
        prepared("sentinel --keep .")


@pytest.mark.slow
def test_data_survives_other_options_a_rename_and_a_crash(start: Start, tmp_path: Path) -> None:
    first, second = tmp_path / "a", tmp_path / "b"
    server = start(f"--keep={first}", "--appendonly", "no")
    assert not first.stat().st_mode & 0o077
    assert server.ask("INCR", "days") == 1
    assert server.end(signal.SIGHUP) == 0
    first.rename(second)
    server = start(f"--keep={second}", "--maxmemory", "10mb")
    assert server.ask("INCR", "days") == 2
    server.end(signal.SIGKILL)
    local.wait_until(lambda: not homes(tmp_path), LIMIT_S)
    server = start(f"--keep={second}")
    assert server.ask("INCR", "days") == 3
    assert server.ask("CONFIG", "GET", "maxmemory") == [b"maxmemory", b"0"]


@pytest.mark.slow
def test_a_group_keeps_its_roles_and_takes_new_options(start: Start, tmp_path: Path) -> None:
    shape = "sentinel", "--replicas=1", "--sentinels=1"
    group = start(*shape, f"--keep={tmp_path / 'a'}", "--requirepass", "old")
    assert cli.main(["up", "switch", "node-2"], "pyredis") == 0
    assert cli.main(["up", "node-2:", "SET", "days", "1"], "pyredis") == 0
    assert group.end() == 0
    os.rename("a", "b")
    group = start(*shape, f"--keep={tmp_path / 'b'}", "--down-after=7s", port=group.port)
    assert group.ask("INCR", "days", host=HOSTS[1]) == 2
    assert group.ask("ROLE")[:2] == [b"slave", HOSTS[1].encode()]
    text = Path("b/sentinel-1/sentinel.conf").read_text()
    for line in (f"monitor mymaster {HOSTS[1]}", "config-epoch mymaster 1", "mymaster 7000"):
        assert line in text
    assert "auth-pass" not in text


@pytest.mark.slow
def test_stop_keeps_a_server_that_cannot_save(
    start: Start, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    server = start(f"--keep={tmp_path / 'a'}", "--appendonly", "no")
    server.ask("SET", "unsaved", "1")
    os.remove("a/dump.rdb")
    os.mkdir("a/dump.rdb")
    assert cli.main(["up", "stop"], "pyredis") == 1
    assert "node-1 could not save" in capsys.readouterr().err
    os.rmdir("a/dump.rdb")
    assert cli.main(["up", "stop"], "pyredis") == 0
    assert b"unsaved" in Path("a/dump.rdb").read_bytes()


@pytest.mark.slow
def test_the_last_save_has_no_time_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(watched, "STOP_S", 0)
    directives = ("save 3600 1", "rdb-key-save-delay 500000")
    node = local.NodeSpec(local.PYREDIS, local.free_port(), directives=directives)
    with local.Member(node) as server:
        server.call("SET", "unsaved", "1")
        server.terminate()
        local.wait_until(lambda: "Saving the final" in server.read_log())
        watched.await_shutdown(server)
        assert b"unsaved" in (server.folder / "dump.rdb").read_bytes()


@pytest.mark.slow
@pytest.mark.unix("renames a directory that is in use")
def test_stop_notices_that_the_directory_has_moved(
    start: Start, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    start(f"--keep={tmp_path / 'a'}")
    os.rename("a", "b")
    assert cli.main(["up", "stop"], "pyredis") == 0
    assert "give --keep its new path" in capsys.readouterr().out


def test_a_journal_is_not_given_to_a_server_that_would_ignore_it() -> None:
    create("data/dump.rdb.journal.rdb")
    prepared("--keep data")
    with pytest.raises(ToolError, match="would ignore the writes in"):
        prepared("--keep data --server true")
