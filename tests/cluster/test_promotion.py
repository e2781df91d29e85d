"""A whole node in failovers that overlap or follow each other: as voter, candidate and primary."""

import pytest

from pyredis.base.interfaces.machine import Received
from pyredis.cluster.model.messages import (
    AUTH_ACK,
    AUTH_REQUEST,
    FAIL,
    FAILED,
    FORCEACK,
    MFSTART,
    NOFAILOVER,
    PAUSED,
    PFAIL,
    PING,
    PONG,
    UPDATE,
    Failure,
    Update,
)
from pyredis.cluster.server.metrics import ClusterMetrics
from pyredis.protocol.resp import encode_command
from tests.cluster.rig import EPOCH_A, NEXT_EPOCH, SLOT_0, SLOTS_A
from tests.cluster.scripted import (
    CRON_MS,
    ELECTION_DELAY_MAX_MS,
    KEY_A,
    MANUAL_TIMEOUT_MS,
    NODE_TIMEOUT_MS,
    SYNC_OFFSET,
    Node,
    Peer,
    synchronized_replica,
)

REPORT_VALID_MS = FAIL_KEPT_MS = VOTE_PAUSE_MS = 2 * NODE_TIMEOUT_MS
ELECTION_RETRY_MS = 4 * NODE_TIMEOUT_MS
DATA_AGE_MAX_MS = 10_000 + 11 * NODE_TIMEOUT_MS
WRITE = (b"INCR", KEY_A)


# Detection


@pytest.mark.parametrize("flag", [PFAIL, FAILED])
def test_one_heartbeat_can_confirm_two_failures(flag: int) -> None:
    node = Node("primary_c")
    dead = [node.primary_a, node.replica_b]
    node.time_out(*dead)
    node.primary_b.gossip(flag, node.me, node.replica_a1, *dead)
    assert node.flagged("fail") == dead
    announced = [each.body for each in node.replica_a1.received(FAIL)]
    assert announced == [Failure(peer.id) for peer in dead]


@pytest.mark.parametrize(
    ("age_ms", "counts"), [(REPORT_VALID_MS, True), (REPORT_VALID_MS + 1, False)]
)
def test_a_report_counts_for_two_timeouts_after_its_repetition(age_ms: int, counts: bool) -> None:
    node = Node("replica_b")
    node.primary_b.gossip(PFAIL, node.primary_a)
    node.time_out(node.primary_a)
    node.primary_b.gossip(PFAIL, node.primary_a)
    node.wait(age_ms)
    node.primary_c.gossip(PFAIL, node.primary_a)
    assert node.flagged("fail") == ([node.primary_a] if counts else [])


def test_a_voter_withdraws_only_its_own_report_about_one_node() -> None:
    node = Node("replica_b")
    for voter in (node.primary_b, node.primary_c):
        voter.gossip(PFAIL, node.primary_a, node.replica_a1)
    node.primary_b.gossip(0, node.primary_a)
    assert node("CLUSTER", "COUNT-FAILURE-REPORTS", node.primary_a.id) == 1
    assert node("CLUSTER", "COUNT-FAILURE-REPORTS", node.replica_a1.id) == 2


def test_only_an_answer_on_our_own_link_clears_pfail() -> None:
    node = Node("primary_c")
    node.time_out(node.primary_a, node.replica_b)
    node.primary_a.send(PING)
    node.primary_a.send(PONG)
    node.primary_b.gossip(0, node.primary_a)
    node.replica_b.recover()
    assert node.flagged("fail?") == [node.primary_a]


def test_each_failure_of_a_primary_is_kept_for_two_timeouts_from_its_fail_flag() -> None:
    node = Node("primary_c")
    for _ in range(2):
        node.time_out(node.primary_a)
        node.primary_b.declare_failed(node.primary_a)
        node.primary_a.recover()
        node.wait(FAIL_KEPT_MS)
        assert node.flagged("fail") == [node.primary_a]
        node.wait(1)
        node.primary_a.recover()
        assert node.flagged("fail") == []


def test_a_replaced_primary_is_cleared_by_its_first_answer() -> None:
    node = Node("primary_c")
    node.primary_b.declare_failed(node.primary_a)
    node.replica_a1.take_over(NEXT_EPOCH)
    node.primary_a.recover()
    assert node.flagged("fail") == []


