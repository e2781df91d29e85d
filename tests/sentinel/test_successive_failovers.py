"""What a failover, an aborted attempt or a reset must clear for the next one, and what it keeps."""

import pytest

from tests.sentinel.rig import HELLO_PERIOD_MS, INFO_PERIOD_MS, REPLY_VALID_MS
from tests.sentinel.solo import ASK, DOWN_AFTER_MS, FAILOVER_TIMEOUT_MS, TICK_MS, Server, Solo
from tests.support.sentinel_node import ID

PARTS = ["leader", "forced leader", "voter", "defeated candidate"]


def after_a_failover(part: str) -> Solo:
    """Return a Sentinel that has just switched to the first of three replicas, in epoch 1."""
    solo = Solo(replicas=3, peers=1, quorum=2)
    [peer] = solo.peers
    new, *others = solo.replicas
    solo.primary.kill()
    if part == "forced leader":
        solo.do("FAILOVER m")
    elif part == "voter":
        assert peer.request_vote(solo.primary, epoch=1)
    if part in ("leader", "forced leader"):
        solo.wait_for("+switch-master")
    else:
        solo.wait_for("+odown")
        new.follows = None
        for replica in others:
            replica.follows = new
        peer.announce(new, epoch=1)
    assert solo.named_primary() is new
    solo.events.clear()
    return solo


@pytest.mark.parametrize("part", PARTS)
def test_a_second_failover_takes_every_step_again_without_a_wait(part: str) -> None:
    solo = after_a_failover(part)
    first, second, third = solo.replicas
    [peer] = solo.peers
    solo.run(REPLY_VALID_MS)  # The peer's report about the old primary expires.
    first.kill()
    peer.confirms = peer.votes = False
    solo.do(f"DEBUG ask-period {2 * TICK_MS}")
    assert solo.time_until("+sdown master") == TICK_MS + DOWN_AFTER_MS
    assert solo.events.texts("+odown") == []
    assert solo.events.texts("-odown") == [], "the new primary has never been ODOWN"
    assert peer.received.texts(ASK)[-1] == f"{ASK} {first.address} 1 *"

    peer.confirms = True
    assert solo.time_until("+try-failover") == 3 * TICK_MS
    assert peer.received.texts(ASK)[-1] == f"{ASK} {first.address} 2 {ID}"

    peer.votes = True
    assert solo.time_until("+elected-leader") == 3 * TICK_MS

    solo.wait_for(f"+switch-master m {first.address} {second.address}")
    assert solo.events.texts("+failover-end") == [f"+failover-end master m {first.address}"]
    assert third.follows is second
    assert "sentinel config-epoch m 2" in solo.shell.saved


def test_a_report_about_the_old_primary_counts_against_the_new_one() -> None:
    solo = after_a_failover("voter")
    solo.peers[0].is_silent = True
    solo.replicas[0].kill()
    assert solo.time_until("+odown") == TICK_MS + DOWN_AFTER_MS


def test_after_a_switch_the_leader_has_a_failover_timeout_to_reconfigure_the_replicas() -> None:
    solo = Solo(replicas=3, peers=1, quorum=2)
    new, *others = solo.replicas
    solo.run(2 * FAILOVER_TIMEOUT_MS)  # The replicas have followed the old primary for that long.
    solo.do(f"DEBUG info-period {TICK_MS}")
    new.follows = None
    solo.peers[0].announce(new, epoch=1)
    assert solo.time_until("SLAVEOF", others[0]) == TICK_MS + FAILOVER_TIMEOUT_MS + TICK_MS
    assert others[1].received.times("SLAVEOF") == [solo.now_ms]


def test_a_switch_replaces_a_silent_connection_to_the_new_primary() -> None:
    solo = Solo(replicas=2, peers=1, quorum=2)
    new, other = solo.replicas
    new.is_silent = True
    solo.wait_for("+sdown slave")
    new.is_silent = False  # What the old connection has carried stays unanswered.
    silent_links, working_links = new.links, other.links
    solo.peers[0].announce(new, epoch=1)
    solo.run(2 * DOWN_AFTER_MS)
    assert set(new.links).isdisjoint(silent_links)
    assert other.links == working_links
    assert solo.events.texts("+sdown master") == []


def test_a_switch_forgets_the_run_ids_and_the_sdown_of_all_servers() -> None:
    solo = Solo(replicas=2, peers=1, quorum=2)
    old, (new, dead) = solo.primary, solo.replicas
    solo.peers[0].confirms = False
    for server in old, dead:
        server.kill()
    solo.wait_for("+sdown slave")
    solo.peers[0].announce(new, epoch=1)
    assert (solo.state(dead)["runid"], solo.state(dead)["flags"]) == ("", "slave,disconnected")
    assert solo.time_until(f"+sdown slave {dead.host}") == DOWN_AFTER_MS
    old.is_up, old.run_id = True, "e" * 40
    solo.run(INFO_PERIOD_MS)
    assert solo.state(old)["runid"] == old.run_id
    assert solo.events.texts("+reboot") == []


