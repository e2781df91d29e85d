"""Each condition of SDOWN, ODOWN, the election and the hello protocol, tested alone."""

from __future__ import annotations

from typing import Any

import pytest

from pyredis.base.timers import NEVER
from pyredis.protocol.client.replies import Failure
from pyredis.sentinel.model.events import SwitchReason, VoteReceived
from pyredis.sentinel.model.failover import State
from pyredis.sentinel.model.links import PENDING_MAX
from pyredis.sentinel.model.messages import parse_hello
from pyredis.sentinel.model.votes import Vote
from pyredis.sentinel.rules import detection, election, hello
from pyredis.sentinel.rules.hello import Hello
from pyredis.sentinel.rules.switch import switch_primary
from tests.sentinel.rig import Rig, address

ASK = "SENTINEL is-master-down-by-addr"


@pytest.fixture
def rig() -> Rig:
    return Rig()


# SDOWN and ODOWN


def test_a_sentinel_in_tilt_denies_that_the_primary_is_down(rig: Rig) -> None:
    rig.a.link.ping_pending_since_ms = rig.now - 5000
    rig.group.schedule_rules()
    assert rig.machine.is_master_down(rig.now, *address(rig.a), 0, "*") == (True, "", 0)
    rig.shared.in_tilt, rig.machine.tilt.since_ms = True, rig.now
    assert rig.machine.is_master_down(rig.now, *address(rig.a), 0, "*") == (False, "", 0)
    assert rig.a.is_down


def test_a_reply_includes_an_sdown_that_is_due_now(rig: Rig) -> None:
    rig.a.link.ping_pending_since_ms = rig.now - 1000
    rig.group.schedule_rules()
    assert rig.machine.is_master_down(rig.now, *address(rig.a), 0, "*")[0]
    rig.clear()
    rig.machine.is_master_down(rig.now, *address(rig.a), 0, "*")
    assert not rig.group.rules_are_due
    assert rig.machine.is_master_down(rig.now, *address(rig.b), 1, "x") == (False, "", 0)


def test_odown_needs_our_own_sdown_and_recent_answers(rig: Rig) -> None:
    for peer in (rig.p, rig.q):
        peer.reports_sdown, peer.answered_ms = True, rig.now
    assert detection.check_odown(rig.group, rig.now) == NEVER
    assert not rig.events
    rig.a.down_since_ms = rig.now
    assert detection.check_odown(rig.group, rig.now) == rig.now + 5000
    assert (rig.events, rig.group.rules_are_due) == (["+odown"], True)
    rig.clear()
    detection.check_odown(rig.group, rig.now + 5000)
    assert (rig.events, rig.group.rules_are_due, rig.group.odown_since_ms) == (
        ["-odown"],
        True,
        None,
    )


def test_a_change_of_sdown_requests_info_at_once(rig: Rig) -> None:
    rig.b.link.ping_pending_since_ms = rig.now - 1000
    detection.detect_failures(rig.group, rig.now)
    assert (rig.events, rig.group.rules_are_due) == (["+sdown"], True)
    assert rig.c.info_requested_ms, "only the loss of the primary calls for fresh offsets"
    rig.clear()
    rig.b.link.ping_pending_since_ms = None
    detection.detect_failures(rig.group, rig.now)
    assert (rig.events, rig.group.rules_are_due, rig.b.info_requested_ms) == (["-sdown"], True, 0)
    rig.a.link.ping_pending_since_ms = rig.now - 1000
    detection.detect_failures(rig.group, rig.now)
    assert rig.c.info_requested_ms == 0


@pytest.mark.parametrize(
    ("error", "kill"), [("BUSY", "SCRIPT"), ("BUSY FUNCTION KILL", "FUNCTION")]
)
def test_a_script_is_killed_once_when_its_server_is_down(rig: Rig, error: str, kill: str) -> None:
    rig.b.link.ping_error = error
    detection.detect_failures(rig.group, rig.now)
    assert not rig.sent(rig.b)
    rig.b.link.ping_pending_since_ms = rig.c.link.ping_pending_since_ms = rig.now - 1000
    for _ in range(2):
        detection.detect_failures(rig.group, rig.now)
    assert (rig.sent(rig.b), rig.sent(rig.c)) == ([f"{kill} KILL"], [])