# The voter


@pytest.fixture
def voter() -> Node:
    """``primary_c``, after both other primaries have failed."""
    node = Node("primary_c")
    node.replica_a1.declare_failed(node.primary_a)
    node.replica_b.declare_failed(node.primary_b)
    return node


def test_a_suspicion_alone_earns_no_vote() -> None:
    node = Node("primary_c")
    node.time_out(node.primary_a)
    assert not node.replica_a1.gets_vote(NEXT_EPOCH)


def test_the_candidates_of_two_shards_need_two_epochs_but_no_pause(voter: Node) -> None:
    assert voter.replica_a1.gets_vote(NEXT_EPOCH)
    assert not voter.replica_b.gets_vote(NEXT_EPOCH)
    assert voter.replica_b.gets_vote(NEXT_EPOCH + 1)


def test_two_votes_of_one_batch_are_each_sent_once_with_their_own_epoch(voter: Node) -> None:
    epochs = {voter.replica_a1: NEXT_EPOCH, voter.replica_b: NEXT_EPOCH + 1}
    with voter.at_once():
        for candidate, epoch in epochs.items():
            candidate.current_epoch = epoch
            candidate.send(AUTH_REQUEST)
    voter("CLUSTER", "BUMPEPOCH")  # This writes nodes.conf again.
    for candidate, epoch in epochs.items():
        assert [vote.current_epoch for vote in candidate.received(AUTH_ACK)] == [epoch]


def test_each_vote_starts_a_new_pause_even_for_manual_failovers(voter: Node) -> None:
    for epoch in (NEXT_EPOCH, NEXT_EPOCH + 2):
        assert voter.replica_a1.gets_vote(epoch)
        voter.wait(VOTE_PAUSE_MS - 1)
        assert not voter.replica_a1.gets_vote(epoch + 1)
        assert not voter.replica_a2.gets_vote(epoch + 1, FORCEACK)
        voter.wait(1)


def test_the_winner_of_an_election_can_be_replaced_without_a_pause(voter: Node) -> None:
    assert voter.replica_a1.gets_vote(NEXT_EPOCH)
    voter.replica_a1.take_over(NEXT_EPOCH)
    voter.replica_a2.follow(voter.replica_a1)
    voter.replica_a2.declare_failed(voter.replica_a1)
    assert voter.replica_a2.gets_vote(NEXT_EPOCH + 1)


def test_a_candidate_that_has_missed_the_move_of_one_slot_gets_no_vote(voter: Node) -> None:
    voter.primary_b.claim(SLOT_0, NEXT_EPOCH)
    assert not voter.replica_a1.gets_vote(NEXT_EPOCH + 1)
    assert not voter.replica_a1.gets_vote(NEXT_EPOCH + 1, FORCEACK)
    voter.primary_a.slots &= ~SLOT_0
    assert voter.replica_a1.gets_vote(NEXT_EPOCH + 1)


def test_every_outdated_heartbeat_is_answered_with_an_update(voter: Node) -> None:
    voter.replica_a1.take_over(NEXT_EPOCH)
    voter.replica_b.take_over(NEXT_EPOCH + 1)
    for peer in (voter.primary_a, voter.primary_a, voter.replica_a2):
        peer.ping()
        [update] = peer.received(UPDATE)
        assert update.body == Update(voter.replica_a1.id, NEXT_EPOCH, SLOTS_A)


# The candidate


def await_election(node: Node) -> None:
    """Wait until a replica of rank 0 has noticed the failure and requested votes."""
    node.wait(CRON_MS)
    node.wait(ELECTION_DELAY_MAX_MS)


def stands_after_failure_of(primary: Peer) -> bool:
    """Let ``primary`` fail, and return whether the node requests votes without a rank's delay."""
    node = primary.node
    node.primary_c.declare_failed(primary)
    await_election(node)
    return any(each.type == AUTH_REQUEST for each in node.primary_c.inbox)


def elect(node: Node) -> None:
    node.primary_b.vote()
    node.primary_c.vote()


def test_a_suspicion_or_the_failure_of_another_shard_starts_no_election() -> None:
    node = synchronized_replica()
    node.time_out(node.primary_a)
    assert not stands_after_failure_of(node.primary_b)


