"""Each condition of PFAIL, FAIL, elections, manual failover and availability, tested alone."""

from __future__ import annotations

from typing import Any

import pytest

from pyredis.base.interfaces.machine import Log
from pyredis.base.timers import NEVER
from pyredis.cluster.model.actions import DeferWrites, DropKeys, PauseWrites, ResumeWrites, Switched
from pyredis.cluster.model.events import DownReason, Ineligibility
from pyredis.cluster.model.failover import ManualState, Stall
from pyredis.cluster.model.messages import (
    AUTH_ACK,
    AUTH_REQUEST,
    FAIL,
    MFSTART,
    PAUSED,
    PING,
    UPDATE,
    Failure,
)
from pyredis.cluster.model.nodes import Health, KnownNode
from pyredis.cluster.model.slots import tag_of
from pyredis.cluster.rules import (
    availability,
    election,
    epochs,
    failure_reports,
    health,
    heartbeats,
    manual_failover,
    replica_migration,
    roles,
)
from pyredis.cluster.rules.redirects import Request, redirect, stable_slots
from tests.cluster.rig import A, B, C, Rig


def fail(rig: Rig, *nodes: KnownNode, how: Health = Health.FAIL) -> None:
    for node in nodes:
        node.ping_pending_since_ms = rig.now - 2000
        health.set_health(rig.cluster, node, how)
    rig.clear()


def candidate(**options: Any) -> Rig:
    """Return the cluster view of replica ``r``, the best successor of the failed primary ``a``."""
    rig = Rig("r", **options)
    rig.server.written, rig.s.offset_ms = 10, rig.now
    fail(rig, rig.a)
    return rig


def election_delay_ms(rig: Rig) -> int:
    assert rig.cluster.election is not None
    return election.delay_end_ms(rig.cluster, rig.cluster.election) - rig.now


# PFAIL and FAIL


def test_fail_requires_our_own_pfail() -> None:
    rig = Rig("a")
    for voter in (rig.b, rig.c):
        health.add_report(rig.cluster, rig.t, voter)
    assert not rig.cluster.fail_nodes
    rig.t.ping_pending_since_ms = rig.now - 1999
    assert health.check(rig.cluster, rig.t) == rig.now + 1
    rig.wait(1)
    health.check(rig.cluster, rig.t)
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


def test_fail_is_not_set_for_a_node_timeout_after_a_stall() -> None:
    rig = Rig("a")
    fail(rig, rig.c, how=Health.PFAIL)
    rig.cluster.stale_until_ms = rig.now + 2000
    health.add_report(rig.cluster, rig.c, rig.b)
    assert health.check(rig.cluster, rig.c) == rig.now + 2000
    assert not rig.cluster.fail_nodes
    rig.wait(2000)
    assert health.check(rig.cluster, rig.c) == NEVER
    assert rig.cluster.fail_nodes == [rig.c]


def test_fail_is_cleared_late_only_for_a_slot_owner() -> None:
    rig = Rig("a")
    fail(rig, rig.b, rig.t)
    fail(rig, rig.c, how=Health.PFAIL)
    for node in (rig.b, rig.c, rig.t):
        node.ping_pending_since_ms = None
        health.check(rig.cluster, node)
    assert (rig.cluster.fail_nodes, rig.cluster.pfail_nodes) == ([rig.b], [])
    rig.wait(4000)
    health.check(rig.cluster, rig.b)
    assert not rig.cluster.fail_nodes


def test_a_fail_message_applies_to_other_known_nodes() -> None:
    rig = Rig("a")
    rig.receive(rig.b, FAIL, Failure(rig.a.id))
    rig.cluster.stall = Stall(rig.now, 3)
    for letter in "xcc":
        rig.receive(rig.b, FAIL, Failure(letter * 40))
    assert not rig.cluster.stall.is_failed
    rig.receive(rig.b, FAIL, Failure(rig.a.id))
    assert (rig.cluster.fail_nodes, rig.cluster.stall.is_failed) == ([rig.c], True)


