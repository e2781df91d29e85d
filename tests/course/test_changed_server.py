"""The lab in a checkout whose server a student has edited."""

import json
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyredis.course.web.api import with_course
from pyredis.lab.tracebacks import PACKAGES
from pyredis.lab.web.api import Sandbox
from pyredis.sentinel.rules import election
from pyredis.tools import checkout, cli
from pyredis.tools.lab import main, web
from tests.support import ROOT

pytestmark = [
    pytest.mark.slow,
    pytest.mark.needs("git"),
    pytest.mark.unix("the copy has symbolic links"),
]

FILE = "sentinel/rules/election.py"
STATEMENT = "return len(group.peers) + 1"


def git(folder: Path, command: str) -> None:
    environment = {"PATH": os.environ["PATH"]}  # without the developer's own settings
    author = ["-c", "user.name=A", "-c", "user.email=a@example.org"]
    subprocess.run(["git", *author, *command.split()], cwd=folder, env=environment, check=True)


@pytest.fixture(scope="module")
def repository(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("clone")
    for package in PACKAGES:
        shutil.copytree(ROOT / package, folder / package, symlinks=True)
    for command in ("init -qb course", "add sentinel/*.py", "commit -qm A", "switch -t -c mine"):
        git(folder, command)
    return folder


@pytest.fixture
def clone(repository: Path) -> Iterator[Path]:
    yield repository
    git(repository, "reset -q --hard course")


def edit(clone: Path, new: str, old: str = STATEMENT, file: str = FILE) -> int:
    """Replace a text in a file, and return the number of its line."""
    before, after = (clone / file).read_text("utf-8").split(old)
    (clone / file).write_text(before + new + after, "utf-8")
    return before.count("\n") + 1


def lab(clone: Path, command: str) -> str:
    words = [sys.executable, "-m", "pyredis", "lab", *command.split()]
    environment = os.environ | {"PYTHONDONTWRITEBYTECODE": ""}
    done = subprocess.run(words, cwd=clone, env=environment, capture_output=True, text=True)
    return done.stderr + done.stdout


@pytest.mark.parametrize(
    "mistake", ["return 1 1", "return misspelled", "raise KeyboardInterrupt", "pass\nat_import"]
)
def test_an_error_has_the_students_file_and_line(clone: Path, mistake: str) -> None:
    line = edit(clone, mistake) + mistake.count("\n")
    printed = lab(clone, "run first-failover")
    assert f'{FILE}", line {line}' in printed
    assert "pyredis/lab/" not in printed
    assert "and later" not in printed


def test_runs_that_an_exception_has_stopped_are_not_compared(clone: Path) -> None:
    file = "sentinel/rules/failover.py"
    line = edit(clone, "misspelled", "eligible[0]", file)
    printed = lab(clone, "compare first-failover --vary quorum=1,2 --seeds 2")
    assert "most lost" not in printed
    assert printed.count(f'{file}", line {line}') == 1


def test_the_summary_names_the_replica_that_the_changed_rule_selects(clone: Path) -> None:
    edit(clone, "eligible[1]", "eligible[0]", "sentinel/rules/failover.py")
    printed = lab(clone, "run first-failover --no-causes")
    selected, promoted = re.findall(r"(?:selected|NO ONE to) (n\d)", printed)
    assert selected == promoted


def test_an_exception_at_the_start_stops_the_run(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("pyredis.cluster.rules.cron.run", lambda cluster: cluster.misspelled)
    assert main(["run", "cluster/minority-stops"]) == 1
    printed = capsys.readouterr().out
    assert "at 0s the exception stopped the run" in printed
    assert set(re.findall(r"(\d+\.\d+) s  ", printed)) == {"0.000"}


def test_a_committed_edit_is_named_with_a_way_back_that_works(clone: Path) -> None:
    line = edit(clone, "return 1")
    git(clone, "commit -qam B")
    edits, way_back, *_ = lab(clone, "list lessons").splitlines()
    assert edits == f"The server is changed: {FILE}, line {line}."
    git(clone, way_back.partition(": git ")[2])
    assert "is changed" not in lab(clone, "list lessons")


def test_an_edit_within_the_same_second_runs(clone: Path) -> None:
    old = STATEMENT
    for fraction, name in ((0.25, "first"), (0.75, "other")):
        edit(clone, f"pass\n{name}", old)
        old = f"pass\n{name}"
        os.utime(clone / FILE, (0, 1000 + fraction))
        assert f"name '{name}' is not defined" in lab(clone, "run first-failover")
        for bytecode in clone.glob("sentinel/rules/__pycache__/election.*"):
            os.utime(bytecode, (0, 1000.5))


def test_another_copy_refuses_to_ignore_an_edit(
    clone: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.chdir(clone / "sentinel")
    assert checkout.run_lab(lambda: 0, "lab") == 0
    edit(clone, "return 1")
    assert cli.main(["lab", "run", "first-failover"], "pyredis") == 2
    assert f"{FILE} in this checkout would be ignored" in capsys.readouterr().err


def test_an_open_page_asks_for_a_restart(clone: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(checkout, "ROOT", clone)
    with web._listen(Sandbox(), 0) as server:
        assert "error" not in json.loads(server.answer({"type": "open"}))
        edit(clone, "return 1")
        assert f"{FILE} has changed" in json.loads(server.answer({"type": "open"}))["error"]


def test_a_run_that_differs_gets_no_prepared_text(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(election, "count_voters", lambda group: 1)
    monkeypatch.setattr("pyredis.course.experiments.finish", lambda causes: None)  # saves time
    main(["lesson", "pitfall/1", "--text"])
    printed = capsys.readouterr().out
    assert "DIFFERS" in printed
    assert "Why not" not in printed
    request = {"type": "experiment", "kind": "lesson", "number": 7, "name": "machine"}
    response = with_course(Sandbox()).handle({**request, "answers": {}})
    assert response["differences"]
    assert not response["scenes"]
