"""Each condition of SDOWN, ODOWN, the election and the hello protocol, tested alone."""

from typing import Any, NamedTuple

import pytest

from pyredis.base.interfaces.machine import Tick
from pyredis.protocol.client.replies import Failure
from pyredis.sentinel import scheduler, toolkit
from pyredis.sentinel.extensions import best_copy
from pyredis.sentinel.model import identity
from pyredis.sentinel.model.events import VoteReceived
from pyredis.sentinel.model.instances import MonitoredNode
from pyredis.sentinel.model.links import PENDING_MAX
from pyredis.sentinel.model.messages import parse_hello
from pyredis.sentinel.model.votes import Vote
from pyredis.sentinel.rules import detection, election, hello
from pyredis.sentinel.rules.hello import Hello
from pyredis.sentinel.server.status import fields
from tests.sentinel.rig import (
    DESYNC_MS,
    DOWN_AFTER_MS,
    HELLO_PERIOD_MS,
    INFO_PERIOD_MS,
    REPLY_VALID_MS,
    RETRY_MS,
    Rig,
    address,
)

ASK = "SENTINEL is-master-down-by-addr"


@pytest.fixture
def rig() -> Rig:
    return Rig()


class Answer(NamedTuple):
    is_down: bool
    vote: Vote = Vote()


def ask(rig: Rig, about: MonitoredNode, epoch: int = 0, candidate: str = "*") -> Answer:
    """Send the Sentinel IS-MASTER-DOWN-BY-ADDR. A ``candidate`` also requests its vote."""
    is_down, *vote = rig.machine.is_master_down(rig.now, *address(about), epoch, candidate)
    return Answer(is_down, Vote(*vote))


# SDOWN and ODOWN


def test_a_sentinel_in_tilt_denies_that_the_primary_is_down(rig: Rig) -> None:
    rig.primary.link.ping_pending_since_ms = rig.now - 5000
    rig.primary.down_since_ms = rig.now
    assert ask(rig, rig.primary) == Answer(is_down=True)
    rig.shared.in_tilt = True
    rig.machine.tilt.since_ms = rig.now
    assert ask(rig, rig.primary) == Answer(is_down=False)
    assert rig.primary.is_down


def test_a_question_is_answered_before_an_overdue_tick(rig: Rig) -> None:
    rig.primary.link.ping_pending_since_ms = rig.now - DOWN_AFTER_MS
    rig.now = rig.group.deadline_ms
    assert not ask(rig, rig.primary).is_down
    rig.machine.handle(rig.now, Tick())
    assert ask(rig, rig.primary).is_down


def test_odown_needs_our_own_sdown_and_recent_answers(rig: Rig) -> None:
    for peer in (rig.peer1, rig.peer2):
        peer.reports_sdown = True
        peer.answered_ms = rig.now
    detection.check_odown(rig.group, rig.now)
    assert not rig.events
    rig.primary.down_since_ms = rig.now
    detection.check_odown(rig.group, rig.now + REPLY_VALID_MS - 1)
    assert rig.events == ["+odown"]
    rig.clear()
    detection.check_odown(rig.group, rig.now + REPLY_VALID_MS)
    assert rig.events == ["-odown"]
    assert rig.group.odown_since_ms is None


@pytest.mark.parametrize(
    ("silence_ms", "events"), [(DOWN_AFTER_MS - 1, []), (DOWN_AFTER_MS, ["+sdown"])]
)
def test_sdown_is_set_once_after_down_after(rig: Rig, silence_ms: int, events: list[str]) -> None:
    rig.replica1.link.ping_pending_since_ms = rig.now - silence_ms
    for _ in range(2):
        detection.check_sdown(rig.group, rig.now)
    assert rig.events == events


def test_a_reply_clears_sdown(rig: Rig) -> None:
    rig.replica1.link.ping_pending_since_ms = rig.now - DOWN_AFTER_MS
    detection.check_sdown(rig.group, rig.now)
    assert rig.replica1.is_down
    rig.replica1.link.ping_pending_since_ms = None
    detection.check_sdown(rig.group, rig.now)
    assert not rig.replica1.is_down
    assert rig.events == ["+sdown", "-sdown"]


