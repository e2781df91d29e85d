"""The snapshots of full synchronizations: when one starts, who shares it, and how it is sent.

This module takes a replica from WAIT_START to ONLINE; ``attached_replica.py`` lists the phases. A
*disk-based* snapshot is an ordinary BGSAVE, whose file is sent once it is complete. A *diskless*
snapshot goes straight to the sockets (``diskless.py``).

Replicas that ask at about the same time share one snapshot. A replica joins a running disk-based
snapshot if their requirements match. No replica can join a diskless snapshot, so its start is
delayed by ``repl-diskless-sync-delay`` seconds, in which more replicas can arrive.

Model: Redis' ``startBgsaveForReplication``, ``updateSlavesWaitingBgsave`` and ``sendBulkToSlave``.
"""

from typing import TYPE_CHECKING

from pyredis.persistence.saver import ALL
from pyredis.replication.attached_replica import AttachedReplica, Phase
from pyredis.replication.downstream.diskless import CHUNK_BYTES, Diskless

if TYPE_CHECKING:
    from collections.abc import Iterator

    from pyredis.base.interfaces.system import Input
    from pyredis.persistence.saver import RdbFile, Saver
    from pyredis.replication.primary import Primary


class OutgoingSnapshots:
    """Provides a snapshot for each replica that needs a full synchronization."""

    def __init__(self, primary: Primary, saver: Saver) -> None:
        self._primary = primary
        self._engine = primary.engine
        self._saver = saver
        self._child = saver.child
        self._diskless = Diskless(primary, saver)
        self._bgsave_is_for_replicas = False  # the running BGSAVE was started only for replicas
        self._sync_file: RdbFile | None = None  # the last snapshot's file, for rdb-del-sync-files
        saver.on_save_end.append(self._snapshot_ended)

    # Starting or joining a snapshot

    def request(self, replica: AttachedReplica) -> None:
        """Attach a replica to a running snapshot, start one, or leave it for ``start_if_due``."""
        config, log = self._engine.config, self._engine.log
        # Diskless snapshots also start at least ``repl-diskless-sync-period`` seconds apart.
        is_delayed = config.repl_diskless_sync_delay or self._diskless.started_recently()
        if self._child.purpose == "rdb":  # A child process is writing an RDB file.
            self._join_running_snapshot(replica)
        elif self._child.has_stream:
            log(
                "notice",
                "The replica waits for the next snapshot, since the current one is diskless.",
            )
        elif self._is_diskless([replica]) and is_delayed:
            log("notice", "Delay next BGSAVE for diskless SYNC")
        elif self._child.purpose:  # Only one child process may run at a time.
            log(
                "notice",
                "The replica's snapshot has to wait until another child process ends.",
            )
        else:
            self._start_snapshot([replica])

    def _join_running_snapshot(self, replica: AttachedReplica) -> None:
        """Let a replica share the RDB file that is being written for another one, if it can."""
        for other in self._primary.in_phase(Phase.WAIT_END):
            if replica.can_share_snapshot_of(other):
                # The other replica's buffer holds all writes since the snapshot began.
                replica.buffered = other.buffered.copy()
                replica.buffered_bytes = other.buffered_bytes
                self._send_fullresync(replica, self._primary.history.offset - other.buffered_bytes)
                self._engine.log("notice", "Waiting for end of BGSAVE for SYNC")
                return
        self._engine.log(
            "notice",
            "The replica waits for the next snapshot, since it cannot share the current one.",
        )

    def _send_fullresync(self, replica: AttachedReplica, offset: int) -> None:
        """Send +FULLRESYNC with the snapshot's ID and offset, and move the replica to WAIT_END."""
        if not replica.uses_sync:
            line = f"+FULLRESYNC {self._primary.history.replid} {offset}\r\n"
            replica.session.out.append(line.encode())
            self._engine.queue_output(replica.session)
        self._primary.set_phase(replica, Phase.WAIT_END)

    def start_if_due(self) -> None:
        """Start a snapshot for waiting replicas, unless a child process runs or a delay applies."""
        waiting = self._primary.in_phase(Phase.WAIT_START)
        if not waiting or self._child.purpose or self._child.has_stream:
            return
        # One snapshot serves all replicas that want the same parts of the data as the first.
        waiting = [
            replica for replica in waiting if replica.snapshot_parts == waiting[0].snapshot_parts
        ]
        if not (self._is_diskless(waiting) and self._waits_for_more_replicas(waiting)):
            self._start_snapshot(waiting)

    def _waits_for_more_replicas(self, waiting: list[AttachedReplica]) -> bool:
        """Return whether to delay a diskless snapshot, which no replica can join once it runs."""
        config = self._engine.config
        max_replicas = config.repl_diskless_sync_max_replicas  # 0 means no limit
        has_enough = max_replicas > 0 and len(waiting) >= max_replicas
        waited_ms = self._engine.monotonic_ms - min(replica.since_ms for replica in waiting)
        is_delay_over = waited_ms >= config.repl_diskless_sync_delay * 1000
        return self._diskless.started_recently() or not (has_enough or is_delay_over)

    def _start_snapshot(self, waiting: list[AttachedReplica]) -> None:
        """Start one snapshot for the ``waiting`` replicas, which all request the same content."""
        engine, log = self._engine, self._engine.log
        is_diskless = self._is_diskless(waiting)
        target = "replicas sockets" if is_diskless else "disk"
        log("notice", f"Starting BGSAVE for SYNC with target: {target}")
        self._primary.force_select()
        has_started = self._diskless.start(waiting) if is_diskless else self._saver.start()
        if not has_started:
            log("warning", "BGSAVE for replication failed")
            for replica in waiting:
                replica.session.out.append(b"-ERR BGSAVE failed, replication can't continue\r\n")
                engine.queue_output(replica.session)
                engine.close(replica.session)
                self._primary.remove_replica(replica.session)
            return
        self._bgsave_is_for_replicas = not is_diskless
        if self._saver.running is not None:
            self._sync_file = self._saver.running.file
        for replica in waiting:
            replica.is_diskless = is_diskless
            self._send_fullresync(replica, self._primary.history.offset)
            if is_diskless:  # ``refill`` is called whenever the session has sent all its output.
                replica.session.refill = self._diskless.pump
        if is_diskless:
            self._diskless.pump()

    def _is_diskless(self, waiting: list[AttachedReplica]) -> bool:
        """Return whether these replicas get a diskless snapshot.

        A snapshot of only a part of the data is always diskless: it must not replace the RDB file.
        """
        wanted = self._engine.config.repl_diskless_sync or waiting[0].snapshot_parts != ALL
        return wanted and all(replica.supports_diskless for replica in waiting)

    # Sending the RDB file

    def _snapshot_ended(self, rdb: RdbFile | None) -> None:
        """Send the finished RDB file to the waiting replicas. ``rdb`` is None on failure."""
        engine = self._engine
        self._bgsave_is_for_replicas = False
        for replica in self._primary.in_phase(Phase.WAIT_END):
            if replica.is_diskless:
                continue
            if rdb is None:
                engine.log("warning", "SYNC failed. BGSAVE child returned an error")
                engine.kill(replica.session)
                continue
            try:
                file = rdb.open()
            except OSError as error:
                text = f"SYNC failed. Can't open/stat DB after BGSAVE: {error.strerror}"
                engine.log("warning", text)
                engine.kill(replica.session)
                continue
            self._primary.set_phase(replica, Phase.SEND)
            self._send_file(replica, file)
        self.start_if_due()

    def _send_file(self, replica: AttachedReplica, file: Input) -> None:
        """Send an RDB file one chunk at a time, so that it is never in memory as a whole."""
        engine, session = self._engine, replica.session
        chunks = self._file_chunks(replica, file)

        def send_next_chunk() -> None:
            try:
                chunk = next(chunks, None)
            except OSError as error:
                engine.log("warning", f"Read error sending DB to replica: {error.strerror}")
                engine.kill(session)
                return
            if chunk is None:
                session.refill = None
                self.go_online(replica)
            else:
                self._primary.sent_bytes += len(chunk)
                session.out.append(chunk)
                engine.queue_output(session)

        session.refill = send_next_chunk  # called whenever the session has sent all its output
        send_next_chunk()

    def _file_chunks(self, replica: AttachedReplica, file: Input) -> Iterator[bytes]:
        try:
            left = file.size
            yield b"$%d\r\n" % left  # The file's length comes first.
            while left and replica.session in self._primary.replicas:
                chunk = file.read(min(left, CHUNK_BYTES))
                if not chunk:
                    raise OSError(0, "premature EOF")
                left -= len(chunk)
                yield chunk
        finally:
            file.close()

    # From the snapshot to the stream

    def await_ack(self, replica: AttachedReplica) -> None:
        """Mark a replica's diskless transfer as complete. Its first ACK then starts the stream.

        As in Redis, the phase is ONLINE already. But writes stay buffered until that ACK, because
        the replica recognizes the snapshot's end marker only if no bytes follow it.
        """
        replica.starts_on_ack = True
        replica.acked_ms = self._engine.monotonic_ms
        self._primary.set_phase(replica, Phase.ONLINE)
        # A fast replica has sent its ACK already, and a tool that wants only the RDB sends none.
        if replica.has_acked or replica.rdb_only:
            self.go_online(replica)

    def go_online(self, replica: AttachedReplica) -> None:
        """Start the stream to a replica after its snapshot, beginning with the buffered writes."""
        session = replica.session
        replica.starts_on_ack = False
        if replica.rdb_only:
            self._engine.log(
                "notice", f"RDB transfer completed, {replica.name} requested only the RDB file"
            )
            self._engine.close(session)
            return
        replica.acked_ms = self._engine.monotonic_ms
        self._primary.set_phase(replica, Phase.ONLINE)
        session.out += replica.buffered
        self._primary.sent_bytes += replica.buffered_bytes
        replica.buffered = []
        replica.buffered_bytes = 0
        self._engine.queue_output(session)
        self._primary.acks.check_min_replicas()
        self._engine.log("notice", f"Synchronization with replica {replica.name} succeeded")

    # Cleaning up

    def on_replica_lost(self, replica: AttachedReplica) -> None:
        """Stop the snapshot of a replica that has been removed, unless it is still needed."""
        if self._bgsave_is_for_replicas and not self._primary.in_phase(Phase.WAIT_END):
            self._bgsave_is_for_replicas = False
            if not self._engine.config.save:  # Otherwise the file is useful as a regular save.
                self._engine.log(
                    "notice",
                    "No replica is waiting for the snapshot any more: killing the child process.",
                )
                self._saver.kill_child()
        if replica.is_diskless:
            self._diskless.on_replica_lost()

    def remove_unused_file(self) -> None:
        """Apply ``rdb-del-sync-files`` to the last snapshot's file, once no replica needs it."""
        syncing = self._primary.in_phase(Phase.WAIT_START, Phase.WAIT_END, Phase.SEND)
        if self._sync_file is not None and not syncing:
            self._saver.remove_sync_file("used to feed replicas", self._sync_file)
            self._sync_file = None
