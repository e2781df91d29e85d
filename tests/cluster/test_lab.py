"""Clusters in scenario files: statements, conditions, clients and operator actions."""

import pytest

from pyredis.lab.checks.losses import ledgers
from pyredis.lab.checks.outcome import Outcome, Violation
from pyredis.lab.clients.ledger import missing_writes
from pyredis.lab.cluster.kind import CLUSTERS
from pyredis.lab.run.shrink import Shrinker
from pyredis.lab.run.simulation import Simulation
from pyredis.lab.scenario.model import Scenario, ScenarioError
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.scenario.render import render
from pyredis.lab.simulator import Runner
from tests.cluster.scenes import CLUSTER, run
from tests.support.scenarios import parse_demanding


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("cluster 3 x 2", "expected only one cluster"),
        ("load w to a1", "expected 'cluster' or 'slot N', found 'a1'"),
        ("load w to slot 16384", "expected a slot from 0 to 16383, found '16384'"),
        (
            "load w to cluster mix databases",
            "expected command families that work in a cluster: strings",
        ),
        ("at 1s reshard 7-3 to a1", "expected the smaller slot first, found '3'"),
        ("at 1s reshard 3 to x", "expected one of a1, a2, b1, b2, c1, c2, found 'x'"),
        ("expect owner 5", "expected one of == !="),
        ("nodes a1", "expected an unused name, found 'a1'"),
    ],
)
def test_errors_name_the_line(line: str, expected: str) -> None:
    with pytest.raises(ScenarioError) as caught:
        parse_demanding(f"{CLUSTER}{line}\n", "some.txt")
    assert str(caught.value).startswith(f"some.txt, line 3: {expected}")


def test_a_scenario_can_be_printed_and_read_again() -> None:
    text = f"{CLUSTER}nodes x\nload w to cluster\nat 1s reshard 3-9 to x steps 2\n"
    text += "at 2s repair\nat 2s delay a1 -> {b1,x} 30ms\nend 3s\n"
    scenario = parse_demanding(text)
    assert [load.slot for load in scenario.loads] == [0, 5461, 10922]
    again = parse_scenario(render(scenario))
    assert render(again) == render(scenario)
    assert (again.shards, again.nodes) == (scenario.shards, scenario.nodes)


@pytest.mark.slow
def test_failed_conditions_report_what_they_found() -> None:
    conditions = {
        "agree": "a2 is not connected to a1",
        "served": "5461 slots are not served, starting with 0",
        "owner 0 == a2": "found 'a1'",
        'events "Failover election won:" == 1': "found '0'",
    }
    for condition, expected in conditions.items():
        text = f"{CLUSTER}at 4s kill a1\nexpect at 4500ms {condition}\nend 6s\n"
        outcome = Simulation(parse_demanding(text), 1, kind=CLUSTERS).run()
        assert expected in outcome.violations[0].text


@pytest.mark.slow
def test_clients_find_the_new_primary_and_follow_a_slot() -> None:
    simulation = run(
        """\
load w to cluster rate 50 from 2s until 9s
at 4s kill a1
at 6500ms reshard 5461 to c1
at 7s start a1
expect owner 0 == a2
expect owner 5461 == c1
expect agree
expect lost-writes == 0
end 12s
"""
    )
    nodes = {
        name: list(dict.fromkeys(mark.node for mark in client.ledger.acknowledged.values()))
        for name, client in simulation.clients.items()
    }
    assert nodes == {"wa": ["a1", "a2"], "wb": ["b1", "c1"], "wc": ["c1"]}


def test_a_migrated_write_is_not_reported_as_lost() -> None:
    simulation = run("load w to slot 7 rate 50 from 2s until 4s\nat 3s reshard 7 to b1\nend 5s\n")
    client = simulation.clients["w"]
    assert client.ledger.acknowledged[0].node == "a1"
    assert not simulation.checkers.findings["w"].lost
    held = ledgers(simulation.nodes["b1"].engine)["w"]
    assert not missing_writes(held, list(client.ledger.acknowledged))


def test_the_shrinker_takes_nodes_out_of_their_shards() -> None:
    def fail(scenario: Scenario) -> Outcome:
        needed = "b2" in scenario.nodes
        return Outcome(1, scenario, [Violation("it", "fails", 1)] if needed else [])

    text = f"{CLUSTER}nodes x\nload w to cluster\nat 1s reshard 3-9 to x\nend 3s\n"
    found = Shrinker(parse_demanding(text), 1, fail).shrink()
    assert found.shards == (("b2",),)
    assert parse_demanding(render(found)).nodes == ("b2",)


@pytest.mark.slow
def test_runs_repeat_byte_for_byte() -> None:
    text = (
        "load w to cluster\nat 3s power-off a1\nat 4s cut-write b1 3\nat 4s reshard 9 to b1\n"
        "at 6s start a1\nat 6s start b1\nend 9s\n"
    )
    scenario = parse_demanding(CLUSTER + text)
    hashes = {Runner(CLUSTERS).run(scenario, seed).trace_hash for seed in (1, 1, 2)}
    assert len(hashes) == 2


@pytest.mark.slow
@pytest.mark.parametrize(("extensions", "state"), [("none", "ok"), ("addresses", "fail")])
def test_an_erased_voter_counts_as_reached_only_in_redis(extensions: str, state: str) -> None:
    run(
        f"config *: ha-extensions {extensions}\nload w to slot 5461 by b1 from 2s until 9s\n"
        "at 3s kill a1\nat 3s erase a1\nat 3100ms start a1\n"
        "at 4s partition {a1,b1} from {a2,b2,c1,c2}\n"
        f"expect at 8s b1: CLUSTER INFO contains cluster_state:{state}\n"
        "end 9s\n"
    )


def test_a_switch_waits_for_a_replica_that_has_not_synchronized() -> None:
    """Without a replica or an AOF, a primary's offset stays 0."""
    text = """
        nodes n
        config *: repl-diskless-sync-delay 3
        at 2500ms a1: SET {b}k v
        at 3s add-replica n to a1
        at 4500ms n: CLUSTER FAILOVER
        expect at 8s owner 0 == n
        expect at 8s n: DBSIZE == 1
        end 8s
    """
    run(text, cluster="cluster 3 x 1\n")