def test_when_a_primary_that_reports_the_replica_role_is_down(rig: Rig) -> None:
    def delay_ms() -> int:
        return detection.down_at_ms(rig.group, rig.a) - rig.now

    rig.a.role_since_ms = rig.now
    rig.report(rig.a, is_primary=False, primary=("10.9.9.9", 1))
    assert delay_ms() == 1000 + 2 * 10_000
    rig.report(rig.a, primary=address(rig.b))
    assert delay_ms() == 1000, "they follow each other"
    rig.report(rig.a, failover="failover-in-progress")
    assert delay_ms() == 21_000
    rig.b.down_since_ms = rig.now
    assert delay_ms() == 0, "it follows a dead member"
    rig.report(rig.a, is_synced=True)
    assert delay_ms() == 21_000
    rig.report(rig.b, is_primary=True)
    assert delay_ms() == 4 * 2000, "a hello would have announced this switch"
    rig.group.schedule.wait_end_ms = rig.now + 7
    assert delay_ms() == 7, "its leader has stopped"


def test_an_empty_primary_is_down_only_for_a_live_replica_with_data(rig: Rig) -> None:
    rig.report(rig.a, is_guarded=True)
    rig.c.down_since_ms = rig.now
    assert detection.has_lost_data(rig.group)
    rig.b.info_ms = None
    assert not detection.has_lost_data(rig.group)
    rig.report(rig.b, is_empty=True, has_never_synced=True)
    assert not detection.has_lost_data(rig.group)


# Asking and voting


def test_peers_are_asked_only_by_usable_links(rig: Rig) -> None:
    rig.fail_primary()
    rig.p.link.commands.is_open = False
    rig.q.link.commands.pending.extend([None] * PENDING_MAX)
    assert election.ask_peers(rig.group, rig.now) > rig.now
    assert (rig.p.asked_ms, rig.sent(rig.q)) == (0, [])


@pytest.mark.parametrize("reply", [Failure("ERR"), 1, [1, b"*"], [1, 2, 3]], ids=repr)
def test_a_malformed_answer_is_ignored(rig: Rig, reply: Any) -> None:
    rig.fail_primary()
    election.ask_peers(rig.group, rig.now)
    rig.reply(rig.p, ASK, reply)
    assert not rig.p.reports_sdown


def test_an_answer_about_the_previous_primary_is_ignored(rig: Rig) -> None:
    rig.fail_primary()
    election.ask_peers(rig.group, rig.now)
    switch_primary(rig.group, rig.now, *address(rig.b), 1, SwitchReason.NEWER_CONFIG)
    rig.reply(rig.p, ASK, [1, b"*", 0])
    assert not rig.p.reports_sdown


def test_a_reply_carries_a_vote_and_its_epoch(rig: Rig) -> None:
    rig.fail_primary()
    election.ask_peers(rig.group, rig.now)
    for _ in range(2):
        rig.reply(rig.p, ASK, [1, b"x", 7])
    assert (rig.p.reported_vote, rig.shared.current_epoch, rig.group.rules_are_due) == (
        Vote("x", 7),
        7,
        True,
    )
    assert rig.decisions == [VoteReceived("mymaster", rig.p.run_id, Vote("x", 7))], "only once"
    rig.reply(rig.p, ASK, [0, b"*", 2**63 - 1])
    assert (rig.p.reported_vote, rig.p.reports_sdown) == (Vote("x", 7), False)
    assert rig.shared.current_epoch < 2**63 - 1, "epochs are left for later elections"


def test_one_vote_in_an_epoch_is_saved_and_published(rig: Rig) -> None:
    assert election.on_vote_request(rig.group, rig.now, 3, "x") == Vote("x", 3)
    assert rig.events == ["+new-epoch", "+vote-for-leader"]
    assert (rig.is_saved, rig.group.rules_are_due, rig.group.schedule.leader) == (True, True, "x")
    rig.clear()
    assert election.on_vote_request(rig.group, rig.now, 3, "y") == Vote("x", 3)
    assert (rig.events, rig.is_saved, rig.group.schedule.leader) == ([], False, "x")
    rig.shared.current_epoch = 9  # by the election of another group
    assert election.on_vote_request(rig.group, rig.now, 4, "y") == Vote("y", 4)
    assert rig.is_saved
    rig.group.config_epoch = 8
    assert election.on_vote_request(rig.group, rig.now, 7, "z") == Vote("y", 4)


