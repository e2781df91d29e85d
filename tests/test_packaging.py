"""The wheel: one top-level package, built without symbolic links and usable beside other names."""

from __future__ import annotations

import shutil
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

from tests.support import ROOT


@pytest.mark.slow
@pytest.mark.pure
def test_wheel_from_a_checkout_without_symbolic_links(tmp_path: Path) -> None:
    checkout, installed, work = tmp_path / "checkout", tmp_path / "installed", tmp_path / "work"
    for folder in ("pyredis", "sentinel", "cluster", "tests"):
        ignored = shutil.ignore_patterns("__pycache__")
        shutil.copytree(ROOT / folder, checkout / folder, symlinks=True, ignore=ignored)
    for name in ("pyproject.toml", "setup.py", "README.md", "LICENSE"):
        shutil.copy(ROOT / name, checkout)
    for name in ("sentinel", "cluster"):  # as git checks a link out on Windows
        (checkout / "pyredis" / name).unlink()
        (checkout / "pyredis" / name).write_text(f"../{name}")
    command = [sys.executable, "-m", "pip", "wheel", "--quiet", "--no-deps", "."]
    subprocess.run(command, cwd=checkout, check=True)

    (wheel,) = checkout.glob("*.whl")
    with zipfile.ZipFile(wheel) as archive:
        archive.extractall(installed)
    assert {path.name for path in installed.iterdir() if path.suffix != ".dist-info"} == {"pyredis"}
    for source in ("pyredis", "sentinel", "cluster"):
        target = installed / source if source == "pyredis" else installed / "pyredis" / source
        for path in (checkout / source).rglob("*.*"):
            assert (target / path.relative_to(checkout / source)).exists(), path

    work.mkdir()
    for name in ("sentinel", "cluster"):
        (work / f"{name}.py").write_text("raise SystemExit('the user module was imported')")
    program = (
        f"import sys; sys.path.insert(1, {str(installed)!r})\n"
        "import pyredis.cluster.server.process, pyredis.sentinel.server.process, pyredis.lab.cli\n"
        "print(pyredis.cluster.__file__)"
    )
    output = subprocess.check_output([sys.executable, "-c", program], cwd=work, text=True)
    assert output.startswith(str(installed))


def test_older_python_is_told_which_version_is_needed() -> None:
    program = (
        "import setuptools, runpy, sys; sys.version_info = (3, 10); runpy.run_path('setup.py')"
    )
    pytest.importorskip("setuptools")
    done = subprocess.run([sys.executable, "-c", program], cwd=ROOT, capture_output=True, text=True)
    assert done.stderr.startswith("pyredis needs Python 3.11 or newer")
