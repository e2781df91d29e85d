"""The verdicts of ``make test-long``, with small jobs in a temporary repository."""

import json
import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support import ROOT

pytestmark = [
    pytest.mark.ci,
    pytest.mark.linux("the runner is a subreaper"),
    pytest.mark.needs("git"),
]

# The runner takes over the signals and the children of its process, so it gets its own.
RUNNER = """
import pathlib, sys
from tests.long import __main__, supervisor
supervisor.GRACE_S = 0
sys.exit(__main__.main(pathlib.Path("jobs.toml")))
"""
# Starts a daemon that has its own session and ignores SIGTERM, and prints the daemon's ID.
DAEMON = """echo $(setsid sh -c 'trap "" TERM; echo $$; exec sleep 100 >&-' &)"""


class Checkout:
    """A repository whose jobs are shell scripts."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.environment = {"PATH": os.environ["PATH"], "PYTHONPATH": str(ROOT), "ARGS": "outer"}
        self.shell(
            "git init && git config user.name test && git config user.email test@example.com"
            " && echo build > .gitignore && touch tracked && git add . && git commit -m first"
        )
        self.groups: set[str] = set()

    def shell(self, script: str) -> str:
        command = ["sh", "-c", script]
        return subprocess.check_output(command, cwd=self.root, env=self.environment, text=True)

    def add(self, name: str, script: str = "", group: str = "first", **fields: object) -> None:
        (self.root / f"{name}.sh").write_text(script)
        fields = {"protects": "a purpose", "command": f"sh {name}.sh", "minutes": 1, **fields}
        with (self.root / "jobs.toml").open("a") as table:
            if group not in self.groups:
                self.groups.add(group)
                table.write(f'[{group}]\nprotects = "a part"\npaths = ["tracked"]\n')
            table.write(f"[{group}.{name}]\n")
            table.writelines(f"{key} = {json.dumps(value)}\n" for key, value in fields.items())

    def run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        command = [sys.executable, "-c", RUNNER, *arguments]
        return subprocess.run(
            command, cwd=self.root, env=self.environment, capture_output=True, text=True, timeout=60
        )

    def started(self, *arguments: str) -> list[str]:
        return re.findall(r"> build/long/(\w+)\.log", self.run(*arguments).stdout)

    def log(self, name: str) -> str:
        return (self.root / f"build/long/{name}.log").read_text()


@pytest.fixture
def checkout(tmp_path: Path) -> Checkout:
    return Checkout(tmp_path)


def test_each_kind_of_failure_is_reported_and_stops_no_later_job(checkout: Checkout) -> None:
    summary = [r"\d+ runs", r"\d+ lost"]
    checkout.add("bad", "echo output; echo error >&2; exit 3")
    checkout.add("absent", command="./no-such-program")
    checkout.add("endless", "sleep 100", minutes=0.001)
    checkout.add("half", "echo 3 runs", summary=summary)
    checkout.add("needy", variables=["FOLDER"])
    checkout.add("good", "echo 4 runs; echo 0 lost; env", summary=summary)
    ended = checkout.run()
    assert ended.returncode == 1
    for text in "exit status 3", "cannot start", "timed out", "no summary", "set FOLDER":
        assert text in ended.stdout
    assert "4 runs\n0 lost\n" in ended.stdout
    assert "5 failed, 1 passed" in ended.stdout
    assert checkout.log("bad") == "output\nerror\n"
    assert not re.search("ARGS|PYTEST_CURRENT_TEST", checkout.log("good"))


def test_the_first_group_runs_unless_others_are_named(checkout: Checkout) -> None:
    for name in "abcd":
        checkout.add(name, group="first" if name < "c" else "second")
    assert checkout.started() == ["a", "b"]
    assert checkout.started("second", "b") == ["b", "c", "d"]
    assert checkout.started("--all") == ["a", "b", "c", "d"]
    assert re.findall(r"(?m)^  (\w) ", checkout.run("--list").stdout) == ["a", "b", "c", "d"]
    assert "unknown group or job: other" in checkout.run("a", "other").stderr


def test_the_seeds_come_from_the_commit_unless_they_are_given(checkout: Checkout) -> None:
    checkout.add("several", command="echo {3 seeds}")
    seed = int(checkout.shell("git rev-parse --short=7 HEAD"), 16)
    assert checkout.run().returncode == 0
    assert checkout.log("several") == f"{seed}..{seed + 2}\n"
    checkout.run("--resume", "--seed", "0")
    assert checkout.log("several") == "0..2\n"


def test_resuming_skips_only_what_has_passed_on_the_same_tree(checkout: Checkout) -> None:
    checkout.add("good")
    checkout.add("bad", "exit 1")
    checkout.run()
    assert checkout.started("--resume") == ["bad"]
    for change in "echo new > tracked", "echo true > good.sh", "git commit --allow-empty -m second":
        checkout.shell(change)
        assert checkout.started("--resume") == ["good", "bad"]


@pytest.mark.parametrize("stop", [signal.SIGINT, signal.SIGTERM])
def test_no_descendant_outlives_its_job_or_a_signal(checkout: Checkout, stop: int) -> None:
    checkout.add("ended", DAEMON)
    checkout.add("stopped", f"{DAEMON}; kill -{stop:d} $PPID; exec sleep 100")
    checkout.add("later")
    ended = checkout.run()
    assert ended.returncode == 128 + stop
    assert "later" not in ended.stdout
    for name in "ended", "stopped":
        with pytest.raises(ProcessLookupError):
            os.kill(int(checkout.log(name)), 0)
