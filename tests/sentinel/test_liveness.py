"""The liveness checks detect a group that fails to recover, unless recovery is impossible."""

import pytest

from pyredis.lab.checks.outcome import Outcome
from pyredis.lab.sentinel.kind import SENTINELS
from pyredis.lab.simulator import Runner
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.rules import election, reconfigure
from tests.support.scenarios import parse_demanding

GROUP = """\
nodes a b c
config {b,c}: replicaof {a}
config *: repl-diskless-sync-delay 0
sentinels s t
monitor mymaster a quorum 2 down-after 2s failover-timeout %s
eventually within 10m settled
"""


def run(text: str, timeout: str = "3m") -> Outcome:
    return Runner(SENTINELS).run(parse_demanding(GROUP % timeout + text), 1)


def failure(outcome: Outcome) -> tuple[str, float]:
    """Return the name of the first check that failed in a run, and the time in seconds."""
    assert not outcome.succeeded
    return outcome.violations[0].kind, outcome.violations[0].time_us / 1e6


def test_all_three_checks_apply_to_a_primary_that_stays_down() -> None:
    outcome = run("at 5500ms kill primary of mymaster\nend 6s")
    assert outcome.succeeded, outcome.violations[0]
    for check in ("failover-time", "liveness", "agreement"):
        assert outcome.checks_made[check] == 1, check


def test_a_missing_election_exceeds_the_failover_time(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(election, "start_if_needed", lambda group, now_ms: None)
    outcome = run("at 5500ms kill a\nend 6s", timeout="2s")
    assert failure(outcome) == ("failover-time", 12.0)


@pytest.mark.slow
def test_a_second_primary_violates_liveness(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reconfigure, "primary_looks_sane", lambda group, now_ms: False)
    outcome = run("at 3s c: REPLICAOF NO ONE\nend 4s", timeout="2s")
    assert failure(outcome) == ("liveness", 49.0)
    assert outcome.violations[0].text.endswith("all Sentinels name a, but c is a primary too")


@pytest.mark.slow
def test_a_replica_of_the_wrong_server_violates_agreement(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reconfigure, "primary_looks_sane", lambda group, now_ms: False)
    assert failure(run("at 3s c: REPLICAOF b\nend 4s", timeout="2s")) == ("agreement", 51.0)


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["kill", "power-off"])
@pytest.mark.parametrize("extensions", ["none", "best-copy"])
def test_an_empty_replica_must_be_promoted_if_no_other_server_returns(
    fault: str, extensions: str
) -> None:
    steps = f"at 3s kill c\nat 4s {fault} b\nat 4s kill a\nat 5s start c\nend 6s"
    outcome = run(f"set ha-extensions {extensions}\n{steps}")
    assert outcome.succeeded, outcome.violations[0]
    assert outcome.checks_made["liveness"] == 1


@pytest.mark.slow
@pytest.mark.parametrize(
    "obstacle",
    ["at 3s kill t", "at 3s kill b\nat 3s kill c", "config {b,c}: replica-priority 0"],
)
def test_a_group_that_cannot_recover_is_not_checked(obstacle: str) -> None:
    outcome = run(f"{obstacle}\nat 3500ms kill a\nend 4s")
    assert outcome.succeeded, outcome.violations[0]
    assert not outcome.checks_made["liveness"]
    assert not outcome.checks_made["failover-time"]


@pytest.mark.slow
def test_a_group_may_stay_down_if_its_leaders_have_discovered_no_replica(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """As in Redis, t does not learn of b from s, and chance may let t lead every attempt."""
    scenario = parse_demanding("""
        nodes a b
        config *: repl-diskless-sync-delay 0
        sentinels s t
        monitor mymaster a quorum 2 down-after 1s failover-timeout 2s
        at 1s b: REPLICAOF a
        at 2s kill s
        at 2100ms start s   # Only s asks for INFO again before the primary dies.
        at 5s kill a
        expect s: SENTINEL MASTER mymaster contains "num-slaves 1"
        expect t: SENTINEL MASTER mymaster contains "num-slaves 0"
        expect log t contains -failover-abort-no-good-slave
        end 55s
    """)
    start_if_needed = election.start_if_needed

    def let_only_t_stand(group: Group, now_ms: int) -> None:
        if not group.replicas:
            start_if_needed(group, now_ms)

    monkeypatch.setattr(election, "start_if_needed", let_only_t_stand)
    outcome = Runner(SENTINELS).run(scenario, 1)
    assert outcome.succeeded, outcome.violations[0]
