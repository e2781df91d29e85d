"""The failover: the five states that a candidate, and then the leader, goes through.

    wait_start            count the votes until we have a majority (election.py)
    select_slave          choose a replica, the *target* (selection.py)
    send_slaveof_noone    send it SLAVEOF NO ONE
    wait_promotion        wait until its INFO reports the primary role
    reconf_slaves         point the other replicas at it, ``parallel-syncs`` at a time

The names are those of Redis, which says "slave" for replica. The failover commits when the target
reports the primary role; only a later election can undo that. The old primary is not told. If it is
alive, it accepts writes until ``reconfigure.py`` makes it a replica.
"""

from pyredis.sentinel.model import events
from pyredis.sentinel.model.events import AbortReason, ReconfigurationReason, SwitchReason
from pyredis.sentinel.model.failover import Mode, State, Transition
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.model.instances import MonitoredNode, Reconf
from pyredis.sentinel.rules import election, epochs, hello, node_commands, selection


def step(group: Group, now_ms: int) -> None:
    """Call the function of the failover's state. Redis: ``sentinelFailoverStateMachine``."""
    if group.failover.is_active:
        STATES[group.failover.state](group, now_ms)


def wait_start(group: Group, now_ms: int) -> None:
    """Count the votes, until we win or time is up. Redis: ``sentinelFailoverWaitStart``."""
    attempt = group.failover
    election.cast_own_vote(group, now_ms)
    tally = election.tally(group, now_ms)
    # An operator's SENTINEL FAILOVER needs no votes.
    if tally.winner == group.my_id or attempt.mode is Mode.FORCED:
        group.emit(events.Elected(group.name, attempt.epoch, tally))
        # For tests, the command SENTINEL SIMULATE-FAILURE can ask the process to exit here.
        group.shared.crash_if(group.shared.crash_after_election)
        group.change_state(now_ms, Transition.ELECTED)
    elif _has_election_timed_out(group, now_ms):
        group.emit(events.ElectionLost(group.name, attempt.epoch, tally))
        group.abort(now_ms, AbortReason.NOT_ELECTED, "this Sentinel was not elected")


def select_slave(group: Group, now_ms: int) -> None:
    """Make the best replica the target, or give up. Redis: ``sentinelFailoverSelectSlave``."""
    selected = selection.select(group, now_ms, group.failover.mode)
    group.failover.target = selected.eligible[0] if selected.eligible else None
    group.report_selection(selected)
    if group.failover.target is not None:
        group.change_state(now_ms, Transition.REPLICA_SELECTED)
    else:
        group.abort(now_ms, AbortReason.NO_ELIGIBLE_REPLICA, "no replica can be promoted")


def send_slaveof_noone(group: Group, now_ms: int) -> None:
    """Send the command once there is a link. Redis: ``sentinelFailoverSendSlaveOfNoOne``."""
    target = group.target
    if not target.link.is_disconnected:
        node_commands.promote(group, now_ms, target)
        group.change_state(now_ms, Transition.PROMOTION_SENT)
    elif _has_timed_out(group, now_ms):
        group.abort(now_ms, AbortReason.DISCONNECTED, f"{target.name} is disconnected")


def wait_promotion(group: Group, now_ms: int) -> None:
    """Give up if ``on_info`` has not seen the promotion in time."""
    if _has_timed_out(group, now_ms):
        detail = f"{group.target.name} was not promoted in time"
        group.abort(now_ms, AbortReason.PROMOTION_TIMEOUT, detail)


def on_info(group: Group, now_ms: int, node: MonitoredNode) -> None:
    """Advance the failover if a replica's INFO shows that it has obeyed our SLAVEOF.

    The reply to SLAVEOF is not used: it can be lost although the command has taken effect.
    """
    attempt, report = group.failover, node.report
    if attempt.state is State.WAIT_PROMOTION and node is attempt.target and report.is_primary:
        commit(group, now_ms)
    if node.reconf is Reconf.SENT and group.target.is_at(*report.primary):
        node.reconf = Reconf.IN_PROGRESS
        group.notify_reconf("notice", "+slave-reconf-inprog", node)
    if node.reconf is Reconf.IN_PROGRESS and report.is_synced:
        node.reconf = Reconf.DONE
        group.notify_reconf("notice", "+slave-reconf-done", node)


