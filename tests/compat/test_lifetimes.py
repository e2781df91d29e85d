"""The logic of the comparison of expiry and eviction: workloads, measures and distances."""

import pytest

from compat.lifetimes.ledger import Ledger, Reading
from compat.lifetimes.verdict import Gap, widest_gaps
from compat.lifetimes.workload import (
    LOADING,
    POLICIES,
    SHAPES,
    Population,
    Workload,
    data_capacity,
    draw,
    live_bytes,
    schedule,
)


def test_twenty_seeds_have_every_kind_of_workload() -> None:
    workloads = [draw(seed) for seed in range(20)]
    populations = [each for workload in workloads for each in workload.populations]
    assert {workload.policy for workload in workloads} == set(POLICIES)
    assert {len(workload.populations) for workload in workloads} == {2, 3, 4}
    assert {workload.has_replica for workload in workloads} == {True, False}
    assert {workload.is_shuffled for workload in workloads} == {True, False}
    assert {each.shape for each in populations} == set(SHAPES)
    assert any(each.ticks.start == LOADING for each in populations)
    assert repr(draw(7)) == repr(workloads[7])


def test_populations_take_turns_and_their_keys_count_until_they_expire() -> None:
    lasting = Population("a", SHAPES[0], db=0, keys=2, ttl_ms=None, ticks=range(1), skew=None)
    brief = Population("b", SHAPES[0], db=0, keys=8, ttl_ms=100, ticks=range(2), skew=None)
    requests = schedule(Workload(1, "noeviction", 1.0, False, False, (lasting, brief)))
    assert "".join(request.population.name for request in requests[0]) == "abbabb"
    assert live_bytes(requests, {"a": 100, "b": 1})[:5] == [0, 204, 208, 204, 200]


@pytest.mark.parametrize(
    ("policy", "capacity_bytes"), [("allkeys-lru", 200), ("volatile-lru", 240)]
)
def test_the_room_suffices_for_what_a_policy_cannot_evict(policy: str, capacity_bytes: int) -> None:
    populations = tuple(
        Population(name, SHAPES[0], db=0, keys=2, ttl_ms=ttl_ms, ticks=range(1), skew=None)
        for name, ttl_ms in (("a", None), ("b", 100))
    )
    workload = Workload(1, policy, 0.5, False, False, populations)
    assert data_capacity(workload, schedule(workload), {"a": 100, "b": 100}) == capacity_bytes


def test_a_ledger_derives_the_measures_from_events() -> None:
    ledger = Ledger({"a": 100, "b": 10}, capacity_bytes=1000)
    for key, deadline_ms in {b"a1": None, b"a2": None, b"b1": 50, b"b2": 50, b"b3": 150}.items():
        ledger.note_write(key, deadline_ms)
        ledger.note_event("new", key, now_ms=0)
    ledger.note_census(keys=5, now_ms=90)
    ledger.note_census(keys=5, now_ms=100)
    ledger.note_event("evicted", b"a1", now_ms=100)
    ledger.note_event("evicted", b"b1", now_ms=100)  # It had expired, so it is no loss.
    ledger.note_event("new", b"a1", now_ms=100)
    ledger.note_event("evicted", b"a2", now_ms=100)
    ledger.note_event("expired", b"b2", now_ms=250)
    assert {(each.measure, each.subject): each.value for each in ledger.take_readings(750)} == {
        ("expired keys held", ""): 2 / 5,
        ("delay of events", ""): 0.4,  # 200 ms for b2, and b3 has been waiting for 600 ms
        ("evicted by one write", ""): 0.11,
        ("refused writes", ""): 0,
        ("hit rate", ""): 0,
        ("live keys evicted", "a"): 2 / 3,
        ("live keys evicted", "b"): 0,
    }


@pytest.mark.parametrize(("censuses", "is_tolerated"), [(1, True), (2, False)])
def test_expired_keys_may_appear_in_only_one_census(censuses: int, is_tolerated: bool) -> None:
    ledger = Ledger({}, capacity_bytes=1)
    for number in range(14):  # the most that a period has
        ledger.note_census(keys=1000 if number < censuses else 0, now_ms=0)
    held, *_ = ledger.take_readings(0)
    gap = Gap(held, [Reading("expired keys held", "", 0)], period=1)
    assert gap.is_tolerated == is_tolerated


@pytest.mark.parametrize(
    ("measure", "value", "trials", "distance"),
    [
        pytest.param("hit rate", 0.3, 10_000, 0, id="between the references"),
        pytest.param("hit rate", 0.1, 10_000, 0.13, id="below"),
        pytest.param("hit rate", 0.6, 10_000, 0.08, id="above"),
        pytest.param("hit rate", 0.6, 100, 0, id="explained by chance"),
        pytest.param("delay of events", 2.0, 10_000, 1.98, id="a delay counts by its ratio"),
        pytest.param("delay of events", 0.0, 0, 0, id="no key has expired"),
    ],
)
def test_distances(measure: str, value: float, trials: int, distance: float) -> None:
    references = [Reading(measure, "", each, trials) for each in (0.5, 0.25)]
    gap = Gap(Reading(measure, "", value, trials), references, period=1)
    assert gap.distance == pytest.approx(distance)


def test_a_difference_counts_even_if_it_is_gone_at_the_end() -> None:
    ours = [[Reading("expired keys held", "", value)] for value in (0, 0.5, 0)]
    [gap] = widest_gaps(ours, [[Reading("expired keys held", "", 0)]] * 3)
    assert (gap.period, gap.is_tolerated) == (2, False)
