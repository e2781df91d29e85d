"""The source's state machine for one migration attempt. It has no sockets, clock or data.

    none --begin--> send-bulk-and-stream --all keys are sent--> send-stream
    send-stream --the target's lag is small--> handoff --the target claims the slots--> completed
    any state --connection lost, timeout--> failed          (the target tries again)
    any state, until EOF is sent --cancel--> canceled

In ``handoff`` this node pauses writes to the slots. It sends the keys that are still stale, and
then EOF: a lease that permits the target to claim the slots for half of the remaining write pause
(``importing.py`` explains why).

When the whole pause is over and no claim has arrived, the source takes the slots back with a new
config epoch and resumes writes. But it may have missed the claim because it was cut off or stalled.
So it does that only once the target has answered without a claim, or is flagged FAIL
(``may_reclaim``).

If the target sends GIVEUP, writes resume at once. If the connection is lost after EOF, the outcome
is unknown, so the source waits. It also waits after a restart (``resume``).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.cluster.model.events import SlotMigrationDecision
from pyredis.cluster.server.migration import wire
from pyredis.cluster.server.migration.tasks import State, Task

if TYPE_CHECKING:
    from collections.abc import Callable

    from pyredis.config.config import Config

PERIOD_MS: Final = 1000
NEAR_BYTES: Final = 16384  # the preferred lag for the handoff, which keeps the write pause short
NEAR_MS: Final = 1000  # after this long, the configured maximum lag is good enough


class SendToTarget(NamedTuple):
    """An action: send these bytes to the target."""

    data: bytes


class PauseSlots(NamedTuple):
    """An action: pause writes to the slots, send the stale keys, and spread this current epoch."""

    epoch: int | None  # None after a restart: the epoch has been spread already


class Promise(NamedTuple):
    """An action: save in ``nodes.conf``, before EOF, that the target may claim the slots."""


class ResumeWrites(NamedTuple):
    """An action: end the write pause of the migrating slots."""


class Reclaim(NamedTuple):
    """An action: claim the slots again, with a larger config epoch than the promised one."""


class End(NamedTuple):
    """An action: close the connection to the target, because the attempt is over."""


Action = SendToTarget | PauseSlots | Promise | ResumeWrites | Reclaim | End | SlotMigrationDecision


class Progress(NamedTuple):
    """The state of the copy, and the other facts that ``Exporter.advance`` needs."""

    is_snapshot_sent: bool  # everything that can be sent before the write pause has been sent
    is_complete: bool  # so have the keys that were left for the write pause
    sent_bytes: int
    majority_epoch: int  # the largest current epoch that a majority of the voters has reported
    may_hand_off: bool = True  # no script is running, and no manual failover


class Exporter:
    """The source's state machine. Its event methods return the actions to perform, in order."""

    def __init__(
        self,
        settings: Config,
        largest_epoch: Callable[[], int],
        may_reclaim: Callable[[str, int], bool],
    ) -> None:
        """Create an idle state machine.

        ``may_reclaim(target_id, since_ms)`` returns whether the target has failed, or has
        answered since that time without claiming the slots.
        """
        self._settings = settings
        self._largest_epoch = largest_epoch
        self._may_reclaim = may_reclaim
        self.task: Task | None = None  # the active task
        self._wall_offset_ms = 0
        self._began_ms = self._last_received_ms = self._last_sent_ms = 0
        self._snapshot_sent_ms = 0  # when all keys had been sent
        self._paused_ms = 0  # when writes were paused
        self._claim_epoch = 0  # the config epoch promised to the target
        self._is_promised = False  # EOF has been sent
        self._acked_bytes = self._target_epoch = self._stamp_ms = 0  # of the last ACK
        self._out: list[Action] = []

    def begin(self, now_ms: int, wall_ms: int, task: Task) -> list[Action]:
        """Start an attempt, because a target has requested the slots of ``task``."""
        assert self.task is None
        self.task = task
        self._wall_offset_ms = wall_ms - now_ms
        self._began_ms = self._last_received_ms = self._last_sent_ms = now_ms
        self._acked_bytes = self._target_epoch = self._stamp_ms = 0
        self._transition(now_ms, State.SEND_BULK_AND_STREAM)
        self._out += [SendToTarget(b"+OK\r\n"), task.report()]
        return self._take_actions()

    def resume(self, now_ms: int, wall_ms: int, task: Task) -> list[Action]:
        """Wait for the claim again: this node had sent EOF before it restarted."""
        assert self.task is None
        self.task, self._is_promised = task, True
        self._wall_offset_ms = wall_ms - now_ms
        self._paused_ms = self._last_sent_ms = now_ms
        self._transition(now_ms, State.HANDOFF)
        return [PauseSlots(None), task.report()]

    def deadline(self) -> int | None:
        """Return when ``advance`` must be called even if nothing happens; None if idle."""
        if self.task is None:
            return None
        end_ms = self._paused_ms + self._settings.cluster_slot_migration_write_pause_timeout
        if self._is_promised and self._last_sent_ms < end_ms:
            return end_ms
        return self._last_sent_ms + PERIOD_MS

    def acknowledge(self, now_ms: int, run_bytes: int, epoch: int, stamp_ms: int) -> None:
        """Record an ACK: the bytes that the target has applied, its epoch, and its clock."""
        self._last_received_ms = now_ms
        self._acked_bytes, self._target_epoch, self._stamp_ms = run_bytes, epoch, stamp_ms

    def advance(self, now_ms: int, progress: Progress) -> list[Action]:
        """Check the timeouts, and move to the next state if ``progress`` allows it."""
        task, settings = self.task, self._settings
        if task is None:
            return []
        if self._is_promised:
            end_ms = self._paused_ms + settings.cluster_slot_migration_write_pause_timeout
            if now_ms >= end_ms:
                self._last_sent_ms = now_ms
                if self._may_reclaim(task.dest_id, end_ms):
                    self._out.append(Reclaim())
                    self._end(now_ms, State.FAILED, "Write pause timeout")
            return self._take_actions()
        if now_ms - self._last_received_ms >= settings.repl_timeout * 1000:
            self._end(now_ms, State.FAILED, "Connection timeout")
            return self._take_actions()
        if task.state is State.SEND_BULK_AND_STREAM and progress.is_snapshot_sent:
            self._snapshot_sent_ms = now_ms
            self._out.append(SendToTarget(wire.SNAPSHOT))
            self._transition(now_ms, State.SEND_STREAM)
        if task.state is State.SEND_STREAM:
            self._hand_off_if_close(now_ms, progress)
        if task.state is State.HANDOFF:
            self._promise_if_complete(now_ms, progress)
        if (
            now_ms - self._last_sent_ms >= PERIOD_MS
            and self.task is not None
            and not self._is_promised
        ):
            self._last_sent_ms = now_ms
            self._out.append(SendToTarget(wire.PING))
        return self._take_actions()

    def on_new_owner(self, now_ms: int, node_id: str | None) -> list[Action]:
        """End the task because ``node_id`` now owns its slots; None if there is no single owner.

        The task is completed if that is the target after EOF, and canceled otherwise.
        """
        task = self.task
        if task is None:
            return []
        if node_id == task.dest_id and self._is_promised:
            self._end(now_ms, State.COMPLETED)
        else:
            self._end(now_ms, State.CANCELED, "Canceled due to slots configuration updated")
        return self._take_actions()

    def on_giveup(self, now_ms: int) -> list[Action]:
        """Fail the attempt and resume writes: the target will not claim the slots."""
        if self.task is not None:
            self._end(now_ms, State.FAILED, "The target node has aborted the import")
        return self._take_actions()

    def not_saved(self, now_ms: int, error: str) -> list[Action]:
        """Fail the attempt: the ``Promise`` could not be saved, and its EOF was not sent."""
        self._is_promised = False
        self._end(now_ms, State.FAILED, f"nodes.conf cannot be written: {error}")
        return self._take_actions()

    def on_link_lost(self, now_ms: int) -> list[Action]:
        """Handle a lost connection: fail the attempt, or keep waiting if EOF was sent."""
        if self.task is not None and not self._is_promised:
            self._end(now_ms, State.FAILED, "Connection lost")
        return self._take_actions()

    def cancel(self, now_ms: int, reason: str) -> list[Action]:
        """Cancel the task. Does nothing after EOF, when the target may own the slots already."""
        if self.task is not None and not self._is_promised:
            self._end(now_ms, State.CANCELED, reason)
        return self._take_actions()

    def abort(self, now_ms: int, reason: str) -> list[Action]:
        """Cancel the task even after EOF, because this node no longer serves the slots."""
        if self.task is not None:
            self._end(now_ms, State.CANCELED, reason)
        return self._take_actions()

    # Internals

    def _hand_off_if_close(self, now_ms: int, progress: Progress) -> None:
        settings = self._settings
        lag_bytes = progress.sent_bytes - self._acked_bytes
        is_late = now_ms - self._snapshot_sent_ms >= NEAR_MS
        limit_bytes = settings.cluster_slot_migration_handoff_max_lag_bytes
        is_close = lag_bytes <= (limit_bytes if is_late else min(limit_bytes, NEAR_BYTES))
        # A time of 0 in the last ACK asks us not to pause writes yet (``wire.py``).
        is_ready = progress.may_hand_off and progress.is_snapshot_sent and self._stamp_ms > 0
        if is_close and is_ready:
            self._paused_ms = now_ms
            # The target's claim must beat every epoch that either node knows. The cluster is then
            # moved one epoch further, so that any later election beats that claim in turn.
            self._claim_epoch = max(self._largest_epoch(), self._target_epoch) + 1
            self._out.append(PauseSlots(self._claim_epoch + 1))
            self._transition(now_ms, State.HANDOFF)
            return
        copied_ms = self._snapshot_sent_ms - self._began_ms
        limit_ms = max(settings.cluster_slot_migration_sync_buffer_drain_timeout, 2 * copied_ms)
        if now_ms - self._snapshot_sent_ms >= limit_ms:
            reason = "" if self._stamp_ms else ": no replica of the target is online"
            self._end(now_ms, State.FAILED, f"Sync buffer drain timeout{reason}")

    def _promise_if_complete(self, now_ms: int, progress: Progress) -> None:
        pause_ms = self._settings.cluster_slot_migration_write_pause_timeout
        left_ms, epoch = self._paused_ms + pause_ms - now_ms, self._claim_epoch
        if left_ms < pause_ms // 2:
            self._end(now_ms, State.FAILED, "Write pause timeout")
        # Wait until a majority is past the promised epoch. A replica that replaces this node later
        # then outbids a claim that the majority has not seen.
        elif progress.is_complete and progress.may_hand_off and progress.majority_epoch > epoch:
            self._is_promised = True
            self._out += [Promise(), SendToTarget(wire.eof(epoch, self._stamp_ms, left_ms // 2))]

    def _transition(self, now_ms: int, state: State, error: str = "") -> None:
        assert self.task is not None
        self.task.transition(state, now_ms + self._wall_offset_ms, error)

    def _end(self, now_ms: int, state: State, error: str = "") -> None:
        task = self.task
        assert task is not None
        if task.state is State.HANDOFF:
            task.write_pause_ms = now_ms - self._paused_ms
            self._out.append(ResumeWrites())
        if error and not self._is_promised:
            self._out.append(SendToTarget(f"-ERR {error}\r\n".encode()))
        self._out.append(End())
        self._transition(now_ms, state, error)
        self._out.append(task.report())
        self.task, self._is_promised = None, False

    def _take_actions(self) -> list[Action]:
        out, self._out = self._out, []
        return out
