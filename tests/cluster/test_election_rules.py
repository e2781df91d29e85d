"""Each condition of an election: the candidate, the voter and the epochs, tested alone."""

from typing import Any

import pytest

from pyredis.base.interfaces.machine import Log
from pyredis.cluster.model.actions import DropKeys
from pyredis.cluster.model.events import (
    FailoverMode,
    Ineligibility,
    Refusal,
    VoteGranted,
    VoteRefused,
)
from pyredis.cluster.model.messages import (
    AUTH_ACK,
    AUTH_REQUEST,
    FORCEACK,
    PONG,
)
from pyredis.cluster.model.nodes import Health, KnownNode
from pyredis.cluster.rules import (
    cron,
    election,
    epochs,
    health,
    manual_failover,
)
from tests.cluster.rig import (
    CANDIDATE_OFFSET,
    CURRENT_EPOCH,
    DATA_AGE_MAX_MS,
    EPOCH_A,
    NEXT_EPOCH,
    NODE_TIMEOUT_MS,
    SLOT_100,
    SLOTS_A,
    Rig,
    candidate,
    fail,
)

DELAY_MIN_MS = 500  # before the best replica requests votes
DELAY_MAX_MS = 999
DELAY_PER_RANK_MS = 1000
ELECTION_TIMEOUT_MS = 2 * NODE_TIMEOUT_MS
ELECTION_RETRY_MS = 4 * NODE_TIMEOUT_MS

# The candidate


def run_election(rig: Rig, *, after_ms: int = 0) -> None:
    """Forget the messages so far, let time pass, and advance the election by one step."""
    rig.clear()
    rig.wait(after_ms)
    election.run(rig.cluster)


def candidate_awaiting_votes() -> Rig:
    """Return the view of a candidate that has just requested votes in ``NEXT_EPOCH``."""
    rig = candidate()
    election.schedule(rig.cluster, delay_ms=0)
    run_election(rig)
    assert rig.sent_to(AUTH_REQUEST)
    rig.clear()
    return rig


def receive_majority(rig: Rig) -> None:
    rig.receive(rig.primary_b, AUTH_ACK)
    rig.receive(rig.primary_c, AUTH_ACK)


def test_a_candidate_first_sends_its_offset_to_its_siblings() -> None:
    rig = candidate()
    run_election(rig)
    assert rig.sent_to(PONG) == [rig.replica_a2]
    assert not rig.sent_to(AUTH_REQUEST)


def test_a_candidate_asks_all_nodes_without_waiting_for_its_disk() -> None:
    rig = candidate()
    run_election(rig)
    run_election(rig, after_ms=DELAY_MAX_MS)
    assert rig.cluster.current_epoch == NEXT_EPOCH
    assert rig.is_saved
    assert rig.machine.take_persist() is None
    assert rig.sent_to(AUTH_REQUEST) == rig.others


@pytest.mark.parametrize(
    ("voter", "epoch"),
    [
        pytest.param("slotless", NEXT_EPOCH, id="a primary without slots"),
        pytest.param("replica_b", NEXT_EPOCH, id="a replica"),
        pytest.param("primary_c", CURRENT_EPOCH, id="an earlier epoch"),
        pytest.param("primary_b", NEXT_EPOCH, id="the same voter again"),
    ],
)
def test_an_invalid_second_vote_makes_no_majority(voter: str, epoch: int) -> None:
    rig = candidate_awaiting_votes()
    rig.receive(rig.primary_b, AUTH_ACK)
    rig.receive(rig.node(voter), AUTH_ACK, epoch=epoch)
    run_election(rig)
    assert rig.replica_a1.is_replica
    assert not rig.sent_to(AUTH_REQUEST)


def test_the_winner_takes_the_slots_at_once_and_announces_that() -> None:
    rig = candidate_awaiting_votes()
    receive_majority(rig)
    assert rig.cluster.rules_are_due
    cron.after_change(rig.cluster)
    assert rig.replica_a1.slots == SLOTS_A
    assert rig.replica_a1.config_epoch == NEXT_EPOCH
    assert rig.cluster.must_sync
    assert rig.sent_to(PONG) == rig.others


def test_the_winner_deletes_the_keys_of_a_slot_that_has_left_its_shard() -> None:
    rig = candidate_awaiting_votes()
    rig.cluster.transit_slots = SLOT_100
    receive_majority(rig)
    run_election(rig)
    assert rig.actions_of(DropKeys) == [DropKeys(SLOT_100)]


