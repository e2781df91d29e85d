"""The automatic failover: the five states that a candidate, and then the leader, goes through.

    wait_start            count the votes until one candidate has a majority (election.py)
    select_slave          wait for a fresh INFO from the replicas, then select one (selection.py)
    send_slaveof_noone    send SLAVEOF NO ONE to the selected replica, the *target*
    wait_promotion        poll the target with INFO until it reports the primary role
    reconf_slaves         point the other replicas at it, ``parallel-syncs`` at a time

Each state is one function, in this order. It either takes a transition or returns its next
deadline. Redis: ``sentinelFailoverStateMachine``.

The failover commits when the target reports the primary role. Its address and the epoch of the
election are saved, then announced in hello messages; only a later election can undo that. Before
this point, a target that is lost, restarts or rejects the command is replaced by the next best
replica, and any other problem aborts the attempt.

``manual_failover.py`` builds SENTINEL FAILOVER on this module, by replacing some of the states.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from pyredis.base.timers import NEVER
from pyredis.sentinel.model.actions import Exit
from pyredis.sentinel.model.events import (
    AbortReason,
    Elected,
    ElectionLost,
    ReconfigurationReason,
    ReplicaPromoted,
    SwitchReason,
)
from pyredis.sentinel.model.failover import Mode, Promotion, State, Transition
from pyredis.sentinel.model.instances import Node, Reconf
from pyredis.sentinel.rules import election, epochs, node_commands, selection, transitions
from pyredis.sentinel.rules.replication_history import is_own_replica
from pyredis.sentinel.rules.selection import INFO_WAIT_MS, candidates, has_fresh_info
from pyredis.sentinel.rules.switch import switch_primary

if TYPE_CHECKING:
    from pyredis.sentinel.model.group import Group
    from pyredis.sentinel.model.votes import Tally

CRASH_STATUS: Final = 99  # exit status for SENTINEL SIMULATE-FAILURE


# 1. The election


def wait_start(group: Group, now_ms: int) -> int:
    """Count the votes, and end the election if it is decided or has timed out.

    Redis: ``sentinelFailoverWaitStart``.
    """
    tally = election.tally(group, now_ms)
    end_ms = group.failover.started_ms + election.timeout_ms(group)
    if tally.is_open and now_ms < end_ms:
        return end_ms
    end_election(group, now_ms, tally)
    return NEVER


def end_election(group: Group, now_ms: int, tally: Tally) -> None:
    """Continue as the leader if we have won. Otherwise abort, and plan our next attempt."""
    if tally.winner == group.shared.settings.my_id:
        become_leader(group, now_ms, tally)
        return
    group.emit(ElectionLost(group.name, group.failover.epoch, tally))
    election.concede(group, now_ms)
    if tally.winner:
        election.wait_for(group, now_ms, tally.winner)
    else:
        # A split vote or a timeout: no leader is known, so try again soon.
        # Differs from Redis: Redis waits for twice failover-timeout.
        group.schedule.splits += 1
        election.set_election_delay(group, now_ms)


def become_leader(group: Group, now_ms: int, tally: Tally) -> None:
    """Continue as the leader of the failover's epoch."""
    group.schedule.splits = 0
    group.emit(Elected(group.name, group.failover.epoch, tally))
    if group.shared.crash_after_election:
        group.shared.outbox.actions.append(Exit(CRASH_STATUS))
    transitions.take(group, now_ms, Transition.ELECTED)
    if not group.primary.is_down:  # otherwise INFO was requested when it became SDOWN
        for node in group.nodes():
            node.expect_change(now_ms)


# 2. The selection of a replica