def commit(group: Group, now_ms: int) -> None:
    """Save the target as the primary of our epoch, and announce it to clients and peers.

    ``save`` and ``send_hello_now`` only schedule their work. When that runs, the last line has
    changed the state, and in the new state ``group.announced_primary`` is the target.
    """
    epochs.set_config_epoch(group, group.failover.epoch)
    group.shared.save()
    group.report_promotion(now_ms)
    group.shared.crash_if(group.shared.crash_after_promotion)  # for tests, as in ``wait_start``
    group.run_reconfig_script("leader", group.primary, group.target)
    group.send_hello_now()
    group.change_state(now_ms, Transition.PROMOTED)


def reconf_slaves(group: Group, now_ms: int) -> None:
    """Point the other replicas at the target. Redis: ``sentinelFailoverReconfNextSlave``."""
    # A replica may be unable to serve reads while it synchronizes, so only a few do at a time. A
    # replica that fails meanwhile keeps its turn, and can hold up the others until
    # ``failover-timeout``.
    syncing = group.replicas_at(Reconf.SENT, Reconf.IN_PROGRESS)
    free_turns = group.settings.parallel_syncs - len(syncing)
    if free_turns > 0:
        _give_up_on_unresponsive(group, now_ms)
        waiting = _connected(group.replicas_at(Reconf.NONE))
        _point_at_target(group, now_ms, waiting[:free_turns], ReconfigurationReason.NEW_PRIMARY)
    if _has_timed_out(group, now_ms):
        group.notify_reconf("warning", "+failover-end-for-timeout")
        waiting = _connected(group.replicas_at(Reconf.NONE, Reconf.IN_PROGRESS))
        _point_at_target(group, now_ms, waiting, ReconfigurationReason.FAILOVER_TIMEOUT)
        end(group, now_ms)
    elif not remaining_replicas(group) and not group.target.is_down:
        end(group, now_ms)


def remaining_replicas(group: Group) -> list[MonitoredNode]:
    """Return the replicas that the leader still waits for. One that is down is corrected later."""
    unfinished = group.replicas_at(Reconf.NONE, Reconf.SENT, Reconf.IN_PROGRESS)
    return [node for node in unfinished if not node.is_down]


def _connected(nodes: list[MonitoredNode]) -> list[MonitoredNode]:
    return [node for node in nodes if not node.link.is_disconnected]


def _point_at_target(
    group: Group, now_ms: int, nodes: list[MonitoredNode], reason: ReconfigurationReason
) -> None:
    for node in nodes:
        node_commands.point_at(group, now_ms, node, group.target, reason)
        node.reconf = Reconf.SENT


def _give_up_on_unresponsive(group: Group, now_ms: int) -> None:
    """Repeat the command to each replica that has not reacted in time, and stop waiting for it."""
    reason = ReconfigurationReason.NEW_PRIMARY
    for node in group.replicas_at(Reconf.SENT):
        if now_ms - node.commanded_ms > group.shared.periods.reconf_timeout_ms:
            group.notify_reconf("notice", "-slave-reconf-sent-timeout", node)
            node_commands.point_at(group, now_ms, node, group.target, reason)
            node.reconf = Reconf.DONE


def end(group: Group, now_ms: int) -> None:
    """End the failover. Only now does the leader itself monitor the target as the primary."""
    target = group.target
    group.notify_reconf("warning", "+failover-end")
    group.change_state(now_ms, Transition.RECONFIGURED)
    if target is not group.primary:  # An extension may have switched to the target already.
        hello.switch_primary(group, now_ms, target, group.config_epoch, SwitchReason.OWN_FAILOVER)


def _has_election_timed_out(group: Group, now_ms: int) -> bool:
    timeout_ms = min(group.shared.periods.election_ms, group.settings.failover_timeout_ms)
    since_ms = group.last_attempt_ms or group.failover.started_ms
    return now_ms - since_ms > timeout_ms


def _has_timed_out(group: Group, now_ms: int) -> bool:
    """Return whether the present state has lasted for longer than ``failover-timeout``."""
    return now_ms - group.failover.state_ms > group.settings.failover_timeout_ms


STATES = {
    State.WAIT_START: wait_start,
    State.SELECT_SLAVE: select_slave,
    State.SEND_SLAVEOF_NOONE: send_slaveof_noone,
    State.WAIT_PROMOTION: wait_promotion,
    State.RECONF_SLAVES: reconf_slaves,
}
