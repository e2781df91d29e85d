"""Seeds at which slow links and disks have revealed a defect of a server or of a check."""

import pytest

from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.simulator import Runner
from tests.lab.campaigns import GENERATORS
from tests.lab.campaigns.slowness import longest_stall_us
from tests.lab.losses import run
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


def test_a_start_on_a_slow_disk_outlasts_the_fault_by_at_most_the_longest_stall() -> None:
    text = """
        nodes a b
        config a: appendonly yes
        config b: replicaof {a}
        config *: repl-diskless-sync-delay 0
        at 1s slow-disk a 1500ms
        at 2s kill a
        at 2s erase a
        at 3s start a
        at 3100ms slow-disk a 0s
        end 13s
    """
    end_ms = 3100 + longest_stall_us(parse_scenario(text).steps) // 1000
    assert not run(f"{text}expect at {end_ms - 500}ms settled").succeeded
    assert run(f"{text}expect at {end_ms + 1000}ms settled").succeeded