def test_a_candidate_yields_to_a_later_epoch_and_a_leader_does_not(rig: Rig) -> None:
    election.become_candidate(rig.group, rig.now)
    assert election.on_vote_request(rig.group, rig.now, 2, "x") == Vote("x", 2)
    assert not rig.group.failover.is_active
    election.become_candidate(rig.group, rig.now)
    rig.group.failover.state = State.SELECT_SLAVE
    rig.clear()
    assert election.on_vote_request(rig.group, rig.now, 4, "x") == Vote(rig.my_id, 3)
    assert (rig.shared.current_epoch, rig.is_saved, rig.group.failover.is_active) == (4, True, True)


def test_only_votes_of_our_epoch_count(rig: Rig) -> None:
    rig.shared.current_epoch = 4
    election.become_candidate(rig.group, rig.now)
    rig.p.reported_vote = Vote(rig.my_id, 4)
    assert election.tally(rig.group, rig.now).is_open
    rig.group.vote = rig.q.reported_vote = Vote("", 5)  # withdrawn
    assert election.tally(rig.group, rig.now).is_open
    rig.p.answered_epoch = 5
    assert election.tally(rig.group, rig.now).is_split, "one outstanding vote is too few"
    rig.p.reported_vote = rig.q.reported_vote = Vote("x", 5)
    assert election.tally(rig.group, rig.now).winner == "x"


def test_a_peer_query_triggers_our_own_only_before_odown(rig: Rig) -> None:
    rig.p.asked_ms, rig.q.asked_ms = rig.now - 100, rig.now
    election.ask_again(rig.group, rig.now)
    rig.a.down_since_ms = rig.group.odown_since_ms = rig.now - 200
    election.ask_again(rig.group, rig.now)
    assert rig.p.asked_ms
    rig.group.odown_since_ms = None
    election.ask_again(rig.group, rig.now)
    assert (rig.p.asked_ms, rig.q.asked_ms, rig.group.rules_are_due) == (0, rig.now, True)


# Waiting for a leader


@pytest.mark.parametrize(
    ("reply", "is_idle"),
    [
        ([b"config-epoch", b"0", b"flags", b"master"], True),
        ([b"config-epoch", b"0", b"flags", b"master,failover_in_progress"], False),
        ([b"config-epoch", b"1", b"flags", b"master"], False),
        ([b"flags", b"master"], False),
        ([b"config-epoch", 0], False),
        (None, False),
        (Failure("ERR No such master with that name"), True),
        (Failure("NOPERM"), False),
    ],
)
def test_a_voter_waits_until_its_leader_is_idle(rig: Rig, reply: Any, is_idle: bool) -> None:
    election.wait_for(rig.group, rig.now, rig.p.run_id)
    election.watch_leader(rig.group, rig.now)
    assert not rig.sent(rig.p), "most failovers end sooner"
    election.watch_leader(rig.group, rig.now + 500)
    rig.reply(rig.p, "SENTINEL MASTER", reply)
    assert (
        (not rig.group.schedule.leader)
        == rig.group.rules_are_due
        == (rig.b.info_requested_ms == 0)
        == is_idle
    )


def test_an_idle_reply_does_not_end_the_wait_for_a_later_leader(rig: Rig) -> None:
    election.wait_for(rig.group, rig.now, rig.p.run_id)
    election.watch_leader(rig.group, rig.now + 500)
    election.wait_for(rig.group, rig.now + 501, rig.q.run_id)
    rig.reply(rig.p, "SENTINEL MASTER", Failure("ERR No such master"))
    assert rig.group.schedule.leader == rig.q.run_id