def test_a_script_is_killed_once_when_its_server_is_down(rig: Rig) -> None:
    rig.replica1.link.ping_error = "BUSY"
    rig.replica1.link.ping_reply_ms = rig.now
    detection.check_sdown(rig.group, rig.now)
    assert not rig.sent(rig.replica1)
    rig.replica1.link.ping_pending_since_ms = rig.replica2.link.ping_pending_since_ms = (
        rig.now - DOWN_AFTER_MS
    )
    for _ in range(2):
        detection.check_sdown(rig.group, rig.now)
    assert rig.sent(rig.replica1) == ["SCRIPT KILL"]
    assert rig.sent(rig.replica2) == []


def test_a_primary_that_reports_the_replica_role_gets_two_more_info_periods(rig: Rig) -> None:
    rig.primary.role_since_ms = rig.now
    rig.report(rig.primary, is_primary=False, primary=address(rig.replica1))
    down_at_ms, _ = detection.down_at(rig.group, rig.primary)
    assert down_at_ms == rig.now + DOWN_AFTER_MS + 2 * INFO_PERIOD_MS


def test_an_empty_primary_is_down_only_for_a_live_replica_with_data(rig: Rig) -> None:
    rig.report(rig.primary, guard_state="holding")
    rig.replica2.down_since_ms = rig.now
    assert best_copy.has_lost_data(rig.group)
    rig.replica1.reported_ms = None
    assert not best_copy.has_lost_data(rig.group)
    rig.report(rig.replica1, is_empty=True, has_never_synced=True)
    assert not best_copy.has_lost_data(rig.group)


@pytest.mark.parametrize(
    ("is_empty", "is_synced", "is_down"),
    [(False, False, True), (True, False, False), (False, True, False)],
    ids=["refused", "empty", "accepted"],
)
def test_an_empty_primary_is_not_down_for_a_replica_that_its_guard_accepts(
    rig: Rig, is_empty: bool, is_synced: bool, is_down: bool
) -> None:
    rig.report(rig.primary, guard_state="holding", uptime_ms=1000)
    for replica in (rig.replica1, rig.replica2):
        rig.report(replica, is_empty=is_empty, is_synced=is_synced)
    assert best_copy.has_lost_data(rig.group) == is_down


# Asking and voting


def test_peers_are_asked_only_by_usable_links(rig: Rig) -> None:
    rig.fail_primary()
    rig.peer1.link.commands.is_open = False
    rig.peer2.link.commands.pending.extend([None] * PENDING_MAX)
    election.ask_peers(rig.group, rig.now)
    assert rig.peer1.asked_ms == 0
    assert rig.sent(rig.peer2) == []


@pytest.mark.parametrize("reply", [Failure("ERR"), 1, [1, b"*"], [1, 2, 3]], ids=repr)
def test_a_malformed_answer_is_ignored(rig: Rig, reply: Any) -> None:
    rig.fail_primary()
    election.ask_peers(rig.group, rig.now)
    rig.reply(rig.peer1, ASK, reply)
    assert not rig.peer1.reports_sdown


def test_the_age_of_a_slow_answer_counts_from_its_arrival(rig: Rig) -> None:
    rig.fail_primary()
    election.ask_peers(rig.group, rig.now)
    rig.now += REPLY_VALID_MS
    rig.reply(rig.peer1, ASK, [1, b"*", 0])
    assert detection.confirms_sdown(rig.group, rig.now, rig.peer1)


def test_a_reply_carries_a_vote_and_its_epoch(rig: Rig) -> None:
    rig.fail_primary()
    election.ask_peers(rig.group, rig.now)
    for _ in range(2):
        rig.reply(rig.peer1, ASK, [1, b"x", 7])
    assert rig.peer1.reported_vote == Vote("x", 7)
    assert rig.group.rules_are_due
    assert rig.decisions == [VoteReceived("mymaster", rig.peer1.run_id, Vote("x", 7))], "only once"
    rig.reply(rig.peer1, ASK, [0, b"*", 2**63 - 1])
    assert rig.peer1.reported_vote == Vote("x", 7)
    assert not rig.peer1.reports_sdown
    assert rig.shared.current_epoch < 2**63 - 1, "epochs are left for later elections"


