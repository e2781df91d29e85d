"""What ``make`` prints before anything is installed."""

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.support import ROOT

pytestmark = [
    pytest.mark.skipif(shutil.which("make") is None, reason="there is no make here"),
    pytest.mark.unix("shell scripts stand in for Python"),
]

PYTHON = """#!/bin/sh
echo "$0 $*" >> "$HOME/log"
case "$*" in
    --version) echo "Python {version}";;
    "-m venv "*) mkdir -p .venv/bin; cp "$0" .venv/bin/python;;
esac
"""


def make(folder: Path, *arguments: str, **pythons: str) -> subprocess.CompletedProcess[str]:
    """Run make with only the given Pythons on PATH, logging their calls to ``folder/log``."""
    commands = folder / "commands"
    commands.mkdir(exist_ok=True)
    for name in ("make", "sh", "awk", "mkdir", "touch", "rm", "cp", "grep"):
        (commands / name).unlink(missing_ok=True)
        (commands / name).symlink_to(shutil.which(name) or name)
    for name, version in pythons.items():
        path = commands / name.replace("_", ".")
        path.write_text(PYTHON.format(version=version))
        path.chmod(0o755)
    for name in ("Makefile", "pyproject.toml"):
        shutil.copy(ROOT / name, folder / name)
    return subprocess.run(
        ["make", *arguments],
        cwd=folder,
        env={"PATH": str(commands), "HOME": str(folder)},
        capture_output=True,
        text=True,
        timeout=30,
        check=False,
    )


def test_help_lists_every_target(tmp_path: Path) -> None:
    text = (ROOT / "Makefile").read_text().replace("\\\n", "")
    (phony,) = re.findall(r"^\.PHONY: (.*)$", text, re.MULTILINE)
    output = make(tmp_path).stdout
    assert [line.split()[0] for line in output.splitlines()[1:]] == phony.split()
    assert "PORT=" in output
    assert "ARGS=" in output
    assert make(tmp_path, "help").stdout == output


@pytest.mark.parametrize("found", ["Python 3.13.1", "Python 2.7.18", "not there"])
def test_old_python_is_reported_in_one_line(tmp_path: Path, found: str) -> None:
    pythons = {} if found == "not there" else {"python3": found.split()[1]}
    end = make(tmp_path, "run", **pythons)
    output = end.stderr.splitlines()
    assert end.returncode == 2
    assert output[0].startswith(f"pyredis needs Python 3.14 or newer; python3 is {found}.")
    assert len(output) == 2, "the second line comes from make itself"
    assert not (tmp_path / ".venv").exists()


def test_a_newer_python_is_found(tmp_path: Path) -> None:
    output = make(tmp_path, "run", python3="3.13.1", python3_14="3.14.2").stdout
    assert output.startswith("Setting up .venv with python3.14. ")
    assert "-m venv --clear .venv" in (tmp_path / "log").read_text()


def test_explicitly_named_python_takes_precedence(tmp_path: Path) -> None:
    end = make(tmp_path, "run", "PYTHON=mine", mine="3.14.1", python3_14="3.14.2")
    assert end.stdout.startswith("Setting up .venv with mine. ")


@pytest.mark.parametrize(("own", "other"), [("3.15.1", "3.14.2"), ("3.14.2", "3.15.1")])
def test_the_own_python_is_preferred(tmp_path: Path, own: str, other: str) -> None:
    end = make(tmp_path, "test", python3=own, python3_14=other, python3_15=other)
    assert end.stdout.startswith("Setting up .venv with python3. ")
    assert end.returncode == 0


def test_pyenv_need_not_have_the_version_of_the_checkout(tmp_path: Path) -> None:
    (tmp_path / "commands").mkdir()
    shim, real = tmp_path / "commands/python3", tmp_path / "commands/real"
    shim.write_text(f"#!/bin/sh\n[ ! -e Makefile ] && echo {real}\n")
    shim.chmod(0o755)
    end = make(tmp_path, "test", real="3.15.1")
    assert end.stdout.startswith(f"Setting up .venv with {real}. ")


def test_clean_removes_the_data(tmp_path: Path) -> None:
    (tmp_path / "data/6379").mkdir(parents=True)
    assert make(tmp_path, "clean").returncode == 0
    assert sorted(os.listdir(tmp_path)) == ["Makefile", "commands", "pyproject.toml"]
