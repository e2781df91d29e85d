"""The tools for operators, and ``lab run --real``, with a Raft group."""

import re
from pathlib import Path

import pytest

from pyredis import local
from pyredis.raft import rules
from pyredis.testbed.probes.raft_rules import load_rules
from pyredis.testing.groups.raft import RaftGroup, _service
from pyredis.tools import cli
from tests.course.exercises.algorithms.raft.solutions import VARIANTS
from tests.raft import verdicts
from tests.sentinel.groups import until
from tests.tools.conftest import start as start
from tests.tools.up import LIMIT_S, Start, pasted

Capture = pytest.CaptureFixture[str]
RULES = Path(rules.__file__).read_text()


def run(capsys: Capture, line: str, status: int = 0) -> str:
    """Run a command of ``pyredis``, and return its output on one line."""
    found, output = cli.main(line.split(), "pyredis"), " ".join(capsys.readouterr())
    assert found == status, output
    return " ".join(output.split())


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("raft --members 2", "has 1, 3, 5 or 7 members"),
        ("raft --election-timeout 10ms", "refuse raft-election-timeout: argument must be"),
        ("raft --appendonly yes", "Raft's log takes the place of the AOF"),
        ("raft --server redis-server", "no other program can be a member"),
        ("raft --rules absent.py", "absent.py: FileNotFoundError"),
        ("--raft-nodes a:1", "--raft-nodes cannot be set here"),
        ("sentinel --rules a.py", "--rules is an option of: pyredis up raft"),
    ],
)
def test_up_refuses_before_it_starts_anything(line: str, message: str, capsys: Capture) -> None:
    assert message in run(capsys, f"up {line}", 1)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("Raft = 1", "defines no class Raft"),
        ("\nimport absent", "line 2: ModuleNotFoundError: No module named 'absent'"),
        ("class Raft(", "SyntaxError"),
        ("raise SystemExit", "line 1: SystemExit"),
        (RULES.replace("def on_command", "def other"), "the class Raft lacks on_command$"),
    ],
    ids=lambda text: text[:20],
)
def test_faulty_file_of_rules_is_explained(text: str, message: str, tmp_path: Path) -> None:
    (tmp_path / "mine.py").write_text(text)
    with pytest.raises(ValueError, match=message):
        load_rules(str(tmp_path / "mine.py"))


def test_exception_of_the_rules_that_cannot_be_printed_is_explained(tmp_path: Path) -> None:
    (tmp_path / "mine.py").write_text("class Odd(Exception): __str__ = None\nraise Odd")
    with pytest.raises(ValueError, match="line 2: an exception whose __str__ fails"):
        load_rules(str(tmp_path / "mine.py"))


@pytest.mark.slow
def test_members_accept_the_same_values_as_the_grader(
    start: Start, tmp_path: Path, capsys: Capture
) -> None:
    (tmp_path / "mine.py").write_text(VARIANTS["loose values"])
    start("raft", "--rules", str(tmp_path / "mine.py"))
    assert run(capsys, "cli SET a 1") == "OK"


@pytest.mark.slow
def test_members_run_a_changed_copy_of_the_rules(
    start: Start, tmp_path: Path, capsys: Capture
) -> None:
    fault = "\n        assert b'poison' not in command, 'my own rule'"
    (tmp_path / "mine.py").write_text(re.sub(r"def on_command\(.*", rf"\g<0>{fault}", RULES))
    group = start("raft", "--rules", str(tmp_path / "mine.py"))
    assert run(capsys, "cli SET a 1") == "OK"
    cli.main(["cli", "SET", "a", "poison"], "pyredis")
    group.wait_for("raised AssertionError: my own rule")


@pytest.mark.slow
def test_rules_that_report_no_decisions_fail_over(
    start: Start, tmp_path: Path, capsys: Capture
) -> None:
    silent = """
from pyredis.raft import actions, rules

class Actions(list):
    def append(self, action):
        if isinstance(action, actions.Save | actions.Send):
            super().append(action)

class Raft(rules.Raft):
    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.actions = Actions()
"""
    (tmp_path / "mine.py").write_text(silent)
    group = start("raft", "--rules", str(tmp_path / "mine.py"))
    group.wait_for("leads term")
    old = run(capsys, "up kill primary").split()[0]
    until(lambda: "leads term" in group.text.partition(f"> kill {old}")[2], LIMIT_S)


