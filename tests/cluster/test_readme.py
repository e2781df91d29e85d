"""The README matches the code: state diagrams, files, functions and the names of tests."""

from __future__ import annotations

import re
from enum import Enum
from pathlib import Path

from pyredis import cluster
from pyredis.cluster.model import failover
from pyredis.cluster.rules import health

README = Path(cluster.__file__).with_name("README.md").read_text()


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
    names = {str(path.relative_to(folder)) for path in paths if path.name != "__init__.py"}
    assert not {name for name in names if f"`{name}`" not in README}
    assert set(re.findall(r"`((?:model|rules|server)/\w+\.py)`", README)) <= names


def test_the_functions_and_links_in_the_readme_exist() -> None:
    folder = Path(cluster.__file__).parent
    functions = re.findall(r"\]\(([\w/]+\.py)\): `(\w+)`", README)
    assert functions
    for path, name in functions:
        assert f"\ndef {name}(" in (folder / path).read_text(), name
    for path in re.findall(r"\]\((\w[^)#]*)", README):
        assert (folder / path).exists(), path


def test_every_difference_from_redis_names_attacks_that_exist() -> None:
    section = README.partition("## Differences from Redis")[2].partition("\n## ")[0]
    _, *rows = [line.split(" | ") for line in section.splitlines() if line.startswith("| ")]
    assert rows
    here = Path(__file__).parent
    for *_, attacks in rows:
        names = re.findall(r"`([^`]+)`", attacks)
        assert names, attacks
        for name in names:
            module, _, function = name.partition("::")
            if function:
                assert f"\ndef {function}(" in (here / f"{module}.py").read_text(), name
            else:
                assert (here / "scenarios" / name).is_file(), name
