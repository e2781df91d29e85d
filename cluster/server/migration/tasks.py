"""Migration tasks: their states, and what CLUSTER MIGRATION STATUS reports.

A migration is one *task* with the same ID on both nodes. Its operation is ``import`` on the target
and ``migrate`` on the source. The state names are those of Redis 8.4. A failed import is retried
after a delay. Completed and canceled tasks are final, and the most recent ones are archived.
"""

from __future__ import annotations

from enum import Enum
from typing import TYPE_CHECKING, Any, Final

from pyredis.cluster.model.events import (
    SlotMigrationAborted,
    SlotMigrationCompleted,
    SlotMigrationDecision,
    SlotMigrationStarted,
)
from pyredis.cluster.model.slots import describe

if TYPE_CHECKING:
    from collections.abc import Iterator

IMPORT: Final = "import"
MIGRATE: Final = "migrate"


class State(Enum):
    """The state of a migration task. The values are those that STATUS shows."""

    NONE = "none"
    # On the target
    CONNECTING = "connecting"
    AUTH_REPLY = "auth-reply"
    SYNCSLOTS_REPLY = "syncslots-reply"
    STREAMING_BUFFER = "streaming-buffer"
    WAIT_STREAM_EOF = "wait-stream-eof"
    TAKEOVER = "takeover"
    # On the source
    SEND_BULK_AND_STREAM = "send-bulk-and-stream"
    SEND_STREAM = "send-stream"
    HANDOFF = "handoff"
    # On both
    COMPLETED = "completed"
    FAILED = "failed"
    CANCELED = "canceled"


_ENDS: Final = (State.FAILED, State.CANCELED)

TRANSITIONS: Final[dict[State, tuple[State, ...]]] = {
    State.NONE: (State.CONNECTING, State.SEND_BULK_AND_STREAM, State.HANDOFF, *_ENDS),
    State.CONNECTING: (State.AUTH_REPLY, State.SYNCSLOTS_REPLY, *_ENDS),
    State.AUTH_REPLY: (State.SYNCSLOTS_REPLY, *_ENDS),
    State.SYNCSLOTS_REPLY: (State.STREAMING_BUFFER, *_ENDS),
    State.STREAMING_BUFFER: (State.WAIT_STREAM_EOF, *_ENDS),
    State.WAIT_STREAM_EOF: (State.TAKEOVER, *_ENDS),
    State.TAKEOVER: (State.COMPLETED, *_ENDS),
    State.SEND_BULK_AND_STREAM: (State.SEND_STREAM, *_ENDS),
    State.SEND_STREAM: (State.HANDOFF, *_ENDS),
    State.HANDOFF: (State.COMPLETED, *_ENDS),
    State.FAILED: (State.NONE, State.CANCELED),
    State.COMPLETED: (),
    State.CANCELED: (),
}


class Task:
    """One slot migration, as its source or its target sees it. Times are Unix milliseconds."""

    def __init__(
        self, task_id: str, slots: int, source_id: str, dest_id: str, operation: str, now_ms: int
    ) -> None:
        self.id = task_id
        self.slots = slots
        self.source_id = source_id
        self.dest_id = dest_id
        self.operation = operation
        self.state = State.NONE
        self.last_error = ""
        self.retries = 0
        self.create_ms = now_ms
        self.start_ms = 0
        self.end_ms = 0
        self.write_pause_ms = 0

    @property
    def is_finished(self) -> bool:
        """Whether the task has ended. A failed import has not, because it is retried."""
        is_failed_migrate = self.state is State.FAILED and self.operation == MIGRATE
        return self.state in (State.COMPLETED, State.CANCELED) or is_failed_migrate

    def transition(self, state: State, now_ms: int, error: str = "") -> None:
        """Change the state, and update the times, the retry count and the last error."""
        assert state in TRANSITIONS[self.state], (self.state, state)
        if self.state is State.NONE:
            self.start_ms = now_ms
        if self.state is State.FAILED and state is State.NONE:
            self.retries += 1
        self.state = state
        self.last_error = error or self.last_error
        self.end_ms = now_ms if self.is_finished else 0

    def report(self) -> SlotMigrationDecision:
        """Return the event that says that the task has started, or how it has ended."""
        task = self.id, self.operation == IMPORT, describe(self.slots)
        if self.state in _ENDS:
            return SlotMigrationAborted(*task, self.state is State.CANCELED, self.last_error)
        return SlotMigrationCompleted(*task) if self.is_finished else SlotMigrationStarted(*task)

    def status(self) -> dict[bytes, Any]:
        """Return the task's entry in the reply of CLUSTER MIGRATION STATUS."""
        return {
            b"id": self.id.encode(),
            b"slots": describe(self.slots).encode(),
            b"source": self.source_id.encode(),
            b"dest": self.dest_id.encode(),
            b"operation": self.operation.encode(),
            b"state": self.state.value.encode(),
            b"last_error": self.last_error.encode(),
            b"retries": self.retries,
            b"create_time": self.create_ms,
            b"start_time": self.start_ms,
            b"end_time": self.end_ms,
            b"write_pause_ms": self.write_pause_ms,
        }


class Tasks:
    """A node's active migration tasks, and the most recent finished ones."""

    def __init__(self) -> None:
        self._tasks: list[Task] = []  # the newest first

    def __iter__(self) -> Iterator[Task]:
        return iter(self._tasks)

    def find(self, task_id: str) -> Task | None:
        """Return the task with this ID, or None."""
        return next((task for task in self._tasks if task.id == task_id), None)

    def add(self, task: Task, archived_max: int) -> None:
        """Add a task, replacing one with the same ID. Keep ``archived_max`` finished tasks."""
        self._tasks = [task, *(each for each in self._tasks if each.id != task.id)]
        over = [each for each in self._tasks if each.is_finished]
        for each in over[archived_max:]:
            self._tasks.remove(each)

    def active(self, operation: str) -> list[Task]:
        """Return the active tasks of one operation (``IMPORT`` or ``MIGRATE``), oldest first."""
        return [
            each
            for each in reversed(self._tasks)
            if each.operation == operation and not each.is_finished
        ]

    @property
    def slots(self) -> int:
        """The bitmap of the slots of all active tasks."""
        found = 0
        for each in self._tasks:
            found |= 0 if each.is_finished else each.slots
        return found