def test_a_vote_is_saved_and_delays_our_own_attempt(rig: Rig) -> None:
    assert election.vote(rig.group, rig.now, 3, "x") == Vote("x", 3)
    assert rig.events == ["+new-epoch", "+vote-for-leader"]
    assert rig.is_saved
    assert RETRY_MS <= election.next_attempt_ms(rig.group) - rig.now < RETRY_MS + DESYNC_MS


def test_a_second_candidate_in_an_epoch_is_told_the_first_vote(rig: Rig) -> None:
    first = election.vote(rig.group, rig.now, 3, "x")
    rig.clear()
    assert election.vote(rig.group, rig.now, 3, "y") == first
    assert rig.events == []
    assert not rig.is_saved


def test_no_vote_is_cast_in_an_epoch_before_the_current_one(rig: Rig) -> None:
    first = election.vote(rig.group, rig.now, 3, "x")
    rig.shared.current_epoch = 9  # by the election of another group
    assert election.vote(rig.group, rig.now, 8, "y") == first
    assert election.vote(rig.group, rig.now, 9, "y") == Vote("y", 9)


def test_a_candidate_votes_for_the_one_that_is_ahead(rig: Rig) -> None:
    rig.report_vote(rig.peer1, Vote("x", 1))
    rig.stand()
    assert rig.group.vote == ("x", 1)


@pytest.mark.parametrize("is_ahead", [True, False])
def test_a_candidate_follows_the_epoch_and_keeps_its_vote_until_a_peer_has_voted(
    rig: Rig, is_ahead: bool
) -> None:
    rig.stand()
    rig.shared.current_epoch = 4
    election.cast_own_vote(rig.group, rig.now)
    assert (rig.group.failover.epoch, rig.group.vote) == (4, (rig.my_id, 1))
    vote = Vote(rig.my_id if is_ahead else "x", 4)
    rig.report_vote(rig.peer1, vote)
    election.cast_own_vote(rig.group, rig.now)
    assert rig.group.vote == vote


@pytest.mark.parametrize(("age_ms", "votes"), [(REPLY_VALID_MS - 1, 2), (REPLY_VALID_MS, 1)])
def test_the_vote_of_a_silent_peer_expires(rig: Rig, age_ms: int, votes: int) -> None:
    rig.stand()
    rig.report_vote(rig.peer1, Vote(rig.my_id, 1))
    assert len(election.tally(rig.group, rig.now + age_ms).votes) == votes
    shown = fields(rig.group, rig.now + age_ms, rig.peer1)
    assert (shown[b"voted-leader"] == b"?", shown[b"voted-leader-epoch"]) == (votes == 1, b"1")


def test_of_two_rivals_a_candidate_votes_for_the_one_with_more_votes() -> None:
    rig = Rig(sentinels=4)
    for peer, rival in zip(rig.group.peers.values(), "xyy", strict=True):
        rig.report_vote(peer, Vote(rival, 1))
    rig.stand()
    assert rig.group.vote == ("y", 1)


def test_a_candidate_that_has_voted_for_a_later_one_keeps_its_attempt(rig: Rig) -> None:
    rig.stand()
    assert election.vote(rig.group, rig.now, 2, "x") == Vote("x", 2)
    rig.step()
    assert rig.group.failover.is_active


def candidate_in_epoch_5() -> Rig:
    rig = Rig()
    rig.shared.current_epoch = 4
    rig.stand()
    return rig


def test_a_vote_of_an_earlier_or_a_later_epoch_does_not_count() -> None:
    rig = candidate_in_epoch_5()
    rig.report_vote(rig.peer1, Vote(rig.my_id, 4))
    rig.report_vote(rig.peer2, Vote("x", 6))
    assert election.tally(rig.group, rig.now).votes == (rig.my_id,)