@pytest.mark.parametrize(("leader", "unpauses"), [("dead", True), ("slow", False), ("?", False)])
def test_only_the_pause_of_a_dead_leader_is_ended(rig: Rig, leader: str, unpauses: bool) -> None:
    election.wait_for(rig.group, rig.now, leader if leader == "?" else rig.p.run_id)
    rig.p.down_since_ms = rig.now if leader == "dead" else None
    election.watch_leader(rig.group, rig.now + {"dead": 0, "slow": 41_000, "?": 4000}[leader])
    assert not rig.group.schedule.leader
    assert rig.sent(rig.a) == ["CLIENT UNPAUSE"] * unpauses


def test_no_election_starts_without_enough_voters_or_during_backoff(rig: Rig) -> None:
    rig.fail_primary()
    rig.p.link.commands.is_open = False
    rig.q.link.ping_pending_since_ms = rig.now - 501
    assert election.start_failover(rig.group, rig.now + 900) == NEVER
    rig.q.link.ping_pending_since_ms = None
    for _ in range(2):
        election.back_off(rig.group, rig.now)
    for _ in range(2):
        assert election.start_failover(rig.group, rig.now) == rig.now + 2000
    assert len(rig.shared.outbox.actions) == 1, "the delay is logged once"
    assert not rig.group.failover.is_active
    rig.a.down_since_ms = rig.group.odown_since_ms = None
    election.start_failover(rig.group, rig.now)
    assert (rig.group.schedule.failures, rig.group.schedule.retry_ms) == (0, 0)


def test_redis_sentinels_are_not_ranked(rig: Rig) -> None:
    rig.shared.settings.my_id = "z"
    assert election.rank(rig.group, rig.now) == 2
    rig.p.link.is_pyredis = False
    assert election.rank(rig.group, rig.now) == 1


# Hello


def hello_of(rig: Rig, **changes: Any) -> Hello:
    message = Hello(*address(rig.p), rig.p.run_id, 0, rig.group.name, *address(rig.a), 0)
    return message._replace(**changes)


def test_a_repeated_hello_changes_nothing(rig: Rig) -> None:
    hello.receive(rig.group, rig.now, hello_of(rig))
    hello.receive(rig.group, rig.now, hello_of(rig, primary_port=rig.b.port))
    rig.group.config_epoch = 1
    hello.receive(rig.group, rig.now, hello_of(rig, primary_port=1))
    assert (rig.events, rig.is_saved, rig.group.probes) == ([], False, {})
    assert (rig.group.primary, rig.group.peers[rig.p.run_id]) == (rig.a, rig.p)


def test_a_later_epoch_in_a_hello_is_saved(rig: Rig) -> None:
    hello.receive(rig.group, rig.now, hello_of(rig, epoch=5))
    assert (rig.shared.current_epoch, rig.events, rig.is_saved) == (5, ["+new-epoch"], True)


@pytest.mark.parametrize(("config_epoch", "goes_on"), [(4, True), (5, False)])
def test_a_hello_that_confirms_the_primary_ends_only_older_failovers(
    rig: Rig, config_epoch: int, goes_on: bool
) -> None:
    rig.shared.current_epoch = 4
    election.become_candidate(rig.group, rig.now)
    rig.clear()
    hello.receive(rig.group, rig.now, hello_of(rig, config_epoch=config_epoch))
    assert (rig.group.config_epoch, rig.group.failover.is_active) == (config_epoch, goes_on)
    assert (rig.is_saved, rig.group.rules_are_due, rig.a.info_requested_ms) == (True, True, 0)


def test_a_hello_with_a_new_primary_ends_our_failover(rig: Rig) -> None:
    rig.group.settings.client_reconfig_script = "/bin/reconfigure"
    election.become_candidate(rig.group, rig.now)
    rig.clear()
    hello.receive(rig.group, rig.now, hello_of(rig, primary_port=rig.c.port, config_epoch=1))
    assert (rig.group.primary, rig.group.failover.is_active, rig.is_saved) == (rig.c, False, True)
    assert rig.events == ["+config-update-from", "+switch-master", "+slave", "+slave"]
    assert not any(member.hello_sent_ms for member in rig.group.members())
    rig.shared.scripts.run_due(rig.now)
    assert "observer" in str(rig.shared.outbox.actions[-1])


