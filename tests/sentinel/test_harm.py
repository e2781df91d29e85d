"""The search for harm finds an extension that loses keys, and accepts one that is only faster."""

from __future__ import annotations

import pytest

from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.story.recorder import record
from pyredis.sentinel.model import holdings
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.model.instances import MonitoredNode
from tests.soak import harm

pytestmark = pytest.mark.slow


@pytest.mark.gate
@pytest.mark.parametrize(("kind", "seed"), [("sentinel", 59), ("cluster", 43), ("cluster", 89)])
def test_a_replica_that_lacks_keys_is_not_promoted(kind: str, seed: int) -> None:
    """The replica is detached, or has restarted, when its primary fails for a long time."""
    case = harm.draw(kind, seed)
    assert harm.run(case, "all").acknowledged
    assert not harm.harmed_keys(case)


def test_a_replica_that_was_cut_off_from_its_primary_may_be_elected_late() -> None:
    assert harm.run(harm.draw("cluster", 555), "all").acknowledged


@pytest.mark.parametrize("seed", [512, 563])
def test_haste_elects_no_replica_whose_data_is_about_to_be_too_old(seed: int) -> None:
    assert not harm.harmed_keys(harm.draw("cluster", seed))


def test_a_primary_that_has_just_returned_is_not_replaced() -> None:
    """It is back at 42.7 s, and its replica connects to it before the Sentinels do."""
    assert 43_000 in harm.run(harm.draw("sentinel", 271), "all").kept


@pytest.mark.gate
@pytest.mark.parametrize(
    "slowness", ["throttle {b,c} -> {s1,s3} 20kb", "delay {b,c} -> {s1,s3} 300ms"]
)
def test_slow_links_make_no_healthy_server_seem_down(slowness: str) -> None:
    """Polls must not fill a link, and a late INFO from before a promotion must not count."""
    scenario = f"""
        nodes a b c
        config {{b,c}}: replicaof {{a}}
        set repl-diskless-sync-delay 0
        sentinels s1 s2 s3
        monitor mymaster a quorum 2 down-after 1s failover-timeout 5s
        set ha-extensions all
        at 4s {slowness}
        at 6s kill a
        end 11s
    """
    for seed in (1, 2, 3):
        events = [event["text"] for event in record(parse_scenario(scenario), seed).story["events"]]
        assert sum("confirmed the promotion" in text for text in events) == 1
        assert all("marked a " in text for text in events if "as down (SDOWN)" in text)


def test_the_promotion_of_a_detached_replica_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    def has_taken_over(group: Group, node: MonitoredNode) -> bool:
        return node.report.is_primary and node is not group.primary

    monkeypatch.setattr(holdings, "has_taken_over", has_taken_over)
    assert harm.harmed_keys(harm.draw("sentinel", 59)) == {5000, 5500, 6000, 6500}


def test_a_failover_that_redis_makes_a_second_later_is_explained() -> None:
    case, explanations = verdict = harm.judge(harm.draw("sentinel", 46))
    (explanation,) = explanations.values()
    assert explanation is not None
    assert (
        sum(one != other for one, other in zip(case.faults, explanation.faults, strict=True)) == 1
    )
    assert "'none' loses them too with 'pause a'" in "\n".join(
        harm.describe(verdict, shows_runs=False)
    )
