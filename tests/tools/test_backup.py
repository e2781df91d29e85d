"""``pyredis backup`` on real servers, and the manual's ways to restore. See also the transcript."""

import re
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

import pytest

from pyredis import local
from pyredis.cluster.model.slots import tag_of
from pyredis.protocol.client.blocking import Client
from pyredis.tools import backup
from pyredis.tools.cli import main
from pyredis.tools.files.rdb_view import read_keys
from tests.support import ROOT
from tests.support.transcripts import run_page

Capture = pytest.CaptureFixture[str]


@pytest.fixture(params=["pyredis", "redis_server", "reference_server"])
def program(request: pytest.FixtureRequest) -> local.Program:
    is_own = request.param == "pyredis"
    return local.PYREDIS if is_own else (request.getfixturevalue(request.param),)


@pytest.fixture(autouse=True)
def keep_signal_handlers(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(backup, "exit_on_signals", lambda: None)


def run(*arguments: object) -> int:
    return main(["backup", *map(str, arguments)])


def keys_in(folder: Path) -> dict[str, list[bytes]]:
    """Return the names of the keys in each snapshot of a backup."""
    paths = folder.glob("*.rdb")
    return {path.name: [key.name for _, key in read_keys(str(path))] for path in paths}


@pytest.mark.slow
@pytest.mark.parametrize("diskless", ["yes", "no"])
def test_a_restricted_user_gets_all_data_of_a_node(
    program: local.Program, diskless: str, tmp_path: Path
) -> None:
    options = "--enable-debug-command", "yes", "--repl-diskless-sync-delay", "0"
    with local.LocalServer(*options, "--repl-diskless-sync", diskless, program=program) as server:
        server.call("DEBUG", "POPULATE", 2000, "key", 500)
        server.call("XADD", "stream", "1-1", "field", "value")
        server.call("SELECT", 3)
        server.call("SET", "expiring", "value", "EX", 1000)
        digest = server.call("DEBUG", "DIGEST")
        server.call("ACL", "SETUSER", "ada", "on", ">secret", "+info", "+replconf", "+sync")
        assert run(f"redis://ada:secret@localhost:{server.port}", tmp_path / "backup") == 0
    with local.LocalServer(*options, program=program, folder=tmp_path / "backup") as restored:
        assert restored.call("DEBUG", "DIGEST") == digest


@pytest.mark.slow
@pytest.mark.unix("needs symbolic links")
def test_the_backup_is_where_a_path_through_a_link_leads(tmp_path: Path) -> None:
    (tmp_path / "disk/latest").mkdir(parents=True)
    (tmp_path / "link").symlink_to("disk/latest")
    folder = tmp_path / "link/../backup"
    with local.LocalServer("--repl-diskless-sync-delay", "0") as server:
        assert run(server.target.name, folder) == 0
    assert keys_in(folder) == {"dump.rdb": []}


@pytest.mark.slow
def test_each_member_of_a_group_leads_to_its_primary(
    program: local.Program, tmp_path: Path, capsys: Capture
) -> None:
    with local.LocalSentinelGroup([program] * 2, [local.PYREDIS_SENTINEL]) as group:
        primary = group.primary()
        primary.call("SET", "key", "value")
        for number, member in enumerate(group.members):
            assert run(member.target.name, tmp_path / str(number)) == 0
            assert f"dump.rdb: 1 keys from {primary.target.name}" in capsys.readouterr().out


@pytest.mark.slow
def test_a_cluster_that_changes_during_the_backup_leaves_none(
    program: local.Program, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: Capture
) -> None:
    def back_up_with(change: Callable[[], object]) -> str:
        """Make a change just before the last shard is fetched, and return the error."""

        def dump(client: Client) -> object:
            if client.target.port == last.port:
                change()
            return real_dump(client)

        with monkeypatch.context() as patch:
            patch.setattr(Client, "dump", dump)
            assert run(first.target.name, tmp_path / "second") == 1
        assert [path.name for path in tmp_path.iterdir()] == ["first"]
        return capsys.readouterr().err

    def move(source: local.Member, target: local.Member) -> None:
        words = "cluster", "reshard", source.target.name, "--to", target.target.name
        assert main([*words, "--slots", "16000", "--yes"]) == 0

    real_dump = Client.dump
    with local.LocalCluster([(program,)] * 3, directives=["repl-diskless-sync-delay 0"]) as cluster:
        first, _, last = cluster.members
        first.call("SET", tag_of(1), "value")
        last.call("SET", tag_of(16000), "value")
        assert run(last.target.name, tmp_path / "first") == 0
        expected = {"shard-1.rdb": [tag_of(1)], "shard-2.rdb": [], "shard-3.rdb": [tag_of(16000)]}
        assert keys_in(tmp_path / "first") == expected

        assert "have changed" in back_up_with(lambda: (move(last, first), move(first, last)))
        assert "have changed" in back_up_with(lambda: move(last, first))
        assert last.target.name in back_up_with(last.kill)
        assert "No reachable primary serves the slots" in back_up_with(lambda: None)
        assert keys_in(tmp_path / "first") == expected


@pytest.mark.slow
@pytest.mark.needs("bash", "rclone")
@pytest.mark.timeout(400)
@pytest.mark.slow
def test_the_manual_backs_up_uploads_and_restores(
    program: local.Program, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    text = (ROOT / "docs/backup.md").read_text("utf-8")
    if program != local.PYREDIS:
        text = re.sub(r"\$ pyredis-server(?!.*--raft-nodes)", f"$ {program[0]}", text)
        text = text.replace(" -d --port", f" -d --server {program[0]} --port")
    monkeypatch.setenv("RCLONE_CONFIG_STORE_TYPE", "alias")  # a local folder is the remote
    monkeypatch.setenv("RCLONE_CONFIG_STORE_REMOTE", str(tmp_path / "store"))
    # With a temporary folder of their own, the tools do not see the user's groups.
    with tempfile.TemporaryDirectory() as homes:
        monkeypatch.setenv("TMPDIR", homes)
        try:
            run_page(text, tmp_path)
        finally:
            stop = sys.executable, "-m", "pyredis.tools.cli", "up", "stop"
            subprocess.run(stop, capture_output=True, check=False)
    assert keys_in(tmp_path / "store/backups/monday") == {"dump.rdb": [b"user:1"]}
