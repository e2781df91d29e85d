"""Seeds at which slow links and disks have revealed a defect of a server or of a check."""

import pytest

from pyredis.lab.simulator import Runner
from tests.lab.campaigns import GENERATORS


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "seed"),
    [
        pytest.param("replication", 199, id="one chunk of a diskless sync outlasts repl-timeout"),
        pytest.param("cluster", 23, id="a slow sync outlasts the repair of the disk"),
        pytest.param("cluster", 36, id="a candidate loses power while it saves its epoch"),
    ],
)
def test_a_slow_run_passes(kind: str, seed: int) -> None:
    assert Runner().run(GENERATORS[kind](seed), seed).violations == []
