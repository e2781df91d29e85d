"""With ``ha-extensions none``, the simulator agrees with the recording of Redis 8.8."""

from __future__ import annotations

from functools import partial

import pytest

from compat.scenarios import recording
from compat.scenarios.cases import cases, make_case
from compat.scenarios.known import KNOWN
from compat.scenarios.measure import Run, aliases, sample, simulated
from compat.scenarios.verdict import differences
from pyredis.lab.scenario.parser import parse_scenario

RECORDED = recording.load()
GROUP = "nodes a b c\nconfig {b,c}: replicaof {a}\n"


@pytest.mark.slow
@pytest.mark.parametrize("name", [name for name in RECORDED if name.startswith("more/")])
def test_the_simulator_agrees_with_redis(name: str) -> None:
    text, theirs = RECORDED[name]
    ours = sample(partial(simulated, text))
    assert not differences(ours, theirs), f"simulator: {ours}\nRedis: {theirs}"


@pytest.mark.slow
def test_the_extensions_differ_from_redis() -> None:
    text, theirs = RECORDED["cluster-extensions/addresses"]
    assert "outage" in differences(sample(partial(simulated, text, extensions="all")), theirs)


@pytest.mark.slow
@pytest.mark.linux("real processes use several loopback addresses")
def test_the_recording_has_every_scenario_as_it_is_now() -> None:
    recorded = {(name, each.text) for name, each in RECORDED.items()}
    possible = [each for each in cases() if not each.obstacle]
    missing = [each.name for each in possible if (each.name, each.text) not in recorded]
    assert not missing, "run: python -m compat.scenarios --record"


def test_few_scenarios_are_known_to_differ() -> None:
    assert KNOWN.keys() <= RECORDED.keys()
    assert len(KNOWN) <= len(RECORDED) // 10


@pytest.mark.parametrize(
    ("ours", "expected"),
    [
        (Run("b", 5.19, 133), []),
        (Run("b", 2.81, 67), []),
        (Run("b", 5.21, 134), ["outage", "lost"]),
        (Run("b", 2.79, 66), ["outage", "lost"]),
        (Run("c", 4, 100), ["promoted"]),
        (Run("b", 4, 100, "a check has failed"), ["check"]),
    ],
)
def test_the_tolerances(ours: Run, expected: list[str]) -> None:
    assert differences([ours], [Run("b", 4, 100), Run("b", 4, 100), Run("b", 99, 0)]) == expected


def test_the_usual_promotion_of_each_side_must_occur_on_the_other() -> None:
    b, c = Run("b", 1, 0), Run("c", 1, 0)
    assert not differences([b, b, c], [c, c, b])
    assert differences([b, b, b], [c, c, b]) == differences([c, c, b], [b, b, b]) == ["promoted"]


def test_only_replicas_that_are_treated_alike_share_a_name() -> None:
    def name_of_b(lines: str) -> str:
        return aliases(parse_scenario(GROUP + lines))["b"]

    assert name_of_b("at 1s kill a") == name_of_b("at 1s partition {b,c}") == "b|c"
    assert name_of_b("at 1s kill c") == name_of_b("config c: replica-priority 1") == "b"
    assert name_of_b("at 1s kill b\nat 2s kill c") == name_of_b("load w to c") == "b"


def test_a_side_whose_runs_differ_gets_more() -> None:
    assert len(sample(lambda seed: Run("b", 1 + seed / 10, seed))) == 3
    assert len(sample(lambda seed: Run("b", seed, 0))) == 7


@pytest.mark.linux("real processes use several loopback addresses")
def test_a_case_lasts_as_long_as_its_expectations_could() -> None:
    case = make_case("x", f"{GROUP}eventually within 5s equal a b\nend 3s")
    scenario = parse_scenario(case.text)
    assert (scenario.end_us, scenario.expectations, case.obstacle) == (8_000_000, (), "")