def test_an_old_primary_is_demoted_one_info_period_after_its_return() -> None:
    solo = Solo(peers=1, quorum=2)
    old, [new] = solo.primary, solo.replicas
    old.is_silent = True
    new.follows = None
    solo.peers[0].announce(new, epoch=1)
    solo.wait_for("INFO", old)
    old.kill()  # That request is lost with its connection, long before the next is due.
    old.is_up, old.is_silent = True, False
    solo.wait_for("CLIENT SETNAME", old)
    assert solo.time_until("SLAVEOF", old) == TICK_MS + INFO_PERIOD_MS


def test_after_a_switch_a_second_primary_gets_a_whole_wait_from_its_next_info() -> None:
    solo = Solo(replicas=2, peers=1, quorum=2)
    new, stray = solo.replicas
    solo.do(f"DEBUG info-period {TICK_MS}")
    solo.do("SET m down-after-milliseconds 30000")  # SDOWN would restart the wait, too.
    stray.follows = None
    solo.wait_for("-role-change")
    stray.kill()
    new.follows = None
    solo.peers[0].announce(new, epoch=1)
    solo.run(5 * HELLO_PERIOD_MS)
    stray.is_up = True
    solo.wait_for("INFO", stray)
    assert solo.time_until("SLAVEOF", stray) == 4 * HELLO_PERIOD_MS + TICK_MS


def test_a_switch_forgets_what_a_replica_has_reported() -> None:
    solo = Solo(replicas=2, peers=1, quorum=2)
    new, dead = solo.replicas
    dead.info |= {"slave_priority": 7, "slave_repl_offset": 77, "master_link_down_since_seconds": 3}
    solo.run(INFO_PERIOD_MS + TICK_MS)
    dead.kill()
    forgotten = {
        "info-refresh": "0",
        "master-link-down-time": "0",
        "master-link-status": "err",
        "master-host": "?",
        "master-port": "0",
        "slave-priority": "100",
        "slave-repl-offset": "0",
    }
    assert solo.state(dead).items().isdisjoint(forgotten.items())
    solo.peers[0].announce(new, epoch=1)
    solo.run(TICK_MS)
    assert solo.state(dead).items() >= forgotten.items()
    _, cached = solo("SENTINEL INFO-CACHE m")
    assert cached.count([0, None]) == 1


def test_a_former_primary_is_reconfigured_and_promoted_like_any_replica() -> None:
    solo = Solo(replicas=2)
    former = solo.primary
    first, second = solo.replicas
    for target in (first, second, former):
        for server in (former, first, second):
            server.info["slave_priority"] = 1 if server is target else 100
        solo.run(1000)  # A failover then begins with a request for INFO.
        replaced = solo.named_primary()
        solo.do("FAILOVER m")
        solo.wait_for("+switch-master")
        replaced.follows = target
        assert {server.follows for server in {former, first, second} - {target}} == {target}
        assert target.follows is None


def test_an_attempt_after_a_failed_promotion_selects_again() -> None:
    solo = Solo("sentinel failover-timeout m 1000", replicas=2)
    first, second = solo.replicas
    first.errors["SLAVEOF"] = "NOPERM"
    solo.primary.kill()
    solo.wait_for("-failover-abort-slave-timeout")
    assert solo.state(first)["flags"] == "slave"
    assert solo.state(solo.primary)["config-epoch"] == "0"
    first.errors.clear()
    first.info["slave_priority"] = 0
    solo.wait_for("+switch-master")
    assert first.follows is second


def test_a_replica_whose_reconfiguration_was_abandoned_is_reconfigured_the_next_time() -> None:
    solo = Solo(replicas=3, peers=1)
    first, second, third = solo.replicas
    solo.do("FAILOVER m")
    solo.wait_for("SLAVEOF", second)
    solo.primary.kill()
    solo.peers[0].announce(third, epoch=2)
    solo.run(TICK_MS)  # The replicas report again.
    solo.do("FAILOVER m")
    solo.wait_for("+promoted-slave")
    assert solo.time_until(f"SLAVEOF {first.address}", second) == TICK_MS


def test_a_replica_that_was_down_gets_a_whole_down_after_as_the_primary() -> None:
    solo = Solo(peers=1)
    [new] = solo.replicas
    new.kill()
    solo.wait_for("+sdown slave")
    solo.peers[0].announce(new, epoch=1)
    assert solo(f"{ASK} {new.address} 1 *") == [0, b"*", 0]
    assert solo.state(new)["role-reported"] == "master"
    assert solo.time_until("+sdown master") == DOWN_AFTER_MS


