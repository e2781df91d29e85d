"""Fixtures for the tests of ``pyredis.testing``."""

import os
import subprocess
import sys
import textwrap
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
import time_machine

from pyredis.testing import clock

RunPytest = Callable[..., subprocess.CompletedProcess[str]]


@pytest.fixture
def stopped_clocks(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Stop both clocks of all servers, so that only ``time.advance`` moves them."""
    monkeypatch.setattr(clock, "real_ns", lambda: 10**12)
    with time_machine.travel(1_800_000_000.0, tick=False):
        yield


@pytest.fixture
def run_pytest_here(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> RunPytest:
    """Like ``run_pytest``, but in this process, which is much cheaper and ignores warnings."""
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    monkeypatch.setenv("PYTEST_ADDOPTS", "")

    def run(source: str, *options: str) -> subprocess.CompletedProcess[str]:
        path = tmp_path / "test_program.py"
        path.write_text(textwrap.dedent(source))
        command = [str(path), "-ppyredis.testing.plugin", "-pno:unraisableexception", "-rs"]
        command += ["--strict-markers", "--assert=plain", "--capture=sys", *options]
        try:
            status = pytest.main(command)
        finally:
            sys.modules.pop(path.stem, None)
        return subprocess.CompletedProcess(command, status, "".join(capsys.readouterr()))

    monkeypatch.syspath_prepend(tmp_path)
    return run


@pytest.fixture
def run_pytest(tmp_path: Path) -> RunPytest:
    """Run pytest on a file with the given source. Any warning, such as a leaked socket, fails."""

    def run(source: str, *options: str, first_plugin: str = "") -> subprocess.CompletedProcess[str]:
        (tmp_path / "test_program.py").write_text(textwrap.dedent(source))
        (tmp_path / "first.py").write_text(first_plugin)
        command = [sys.executable, "-m", "pytest", "-pfirst", "-ppyredis.testing.plugin", "-Werror"]
        return subprocess.run(
            [*command, "--strict-markers", "-rs", f"--basetemp={tmp_path / 'temp'}", *options],
            cwd=tmp_path,
            env=os.environ | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTEST_ADDOPTS": ""},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=100,
        )

    return run