def assert_delay(rig: Rig, *, rank: int) -> None:
    """Assert that the candidate requests votes after the delay of that rank, and not before."""
    run_election(rig)
    assert not rig.sent_to(AUTH_REQUEST)
    run_election(rig, after_ms=rank * DELAY_PER_RANK_MS + DELAY_MIN_MS - 1)
    assert not rig.sent_to(AUTH_REQUEST)
    run_election(rig, after_ms=DELAY_MAX_MS - DELAY_MIN_MS + 1)
    assert rig.sent_to(AUTH_REQUEST)


@pytest.mark.parametrize(("offset", "rank"), [(CANDIDATE_OFFSET, 0), (CANDIDATE_OFFSET + 1, 1)])
def test_only_a_sibling_with_more_data_goes_first(offset: int, rank: int) -> None:
    rig = candidate()
    rig.replica_a2.offset = offset
    assert_delay(rig, rank=rank)


def test_a_sibling_whose_offset_arrives_during_the_delay_goes_first() -> None:
    rig = candidate()
    run_election(rig)
    rig.replica_a2.offset = CANDIDATE_OFFSET + 1
    assert_delay(rig, rank=1)


def test_even_a_failed_sibling_goes_first() -> None:
    rig = candidate()
    rig.replica_a2.offset = CANDIDATE_OFFSET + 1
    fail(rig, rig.replica_a2)
    assert_delay(rig, rank=1)


def test_a_sibling_that_must_not_fail_over_does_not_go_first() -> None:
    rig = candidate()
    rig.replica_a2.offset = CANDIDATE_OFFSET + 1
    rig.replica_a2.no_failover = True
    assert_delay(rig, rank=0)


def test_a_manual_failover_that_the_failed_primary_never_answered_removes_the_delay() -> None:
    rig = candidate()
    rig.replica_a2.offset = CANDIDATE_OFFSET + 1
    manual_failover.request(rig.cluster, rig.primary_a, FailoverMode.DEFAULT)
    run_election(rig)
    assert rig.sent_to(AUTH_REQUEST)


@pytest.mark.parametrize(
    ("age_ms", "slots_won"),
    [(ELECTION_TIMEOUT_MS, SLOTS_A), (ELECTION_TIMEOUT_MS + 1, 0)],
    ids=["in time", "late"],
)
def test_votes_count_until_the_election_times_out(age_ms: int, slots_won: int) -> None:
    rig = candidate_awaiting_votes()
    rig.wait(age_ms)
    receive_majority(rig)
    run_election(rig)
    assert rig.replica_a1.slots == slots_won
    assert not rig.sent_to(AUTH_REQUEST)


def test_a_lost_election_is_repeated_in_a_new_epoch_after_a_new_delay() -> None:
    rig = candidate_awaiting_votes()
    first = rig.cluster.election
    rig.wait(ELECTION_RETRY_MS)
    receive_majority(rig)  # These votes are too late.
    run_election(rig)
    assert rig.cluster.election is first

    rig.wait(1)
    assert_delay(rig, rank=0)
    assert rig.cluster.current_epoch == NEXT_EPOCH + 1
    assert rig.replica_a1.is_replica


def test_a_manual_failover_waits_for_the_retry_of_a_lost_election() -> None:
    rig = candidate_awaiting_votes()
    rig.wait(ELECTION_RETRY_MS)
    receive_majority(rig)  # These votes are too late.
    manual_failover.request(rig.cluster, rig.primary_a, FailoverMode.FORCE)
    run_election(rig)
    assert not rig.sent_to(AUTH_REQUEST)

    run_election(rig, after_ms=1)
    assert rig.sent_to(AUTH_REQUEST)
    run_election(rig)
    assert rig.cluster.current_epoch == NEXT_EPOCH + 1
    assert rig.replica_a1.is_replica


def test_the_votes_of_an_election_that_was_won_promote_no_second_time() -> None:
    rig = candidate_awaiting_votes()
    receive_majority(rig)
    run_election(rig)
    later = NEXT_EPOCH + 1  # The old primary takes its slots back in this epoch.
    rig.receive(rig.primary_a, PONG, epoch=later, config_epoch=later, slots=SLOTS_A)
    manual_failover.request(rig.cluster, rig.primary_a, FailoverMode.FORCE)
    run_election(rig)
    assert not rig.sent_to(AUTH_REQUEST)
    assert rig.replica_a1.primary is rig.primary_a


def assert_ineligible(rig: Rig, reason: Ineligibility) -> None:
    assert election.why_ineligible(rig.cluster) is reason
    run_election(rig)
    assert rig.cluster.election is None
    assert not rig.sent_to(AUTH_REQUEST)


