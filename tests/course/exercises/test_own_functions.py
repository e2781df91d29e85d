"""``lab run --with``, and a student's function in real processes together with Redis."""

import re
import subprocess
from pathlib import Path

import pytest

from pyredis import local
from pyredis.base import system
from pyredis.protocol.client.blocking import TransportError
from pyredis.tools.lab import main
from pyredis.tools.lab.own_rules import server_command
from tests.course.exercises.answers import ANSWERS

# The built-in rule promotes b, and this function c.
PERVERSE = "def sort_key(replica):\n    return (-replica.report.priority,)\n"
SCENARIO = """\
nodes a b c
config {b,c}: replicaof {a}
config *: repl-diskless-sync-delay 0
config b: replica-priority 10
sentinels s t u
monitor mymaster a quorum 2 down-after 500ms
at 4s kill a
eventually from 4s within 4s primary mymaster == c  # The switch waits for two INFOs of b.
end 8s
"""


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    Path("my.py").write_text(PERVERSE)
    Path("my.txt").write_text(SCENARIO)
    return tmp_path


@pytest.mark.slow
def test_the_function_decides_in_the_simulator(
    folder: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(["run", "my.txt", "--no-causes", "--with", "my.py"]) == 0
    assert re.search(r"Calls to my.py: sort_key [1-9]", capsys.readouterr().err)
    assert main(["run", "my.txt", "--quiet"]) == 1


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("x = 1", "my.py defines none of the functions why_no_partial_resync, "),
        ("(", "syntax error"),
    ],
)
def test_an_unusable_file_gets_one_sentence(
    folder: Path, capsys: pytest.CaptureFixture[str], text: str, message: str
) -> None:
    Path("my.py").write_text(text)
    assert main(["run", "my.txt", "--with", "my.py"]) == 2
    assert message in capsys.readouterr().err


@pytest.mark.slow
@pytest.mark.parametrize("scenario", ["first-failover", "resharding"])
def test_the_solutions_together_reproduce_the_built_in_trace(
    folder: Path, capsys: pytest.CaptureFixture[str], scenario: str
) -> None:
    names = "partial-resync quorum-arithmetic vote-rule replica-choice hash-slots ask-or-moved "
    names += "pfail-to-fail slot-claims"
    Path("my.py").write_text("\n".join(ANSWERS[name].solution for name in names.split()))
    assert main(["run", scenario, "--details", "--no-causes"]) == 0
    built_in = capsys.readouterr().out
    assert main(["run", scenario, "--details", "--no-causes", "--with", "my.py"]) == 0
    assert capsys.readouterr().out == built_in


@pytest.mark.needs("redis-server")
@pytest.mark.skipif(not system.IS_LINUX, reason="--real needs Linux")
def test_the_function_chooses_among_real_redis_servers(folder: Path) -> None:
    real = ["--real", "--server", "redis-server", "--patience", "30", "--keep", "files"]
    assert main(["run", "my.txt", "--with", "my.py", *real]) == 0


@pytest.mark.needs("redis-server")
def test_the_function_answers_the_psync_of_a_redis_replica(folder: Path) -> None:
    Path("my.py").write_text(
        "def why_no_partial_resync(*arguments):\n    return 'UNKNOWN_REPLID'\n"
    )
    programs = tuple(server_command(Path("my.py"))), local.REDIS
    with local.LocalReplicationGroup(programs) as group:
        primary = group.servers[0]
        primary.call("SET", "key", "value")
        primary.call("WAIT", 1, 0)
        primary.call("CLIENT", "KILL", "TYPE", "replica")
        local.wait_until(lambda: b"sync_full:2" in primary.call("INFO"), 30, "a second full sync")
        assert b"sync_partial_ok:0" in primary.call("INFO")


@pytest.mark.slow
def test_a_real_server_exits_if_the_function_fails(folder: Path) -> None:
    Path("my.py").write_text("def slot_of(key):\n    return None\n")
    with local.LocalCluster([(tuple(server_command(Path("my.py"))),)]) as cluster:
        node = cluster.servers[0]
        with pytest.raises(TransportError):
            node.call("GET", "key")
        assert "slot_of(key=b'key') returned None" in node.read_log()
    done = subprocess.run(server_command(Path("absent.py")), capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (
        2,
        "cannot read absent.py: No such file or directory\n",
    )
