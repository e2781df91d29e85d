"""Servers that also have the commands of the example type in ``tally.py``."""

from __future__ import annotations

import pytest

from pyredis.commands import table
from tests.data.datatypes import tally


@pytest.fixture(autouse=True)
def tally_commands(monkeypatch: pytest.MonkeyPatch) -> None:
    modules = (*table.command_modules(), tally)
    monkeypatch.setattr(table, "command_modules", lambda: modules)
