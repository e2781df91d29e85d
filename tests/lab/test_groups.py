"""Groups with Sentinels in scenario files: statements, conditions, clients, safeguards."""

import pytest

from pyredis.lab.run.safeguards import Safeguard, without
from pyredis.lab.run.simulation import Simulation
from pyredis.lab.run.validation import check_config
from pyredis.lab.scenario.model import ScenarioError
from pyredis.lab.sentinel.kind import SENTINELS
from pyredis.lab.simulator import Runner
from pyredis.sentinel.model.votes import Vote
from pyredis.sentinel.rules.election import why_refused
from tests.support.scenarios import parse_demanding

GROUP = """\
nodes a b c
config {b,c}: replicaof {a}
config *: repl-diskless-sync-delay 0
sentinels s t u
monitor mymaster a quorum 2 down-after 500ms
"""


def run(text: str, seed: int = 1) -> Simulation:
    """Run a scenario that must succeed, and return the simulation."""
    simulation = Simulation(parse_demanding(GROUP + text), seed, kind=SENTINELS)
    outcome = simulation.run()
    assert outcome.succeeded, outcome.violations[0]
    return simulation


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("monitor other a", "expected a quorum"),
        ("monitor other a quorum 0", "expected a positive integer, found '0'"),
        ("monitor other a quorum 2 speed 3", "expected quorum or down-after or"),
        ("monitor mymaster a quorum 2", "expected an unused name, found 'mymaster'"),
        ("monitor other s quorum 2", "expected one of a, b, c, found 's'"),
        ("sentinels a", "expected an unused name, found 'a'"),
        ("load x to yourmaster", "expected one of a, b, c, found 'yourmaster'"),
        ("expect agree yourmaster", "expected one of mymaster, found 'yourmaster'"),
        ("expect primary mymaster b", "expected one of == !="),
        ("expect equal a s", "expected one of a, b, c, found 's'"),
        ("at 1s cut-write s x", "expected a step number, or 0 for none, found 'x'"),
        ("faults random every 1s..2s until 9s: promote", "expected only data nodes"),
        ("config sentinels: port 7", "expected a directive that the lab does not set itself"),
    ],
)
def test_errors_name_the_line(line: str, expected: str) -> None:
    with pytest.raises(ScenarioError) as caught:
        parse_demanding(f"{GROUP}{line}\n", "some.txt")
    assert str(caught.value).startswith(f"some.txt, line 6: {expected}")


def test_invalid_sentinel_directive_is_found_before_the_run() -> None:
    scenario = parse_demanding(f"{GROUP}config s: sentinel quorum mymaster 3\n", "some.txt")
    with pytest.raises(ScenarioError, match=r"line 6: sentinel quorum .* Unrecognized"):
        check_config(scenario, scenario.servers, SENTINELS)


def test_a_simulation_rejects_a_scenario_of_another_kind() -> None:
    with pytest.raises(ValueError, match="is of the kind sentinels, not replication"):
        Simulation(parse_demanding(GROUP), 1)


@pytest.mark.slow
def test_failed_conditions_report_what_they_found() -> None:
    conditions = {
        "agree mymaster": "a should be the primary, but its ROLE is NOANSWER",
        "primary mymaster == b": "found 'a'",
        "config-epoch mymaster > 0": "found '0'",
        "events +sdown == 1": "found '0'",
        "events +monitor of s == 2": "found '1'",
    }
    for condition, expected in conditions.items():
        text = f"{GROUP}at 3s kill a\nexpect at 3100ms {condition}\nend 4s\n"
        outcome = Simulation(parse_demanding(text), 1, kind=SENTINELS).run()
        assert expected in outcome.violations[0].text


def test_clients_ask_sentinels_again_when_the_primary_is_lost() -> None:
    simulation = run("load x to mymaster rate 20\nload y to a rate 20\nat 3s kill a\nend 6s\n")
    x, y = simulation.clients["x"], simulation.clients["y"]
    assert {mark.node for mark in x.ledger.acknowledged.values()} > {"a"}
    assert {mark.node for mark in y.ledger.acknowledged.values()} == {"a"}


@pytest.mark.slow
def test_sentinel_keeps_its_id_unless_the_disk_is_erased() -> None:
    simulation = run(
        """\
at 3s s: SENTINEL MYID -> first
at 3s kill s
at 4s start s
at 5s s: SENTINEL MYID -> second
at 5s power-off s
at 5s erase s
at 6s start s
at 7s s: SENTINEL MYID -> third
"""
    )
    first, second, third = (simulation.replies[name] for name in ("first", "second", "third"))
    assert first == second != third


@pytest.mark.slow
def test_runs_repeat_byte_for_byte() -> None:
    text = (
        "load x to mymaster\nat 3s power-off a\nat 4s cut-write t 3\nat 5s start a\nat 5s start t\n"
    )
    scenario = parse_demanding(GROUP + text)
    hashes = {Runner(SENTINELS).run(scenario, seed).trace_hash for seed in (1, 1, 2)}
    assert len(hashes) == 2


def test_a_safeguard_is_restored_after_the_run() -> None:
    import pyredis.sentinel.rules.election as place

    def never(*asked: object) -> bool:
        return False

    with without([Safeguard("x", "", place, "why_refused", never)]):
        assert not place.why_refused(Vote(), 0, 0)
    assert place.why_refused is why_refused
