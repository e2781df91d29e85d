"""The end that gives slots away: a machine without sockets, clock and data, for one attempt.

    none --begin--> send-bulk-and-stream --all keys are sent--> send-stream
    send-stream --the other side is close behind--> handoff --it claims the slots--> completed
    any of them --lost, silent, too slow--> failed          (the other node tries again)
    any of them, until EOF is sent --cancel--> canceled

In ``handoff`` this node serves no writes to these slots. It sends the keys that are still stale,
and then EOF, which permits the other node to claim the slots for half of the remaining time that
writes may be paused (``importing.py`` tells why). After the whole of that time,
a claim that nobody has heard of will not come, or is too old: writes go on here, and a new
config epoch sees to it that everybody agrees. But nobody may have heard because we were cut off, or
stood still. So that counts only when the other node itself has spoken since, without a claim, or
when a majority has found that it has failed: ``may_take_back``.

If the other node says by itself that it gives up, writes go on at once. If the connection is lost
nobody knows, and we wait. The same holds after a restart of this node: ``resume``.

EOF is sent only when a majority of the voters knows a larger epoch than the promised one. A replica
that replaces this node later therefore outbids a claim that the majority has not seen.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from cluster.migration import wire
from cluster.migration.tasks import State, Task
from pyredis.replication.outcomes import Log

if TYPE_CHECKING:
    from collections.abc import Callable

    from pyredis.config.config import Config

PERIOD_MS: Final = 1000
NEAR_BYTES: Final = 16384  # the other side is waited for until it is that close ...
NEAR_MS: Final = 1000  # ... but no longer than that, if it is as close as the settings want


class Tell(NamedTuple):
    """Send this to the other node."""

    data: bytes


class HoldWrites(NamedTuple):
    """Pause writes to the slots, send the keys that are stale, and announce this current epoch."""

    epoch: int


class Promise(NamedTuple):
    """The copy is complete, and the other node may claim the slots: save that first."""


class ResumeWrites(NamedTuple):
    """Let clients write again."""


class TakeBack(NamedTuple):
    """Claim the slots anew: with a larger config epoch than the one that was promised."""


class End(NamedTuple):
    """The attempt is over: close the connection."""


Outcome = Tell | HoldWrites | Promise | ResumeWrites | TakeBack | End | Log


class Progress(NamedTuple):
    """How much of the keys has been sent."""

    is_whole: bool  # all that is sent while clients write
    is_complete: bool  # the keys that were left for the write pause, too
    sent_bytes: int
    majority_epoch: int  # the largest current epoch that a majority of the voters has reported
    may_end: bool = True  # no script is running, and no manual failover


class Exporter:
    """One attempt at a time. Every method returns what is to be done, in that order."""

    def __init__(
        self,
        settings: Config,
        largest_epoch: Callable[[], int],
        may_take_back: Callable[[str, int], bool],
    ) -> None:
        """``may_take_back`` is asked with the id of the other node, and since when that counts."""
        self._settings = settings
        self._largest_epoch = largest_epoch
        self._may_take_back = may_take_back
        self.task: Task | None = None  # the one that is going on
        self._calendar_ms = 0
        self._began_ms = self._heard_ms = self._told_ms = 0
        self._whole_ms = 0  # when all keys had been sent
        self._held_ms = 0  # when writes were stopped
        self._claim_epoch = 0  # with which the other node is to claim the slots
        self._is_promised = False  # EOF has been sent
        self._acked_bytes = self._epoch = self._stamp_ms = 0  # of the last ACK
        self._out: list[Outcome] = []

    def begin(self, now_ms: int, calendar_ms: int, task: Task) -> list[Outcome]:
        """Another node has asked for slots of ours."""
        assert self.task is None
        self.task = task
        self._calendar_ms = calendar_ms - now_ms
        self._began_ms = self._heard_ms = self._told_ms = now_ms
        self._acked_bytes = self._epoch = self._stamp_ms = 0
        self._become(now_ms, State.SEND_BULK_AND_STREAM)
        self._out += [Tell(b"+OK\r\n"), task.report()]
        return self._take()

    def resume(self, now_ms: int, calendar_ms: int, task: Task) -> list[Outcome]:
        """Wait for the claim again: this node had sent EOF before it restarted."""
        assert self.task is None
        self.task, self._is_promised = task, True
        self._calendar_ms = calendar_ms - now_ms
        self._held_ms = self._told_ms = now_ms
        self._become(now_ms, State.HANDOFF)
        return [HoldWrites(0), task.report()]

    def deadline(self) -> int | None:
        """When ``advance`` is wanted, though nothing happens."""
        if self.task is None:
            return None
        end_ms = self._held_ms + self._settings.cluster_slot_migration_write_pause_timeout
        if self._is_promised and self._told_ms < end_ms:
            return end_ms
        return self._told_ms + PERIOD_MS

    def acknowledge(self, now_ms: int, run_bytes: int, epoch: int, stamp_ms: int) -> None:
        """The other node tells how much it has run, and when, by its clock."""
        self._heard_ms = now_ms
        self._acked_bytes, self._epoch, self._stamp_ms = run_bytes, epoch, stamp_ms

    def advance(self, now_ms: int, progress: Progress) -> list[Outcome]:
        """Go on if it is time to."""
        task, settings = self.task, self._settings
        if task is None:
            return []
        if self._is_promised:
            end_ms = self._held_ms + settings.cluster_slot_migration_write_pause_timeout
            if now_ms >= end_ms:
                self._told_ms = now_ms
                if self._may_take_back(task.dest_id, end_ms):
                    self._out.append(TakeBack())
                    self._end(now_ms, State.FAILED, "Write pause timeout")
            return self._take()
        if now_ms - self._heard_ms >= settings.repl_timeout * 1000:
            self._end(now_ms, State.FAILED, "Connection timeout")
            return self._take()
        if task.state is State.SEND_BULK_AND_STREAM and progress.is_whole:
            self._whole_ms = now_ms
            self._out.append(Tell(wire.SNAPSHOT))
            self._become(now_ms, State.SEND_STREAM)
        if task.state is State.SEND_STREAM:
            self._hand_off_if_close(now_ms, progress)
        if task.state is State.HANDOFF:
            self._promise_if_complete(now_ms, progress)
        if now_ms - self._told_ms >= PERIOD_MS and self.task is not None and not self._is_promised:
            self._told_ms = now_ms
            self._out.append(Tell(wire.PING))
        return self._take()

    def owner_is(self, now_ms: int, node_id: str) -> list[Outcome]:
        """Somebody else owns slots of the task; the id is empty if that is more than one node."""
        task = self.task
        if task is None:
            return []
        if node_id == task.dest_id and self._is_promised:
            self._end(now_ms, State.COMPLETED)
        else:
            self._end(now_ms, State.CANCELED, "Canceled due to slots configuration updated")
        return self._take()

    def given_up(self, now_ms: int) -> list[Outcome]:
        """The other node will not claim the slots."""
        if self.task is not None:
            self._end(now_ms, State.FAILED, "The other node has given up")
        return self._take()

    def lost(self, now_ms: int) -> list[Outcome]:
        """The connection is gone."""
        if self.task is not None and not self._is_promised:
            self._end(now_ms, State.FAILED, "Connection lost")
        return self._take()

    def cancel(self, now_ms: int, reason: str) -> list[Outcome]:
        """Keep the slots. After EOF they may be the other node's already: nothing happens."""
        if self.task is not None and not self._is_promised:
            self._end(now_ms, State.CANCELED, reason)
        return self._take()

    def resign(self, now_ms: int, reason: str) -> list[Outcome]:
        """This node serves the slots no more, whatever becomes of them."""
        if self.task is not None:
            self._end(now_ms, State.CANCELED, reason)
        return self._take()

    # Inside

    def _hand_off_if_close(self, now_ms: int, progress: Progress) -> None:
        settings = self._settings
        lag_bytes = progress.sent_bytes - self._acked_bytes
        is_late = now_ms - self._whole_ms >= NEAR_MS
        limit_bytes = settings.cluster_slot_migration_handoff_max_lag_bytes
        is_close = lag_bytes <= (limit_bytes if is_late else min(limit_bytes, NEAR_BYTES))
        is_ready = progress.may_end and progress.is_whole and self._stamp_ms > 0
        if is_close and is_ready:
            self._held_ms = now_ms
            self._claim_epoch = max(self._largest_epoch(), self._epoch) + 1
            self._out.append(HoldWrites(self._claim_epoch + 1))
            self._become(now_ms, State.HANDOFF)
            return
        copied_ms = self._whole_ms - self._began_ms
        limit_ms = max(settings.cluster_slot_migration_sync_buffer_drain_timeout, 2 * copied_ms)
        if now_ms - self._whole_ms >= limit_ms:
            reason = "" if self._stamp_ms else ": no replica of the target is online"
            self._end(now_ms, State.FAILED, f"Sync buffer drain timeout{reason}")

    def _promise_if_complete(self, now_ms: int, progress: Progress) -> None:
        pause_ms = self._settings.cluster_slot_migration_write_pause_timeout
        left_ms, epoch = self._held_ms + pause_ms - now_ms, self._claim_epoch
        if left_ms < pause_ms // 2:
            self._end(now_ms, State.FAILED, "Write pause timeout")
        elif progress.is_complete and progress.may_end and progress.majority_epoch > epoch:
            self._is_promised = True
            self._out += [Promise(), Tell(wire.eof(epoch, self._stamp_ms, left_ms // 2))]

    def _become(self, now_ms: int, state: State, error: str = "") -> None:
        assert self.task is not None
        self.task.become(state, now_ms + self._calendar_ms, error)

    def _end(self, now_ms: int, state: State, error: str = "") -> None:
        task = self.task
        assert task is not None
        if task.state is State.HANDOFF:
            task.write_pause_ms = now_ms - self._held_ms
            self._out.append(ResumeWrites())
        if error and not self._is_promised:
            self._out.append(Tell(f"-ERR {error}\r\n".encode()))
        self._out.append(End())
        self._become(now_ms, state, error)
        self._out.append(task.report())
        self.task, self._is_promised = None, False

    def _take(self) -> list[Outcome]:
        out, self._out = self._out, []
        return out
