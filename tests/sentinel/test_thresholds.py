"""Redis' periods and limits, measured from the outside, so that each is tested from both sides.

Several of Redis' periods have the same length. Where SENTINEL DEBUG can change one, its default is
checked once, and its effect with a length that no other period has.
"""

import pytest

from tests.sentinel.solo import (
    ASK,
    DOWN_AFTER_MS,
    FAILOVER_TIMEOUT_MS,
    TICK_MS,
    Server,
    Solo,
    as_dict,
)

PATIENT = "sentinel down-after-milliseconds m 30000"
UNREACHABLE_QUORUM = 9
SHORT_MS = 300  # a period that a test sets


def test_the_default_periods_are_those_of_redis() -> None:
    assert as_dict(Solo(replicas=0)("SENTINEL DEBUG")) == {
        "INFO-PERIOD": "10000",
        "PING-PERIOD": "1000",
        "ASK-PERIOD": "1000",
        "PUBLISH-PERIOD": "2000",
        "DEFAULT-DOWN-AFTER": "30000",
        "DEFAULT-FAILOVER-TIMEOUT": "180000",
        "TILT-TRIGGER": "2000",
        "TILT-PERIOD": "30000",
        "SLAVE-RECONF-TIMEOUT": "10000",
        "MIN-LINK-RECONNECT-PERIOD": "15000",
        "ELECTION-TIMEOUT": "10000",
        "SCRIPT-MAX-RUNTIME": "60000",
        "SCRIPT-RETRY-DELAY": "30000",
    }


# Monitoring


def test_a_healthy_group_gets_each_request_at_its_period_on_its_first_connections() -> None:
    solo = Solo(PATIENT, peers=1)
    solo.run(20_000)
    for member in (solo.primary, *solo.replicas, *solo.peers):
        assert member.received.intervals("PING") == {1000}
        assert member.received.intervals("PUBLISH") == {2000}
        assert member.received.texts(ASK) == []
    for server in (solo.primary, *solo.replicas):
        assert server.received.intervals("INFO") == {10_000}
    assert len(solo.connects) == len(solo.links)


def test_the_ping_period_is_at_most_down_after() -> None:
    solo = Solo(replicas=0)
    solo.run(2000)
    assert solo.primary.received.intervals("PING") == {DOWN_AFTER_MS}


def test_an_unanswered_ping_is_repeated_after_half_a_period() -> None:
    solo = Solo(PATIENT, replicas=0)
    solo.primary.is_silent = True
    solo.wait_for("PING", solo.primary)
    assert solo.time_until("PING", solo.primary) == 500


def test_at_most_100_requests_are_pending() -> None:
    solo = Solo(PATIENT, replicas=0)
    solo.do("DEBUG ping-period 1 publish-period 1")
    solo.primary.is_silent = True
    solo.run(55 * TICK_MS)
    assert solo.state(solo.primary)["link-pending-commands"] == "100"


def test_an_old_connection_is_replaced_after_a_silence_of_half_of_down_after() -> None:
    solo = Solo("sentinel down-after-milliseconds m 2500", replicas=0)
    solo.do(f"DEBUG min-link-reconnect-period {SHORT_MS}")
    solo.primary.is_silent = True
    solo.wait_for("PING", solo.primary)
    assert 1250 < solo.time_until("CLIENT SETNAME", solo.primary) <= 1250 + TICK_MS


def test_a_new_connection_does_not_bring_the_next_info_forward() -> None:
    solo = Solo(replicas=0, quorum=UNREACHABLE_QUORUM)
    solo.do("DEBUG info-period 1700")
    solo.primary.kill()
    solo.primary.is_up = True
    assert solo.time_until("INFO", solo.primary) == 1700


def test_an_old_connection_that_brings_errors_is_kept() -> None:
    solo = Solo("sentinel down-after-milliseconds m 2500", replicas=0, quorum=UNREACHABLE_QUORUM)
    solo.do(f"DEBUG min-link-reconnect-period {SHORT_MS}")
    links = solo.primary.links
    solo.primary.errors["PING"] = "MISCONF"
    solo.wait_for("+sdown")
    assert solo.primary.links == links


