"""The tables of docs/stability.md have all public names, and no others."""

from __future__ import annotations

import argparse
import re
import tomllib
from collections.abc import Iterable
from pathlib import Path

import pytest

from compat.omissions import NOT_IN_REDIS
from pyredis import caching, local, testing
from pyredis.config.table import BY_NAME
from pyredis.lab import cli as lab
from pyredis.testing import plugin
from pyredis.tools import cli
from tests.support import ROOT

pytestmark = [pytest.mark.slow, pytest.mark.gate]


def public_names() -> dict[str, Iterable[str]]:
    """Return the names that the code offers, by the first cell of their row."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]
    [commands] = (
        action.choices
        for action in lab._parser("lab")._actions
        if isinstance(action, argparse._SubParsersAction)
    )
    source = Path(plugin.__file__).read_text("utf-8")
    return {
        "`pyredis.caching`": caching.__all__,
        "`pyredis.local`": local.__all__,
        "`pyredis.testing`": [*testing._MODULE_OF, "aioredis"],
        "programs": project["scripts"],
        "commands of `pyredis`": cli.COMMANDS,
        "commands of `pyredis lab`": commands,
        "directives of pyredis": BY_NAME.keys() & NOT_IN_REDIS["pyredis"].split(),
        "fixtures of pytest": [name for name in vars(plugin) if name.startswith("pyredis_")],
        "markers of pytest": re.findall(r'"markers",\s*"(\w+)', source),
        "options of pytest": re.findall(r'\.add(?:option|ini)\(\s*"([\w-]+)', source),
    }


def test_the_page_lists_the_public_names() -> None:
    tables = (ROOT / "docs/stability.md").read_text("utf-8").partition("## File formats")[0]
    rows = re.findall(r"(?m)^\| (.*) \| (`.*`) \|$", tables)
    listed = {kind: sorted(re.findall(r"`(.*?)`", names)) for kind, names in rows}
    assert listed == {kind: sorted(names) for kind, names in public_names().items()}
