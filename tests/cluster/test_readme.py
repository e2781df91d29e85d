"""The README matches the code: diagrams, files and functions."""

from __future__ import annotations

import re
from enum import Enum
from pathlib import Path

from pyredis import cluster
from pyredis.cluster.model import failover
from pyredis.cluster.rules import health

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
    folder = Path(cluster.__file__).parent
    paths = [*folder.glob("*.py"), *folder.glob("*/*.py")]
    names = {path.relative_to(folder).as_posix() for path in paths if path.name != "__init__.py"}
    missing = {name for name in names if f"`{name}`" not in README}
    assert not missing, "add these to cluster/README.md"
    listed = re.findall(r"`((?:model|rules|extensions|server|migration)/\w+\.py)`", README)
    assert set(listed) <= names


def test_the_functions_and_links_in_the_readme_exist() -> None:
    folder = Path(cluster.__file__).parent
    functions = re.findall(r"\]\(([\w/]+\.py)\): `(\w+)`", README)
    assert functions
    for path, name in functions:
        assert f"\ndef {name}(" in (folder / path).read_text(), name
    for path in re.findall(r"\]\((?!https:)(\w[^)#]*)", README):
        assert (folder / path).exists(), path