@pytest.mark.parametrize(
    ("me", "delay_ms"), [("b", 0), ("r", 0), ("t", failure_reports.BYSTANDER_DELAY_MS)]
)
def test_healthy_voters_are_pinged_when_a_voter_is_flagged_pfail(me: str, delay_ms: int) -> None:
    rig = Rig(me)
    fail(rig, rig.e, how=Health.PFAIL)
    assert failure_reports.collect_failure_reports(rig.cluster) == NEVER
    fail(rig, rig.a, how=Health.PFAIL)
    failure_reports.collect_failure_reports(rig.cluster)
    assert bool(rig.sent_to(PING)) == (delay_ms == 0)
    rig.wait(delay_ms)
    failure_reports.collect_failure_reports(rig.cluster)
    assert rig.sent_to(PING) == "bc".replace(me, "")
    assert rig.cluster.myself.ping_pending_since_ms is None


# The candidate


def test_only_votes_of_primaries_with_slots_in_our_epoch_count() -> None:
    rig = candidate()
    rig.cluster.lost_slots = 1 << 100
    election.run(rig.cluster)
    assert (rig.sent_to(AUTH_REQUEST), rig.cluster.must_sync) == ("abcest", True)
    assert (rig.cluster.last_vote_epoch, rig.cluster.voted_for) == (4, rig.r.id)
    for voter, epoch in ((rig.e, 4), (rig.t, 4), (rig.c, 3), (rig.b, 4), (rig.b, 4)):
        rig.receive(voter, AUTH_ACK, epoch=epoch)
    rig.clear()
    rig.wait(10)
    election.run(rig.cluster)
    assert (rig.r.is_replica, len(rig.cluster.vote_history)) == (True, 1)
    assert rig.sent_to(AUTH_REQUEST) == "ac", "those that have not voted are asked again"
    rig.receive(rig.c, AUTH_ACK)
    assert rig.cluster.rules_are_due
    election.run(rig.cluster)
    assert (rig.r.slots, rig.r.config_epoch, rig.cluster.must_sync) == (A, 4, True)
    assert (rig.actions_of(DropKeys), len(rig.actions_of(Switched))) == ([DropKeys(1 << 100)], 1)


def test_an_election_without_a_majority_is_repeated_in_a_new_epoch() -> None:
    rig = candidate()
    election.run(rig.cluster)
    rig.wait(199)
    election.run(rig.cluster)
    assert rig.cluster.current_epoch == 4
    rig.wait(201)
    election.run(rig.cluster)
    assert rig.cluster.current_epoch == 5
    health.set_health(rig.cluster, rig.a, Health.OK)
    election.run(rig.cluster)
    assert rig.cluster.election is None, "votes do not outlast the failure"


OBSTACLES = {
    Ineligibility.PRIMARY_UNKNOWN: lambda rig: setattr(rig.r, "primary", None),
    Ineligibility.NO_MAJORITY: lambda rig: fail(rig, rig.b, how=Health.PFAIL),
    Ineligibility.LOADING: lambda rig: setattr(rig.server, "loading", True),
    Ineligibility.DIVERGED: lambda rig: setattr(rig.server, "diverged", True),
    Ineligibility.STALE_VIEW: lambda rig: setattr(rig.cluster, "stale_until_ms", NEVER),
    Ineligibility.PRIMARY_NOT_FAILED: lambda rig: health.set_health(rig.cluster, rig.a, Health.OK),
    Ineligibility.PRIMARY_WITHOUT_SLOTS: lambda rig: setattr(rig.a, "released", A),
    Ineligibility.NO_FAILOVER: lambda rig: setattr(
        rig.cluster.settings, "cluster_replica_no_failover", True
    ),
    Ineligibility.DATA_TOO_OLD: lambda rig: setattr(
        rig.server, "last_contact_ms", rig.now - 32_001
    ),
}


