"""The state of this Sentinel's failover attempt for one group, and the transitions it may take.

The rules are in ``rules/failover.py``. Only ``rules/transitions.py`` changes ``Failover.state``.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import Enum
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from pyredis.sentinel.model.info import Report
    from pyredis.sentinel.model.instances import Node


class Mode(Enum):
    """What started a failover."""

    AUTOMATIC = "automatic"  # the primary is ODOWN
    FORCED = "forced"  # SENTINEL FAILOVER name
    COORDINATED = "coordinated"  # SENTINEL FAILOVER name COORDINATED


class State(Enum):
    """The state of a failover. The values are what SENTINEL MASTER shows as ``failover-state``."""

    NONE = "none"  # no failover is in progress
    WAIT_START = "wait_start"
    SELECT_SLAVE = "select_slave"
    SEND_SLAVEOF_NOONE = "send_slaveof_noone"
    WAIT_PROMOTION = "wait_promotion"
    RECONF_SLAVES = "reconf_slaves"


class Transition(Enum):
    """The cause of a change of state. The values label the arrows of the README's diagram."""

    STARTED = "started"
    ELECTED = "elected"
    NOT_ELECTED = "not elected"
    REPLICA_SELECTED = "replica selected"
    NO_REPLICA = "no eligible replica"
    PROMOTION_SENT = "promotion sent"
    TARGET_LOST = "target lost"
    PRIMARY_LOST = "primary lost in a handover"
    PROMOTION_FAILED = "promotion failed"
    PROMOTED = "target promoted"
    PRIMARY_RESTORED = "old primary promoted again"
    RECONFIGURED = "replicas reconfigured"
    ABANDONED = "abandoned"


TRANSITIONS: Final[dict[State, dict[Transition, State]]] = {
    State.NONE: {Transition.STARTED: State.WAIT_START},
    State.WAIT_START: {
        Transition.ELECTED: State.SELECT_SLAVE,
        Transition.NOT_ELECTED: State.NONE,
    },
    State.SELECT_SLAVE: {
        Transition.REPLICA_SELECTED: State.SEND_SLAVEOF_NOONE,
        Transition.NO_REPLICA: State.NONE,
    },
    State.SEND_SLAVEOF_NOONE: {
        Transition.PROMOTION_SENT: State.WAIT_PROMOTION,
        Transition.TARGET_LOST: State.SELECT_SLAVE,
        Transition.PRIMARY_LOST: State.SELECT_SLAVE,
        Transition.PROMOTION_FAILED: State.NONE,
    },
    State.WAIT_PROMOTION: {
        Transition.PROMOTED: State.RECONF_SLAVES,
        Transition.TARGET_LOST: State.SELECT_SLAVE,
        Transition.PRIMARY_LOST: State.SELECT_SLAVE,
        Transition.PRIMARY_RESTORED: State.NONE,
        Transition.PROMOTION_FAILED: State.NONE,
    },
    State.RECONF_SLAVES: {Transition.RECONFIGURED: State.NONE},
}
"""The next state for each state and transition. ``ABANDONED`` also leads from any state to NONE."""


def diagram() -> str:
    """Return ``TRANSITIONS`` as the Mermaid diagram that the README shows."""
    lines = ["stateDiagram-v2"]
    for state, arrows in TRANSITIONS.items():
        lines += [f"    {state.value} --> {to.value}: {by.value}" for by, to in arrows.items()]
    return "\n".join(lines)


@dataclass
class Promotion:
    """The progress of the last promotion command: SLAVEOF NO ONE, or FAILOVER TO if coordinated."""

    run_id: str = ""  # of the target when it was selected
    connected_ms: int = 0  # when the connection that carried the command was opened
    report: Report | None = None  # the server's last INFO before its reply; None until the reply
    is_handover: bool = False  # the old primary may be executing our FAILOVER command
    aborted_ms: int | None = None  # when FAILOVER ABORT was sent

    def has_result(self, node: Node) -> bool:
        """Return whether the server has sent an INFO since its reply, which shows the effect."""
        return self.report is not None and node.report is not self.report


@dataclass
class Failover:
    """This Sentinel's failover attempt for one group, as a candidate or as the leader."""

    state: State = State.NONE
    state_ms: int = 0  # when the current state was entered
    mode: Mode = Mode.AUTOMATIC
    epoch: int = 0  # of the election
    started_ms: int = 0
    target: Node | None = None  # the replica selected for promotion
    promotion: Promotion = field(default_factory=Promotion)
    failed_targets: dict[Node, str] = field(default_factory=dict)  # in this attempt, with the cause
    # Manual failovers only
    final_offset: int | None = None  # of the paused primary, once it has reported it
    is_release_pending: bool = False  # the old primary is still paused, and still has its clients
    # For SENTINEL WHY
    ranking: list[str] = field(default_factory=list)  # of the replicas at our last selection
    outcome: str = ""  # how our last attempt ended

    @property
    def is_active(self) -> bool:
        """Whether an attempt is in progress, including its election."""
        return self.state is not State.NONE

    @property
    def is_leading(self) -> bool:
        """Whether this Sentinel has won the election and has not finished the failover yet."""
        return self.state not in (State.NONE, State.WAIT_START)

    @property
    def is_undecided(self) -> bool:
        """Whether an attempt is in progress that has not promoted a replica yet."""
        return self.state not in (State.NONE, State.RECONF_SLAVES)

    def set_outcome(self, result: str) -> None:
        """Record how the attempt ended. ``result`` completes the sentence "the failover ..."."""
        self.outcome = f"the {self.mode.value} failover in epoch {self.epoch} {result}"