def test_a_peer_moves_only_when_its_old_address_is_silent_or_unused(rig: Rig) -> None:
    rig.p.reported_vote, rig.p.announced_ms = Vote("x", 3), rig.now
    hello.receive(rig.group, rig.now + 3999, hello_of(rig, port=1))
    assert not rig.events
    rig.p.link.commands.is_open = False
    hello.receive(rig.group, rig.now, hello_of(rig, port=1))
    moved = rig.group.peers[rig.p.run_id]
    assert (rig.events, moved.port, moved.reported_vote) == (
        ["+sentinel-address-switch"],
        1,
        rig.p.reported_vote,
    )
    assert (rig.p.link.users, rig.shared.has_unsaved, rig.group.rules_are_due) == ([], True, True)
    assert rig.p.link not in rig.shared.peer_links.values()
    rig.q.announced_ms = rig.now
    hello.receive(rig.group, rig.now + 4000, hello_of(rig, run_id=rig.q.run_id, port=2))
    assert rig.group.peers[rig.q.run_id].port == 2


def test_a_new_id_at_a_known_address_replaces_only_that_peer(rig: Rig) -> None:
    hello.receive(rig.group, rig.now, hello_of(rig, run_id="new"))
    assert set(rig.group.peers) == {"new", rig.q.run_id}
    assert rig.events == ["+sentinel-invalid-addr", "+sentinel"]


def test_hellos_that_wait_for_a_lookup_are_bounded(rig: Rig) -> None:
    for number in range(hello.DEFERRED_MAX + 1):
        hello.receive(rig.group, rig.now, hello_of(rig, run_id=str(number), host="name"))
    assert len(rig.group.deferred) == hello.DEFERRED_MAX
    hello.receive(rig.group, rig.now, hello_of(rig, run_id="0", port=1, primary_host="name"))
    assert ("0" in rig.group.peers, "0" in rig.group.deferred) == (True, False)
    assert not rig.group.probes
    hello.receive(rig.group, rig.now, hello_of(rig, primary_host="name", config_epoch=1))
    assert rig.group.primary is rig.a


@pytest.mark.parametrize("port", ["\u0661", "x", "65536"])
def test_a_hello_with_a_bad_port_is_rejected(port: str) -> None:
    assert parse_hello(b"h,1,id,0,m,h,1,0") is not None
    assert parse_hello(f"h,{port},id,0,m,h,1,0".encode()) is None
    assert parse_hello(b"h,1,id,%s,m,h,1,0" % (b"1" * 20)) is None


def test_a_hello_with_our_id_from_another_address_is_reported_once(rig: Rig) -> None:
    own = hello.build_payload(rig.group, rig.a.link)
    rig.machine.on_hello(rig.now, own)
    assert not rig.shared.duplicate_id_address
    for port in (b"1", b"2"):
        rig.machine.on_hello(rig.now, own.replace(b"5000", port, 1))
    assert rig.shared.duplicate_id_address == "10.0.0.1:1"


def test_a_query_without_an_id_requests_no_vote(rig: Rig) -> None:
    rig.a.link.ping_pending_since_ms = rig.a.down_since_ms = rig.p.asked_ms = rig.now - 2000
    rig.q.asked_ms = rig.now
    assert rig.machine.is_master_down(rig.now, *address(rig.a), 5, "*") == (True, "", 0)
    assert (len(rig.sent(rig.p, ASK)), rig.sent(rig.q, ASK)) == (1, [])
    assert rig.machine.is_master_down(rig.now, *address(rig.a), 5, "x") == (True, "x", 5)
    for _ in range(2):
        election.on_vote_request(rig.group, rig.now, 5, "y")
    assert [each.candidate for each in rig.group.vote_history] == ["x", "y"]


def test_only_peers_that_report_sdown_count_for_odown(rig: Rig) -> None:
    rig.a.down_since_ms = rig.p.answered_ms = rig.q.answered_ms = rig.now
    detection.check_odown(rig.group, rig.now)
    assert not rig.events
    rig.p.reports_sdown = True
    for _ in range(2):
        detection.check_odown(rig.group, rig.now)
    assert rig.events == ["+odown"]
