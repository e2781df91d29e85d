"""The state machine of the node that gives slots away. It has no sockets, clock or dataset.

    none --SYNC--> wait-rdbchannel --RDBCHANNEL--> wait-bgsave-start --a child process is free-->
        send-bulk-and-stream --the snapshot is sent--> send-stream
    send-bulk-and-stream, send-stream --an ACK with a small lag--> handoff
    handoff --an ACK without lag--> stream-eof --the target's claim--> completed
    any attempt --lost, timed out--> failed --the target's next SYNC--> wait-rdbchannel
    any state --CANCEL, a flush, a pause, a new role, another node's claim--> canceled

``target.py`` describes the messages. The source answers them like the primary of a new replica: a
child process sends the keys of the slots, and every later write to them is added to a *stream*.
The source goes on serving the slots, and an attempt that fails changes nothing here.

The *handoff* moves the ownership. While clients write, the target can never have the last write, so
the source must pause them. It waits until the target lags by no more than
``cluster-slot-migration-handoff-max-lag-bytes``, which keeps the pause short. As in Redis, the
pause applies to the writes to all slots, and reads go on. When the target has applied the last
write, the source sends STREAM-EOF, which allows the target to claim the slots. The pause ends when
that claim arrives on the cluster bus. The waiting clients then get MOVED, and the source deletes
its keys.

Waiting for ever would turn the failure of the target into an outage of the source. So the source
resumes its writes if the target shows no progress for
``cluster-slot-migration-write-pause-timeout``. Before STREAM-EOF, that only fails the attempt.
After it, the source cannot tell a dead target from a claim that is late. Such a claim still wins,
and the writes since the end of the pause are lost. The same holds if the task is canceled here
after STREAM-EOF, or if this node restarts or is replaced then.

Redis: ``clusterSyncSlotsCommand``, ``asmCron``. Differs from Redis, which sends STREAM-EOF without
waiting for the target, and counts the timeout from the start of the pause. There, a target that is
merely slow claims too late. Here it makes the pause longer, and nothing is lost.
"""

from typing import TYPE_CHECKING, Final

from pyredis.base.interfaces.machine import Tick
from pyredis.base.timers import NEVER
from pyredis.cluster.migration.outcomes import (
    Channel,
    EndStream,
    HandoffStarted,
    MigrationCompleted,
    MigrationStarted,
    Outcome,
    PauseForHandoff,
    StartSnapshot,
    TellReplicas,
)
from pyredis.cluster.migration.task import SnapshotState, State, Task
from pyredis.cluster.model.slots import without

if TYPE_CHECKING:
    from pyredis.base.interfaces.machine import Event
    from pyredis.cluster.model.view import Cluster

CHILD_POLL_MS: Final = 100  # how often to ask for the child process while another job has it
SNAPSHOT_FAILED: Final = f"{Channel.SNAPSHOT.value} - Failed to send slots snapshot"

TRANSITIONS: Final[dict[State, tuple[State, ...]]] = {
    State.NONE: (State.WAIT_RDBCHANNEL,),
    State.WAIT_RDBCHANNEL: (State.WAIT_BGSAVE_START,),
    State.WAIT_BGSAVE_START: (State.SEND_BULK_AND_STREAM,),
    State.SEND_BULK_AND_STREAM: (State.SEND_STREAM, State.HANDOFF),
    State.SEND_STREAM: (State.HANDOFF,),
    State.HANDOFF: (State.STREAM_EOF,),
    State.STREAM_EOF: (State.COMPLETED,),
    State.FAILED: (State.WAIT_RDBCHANNEL,),
}
"""The normal successors of each state. In addition, FAILED and CANCELED may follow any of them."""

_STREAMING: Final = (State.SEND_BULK_AND_STREAM, State.SEND_STREAM)
_PAUSED: Final = (State.HANDOFF, State.STREAM_EOF)


