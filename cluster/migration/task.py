"""A *task*: one request to move slots, as its source or its target sees it.

Both nodes know a task by the same ID. It consists of one or more *attempts*. An attempt that fails
leaves the slots with the source, and the target begins the next one from scratch. The task ends
when an attempt completes, or when it is canceled. A node has at most one task that has not ended.
"""

from enum import Enum
from typing import TYPE_CHECKING, ClassVar, Final

from pyredis.cluster.migration.outcomes import EndAttempt, MigrationFailed, Outcome, TellReplicas
from pyredis.cluster.model import slots
from pyredis.protocol.resp import Error

if TYPE_CHECKING:
    from collections.abc import Mapping

    from pyredis.base.interfaces.machine import Event
    from pyredis.cluster.model.nodes import KnownNode
    from pyredis.cluster.model.view import Cluster

NO_TIME: Final = -1


class State(Enum):
    """The state of a task. Redis has all of them but WAIT_REPLICAS."""

    NONE = "none"

    # The target
    CONNECTING = "connecting"
    AUTH_REPLY = "auth-reply"
    HANDSHAKE_REPLY = "handshake-reply"
    SEND_SYNCSLOTS = "send-syncslots"
    SYNCSLOTS_REPLY = "syncslots-reply"
    INIT_RDBCHANNEL = "init-rdbchannel"
    ACCUMULATE_BUFFER = "accumulate-buffer"
    STREAMING_BUFFER = "streaming-buffer"
    WAIT_REPLICAS = "wait-replicas"
    WAIT_STREAM_EOF = "wait-stream-eof"
    TAKEOVER = "takeover"

    # The source
    WAIT_RDBCHANNEL = "wait-rdbchannel"
    WAIT_BGSAVE_START = "wait-bgsave-start"
    SEND_BULK_AND_STREAM = "send-bulk-and-stream"
    SEND_STREAM = "send-stream"
    HANDOFF = "handoff"
    STREAM_EOF = "stream-eof"

    # Both
    COMPLETED = "completed"
    FAILED = "failed"
    CANCELED = "canceled"

    @property
    def wire_name(self) -> str:
        """Redis' name for the state, which messages and CLUSTER MIGRATION STATUS show."""
        shown: State = State.STREAMING_BUFFER if self is State.WAIT_REPLICAS else self
        return shown.value


class SnapshotState(Enum):
    """The state of the snapshot channel. The values are Redis' names, which error texts show."""

    NONE = "none"
    CONNECTING = "connecting"  # on the target
    AUTH_REPLY = "auth-reply"  # on the target
    RDBCHANNEL_REPLY = "rdbchannel-reply"  # on the target
    WAIT_BGSAVE_START = "wait-bgsave-start"  # on the source
    TRANSFER = "rdbchannel-transfer"
    COMPLETED = "completed"


def ranges_text(moving: int) -> str:
    """Format a bitmap as Redis does for a task, such as ``100-109 700-700``."""
    return " ".join(f"{first}-{last}" for first, last in slots.ranges(moving))


def find_source(cluster: Cluster, wanted: int) -> KnownNode:
    """Return the owner of the slots ``wanted``. Raises Error if they cannot move now."""
    if cluster.myself.is_replica:
        raise Error("ERR slot migration not allowed on replica.")
    if cluster.migrating or cluster.importing:
        raise Error("ERR all slot states must be STABLE to start a slot migration task.")
    if unowned := slots.without(wanted, cluster.table.owned):
        raise Error(f"ERR slot has no owner: {next(slots.members(unowned))}")
    source, *others = (node for node in cluster.voters() if node.slots & wanted)
    if others:
        raise Error("ERR slots belong to different source nodes")
    return source