@pytest.mark.parametrize("reason", OBSTACLES)
def test_each_reason_for_ineligibility_prevents_an_election(reason: Ineligibility) -> None:
    rig = candidate()
    rig.server.last_contact_ms = rig.now - 32_000
    assert election.why_ineligible(rig.cluster) is None
    OBSTACLES[reason](rig)
    assert election.why_ineligible(rig.cluster) is reason
    assert election.run(rig.cluster) == NEVER


def test_validity_factor_zero_allows_data_of_any_age() -> None:
    rig = candidate(cluster_replica_validity_factor=0)
    rig.server.last_contact_ms = 0
    assert election.why_ineligible(rig.cluster) is None


def test_only_siblings_that_can_win_delay_a_candidate() -> None:
    rig = candidate()
    rig.s.offset = 11
    assert election.run(rig.cluster) >= rig.now + 3 * election.base_ms(rig.cluster)
    assert (rig.sent_to(PING), rig.sent_to(AUTH_REQUEST)) == ("s", "")
    rig.s.no_failover = True
    assert election_delay_ms(rig) == 0
    rig.s.no_failover = False
    fail(rig, rig.s, how=Health.PFAIL)
    assert election_delay_ms(rig) == 0


def test_a_candidate_waits_for_fresh_offsets_and_longer_without_data() -> None:
    rig = candidate()
    rig.s.offset_ms = rig.now - 1
    at_ms = election.run(rig.cluster)
    assert rig.now < at_ms < rig.now + election.NO_DATA_MS
    rig.server.written = 0
    assert election_delay_ms(rig) == at_ms - rig.now + election.NO_DATA_MS
    rig.receive(rig.t, AUTH_ACK)
    assert not rig.cluster.rules_are_due
    rig.receive(rig.s, AUTH_ACK)
    assert (rig.cluster.rules_are_due, election_delay_ms(rig)) == (True, 0)


def test_a_silent_shard_with_a_smaller_id_and_a_live_replica_goes_first() -> None:
    rig = Rig("t")
    election.prepare(rig.cluster)
    rig.a.ping_pending_since_ms = rig.now - 999
    assert election.shard_rank(rig.cluster) == 0
    rig.wait(1)
    assert election.shard_rank(rig.cluster) == 1
    assert election_delay_ms(rig) > 0
    fail(rig, rig.r, rig.s)
    assert election.shard_rank(rig.cluster) == 0


# The voter


def test_a_vote_is_sent_only_after_it_is_on_disk() -> None:
    rig = Rig("b")
    fail(rig, rig.a)
    rig.cluster.current_epoch = rig.r.current_epoch = 4
    for _ in range(2):
        rig.cluster.after_save.clear()
        rig.receive(rig.r, AUTH_REQUEST)
        assert (rig.sent_to(AUTH_ACK), len(rig.cluster.after_save)) == ("", 1)
    write = rig.machine.take_persist()
    assert write is not None
    assert (write.is_synced, len(write.then), rig.cluster.after_save) == (True, 1, {})
    rig.machine.not_saved(write)
    assert (rig.cluster.must_sync, len(rig.cluster.after_save)) == (True, 1)
    rig.clear()
    rig.receive(rig.r, AUTH_REQUEST)
    assert (rig.sent_to(AUTH_ACK), rig.cluster.must_sync) == ("r", False)


@pytest.mark.parametrize("me", ["b", "t"])
def test_a_candidate_with_an_old_claim_gets_an_update_and_no_vote(me: str) -> None:
    rig = Rig(me)
    fail(rig, rig.a)
    rig.receive(rig.r, AUTH_REQUEST, epoch=4, config_epoch=0)
    assert "r" in rig.sent_to(UPDATE)
    rig.receive(rig.r, AUTH_REQUEST, config_epoch=0)
    assert (rig.cluster.last_vote_epoch, len(rig.actions_of(Log))) == (0, me == "b")