def test_a_replica_of_an_unknown_primary_is_ineligible() -> None:
    rig = candidate()
    rig.replica_a1.primary = None
    assert_ineligible(rig, Ineligibility.PRIMARY_UNKNOWN)


def test_a_replica_that_is_loading_is_ineligible() -> None:
    rig = candidate()
    rig.server.loading = True
    assert_ineligible(rig, Ineligibility.LOADING)


def test_a_replica_of_a_healthy_primary_is_ineligible() -> None:
    rig = candidate()
    health.set_health(rig.cluster, rig.primary_a, Health.OK)
    assert_ineligible(rig, Ineligibility.PRIMARY_NOT_FAILED)


def test_a_replica_of_a_primary_without_slots_is_ineligible() -> None:
    rig = candidate()
    rig.cluster.assign(SLOTS_A, None)
    assert_ineligible(rig, Ineligibility.PRIMARY_WITHOUT_SLOTS)


def test_a_replica_that_must_not_fail_over_is_ineligible() -> None:
    rig = candidate()
    rig.cluster.settings.cluster_replica_no_failover = True
    assert_ineligible(rig, Ineligibility.NO_FAILOVER)


def test_a_replica_whose_data_is_too_old_is_ineligible() -> None:
    rig = candidate()
    rig.server.last_contact_ms = rig.now - DATA_AGE_MAX_MS - 1
    assert_ineligible(rig, Ineligibility.DATA_TOO_OLD)


def test_a_replica_whose_data_has_the_greatest_age_allowed_is_eligible() -> None:
    rig = candidate()
    rig.server.last_contact_ms = rig.now - DATA_AGE_MAX_MS
    assert election.why_ineligible(rig.cluster) is None


def test_validity_factor_zero_allows_data_of_any_age() -> None:
    rig = candidate(cluster_replica_validity_factor=0)
    rig.server.last_contact_ms = 0
    assert election.why_ineligible(rig.cluster) is None


# The voter


def voter_after_failure(extensions: str = "none") -> Rig:
    """Return the view of ``primary_b`` after ``primary_a`` has failed."""
    rig = Rig("primary_b", extensions)
    fail(rig, rig.primary_a)
    return rig


def request_vote(
    rig: Rig, sender: KnownNode, epoch: int = NEXT_EPOCH, **fields: Any
) -> Refusal | None:
    """Deliver a request for a vote. Return why it is refused, or None if it is granted."""
    rig.clear()
    rig.receive(sender, AUTH_REQUEST, epoch=epoch, **fields)
    if rig.actions_of(VoteGranted):
        return None
    [refusal] = rig.actions_of(VoteRefused)
    return refusal.reason


def test_a_replica_of_a_failed_primary_gets_the_vote() -> None:
    rig = voter_after_failure()
    assert request_vote(rig, rig.replica_a1) is None
    assert rig.cluster.last_vote_epoch == NEXT_EPOCH
    assert rig.cluster.voted_for == rig.replica_a1.id


def test_a_primary_without_slots_does_not_vote() -> None:
    rig = Rig("slotless")
    fail(rig, rig.primary_a)
    assert request_vote(rig, rig.replica_a1) is Refusal.NOT_A_VOTER


def test_an_old_epoch_gets_no_vote() -> None:
    rig = voter_after_failure()
    assert request_vote(rig, rig.replica_a1, CURRENT_EPOCH - 1) is Refusal.OLD_EPOCH


@pytest.mark.parametrize("second", ["replica_a1", "replica_a2"])
def test_there_is_one_vote_in_an_epoch(second: str) -> None:
    rig = voter_after_failure()
    request_vote(rig, rig.replica_a1)
    assert request_vote(rig, rig.node(second)) is Refusal.ALREADY_VOTED


def test_a_primary_gets_no_vote() -> None:
    rig = voter_after_failure()
    assert request_vote(rig, rig.primary_a) is Refusal.NOT_A_REPLICA


def test_a_replica_of_an_unknown_primary_gets_no_vote() -> None:
    rig = voter_after_failure()
    rig.replica_a1.primary = None
    assert request_vote(rig, rig.replica_a1) is Refusal.PRIMARY_UNKNOWN


def test_a_replica_of_a_healthy_primary_gets_a_vote_only_in_a_manual_failover() -> None:
    rig = Rig("primary_b")
    assert request_vote(rig, rig.replica_a1) is Refusal.PRIMARY_NOT_FAILED
    assert request_vote(rig, rig.replica_a1, message_flags=FORCEACK) is None


