"""Each extension earns its place, and the README's table has the simulator's figures.

``REWRITE=1`` writes the figures anew.
"""

from __future__ import annotations

import os
import re
from statistics import median

import pytest

from pyredis.config import ha_extensions
from pyredis.lab.compare import measure
from pyredis.lab.sentinel.kind import SENTINELS
from pyredis.lab.simulator import Runner
from pyredis.tools.lab.files import read_scenario
from tests.support import ROOT

README = ROOT / "sentinel" / "README.md"
SEEDS = (1, 2, 3)
CELL = r" (\d+), ([\d.]+) s\+? \|"


def figures(name: str, extensions: str) -> tuple[int, float, bool]:
    """Return the medians of lost writes and seconds without service, and whether that ends."""
    _, scenario = read_scenario(f"sentinel-extensions/{name}", [f"ha-extensions={extensions}"])
    runs = list(measure(Runner(SENTINELS), scenario, SEEDS))
    if extensions == "all":
        assert not [run.violation for run in runs if run.violation]
    lost, outage_us = median(run.lost for run in runs), median(run.outage_us for run in runs)
    return int(lost), round(outage_us / 1e6, 1), not all(run.is_unended for run in runs)


@pytest.mark.slow
@pytest.mark.parametrize("name", ha_extensions.SENTINEL)
def test_an_extension_has_the_gain_that_the_readme_states(name: str) -> None:
    others = ha_extensions.show(ha_extensions.ALL - {name})
    found = [figures(name, extensions) for extensions in ("none", others, "all")]
    text = README.read_text()
    (row,) = re.findall(rf"(?m)^\| `{name}` \|[^|]*\|(.*)$", text)
    if os.environ.get("REWRITE"):
        cells = "".join(f" {n}, {s} s{'' if ends else '+'} |" for n, s, ends in found)
        README.write_text(re.sub(rf"(?m)^(\| `{name}` \|[^|]*\|).*$", rf"\g<1>{cells}", text))
        row = cells
    table = re.findall(CELL, row)
    assert len(table) == len(found), "REWRITE=1 writes the figures into sentinel/README.md"
    for (lost, seconds, _), stated in zip(found, table, strict=True):
        assert lost == pytest.approx(int(stated[0]), rel=0.15, abs=1)
        assert seconds == pytest.approx(float(stated[1]), rel=0.15, abs=0.3)
    _, (lost_without, down_without, _), (lost, down, _) = found
    assert lost < lost_without or (lost == lost_without and down < down_without - 0.5), (
        f"in its scenario, {name} must save writes, or more than half a second of outage"
    )