def test_an_automatic_request_carries_the_claim_of_the_primary_and_forces_nothing() -> None:
    node = synchronized_replica()
    node.primary_a.claim(0, EPOCH_A + 10)
    assert stands_after_failure_of(node.primary_a)
    [request] = node.primary_b.received(AUTH_REQUEST)
    assert request.header.slots == SLOTS_A
    assert request.header.config_epoch == EPOCH_A + 10
    assert not request.message_flags & FORCEACK


def test_the_winner_claims_its_own_epoch_although_another_election_has_begun() -> None:
    node = synchronized_replica()
    assert stands_after_failure_of(node.primary_a)
    node.replica_b.gets_vote(NEXT_EPOCH + 1)
    elect(node)
    assert int(node.info("cluster_my_epoch")) == NEXT_EPOCH
    assert int(node.info("cluster_current_epoch")) == NEXT_EPOCH + 1


def test_failed_voters_do_not_make_the_majority_smaller() -> None:
    node = synchronized_replica()
    node.primary_c.declare_failed(node.primary_b)
    assert stands_after_failure_of(node.primary_a)
    node.primary_c.vote()
    assert node.source() is node.primary_a


def test_the_votes_of_two_attempts_do_not_add_up() -> None:
    node = synchronized_replica()
    assert stands_after_failure_of(node.primary_a)
    node.primary_b.vote()
    node.primary_c.inbox.clear()
    node.wait(ELECTION_RETRY_MS)
    await_election(node)
    node.primary_c.vote()
    assert node.source() is node.primary_a
    node.primary_b.vote()
    assert node.source() is None


def test_votes_for_replacing_one_primary_do_not_replace_its_successor() -> None:
    node = synchronized_replica()
    assert stands_after_failure_of(node.primary_a)
    node.replica_a2.take_over(NEXT_EPOCH + 1)
    node.primary_c.declare_failed(node.replica_a2)
    elect(node)
    assert node.source() is node.replica_a2


def test_a_replica_replaces_a_sibling_that_fails_right_after_its_promotion() -> None:
    node = synchronized_replica()
    node.replicate(*WRITE)
    node.primary_c.declare_failed(node.primary_a)
    node.wait(CRON_MS)
    node.replica_a2.take_over(NEXT_EPOCH)
    assert stands_after_failure_of(node.replica_a2)
    elect(node)
    assert node(*WRITE) == 2


def test_a_node_can_be_promoted_demoted_and_promoted_again() -> None:
    node = synchronized_replica()
    for epoch in (NEXT_EPOCH, NEXT_EPOCH + 2):
        assert stands_after_failure_of(node.primary_a)
        elect(node)
        assert node(*WRITE) == 1
        assert node.primary_b.received(PONG)[-1].header.config_epoch == epoch
        node.primary_a.recover()
        node.primary_a.claim(SLOTS_A, epoch + 1)
        assert node(*WRITE) == node.primary_a.moved(0)
        assert node.primary_b.received(PONG)[-1].header.primary_id == node.primary_a.id
        node.wait(ELECTION_RETRY_MS)
        node.synchronize()


@pytest.mark.parametrize(
    ("name", "offset", "flags", "is_first"),
    [
        pytest.param("replica_a2", SYNC_OFFSET + 1, 0, False, id="a sibling with more data"),
        pytest.param("replica_a2", 0, 0, True, id="a sibling that has lost its data"),
        pytest.param("replica_a2", SYNC_OFFSET + 1, NOFAILOVER, True, id="a barred sibling"),
        pytest.param("replica_b", SYNC_OFFSET + 1, 0, True, id="a replica of another shard"),
    ],
)
def test_the_rank_follows_the_latest_heartbeats(
    name: str, offset: int, flags: int, is_first: bool
) -> None:
    node = synchronized_replica()
    peer = getattr(node, name)
    peer.offset, peer.flags = 2 * SYNC_OFFSET, NOFAILOVER
    peer.ping()
    peer.offset, peer.flags = offset, flags
    peer.ping()
    assert stands_after_failure_of(node.primary_a) == is_first


