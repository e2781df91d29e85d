"""Servers that also have the commands of the example type in ``tally.py``."""

import pytest

from pyredis.commands import table
from pyredis.protocol.specs.registry import catalog_of
from tests.data.datatypes import tally


@pytest.fixture(autouse=True)
def tally_commands(monkeypatch: pytest.MonkeyPatch) -> None:
    catalog = catalog_of(*table.command_modules(), tally)
    monkeypatch.setattr(table, "command_catalog", lambda: catalog)
