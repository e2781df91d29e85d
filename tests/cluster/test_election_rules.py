"""Each condition of PFAIL, FAIL, elections, manual failover and availability, tested alone."""

from __future__ import annotations

from typing import Any

import pytest

from pyredis.base.interfaces.machine import Log
from pyredis.cluster.model.actions import DropKeys, PauseWrites, ResumeWrites
from pyredis.cluster.model.events import DownReason, FailoverMode, Ineligibility
from pyredis.cluster.model.failover import ManualState
from pyredis.cluster.model.messages import (
    AUTH_ACK,
    AUTH_REQUEST,
    FAIL,
    MFSTART,
    PAUSED,
    PING,
    PONG,
    Failure,
)
from pyredis.cluster.model.nodes import Health
from pyredis.cluster.model.slots import tag_of
from pyredis.cluster.rules import (
    availability,
    cron,
    election,
    epochs,
    health,
    manual_failover,
    replica_migration,
    roles,
)
from pyredis.cluster.rules.redirects import Request, redirect, stable_slots
from tests.cluster.rig import A, Rig, candidate, fail

NODE_TIMEOUT_MS = 2000
MANUAL_TIMEOUT_MS = 5000
DATA_AGE_MAX_MS = 10_000 + 11 * NODE_TIMEOUT_MS  # with the default ping period and validity factor

# PFAIL and FAIL


def test_fail_requires_our_own_pfail() -> None:
    rig = Rig("a")
    for voter in (rig.b, rig.c):
        health.add_report(rig.cluster, rig.t, voter)
    assert not rig.cluster.fail_nodes
    rig.t.ping_pending_since_ms = rig.now - NODE_TIMEOUT_MS + 1
    for duration_ms, flag in ((0, Health.OK), (1, Health.PFAIL)):
        rig.wait(duration_ms)
        cron.watch(rig.cluster, rig.t)
        assert rig.t.health is flag
    health.add_report(rig.cluster, rig.t, rig.b)  # reports are counted only when one arrives
    assert (rig.cluster.fail_nodes, rig.sent_to(FAIL), rig.is_saved) == ([rig.t], "bcerst", True)


@pytest.mark.parametrize(("me", "count"), [("a", 2), ("r", 1), ("e", 1)])
def test_only_voters_count_towards_a_failure(me: str, count: int) -> None:
    rig = Rig(me)
    health.set_health(rig.cluster, rig.c, Health.PFAIL)
    assert (rig.cluster.rules_are_due, rig.is_saved) == (True, False)
    for voter in (rig.b, rig.c, rig.s):
        health.add_report(rig.cluster, rig.c, voter)
    assert health.count_agreeing_voters(rig.cluster, rig.c) == count
    assert health.count_agreeing_voters(rig.cluster, rig.b) == 0
    health.add_report(rig.cluster, rig.cluster.myself, rig.b)
    assert not rig.cluster.myself.failure_reports


def test_fail_is_cleared_late_only_for_a_slot_owner() -> None:
    rig = Rig("a")
    fail(rig, rig.b, rig.t)
    fail(rig, rig.c, how=Health.PFAIL)
    for node in (rig.b, rig.c, rig.t):
        health.on_pong(rig.cluster, node)
    assert (rig.cluster.fail_nodes, rig.cluster.pfail_nodes) == ([rig.b], [])
    for duration_ms, flag in ((2 * NODE_TIMEOUT_MS, Health.FAIL), (1, Health.OK)):
        rig.wait(duration_ms)
        health.on_pong(rig.cluster, rig.b)
        assert rig.b.health is flag


def test_a_fail_message_applies_to_other_known_nodes() -> None:
    rig = Rig("a")
    for letter in "axcc":
        rig.receive(rig.b, FAIL, Failure(letter * 40))
    assert rig.cluster.fail_nodes == [rig.c]


def test_the_only_voter_sets_fail_without_a_report() -> None:
    rig = Rig("a")
    rig.cluster.assign(rig.cluster.table.owned, rig.a)
    rig.r.ping_pending_since_ms = rig.now - NODE_TIMEOUT_MS
    health.check_timeout(rig.cluster, rig.r)
    assert rig.r.health is Health.FAIL


# The candidate


def run_after(rig: Rig, duration_ms: int) -> str:
    """Run the election later, and return the nodes that it has asked for votes."""
    rig.clear()
    rig.wait(duration_ms)
    election.run(rig.cluster)
    return rig.sent_to(AUTH_REQUEST)