def test_a_request_itself_shows_that_its_sender_is_a_replica() -> None:
    rig = Rig("b")
    fail(rig, rig.a)
    rig.receive(rig.e, AUTH_REQUEST, epoch=4)
    assert rig.cluster.last_vote_epoch == 0
    rig.receive(rig.e, AUTH_REQUEST, primary_id=rig.a.id, config_epoch=1, slots=A)
    assert (rig.cluster.last_vote_epoch, rig.cluster.voted_for) == (4, rig.e.id)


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
    rig.receive(rig.r, MFSTART)
    assert (len(rig.actions_of(PauseWrites)), rig.sent_to(PING), rig.cluster.rules_are_due) == (
        1,
        "r",
        True,
    )
    for duration_ms in (9, 1):
        rig.wait(duration_ms)
        manual_failover.advance(rig.cluster)
    assert rig.sent_to(PING) == "rr", "the offset is sent again"
    rig.receive(rig.s, MFSTART)
    assert (rig.cluster.manual_failover.peer, len(rig.actions_of(ResumeWrites))) == (rig.s, 1)
    rig.wait(5000)
    manual_failover.advance(rig.cluster)
    assert (rig.cluster.manual_failover.state, len(rig.actions_of(ResumeWrites))) == (
        ManualState.IDLE,
        2,
    )


def test_a_replica_does_not_pause_for_a_replica_of_its_own() -> None:
    rig = Rig("r")
    rig.s.primary = rig.r
    rig.receive(rig.s, MFSTART)
    assert not rig.cluster.actions


def test_a_replica_asks_for_votes_at_exactly_the_final_offset_of_its_primary() -> None:
    rig = Rig("r")

    def state_at(offset: int) -> ManualState:
        rig.server.written = offset
        manual_failover.advance(rig.cluster)
        return rig.cluster.manual_failover.state

    manual_failover.request(rig.cluster, rig.a, is_forced=False)
    rig.a.offset = 7
    rig.receive(rig.b, AUTH_ACK, message_flags=PAUSED)
    rig.receive(rig.a, AUTH_ACK, message_flags=PAUSED << 1)
    assert state_at(0) is ManualState.REQUESTED
    rig.receive(rig.a, AUTH_ACK, message_flags=PAUSED)
    rig.clear()
    rig.receive(rig.a, AUTH_ACK, message_flags=PAUSED)
    assert rig.cluster.rules_are_due
    rig.wait(100)
    assert state_at(6) is state_at(8) is ManualState.CATCHING_UP
    assert not rig.sent_to(PING)
    rig.server.last_contact_ms = 0
    assert state_at(7) is ManualState.CATCHING_UP, "it is not connected to its primary"
    rig.server.last_contact_ms = rig.now
    assert state_at(7) is ManualState.ELECTION
    assert manual_failover.advance(rig.cluster) == rig.now - 100 + 5000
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


@pytest.mark.parametrize(("me", "delay_ms"), [("a", 2000), ("r", 0)])
def test_a_primary_that_rejoins_the_majority_waits_before_it_serves(me: str, delay_ms: int) -> None:
    rig = Rig(me)
    fail(rig, rig.b, rig.c, how=Health.PFAIL)
    availability.update(rig.cluster)
    assert (rig.cluster.is_ok, rig.cluster.rules_are_due) == (False, True)
    health.set_health(rig.cluster, rig.b, Health.OK)
    assert availability.update(rig.cluster) == (rig.now + delay_ms if delay_ms else NEVER)
    rig.wait(delay_ms)
    availability.update(rig.cluster)
    assert rig.cluster.is_ok


def test_a_starting_primary_serves_only_after_a_majority_has_answered() -> None:
    rig = Rig("a")
    rig.wait(1)
    rig.cluster.is_ok, rig.cluster.started_ms, rig.cluster.start_delay_end_ms = (
        False,
        rig.now,
        NEVER,
    )
    rig.wait(5000)
    assert (availability.update(rig.cluster), rig.cluster.is_ok) == (NEVER, False)
    rig.b.pong_ms = rig.now
    assert availability.update(rig.cluster) == rig.now + availability.REJOIN_MIN_MS


