"""No child process imports a module from the current folder, or from a folder with data."""

import os
import subprocess
import sys
from functools import partial
from pathlib import Path
from unittest import mock

import pytest

from pyredis import local
from pyredis.base.system.interpreter import child_environment, safe_path
from pyredis.course.exercises.isolation import Limits, limited_steps
from pyredis.testing.session.parent import SessionServer
from pyredis.tools import cli
from pyredis.tools.up import control, programs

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


@pytest.mark.ci
def test_up_in_the_background(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    assert cli.main(["up", "-d", "--keep=.", f"--port={local.free_group_port()}"], "pyredis") == 0
    assert cli.main(["up", "stop"], "pyredis") == 0


@pytest.mark.ci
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


@pytest.fixture(params=["absolute", "relative", "left"])
def searched_folder(
    request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> list[str]:
    """Return a module path that begins with the hostile folder, as Python or pytest may set it."""
    if request.param == "left":  # Only the standard library is protected from other folders.
        (tmp_path / "pyredis.py").unlink()
        monkeypatch.chdir(tmp_path.parent)
    return ["" if request.param == "relative" else str(tmp_path), *sys.path]


@pytest.mark.ci
def test_the_server_of_a_pytest_session(searched_folder: list[str]) -> None:
    with mock.patch("sys.path", searched_folder):
        server = SessionServer([])
    server.stop()


@pytest.mark.ci
def test_the_steps_of_a_grader(searched_folder: list[str]) -> None:
    with mock.patch("sys.path", searched_folder):
        steps = list(limited_steps(partial(iter, [1, 2]), Limits(20, 1024)))
    assert steps == [1, 2]


@pytest.mark.ci
@pytest.mark.unix("the launcher is a shell script")
def test_the_programs_for_a_command(searched_folder: list[str], tmp_path: Path) -> None:
    with mock.patch("sys.path", searched_folder):
        folder = programs.install(tmp_path, {control.HOME_VARIABLE: str(tmp_path)})
    subprocess.run([folder / "redis-server", "--version"], check=True)


def test_a_checkout_is_searched_only_if_the_parent_does(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("PYTHONPATH", raising=False)
    checkout = str(Path(local.__file__).parents[2])
    with mock.patch("sys.path", [checkout]):
        assert child_environment({})["PYTHONPATH"] == checkout
    with mock.patch("sys.path", []):
        assert child_environment({})["PYTHONPATH"] == ""