@pytest.mark.slow
def test_group_keeps_its_files_its_name_and_its_password(
    start: Start, tmp_path: Path, capsys: Capture
) -> None:
    options = "raft", "--keep", str(tmp_path / "kept"), "--requirepass", "secret"
    group = start(*options, "--raft-group-name", "orders")
    assert pasted(group, "from redis.sentinel")["r"].set("a", "1")  # type: ignore[attr-defined]
    old = run(capsys, "up stop primary").split()[0]
    run(capsys, "up start")
    assert run(capsys, f"up switch {old}") == f"{old} is the primary now"
    assert group.end() == 0
    start(*options, "--raft-group-name", "orders", port=group.port)
    assert run(capsys, "cli GET a") == "1"


@pytest.mark.slow
def test_doctor_finds_a_partition_between_followers(start: Start, capsys: Capture) -> None:
    start("raft")
    assert "Yes, it would survive" in run(capsys, "doctor")
    followers = re.findall(r"(node-\d) \S+ follower", run(capsys, "up status"))
    run(capsys, f"up partition {' from '.join(followers)}")
    assert "can get 1 of the 2 votes" in run(capsys, "doctor", 1)
    run(capsys, "up kill primary")
    stuck = f"{', '.join(followers)}: no leader is known; 1 of 3 members would vote"
    until(lambda: stuck in run(capsys, "why"), LIMIT_S)
    assert "The group has no leader" in run(capsys, "doctor", 1)
    assert "knows no leader" in run(capsys, f"backup {followers[0]} never", 1)


@pytest.mark.slow
def test_tools_find_the_group_from_a_follower(tmp_path: Path, capsys: Capture) -> None:
    with local.LocalRaftGroup() as group:
        leader = group.primary()
        leader.call("SET", "a", "1")
        at, entry = leader.node.endpoint, next(e for e in group.servers if e is not leader)
        name = entry.node.endpoint
        assert f"leader all: {at} leads term" in run(capsys, f"why {name} --all")
        assert f"dump.rdb: 1 keys from {at}" in run(capsys, f"backup {name} {tmp_path / 'b'}")
        report = run(capsys, f"doctor {name}")
        assert "3 of the 3 members are on localhost" in report
        assert "AOF" not in report
        entry.call("ACL", "SETUSER", "default", "-raft|ping")
        assert "Not checked: Whether the followers reach" in run(capsys, f"doctor {name}", 1)


@pytest.mark.slow
def test_doctor_finds_a_member_with_other_data(capsys: Capture) -> None:
    with RaftGroup(speed=100) as group:
        group.client().set("balance", "100")
        group.settle()
        command = f"doctor 127.0.0.1:{group.primary.port}"
        assert "Yes, it would survive" in run(capsys, command)
        follower = group.replicas[0]
        _service(follower).engine.ks.dbs[0].replace(b"balance", b"900")
        assert f"another on 127.0.0.1:{follower.port}." in run(capsys, command, 1)


@pytest.mark.slow
@pytest.mark.timeout(180)
def test_verdict_on_a_wrong_password_between_followers_comes_true() -> None:
    assert verdicts.is_right(verdicts.Case(3, (1,), "CONFIG SET masterauth wrong"))


@pytest.mark.slow
@pytest.mark.linux("real processes need all of 127.0.0.0/8")
def test_scenario_runs_on_real_processes_with_the_first_member_leading(capsys: Capture) -> None:
    output = run(capsys, "lab run raft-failover --real")
    assert "n1 stopped leading term" in output
    assert "Lost: none of" in output


@pytest.mark.linux("real processes need all of 127.0.0.0/8")
def test_real_processes_refuse_what_they_cannot_do(tmp_path: Path, capsys: Capture) -> None:
    (tmp_path / "s.txt").write_text("raft 3\nat 1s time-out n2\nend 2s")
    assert "'time-out' is not supported" in run(capsys, f"lab run {tmp_path}/s.txt --real", 2)
    assert "no other program" in run(capsys, "lab run raft-failover --real --server other", 2)
