"""Fixtures for the tests of the tools."""

import os
import shutil
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from tests.support import ROOT
from tests.tools.shell import Shell
from tests.tools.up import Start, Up


@pytest.fixture
def shell(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Shell]:
    """Plays a transcript; see ``shell.py``."""
    umask = os.umask(0o022)  # transcripts show which files are private
    yield Shell(tmp_path, monkeypatch)
    os.umask(umask)


@pytest.fixture(scope="session")
def node_project(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder in which ioredis is installed."""
    folder = tmp_path_factory.mktemp("node")
    shutil.copy(ROOT / "examples/shop/package.json", folder)
    subprocess.run(
        ["npm", "install", "--silent", "--no-audit", "--no-fund"], cwd=folder, check=True
    )
    return folder


@pytest.fixture
def start(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Start]:
    """A factory for groups that are stopped after the test; commands see only these groups."""
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    started = []

    def start(*arguments: str, port: int = 0, launcher: Sequence[str] = ()) -> Up:
        started.append(Up(tmp_path, *arguments, port=port, launcher=launcher))
        started[-1].wait_for("const r = ")
        return started[-1]

    yield start
    for each in started:
        each.close()