def select_slave(group: Group, now_ms: int) -> int:
    """Select the replica to promote, or abort. Redis: ``sentinelFailoverSelectSlave``."""
    attempt = group.failover
    if awaits_info(group, now_ms):
        return attempt.state_ms + INFO_WAIT_MS
    eligible = untried_candidates(group, now_ms)
    # Differs from Redis: Redis promotes a replica with its old data although the primary is still
    # sending it the current data, for example while that primary waits to shut down.
    end_ms = attempt.state_ms + election.timeout_ms(group)
    if eligible and eligible[0].report.is_receiving and now_ms < end_ms:
        return end_ms
    select_best(group, now_ms, eligible)
    return NEVER


def awaits_info(group: Group, now_ms: int) -> bool:
    """Return whether the selection must wait, for ``INFO_WAIT_MS`` at most, for a replica's INFO.

    Offsets from before the failure do not show which replica has the most data.
    """
    attempt, down_since_ms = group.failover, group.primary.down_since_ms
    since_ms = attempt.started_ms if down_since_ms is None else down_since_ms
    return now_ms < attempt.state_ms + INFO_WAIT_MS and not has_fresh_info(group, now_ms, since_ms)


def untried_candidates(group: Group, now_ms: int) -> list[Node]:
    """Return the eligible servers, the best first, except those that have failed as the target."""
    attempt = group.failover
    eligible = candidates(group, now_ms, attempt.mode)
    return [node for node in eligible if node not in attempt.failed_targets]


def select_best(group: Group, now_ms: int, eligible: list[Node]) -> None:
    """Make the first of ``eligible`` the target, or abort if there is none."""
    attempt = group.failover
    selection.report_selection(group, now_ms, eligible)
    if eligible:
        attempt.target = eligible[0]
        attempt.target.is_failover_target = True
        attempt.promotion = Promotion(attempt.target.run_id)
        transitions.take(group, now_ms, Transition.REPLICA_SELECTED)
    elif attempt.failed_targets:
        causes = [f"{node.name} {cause}" for node, cause in attempt.failed_targets.items()]
        fail(group, now_ms, AbortReason.ALL_TARGETS_FAILED, "; ".join(causes))
    else:
        # Another election would end the same way, so none starts until a replica is eligible.
        group.schedule.waits_for_replica = True
        reason = AbortReason.NO_ELIGIBLE_REPLICA
        transitions.abort(group, now_ms, reason, "no replica can be promoted")


# 3. The promotion command


def send_slaveof_noone(group: Group, now_ms: int) -> int:
    """Send SLAVEOF NO ONE to the target. Redis: ``sentinelFailoverSendSlaveOfNoOne``."""
    target = target_of(group)
    if is_target_lost(group, now_ms):
        transitions.take(group, now_ms, Transition.TARGET_LOST)
        return NEVER
    if not target.link.is_open:
        return wait_for_link(group, now_ms, target)
    promotion = group.failover.promotion
    promotion.connected_ms = target.link.commands.since_ms
    node_commands.promote(now_ms, target, partial(on_promotion_reply, group, promotion, target))
    transitions.take(group, now_ms, Transition.PROMOTION_SENT)
    return NEVER


def wait_for_link(group: Group, now_ms: int, node: Node) -> int:
    """Wait for a connection to ``node`` until ``failover-timeout``, as Redis does; then abort."""
    end_ms = group.failover.state_ms + group.settings.failover_timeout_ms
    if now_ms < end_ms:
        return end_ms
    fail(group, now_ms, AbortReason.DISCONNECTED, f"{node.name} is disconnected")
    return NEVER


def on_promotion_reply(group: Group, promotion: Promotion, node: Node) -> None:
    """Record that a server has processed the command, so that its next INFO shows the result."""
    promotion.report = node.report
    node.request_info_now()
    group.schedule_rules()


# 4. The promotion