@pytest.mark.parametrize(
    ("age_ms", "stands"), [(DATA_AGE_MAX_MS, True), (DATA_AGE_MAX_MS + 1, False)]
)
@pytest.mark.parametrize("is_link_lost", [False, True])
def test_the_age_of_the_data_runs_from_the_last_byte_or_the_loss_of_the_link(
    is_link_lost: bool, age_ms: int, stands: bool
) -> None:
    # A silent link must not time out here, but the attempts to replace a lost one do.
    node = synchronized_replica(repl_timeout=60 if is_link_lost else 1000)
    node.wait(1000)
    if is_link_lost:
        node.lose_replication_link()
    else:
        node.replicate("PING")
    node.wait(age_ms - CRON_MS - ELECTION_DELAY_MAX_MS)
    assert stands_after_failure_of(node.primary_a) == stands


def test_a_replica_that_has_changed_shards_stands_only_after_it_has_synchronized() -> None:
    node = synchronized_replica()
    node.primary_a.ping()
    for primary in (node.primary_b, node.primary_a):
        node("CLUSTER", "REPLICATE", primary.id)
        assert primary.ping().offset == 0
        node.synchronize()
        assert primary.ping().offset == SYNC_OFFSET
    node("CLUSTER", "REPLICATE", node.primary_b.id)
    assert not stands_after_failure_of(node.primary_b)


def test_a_replica_that_has_never_reached_its_primary_stands_only_without_a_limit() -> None:
    node = Node("replica_a1")
    assert not stands_after_failure_of(node.primary_a)
    node("CONFIG", "SET", "cluster-replica-validity-factor", 0)
    assert stands_after_failure_of(node.primary_a)


def test_a_demoted_primary_does_not_stand_before_it_has_synchronized() -> None:
    node = synchronized_replica()
    node.primary_a.ping()
    node("CLUSTER", "FAILOVER", "TAKEOVER")
    node.replica_a2.take_over(NEXT_EPOCH + 1)
    assert node.primary_c.ping().offset == 0
    assert not stands_after_failure_of(node.replica_a2)


@pytest.mark.parametrize("has_shard_ids", [True, False])
def test_an_overtaken_header_does_not_send_a_replica_back_to_the_old_primary(
    has_shard_ids: bool,
) -> None:
    """A full sync from there would erase what the new primary has replicated."""
    node = synchronized_replica()
    if not has_shard_ids:  # as with Redis 7.0
        for known in node.server.service.cluster.nodes.values():
            known.shard_id = ""
    winner = node.replica_a2
    overtaken = winner.packet(PONG)
    winner.take_over(NEXT_EPOCH)
    node.deliver(Received(winner.link, overtaken))
    assert node.source() is winner


def test_a_replica_whose_primary_reports_its_demotion_first_follows_the_successor() -> None:
    """Under a replica without slots, it would never stand for election."""
    node = synchronized_replica()
    old, new = node.primary_a, node.replica_a2
    new.primary, new.slots, new.config_epoch = None, SLOTS_A, NEXT_EPOCH
    old.follow(new)
    new.ping()
    assert node.source() is new


# Manual failovers


def test_force_overrides_all_that_bars_or_delays_a_replica() -> None:
    node = Node("replica_a1", cluster_replica_no_failover="yes")
    node.replica_a2.offset = SYNC_OFFSET
    node.replica_a2.ping()
    node("CLUSTER", "FAILOVER", "FORCE")
    assert node.receivers(MFSTART) == []
    assert node.receivers(AUTH_REQUEST) == []  # Each replica asks at its own next cron.
    node.wait(CRON_MS)
    assert node.primary_a.received(AUTH_REQUEST)[0].message_flags & FORCEACK
    elect(node)
    assert node(*WRITE) == 1


@pytest.mark.parametrize("late_ms", [0, CRON_MS])
def test_a_manual_failover_takes_no_epoch_whose_request_has_already_arrived(late_ms: int) -> None:
    node = synchronized_replica()
    node("CLUSTER", "FAILOVER")
    node.primary_a.offset = SYNC_OFFSET
    node.replica_b.current_epoch = NEXT_EPOCH
    node.clock.advance(late_ms)
    with node.at_once():
        node.primary_a.send(PING, message_flags=PAUSED)
        node.replica_b.send(AUTH_REQUEST, message_flags=FORCEACK)
    [request] = node.primary_c.received(AUTH_REQUEST)
    assert request.current_epoch == NEXT_EPOCH + 1


