"""The state of this Sentinel's failover attempt for one group, and the transitions it may take.

The rules are in ``rules/failover.py``. Only ``Group.change_state`` changes ``Failover.state``.
"""

from dataclasses import dataclass, field
from enum import Enum
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from pyredis.sentinel.model.events import Ineligibility
    from pyredis.sentinel.model.instances import MonitoredNode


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
    PROMOTION_FAILED = "promotion failed"
    PROMOTED = "target promoted"
    RECONFIGURED = "replicas reconfigured"
    ABANDONED = "abandoned"
    TARGET_LOST = "target lost"
    HANDOVER_FAILED = "handover failed"


TRANSITIONS: Final[dict[State, dict[Transition, State]]] = {
    State.NONE: {Transition.STARTED: State.WAIT_START},
    State.WAIT_START: {Transition.ELECTED: State.SELECT_SLAVE, Transition.NOT_ELECTED: State.NONE},
    State.SELECT_SLAVE: {
        Transition.REPLICA_SELECTED: State.SEND_SLAVEOF_NOONE,
        Transition.NO_REPLICA: State.NONE,
    },
    State.SEND_SLAVEOF_NOONE: {
        Transition.PROMOTION_SENT: State.WAIT_PROMOTION,
        Transition.PROMOTION_FAILED: State.NONE,
    },
    State.WAIT_PROMOTION: {
        Transition.PROMOTED: State.RECONF_SLAVES,
        Transition.PROMOTION_FAILED: State.NONE,
    },
    State.RECONF_SLAVES: {Transition.RECONFIGURED: State.NONE},
}
"""The next state for each state and transition."""

FROM_ANY_STATE: Final = {
    Transition.ABANDONED: State.NONE,  # a later election or SENTINEL RESET
    Transition.TARGET_LOST: State.SELECT_SLAVE,  # only in a coordinated failover
    Transition.HANDOVER_FAILED: State.SEND_SLAVEOF_NOONE,  # only in a forced failover
}


@dataclass
class Selection:
    """The result of the replica selection."""

    mode: Mode
    eligible: list[MonitoredNode]  # the best first
    excluded: dict[MonitoredNode, Ineligibility] = field(default_factory=dict)
    remarks: dict[MonitoredNode, str] = field(default_factory=dict)  # clauses for SENTINEL WHY

    def exclude(self, node: MonitoredNode, reason: Ineligibility) -> None:
        """Make a server ineligible, unless it already is."""
        if node in self.eligible:
            self.eligible.remove(node)
            self.excluded[node] = reason

    def describe(self) -> list[str]:
        """Describe the eligible servers in order, then why each other one is not eligible."""
        lines = {}
        for rank, node in enumerate(self.eligible, 1):
            numbers = f"priority {node.report.priority}, offset {node.report.replica_offset}"
            lines[node] = f"{rank}. {node.name}: {numbers}, run ID {node.run_id}"
        for node, reason in self.excluded.items():
            lines[node] = f"-. {node.name}: {reason.value}"
        for node in lines:
            if remark := self.remarks.get(node):
                lines[node] += f"; {remark}"
        return list(lines.values())


@dataclass
class Failover:
    """This Sentinel's failover attempt for one group, as a candidate or as the leader."""

    state: State = State.NONE
    state_ms: int = 0  # when the current state was entered
    mode: Mode = Mode.AUTOMATIC
    is_handover: bool = False  # the primary itself is to pass on its role (``coordinated.py``)
    epoch: int = 0  # the epoch of the election
    # This is the epoch in which the attempt began. ``election.cast_own_vote`` can move ``epoch`` on
    # from here.
    first_epoch: int = 0
    started_ms: int = 0
    target: MonitoredNode | None = None  # the replica selected for promotion
    old_primary: MonitoredNode | None = None  # the primary when the attempt began
    # For SENTINEL WHY
    ranking: list[str] = field(default_factory=list)  # the replicas at our last selection
    outcome: str = ""  # how our last attempt ended

    @property
    def is_active(self) -> bool:
        """Whether an attempt is in progress, including its election."""
        return self.state is not State.NONE

    @property
    def is_undecided(self) -> bool:
        """Whether an attempt is in progress that has not promoted a replica yet."""
        return self.state not in (State.NONE, State.RECONF_SLAVES)

    @property
    def has_lost_target(self) -> bool:
        """Whether the target has been disconnected in this state, and so may return empty."""
        if self.target is None:
            return False
        connection = self.target.link.commands
        return not connection.is_open or connection.since_ms > self.state_ms

    def set_outcome(self, result: str) -> None:
        """Record how the attempt ended. ``result`` completes the sentence "the failover ..."."""
        self.outcome = f"the {self.mode.value} failover in epoch {self.epoch} {result}"
