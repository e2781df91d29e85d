"""What a node remembers of a failover that it takes part in.

``election.py`` has the rules for an ``Election``, and ``handover.py`` those for a ``Handover``.
"""

from __future__ import annotations

from enum import Enum
from typing import TYPE_CHECKING, Final, NamedTuple

from cluster.actions import ResumeWrites

if TYPE_CHECKING:
    from cluster.nodes import Node
    from cluster.view import Cluster


class Election:
    """The attempt of one replica, until its primary is alive again or another."""

    def __init__(self, primary: Node | None = None) -> None:
        self.primary = primary  # whose place it is about
        self.since_ms = 0
        self.random_part = 0.0  # of a base
        self.epoch = 0  # the one in which we ask for votes; 0 as long as we do not
        self.asked_ms = 0
        self.again_ms = 0  # the last time that we asked those who had not answered
        self.attempts = 0
        self.votes: dict[int, set[str]] = {}  # by epoch: a late one counts as well


class State(Enum):
    """How far a handover is."""

    IDLE = "idle"
    ASKED = "asked"
    CATCHING_UP = "catching_up"
    ELECTION = "election"
    PAUSING = "pausing"


TRANSITIONS: Final = {
    State.IDLE: (State.ASKED, State.ELECTION, State.PAUSING),
    State.ASKED: (State.CATCHING_UP, State.IDLE),
    State.CATCHING_UP: (State.ELECTION, State.IDLE),
    State.ELECTION: (State.IDLE,),
    State.PAUSING: (State.IDLE,),
}


class Handover:
    """The handover that this node takes part in, if any."""

    def __init__(self) -> None:
        self.state = State.IDLE
        self.other: Node | None = None  # our primary or our replica
        self.since_ms = 0
        self.tried_ms = 0
        self.offset = -1  # the last one that the primary has written
        self.next: Node | None = None  # a replica that has to wait until it can begin

    @property
    def is_electing(self) -> bool:
        """Whether we want votes though the primary is alive."""
        return self.state is State.ELECTION

    @property
    def is_pausing(self) -> bool:
        """Whether we have stopped writing."""
        return self.state is State.PAUSING

    def become(self, cluster: Cluster, state: State) -> None:
        """The one place where the state changes."""
        assert state in TRANSITIONS[self.state], (self.state, state)
        if self.state is State.PAUSING:
            cluster.actions.append(ResumeWrites())
        self.state = state
        cluster.wake()


class Stall(NamedTuple):
    """A stop of this primary's process that was long enough for a failover (``state.py``)."""

    resumed_ms: int
    epoch: int  # the current epoch before the stop
    is_failed: bool = False  # another node has declared us failed