@pytest.mark.parametrize("extensions", ["none", "all"])
def test_a_sibling_gets_no_vote_for_two_node_timeouts(extensions: str) -> None:
    rig = voter_after_failure(extensions)
    request_vote(rig, rig.replica_a1)
    rig.wait(2 * NODE_TIMEOUT_MS - 1)
    assert request_vote(rig, rig.replica_a2, NEXT_EPOCH + 1) is Refusal.VOTED_FOR_SIBLING
    rig.wait(1)
    assert request_vote(rig, rig.replica_a2, NEXT_EPOCH + 1) is None


def test_an_outdated_claim_gets_no_vote() -> None:
    rig = voter_after_failure()
    assert request_vote(rig, rig.replica_a1, config_epoch=EPOCH_A - 1) is Refusal.OUTDATED_CLAIM


def voter_with_unsaved_vote() -> Rig:
    rig = voter_after_failure()
    rig.cluster.current_epoch = rig.replica_a1.current_epoch = NEXT_EPOCH
    rig.receive(rig.replica_a1, AUTH_REQUEST)
    return rig


def test_a_vote_is_sent_only_after_it_is_on_disk() -> None:
    rig = voter_with_unsaved_vote()
    assert not rig.sent_to(AUTH_ACK)
    write = rig.machine.take_persist()
    assert write is not None
    assert write.is_synced
    assert len(write.then) == 1
    assert not rig.cluster.after_save


def test_a_repeated_request_does_not_release_an_unsaved_vote() -> None:
    rig = voter_with_unsaved_vote()
    rig.receive(rig.replica_a1, AUTH_REQUEST)
    assert not rig.sent_to(AUTH_ACK)
    assert len(rig.cluster.after_save) == 1


def test_after_a_failed_write_a_vote_waits_for_the_next() -> None:
    rig = voter_with_unsaved_vote()
    write = rig.machine.take_persist()
    assert write is not None
    rig.machine.not_saved(write)
    assert rig.cluster.must_sync
    assert len(rig.cluster.after_save) == 1


@pytest.mark.parametrize(("me", "log_lines"), [("primary_b", 1), ("replica_b", 0)])
def test_a_repeated_refusal_is_logged_once_and_only_by_a_voter(me: str, log_lines: int) -> None:
    rig = Rig(me)
    fail(rig, rig.primary_a)
    for _ in range(2):
        rig.receive(rig.replica_a1, AUTH_REQUEST, epoch=NEXT_EPOCH, config_epoch=EPOCH_A - 1)
    assert rig.cluster.last_vote_epoch == 0
    assert len(rig.actions_of(Log)) == log_lines


# Epochs


@pytest.mark.parametrize("epoch", [CURRENT_EPOCH - 1, CURRENT_EPOCH])
def test_an_epoch_that_is_not_larger_is_ignored(epoch: int) -> None:
    rig = Rig("primary_a")
    epochs.adopt(rig.cluster, epoch)
    assert rig.cluster.current_epoch == CURRENT_EPOCH
    assert not rig.is_saved


def test_a_larger_epoch_is_adopted_and_saved() -> None:
    rig = Rig("primary_a")
    epochs.adopt(rig.cluster, NEXT_EPOCH)
    assert rig.cluster.current_epoch == NEXT_EPOCH
    assert rig.is_saved


def test_a_bump_takes_and_syncs_the_next_epoch_only_once() -> None:
    rig = Rig("primary_a")
    assert epochs.bump(rig.cluster)
    assert rig.primary_a.config_epoch == NEXT_EPOCH
    assert rig.cluster.must_sync
    assert not epochs.bump(rig.cluster)


def test_in_a_collision_the_smaller_id_takes_and_syncs_the_next_epoch() -> None:
    rig = Rig("primary_a")
    rig.primary_b.config_epoch = EPOCH_A
    epochs.resolve_collision(rig.cluster, rig.primary_b)
    assert rig.primary_a.config_epoch == NEXT_EPOCH
    assert rig.cluster.must_sync
    assert not epochs.bump(rig.cluster)


def test_a_primary_has_no_epoch_collision_with_a_replica() -> None:
    rig = Rig("slotless")
    epochs.resolve_collision(rig.cluster, rig.replica_a2)
    assert rig.cluster.current_epoch == CURRENT_EPOCH


def test_a_replica_has_no_epoch_collision_with_a_primary() -> None:
    rig = Rig("replica_a1")
    rig.replica_a2.is_replica = False
    epochs.resolve_collision(rig.cluster, rig.replica_a2)
    assert rig.cluster.current_epoch == CURRENT_EPOCH