class Task:
    """The base class of the two state machines. Their methods return outcomes to apply in order.

    A state machine reads the node's view of the cluster, and never changes it. ``now_ms`` is
    monotonic. The times that STATUS shows are Unix times.
    """

    operation: ClassVar[str]
    transitions: ClassVar[Mapping[State, tuple[State, ...]]]

    def __init__(
        self, cluster: Cluster, task_id: str, moving: int, source_id: str, target_id: str
    ) -> None:
        """``moving`` is the bitmap of the slots."""
        self.cluster = cluster
        self.settings = cluster.settings
        self.id = task_id
        self.slots = moving
        self.source_id = source_id
        self.target_id = target_id
        self.state = State.NONE
        self.snapshot_state = SnapshotState.NONE
        self.last_error = ""
        self.retries = 0
        self.created_ms = cluster.server.wall_ms()
        self.started_ms = NO_TIME
        self.ended_ms = NO_TIME
        self.write_pause_ms = 0
        self._last_io_ms = 0  # when data last moved on either channel
        self._out: list[Outcome] = []  # what the running method will return

    # Queries

    @property
    def has_ended(self) -> bool:
        """Whether the task has been completed or canceled."""
        return self.state in (State.COMPLETED, State.CANCELED)

    @property
    def is_running(self) -> bool:
        """Whether an attempt is in progress."""
        return not self.has_ended and self.state not in (State.NONE, State.FAILED)

    def report(self) -> bytes:
        """Return ``id:source:target:operation:state:slots``, for the replicas."""
        state = State.FAILED if self.state is State.CANCELED else self.state
        fields = self.id, self.source_id, self.target_id, self.operation, state.wire_name
        return ":".join([*fields, ranges_text(self.slots)]).encode()

    def deadline(self) -> int | None:
        """Return the time at which the next ``Tick`` is due, or None if no timer runs."""
        raise NotImplementedError

    def _timeout_at_ms(self) -> int:
        return self._last_io_ms + self.settings.repl_timeout * 1000

    # Commands and events

    def step(self, now_ms: int, event: Event) -> list[Outcome]:
        """Process a link event or a ``Tick``."""
        raise NotImplementedError

    def on_view_changed(self, now_ms: int) -> list[Outcome]:
        """End the attempt or the task, if a change of roles, members or slot owners requires it."""
        raise NotImplementedError

    def fail(self, now_ms: int, reason: str) -> list[Outcome]:
        """End the running attempt."""
        self._fail(now_ms, reason)
        return self._take_outcomes()

    def cancel(self, now_ms: int, cause: str) -> list[Outcome]:
        """End the task, in any state."""
        self._cancel(now_ms, cause)
        return self._take_outcomes()

    # Helpers

    def _cancel(self, now_ms: int, cause: str) -> None:
        self._fail(now_ms, f"Cancelled due to {cause}", State.CANCELED)
        self.ended_ms = self.cluster.server.wall_ms()

    def _fail(self, now_ms: int, reason: str, end: State = State.FAILED) -> None:
        was_running, state = self.is_running, self.state.wire_name
        snapshot_state, self.snapshot_state = self.snapshot_state, SnapshotState.NONE
        self.last_error = f"{reason} (state: {state}, rdb_channel_state: {snapshot_state.value})"
        self._set_state(end)
        self._out.append(MigrationFailed(*self._identity(), state, reason, end is State.CANCELED))
        if was_running:
            self._out += [EndAttempt(), TellReplicas(self.report())]
            self._clean_up(now_ms)

    def _clean_up(self, now_ms: int) -> None:
        """Undo what a failed attempt has left behind."""

    def _complete(self) -> None:
        self._set_state(State.COMPLETED)
        self.last_error = ""
        self.ended_ms = self.cluster.server.wall_ms()
        self._out += [EndAttempt(), TellReplicas(self.report())]

    def _identity(self) -> tuple[str, str, str, str, str]:
        """Return the fields that every ``MigrationDecision`` begins with."""
        return self.id, self.operation, slots.describe(self.slots), self.source_id, self.target_id

    def _set_state(self, state: State) -> None:
        """Change the state, asserting that ``transitions`` allows it."""
        allowed = (*self.transitions[self.state], State.FAILED, State.CANCELED)
        assert state in allowed, (self.state, state)
        self.state = state

    def _take_outcomes(self) -> list[Outcome]:
        out, self._out = self._out, []
        return out
