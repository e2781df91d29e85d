"""The changes of a failover's state, and the cleanup when an attempt ends.

``take`` is the only code that changes ``Failover.state``. It accepts only the transitions in the
table of ``model/failover.py``.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from pyredis.sentinel.model.events import (
    AbortReason,
    FailoverAborted,
    FailoverStateChanged,
    ReconfigurationReason,
)
from pyredis.sentinel.model.failover import TRANSITIONS, Mode, State, Transition
from pyredis.sentinel.model.instances import Reconf
from pyredis.sentinel.rules import node_commands

if TYPE_CHECKING:
    from pyredis.sentinel.model.group import Group
    from pyredis.sentinel.model.instances import Node

_ABORTS: Final = {
    AbortReason.NOT_ELECTED: Transition.NOT_ELECTED,
    AbortReason.NO_ELIGIBLE_REPLICA: Transition.NO_REPLICA,
    AbortReason.ALL_TARGETS_FAILED: Transition.NO_REPLICA,
    AbortReason.DISCONNECTED: Transition.PROMOTION_FAILED,
    AbortReason.PROMOTION_TIMEOUT: Transition.PROMOTION_FAILED,
    AbortReason.HANDOVER_REJECTED: Transition.PROMOTION_FAILED,
    AbortReason.HANDOVER_INCOMPLETE: Transition.PROMOTION_FAILED,
    AbortReason.TILT: Transition.ABANDONED,
    AbortReason.SUPERSEDED: Transition.ABANDONED,
}


def take(group: Group, now_ms: int, transition: Transition) -> None:
    """Take a transition from the current state, and have the next state run in this step."""
    attempt = group.failover
    old = attempt.state
    new = State.NONE if transition is Transition.ABANDONED else TRANSITIONS[old][transition]
    attempt.state, attempt.state_ms = new, now_ms
    target = None if attempt.target is None else group.as_member(attempt.target)
    group.emit(FailoverStateChanged(group.name, attempt.epoch, old, new, transition, target))
    if new in (State.NONE, State.SELECT_SLAVE) and attempt.target is not None:
        attempt.target.is_failover_target = False
        attempt.target = None
    if new is State.NONE:
        _undo_manual_steps(group, now_ms)
        attempt.mode = Mode.AUTOMATIC
        for node in group.nodes():
            node.reconf = Reconf.NONE
    group.schedule_rules()


def abort(group: Group, now_ms: int, reason: AbortReason, detail: str) -> None:
    """End an attempt without a promotion. ``detail`` is a clause for the log and SENTINEL WHY."""
    attempt = group.failover
    duration_ms = now_ms - attempt.started_ms
    event = FailoverAborted(group.name, attempt.epoch, attempt.mode, reason, duration_ms)
    attempt.set_outcome(f"failed: {detail}")
    take(group, now_ms, _ABORTS[reason])
    if reason not in (AbortReason.NOT_ELECTED, AbortReason.SUPERSEDED):  # these two are routine
        group.shared.log("warning", f"{group.name}: {attempt.outcome}")
    group.emit(event)


def abandon(group: Group, now_ms: int) -> None:
    """End any attempt in progress, because a later election or a reset supersedes it."""
    if group.failover.is_undecided:
        abort(group, now_ms, AbortReason.SUPERSEDED, "a later election or a reset superseded it")
    elif group.failover.is_active:  # the promotion stands; only the reconfiguration stops
        take(group, now_ms, Transition.ABANDONED)


def interrupt(group: Group, now_ms: int) -> None:
    """End an attempt that has not promoted a replica yet, because TILT begins."""
    # Differs from Redis: Redis resumes after TILT, and its voters wait for it all that time.
    if group.failover.is_undecided:
        abort(group, now_ms, AbortReason.TILT, "this Sentinel entered TILT")


def demote_old_primary(group: Group, now_ms: int, old: Node) -> None:
    """Make the replaced primary a replica: now, or in ``release_old_primary`` if we paused it."""
    if old.writes_paused:  # by a manual failover, which first waits until the peers know the result
        group.failover.is_release_pending = True
    else:
        node_commands.point_at_primary(group, now_ms, old, ReconfigurationReason.WRONG_ROLE)


# Cleanup after a manual failover (``manual_failover.py``). An automatic one leaves nothing to undo.


def _undo_manual_steps(group: Group, now_ms: int) -> None:
    """Leave no server paused or in the middle of a handover, however the attempt has ended."""
    cancel_handover(group)
    release_old_primary(group, now_ms)
    for node in group.nodes():
        if node.writes_paused:
            node_commands.resume_writes(node)


def cancel_handover(group: Group) -> None:
    """Abort our own FAILOVER command, if the old primary may still be executing it."""
    if group.failover.promotion.is_handover:
        group.failover.promotion.is_handover = False
        node_commands.abort_handover(group.primary)


def release_old_primary(group: Group, now_ms: int) -> None:
    """Disconnect the paused old primary's clients, so that they ask Sentinel for the new one."""
    attempt, old = group.failover, group.old_primary
    if not attempt.is_release_pending or old is None:
        return
    attempt.is_release_pending = False
    if attempt.mode is Mode.COORDINATED:  # its FAILOVER command has already made it a replica
        node_commands.finish_handover(old)
        node_commands.rewrite_config(group.primary)
    else:
        node_commands.point_at_primary(group, now_ms, old, ReconfigurationReason.WRONG_ROLE)
