"""The state of a failover in progress.

The rules for an ``Election`` are in ``rules/election.py``, and those for a ``ManualFailover`` in
``rules/manual_failover.py``.
"""

from enum import Enum
from typing import TYPE_CHECKING, Final

from pyredis.base.timers import NEVER
from pyredis.cluster.model.actions import ResumeWrites

if TYPE_CHECKING:
    from pyredis.cluster.model.nodes import KnownNode
    from pyredis.cluster.model.view import Cluster


class Election:
    """One attempt of a replica to be elected. It is kept until the next one replaces it."""

    def __init__(self, primary: KnownNode, now_ms: int, delay_ms: int, rank: int) -> None:
        self.primary = primary  # the primary to replace
        self.scheduled_ms = now_ms
        self.start_ms = now_ms + delay_ms  # when votes are requested (``failover_auth_time``)
        self.rank = rank  # the rank from which ``start_ms`` was computed
        self.epoch: int | None = None  # None until votes are requested
        self.votes: set[str] = set()  # voter IDs


class Obstacle(Enum):
    """Why a replica has not replaced its primary yet. The values are the texts of the log."""

    DATA_TOO_OLD = (
        "Disconnected from master for longer than allowed. "
        "Please check the 'cluster-replica-validity-factor' configuration option."
    )
    DELAY = "Waiting the delay before I can start a new failover."
    VOTES = "Waiting for votes, but majority still not reached."
    EXPIRED = "Failover attempt expired."


class ManualState(Enum):
    """The state of a manual failover; ``rules/manual_failover.py`` explains them."""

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
        self.offset: int | None = None  # the paused primary's final replication offset
        self.poll_ms = NEVER  # in CATCHING_UP: when to check whether we have reached ``offset``

    @property
    def is_running(self) -> bool:
        """Whether this node takes part in a manual failover."""
        return self.state is not ManualState.IDLE

    @property
    def is_electing(self) -> bool:
        """Whether this replica requests votes even if its primary is not flagged FAIL."""
        return self.state is ManualState.ELECTION

    @property
    def is_pausing(self) -> bool:
        """Whether this primary has paused writes for a manual failover."""
        return self.state is ManualState.PAUSING

    def is_pause_ending(self, cluster: Cluster) -> bool:
        """Return whether our primary has paused, but has only a fifth of the timeout left."""
        limit_ms = cluster.settings.cluster_manual_failover_timeout
        return self.offset is not None and cluster.now_ms > self.since_ms + limit_ms * 4 // 5

    def transition(self, cluster: Cluster, state: ManualState) -> None:
        """Change the state, and resume writes when leaving PAUSING."""
        assert state in TRANSITIONS[self.state], (self.state, state)
        if self.state is ManualState.PAUSING:
            cluster.actions.append(ResumeWrites())
        self.state = state
        self.poll_ms = cluster.now_ms if state is ManualState.CATCHING_UP else NEVER
        cluster.schedule_rules()

    def begin(self, cluster: Cluster, state: ManualState, peer: KnownNode) -> None:
        """Start a manual failover with ``peer`` in ``state``, aborting any that is in progress."""
        self.end(cluster)
        self.peer = peer
        self.offset = None
        self.since_ms = cluster.now_ms
        self.transition(cluster, state)

    def end(self, cluster: Cluster) -> None:
        """End the manual failover, if there is one (``resetManualFailover``)."""
        if self.is_running:
            self.transition(cluster, ManualState.IDLE)