def test_a_silent_subscription_is_kept_until_it_is_15_seconds_old() -> None:
    solo = Solo(PATIENT, replicas=0)
    solo.primary.errors["PUBLISH"] = "NOPERM"
    solo.wait_for("SUBSCRIBE", solo.primary)
    assert solo.primary.received.intervals("SUBSCRIBE") == {15_000}


def test_sdown_alone_does_not_shorten_the_info_period() -> None:
    solo = Solo(quorum=UNREACHABLE_QUORUM)
    solo.do("DEBUG info-period 1700")
    solo.primary.kill()
    assert solo.time_until("INFO", solo.replicas[0]) == 1700


def test_the_timer_ticks_at_most_19_times_a_second() -> None:
    solo = Solo()
    solo.dice.draws_largest = True
    solo.primary.kill()
    solo.wait_for("+elected-leader")
    assert solo.time_until("+selected-slave") == 1000 // 19


# Failure detection


@pytest.mark.parametrize("role", ["master", "slave", "sentinel"])
def test_each_silence_of_a_member_must_last_for_down_after(role: str) -> None:
    solo = Solo(peers=1, quorum=UNREACHABLE_QUORUM)
    member = {"master": solo.primary, "slave": solo.replicas[0], "sentinel": solo.peers[0]}[role]
    for _ in range(2):
        member.errors["PING"] = "MISCONF"
        solo.wait_for("PING", member)
        assert solo.time_until(f"+sdown {role}") == DOWN_AFTER_MS
        member.errors.clear()
        solo.wait_for("PING", member)
        assert solo.time_until(f"-sdown {role}") == TICK_MS


def test_a_primary_may_report_the_replica_role_for_down_after_and_two_info_periods() -> None:
    solo = Solo()
    solo.do(f"DEBUG info-period {SHORT_MS}")
    solo.primary.follows = solo.replicas[0]
    solo.wait_for("-role-change")
    assert solo.time_until("+sdown master") == DOWN_AFTER_MS + 2 * SHORT_MS


def test_a_primary_may_load_for_the_reboot_period_after_each_restart() -> None:
    solo = Solo("sentinel master-reboot-down-after-period m 1200", replicas=0, quorum=2)
    solo.do(f"DEBUG info-period {SHORT_MS}")
    for run_id in ("a" * 40, "b" * 40):
        solo.primary.run_id = run_id
        solo.primary.errors["PING"] = "LOADING"
        solo.wait_for("+reboot")
        assert solo.time_until("+sdown master") == 1200
        solo.primary.errors.clear()
        solo.wait_for("-sdown master")


def test_a_script_is_killed_at_the_first_busy_reply_after_sdown() -> None:
    solo = Solo("sentinel down-after-milliseconds m 1300", replicas=0, quorum=UNREACHABLE_QUORUM)
    solo.primary.errors["PING"] = "BUSY"
    solo.wait_for("+sdown")
    solo.wait_for("PING", solo.primary)
    assert solo.time_until("SCRIPT KILL", solo.primary) <= TICK_MS
    assert solo.state(solo.primary)["flags"] == "s_down,master,script_kill_sent"


def test_peers_are_asked_for_their_opinion_at_the_ask_period() -> None:
    solo = Solo("sentinel current-epoch 7", peers=2, quorum=UNREACHABLE_QUORUM)
    solo.do(f"DEBUG ask-period {SHORT_MS}")
    solo.primary.kill()
    solo.run(TICK_MS + DOWN_AFTER_MS + 2 * SHORT_MS)
    for peer in solo.peers:
        assert peer.received.texts(ASK) == [f"{ASK} {solo.primary.address} 7 *"] * 3
        assert peer.received.intervals(ASK) == {SHORT_MS}


def test_the_opinion_of_a_peer_counts_for_five_ask_periods() -> None:
    solo = Solo(replicas=0, peers=1, quorum=2)
    solo.do(f"DEBUG ask-period {SHORT_MS}")
    solo.primary.kill()
    solo.wait_for(ASK, solo.peers[0])
    solo.peers[0].is_silent = True
    assert solo.time_until("-odown") == 5 * SHORT_MS


