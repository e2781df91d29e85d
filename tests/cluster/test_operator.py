"""The operator's procedures in the simulator, and the random campaign that uses them."""

import pytest

from pyredis.lab.scenario.render import render
from tests.cluster.scenes import run
from tests.lab.campaigns.cluster import random_scenario
from tests.support.scenarios import parse_demanding

CLOSED = 'expect a1: CLUSTER NODES lacks "->-"\nexpect b1: CLUSTER NODES lacks "-<-"\nend 5s\n'
TWELVE_KEYS = "at 3s a1: MSET " + " ".join(f"{{06S}}{n} v" for n in range(12)) + "\n"  # in slot 0


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("steps", "owner"), [(1, "a1"), (2, "b1"), (4, "b1"), (6, "b1"), (8, "b1"), (9, "b1")]
)
def test_fix_closes_a_move_that_was_interrupted_at_any_stage(steps: int, owner: str) -> None:
    run(
        f"{TWELVE_KEYS}at 3s reshard 0 to b1 steps {steps}\nat 4s fix\nexpect owner 0 == {owner}\n"
        f"expect {owner}: DBSIZE == 12\n{CLOSED}"
    )


def test_fix_assigns_no_uncovered_slot() -> None:
    run(
        "at 3s a1: CLUSTER DELSLOTS 0\nat 4s fix\nexpect a1: GET {06S} contains CLUSTERDOWN\nend 5s"
    )


def test_nodes_join_and_leave() -> None:
    run(
        """\
nodes x y
config x: cluster-node-timeout 1000
at 3s add-node x
at 3s add-replica y to b2
at 3s a1: SET {06S} v
at 6s reshard 0 to x
at 6s del-node c2
expect x: CLUSTER COUNTKEYSINSLOT 0 == 1
expect y INFO replication master_host == 10.0.0.3
expect a1: CLUSTER INFO contains cluster_known_nodes:7
expect c2: CLUSTER INFO contains cluster_known_nodes:1
end 7s
"""
    )


def test_an_erased_node_replaces_its_former_id() -> None:
    run(
        "at 3s kill a2\nat 3s erase a2\nat 3s start a2\nat 4s add-replica a2 to a1\n"
        "expect agree\nexpect c1: CLUSTER INFO contains cluster_known_nodes:6\nend 6s\n"
    )


def test_the_campaign_draws_everything_that_operators_do() -> None:
    scenarios = [random_scenario(seed) for seed in range(1, 201)]
    texts = ["\n".join(str(step.action) for step in each.steps) for each in scenarios]
    for action in (
        "reshard",
        "abort",
        "fix",
        "add-node",
        "add-replica",
        "del-node",
        "restart",
        "stop",
        "erase",
        "new-address",
        "delay {",
        "RESET",
        "BUMPEPOCH",
        "FAILOVER",
    ):
        assert sum(action in text for text in texts) >= 4, action
    for each in scenarios[:20]:
        assert [step.action for step in parse_demanding(render(each)).steps] == [
            step.action for step in each.steps
        ]
