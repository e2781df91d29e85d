"""Runs just outside the exemptions of Sentinel's checks of elections and of liveness."""

from pathlib import Path

import pytest

from pyredis.lab.run.simulation import Simulation
from pyredis.lab.sentinel.attempt_checks import FalseAlarmCheck
from pyredis.lab.sentinel.safeguards import adopt_no_config, allow_priority_0
from pyredis.sentinel import configuration
from pyredis.sentinel.extensions import addresses
from pyredis.sentinel.model import identity
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.model.votes import Vote
from pyredis.sentinel.rules import election, hello, selection
from tests.lab.losses import SYNC, run, violation

SERVERS = f"nodes a b\nconfig b: replicaof {{a}}\n{SYNC}"
MONITOR = "monitor m a quorum 2 down-after 1s failover-timeout 1s"
TIMEOUTS = """
    config sentinels: sentinel down-after-milliseconds m 1000
    config sentinels: sentinel failover-timeout m 1000
"""
TWO_ADDRESS_FAMILIES = f"""
    {SERVERS}
    sentinels s t
    config s: sentinel monitor m {{a.ip}} {{a.port}} 2
    config t: sentinel monitor m {{a.ip6}} {{a.port}} 2
    {TIMEOUTS}
"""
STILL_DOWN = "all Sentinels name a, which cannot be reached"


@pytest.fixture
def no_elections(monkeypatch: pytest.MonkeyPatch) -> None:
    """A bug: no Sentinel ever becomes a candidate."""
    monkeypatch.setattr(election, "start_if_needed", lambda group, now_ms: None)


def test_a_detached_replica_has_shown_its_priority_of_0(monkeypatch: pytest.MonkeyPatch) -> None:
    """Exempt: a server in the primary role whose priority the leader has never seen."""
    text = f"""
        {SERVERS}
        config b: replica-priority 0
        sentinels s t u
        {MONITOR}
        at 5s b: REPLICAOF NO ONE
        at 5s kill a
        end 9s
    """
    assert run(text).succeeded
    monkeypatch.setattr(selection, "why_ineligible", allow_priority_0)
    assert "promotes b, whose priority is 0" in violation(run(text), "choice")


