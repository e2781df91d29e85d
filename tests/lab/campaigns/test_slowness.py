"""Seeds at which slow links and disks have revealed a defect of a server or of a check."""

import pytest

from pyredis.lab.simulator import Runner
from tests.lab.campaigns import GENERATORS
from tests.support.scenarios import with_extensions


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "seed", "extensions"),
    [
        pytest.param(
            "replication", 199, "none", id="one chunk of a diskless sync outlasts repl-timeout"
        ),
        pytest.param(
            "cluster",
            23,
            "addresses,fast-detection,keep-keys,open-slots",
            id="a slow sync outlasts the repair of the disk",
        ),
        pytest.param(
            "cluster",
            36,
            "addresses,keep-keys,open-slots",
            id="a candidate loses power while it saves its epoch",
        ),
        pytest.param("cluster", 880_043, "all", id="a candidate shuts down in the same batch"),
    ],
)
def test_a_slow_run_passes(kind: str, seed: int, extensions: str) -> None:
    scenario = with_extensions(GENERATORS[kind](seed), extensions)
    assert Runner().run(scenario, seed).violations == []
