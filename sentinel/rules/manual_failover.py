"""The two kinds of SENTINEL FAILOVER. Read ``failover.py`` first.

Both go through the states of an automatic failover, and replace some of them (``OVERRIDES``).

**Forced** (SENTINEL FAILOVER name) proceeds even without a majority, as in Redis.
Differs from Redis: votes are still requested, because two operators may ask two Sentinels at once,
and an epoch must have only one leader. And a healthy old primary pauses writes until the target has
caught up.

**Coordinated** (SENTINEL FAILOVER name COORDINATED, from Valkey): the old primary is healthy and
hands over with its own FAILOVER command. It pauses writes until the target has caught up, so none
is lost. If it refuses or times out, it stays the primary; if it dies meanwhile, the failover
continues as an automatic one. Once it follows the target, the switch is complete, even if the
target has died since: an automatic failover then replaces the target.
Differs from Redis: Redis has no such option.
"""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Final

from pyredis.base.timers import NEVER
from pyredis.sentinel.model.events import AbortReason
from pyredis.sentinel.model.failover import Mode, State, Transition
from pyredis.sentinel.model.info import read
from pyredis.sentinel.rules import election, failover, node_commands, transitions
from pyredis.sentinel.rules.selection import INFO_WAIT_MS

if TYPE_CHECKING:
    from pyredis.protocol.client.replies import Reply
    from pyredis.sentinel.model.group import Group
    from pyredis.sentinel.model.votes import Tally

VOTE_WAIT_MS: Final = 200  # how long a forced failover waits for votes before it proceeds without
FORCED_STEPS: Final = 1000  # a forced failover without a majority skips at least this many epochs
PAUSE_MS: Final = 1000  # longest pause of writes in a forced failover
HANDOVER_MS: Final = 5000  # timeout of a coordinated handover, during which writes are paused
HELLO_WAIT_MS: Final = 200  # longest wait for the peers to acknowledge the new primary


# Forced failover


def forced_wait_start(group: Group, now_ms: int) -> int:
    """Wait briefly for votes, then lead even without them, unless another candidate comes first."""
    tally, primary = election.tally(group, now_ms), group.primary
    end_ms = group.failover.started_ms + VOTE_WAIT_MS
    if tally.is_open and now_ms < end_ms:
        return end_ms
    if not tally.winner and _is_first_candidate(group, tally):
        # The operator's command needs no majority, but it needs an epoch of its own.
        election.enter_epoch(group, forced_epoch(group))
        election.report_own_vote(group)
        failover.become_leader(group, now_ms, tally)
    else:
        failover.end_election(group, now_ms, tally)
    if group.failover.is_leading and not primary.is_down and primary.link.is_open:
        # Differs from Redis: pause writes, which would be lost from the promotion on.
        node_commands.pause_writes(primary, PAUSE_MS, partial(_on_final_offset, group))
    return NEVER


def _is_first_candidate(group: Group, tally: Tally) -> bool:
    """Return whether we have the smallest ID of the candidates that are known to have a vote.

    This breaks the tie between two simultaneous forced failovers.
    """
    return all(group.shared.settings.my_id <= candidate for candidate in tally.votes)


def forced_epoch(group: Group) -> int:
    """Return an epoch for a forced failover that has not won a majority.

    Without a majority, nothing reserves an epoch for one leader, so the choice must avoid
    collisions. The epoch is far ahead, because other Sentinels may be voting in the next ones.
    Modulo the number of Sentinels it equals the index of our ID, so two Sentinels that know the
    same peers never choose the same epoch. A random offset makes a collision unlikely for those
    that do not.
    """
    shared = group.shared
    ids = sorted([shared.settings.my_id, *group.peers])
    epoch = shared.current_epoch + FORCED_STEPS + shared.rng.randrange(FORCED_STEPS)
    return epoch + (ids.index(shared.settings.my_id) - epoch) % len(ids)


def _on_final_offset(group: Group, now_ms: int, reply: Reply) -> None:
    """Record the old primary's final offset, from the INFO that follows the pause."""
    if isinstance(reply, bytes):
        group.failover.final_offset = read(reply).offset
        group.schedule_rules()


def forced_select_slave(group: Group, now_ms: int) -> int:
    """Select the best replica, after a brief wait for it to catch up with the paused primary."""
    attempt = group.failover
    end_ms = attempt.state_ms + INFO_WAIT_MS
    if failover.awaits_info(group, now_ms):
        return end_ms
    eligible = failover.untried_candidates(group, now_ms)
    if group.primary.writes_paused and eligible and now_ms < end_ms:
        final_offset = attempt.final_offset
        if final_offset is None or eligible[0].report.offset < final_offset:
            return end_ms
    failover.select_best(group, now_ms, eligible)
    return NEVER


# Coordinated failover


def coordinated_select_slave(group: Group, now_ms: int) -> int:
    """Select a replica that receives the primary's stream, or any if the primary is ODOWN."""
    if group.odown_since_ms is not None and not failover.awaits_info(group, now_ms):
        group.failover.mode = Mode.AUTOMATIC  # a primary that is down cannot hand over
    return failover.select_slave(group, now_ms)


