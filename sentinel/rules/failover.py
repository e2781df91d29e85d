"""The failover: the five states that a candidate, and then the leader, goes through.

    wait_start            count the votes until we have a majority (election.py)
    select_slave          choose a replica, the *target* (selection.py)
    send_slaveof_noone    send it SLAVEOF NO ONE
    wait_promotion        wait until its INFO reports the primary role
    reconf_slaves         point the other replicas at it, ``parallel-syncs`` at a time

The failover commits when the target reports the primary role; only a later election can undo that.
The old primary takes no part. If it is alive, it accepts writes until ``reconfigure.py`` finds it.
"""

from pyredis.sentinel.model import events
from pyredis.sentinel.model.events import AbortReason, ReconfigurationReason, SwitchReason
from pyredis.sentinel.model.failover import Mode, State, Transition
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.model.instances import Node, Reconf
from pyredis.sentinel.rules import election, epochs, hello, node_commands, selection


def step(group: Group, now_ms: int) -> None:
    """Run the current state, if there is one. Redis: ``sentinelFailoverStateMachine``."""
    if group.failover.is_active:
        STATES[group.failover.state](group, now_ms)


def wait_start(group: Group, now_ms: int) -> None:
    """Lead if we are elected. Give up after ten seconds. Redis: ``sentinelFailoverWaitStart``."""
    attempt = group.failover
    election.cast_own_vote(group, now_ms)
    tally = election.tally(group)
    timeout_ms = min(group.shared.periods.election_ms, group.settings.failover_timeout_ms)
    if tally.winner == group.my_id or attempt.mode is Mode.FORCED:  # an operator needs no votes
        group.emit(events.Elected(group.name, attempt.epoch, tally))
        group.shared.crash_if(group.shared.crash_after_election)
        group.take(now_ms, Transition.ELECTED)
    elif now_ms > (group.attempt_ms or attempt.started_ms) + timeout_ms:
        group.emit(events.ElectionLost(group.name, attempt.epoch, tally))
        group.abort(now_ms, AbortReason.NOT_ELECTED, "this Sentinel was not elected")


def select_slave(group: Group, now_ms: int) -> None:
    """Make the best replica the target, or give up. Redis: ``sentinelFailoverSelectSlave``."""
    selected = selection.select(group, now_ms, group.failover.mode)
    group.report_selection(selected)
    if selected.eligible:
        group.failover.target = selected.eligible[0]
        group.take(now_ms, Transition.REPLICA_SELECTED)
    else:
        group.abort(now_ms, AbortReason.NO_ELIGIBLE_REPLICA, "no replica can be promoted")


def send_slaveof_noone(group: Group, now_ms: int) -> None:
    """Send the promotion once the link is open. Redis: ``sentinelFailoverSendSlaveOfNoOne``."""
    target = group.target
    if target.link.is_open:
        node_commands.promote(group, now_ms, target)
        group.take(now_ms, Transition.PROMOTION_SENT)
    elif _has_timed_out(group, now_ms):
        group.abort(now_ms, AbortReason.DISCONNECTED, f"{target.name} is disconnected")


def wait_promotion(group: Group, now_ms: int) -> None:
    """Wait for the target's next INFO: a reply can be lost, so only the effect counts."""
    target = group.target
    if target.report.is_primary and (target.info_ms or 0) >= group.failover.state_ms:
        commit(group, now_ms)
    elif _has_timed_out(group, now_ms):
        detail = f"{target.name} was not promoted in time"
        group.abort(now_ms, AbortReason.PROMOTION_TIMEOUT, detail)


def commit(group: Group, now_ms: int) -> None:
    """Save the target as the primary of our epoch, and name it to clients and peers from now on."""
    epochs.set_config_epoch(group, group.failover.epoch)
    group.shared.save()
    group.report_promotion(now_ms)
    group.shared.crash_if(group.shared.crash_after_promotion)
    group.run_reconfig_script("leader", group.primary, group.target)
    group.send_hello_now()
    group.take(now_ms, Transition.PROMOTED)


def reconf_slaves(group: Group, now_ms: int) -> None:
    """Point the other replicas at the target. Redis: ``sentinelFailoverReconfNextSlave``."""
    target = group.target
    for node in remaining_replicas(group):
        _track_progress(group, now_ms, node)
    remaining = remaining_replicas(group)
    waiting = [node for node in remaining if node.reconf is Reconf.NONE and node.link.is_open]
    # A replica that synchronizes may be unable to serve reads. The limit keeps the others usable.
    syncing = sum(node.reconf is not Reconf.NONE for node in remaining)
    room, reason = group.settings.parallel_syncs - syncing, ReconfigurationReason.NEW_PRIMARY
    if is_late := _has_timed_out(group, now_ms):
        group.notify_reconf("warning", "+failover-end-for-timeout")
        room, reason = len(waiting), ReconfigurationReason.FAILOVER_TIMEOUT
    for node in waiting[: max(0, room)]:
        node_commands.point_at(group, now_ms, node, target, reason)
        node.reconf = Reconf.SENT
    if is_late or not (remaining or target.is_down):
        end(group, now_ms)


def remaining_replicas(group: Group) -> list[Node]:
    """Return the replicas that the leader still waits for. One that is down is corrected later."""
    done = group.failover.target, group.failover.old_primary
    nodes = (node for node in group.replicas.values() if node not in done and group.owns(node))
    return [node for node in nodes if node.reconf is not Reconf.DONE and not node.is_down]


def _track_progress(group: Group, now_ms: int, node: Node) -> None:
    """Follow a replica, by its INFO, from SLAVEOF to a working link with the target."""
    if node.reconf is Reconf.SENT and group.target.is_at(*node.report.primary):
        node.reconf = Reconf.IN_PROGRESS
        group.notify_reconf("notice", "+slave-reconf-inprog", node)
    if node.reconf is Reconf.IN_PROGRESS and node.report.is_synced:
        node.reconf = Reconf.DONE
        group.notify_reconf("notice", "+slave-reconf-done", node)
    timeout_ms = group.shared.periods.reconf_timeout_ms
    if node.reconf is Reconf.SENT and now_ms - node.commanded_ms > timeout_ms:
        node.reconf = Reconf.DONE  # it must not hold up the others
        group.notify_reconf("notice", "-slave-reconf-sent-timeout", node)


def end(group: Group, now_ms: int) -> None:
    """End the failover. Only now does the leader itself monitor the target as the primary."""
    target = group.target
    group.notify_reconf("warning", "+failover-end")
    group.take(now_ms, Transition.RECONFIGURED)
    if target is not group.primary:
        hello.switch_primary(group, now_ms, target, group.config_epoch, SwitchReason.OWN_FAILOVER)


def _has_timed_out(group: Group, now_ms: int) -> bool:
    return now_ms - group.failover.state_ms > group.settings.failover_timeout_ms


STATES = {
    State.WAIT_START: wait_start,
    State.SELECT_SLAVE: select_slave,
    State.SEND_SLAVEOF_NOONE: send_slaveof_noone,
    State.WAIT_PROMOTION: wait_promotion,
    State.RECONF_SLAVES: reconf_slaves,
}