def test_a_second_manual_failover_waits_for_the_new_final_offset() -> None:
    node = synchronized_replica()
    primary = node.primary_a
    for writes in (1, 2):
        node("CLUSTER", "FAILOVER")
        assert node.receivers(MFSTART) == [primary]
        primary.offset = SYNC_OFFSET + writes * len(encode_command(WRITE))
        primary.send(PING, message_flags=PAUSED)
        node.wait(MANUAL_TIMEOUT_MS // 2)
    for receivers in ([], node.peers):
        primary.send(PING, message_flags=PAUSED)  # A paused primary keeps repeating its offset.
        node.replicate(*WRITE)
        node.wait(CRON_MS)
        assert node.receivers(AUTH_REQUEST) == receivers


def test_votes_that_arrive_after_a_manual_failover_has_timed_out_promote_nobody() -> None:
    node = synchronized_replica()
    node("CLUSTER", "FAILOVER", "FORCE")
    node.wait(CRON_MS)
    node.wait(MANUAL_TIMEOUT_MS + 1)
    elect(node)
    assert node.source() is node.primary_a


def test_each_pause_holds_only_writes_and_lasts_five_seconds() -> None:
    node = Node("primary_a")
    for count, peer in enumerate((node.replica_a1, node.replica_a2)):
        peer.send(MFSTART)
        assert peer.ping().message_flags & PAUSED
        writer = node.waiting_client(*WRITE)
        node.wait(MANUAL_TIMEOUT_MS)
        assert node("EXISTS", KEY_A) == count
        assert writer.replies() == []
        node.wait(CRON_MS)
        assert writer.replies() == [count + 1]
        assert not peer.ping().message_flags & PAUSED


def test_only_the_replica_that_is_taking_over_is_pinged_at_every_cron() -> None:
    node = Node("primary_a")
    node.replica_a1.send(MFSTART)
    for waited_ms, pinged in ((0, [node.replica_a1]), (MANUAL_TIMEOUT_MS, [])):
        node.wait(waited_ms)
        node.receivers(PING)
        node.wait(CRON_MS)
        assert node.receivers(PING) == pinged


def test_a_write_stays_paused_through_a_second_request_and_goes_to_the_winner() -> None:
    node = Node("primary_a")
    node.replica_a1.send(MFSTART)
    writer = node.waiting_client(*WRITE)
    node.wait(MANUAL_TIMEOUT_MS)
    node.replica_a2.send(MFSTART)
    node.wait(MANUAL_TIMEOUT_MS)
    node.replica_a2.take_over(NEXT_EPOCH)
    assert writer.replies() == [node.replica_a2.moved(0)]


def test_client_unpause_does_not_end_the_pause_of_a_failover() -> None:
    node = Node("primary_a")
    node.replica_a1.send(MFSTART)
    writer = node.waiting_client(*WRITE)
    node("CLIENT", "UNPAUSE")
    assert writer.replies() == []


def test_the_end_of_a_failover_does_not_end_the_pause_of_an_operator() -> None:
    node = Node("primary_a")
    node("CLIENT", "PAUSE", 60_000, "WRITE")
    node.replica_a1.send(MFSTART)
    writer = node.waiting_client(*WRITE)
    node.wait(MANUAL_TIMEOUT_MS + 1)
    assert writer.replies() == []


def test_the_metrics_give_each_promotion_its_own_reason() -> None:
    node = synchronized_replica()
    metrics = ClusterMetrics(node.server.service)

    def count_and_reason() -> tuple[float, str]:
        samples = {each.name: each for each in metrics.samples()}
        reason = samples["pyredis_last_failover_info"].labels["reason"]
        return samples["pyredis_failovers_total"].value, reason

    node("CLUSTER", "FAILOVER")  # The primary never answers this request.
    node.time_out(node.primary_a)
    assert stands_after_failure_of(node.primary_a)
    elect(node)
    assert count_and_reason() == (1, "no_valid_reply")
    node.replica_a2.take_over(NEXT_EPOCH + 1)
    node("CLUSTER", "FAILOVER", "TAKEOVER")
    assert count_and_reason() == (2, "takeover")