def send_failover_to(group: Group, now_ms: int) -> int:
    """Send FAILOVER TO to the old primary, instead of SLAVEOF NO ONE to the target."""
    primary, target = group.primary, failover.target_of(group)
    if group.odown_since_ms is not None:
        _select_again(group, now_ms, Transition.PRIMARY_LOST)
    elif failover.is_target_lost(group, now_ms):
        _select_again(group, now_ms, Transition.TARGET_LOST)
    elif not primary.link.is_open:
        return failover.wait_for_link(group, now_ms, primary)
    else:
        promotion = group.failover.promotion
        promotion.is_handover = True
        on_done = partial(failover.on_promotion_reply, group, promotion, primary)
        node_commands.start_handover(primary, target, _handover_ms(group), on_done)
        for node in (primary, target):
            node.expect_change(now_ms)
        transitions.take(group, now_ms, Transition.PROMOTION_SENT)
    return NEVER


def wait_handover(group: Group, now_ms: int) -> int:
    """Wait for the old primary's FAILOVER command; abort it if it cannot succeed."""
    promotion, primary = group.failover.promotion, group.primary
    if failover.is_target_promoted(group) or _has_handed_over(group):
        failover.commit(group, now_ms)
    elif group.odown_since_ms is not None:
        _select_again(group, now_ms, Transition.PRIMARY_LOST)
    elif primary.command_error:
        promotion.is_handover = False
        if "already in progress" in primary.command_error:  # the other handover needs the pause
            primary.writes_paused = False
        detail = f"the primary replied: {primary.command_error}"
        failover.fail(group, now_ms, AbortReason.HANDOVER_REJECTED, detail)
    elif not promotion.has_result(primary) or primary.report.is_failing_over:
        return _limit_handover(group, now_ms)
    elif failover.is_target_lost(group, now_ms):
        # The handover is over, and the primary has kept its role. Another replica may do better.
        promotion.is_handover = False
        group.failover.failed_targets[failover.target_of(group)] = "was lost during the handover"
        _select_again(group, now_ms, Transition.TARGET_LOST)
    else:
        _fail_handover(group, now_ms)
    return NEVER


def _has_handed_over(group: Group) -> bool:
    """Return whether the old primary reports that the target has accepted its role."""
    report = group.primary.report
    is_over = group.failover.promotion.is_handover and not report.is_failing_over
    return is_over and not report.is_primary and failover.target_of(group).is_at(*report.primary)


def _limit_handover(group: Group, now_ms: int) -> int:
    """Abort a running handover if it is late or its target is lost. Return the next deadline."""
    attempt, primary, ping_ms = group.failover, group.primary, group.shared.periods.ping_ms
    aborted_ms = attempt.promotion.aborted_ms
    if aborted_ms is None:
        end_ms = attempt.state_ms + _handover_ms(group) + ping_ms
        if now_ms < end_ms and not failover.is_target_lost(group, now_ms):
            return end_ms
        # The handover may finish before the abort arrives: only a later INFO can tell.
        aborted_ms = now_ms
        promotion = attempt.promotion = replace(attempt.promotion, aborted_ms=now_ms, report=None)
        node_commands.abort_handover(
            primary, lambda now_ms, reply: failover.on_promotion_reply(group, promotion, primary)
        )
    if now_ms < aborted_ms + ping_ms:
        return aborted_ms + ping_ms
    _fail_handover(group, now_ms)
    return NEVER


def _fail_handover(group: Group, now_ms: int) -> None:
    group.failover.promotion.is_handover = False
    cause = "did not catch up, or rejected the primary (check the primary's masterauth)"
    detail = f"{failover.target_of(group).name} {cause}"
    failover.fail(group, now_ms, AbortReason.HANDOVER_INCOMPLETE, detail)


def _select_again(group: Group, now_ms: int, transition: Transition) -> None:
    """Let the old primary accept writes again, and return to the selection."""
    transitions.cancel_handover(group)
    if group.primary.writes_paused:
        node_commands.resume_writes(group.primary)
    transitions.take(group, now_ms, transition)


def _handover_ms(group: Group) -> int:
    return min(HANDOVER_MS, group.settings.failover_timeout_ms)


# Both kinds


def release_and_reconf_slaves(group: Group, now_ms: int) -> int:
    """Release the paused old primary once the peers know the new one; then continue as usual."""
    attempt = group.failover
    if attempt.is_release_pending and group.odown_since_ms is None:
        # Its clients will ask any Sentinel, and must not be given the old address again.
        end_ms = attempt.state_ms + HELLO_WAIT_MS
        peers = election.responsive_peers(group, now_ms)
        if now_ms < end_ms and any(peer.acknowledged_epoch < attempt.epoch for peer in peers):
            return end_ms
        transitions.release_old_primary(group, now_ms)
    return failover.reconf_slaves(group, now_ms)


OVERRIDES: Final = {
    (Mode.FORCED, State.WAIT_START): forced_wait_start,
    (Mode.FORCED, State.SELECT_SLAVE): forced_select_slave,
    (Mode.FORCED, State.RECONF_SLAVES): release_and_reconf_slaves,
    (Mode.COORDINATED, State.SELECT_SLAVE): coordinated_select_slave,
    (Mode.COORDINATED, State.SEND_SLAVEOF_NOONE): send_failover_to,
    (Mode.COORDINATED, State.WAIT_PROMOTION): wait_handover,
    (Mode.COORDINATED, State.RECONF_SLAVES): release_and_reconf_slaves,
}
"""The functions that replace those of ``failover.STATES`` in a manual failover."""