def test_only_votes_of_primaries_with_slots_in_our_epoch_count() -> None:
    rig = candidate()
    rig.cluster.transit_slots = 1 << 100
    assert (run_after(rig, 0), run_after(rig, 1000), rig.cluster.must_sync) == ("", "abcest", True)
    for voter, epoch in ((rig.e, 4), (rig.t, 4), (rig.c, 3), (rig.b, 4), (rig.b, 4)):
        rig.receive(voter, AUTH_ACK, epoch=epoch)
    assert (run_after(rig, 10), rig.r.is_replica) == ("", True)
    rig.receive(rig.c, AUTH_ACK)
    assert rig.cluster.rules_are_due
    cron.after_change(rig.cluster)
    assert (rig.r.slots, rig.r.config_epoch, rig.cluster.must_sync) == (A, 4, True)
    assert rig.actions_of(DropKeys) == [DropKeys(1 << 100)]
    assert rig.sent_to(PONG) == "abcest"


@pytest.mark.parametrize(
    ("sibling", "rank"), [("equal", 0), ("ahead", 1), ("late", 1), ("failed", 1), ("barred", 0)]
)
def test_the_delay_is_half_a_second_to_one_and_a_second_for_each_rank(
    sibling: str, rank: int
) -> None:
    rig = candidate()
    rig.s.offset = 10 if sibling in ("equal", "late") else 11  # Our own offset is 10.
    rig.s.no_failover = sibling == "barred"
    if sibling == "failed":
        fail(rig, rig.s)
    assert (run_after(rig, 0), rig.sent_to(PONG)) == ("", "s")
    if sibling == "late":
        rig.s.offset = 11
    assert not run_after(rig, 499 + 1000 * rank)
    assert run_after(rig, 500)


def test_a_manual_failover_that_the_failed_primary_never_answered_removes_the_delay() -> None:
    rig = candidate()
    rig.s.offset = 11
    manual_failover.request(rig.cluster, rig.a, FailoverMode.DEFAULT)
    assert run_after(rig, 0)


@pytest.mark.parametrize("is_manual", [False, True])
def test_an_election_expires_after_two_node_timeouts_and_is_repeated_after_four(
    is_manual: bool,
) -> None:
    rig = candidate()
    election.schedule(rig.cluster, 0)
    assert run_after(rig, 0)
    rig.wait(2 * NODE_TIMEOUT_MS + 1)
    for voter in (rig.b, rig.c):
        rig.receive(voter, AUTH_ACK)
    if is_manual:
        manual_failover.request(rig.cluster, rig.a, FailoverMode.FORCE)
    assert (run_after(rig, 0), run_after(rig, 2 * NODE_TIMEOUT_MS - 1), rig.r.is_replica) == (
        "",
        "",
        True,
    )
    assert bool(run_after(rig, 1)) == is_manual
    run_after(rig, 1000)
    assert (rig.cluster.current_epoch, rig.r.is_replica) == (5, True)


def test_the_votes_of_an_election_that_was_won_promote_no_second_time() -> None:
    rig = candidate()
    election.schedule(rig.cluster, 0)
    run_after(rig, 0)
    for voter in (rig.b, rig.c):
        rig.receive(voter, AUTH_ACK)
    run_after(rig, 0)
    rig.receive(rig.a, PONG, epoch=5, config_epoch=5, slots=A)
    manual_failover.request(rig.cluster, rig.a, FailoverMode.FORCE)
    assert (run_after(rig, 0), rig.r.primary) == ("", rig.a)


OBSTACLES = {
    Ineligibility.PRIMARY_UNKNOWN: lambda rig: setattr(rig.r, "primary", None),
    Ineligibility.LOADING: lambda rig: setattr(rig.server, "loading", True),
    Ineligibility.PRIMARY_NOT_FAILED: lambda rig: health.set_health(rig.cluster, rig.a, Health.OK),
    Ineligibility.PRIMARY_WITHOUT_SLOTS: lambda rig: rig.cluster.assign(A, None),
    Ineligibility.NO_FAILOVER: lambda rig: setattr(
        rig.cluster.settings, "cluster_replica_no_failover", True
    ),
    Ineligibility.DATA_TOO_OLD: lambda rig: setattr(
        rig.server, "last_contact_ms", rig.now - DATA_AGE_MAX_MS - 1
    ),
}


@pytest.mark.parametrize("reason", OBSTACLES)
def test_each_reason_for_ineligibility_prevents_an_election(reason: Ineligibility) -> None:
    rig = candidate()
    rig.server.last_contact_ms = rig.now - DATA_AGE_MAX_MS
    assert election.why_ineligible(rig.cluster) is None
    OBSTACLES[reason](rig)
    assert election.why_ineligible(rig.cluster) is reason
    assert (run_after(rig, 0), rig.cluster.election) == ("", None)