def test_a_voter_announces_the_result_on_the_new_primary() -> None:
    solo = after_a_failover("voter")
    assert solo.time_until("PUBLISH", solo.replicas[0]) <= HELLO_PERIOD_MS


def test_a_switch_ends_the_reboot_of_the_old_primary() -> None:
    solo = Solo("sentinel master-reboot-down-after-period m 300")
    solo.do("DEBUG info-period 300")
    solo.primary.run_id = "a" * 40
    solo.primary.errors["PING"] = "LOADING"
    solo.wait_for("+switch-master")
    assert solo.state(solo.primary)["flags"] == "slave"


def test_each_handover_is_aborted_when_its_target_is_down() -> None:
    solo = Solo(replicas=2)
    solo.primary.info["master_failover_state"] = "waiting-for-sync"
    solo.restart()
    for target in solo.replicas:
        solo.do("FAILOVER m COORDINATED")
        target.kill()
        assert 0 <= solo.time_until("FAILOVER ABORT", solo.primary) - DOWN_AFTER_MS <= TICK_MS
        solo.wait_for("CLIENT UNPAUSE", solo.primary)
    pause = f"CLIENT PAUSE {FAILOVER_TIMEOUT_MS + 1000} WRITE"
    assert solo.primary.received.texts("CLIENT PAUSE") == [pause] * 2


def test_a_former_primary_does_not_compete_with_the_offset_that_it_once_had_as_a_replica() -> None:
    solo = Solo(peers=1)
    [former] = solo.replicas
    former.info["slave_repl_offset"] = 77
    solo.restart()
    former.follows = None
    solo.peers[0].announce(former, epoch=1)
    solo.peers[0].announce(solo.primary, epoch=2)
    assert solo.state(former)["slave-repl-offset"] == "0"


def test_a_switch_does_not_allow_a_second_vote_in_its_epoch() -> None:
    solo = Solo(peers=2)
    leader, rival = solo.peers
    assert leader.request_vote(solo.primary, epoch=1)
    leader.announce(solo.replicas[0], epoch=1)
    assert not rival.request_vote(solo.replicas[0], epoch=1)
    assert rival.request_vote(solo.replicas[0], epoch=2)


def test_only_a_greater_config_epoch_replaces_the_primary_whatever_the_current_epoch() -> None:
    solo = Solo("sentinel current-epoch 9", peers=1)
    [peer], [replica] = solo.peers, solo.replicas
    unknown = Server(solo, "10.9.9.9", 9999)
    peer.current_epoch = 8
    peer.announce(replica, epoch=5)
    for epoch, expected in ((4, replica), (5, replica), (6, unknown), (7, unknown)):
        peer.announce(unknown, epoch)
        assert solo.named_primary() is expected
        assert f"sentinel monitor m {expected.address} 1" in solo.shell.saved
        assert f"sentinel config-epoch m {max(5, epoch)}" in solo.shell.saved
    assert solo.state(unknown)["num-slaves"] == "2"


def test_a_script_is_killed_in_each_outage_that_one_causes() -> None:
    solo = Solo(replicas=0, quorum=2)
    for error, kills in (("BUSY", 1), ("MISCONF", 1), ("BUSY", 2)):
        solo.primary.errors["PING"] = error
        solo.wait_for("+sdown")
        solo.run(DOWN_AFTER_MS + TICK_MS)
        solo.primary.errors.clear()
        solo.wait_for("-sdown")
        assert len(solo.primary.received.texts("SCRIPT KILL")) == kills


def test_after_a_reset_the_next_attempt_waits_only_for_a_new_sdown() -> None:
    solo = Solo(replicas=0)
    solo.primary.kill()
    solo.wait_for("-failover-abort-no-good-slave")
    assert solo("SENTINEL RESET m") == 1
    assert "status=ok" in solo.info("master0")
    assert solo.time_until("+try-failover") == DOWN_AFTER_MS


def test_a_reset_keeps_the_epochs() -> None:
    solo = Solo("sentinel config-epoch m 3", peers=2)
    leader, rival = solo.peers
    assert leader.request_vote(solo.primary, epoch=5)
    solo("SENTINEL RESET m")
    assert not rival.request_vote(solo.primary, epoch=5)
    assert "sentinel config-epoch m 3" in solo.shell.saved


def test_a_primary_that_returns_and_fails_again_does_not_shorten_the_wait() -> None:
    solo = Solo(replicas=0)
    solo.primary.kill()
    solo.wait_for("-failover-abort-no-good-slave")
    solo.primary.is_up = True
    solo.wait_for("-odown")
    solo.primary.kill()
    solo.wait_for("+try-failover")
    assert solo.events.intervals("+try-failover") == {2 * FAILOVER_TIMEOUT_MS}
