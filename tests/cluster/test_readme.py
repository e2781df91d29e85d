"""The README matches the code: diagrams, files, functions and the figures of the extensions."""

from __future__ import annotations

import os
import re
from enum import Enum
from pathlib import Path
from statistics import median_low

import pytest

from pyredis import cluster
from pyredis.cluster.model import failover
from pyredis.cluster.rules import health
from pyredis.config.ha_extensions import ALL, CLUSTER, show
from pyredis.lab.cluster.kind import CLUSTERS
from pyredis.lab.compare import measure
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.simulator import Runner
from pyredis.tools.lab import SHIPPED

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
    assert set(re.findall(r"`((?:model|rules|extensions|server)/\w+\.py)`", README)) <= names


def test_the_functions_and_links_in_the_readme_exist() -> None:
    folder = Path(cluster.__file__).parent
    functions = re.findall(r"\]\(([\w/]+\.py)\): `(\w+)`", README)
    assert functions
    for path, name in functions:
        assert f"\ndef {name}(" in (folder / path).read_text(), name
    for path in re.findall(r"\]\((?!https:)(\w[^)#]*)", README):
        assert (folder / path).exists(), path


def figures(name: str, selected: frozenset[str]) -> tuple[int, float]:
    """Return the median lost writes and seconds of outage in the scenario of an extension."""
    text = (SHIPPED / "cluster-extensions" / f"{name}.txt").read_text()
    scenario = parse_scenario(f"{text}config *: ha-extensions {show(selected)}\n")
    runs = list(measure(Runner(CLUSTERS), scenario, (1, 2, 3)))
    assert not [run.violation for run in runs if run.violation]
    return median_low(run.lost for run in runs), median_low(run.outage_us for run in runs) / 1e6


@pytest.mark.slow
@pytest.mark.parametrize("name", CLUSTER)
def test_each_extension_gains_what_the_table_says(name: str) -> None:
    without, with_all = figures(name, ALL - {name}), figures(name, ALL)
    assert with_all < without, f"in its scenario, {name} must save writes, or time"
    cells = " | ".join(f"{lost} | {outage_s:.1f} s" for lost, outage_s in (without, with_all))
    row = re.search(rf"(?m)^(\| `{name}` [^|]+\|[^|]+\|)(.*)$", PATH.read_text())
    assert row is not None
    if os.environ.get("REWRITE"):
        PATH.write_text(PATH.read_text().replace(row[0], f"{row[1]} {cells} |"))
    else:
        assert row[2] == f" {cells} |", "REWRITE=1 updates the table"