def test_the_votes_of_our_epoch_can_elect_another_candidate() -> None:
    rig = candidate_in_epoch_5()
    for peer in (rig.peer1, rig.peer2):
        rig.report_vote(peer, Vote("x", 5))
    assert election.tally(rig.group, rig.now).winner == "x"


def test_the_wait_after_an_attempt_is_logged_once(rig: Rig) -> None:
    rig.fail_primary()
    rig.group.last_attempt_ms = rig.now
    for later_ms in (0, RETRY_MS - 1):
        election.start_if_needed(rig.group, rig.now + later_ms)
    assert len(rig.shared.outbox.actions) == 1
    assert not rig.group.failover.is_active
    election.start_if_needed(rig.group, rig.now + RETRY_MS)
    assert rig.sent(rig.peer1, ASK)[0].endswith(f"1 {rig.my_id}")


def test_redis_sentinels_are_not_ranked(rig: Rig) -> None:
    rig.shared.settings.my_id = "z"
    assert toolkit.rank(rig.group, rig.now) == 2
    rig.peer1.link.is_pyredis = False
    assert toolkit.rank(rig.group, rig.now) == 1


# Hello


def hello_of(rig: Rig, **changes: Any) -> Hello:
    message = Hello(
        host=rig.peer1.host,
        port=rig.peer1.port,
        run_id=rig.peer1.run_id,
        epoch=0,
        group=rig.group.name,
        primary_host=rig.primary.host,
        primary_port=rig.primary.port,
        config_epoch=0,
    )
    return message._replace(**changes)


def test_a_repeated_hello_changes_nothing(rig: Rig) -> None:
    scheduler.receive_hello(rig.group, rig.now, hello_of(rig))
    scheduler.receive_hello(rig.group, rig.now, hello_of(rig, primary_port=rig.replica1.port))
    rig.group.config_epoch = 1
    scheduler.receive_hello(rig.group, rig.now, hello_of(rig, primary_port=1))
    assert rig.events == []
    assert not rig.is_saved
    assert rig.group.probes == {}
    assert rig.group.primary == rig.primary
    assert rig.group.peers[rig.peer1.run_id] == rig.peer1


def test_a_later_epoch_in_a_hello_is_saved(rig: Rig) -> None:
    scheduler.receive_hello(rig.group, rig.now, hello_of(rig, epoch=5))
    assert rig.shared.current_epoch == 5
    assert rig.events == ["+new-epoch"]
    assert rig.is_saved


@pytest.mark.parametrize(("config_epoch", "goes_on"), [(4, True), (5, False)])
def test_a_hello_that_confirms_the_primary_ends_only_older_failovers(
    rig: Rig, config_epoch: int, goes_on: bool
) -> None:
    rig.shared.current_epoch = 4
    rig.stand()
    rig.clear()
    scheduler.receive_hello(rig.group, rig.now, hello_of(rig, config_epoch=config_epoch))
    assert rig.group.config_epoch == config_epoch
    assert rig.group.failover.is_active == goes_on
    assert rig.is_saved


def test_a_hello_with_a_new_primary_ends_our_failover(rig: Rig) -> None:
    rig.group.settings.client_reconfig_script = "/bin/reconfigure"
    rig.stand()
    rig.clear()
    scheduler.receive_hello(
        rig.group, rig.now, hello_of(rig, primary_port=rig.replica2.port, config_epoch=1)
    )
    assert rig.group.primary == rig.replica2
    assert not rig.group.failover.is_active
    assert rig.is_saved
    assert rig.events == ["+config-update-from", "+switch-master", "+slave", "+slave"]
    rig.shared.scripts.run_due(rig.now)
    assert "observer" in str(rig.shared.outbox.actions[-1])