def test_odown_lasts_exactly_while_a_quorum_agrees() -> None:
    solo = Solo(replicas=0, peers=2, quorum=3)
    solo.do(f"DEBUG ask-period {SHORT_MS}")
    last = solo.peers[-1]
    solo.primary.kill()
    for confirms in (False, True, False):
        last.confirms = confirms
        solo.wait_for(ASK, last)
        solo.run(TICK_MS)
        assert ("status=odown" in solo.info("master0")) == confirms


# Elections


@pytest.mark.parametrize(
    ("sentinels", "quorum", "needed"), [(2, 1, 2), (3, 3, 3), (4, 2, 3), (5, 2, 3), (5, 4, 4)]
)
def test_a_leader_needs_the_votes_of_a_majority_and_of_a_quorum(
    sentinels: int, quorum: int, needed: int
) -> None:
    solo = Solo(replicas=0, peers=sentinels - 1, quorum=quorum)
    solo.do(f"DEBUG ask-period {SHORT_MS}")
    for peer in solo.peers[needed - 2 :]:  # With the candidate's own vote, one is lacking.
        peer.votes = False
    solo.primary.kill()
    solo.wait_for("+try-failover")
    solo.peers[-1].votes = True
    assert solo.time_until("+elected-leader") == SHORT_MS + TICK_MS


def test_ckquorum_needs_more_than_half_of_the_sentinels() -> None:
    solo = Solo(replicas=0, peers=3, quorum=2)
    for peer, reply in zip(solo.peers, (b"OK 3 usable", b"NOQUORUM 2 usable"), strict=False):
        peer.kill()
        solo.wait_for("+sdown")
        assert solo("SENTINEL CKQUORUM m").startswith(reply)


def lone_candidate() -> Solo:
    """Return a Sentinel whose only peer and whose primary have just died."""
    solo = Solo(replicas=0, peers=1)
    solo.peers[0].kill()
    solo.primary.kill()
    return solo


@pytest.mark.parametrize("limit", ["DEBUG election-timeout", "SET m failover-timeout"])
def test_an_election_ends_at_the_shorter_of_its_two_timeouts(limit: str) -> None:
    solo = lone_candidate()
    solo.do(f"{limit} {SHORT_MS}")
    solo.wait_for("+try-failover")
    assert solo.time_until("-failover-abort-not-elected") == SHORT_MS + TICK_MS


def test_chance_adds_less_than_a_second_to_an_election() -> None:
    solo = lone_candidate()
    solo.do(f"DEBUG election-timeout {SHORT_MS}")
    solo.dice.draws_largest = True
    solo.wait_for("+try-failover")
    added_ms = solo.time_until("-failover-abort-not-elected") - SHORT_MS
    assert 999 < added_ms <= 999 + 1000 // 19


def test_each_attempt_follows_the_last_after_twice_the_failover_timeout() -> None:
    solo = lone_candidate()
    solo.do(f"SET m failover-timeout {SHORT_MS}")
    solo.wait_for("+new-epoch 3")
    assert solo.events.intervals("+try-failover") == {2 * SHORT_MS}


def test_only_a_new_vote_postpones_an_attempt_by_twice_the_failover_timeout() -> None:
    solo = Solo("sentinel failover-timeout m 700", replicas=0, peers=2)
    first, second = solo.peers
    solo.primary.kill()
    assert first.request_vote(solo.primary, epoch=1)
    solo.run(SHORT_MS)
    assert first.request_vote(solo.primary, epoch=1)
    assert not second.request_vote(solo.primary, epoch=1)
    assert SHORT_MS + solo.time_until("+try-failover") == 2 * 700


# Replica selection


def is_eligible(solo: Solo) -> bool:
    """Return whether the only replica could be promoted now."""
    [line] = as_dict(solo("SENTINEL WHY m"))["replicas"]
    return line.startswith(b"1. ")


def assert_eligible_for(solo: Solo, duration_ms: int) -> None:
    solo.run(duration_ms)
    assert is_eligible(solo)
    solo.run(1)
    assert not is_eligible(solo)


def test_a_replica_is_eligible_for_five_seconds_after_its_last_valid_reply_to_ping() -> None:
    solo = Solo(PATIENT)
    solo.replicas[0].errors["PING"] = "MASTERDOWN"
    solo.wait_for("PING", solo.replicas[0])
    solo.replicas[0].errors["PING"] = "MISCONF"
    assert_eligible_for(solo, 5000)


