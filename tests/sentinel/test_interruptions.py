"""Something else happens during a failover: a crash, another election, a reset or a full disk."""

import pytest

from tests.sentinel.solo import FAILOVER_TIMEOUT_MS, TICK_MS, Server, Solo

PROMOTED = "+promoted-slave"
PROMOTION_SENT = "+failover-state-wait-promotion"
STATES = ["+try-failover", "+elected-leader", "+selected-slave", PROMOTION_SENT, PROMOTED]
"""The notification with which each state of a failover begins."""

EPOCH = 5
SAVE_RETRY_MS = 5000


def failing_over(until: str, replicas: int = 2) -> Solo:
    """Return a Sentinel whose attempt in ``EPOCH`` has just reached a notification."""
    solo = Solo(f"sentinel current-epoch {EPOCH - 1}", replicas=replicas, peers=1)
    solo.primary.kill()
    solo.wait_for(until)
    return solo


@pytest.mark.parametrize("state", STATES)
def test_the_result_of_a_later_election_ends_a_failover_in_any_state(state: str) -> None:
    solo = failing_over(state)
    _, winner = solo.replicas
    solo.peers[0].announce(winner, EPOCH + 1)
    assert solo.named_primary() is winner
    assert solo.state(winner)["flags"] == "master"


def test_the_result_of_an_earlier_election_ends_an_attempt_to_replace_the_same_primary() -> None:
    solo = failing_over("+elected-leader")
    _, winner = solo.replicas
    solo.peers[0].announce(winner, EPOCH - 1)
    assert solo.state(winner)["flags"] == "master"


def test_a_later_election_that_has_confirmed_the_primary_ends_an_attempt() -> None:
    """The others would ignore the result, and the group would have two primaries."""
    solo = failing_over("+selected-slave")
    solo.peers[0].announce(solo.primary, EPOCH + 1)
    solo.run(FAILOVER_TIMEOUT_MS)
    assert solo.replicas[0].received.texts("SLAVEOF") == []
    assert f"sentinel config-epoch m {EPOCH + 1}" in solo.shell.saved


@pytest.mark.parametrize("state", ["+elected-leader", PROMOTED])
def test_a_leader_keeps_its_epoch_when_a_later_election_begins(state: str) -> None:
    solo = failing_over(state, replicas=1)
    assert solo.peers[0].request_vote(solo.primary, EPOCH + 1)
    solo.wait_for("+switch-master")
    assert f"sentinel config-epoch m {EPOCH}" in solo.shell.saved


@pytest.mark.parametrize("state", [PROMOTION_SENT, PROMOTED])
def test_a_reset_keeps_the_new_primary_only_after_its_promotion(state: str) -> None:
    solo = failing_over(state, replicas=1)
    solo("SENTINEL RESET m")
    assert solo.named_primary() is (solo.replicas[0] if state == PROMOTED else solo.primary)


@pytest.mark.parametrize("state", [PROMOTION_SENT, PROMOTED])
def test_a_restarted_leader_knows_what_it_has_told_others(state: str) -> None:
    solo = failing_over(state)
    primary = solo.replicas[0] if state == PROMOTED else solo.primary
    assert solo.named_primary() is primary
    solo.restart()
    assert solo.named_primary() is primary
    assert solo.state(primary)["config-epoch"] == str(EPOCH if state == PROMOTED else 0)
    assert solo.info("master0").endswith("slaves=2,sentinels=2")
    assert not solo.peers[0].request_vote(primary, EPOCH)


def test_a_candidate_does_not_lead_when_a_rival_wins_its_epoch() -> None:
    solo = Solo("sentinel failover-timeout m 300", replicas=0, peers=2)
    for peer in solo.peers:
        peer.favorite = solo.peers[0]
    solo.primary.kill()
    solo.wait_for("-failover-abort")
    assert solo.events.texts("+elected-leader") == []


def test_a_handover_that_loses_to_a_rival_does_not_lift_the_wait_for_that_rival() -> None:
    solo = Solo("sentinel failover-timeout m 700", peers=1)
    [rival] = solo.peers
    rival.favorite = rival
    solo.primary.info["master_failover_state"] = "no-failover"
    solo.restart()
    solo.do(f"DEBUG election-timeout {TICK_MS}")
    solo.do("FAILOVER m COORDINATED")
    assert rival.request_vote(solo.primary, epoch=2)
    solo.primary.kill()
    assert solo.time_until("+try-failover") == 2 * 700


def test_a_forced_failover_is_refused_in_every_state_of_another() -> None:
    solo = Solo(peers=1)
    solo.primary.kill()
    for state in STATES:
        solo.wait_for(state)
        assert solo("SENTINEL FAILOVER m") == b"INPROG Failover already in progress"


def test_a_failover_goes_on_when_the_primary_returns() -> None:
    solo = failing_over("+elected-leader")
    solo.primary.is_up = True
    solo.wait_for("+switch-master")
    assert solo.events.texts("-odown")
    assert solo.named_primary() is solo.replicas[0]


def test_a_long_failover_does_not_demote_its_target() -> None:
    solo = Solo(replicas=2)
    solo.do("DEBUG publish-period 200")
    target, slow = solo.replicas
    slow.info["master_link_status"] = "down"
    solo.do("FAILOVER m")
    solo.wait_for("+failover-end-for-timeout")
    assert target.received.texts("SLAVEOF") == ["SLAVEOF NO ONE"]