@pytest.mark.parametrize(
    ("me", "news", "serves"),
    [("a", "", True), ("a", "epoch", False), ("a", "FAIL", False), ("c", "epoch", True)],
)
def test_after_a_stall_writes_wait_for_a_majority(me: str, news: str, serves: bool) -> None:
    rig = Rig(me)
    rig.wait(5000)
    rig.t.health, rig.t.ping_pending_since_ms = Health.FAIL, 1
    heartbeats.on_stall(rig.cluster, rig.now - 4000)
    assert (rig.cluster.bus.links, rig.cluster.rules_are_due, rig.is_due(rig.b)) == ({}, True, True)
    assert (rig.t.ping_pending_since_ms, rig.cluster.myself.ping_pending_since_ms) == (1, None)
    availability.end_stall(rig.cluster)
    assert rig.actions_of(DeferWrites) == [DeferWrites(True)]
    rig.cluster.current_epoch += news == "epoch"
    if news == "FAIL":
        health.on_fail(rig.cluster, rig.b, Failure(me * 40))
    heartbeats.on_stall(rig.cluster, rig.now)  # a second stall keeps that evidence
    rig.b.pong_ms = rig.now
    availability.end_stall(rig.cluster)
    assert (rig.actions_of(DeferWrites)[-1], rig.cluster.is_ok) == (DeferWrites(False), serves)


@pytest.mark.parametrize("loss", ["majority", "slots"])
def test_deferred_writes_do_not_wait_for_answers_that_no_longer_matter(loss: str) -> None:
    rig = Rig("a")
    rig.cluster.stall = Stall(rig.now + 1, 3, is_failed=loss == "slots")
    if loss == "slots":
        rig.cluster.assign(A, rig.e)
    else:
        fail(rig, rig.b, rig.c)
    availability.end_stall(rig.cluster)
    assert (rig.actions_of(DeferWrites), rig.cluster.is_ok) == ([DeferWrites(False)], True)


def test_a_stall_is_distinguished_from_idling_and_defers_no_writes_on_a_replica() -> None:
    rig = Rig("r")
    rig.machine.finish()
    rig.machine.at(rig.now + 1999)
    assert rig.cluster.bus.links
    rig.machine.at(rig.now + 3999)
    assert (rig.cluster.bus.links, rig.actions_of(DeferWrites)) == ({}, [])


# Replica migration


@pytest.mark.parametrize(
    "obstacle", ["", "down", "forbidden", "barrier", "sibling", "never had one", "failed"]
)
def test_a_spare_replica_moves_to_an_orphan(obstacle: str) -> None:
    rig = Rig("r", cluster_allow_replica_migration=obstacle != "forbidden")
    rig.cluster.settings.cluster_migration_barrier = 2 if obstacle == "barrier" else 1
    rig.cluster.is_ok, rig.b.had_replicas = obstacle != "down", obstacle != "never had one"
    fail(rig, rig.t, *{"sibling": [rig.s], "failed": [rig.b]}.get(obstacle, []))
    for duration_ms in (0, replica_migration.DELAY_MS - 1, 1):
        assert rig.r.primary is rig.a
        rig.wait(duration_ms)
        replica_migration.migrate(rig.cluster)
    assert rig.r.primary is (rig.a if obstacle else rig.b)


def test_replicas_of_a_primary_without_slots_are_no_spares() -> None:
    rig = Rig("r")
    rig.cluster.assign(B | C, rig.c)
    assert replica_migration.healthy_replicas(rig.cluster) == {
        rig.a.id: [rig.r, rig.s],
        rig.c.id: [],
    }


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
    rig.wait(300)
    manual_failover.advance(rig.cluster)
    assert rig.cluster.manual_failover.state is ManualState.IDLE
