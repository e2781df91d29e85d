"""With ``ha-extensions none``, the simulator agrees with the recording of Redis 8.8."""

import pytest

from compat.scenarios import recording
from compat.scenarios.cases import cases, make_case
from compat.scenarios.known import KNOWN
from compat.scenarios.measure import Run, aliases, sample, sample_simulator
from compat.scenarios.steps import Line, count_steps
from compat.scenarios.verdict import differences, step_differences
from pyredis.lab.scenario.parser import parse_scenario

RECORDED = recording.load()
COSTLY = ("more/cluster-old", "more/cluster-thrice")  # only the long job compares these
REPLAYED = [name for name in RECORDED if name.startswith("more/") and name not in COSTLY]
GROUP = "nodes a b c\nconfig {b,c}: replicaof {a}\n"


@pytest.mark.slow
@pytest.mark.parametrize("name", REPLAYED)
def test_the_simulator_agrees_with_redis(name: str) -> None:
    text, theirs = RECORDED[name]
    ours = sample_simulator(text, with_steps=True)
    assert not differences(ours, theirs), (step_differences(ours, theirs), ours, theirs)


@pytest.mark.slow
def test_the_extensions_differ_from_redis() -> None:
    text, theirs = RECORDED["cluster-extensions/addresses"]
    ours = sample_simulator(text, with_steps=False, extensions="all")
    assert "outage" in differences(ours, theirs)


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
        (Run("b", 5.19, 133, {}), []),
        (Run("b", 2.81, 67, {}), []),
        (Run("b", 5.21, 134, {}), ["outage", "lost"]),
        (Run("b", 2.79, 66, {}), ["outage", "lost"]),
        (Run("c", 4, 100, {}), ["promoted"]),
        (Run("b", 4, 100, {}, "a check has failed"), ["check"]),
    ],
)
def test_the_tolerances(ours: Run, expected: list[str]) -> None:
    assert (
        differences([ours], [Run("b", 4, 100, {}), Run("b", 4, 100, {}), Run("b", 99, 0, {})])
        == expected
    )


def test_the_usual_promotion_of_each_side_must_occur_on_the_other() -> None:
    b, c = Run("b", 1, 0, {}), Run("c", 1, 0, {})
    assert not differences([b, b, c], [c, c, b])
    assert differences([b, b, b], [c, c, b]) == differences([c, c, b], [b, b, b]) == ["promoted"]


def test_only_replicas_that_are_treated_alike_share_a_name() -> None:
    def name_of_b(lines: str) -> str:
        return aliases(parse_scenario(GROUP + lines))["b"]

    assert name_of_b("at 1s kill a") == name_of_b("at 1s partition {b,c}") == "b|c"
    assert name_of_b("at 1s kill c") == name_of_b("config c: replica-priority 1") == "b"
    assert name_of_b("at 1s kill b\nat 2s kill c") == name_of_b("load w to c") == "b"


def test_a_side_whose_runs_differ_gets_more() -> None:
    assert len(sample(lambda seed: Run("b", 1 + seed / 10, seed, {}), with_steps=False)) == 3
    assert len(sample(lambda seed: Run("b", seed, 0, {}), with_steps=False)) == 7


def test_varying_steps_call_for_more_runs_only_if_they_are_compared() -> None:
    def run(seed: int) -> Run:
        return Run("b", 1, 0, {"epochs": seed})

    assert len(sample(run, with_steps=True)) == 7
    assert sample(run, with_steps=False) == [Run("b", 1, 0, {})] * 3


@pytest.mark.parametrize(
    ("ours", "theirs", "agree"),
    [
        ([1, 1, 9], [1, 1, 1], True),
        ([1, 2, 2], [1, 1, 1], False),
        ([3, 3, 3], [1, 1, 3], True),
        ([4, 4, 4], [1, 1, 3], False),
        ([1, 1, 1], [0, 0, 0], False),
        ([0, 0, 0], [1, 1, 1], False),
    ],
)
def test_what_varies_on_redis_is_the_tolerance_of_a_step(
    ours: list[int], theirs: list[int], agree: bool
) -> None:
    def runs(counts: list[int]) -> list[Run]:
        return [Run("b", 1, 0, {"+reboot slave": count} if count else {}) for count in counts]

    assert differences(runs(ours), runs(theirs)) == ([] if agree else ["steps"])


def test_there_may_be_fewer_candidates_than_on_redis_but_not_more() -> None:
    few, many = ([Run("b", 1, 0, {"+try-failover master": count})] for count in (1, 3))
    assert (differences(few, many), differences(many, few)) == ([], ["steps"])


def steps_of(log: str) -> dict[str, int]:
    """Return the steps in lines of the form ``server text``, after s and t have started."""
    start = [Line(0, name, f"Sentinel ID is {name * 40}") for name in "st"]
    start.append(Line(0, "s", "+sdown slave c:1 c 1 @ m a 1"))  # too early to count
    lines = [Line(1, *line.strip().split(" ", 1)) for line in log.strip().splitlines()]
    return count_steps([*start, *lines], since_us=1)


def replicaof(sentinel: str, primary: str = "b") -> str:
    client = f"id=4 name=sentinel-{sentinel * 8}-cmd age=5"
    return f"REPLICAOF {primary}:1 enabled (user request from '{client}')"


def test_events_are_summed_by_role_and_an_epoch_counts_once() -> None:
    assert steps_of("""
        s +sdown master m a 1
        t +sdown master m a 1
        t +sdown sentinel 1234 u 1 @ m a 1
        s +new-epoch 7
        t +new-epoch 7
        t +new-epoch 9
    """) == {"+sdown master": 2, "+sdown sentinel": 1, "+new-epoch": 3, "epochs": 2}


def test_a_sentinel_is_a_leader_from_its_election_to_its_switch() -> None:
    steps = steps_of(f"""
        s +elected-leader master m a 1
        c {replicaof("s")}
        d {replicaof("t")}
        s +switch-master m a 1 b 1
        a {replicaof("s")}
    """)
    assert (steps["reconfigured by a leader"], steps["reconfigured outside a failover"]) == (1, 2)


def test_syncs_are_at_once_if_they_overlap_and_have_the_same_primary() -> None:
    first, done = f"c {replicaof('s')}", "c MASTER <-> REPLICA sync: Finished with success"
    assert steps_of(f"{first}\nd {replicaof('s')}\n{done}")["syncs at once"] == 2
    assert steps_of(f"{first}\n{done}\nd {replicaof('s')}")["syncs at once"] == 1
    assert steps_of(f"{first}\nd {replicaof('s', 'x')}")["syncs at once"] == 1


@pytest.mark.linux("real processes use several loopback addresses")
def test_a_case_lasts_as_long_as_its_expectations_could() -> None:
    case = make_case("x", f"{GROUP}eventually within 5s equal a b\nend 3s")
    scenario = parse_scenario(case.text)
    assert (scenario.end_us, scenario.expectations, case.obstacle) == (8_000_000, (), "")
