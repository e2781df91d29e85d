"""What the state machines of a migration return, besides the actions on their links.

``service.py`` carries out the outcomes in order. The decisions go to the cluster's observers and
to the log, like those of ``model/events.py``.
"""

from dataclasses import dataclass
from enum import Enum
from typing import ClassVar, NamedTuple

from pyredis.base.interfaces.machine import Action as LinkAction
from pyredis.base.log_levels import LogLevel
from pyredis.cluster.model.events import ClusterDecision


class Channel(Enum):
    """One of the two connections of a migration. The values are Redis' names in error texts."""

    MAIN = "Main channel"  # the handshake, the writes since the snapshot, and the acknowledgements
    SNAPSHOT = "RDB channel"


# Both sides


class TellReplicas(NamedTuple):
    """Add the task's state to the replication stream (``replicas.py``)."""

    report: bytes


class EndAttempt(NamedTuple):
    """Release all that the attempt holds: its sessions, its child process and its write pause."""


# The target


class Apply(NamedTuple):
    """Run the commands in these bytes, and then call ``Target.on_applied`` or ``fail``.

    Stop after a time slice. The next ``Apply`` of the channel begins with what is left.
    """

    channel: Channel
    data: bytes


class TakeOver(NamedTuple):
    """Claim the slots, and then call ``Target.on_claimed`` or ``fail``."""

    slots: int


class Trim(NamedTuple):
    """Delete what this node has of these slots (``trimming.py``)."""

    slots: int


# The source


class StartSnapshot(NamedTuple):
    """Start the snapshot and the stream if a child may run, then call ``on_snapshot_started``."""


class PauseForHandoff(NamedTuple):
    """Pause the writes of all clients until ``EndAttempt``."""


class EndStream(NamedTuple):
    """Stop the stream, and send STREAM-EOF."""


# Decisions


@dataclass(frozen=True, slots=True)
class MigrationDecision(ClusterDecision):
    """The base class. ``operation`` is "import" on the target, and "migrate" on the source."""

    log_level: ClassVar[LogLevel | None] = "notice"
    task_id: str
    operation: str
    slots: str
    source_id: str
    target_id: str

    @property
    def subject(self) -> str:
        """The task, as the log names it."""
        return f"{self.operation.capitalize()} task {self.task_id} for slots {self.slots}"


@dataclass(frozen=True, slots=True)
class MigrationStarted(MigrationDecision):
    """An attempt has begun, after ``retries`` that have failed."""

    retries: int

    def describe(self) -> str:
        return f"{self.subject} started: from {self.source_id} to {self.target_id}"


@dataclass(frozen=True, slots=True)
class SnapshotApplied(MigrationDecision):
    """The target has the snapshot. ``buffered_bytes`` of later writes have arrived meanwhile."""

    buffered_bytes: int

    def describe(self) -> str:
        return f"{self.subject} has the snapshot, and {self.buffered_bytes} buffered bytes"


@dataclass(frozen=True, slots=True)
class HandoffStarted(MigrationDecision):
    """The target lags by at most the limit, so the source has begun the handoff."""

    lag_bytes: int
    lag_max_bytes: int

    def describe(self) -> str:
        return f"{self.subject} pauses writes: the target lags by {self.lag_bytes} bytes"


@dataclass(frozen=True, slots=True)
class MigrationCompleted(MigrationDecision):
    """The target has claimed the slots with ``config_epoch``, or the source has learned that."""

    config_epoch: int
    write_pause_ms: int  # The target reports 0.

    def describe(self) -> str:
        return f"{self.subject} completed, with config epoch {self.config_epoch}"


@dataclass(frozen=True, slots=True)
class MigrationFailed(MigrationDecision):
    """An attempt has ended in ``state``. The target tries again, unless its task is canceled."""

    log_level = "warning"
    state: str
    reason: str
    is_canceled: bool

    def describe(self) -> str:
        return f"{self.subject} failed in the state {self.state}: {self.reason}"


@dataclass(frozen=True, slots=True)
class SlotsTrimmed(ClusterDecision):
    """This node has deleted its copy of slots that it does not serve."""

    log_level = "notice"
    slots: str
    keys: int

    def describe(self) -> str:
        return f"Trimmed {self.keys} keys of slots {self.slots}"


Outcome = (
    LinkAction
    | MigrationDecision
    | TellReplicas
    | EndAttempt
    | Apply
    | TakeOver
    | Trim
    | StartSnapshot
    | PauseForHandoff
    | EndStream
)
