"""The diagrams of the README come from the tables in the code."""

from __future__ import annotations

import re
from enum import Enum
from pathlib import Path

from pyredis import cluster
from pyredis.cluster.model import failover
from pyredis.cluster.rules import health

README = Path(cluster.__file__).with_name("README.md").read_text()


def diagram(name: str, table: dict[Enum, tuple[Enum, ...]]) -> list[str]:
    """A line for each state."""
    return [
        f"{name:<11} {state.name} -> {', '.join(other.name for other in others)}"
        for state, others in table.items()
    ]


def test_states() -> None:
    lines = diagram("health", dict(health.TRANSITIONS))
    lines += diagram("manual", dict(failover.TRANSITIONS))
    assert "\n".join(lines) in README


def test_every_file_is_in_the_reading_order() -> None:
    folder = Path(cluster.__file__).parent
    names = {path.name for path in folder.glob("*.py")} - {"__init__.py"}
    assert not {name for name in names if f"`{name}`" not in README}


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
