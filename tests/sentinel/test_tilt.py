"""TILT mode: when it begins and ends, what it suspends, and what goes on."""

import pytest

from tests.sentinel.solo import ASK, DOWN_AFTER_MS, TICK_MS, Server, Solo

TRIGGER_MS = 2000
TILT_MS = 1500  # Redis' 30 seconds are shortened to this.


def tilt(solo: Solo) -> None:
    solo.do(f"DEBUG tilt-period {TILT_MS}")
    solo.shift_wall_clock(TRIGGER_MS + 1)
    assert solo.info("sentinel_tilt") == "1"


def test_tilt_begins_at_a_clock_jump_of_more_than_two_seconds() -> None:
    solo = Solo(replicas=0)
    for jump_ms, expected in ((TRIGGER_MS, "0"), (TRIGGER_MS, "0"), (TRIGGER_MS + 1, "1")):
        solo.shift_wall_clock(jump_ms)
        assert solo.info("sentinel_tilt") == expected


def test_tilt_begins_at_a_stall_of_more_than_two_seconds() -> None:
    solo = Solo(replicas=0)
    for stall_ms, expected in ((TRIGGER_MS, "0"), (TRIGGER_MS, "0"), (TRIGGER_MS + 1, "1")):
        solo.stall(stall_ms)
        assert solo.info("sentinel_tilt") == expected


def test_each_tilt_lasts_for_a_whole_period() -> None:
    solo = Solo(replicas=0)
    for count in ("1", "2"):
        tilt(solo)
        assert solo.time_until("-tilt") == TILT_MS
        assert solo.info("sentinel_total_tilt") == count


def test_a_further_jump_restarts_the_period() -> None:
    solo = Solo(replicas=0)
    tilt(solo)
    solo.run(TILT_MS - 1)
    tilt(solo)
    assert solo.time_until("-tilt") == TILT_MS


def test_the_failures_of_all_groups_are_noticed_only_at_the_end_of_tilt() -> None:
    solo = Solo(quorum=2, has_second_group=True)
    tilt(solo)
    solo.primary.kill()
    solo.other_primary.kill()
    solo.run(TILT_MS - 1)
    assert solo.events.texts("+sdown") == []
    solo.run(1 + TICK_MS)
    assert len(solo.events.texts("+sdown")) == 2


@pytest.mark.parametrize(
    ("last", "following"),
    [
        ("+sdown", "+odown"),
        ("+try-failover", "+elected-leader"),
        ("+elected-leader", "+selected-slave"),
        ("+selected-slave", "+failover-state-wait-promotion"),
        ("+failover-state-wait-promotion", "+promoted-slave"),
        ("+promoted-slave", "+failover-end"),
    ],
)
def test_tilt_suspends_a_failover_at_any_point(last: str, following: str) -> None:
    solo = Solo(peers=1, quorum=2)
    solo.run(1000)  # The replica's INFO then comes with ODOWN, and not with the promotion.
    solo.primary.kill()
    solo.wait_for(last)
    tilt(solo)
    assert solo.time_until(following) >= TILT_MS


def test_no_attempt_is_repeated_and_no_peer_is_asked_in_tilt() -> None:
    solo = Solo("sentinel failover-timeout m 300", replicas=0, peers=1)
    solo.primary.kill()
    solo.wait_for("-failover-abort-no-good-slave")
    tilt(solo)
    assert solo.time_until(ASK, solo.peers[0]) == TILT_MS


@pytest.mark.parametrize("fault", ["wrong role", "wrong primary"])
def test_a_server_is_corrected_only_at_the_end_of_tilt(fault: str) -> None:
    solo = Solo("sentinel failover-timeout m 300")
    solo.do("DEBUG info-period 300 publish-period 200")
    [replica] = solo.replicas
    tilt(solo)
    replica.follows = None if fault == "wrong role" else Server(solo, "10.9.9.9", 9999)
    assert solo.time_until("SLAVEOF", replica) == TILT_MS


def test_monitoring_goes_on_in_tilt() -> None:
    solo = Solo(replicas=0)
    solo.do("DEBUG info-period 300")
    tilt(solo)
    new = Server(solo, "10.0.0.2", 7002, solo.primary)
    solo.primary.info["slave0"] = f"ip={new.host},port={new.port},state=online"
    solo.run(TILT_MS - 1)
    assert new.received.intervals("PING") == {DOWN_AFTER_MS}
    assert new.received.texts("PUBLISH")


def test_a_sentinel_in_tilt_votes_and_adopts_the_result() -> None:
    solo = Solo(peers=1)
    [leader] = solo.peers
    tilt(solo)
    assert leader.request_vote(solo.primary, epoch=1)
    leader.announce(solo.replicas[0], epoch=1)
    assert solo.named_primary() is solo.replicas[0]
