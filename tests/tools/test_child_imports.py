"""No child process imports a module from the current folder, or from a folder with data."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from pyredis import local
from pyredis.base.system.interpreter import safe_path
from pyredis.tools import cli

WORKERS = """
import multiprocessing
from pyredis.lab.simulator import map_seeds
if __name__ != "__mp_main__":  # Each worker imports this script under that name.
    multiprocessing.set_start_method("spawn")  # the default on macOS and Windows
    assert list(map_seeds(abs, [-1, -2], jobs=2)) == [1, 2]
"""


@pytest.fixture(autouse=True)
def hostile_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Enter a folder whose modules end any process that imports them."""
    for name in ("pyredis", "multiprocessing", "queue", "random", "secrets", "signal", "token"):
        (tmp_path / f"{name}.py").write_text(f"raise SystemExit('{name}.py has run')")
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("PYTHONSAFEPATH", raising=False)


@pytest.mark.parametrize("program", [local.PYREDIS, local.PYREDIS_SENTINEL])
def test_servers(program: local.Program) -> None:
    subprocess.run([*program, "--version"], check=True)


@pytest.mark.gate
def test_up_in_the_background(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    assert cli.main(["up", "-d", "--keep=.", f"--port={local.free_group_port()}"], "pyredis") == 0
    assert cli.main(["up", "stop"], "pyredis") == 0


@pytest.mark.gate
def test_workers_of_the_lab(tmp_path_factory: pytest.TempPathFactory) -> None:
    # Like the program ``pyredis``, this script is in another folder, and runs without -P.
    script = tmp_path_factory.mktemp("bin") / "program"
    script.write_text(WORKERS)
    subprocess.run([sys.executable, script], check=True)


def test_the_environment_is_restored() -> None:
    with safe_path():
        with safe_path():
            pass
        assert "PYTHONSAFEPATH" in os.environ
    assert "PYTHONSAFEPATH" not in os.environ