def wait_promotion(group: Group, now_ms: int) -> int:
    """Wait until the target's INFO reports the primary role, then commit the failover.

    Redis detects the promotion in ``sentinelRefreshInstanceInfo``.
    """
    attempt, target = group.failover, target_of(group)
    timeout_ms = group.settings.failover_timeout_ms
    # Differs from Redis: Redis waits for failover-timeout whatever happens to the target, and then
    # aborts. The three TARGET_LOST branches select again at once.
    if is_target_promoted(group):
        commit(group, now_ms)
    elif is_target_lost(group, now_ms):
        transitions.take(group, now_ms, Transition.TARGET_LOST)
    elif attempt.promotion.has_result(target):
        # It has processed the command and is still a replica, so another try would fail too.
        error = target.command_error
        attempt.failed_targets[target] = f"replied: {error}" if error else "is still a replica"
        transitions.take(group, now_ms, Transition.TARGET_LOST)
    elif _is_command_lost(group) and now_ms < attempt.started_ms + timeout_ms:
        # The target is not at fault, and may be selected again.
        transitions.take(group, now_ms, Transition.TARGET_LOST)
    elif now_ms < attempt.state_ms + timeout_ms:
        return attempt.state_ms + timeout_ms
    else:
        detail = f"{target.name} was not promoted in time"
        fail(group, now_ms, AbortReason.PROMOTION_TIMEOUT, detail)
    return NEVER


def is_target_promoted(group: Group) -> bool:
    """Return whether an INFO since the command shows the target in the primary role."""
    attempt, target = group.failover, target_of(group)
    # The run ID must be unchanged: a replica that restarts may report the primary role too,
    # without the data for which it was selected.
    is_same_process = target.run_id == attempt.promotion.run_id
    is_fresh = (target.info_ms or 0) >= attempt.state_ms
    return is_fresh and is_same_process and target.report.is_primary


def _is_command_lost(group: Group) -> bool:
    """Return whether an INFO has arrived on a newer connection than the command was sent on."""
    target, old_connection_ms = target_of(group), group.failover.promotion.connected_ms
    link = target.link
    return link.is_open and old_connection_ms < link.commands.since_ms < (target.info_ms or 0)


def commit(group: Group, now_ms: int) -> None:
    """Commit the failover: the target becomes the primary, and our epoch the config epoch."""
    attempt, old, target = group.failover, group.primary, target_of(group)
    group.emit(ReplicaPromoted(group.name, attempt.epoch, group.as_member(target)))
    attempt.promotion = Promotion()
    took_ms, since = now_ms - attempt.started_ms, "it began"
    if old.is_down and old.link.silence_ms(now_ms):
        took_ms, since = old.link.silence_ms(now_ms), "the primary stopped answering"
    attempt.set_outcome(f"promoted {target.name}, {took_ms} ms after {since}")
    if target is old:  # see ``detection.is_demoted_without_successor``
        _confirm_primary(group, now_ms)
        return
    transitions.take(group, now_ms, Transition.PROMOTED)
    target.is_failover_target = False
    # Differs from Redis: +switch-master is published now, not after the last replica has been
    # reconfigured, whose full synchronization may take minutes.
    reason = SwitchReason.OWN_FAILOVER
    switch_primary(group, now_ms, target.host, target.port, attempt.epoch, reason)
    if group.shared.crash_after_promotion:
        group.shared.outbox.actions.append(Exit(CRASH_STATUS))
    # Differs from Redis: the old primary is sent SLAVEOF even if it does not answer. A frozen one
    # then reads the command when it resumes, before it accepts writes.
    transitions.demote_old_primary(group, now_ms, old)


def _confirm_primary(group: Group, now_ms: int) -> None:
    """End a failover that has promoted the old primary, which had no successor."""
    transitions.take(group, now_ms, Transition.PRIMARY_RESTORED)
    # The address stays, but the new epoch overrules any switch that we have missed.
    epochs.set_config_epoch(group, group.failover.epoch)
    group.shared.save()
    group.send_hello_now()
    group.notify("warning", "+failover-end", group.primary)


# 5. The other replicas