def test_a_peer_that_still_announces_its_old_address_moves_only_if_that_is_silent(rig: Rig) -> None:
    rig.report_vote(rig.peer1, Vote("x", 3))
    rig.peer1.announced_ms = rig.now
    scheduler.receive_hello(rig.group, rig.now + 2 * HELLO_PERIOD_MS - 1, hello_of(rig, port=1))
    assert not rig.events
    rig.peer1.link.commands.is_open = False
    scheduler.receive_hello(rig.group, rig.now, hello_of(rig, port=1))
    moved = rig.group.peers[rig.peer1.run_id]
    assert rig.events == ["+sentinel-address-switch"]
    assert moved.port == 1
    assert moved.reported_vote == rig.peer1.reported_vote
    assert rig.peer1.link.users == []
    assert rig.shared.has_unsaved
    assert rig.group.rules_are_due
    assert rig.peer1.link not in rig.shared.peer_links.values()


def test_a_peer_moves_when_it_no_longer_announces_its_old_address(rig: Rig) -> None:
    rig.peer2.announced_ms = rig.now
    scheduler.receive_hello(
        rig.group, rig.now + 2 * HELLO_PERIOD_MS, hello_of(rig, run_id=rig.peer2.run_id, port=2)
    )
    assert rig.group.peers[rig.peer2.run_id].port == 2


def test_a_new_id_at_a_known_address_replaces_only_that_peer(rig: Rig) -> None:
    scheduler.receive_hello(rig.group, rig.now, hello_of(rig, run_id="new"))
    assert set(rig.group.peers) == {"new", rig.peer2.run_id}
    assert rig.events == ["+sentinel-invalid-addr", "+sentinel"]


def test_hellos_that_wait_for_a_lookup_are_bounded(rig: Rig) -> None:
    for number in range(identity.DEFERRED_MAX + 1):
        scheduler.receive_hello(rig.group, rig.now, hello_of(rig, run_id=str(number), host="name"))
    assert len(rig.group.deferred) == identity.DEFERRED_MAX
    scheduler.receive_hello(
        rig.group, rig.now, hello_of(rig, run_id="0", port=1, primary_host="name")
    )
    assert "0" in rig.group.peers
    assert "0" not in rig.group.deferred
    assert not rig.group.probes
    scheduler.receive_hello(rig.group, rig.now, hello_of(rig, primary_host="name", config_epoch=1))
    assert rig.group.primary is rig.primary


@pytest.mark.parametrize("port", ["\u0661", "x", "65536"])
def test_a_hello_with_a_bad_port_is_rejected(port: str) -> None:
    assert parse_hello(b"h,1,id,0,m,h,1,0") is not None
    assert parse_hello(f"h,{port},id,0,m,h,1,0".encode()) is None
    assert parse_hello(b"h,1,id,%s,m,h,1,0" % (b"1" * 20)) is None


def test_a_hello_with_our_id_from_another_address_is_reported_once(rig: Rig) -> None:
    hello.send(rig.group, rig.now, rig.primary)
    own = rig.sent(rig.primary)[0].split()[-1].encode()
    rig.machine.on_hello(rig.now, own)
    assert not rig.shared.duplicate_id_address
    for port in (b"1", b"2"):
        rig.machine.on_hello(rig.now, own.replace(b"5000", port, 1))
    assert rig.shared.duplicate_id_address == "10.0.0.1:1"


def test_a_query_without_an_id_requests_no_vote(rig: Rig) -> None:
    rig.primary.link.ping_pending_since_ms = rig.primary.down_since_ms = rig.now - 2000
    assert ask(rig, rig.primary, epoch=5, candidate="*") == Answer(is_down=True)
    assert ask(rig, rig.primary, epoch=5, candidate="x") == Answer(is_down=True, vote=Vote("x", 5))
    for _ in range(2):
        election.vote(rig.group, rig.now, 5, "y")
    assert [each.candidate for each in rig.group.recent_votes] == ["x", "y"]


def test_only_peers_that_report_sdown_count_for_odown(rig: Rig) -> None:
    rig.primary.down_since_ms = rig.peer1.answered_ms = rig.peer2.answered_ms = rig.now
    detection.check_odown(rig.group, rig.now)
    assert not rig.events
    rig.peer1.reports_sdown = True
    for _ in range(2):
        detection.check_odown(rig.group, rig.now)
    assert rig.events == ["+odown"]