def test_no_attempt_starts_during_a_failover_that_outlasts_twice_its_timeout() -> None:
    solo = Solo("sentinel failover-timeout m 300", replicas=2)
    solo.primary.kill()
    solo.wait_for("+switch-master")
    [started_ms] = solo.events.times("+try-failover")
    assert solo.now_ms - started_ms > 2 * 300


def test_a_replica_that_dies_after_its_order_holds_up_the_next_for_the_failover_timeout() -> None:
    solo = failing_over("+slave-reconf-sent", replicas=4)
    _, second, third, fourth = solo.replicas
    second.kill()
    assert solo.time_until("SLAVEOF", third) == FAILOVER_TIMEOUT_MS
    assert fourth.received.times("SLAVEOF") == [solo.now_ms]


def test_a_replica_that_is_sdown_but_connected_takes_its_turn() -> None:
    solo = Solo(replicas=3)
    _, second, third = solo.replicas
    second.is_silent = True
    solo.wait_for("+sdown slave")
    solo.primary.kill()
    solo.wait_for("SLAVEOF", second)
    assert solo.time_until("SLAVEOF", third) == FAILOVER_TIMEOUT_MS


def test_a_failover_whose_promoted_replica_dies_ends_at_its_timeout() -> None:
    solo = failing_over(PROMOTED)
    solo.replicas[0].kill()
    assert solo.time_until("+failover-end") == FAILOVER_TIMEOUT_MS + TICK_MS


def test_no_further_replica_synchronizes_when_parallel_syncs_is_lowered() -> None:
    solo = Solo("sentinel parallel-syncs m 2", replicas=5)
    solo.do("FAILOVER m")
    solo.wait_for("+slave-reconf-sent")
    solo.do("SET m parallel-syncs 1")
    solo.run(TICK_MS)
    assert sum(each.follows is solo.replicas[0] for each in solo.replicas) == 2


def test_a_failover_on_a_full_disk_completes_and_is_saved_later() -> None:
    solo = Solo()
    solo.shell.is_full = True
    solo.primary.kill()
    solo.wait_for("+switch-master")
    solo.shell.is_full = False
    line = f"sentinel monitor m {solo.replicas[0].address} 1"
    solo.run(SAVE_RETRY_MS - 1)
    assert line not in solo.shell.saved
    solo.run(1)
    assert line in solo.shell.saved


def test_a_planned_switch_renews_the_votes_that_would_expire() -> None:
    solo = Solo("sentinel failover-timeout m 60000", peers=4, quorum=3)
    solo.primary.info["master_failover_state"] = "no-failover"
    solo.run(11_000)
    for peer in solo.peers[1:]:
        peer.kill()
    solo.do("FAILOVER m COORDINATED")
    solo.run(6000)
    solo.peers[1].is_up = True
    solo.wait_for("+elected-leader")


def test_a_forced_failover_does_not_take_the_epoch_of_a_later_candidate() -> None:
    solo = Solo(peers=1)
    solo.do("FAILOVER m")
    assert solo.peers[0].request_vote(solo.primary, epoch=2)
    solo.wait_for(PROMOTED)
    assert "sentinel config-epoch m 1" in solo.shell.saved


def test_a_primary_that_hangs_is_not_selected_just_after_it_was_replaced() -> None:
    solo = Solo()
    solo.primary.is_silent = True
    solo.wait_for("+switch-master")
    solo.run(TICK_MS)
    assert solo("SENTINEL FAILOVER m") == b"NOGOODSLAVE No suitable replica to promote"


def test_a_primary_that_follows_another_server_is_replaced_by_a_replica_that_it_lists() -> None:
    solo = Solo(replicas=0)
    replica = Server(solo, "10.0.0.2", 7002, follows=solo.primary)
    solo.primary.follows = Server(solo, "10.0.0.3", 7003)
    solo.primary.info["slave0"] = f"ip={replica.host},port={replica.port},state=online"
    solo.do("DEBUG info-period 200")
    solo.wait_for("+switch-master")
    assert solo.named_primary() is replica


def test_a_reset_restarts_the_wait_for_a_primary_that_reports_the_replica_role() -> None:
    solo = Solo(quorum=2)
    solo.primary.follows = solo.replicas[0]
    solo.do("DEBUG info-period 500")
    solo.wait_for("+sdown master")
    solo("SENTINEL RESET m")
    assert solo.time_until("+sdown master") > 2 * 500


def test_a_replica_that_has_missed_a_failover_is_corrected_a_timeout_after_its_return() -> None:
    solo = Solo(replicas=2)
    _, absent = solo.replicas
    absent.kill()
    solo.primary.kill()
    solo.wait_for("+switch-master")
    solo.run(2 * FAILOVER_TIMEOUT_MS)
    absent.is_up = True
    assert solo.time_until("+fix-slave-config") > FAILOVER_TIMEOUT_MS


@pytest.mark.parametrize(("late_ms", "pause_ms"), [(25, TICK_MS - 25), (26, TICK_MS)])
def test_a_late_tick_leaves_time_for_the_replies_before_the_next(
    late_ms: int, pause_ms: int
) -> None:
    solo = Solo(quorum=2)
    solo.wait_for("PING", solo.primary)  # The coming ticks have been drawn.
    solo.do("FAILOVER m")
    solo.stall(late_ms)
    assert solo.time_until("+selected-slave") == pause_ms
