"""Fixtures for the tests of the tools."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.tools.shell import Shell


@pytest.fixture
def shell(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Shell]:
    """Plays a transcript; see ``shell.py``."""
    umask = os.umask(0o022)  # transcripts show which files are private
    yield Shell(tmp_path, monkeypatch)
    os.umask(umask)
