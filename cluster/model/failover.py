"""The state of a failover in progress.

The rules for an ``Election`` are in ``rules/election.py``, those for a ``ManualFailover`` in
``rules/manual_failover.py``, and those for a ``Stall`` in ``rules/availability.py``.
"""

from __future__ import annotations

from enum import Enum
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.cluster.model.actions import ResumeWrites

if TYPE_CHECKING:
    from pyredis.cluster.model.nodes import KnownNode
    from pyredis.cluster.model.view import Cluster


class Election:
    """A replica's attempts to be elected, kept until its primary recovers or is replaced."""

    def __init__(self, primary: KnownNode, now_ms: int, jitter: float) -> None:
        self.primary = primary  # the primary to replace
        self.scheduled_ms = now_ms  # the election delay counts from here
        self.jitter = jitter  # from 0 to 1; drawn again for each attempt
        self.attempts = 0
        self.epoch: int | None = None  # of the current attempt; None during the election delay
        self.requested_ms = now_ms  # when the current attempt began
        self.resent_ms = now_ms  # when its request was last sent to silent voters
        self.votes: dict[int, set[str]] = {}  # epoch -> voter IDs; late votes still count


class ManualState(Enum):
    """The state of a manual failover; ``manual_failover.py`` has the diagram."""

    IDLE = "idle"
    REQUESTED = "requested"
    CATCHING_UP = "catching_up"
    ELECTION = "election"
    PAUSING = "pausing"


TRANSITIONS: Final = {
    ManualState.IDLE: (ManualState.REQUESTED, ManualState.ELECTION, ManualState.PAUSING),
    ManualState.REQUESTED: (ManualState.CATCHING_UP, ManualState.IDLE),
    ManualState.CATCHING_UP: (ManualState.ELECTION, ManualState.IDLE),
    ManualState.ELECTION: (ManualState.IDLE,),
    ManualState.PAUSING: (ManualState.IDLE,),
}


class ManualFailover:
    """The manual failover that this node takes part in, as the primary or as the replica."""

    def __init__(self) -> None:
        self.state = ManualState.IDLE
        self.peer: KnownNode | None = None  # our primary or our replica
        self.since_ms = 0
        self.last_attempt_ms = 0
        self.offset: int | None = None  # the paused primary's final replication offset

    @property
    def is_electing(self) -> bool:
        """Whether this replica requests votes even if its primary is not flagged FAIL."""
        return self.state is ManualState.ELECTION

    @property
    def is_pausing(self) -> bool:
        """Whether this primary has paused writes for a manual failover."""
        return self.state is ManualState.PAUSING

    def transition(self, cluster: Cluster, state: ManualState) -> None:
        """Change the state, and resume writes when leaving PAUSING."""
        assert state in TRANSITIONS[self.state], (self.state, state)
        if self.state is ManualState.PAUSING:
            cluster.actions.append(ResumeWrites())
        self.state = state
        cluster.schedule_rules()


class Stall(NamedTuple):
    """A suspension of this primary's process that was long enough for a failover."""

    resumed_ms: int
    current_epoch: int  # before the stall
    is_failed: bool = False  # another node has declared us failed