def reconf_slaves(group: Group, now_ms: int) -> int:
    """Point the other replicas at the new primary, at most ``parallel-syncs`` at a time.

    Redis: ``sentinelFailoverReconfNextSlave`` and ``sentinelFailoverDetectEnd``.
    """
    if group.odown_since_ms is not None:  # the new primary has failed too: allow a new failover
        transitions.abandon(group, now_ms)
        return NEVER
    # A replica that is down is not waited for; reconfigure.py corrects it when it returns.
    remaining = [
        node
        for node in group.replicas.values()
        if node is not group.old_primary
        and node.reconf is not Reconf.DONE
        and not node.is_down
        and is_own_replica(group, node)
    ]
    end_ms = group.failover.state_ms + group.settings.failover_timeout_ms
    if not remaining or now_ms >= end_ms:
        _end(group, now_ms, remaining)
        return NEVER
    next_ms = min(end_ms, _expire_commands(group, now_ms, remaining))
    # A replica that synchronizes may be unable to serve reads. The limit keeps the others usable.
    syncing = sum(node.reconf in (Reconf.SENT, Reconf.IN_PROGRESS) for node in remaining)
    waiting = [node for node in remaining if node.reconf is Reconf.NONE and node.link.is_open]
    for node in waiting[: max(0, group.settings.parallel_syncs - syncing)]:
        node_commands.point_at_primary(group, now_ms, node, ReconfigurationReason.NEW_PRIMARY)
        node.reconf, node.reconf_ms = Reconf.SENT, now_ms
    return next_ms


def _expire_commands(group: Group, now_ms: int, replicas: list[Node]) -> int:
    """Stop waiting for replicas that have not reacted to SLAVEOF. Return the next deadline."""
    next_ms = NEVER
    for node in replicas:
        if node.reconf is Reconf.SENT:
            late_ms = node.reconf_ms + group.shared.periods.reconf_timeout_ms
            if late_ms <= now_ms:  # let the next replica start; reconfigure.py retries this one
                node.reconf = Reconf.DONE
                group.notify_reconf("notice", "-slave-reconf-sent-timeout", node)
                group.schedule_rules()
            next_ms = min(next_ms, late_ms)
    return next_ms


def _end(group: Group, now_ms: int, remaining: list[Node]) -> None:
    """End the failover. If replicas remain, it has timed out, and they all get SLAVEOF at once."""
    for node in remaining:
        if node.reconf is Reconf.NONE:
            node_commands.point_at_primary(
                group, now_ms, node, ReconfigurationReason.FAILOVER_TIMEOUT
            )
    transitions.take(group, now_ms, Transition.RECONFIGURED)
    if remaining:
        group.notify_reconf("warning", "+failover-end-for-timeout")
    group.notify_reconf("warning", "+failover-end")


# Used by several states


def target_of(group: Group) -> Node:
    """Return the selected replica. Every state after ``select_slave`` has one."""
    assert group.failover.target is not None
    return group.failover.target


def is_target_lost(group: Group, now_ms: int) -> bool:
    """Return whether the target is down, or is no longer the process that was selected."""
    target = target_of(group)
    has_restarted = target.run_id != group.failover.promotion.run_id
    return has_restarted or selection.is_lost(group, now_ms, target)


def fail(group: Group, now_ms: int, reason: AbortReason, detail: str) -> None:
    """End an attempt in which the promotion has failed."""
    # An operator's failed attempt must not delay the response to a real failure.
    if group.failover.mode is Mode.AUTOMATIC:
        election.back_off(group, now_ms)
    transitions.abort(group, now_ms, reason, detail)


STATES: Final = {
    State.WAIT_START: wait_start,
    State.SELECT_SLAVE: select_slave,
    State.SEND_SLAVEOF_NOONE: send_slaveof_noone,
    State.WAIT_PROMOTION: wait_promotion,
    State.RECONF_SLAVES: reconf_slaves,
}
"""The function that runs each state."""