def test_validity_factor_zero_allows_data_of_any_age() -> None:
    rig = candidate(cluster_replica_validity_factor=0)
    rig.server.last_contact_ms = 0
    assert election.why_ineligible(rig.cluster) is None


# The voter


def test_a_vote_is_sent_only_after_it_is_on_disk() -> None:
    rig = Rig("b")
    fail(rig, rig.a)
    rig.cluster.current_epoch = rig.r.current_epoch = 4
    for _ in range(2):
        rig.receive(rig.r, AUTH_REQUEST)
        assert (rig.sent_to(AUTH_ACK), len(rig.cluster.after_save)) == ("", 1)
    write = rig.machine.take_persist()
    assert write is not None
    assert (write.is_synced, len(write.then), rig.cluster.after_save) == (True, 1, {})
    rig.machine.not_saved(write)
    assert (rig.cluster.must_sync, len(rig.cluster.after_save)) == (True, 1)


@pytest.mark.parametrize("me", ["b", "t"])
def test_a_candidate_with_an_old_claim_gets_no_vote(me: str) -> None:
    rig = Rig(me)
    fail(rig, rig.a)
    rig.receive(rig.r, AUTH_REQUEST, epoch=4, config_epoch=0)
    rig.receive(rig.r, AUTH_REQUEST, config_epoch=0)
    assert (rig.cluster.last_vote_epoch, len(rig.actions_of(Log))) == (0, me == "b")


# Epochs


def test_only_a_larger_epoch_is_adopted_and_saved() -> None:
    rig = Rig("a")
    epochs.adopt(rig.cluster, 2)
    assert (rig.cluster.current_epoch, rig.is_saved) == (3, False)
    epochs.adopt(rig.cluster, 4)
    assert (rig.cluster.current_epoch, rig.is_saved) == (4, True)


@pytest.mark.parametrize("cause", [epochs.bump, epochs.resolve_collision])
def test_a_new_config_epoch_is_synced(cause: Any) -> None:
    rig = Rig("a")
    rig.b.config_epoch = 1
    cause(rig.cluster, *[rig.b][: cause is epochs.resolve_collision])
    assert (rig.a.config_epoch, rig.cluster.must_sync) == (4, True)
    assert not epochs.bump(rig.cluster)


@pytest.mark.parametrize("me", ["e", "r"])
def test_replicas_have_no_epoch_collisions(me: str) -> None:
    rig = Rig(me)
    rig.s.is_replica = me == "e"
    epochs.resolve_collision(rig.cluster, rig.s)
    assert rig.cluster.current_epoch == 3


# Manual failover


def test_a_primary_pauses_only_for_its_own_replica() -> None:
    rig = Rig("a")
    rig.receive(rig.t, MFSTART)
    rig.receive(rig.r, MFSTART, primary_id="")
    assert not rig.cluster.actions


def paused_primary() -> Rig:
    """Return the view of the primary ``a``, whose replica ``r`` has begun a manual failover."""
    rig = Rig("a")
    rig.receive(rig.r, MFSTART)
    return rig


def test_a_primary_pauses_and_keeps_sending_its_offset() -> None:
    rig = paused_primary()
    assert len(rig.actions_of(PauseWrites)) == 1
    assert (rig.sent_to(PING), rig.cluster.rules_are_due) == ("r", True)
    rig.receive(rig.r, PONG)
    cron.watch(rig.cluster, rig.r)
    assert rig.sent_to(PING) == "rr"


def test_the_request_of_another_replica_ends_the_first_pause() -> None:
    rig = paused_primary()
    rig.receive(rig.s, MFSTART)
    assert rig.cluster.manual_failover.peer is rig.s
    assert len(rig.actions_of(ResumeWrites)) == 1


def test_a_paused_primary_resumes_after_the_timeout() -> None:
    rig = paused_primary()
    rig.wait(MANUAL_TIMEOUT_MS + 1)
    manual_failover.check_timeout(rig.cluster)
    assert rig.cluster.manual_failover.state is ManualState.IDLE
    assert len(rig.actions_of(ResumeWrites)) == 1


def test_a_replica_does_not_pause_for_a_replica_of_its_own() -> None:
    rig = Rig("r")
    rig.s.primary = rig.r
    rig.receive(rig.s, MFSTART)
    assert not rig.cluster.actions


