"""The target of a migration dies after it has written its claim, before anybody has heard it."""

import pytest

from pyredis.cluster.model import slots
from pyredis.lab.cluster.kind import CLUSTERS
from pyredis.lab.run.simulation import Simulation
from tests.cluster.scenes import run
from tests.support.scenarios import parse_demanding

CLUSTER = """
    cluster {a1,a2} {b1,b2} {c1,c2}
    set defaults pyredis
    config *: cluster-node-timeout 1000
    config *: cluster-slot-migration-write-pause-timeout 1000
    load moved to slot 0 by {a1} rate 10 from 2s until 7s mix none
    load resident to slot 6000 by {a1} rate 10 from 2s until 7s mix none wait 1 50ms
    expect lost-writes == 0
    end 13s
"""
ATOMIC = "at 3s move 0 to b1\nwhen b1 enters takeover kill b1\n"
BY_KEYS = """
    at 3s reshard 0 to b1 steps 4
    at 3450ms partition b1 from {a1,a2,b2,c1,c2}
    at 3450ms b1: CLUSTER SETSLOT 0 NODE {b1.id}
    at 3460ms power-off b1
    at 3470ms heal
"""
STAYS = "expect owner 0 == a1\n"
REPLACED = (
    "at 8s start b1\nexpect owner 6000 == b2\nexpect b1: INFO replication contains role:slave\n"
)

CASES = {
    "its successor has the same epoch": ATOMIC + REPLACED + STAYS,
    "it has an AOF": ATOMIC + REPLACED + STAYS + "config *: appendonly yes",
    "its successor has a larger epoch": f"{ATOMIC}{REPLACED}{STAYS}at 3500ms c1: CLUSTER BUMPEPOCH",
    "it has needed no new epoch": f"{ATOMIC}{REPLACED}{STAYS}at 2500ms b1: CLUSTER BUMPEPOCH",
    "it returns cut off from all": (
        f"{ATOMIC}{REPLACED}{STAYS}at 7900ms partition b1 from {{a1,a2,b2,c1,c2}}\nat 10500ms heal"
    ),
    "it returns cut off from its successor": (
        f"{ATOMIC}{REPLACED}{STAYS}at 7900ms partition b1 from b2\nat 10500ms heal"
    ),
    "it returns cut off from the source": (
        f"{ATOMIC}{REPLACED}{STAYS}at 7900ms partition b1 from a1\nat 10500ms heal"
    ),
    "it is not replaced": (
        f"{ATOMIC}{STAYS}config *: cluster-node-timeout 9000\nat 6s start b1\n"
        "expect owner 6000 == b1"
    ),
    "it returns during the source's pause": f"{ATOMIC}{STAYS}at 3400ms start b1",
    "the keys have moved one by one": BY_KEYS + REPLACED,
}


@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", [1, 2, 3])  # The IDs decide a collision of epochs.
@pytest.mark.parametrize("case", CASES)
def test_the_return_of_the_target_erases_nothing(case: str, seed: int) -> None:
    run(CASES[case], seed, CLUSTER)


@pytest.mark.slow
def test_a_claim_that_the_source_has_heard_stands() -> None:
    text = """
        at 3s move 0 to b1
        when a1 enters completed kill b1
        at 3400ms start b1
        expect owner 0 == b1
    """
    run(text + "config *: appendonly yes", 1, CLUSTER)


@pytest.mark.slow
def test_the_doubt_ends_when_a_node_answers() -> None:
    simulation = Simulation(parse_demanding(f"{CLUSTER}at 3s move 0 to b1"), 1, kind=CLUSTERS)
    assert simulation.run().succeeded
    target = simulation.nodes["b1"]
    assert slots.contains(target.cluster.myself.slots, 0)
    assert "unheardSlots" not in target.server.load()