def test_a_candidate_that_loses_power_gets_a_vote_in_another_epoch(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Exempt: a vote in an epoch that the candidate had announced, but not yet saved."""
    text = f"""
        {SERVERS}
        sentinels s t
        monitor m a quorum 1 down-after 1s failover-timeout 1s
        at 5s cut-write s 3
        at 5s partition s from a
        expect down s
        end 8s
    """
    vote = election.vote

    def vote_in_next_epoch(group: Group, now_ms: int, epoch: int, candidate: str) -> Vote:
        return vote(group, now_ms, epoch if candidate == group.my_id else epoch + 1, candidate)

    assert run(text).succeeded
    monkeypatch.setattr(election, "vote", vote_in_next_epoch)
    assert "t votes for s, which is not a candidate" in violation(run(text), "candidacy")


@pytest.mark.slow
def test_the_sentinels_forget_a_replica_that_they_had_discovered() -> None:
    """Exempt: a group whose only replica some Sentinel has never known."""
    text = f"""
        {SERVERS}
        sentinels s t
        {MONITOR}
        at 5s kill a
        at 5100ms restart s   # With a second fault, the check failover-time does not apply.
        end 50s
    """

    def forget_replicas(simulation: Simulation) -> None:
        for name in simulation.monitors():
            simulation.servers[name].sentinel.groups["m"].replicas.clear()

    assert STILL_DOWN in violation(run(text, (5.5, forget_replicas)), "liveness")


@pytest.mark.slow
@pytest.mark.usefixtures("no_elections")
def test_a_sentinel_has_had_the_time_to_discover_a_replica(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Exempt: a replica that the primary has listed for less than an INFO period and some slack."""
    text = f"""
        {SERVERS}
        sentinels s t
        {MONITOR}
        config s: sentinel known-replica m {{b}}   # Only t has to discover it.
        expect at 14s t: SENTINEL MASTER m contains "num-slaves 0"
        at 14500ms kill a
        at 14600ms restart s
        end 60s
    """
    monkeypatch.setattr(identity, "discover", lambda group, now_ms: None)
    assert STILL_DOWN in violation(run(text), "liveness")


@pytest.mark.slow
@pytest.mark.usefixtures("no_elections")
def test_a_majority_is_left_at_the_old_address_of_the_primary() -> None:
    """Exempt: a minority at that address, while the others have followed the primary's name."""
    text = f"""
        {SERVERS}
        sentinels s t u
        config {{s,t}}: sentinel monitor m {{a.ip}} {{a.port}} 2
        config {{s,t}}: sentinel resolve-hostnames no
        config u: sentinel monitor m {{a.host}} {{a.port}} 2
        config sentinels: sentinel announce-hostnames no
        config sentinels: sentinel announce-ip ""
        config b: replica-announce-ip ""
        {TIMEOUTS}
        at 5s new-address a
        end 50s
    """
    assert "t names 10.0.0.1:6379, u names a" in violation(run(text), "liveness")


MOVED_AND_DEAD = f"""
    {SERVERS}
    sentinels s t u
    config s: sentinel monitor m {{a.ip}} {{a.port}} 3
    config {{t,u}}: sentinel monitor m {{a.host}} {{a.port}} 3
    {TIMEOUTS}
    at 5s kill a
    at 5s new-address a
    at 5100ms start a
    at 6s restart {{s,t,u}}
    at 5100ms partition s from {{a,b}}
    at 9s kill a
    at 9s heal
    end 90s
"""
"""The primary dies at its new address before s has followed it, and the quorum is all three."""


@pytest.mark.slow
@pytest.mark.xfail(strict=True, reason="as in Redis, votes name the primary by its address")
@pytest.mark.parametrize("extensions", ["none", "all"])
def test_a_primary_that_moves_and_dies_is_replaced_with_a_quorum_of_all(extensions: str) -> None:
    promoted = "expect b: INFO replication contains role:master"
    assert run(f"{MOVED_AND_DEAD}set ha-extensions {extensions}\n{promoted}").succeeded


@pytest.mark.slow
def test_a_sentinel_must_follow_a_moved_primary_only_while_that_runs(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Exempt: a Sentinel with ``addresses`` that stays at the old address of a dead primary."""
    text = f"{MOVED_AND_DEAD}set ha-extensions addresses"
    assert run(text).succeeded
    monkeypatch.setattr(addresses, "_has_moved", lambda *_: False)
    assert "s names 10.0.0.1" in violation(run(text.replace("at 9s kill a", "")), "liveness")


@pytest.mark.slow
def test_a_sentinel_at_an_unused_address_has_an_older_config_epoch(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Exempt: a minority at such an address that has the latest config epoch."""
    text = f"""
        {SERVERS}
        sentinels s t
        config sentinels: sentinel monitor m {{a.ip}} {{a.port}} 2
        {TIMEOUTS}
        at 5s s: SENTINEL FAILOVER m
        at 8s kill a
        at 8100ms new-address a
        end 50s
    """
    monkeypatch.setattr(hello, "is_newer", adopt_no_config)
    assert "s names b, t names 10.0.0.1:6379" in violation(run(text), "liveness")


@pytest.mark.slow
def test_reconfigured_sentinels_still_know_a_common_server(monkeypatch: pytest.MonkeyPatch) -> None:
    """Exempt: Sentinels that an operator has left without a common server or peer."""
    text = f"""
        {SERVERS}
        sentinels s t
        {MONITOR}
        at 3s s: SENTINEL FAILOVER m
        at 6s s: SENTINEL FLUSHCONFIG   # RESET would make it forget a and t.
        at 6s t: SENTINEL REMOVE m
        at 6s t: SENTINEL MONITOR m {{a.host}} {{a.port}} 2
        at 6s t: SENTINEL SET m down-after-milliseconds 1000 failover-timeout 1000
        end 50s
    """
    monkeypatch.setattr(hello, "is_newer", adopt_no_config)
    assert "s names b, t names a" in violation(run(text), "liveness")


@pytest.mark.slow
@pytest.mark.usefixtures("no_elections")
def test_one_sentinel_still_knows_both_addresses_of_the_primary() -> None:
    """Exempt: Sentinels of two address families that have all restarted since the failure."""
    text = f"""
        {TWO_ADDRESS_FAMILIES}
        at 5s kill a
        at 5100ms restart s
        end 50s
    """
    assert STILL_DOWN in violation(run(text), "liveness")


@pytest.mark.slow
@pytest.mark.usefixtures("no_elections")
def test_a_restarted_primary_has_run_long_enough_to_be_probed() -> None:
    """Exempt: Sentinels of two address families whose primary fails within 12 s of a restart."""
    text = f"""
        {TWO_ADDRESS_FAMILIES}
        at 2s kill a
        at 2100ms start a
        at 14200ms kill a
        at 14300ms restart s
        end 60s
    """
    assert STILL_DOWN in violation(run(text), "liveness")


@pytest.mark.slow
def test_a_restarted_sentinel_has_forgotten_a_replica_that_it_had_saved(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Exempt: a replica that the Sentinel was still saving when it lost power."""
    text = f"""
        nodes a b
        {SYNC}
        sentinels s
        monitor m a quorum 1 down-after 1s failover-timeout 1s
        at 2s b: REPLICAOF a   # The INFO at 10 s reveals it.
        at 12s kill {{b,s}}
        at 13s start {{b,s}}
        end 70s
    """
    assert run(text).succeeded
    assert run(f"{text}at 5s cut-write s 4").succeeded
    ignored = configuration.DIRECTIVES["known-replica"]._replace(read=lambda *args: None)
    monkeypatch.setitem(configuration.DIRECTIVES, "known-replica", ignored)
    assert "b is a primary too" in violation(run(text), "liveness")


@pytest.mark.slow
def test_a_failed_forced_switch_keeps_the_primary_paused_for_a_rival() -> None:
    outcome = run(Path(__file__).with_name("rival-during-forced-switch.txt").read_text())
    assert outcome.succeeded, outcome.violations[0]


@pytest.mark.slow
def test_only_its_own_slow_disk_excuses_a_sentinels_false_alarm(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    text = Path(__file__).with_name("sentinel-with-slow-disk.txt").read_text()
    assert run(text).succeeded
    check = FalseAlarmCheck.check

    def without_stall(self, node, *rest):
        node.slow_sync_end_us = 0
        check(self, node, *rest)

    monkeypatch.setattr(FalseAlarmCheck, "check", without_stall)
    assert "which is healthy" in violation(run(text), "false-alarm")