def test_a_replica_asks_for_votes_at_exactly_the_final_offset_of_its_primary() -> None:
    rig = Rig("r")

    def state_at(offset: int) -> ManualState:
        rig.server.written = offset
        manual_failover.check_offset(rig.cluster)
        return rig.cluster.manual_failover.state

    manual_failover.request(rig.cluster, rig.a, FailoverMode.DEFAULT)
    rig.a.offset = 7
    rig.receive(rig.b, AUTH_ACK, message_flags=PAUSED)
    rig.receive(rig.a, AUTH_ACK, message_flags=PAUSED << 1)
    assert state_at(0) is ManualState.REQUESTED
    rig.receive(rig.a, AUTH_ACK, message_flags=PAUSED)
    rig.wait(100)
    assert state_at(6) is state_at(8) is ManualState.CATCHING_UP
    assert not rig.sent_to(PING)
    assert state_at(7) is ManualState.ELECTION
    roles.become_replica(rig.cluster, rig.b)
    assert state_at(7) is ManualState.IDLE


@pytest.mark.parametrize("no_failover", [False, True])
def test_only_our_primary_can_request_a_failover_on_shutdown(no_failover: bool) -> None:
    rig = Rig("r", cluster_replica_no_failover=no_failover)
    for sender in (rig.b, rig.a, rig.a):
        rig.receive(sender, MFSTART)
    assert rig.sent_to(MFSTART) == ("" if no_failover else "a")


# Availability


@pytest.mark.parametrize("needs_all", [False, True])
def test_full_coverage_is_required_only_by_its_setting(needs_all: bool) -> None:
    rig = Rig("a", cluster_require_full_coverage=needs_all)
    fail(rig, rig.t, rig.e)
    assert availability.why_down(rig.cluster) is None
    rig.cluster.assign(1, None)
    assert availability.why_down(rig.cluster) is (
        DownReason.UNASSIGNED_SLOTS if needs_all else None
    )
    rig.cluster.assign(1, rig.a)
    fail(rig, rig.b)
    assert availability.why_down(rig.cluster) is (DownReason.FAILED_OWNER if needs_all else None)


@pytest.mark.parametrize(("me", "delay_ms"), [("a", NODE_TIMEOUT_MS), ("r", 0)])
def test_a_primary_that_rejoins_the_majority_waits_before_it_serves(me: str, delay_ms: int) -> None:
    rig = Rig(me)
    fail(rig, rig.b, rig.c, how=Health.PFAIL)
    availability.update(rig.cluster)
    assert not rig.cluster.is_ok
    health.set_health(rig.cluster, rig.b, Health.OK)
    for duration_ms, is_ok in ((NODE_TIMEOUT_MS - 1, not delay_ms), (1, True)):
        rig.wait(duration_ms)
        availability.update(rig.cluster)
        assert rig.cluster.is_ok == is_ok


# Replica migration


@pytest.mark.parametrize(
    "obstacle", ["", "down", "forbidden", "barrier", "sibling", "never had one", "failed"]
)
def test_a_spare_replica_moves_to_an_orphan(obstacle: str) -> None:
    rig = Rig("r", cluster_allow_replica_migration=obstacle != "forbidden")
    rig.cluster.settings.cluster_migration_barrier = 2 if obstacle == "barrier" else 1
    rig.c.had_replicas = False
    rig.cluster.is_ok, rig.b.had_replicas = obstacle != "down", obstacle != "never had one"
    fail(rig, rig.t, *{"sibling": [rig.s], "failed": [rig.b]}.get(obstacle, []))
    for duration_ms in (0, replica_migration.DELAY_MS, 1):
        assert rig.r.primary is rig.a
        rig.wait(duration_ms)
        replica_migration.migrate(rig.cluster)
    assert rig.r.primary is (rig.a if obstacle else rig.b)


# Redirects


def test_a_replica_serves_only_reads_of_its_own_shard() -> None:
    rig = Rig("r")
    assert (stable_slots(rig.cluster), stable_slots(rig.cluster, for_reads=True)) == (0, A)
    for slot, is_served in ((0, True), (100, False)):
        request = Request([tag_of(slot)], is_readonly=True)
        assert (redirect(rig.cluster, request, len) is None) == is_served
    rig.cluster.is_ok = False
    assert stable_slots(rig.cluster, for_reads=True) == 0


def test_the_timeout_of_a_manual_failover_can_be_set() -> None:
    rig = Rig("a", cluster_manual_failover_timeout=300)
    rig.receive(rig.r, MFSTART)
    assert rig.actions_of(PauseWrites) == [PauseWrites(600)]
    rig.wait(301)
    manual_failover.check_timeout(rig.cluster)
    assert rig.cluster.manual_failover.state is ManualState.IDLE
