"""The tables of docs/stability.md have all stable names, and no others."""

import re
import tomllib
from collections.abc import Iterable
from pathlib import Path

import pytest

from compat.omissions import NOT_IN_REDIS
from pyredis import testing
from pyredis.config.table import BY_NAME
from pyredis.testing import plugin
from tests.support import ROOT

pytestmark = [pytest.mark.slow, pytest.mark.ci]


def public_names() -> dict[str, Iterable[str]]:
    """Return the names of the server and of pyredis.testing, by the first cell of their row."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["project"]
    source = Path(plugin.__file__).read_text("utf-8")
    return {
        "Python names": [*testing._MODULE_OF, "aioredis"],
        "programs": project["scripts"],
        "directives of pyredis": BY_NAME.keys() & NOT_IN_REDIS["pyredis"].split(),
        "fixtures of pytest": [name for name in vars(plugin) if name.startswith("pyredis_")],
        "markers of pytest": re.findall(r'"markers",\s*"(\w+)', source),
        "options of pytest": re.findall(r'\.add(?:option|ini)\(\s*"([\w-]+)', source),
    }


def test_the_page_lists_the_public_names() -> None:
    tables = (ROOT / "docs/stability.md").read_text("utf-8")
    rows = re.findall(r"(?m)^\| (.*) \| (`.*`) \|$", tables)
    listed = {kind: sorted(re.findall(r"`(.*?)`", names)) for kind, names in rows}
    assert listed == {kind: sorted(names) for kind, names in public_names().items()}
