"""The runner of ``make test-long``, with small jobs in a temporary repository."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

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
root = pathlib.Path(sys.argv.pop(1))
sys.exit(__main__.main(root, root / "jobs.toml"))
"""
# Starts a daemon that has its own session and ignores SIGTERM, and prints the daemon's ID.
DAEMON = """echo $(setsid sh -c 'trap "" TERM; echo $$; exec sleep 100 >&-' &)"""


class Checkout:
    """A repository whose jobs are shell scripts."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.environment = {"PATH": os.environ["PATH"]}
        self.shell(
            "git init && git config user.name test && git config user.email test@example.com"
            " && echo build > .gitignore && touch tracked && git add . && git commit -m first"
        )
        self.begin_group("first")

    def begin_group(self, name: str) -> None:
        self.group = name
        with (self.root / "jobs.toml").open("a") as table:
            table.write(f'[{name}]\nprotects = "a part"\npaths = ["tracked"]\n')

    def shell(self, script: str) -> str:
        command = ["sh", "-c", script]
        return subprocess.check_output(command, cwd=self.root, env=self.environment, text=True)

    def add(self, name: str, script: str = "", **fields: object) -> None:
        (self.root / f"{name}.sh").write_text(script)
        fields = {"protects": "a purpose", "command": f"sh {name}.sh", "minutes": 1, **fields}
        with (self.root / "jobs.toml").open("a") as table:
            table.write(f"[{self.group}.{name}]\n")
            table.writelines(f"{key} = {json.dumps(value)}\n" for key, value in fields.items())

    def run(self, *arguments: str, **variables: str) -> subprocess.CompletedProcess[str]:
        command = [sys.executable, "-S", "-c", RUNNER, str(self.root), *arguments]
        environment = {**self.environment, **variables}
        return subprocess.run(
            command, cwd=ROOT, env=environment, capture_output=True, text=True, timeout=60
        )

    def record(self, name: str) -> dict[str, Any]:
        return json.loads((self.root / f"build/long/{name}.json").read_text())

    def log(self, name: str) -> str:
        return (self.root / f"build/long/{name}.log").read_text()


@pytest.fixture
def checkout(tmp_path: Path) -> Checkout:
    return Checkout(tmp_path)


def test_each_result_is_recorded_and_no_failure_stops_the_later_jobs(checkout: Checkout) -> None:
    checkout.add("bad", "echo output; echo error >&2; exit 3")
    checkout.add("absent", command="./no-such-program")
    checkout.add("endless", "sleep 100", minutes=0.001)
    checkout.add("good")
    ended = checkout.run()
    assert ended.returncode == 1
    assert "1 of 4 checks passed" in ended.stdout
    assert checkout.log("bad") == "output\nerror\n"
    assert checkout.record("bad")["detail"] == "exit status 3"
    assert checkout.record("absent")["result"] == "failed"
    assert checkout.record("endless")["result"] == "timed out"
    assert checkout.record("good")["result"] == "passed"
    assert checkout.record("good")["tree"]["commit"] == checkout.shell("git rev-parse HEAD").strip()


def test_a_job_passes_only_with_its_whole_summary(checkout: Checkout) -> None:
    checkout.add("full", "echo 3 runs; echo 0 failed", summary=[r"\d+ runs", r"\d+ failed"])
    checkout.add("half", "echo 3 runs", summary=[r"\d+ runs", r"\d+ failed"])
    assert checkout.run().returncode == 1
    assert checkout.record("full")["result"] == "passed"
    assert checkout.record("full")["summary"] == ["3 runs", "0 failed"]
    assert checkout.record("half")["result"] == "no summary"


def test_the_version_of_the_reference_is_recorded(checkout: Checkout) -> None:
    checkout.add("compare", references=["system"])
    program = checkout.root / "redis-server"
    program.write_text("#!/bin/sh\necho Redis server v=1.2.3 sha=0\n")
    program.chmod(0o755)
    checkout.run(PATH=f"{checkout.root}:{os.environ['PATH']}")
    assert checkout.record("compare")["references"] == ["1.2.3"]


def test_the_list_has_every_group(checkout: Checkout) -> None:
    checkout.add("one")
    checkout.begin_group("second")
    checkout.add("two")
    assert checkout.run("--list").stdout == (
        "first: a part\nRun it after a change of: tracked\n  one    1 min  a purpose\n\n"
        "second: a part\nRun it after a change of: tracked\n  two    1 min  a purpose\n\n"
    )


@pytest.mark.parametrize(
    ("arguments", "runs"),
    [("", "a b"), ("second", "c d"), ("d first b", "a b d"), ("--all", "a b c d")],
)
def test_the_first_group_runs_unless_others_are_named(
    checkout: Checkout, arguments: str, runs: str
) -> None:
    for name in "abcd":
        if name == "c":
            checkout.begin_group("second")
        checkout.add(name, f"echo {name} >> build/runs")
    assert checkout.run(*arguments.split()).returncode == 0
    assert checkout.shell("cat build/runs").split() == runs.split()


def test_a_job_cannot_have_the_name_of_a_group(checkout: Checkout) -> None:
    checkout.add("first")
    assert "the name first is used twice" in checkout.run().stderr


def test_the_seeds_come_from_the_commit_and_are_printed(checkout: Checkout) -> None:
    checkout.add("single", command="echo {seed}")
    checkout.add("several", command="echo {3 seeds}")
    seed = int(checkout.shell("git rev-parse --short=7 HEAD"), 16)
    assert f"several: echo {seed}..{seed + 2} >" in checkout.run().stdout
    assert checkout.log("single") == f"{seed}\n"
    assert checkout.log("several") == f"{seed}..{seed + 2}\n"


def test_resuming_repeats_a_job_for_another_seed(checkout: Checkout) -> None:
    checkout.add("several", command="echo {3 seeds}")
    checkout.run()
    checkout.run("--resume", "--seed", "0")
    assert checkout.log("several") == "0..2\n"


@pytest.mark.parametrize(
    ("script", "result", "status"),
    [("echo 0 caught", "measured", 0), ("echo", "no summary", 1), ("exit 1", "failed", 1)],
)
def test_a_measurement_can_fail_but_never_counts_as_passed(
    checkout: Checkout, script: str, result: str, status: int
) -> None:
    checkout.add("good")
    checkout.add("report", script, is_check=False, summary=[r"\d+ caught"])
    ended = checkout.run()
    assert ended.returncode == status
    assert "1 of 1 checks passed" in ended.stdout
    assert checkout.record("report")["result"] == result


def test_only_resuming_skips_a_job_that_has_passed(checkout: Checkout) -> None:
    checkout.add("good", "echo good >> build/runs")
    checkout.add("bad", "echo bad >> build/runs; exit 1")
    checkout.run()
    assert "1 of 2 checks passed" in checkout.run("--resume").stdout
    checkout.run("good")
    assert checkout.shell("cat build/runs").split() == ["good", "bad", "bad", "good"]


@pytest.mark.parametrize(
    "change",
    [
        "echo new > tracked",
        "echo new > untracked",
        "git commit --allow-empty -m second",
        "echo damaged > build/long/good.json",
    ],
)
def test_resuming_repeats_a_job_after_a_change(checkout: Checkout, change: str) -> None:
    checkout.add("good", "echo good >> build/runs")
    checkout.shell("echo old > tracked; echo old > untracked")
    checkout.run()
    checkout.shell(change)
    checkout.run("--resume")
    assert checkout.shell("cat build/runs").split() == ["good", "good"]


def test_resuming_repeats_a_job_during_which_the_tree_changed(checkout: Checkout) -> None:
    checkout.add("edit", "echo new > tracked")
    assert "changed during the job" in checkout.run().stdout
    checkout.shell("git checkout tracked")
    checkout.run("--resume")
    assert checkout.shell("cat tracked") == "new\n"


def test_a_job_does_not_pass_without_its_variable(checkout: Checkout) -> None:
    checkout.add("needy", command="printf %s $FOLDER/file", variables=["FOLDER"])
    ended = checkout.run()
    assert ended.returncode == 1
    assert "set FOLDER" in ended.stdout
    assert checkout.run("--resume", FOLDER="two words").returncode == 0
    assert checkout.log("needy") == "two words/file"


def test_the_arguments_of_make_do_not_reach_a_job(checkout: Checkout) -> None:
    checkout.add("show", command="env")
    checkout.run(ARGS="show", MAKEFLAGS="-- ARGS=show")
    assert "ARGS" not in checkout.log("show")


def test_a_daemon_does_not_outlive_its_job(checkout: Checkout) -> None:
    checkout.add("parent", DAEMON)
    assert checkout.run().returncode == 0
    with pytest.raises(ProcessLookupError):
        os.kill(int(checkout.log("parent")), 0)


@pytest.mark.parametrize("stop", [signal.SIGINT, signal.SIGTERM])
def test_a_signal_stops_the_run_with_all_descendants(checkout: Checkout, stop: int) -> None:
    checkout.add("parent", f"{DAEMON}; kill -{stop:d} $PPID; exec sleep 100")
    checkout.add("later")
    ended = checkout.run()
    assert ended.returncode == 128 + stop
    assert "later   not run" in ended.stdout
    assert checkout.record("parent")["result"] == "interrupted"
    with pytest.raises(ProcessLookupError):
        os.kill(int(checkout.log("parent")), 0)


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({}, "unknown group or job: other"),
        ({"command": "run {seeds}"}, "job one: braces must have the form"),
        ({"minutes": "5"}, "job one: minutes must be a positive number"),
        ({"command": ""}, "job one: command must be a command line"),
        ({"summary": "text"}, "job one: summary must be a list"),
        ({"summary": ["("]}, "job one: missing )"),
        ({"limit": 5}, "'limit'"),
    ],
)
def test_a_mistake_is_reported_before_any_job_runs(
    checkout: Checkout, fields: dict[str, Any], message: str
) -> None:
    checkout.add("one", **fields)
    ended = checkout.run("one", "other")
    assert ended.returncode == 2
    assert message in ended.stderr
    assert not (checkout.root / "build").exists()