def test_a_replica_of_a_live_primary_is_eligible_for_three_periods_after_its_last_info() -> None:
    solo = Solo()
    solo.do(f"DEBUG info-period {SHORT_MS}")
    solo.replicas[0].errors["INFO"] = "NOPERM"
    assert_eligible_for(solo, 3 * SHORT_MS)


def test_a_replica_of_a_dead_primary_is_eligible_for_five_seconds_after_its_last_info() -> None:
    solo = Solo(quorum=UNREACHABLE_QUORUM)
    solo.primary.kill()
    assert_eligible_for(solo, 5000)


def test_a_replica_that_has_never_answered_info_is_not_eligible() -> None:
    solo = Solo()
    solo.replicas[0].errors["INFO"] = "NOPERM"
    solo.restart()
    assert not is_eligible(solo)


def test_a_replica_may_have_lost_a_live_primary_for_ten_times_down_after() -> None:
    solo = Solo()
    solo.replicas[0].info["master_link_down_since_seconds"] = 20
    solo.restart()
    solo.do("SET m down-after-milliseconds 1999")
    assert solo("SENTINEL FAILOVER m").startswith(b"NOGOODSLAVE")
    solo.do("SET m down-after-milliseconds 2000")
    assert solo("SENTINEL FAILOVER m") == b"OK"


def test_the_time_since_sdown_does_not_count_against_a_replica_without_a_link() -> None:
    excess_ms = 1000
    solo = Solo(quorum=UNREACHABLE_QUORUM)
    link_down_ms = 10 * DOWN_AFTER_MS + excess_ms
    solo.replicas[0].info["master_link_down_since_seconds"] = link_down_ms // 1000
    solo.restart()
    solo.primary.kill()
    solo.wait_for("+sdown")
    solo.run(excess_ms - 1)
    assert not is_eligible(solo)
    solo.run(1)
    assert is_eligible(solo)


@pytest.mark.parametrize(
    ("worse", "better"),
    [
        ({"slave_priority": 0}, {"slave_priority": 1}),
        ({"slave_priority": 10, "slave_repl_offset": 5}, {"slave_priority": 9}),
        ({"slave_repl_offset": 9, "master_repl_offset": 11}, {"slave_repl_offset": 10}),
        ({"run_id": "b" * 40}, {"run_id": "a" * 40, "replica_announced": 0}),
    ],
    ids=["priority 0", "priority", "offset", "run ID"],
)
def test_the_smallest_advantage_in_the_latest_info_decides(
    worse: dict[str, object], better: dict[str, object]
) -> None:
    solo = Solo(replicas=2)
    first, second = solo.replicas
    first.info = worse
    second.info = better
    solo.run(DOWN_AFTER_MS)
    solo.primary.kill()
    solo.wait_for("+failover-state-wait-promotion")
    assert first.follows is solo.primary
    assert second.follows is None


# The states of a failover


@pytest.mark.parametrize("state", ["send-slaveof-noone", "wait-promotion"])
def test_each_state_of_the_promotion_has_a_whole_failover_timeout(state: str) -> None:
    solo = Solo("sentinel failover-timeout m 700")
    solo.do("FAILOVER m")
    solo.wait_for(f"+failover-state-{state}")
    solo.replicas[0].kill()
    assert solo.time_until("-failover-abort-slave-timeout") == 700 + TICK_MS
    assert solo.named_primary() is solo.primary


@pytest.mark.parametrize(("parallel_syncs", "wait_ms"), [(1, FAILOVER_TIMEOUT_MS), (2, SHORT_MS)])
def test_a_replica_that_rejects_its_order_holds_up_the_end(
    parallel_syncs: int, wait_ms: int
) -> None:
    solo = Solo(f"sentinel parallel-syncs m {parallel_syncs}", replicas=2)
    solo.do(f"DEBUG slave-reconf-timeout {SHORT_MS}")
    solo.replicas[1].errors["SLAVEOF"] = "NOPERM"
    solo.do("FAILOVER m")
    solo.wait_for("+promoted-slave")
    start_ms = solo.now_ms + (TICK_MS if parallel_syncs == 2 else 0)  # the order, or the state
    solo.wait_for("+failover-end")
    assert solo.now_ms - start_ms == wait_ms + TICK_MS


