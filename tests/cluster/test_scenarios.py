"""Runs the cluster scenarios in ``scenarios/`` in the simulator."""

import re
from pathlib import Path

import pytest

from pyredis.lab.cluster.kind import CLUSTERS
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.simulator import Runner
from tests.support import ROOT
from tests.support.scenarios import parse_demanding

pytestmark = pytest.mark.timeout(600)

FILES = sorted((Path(__file__).parent / "scenarios").glob("*.txt"))


@pytest.mark.sample(1)
@pytest.mark.parametrize("path", FILES, ids=lambda path: path.stem)
def test_scenario(path: Path) -> None:
    outcome = Runner(CLUSTERS).run(parse_demanding(path.read_text(), path.name), seed=1)
    assert outcome.succeeded, "\n".join(outcome.lines(path.name))


@pytest.mark.slow
@pytest.mark.parametrize("path", FILES, ids=lambda path: path.stem)
def test_all_extensions_together_break_no_scenario(path: Path) -> None:
    scenario = parse_scenario(f"{path.read_text()}set ha-extensions all\n", path.name)
    outcome = Runner(CLUSTERS).run(scenario, seed=1)
    assert outcome.succeeded, "\n".join(outcome.lines(path.name))


FULL_STOP = """\
cluster 3 x 2
config *: cluster-node-timeout 1000
config *: appendonly yes
config *: aof-load-corrupt-tail-max-size 65536
config *: {}
load w to slot 0 rate 20 from 3s until 4700ms mix none
at 4700ms power-off a1
at 4701ms kill a2
at 5s start a2
at 5200ms start a1
expect lost-writes == 0
end 9s
"""


@pytest.mark.slow
def test_deployed_primary_that_resumes_after_a_power_failure_erases_no_write() -> None:
    files = (ROOT / "deploy/conf" / name for name in ("node.conf", "cluster.conf"))
    *_, policy = re.findall(r"(?m)^appendfsync .*", "".join(each.read_text() for each in files))
    outcome = Runner(CLUSTERS).run(parse_demanding(FULL_STOP.format(policy), "stop"), seed=1)
    assert outcome.succeeded, "\n".join(outcome.lines("stop"))
