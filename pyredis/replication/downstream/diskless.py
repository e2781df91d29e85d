"""Diskless replication: sends a snapshot straight to the replicas, without an RDB file.

A child process writes the snapshot to a pipe, and the server forwards it at the speed of the
slowest replica. The length is not known in advance, so a random marker precedes and follows the
data. The replication stream starts only after the replica's first acknowledgement, which proves
that the replica has seen the end marker.
"""

from typing import TYPE_CHECKING, Final

from pyredis.replication.attached_replica import AttachedReplica

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import ChildEnd, Report, Write
    from pyredis.persistence.saver import Saver
    from pyredis.replication.primary import Primary

CHUNK_BYTES: Final = 1 << 18
STREAM_TITLE: Final = "redis-rdb-to-slaves"
_MARK_BYTES: Final = 20


class Diskless:
    """The diskless transfer of a primary: at most one at a time, shared by several replicas."""

    def __init__(self, primary: Primary, saver: Saver) -> None:
        self._primary = primary
        self._engine = primary.engine
        self._saver = saver
        self._child = saver.child
        self.running = False  # the child is running, or the pipe is not yet drained
        self._pipe_ended = False
        self._succeeded: bool | None = None  # the child's result; None while it runs
        self._began_ms: int | None = None  # when the last such snapshot began

    def started_recently(self) -> bool:
        """Return whether a diskless snapshot began within ``repl-diskless-sync-period``."""
        period_ms = self._engine.config.repl_diskless_sync_period * 1000
        return self._began_ms is not None and self._engine.monotonic_ms - self._began_ms < period_ms

    def start(self, waiting: list[AttachedReplica]) -> bool:
        """Start a snapshot for the ``waiting`` replicas. Return False if the fork fails.

        The replicas must all request the same content.
        """
        engine = self._engine
        mark = f"{engine.rng.getrandbits(8 * _MARK_BYTES):0{2 * _MARK_BYTES}x}".encode()
        saver = self._saver
        parts = waiting[0].snapshot_parts

        def job(process_id: int, report: Report, write: Write) -> bool:
            write(b"$EOF:%b\r\n" % mark)
            for chunk in saver.chunks(report, parts=parts, copy=self._child.copy):
                write(chunk)
            write(mark)
            return True

        try:
            process_id = self._child.start_stream("sync", STREAM_TITLE, job, self._child_ended)
        except OSError as error:
            engine.log("warning", f"Can't save in background: fork: {error.strerror}")
            return False
        engine.log("notice", f"Background RDB transfer started by pid {process_id}")
        self.running = True
        self._pipe_ended = False
        self._succeeded = None
        self._began_ms = engine.monotonic_ms
        self._child.watch_stream(self.pump)
        return True

    def _recipients(self) -> list[AttachedReplica]:
        return [
            replica for replica in self._primary.replicas.values() if replica.is_receiving_diskless
        ]

    def pump(self) -> None:
        """Forward data from the pipe to the replicas while all their output buffers are empty."""
        child = self._child
        while self.running and not self._pipe_ended:
            recipients = self._recipients()
            if not recipients:
                return
            if any(replica.session.out or replica.session.unsent_bytes for replica in recipients):
                child.watch_stream(None)  # each session calls pump once it is drained
                return
            data = child.read_stream(CHUNK_BYTES)
            if data is None:
                child.watch_stream(self.pump)
                return
            if not data:
                child.watch_stream(None)
                self._pipe_ended = True
                self._engine.log(
                    "notice",
                    "Diskless rdb transfer, done reading from pipe, "
                    f"{len(recipients)} replicas still up.",
                )
                break
            self._primary.sent_bytes += len(data) * len(recipients)
            for recipient in recipients:
                recipient.acked_ms = self._engine.monotonic_ms  # progress restarts its timeout
                recipient.session.out.append(data)
                self._engine.queue_output(recipient.session)
        self._finish()

    def _child_ended(self, end: ChildEnd) -> None:
        """Handle the exit of the child process. The pipe may still hold unread data."""
        self._succeeded = end.succeeded
        self._saver.on_child_exit()
        if end.succeeded:
            self._engine.log("notice", "Background RDB transfer terminated with success")
        elif end.signal:
            self._engine.log("warning", f"Background transfer terminated by signal {end.signal}")
        else:
            self._engine.log("warning", "Background transfer error")
        if not end.succeeded:
            self._pipe_ended = True
        self._finish()

    def _finish(self) -> None:
        """Complete the transfer if the child process has exited and the pipe is drained."""
        if not self.running or self._succeeded is None:
            return
        if not self._pipe_ended and self._recipients():
            return
        self.running = False
        for recipient in self._recipients():
            recipient.session.refill = None
            if not self._succeeded:
                self._engine.log(
                    "warning", f"Closing replica {recipient.name}: its diskless transfer failed"
                )
                self._engine.kill(recipient.session)
                continue
            self._engine.log(
                "notice",
                f"Streamed RDB transfer with replica {recipient.name} succeeded. The command "
                "stream begins after its first acknowledgement.",
            )
            self._primary.snapshots.await_ack(recipient)
        self._child.close_stream()
        self._primary.snapshots.start_if_due()

    def on_replica_lost(self) -> None:
        """Handle the loss of a replica in the transfer. Kill the child if it was the last one."""
        if not self.running:
            return
        if self._recipients():
            self.pump()  # All other replicas may have been waiting for the lost replica.
            return
        self._child.watch_stream(None)
        self._pipe_ended = True
        # Once the child has exited, any running child belongs to another task.
        if self._succeeded is None:
            self._engine.log(
                "notice", "Diskless rdb transfer, last replica dropped, killing fork child."
            )
            self._child.kill()
        self._finish()
