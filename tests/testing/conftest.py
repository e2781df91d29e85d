"""Fixtures for the tests of ``pyredis.testing``."""

from __future__ import annotations

import os
import subprocess
import sys
import textwrap
from collections.abc import Callable
from pathlib import Path

import pytest

RunPytest = Callable[..., subprocess.CompletedProcess[str]]


@pytest.fixture
def run_pytest(tmp_path: Path) -> RunPytest:
    """Run pytest on a file with the given source. Any warning, such as a leaked socket, fails."""

    def run(source: str, *options: str) -> subprocess.CompletedProcess[str]:
        (tmp_path / "test_program.py").write_text(textwrap.dedent(source))
        command = [sys.executable, "-m", "pytest", "-p", "pyredis.testing.plugin", "-W", "error"]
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
