"""The events that report a Sentinel's decisions, with their values and reason codes."""

from collections.abc import Callable
from typing import Any

import pytest

from pyredis.base.interfaces.machine import Decision
from pyredis.sentinel.model import events
from pyredis.sentinel.model.events import AbortReason, Ineligibility, SdownReason, SwitchReason
from pyredis.sentinel.model.failover import Mode, State, Transition
from pyredis.sentinel.model.votes import Refusal, Vote
from pyredis.sentinel.rules import detection, election
from tests.sentinel.rig import DESYNC_MS, ELECTION_TIMEOUT_MS, Rig, reach
from tests.sentinel.world import NAME, ready


def only[E](kind: type[E], decisions: list[Decision]) -> E:
    """Return the single recorded event of the given type."""
    (event,) = [each for each in decisions if isinstance(each, kind)]
    return event


def test_the_events_explain_a_whole_failover() -> None:
    world = ready()
    primary, never, best = world.data
    never.priority = 0
    best.offset = 7
    for sentinel in world.sentinels:
        sentinel.decisions.clear()
    world.kill(primary)
    world.run(5000)
    leader, *voters = sorted(world.sentinels, key=lambda each: not each.group.failover.outcome)
    decisions, leader_id = leader.decisions, leader.machine.settings.my_id

    expected = """MarkedSdown MarkedOdown EpochAdvanced ElectionStarted
        VoteGranted Elected ReplicaIneligible ReplicaSelected ReplicaPromoted ReconfigurationSent
        PrimarySwitched""".split()
    names = dict.fromkeys(type(each).__name__ for each in decisions)
    assert [name for name in names if name in expected] == expected
    steps = [each.transition for each in decisions if isinstance(each, events.FailoverStateChanged)]
    assert steps == [
        Transition.STARTED,
        Transition.ELECTED,
        Transition.REPLICA_SELECTED,
        Transition.PROMOTION_SENT,
        Transition.PROMOTED,
        Transition.RECONFIGURED,
    ]
    odown = only(events.MarkedOdown, decisions)
    assert len(odown.agreeing) == 2
    assert odown.agreeing[0] == leader_id
    assert odown.quorum == 2
    started = only(events.ElectionStarted, decisions)
    assert started.epoch == 1
    assert started.mode == Mode.AUTOMATIC
    assert started.voters == 3
    assert started.needed == 2
    assert only(events.Elected, decisions).tally.winner == leader_id
    excluded = only(events.ReplicaIneligible, decisions)
    assert excluded.replica.port == never.port
    assert excluded.reason == Ineligibility.PRIORITY_ZERO
    ranking = only(events.ReplicaSelected, decisions).ranking
    assert [(member.port, rating.offset) for member, rating in ranking] == [(best.port, 7)]
    assert only(events.PrimarySwitched, decisions).reason is SwitchReason.OWN_FAILOVER

    for voter in voters:
        assert only(events.VoteGranted, voter.decisions) == events.VoteGranted(NAME, leader_id, 1)
        switch = only(events.PrimarySwitched, voter.decisions)
        assert switch.old.port == primary.port
        assert switch.new.port == best.port
        assert switch.old_config_epoch == 0
        assert switch.config_epoch == 1
        assert switch.reason is SwitchReason.NEWER_CONFIG


REFUSALS: dict[Refusal, tuple[Callable[[Rig], Any], int]] = {
    Refusal.ALREADY_VOTED: (lambda rig: election.vote(rig.group, rig.now, 5, "y"), 5),
    Refusal.STALE_EPOCH: (lambda rig: setattr(rig.shared, "current_epoch", 6), 5),
    Refusal.EPOCH_TOO_LARGE: (lambda rig: None, 2**63 - 1),
}


@pytest.mark.parametrize("reason", Refusal)
def test_a_refused_vote_has_its_reason(reason: Refusal) -> None:
    rig = Rig()
    (prepare, epoch) = REFUSALS[reason]
    prepare(rig)
    rig.machine.is_master_down(rig.now, rig.primary.host, rig.primary.port, epoch, "x")
    event = only(events.VoteRefused, rig.decisions)
    assert event.candidate == "x"
    assert event.epoch == epoch
    assert event.reason == reason
    assert event.last_vote == rig.group.vote != Vote("x", epoch)


def test_a_repeated_request_is_neither_a_second_vote_nor_a_refusal() -> None:
    rig = Rig()
    for _ in range(2):
        election.vote(rig.group, rig.now, 5, "x")
    assert rig.decisions == [events.EpochAdvanced(NAME, 5), events.VoteGranted(NAME, "x", 5)]


@pytest.mark.parametrize("reason", SdownReason)
def test_sdown_has_its_reason(reason: SdownReason) -> None:
    rig = Rig("best-copy") if reason is SdownReason.RESTARTED_EMPTY else Rig()
    settings, link = rig.group.settings, rig.primary.link
    if reason is SdownReason.NO_VALID_REPLY:
        link.ping_pending_since_ms = rig.now - 1000
    elif reason is SdownReason.REPORTS_REPLICA_ROLE:
        rig.report(rig.primary, is_primary=False)
        rig.primary.role_since_ms = rig.now - 21_000
    elif reason is SdownReason.SLOW_RESTART:
        settings.reboot_down_after_ms = 50
        rig.primary.rebooted_ms = link.pong_ms = rig.now - 50
    else:
        rig.report(rig.primary, guard_state="holding")
    detection.check_sdown(rig.group, rig.now)
    silence_ms = 1000 if reason is SdownReason.NO_VALID_REPLY else 0
    primary = rig.group.as_member(rig.primary)
    assert rig.decisions == [events.MarkedSdown(NAME, primary, reason, silence_ms, 1000, "")]


def test_a_split_vote_is_reported_with_its_tally() -> None:
    rig = Rig()
    rig.stand()
    rig.now += ELECTION_TIMEOUT_MS + DESYNC_MS
    for peer in (rig.peer1, rig.peer2):
        rig.report_vote(peer, Vote(peer.run_id, 1))
    rig.step()
    tally = only(events.ElectionLost, rig.decisions).tally
    assert len(set(tally.votes)) == 3
    assert tally.needed == 2
    assert tally.winner is None
    assert only(events.FailoverAborted, rig.decisions).reason is AbortReason.NOT_ELECTED


def test_a_superseded_attempt_has_an_event_but_no_notification() -> None:
    rig = Rig()
    reach(rig, State.SELECT_SLAVE, Mode.FORCED)
    rig.clear()
    rig.group.abandon(rig.now + 30)
    expected = events.FailoverAborted(NAME, 1, Mode.FORCED, AbortReason.SUPERSEDED, 30)
    assert only(events.FailoverAborted, rig.decisions) == expected
    assert rig.events == []


def test_tilt_has_its_reason() -> None:
    world = ready()
    frozen, misled, _ = world.sentinels
    misled.wall_offset_ms = -60_000
    world.freeze(frozen)
    world.run(4000)
    world.thaw(frozen)
    world.run(31_000)
    stall, jump = (only(events.TiltEntered, each.decisions) for each in (frozen, misled))
    assert jump == events.TiltEntered(events.TiltReason.CLOCK_JUMP, 60_000, 2000)
    assert stall.reason == events.TiltReason.STALL
    assert 3000 < stall.gap_ms <= 4000
    assert only(events.TiltExited, frozen.decisions)