class Source(Task):
    """The state machine of the source. Its connections are sessions, so it has no links."""

    operation = "migrate"
    transitions = TRANSITIONS

    def __init__(self, cluster: Cluster, task_id: str, moving: int, target_id: str) -> None:
        """Create the task for the slots ``moving``. ``on_sync`` begins its first attempt."""
        super().__init__(cluster, task_id, moving, cluster.myself.id, target_id)
        self.started_ms = self.created_ms
        self.stream_bytes = 0  # the size of the writes so far; ``outgoing.py`` adds to it
        self._poll_ms = 0  # when to try to start the snapshot
        self._snapshot_ms = 0  # when the snapshot started
        self._catch_up_by_ms = NEVER  # when to give up on a target that does not catch up
        self._paused_ms = 0  # when the handoff began
        self._pause_deadline_ms = NEVER  # when the pause ends, unless the target advances
        self._lag_bytes = 0  # the smallest lag of the target during the handoff

    def deadline(self) -> int | None:
        """Return the time at which the next ``Tick`` is due, or None if no timer runs."""
        if not self.is_running:
            return None
        if self.state is State.WAIT_BGSAVE_START:
            return self._poll_ms
        if self.state in _PAUSED:
            return self._pause_deadline_ms
        return min(self._timeout_at_ms(), self._catch_up_by_ms)

    def step(self, now_ms: int, event: Event) -> list[Outcome]:
        """Process a ``Tick``. Other events are left over from the links of an earlier import."""
        deadline_ms = self.deadline()
        if deadline_ms is not None and deadline_ms <= now_ms and isinstance(event, Tick):
            self._on_deadline(now_ms)
        return self._take_outcomes()

    def _on_deadline(self, now_ms: int) -> None:
        """Do what ``deadline`` has been waiting for."""
        if self.state is State.WAIT_BGSAVE_START:
            self._poll_ms = now_ms + CHILD_POLL_MS
            self._out.append(StartSnapshot())
        elif self.state is State.HANDOFF:
            self._fail(now_ms, "Write pause timeout: the target does not apply the last writes")
        elif self.state is State.STREAM_EOF:
            self._fail(now_ms, "Write pause timeout: the target has not claimed the slots")
        elif now_ms >= self._catch_up_by_ms:
            self._fail(now_ms, "Sync buffer drain timeout: the target does not catch up")
        elif self.state is State.SEND_BULK_AND_STREAM:
            self._fail(now_ms, f"{SNAPSHOT_FAILED}: timeout")
        else:
            channel = Channel.MAIN if self.state is State.SEND_STREAM else Channel.SNAPSHOT
            self._fail(now_ms, f"{channel.value} - Connection timeout")

    # The snapshot

    def on_sync(self, now_ms: int) -> list[Outcome]:
        """Begin an attempt, because the target has sent SYNC."""
        if self.state is State.FAILED:
            self.retries += 1
        self._set_state(State.WAIT_RDBCHANNEL)
        self.stream_bytes = 0
        self._catch_up_by_ms = NEVER
        self._last_io_ms = now_ms
        return [MigrationStarted(*self._identity(), self.retries), TellReplicas(self.report())]

    def on_snapshot_requested(self, now_ms: int) -> None:
        """Handle RDBCHANNEL: have the next ``Tick`` try to start the snapshot."""
        self._set_state(State.WAIT_BGSAVE_START)
        self.snapshot_state = SnapshotState.WAIT_BGSAVE_START
        self._poll_ms = now_ms

    def on_snapshot_started(self, now_ms: int) -> None:
        """Note that the child process runs, and that all later writes go to the stream."""
        self._set_state(State.SEND_BULK_AND_STREAM)
        self.snapshot_state = SnapshotState.TRANSFER
        self._snapshot_ms = self._last_io_ms = now_ms

    def on_snapshot_progress(self, now_ms: int, *, is_end: bool) -> None:
        """Note that a piece of the snapshot has been sent, or that no more will be."""
        self._last_io_ms = now_ms
        if is_end:
            self.snapshot_state = SnapshotState.COMPLETED
            if self.state is State.SEND_BULK_AND_STREAM:
                self._set_state(State.SEND_STREAM)

    # The handoff

    def on_ack(self, now_ms: int, target_state: State, applied_bytes: int) -> list[Outcome]:
        """Handle ACK, which says how much of the stream the target has applied."""
        lag_bytes = self.stream_bytes - applied_bytes
        if self.state in _STREAMING:
            self._last_io_ms = now_ms
            # While the target applies its buffer, its ACKs are too rare to keep a pause alive.
            if target_state is State.WAIT_STREAM_EOF:
                self._consider_handoff(now_ms, lag_bytes)
        if self.state is State.HANDOFF:
            self._continue_handoff(now_ms, lag_bytes)
        return self._take_outcomes()

    def _consider_handoff(self, now_ms: int, lag_bytes: int) -> None:
        lag_max_bytes = self.settings.cluster_slot_migration_handoff_max_lag_bytes
        if lag_bytes <= lag_max_bytes:
            self._out.append(HandoffStarted(*self._identity(), lag_bytes, lag_max_bytes))
            self._set_state(State.HANDOFF)
            self._paused_ms = now_ms
            self._note_progress(now_ms, lag_bytes)
            self._pause_writes()
        elif self._catch_up_by_ms == NEVER:
            # The target has emptied its buffer, but clients may write faster than it follows.
            timeout_ms = self.settings.cluster_slot_migration_sync_buffer_drain_timeout
            self._catch_up_by_ms = now_ms + max(timeout_ms, 2 * (now_ms - self._snapshot_ms))

    def _pause_writes(self) -> None:
        # A write that we accepted after STREAM-EOF would never reach the target.
        self._out.append(PauseForHandoff())

    def _continue_handoff(self, now_ms: int, lag_bytes: int) -> None:
        # Only a smaller lag restarts the timeout, and none does once the lag has reached 0.
        # So no sequence of ACKs can hold the pause for ever.
        if lag_bytes < self._lag_bytes:
            self._note_progress(now_ms, lag_bytes)
        if lag_bytes <= 0:
            self._end_stream()

    def _note_progress(self, now_ms: int, lag_bytes: int) -> None:
        self._lag_bytes = lag_bytes
        self._pause_deadline_ms = now_ms + self.settings.cluster_slot_migration_write_pause_timeout

    def _end_stream(self) -> None:
        # From now on, the target may claim the slots.
        self._set_state(State.STREAM_EOF)
        self._out.append(EndStream())

    def on_connection_lost(self, now_ms: int, channel: Channel) -> list[Outcome]:
        """Handle the loss of a connection that this attempt still needs."""
        # After STREAM-EOF the target closes the connection and claims the slots, in any order.
        if self.state is not State.STREAM_EOF:
            self._fail(now_ms, f"{channel.value} - Connection is closed")
        return self._take_outcomes()

    def on_view_changed(self, now_ms: int) -> list[Outcome]:
        """Complete the task if the target owns the slots now. Cancel it if it cannot go on."""
        myself, target = self.cluster.myself, self.cluster.nodes.get(self.target_id)
        if target is None:
            self._cancel(now_ms, "node deleted")
        elif self.state is State.STREAM_EOF and not without(self.slots, target.slots):
            self.write_pause_ms = now_ms - self._paused_ms
            self._complete()
            epoch = target.config_epoch
            self._out.append(MigrationCompleted(*self._identity(), epoch, self.write_pause_ms))
        elif without(self.slots, myself.slots):
            cause = "switching to replica" if myself.is_replica else "slots configuration updated"
            self._cancel(now_ms, cause)
        return self._take_outcomes()
