"""What ``make`` prints before anything is installed."""

from __future__ import annotations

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
[ "$1" = --version ] && echo "Python {version}" || echo "$0 $*" >> log
"""


def make(folder: Path, *arguments: str, **pythons: str) -> subprocess.CompletedProcess[str]:
    """Run make with only the given Pythons on PATH, logging their calls to ``folder/log``."""
    commands = folder / "commands"
    commands.mkdir(exist_ok=True)
    for name in ("make", "sh", "awk", "mkdir", "touch", "rm"):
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


@pytest.mark.parametrize("found", ["Python 3.10.12", "Python 2.7.18", "not there"])
def test_old_python_is_reported_in_one_line(tmp_path: Path, found: str) -> None:
    pythons = {} if found == "not there" else {"python3": found.split()[1]}
    end = make(tmp_path, "run", **pythons)
    output = end.stderr.splitlines()
    assert end.returncode == 2
    assert output[0].startswith(f"pyredis needs Python 3.11 or newer; python3 is {found}.")
    assert len(output) == 2, "the second line comes from make itself"
    assert not (tmp_path / ".venv").exists()


def test_a_newer_python_is_found(tmp_path: Path) -> None:
    output = make(tmp_path, "run", python3="3.10.12", python3_12="3.12.1").stdout
    assert output.startswith("Setting up .venv with python3.12. ")
    assert "-m venv --clear .venv" in (tmp_path / "log").read_text()


def test_explicitly_named_python_takes_precedence(tmp_path: Path) -> None:
    end = make(tmp_path, "run", "PYTHON=python3.11", python3_11="3.11.2", python3_12="3.12.1")
    assert end.stdout.startswith("Setting up .venv with python3.11. ")


def test_clean_removes_the_data(tmp_path: Path) -> None:
    (tmp_path / "data/6379").mkdir(parents=True)
    assert make(tmp_path, "clean").returncode == 0
    assert sorted(os.listdir(tmp_path)) == ["Makefile", "commands", "pyproject.toml"]