def test_a_replica_to_which_the_sentinel_may_not_subscribe_is_not_eligible() -> None:
    solo = Solo()
    solo.replicas[0].errors["SUBSCRIBE"] = "NOPERM"
    solo.restart()
    solo.primary.kill()
    solo.wait_for("-failover-abort-no-good-slave")


def test_an_unanswered_question_is_repeated_at_each_tick() -> None:
    solo = Solo(peers=1, quorum=2)
    solo.peers[0].is_silent = True
    solo.primary.kill()
    solo.run(DOWN_AFTER_MS + 5 * TICK_MS)
    assert solo.peers[0].received.intervals(ASK) == {TICK_MS}


def test_a_replica_that_synchronizes_holds_up_the_next_for_the_failover_timeout() -> None:
    solo = Solo(replicas=3)
    solo.do("DEBUG slave-reconf-timeout 1500")
    _, second, third = solo.replicas
    second.info["master_link_status"] = "down"
    solo.do("FAILOVER m")
    solo.wait_for("+promoted-slave")
    assert solo.time_until("SLAVEOF", third) == FAILOVER_TIMEOUT_MS + TICK_MS


# Corrections


def test_a_second_primary_is_corrected_after_four_hello_periods_each_time() -> None:
    solo = Solo()
    solo.do(f"DEBUG info-period {TICK_MS} publish-period {SHORT_MS}")
    [replica] = solo.replicas
    for _ in range(2):
        replica.follows = None
        solo.wait_for("-role-change")
        assert solo.time_until("+convert-to-slave") == 4 * SHORT_MS + TICK_MS
        assert replica.follows is solo.primary
        solo.wait_for("+role-change")


def test_a_replica_of_another_host_or_port_is_corrected_after_the_failover_timeout() -> None:
    solo = Solo("sentinel failover-timeout m 700")
    solo.do(f"DEBUG info-period {TICK_MS}")
    [replica] = solo.replicas
    for host, port in (("10.9.9.9", solo.primary.port), (solo.primary.host, 9999)):
        replica.follows = Server(solo, host, port)
        solo.wait_for("INFO", replica)
        assert solo.time_until("+fix-slave-config") == 700 + TICK_MS
        assert replica.follows is solo.primary
        solo.wait_for("INFO", replica)


def test_the_wait_for_a_correction_begins_again_at_sdown() -> None:
    solo = Solo()
    solo.do(f"DEBUG info-period {TICK_MS} publish-period {SHORT_MS}")
    [replica] = solo.replicas
    replica.follows = None
    replica.errors["PING"] = "MISCONF"
    solo.wait_for("+sdown")
    replica.errors.clear()
    assert solo.time_until("+convert-to-slave") == 4 * SHORT_MS + TICK_MS


@pytest.mark.parametrize(("period_ms", "corrections"), [(100, 0), (101, 1)])
def test_a_correction_needs_an_info_of_the_primary_from_less_than_two_periods_ago(
    period_ms: int, corrections: int
) -> None:
    solo = Solo()
    solo.do(f"DEBUG info-period {2 * TICK_MS} publish-period 1")
    solo.replicas[0].follows = None
    solo.wait_for("-role-change")
    solo.primary.errors["INFO"] = "NOPERM"
    solo.run(TICK_MS)
    solo.do(f"DEBUG info-period {period_ms}")
    solo.run(TICK_MS)  # The replica reports again, 200 ms after the primary's last INFO.
    assert len(solo.events.texts("+convert-to-slave")) == corrections


def test_a_restart_within_a_down_after_of_one_ping_period_causes_no_failover() -> None:
    """The second attempt to reconnect comes at the tick of SDOWN, so ODOWN never follows."""
    solo = Solo("sentinel down-after-milliseconds m 1000", peers=1, quorum=2)
    solo.run(2000 + TICK_MS // 2)
    solo.primary.kill()
    solo.run(2 * TICK_MS)
    solo.primary.is_up = True
    assert solo.time_until("+sdown") == 1000 - 2 * TICK_MS + TICK_MS // 2
    assert solo.time_until("-sdown") == TICK_MS
    assert solo.events.texts("+odown") == []
