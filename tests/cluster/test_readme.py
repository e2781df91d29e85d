"""The README and the reference match the code: diagrams, files and functions."""

import re
from enum import Enum
from pathlib import Path

from pyredis import cluster
from pyredis.cluster.model import failover
from pyredis.cluster.rules import health
from tests.support import ROOT
from tests.support.reading_order import unlisted_or_missing

PATH = Path(cluster.__file__).with_name("README.md")
README = PATH.read_text()


def diagram(name: str, table: dict[Enum, tuple[Enum, ...]]) -> list[str]:
    """Format a transition table with one line for each state."""
    return [
        f"{name:<11} {state.name} -> {', '.join(other.name for other in others)}"
        for state, others in table.items()
    ]


def test_states() -> None:
    lines = diagram("health", dict(health.TRANSITIONS))
    lines += diagram("manual", dict(failover.TRANSITIONS))
    assert "\n".join(lines) in README


def test_the_reading_order_lists_exactly_the_existing_files() -> None:
    assert not unlisted_or_missing(PATH.parent), "update the list in the folder's __init__.py"


def test_the_functions_in_the_reference_exist() -> None:
    page = ROOT / "docs/reference/cluster.md"
    functions = re.findall(r"\]\(([\w./]+\.py)\): `(\w+)`", page.read_text())
    assert functions
    for path, name in functions:
        assert f"\ndef {name}(" in (page.parent / path).read_text(), name
