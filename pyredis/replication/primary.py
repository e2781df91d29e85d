"""The primary's side of replication: full and partial synchronization, then the stream.

A replica is an ordinary client session until it sends PSYNC. It then goes through the phases in
``attached_replica.py`` until it is online and receives the replication stream.

Replicas that ask at about the same time share one snapshot. A replica joins a running disk-based
snapshot if their requirements match, and a diskless snapshot is delayed by
``repl-diskless-sync-delay`` seconds so that more replicas can arrive (see ``diskless.py``).

The stream consists of the propagated commands in RESP, a SELECT wherever the database changes, and
a periodic PING. Every byte counts in the replication offset. A replica forwards the stream to its
own replicas unchanged; see ``Primary.pass_on``.

Model: Redis' ``replication.c``, ``syncCommand`` to ``replicationCron``; log lines are Redis' own.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from pyredis.engine.gates import Place, few_replicas
from pyredis.engine.limits import check_output
from pyredis.persistence.saver import ALL
from pyredis.protocol.resp import NO_REPLY, Error, encode_command
from pyredis.replication.attached_replica import AttachedReplica, Phase
from pyredis.replication.backlog import Backlog
from pyredis.replication.diskless import CHUNK_BYTES, Diskless

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from pyredis.clients.session import Session
    from pyredis.engine.engine import Engine
    from pyredis.persistence.saver import RdbFile, Saver
    from pyredis.ports.system import Input
    from pyredis.replication.history import History

PERIOD_MS: Final = 1000
PING: Final = encode_command((b"PING",))
GETACK: Final = encode_command((b"REPLCONF", b"GETACK", b"*"))
_NEWLINE: Final = b"\n"


class Primary:
    """The replicas of this server, and the producer of the replication stream that they receive."""

    kind = "replicas"

    def __init__(self, engine: Engine, saver: Saver, history: History) -> None:
        self.engine = engine
        self._saver = saver
        self._child = saver.child
        self.history = history
        self.backlog: Backlog | None = None
        self.replicas: dict[Session, AttachedReplica] = {}
        self.reset_stats()
        self.may_full_sync: Callable[[bool], str | None] = lambda has_history: None
        self.hands_over: Callable[[], bool] = lambda: False  # in FAILOVER: no PING is sent
        self.on_replica: Callable[[], None] = lambda: None
        self._selected = -1
        self._online: list[Session] = []
        self._holding: list[AttachedReplica] = []
        self._saves = False  # the running BGSAVE was started only for replicas
        self._alone_since_ms = engine.monotonic_ms
        self._pinged_ms = engine.monotonic_ms
        self._period_ms = -PERIOD_MS
        self._diskless = Diskless(self, saver)
        self._made_file: RdbFile | None = None  # for rdb-del-sync-files
        saver.ended.append(self._snapshot_ended)
        engine.cron_jobs.append(self.cron)
        engine.config.subscribe(("repl-backlog-size",), self._resize)
        engine.config.subscribe(("appendonly",), self.subscribe)
        engine.config.subscribe(("min-replicas-to-write", "min-replicas-max-lag"), self.count_good)

    def reset_stats(self) -> None:
        """Reset the counters, for CONFIG RESETSTAT."""
        self.full_syncs = self.partial_syncs = self.partial_refusals = 0
        self.sent_bytes = 0

    # The stream

    def take(self, db_index: int, wire: bytes, head: bytes = b"") -> None:
        """Append propagated commands (``wire``, in RESP) to the stream, after a SELECT if needed.

        ``head`` is written before that SELECT. Without a backlog there is no stream; the offset is
        then only incremented, so that WAITAOF can tell which writes are fsynced.
        """
        if self.backlog is None:
            self.history.offset += 1
        else:
            if db_index != self._selected:
                self._selected = db_index
                head += encode_command((b"SELECT", b"%d" % db_index))
            self.pass_on(head + wire if head else wire)
        writer = self.engine.running
        if writer is not None:
            writer.write_offset = self.history.offset

    def pass_on(self, wire: bytes) -> None:
        """Append bytes to the stream: advance the offset, and feed the backlog and the replicas."""
        self.history.offset += len(wire)
        if self.backlog is not None:
            self.backlog.append(wire)
        queue = self.engine.queue_output
        self.sent_bytes += len(wire) * len(self._online)
        for session in self._online:
            session.out.append(wire)
            if not session.queued:
                queue(session)
        for downstream in self._holding:
            downstream.held.append(wire)
            downstream.held_bytes += len(wire)

    def select_anew(self) -> None:
        """Force a SELECT before the next command, because a new replica has not seen the last."""
        self._selected = -1

    @property
    def selected(self) -> int:
        """The database that the stream has selected, -1 if none."""
        return self._selected

    def ensure_backlog(self) -> None:
        """Create the backlog if there is none. On a primary this also starts the stream."""
        if self.backlog is None:
            size = self.engine.config.repl_backlog_size
            self.backlog = Backlog(size, self.history.offset)
            self._alone_since_ms = self.engine.monotonic_ms
        self.subscribe()

    def drop_backlog(self) -> None:
        """Free the backlog, because further writes belong to another replication history."""
        self.backlog = None
        self.subscribe()

    def subscribe(self) -> None:
        """Subscribe to propagated commands on a primary with a backlog or AOF; else unsubscribe."""
        engine = self.engine
        wanted = engine.role == "master" and (self.backlog is not None or engine.config.appendonly)
        if wanted != (self in engine.feeds):
            if wanted:
                engine.feeds.append(self)
            else:
                engine.feeds.remove(self)
            engine.observe()

    # Synchronization requests

    def downstream(self, session: Session) -> AttachedReplica:
        """Return the replica state of a session, creating it on first use."""
        known = session.replica
        if not isinstance(known, AttachedReplica):
            known = session.replica = AttachedReplica(session, self.engine.monotonic_ms)
        return known

    def psync(self, session: Session, replid: str, offset: int, old: bool = False) -> Any:
        """Handle PSYNC: start a partial resync from the backlog, or else a full synchronization.

        Replies are written directly to the session, so this returns ``NO_REPLY``. ``old`` is true
        for SYNC, which always gets a full synchronization. Raises Error if the request is refused.
        """
        downstream = self.downstream(session)
        if session in self.replicas:
            return NO_REPLY
        if session.out or session.unsent_bytes:
            raise Error("ERR SYNC and PSYNC are invalid with pending output")
        if downstream.wants != ALL and "eof" not in downstream.capabilities:
            raise Error("ERR Filtered replica requires EOF capability")
        engine, log = self.engine, self.engine.log
        name = downstream.name
        log("notice", f"Replica {name} asks for synchronization")
        if not old:
            refusal = self.history.refusal(self.backlog, replid, offset)
            if not refusal:
                self._go_on(downstream, offset)
                return NO_REPLY
            if replid == "?":
                log("notice", f"Full resync requested by replica {name}")
            else:
                self.partial_refusals += 1
                if refusal.startswith("lack"):
                    log("notice", f"Unable to partial resync with replica {name} for {refusal}.")
                    if offset > self.history.offset:
                        log(
                            "warning",
                            f"Warning: replica {name} tried to PSYNC with an offset that is "
                            "greater than the master replication offset.",
                        )
                else:
                    log("notice", f"Partial resynchronization not accepted: {refusal}")
        reason = self.may_full_sync(replid != "?")
        if reason is not None:
            raise Error(reason)
        downstream.old = old
        self.full_syncs += 1
        self._attach(downstream, Phase.WAIT_START)
        if self.backlog is None:
            self.history.begin()
            self.ensure_backlog()
            log(
                "notice",
                f"Replication backlog created, my new replication IDs are '{self.history.replid}' "
                f"and '{self.history.replid2}'",
            )
        self._find_snapshot(downstream)
        engine.refresh(session)
        return NO_REPLY

    def _go_on(self, downstream: AttachedReplica, offset: int) -> None:
        assert self.backlog is not None
        data = self.backlog.since(offset)
        self.partial_syncs += 1
        name = b" " + self.history.replid.encode() if "psync2" in downstream.capabilities else b""
        downstream.session.out += (b"+CONTINUE%b\r\n" % name, data)
        self._attach(downstream, Phase.ONLINE)
        self.engine.log(
            "notice",
            f"Partial resynchronization request from {downstream.name} accepted. Sending "
            f"{len(data)} bytes of backlog starting from offset {offset}.",
        )

    def _attach(self, downstream: AttachedReplica, phase: Phase) -> None:
        downstream.acked_ms = downstream.since_ms = self.engine.monotonic_ms
        for each in self.replicas.values():
            if each.port and (each.host, each.port) == (downstream.host, downstream.port):
                # Probably the same replica, back after a host failure that left its connection
                # open. Ignore the old connection until its next ACK, or WAIT would count both.
                each.heard = False
        self.replicas[downstream.session] = downstream
        self._enter(downstream, phase)
        self.engine.refresh(downstream.session)
        if self.engine.config.repl_disable_tcp_nodelay:
            self.engine.bundle_output(downstream.session)
        self.count_good()
        self.on_replica()

    def _enter(self, downstream: AttachedReplica, phase: Phase) -> None:
        downstream.phase = phase
        everyone = self.replicas.values()
        self._holding = [
            each
            for each in everyone
            if each.phase in (Phase.WAIT_END, Phase.SEND) or each.starts_on_ack
        ]
        self._online = [
            each.session
            for each in everyone
            if each.phase is Phase.ONLINE and not each.starts_on_ack
        ]
        self._pin()

    def _pin(self) -> None:
        """Pin the bytes buffered for synchronizing replicas in the backlog, which shares them."""
        if self.backlog is not None:
            most = max((each.held_bytes for each in self._holding), default=None)
            self.backlog.pin(None if most is None else self.history.offset + 1 - most)

    def _find_snapshot(self, downstream: AttachedReplica) -> None:
        """Attach a replica to a running snapshot, start one, or leave it waiting for ``cron``."""
        config, log = self.engine.config, self.engine.log
        purpose = self._child.purpose
        if purpose == "rdb":
            mate = next(
                (
                    each
                    for each in self.replicas.values()
                    if each.phase is Phase.WAIT_END
                    and not each.by_stream
                    and each.capabilities <= downstream.capabilities
                    and each.wants == downstream.wants
                ),
                None,
            )
            if mate is None:
                log(
                    "notice",
                    "Can't attach the replica to the current BGSAVE. Waiting for next BGSAVE "
                    "for SYNC",
                )
                return
            downstream.held, downstream.held_bytes = mate.held.copy(), mate.held_bytes
            self._promise(downstream, self.history.offset - mate.held_bytes)
            log("notice", "Waiting for end of BGSAVE for SYNC")
        elif purpose == "sync":
            log("notice", "Current BGSAVE has socket target. Waiting for next BGSAVE for SYNC")
        elif self._may_stream([downstream]) and (
            config.repl_diskless_sync_delay or self._diskless.was_lately()
        ):
            log("notice", "Delay next BGSAVE for diskless SYNC")
        elif purpose:
            log(
                "notice",
                "No BGSAVE in progress, but another BG operation is active. BGSAVE for "
                "replication delayed",
            )
        else:
            self._start_snapshot([downstream])

    def _promise(self, downstream: AttachedReplica, offset: int) -> None:
        """Send +FULLRESYNC with the snapshot's ID and offset, and move the replica to WAIT_END."""
        if not downstream.old:
            line = f"+FULLRESYNC {self.history.replid} {offset}\r\n"
            downstream.session.out.append(line.encode())
            self.engine.queue_output(downstream.session)
        self._enter(downstream, Phase.WAIT_END)

    # Snapshots

    def _start_snapshot(self, waiting: list[AttachedReplica]) -> None:
        """Start one snapshot for the ``waiting`` replicas, which all request the same content."""
        engine, log = self.engine, self.engine.log
        streams = self._may_stream(waiting)
        target = "replicas sockets" if streams else "disk"
        log("notice", f"Starting BGSAVE for SYNC with target: {target}")
        self.select_anew()
        if not (self._diskless.start(waiting) if streams else self._saver.start()):
            log("warning", "BGSAVE for replication failed")
            for each in waiting:
                each.session.out.append(b"-ERR BGSAVE failed, replication can't continue\r\n")
                engine.queue_output(each.session)
                engine.close(each.session)
                self.forget(each.session)
            return
        self._saves = not streams
        if self._saver.running is not None:
            self._made_file = self._saver.running.file
        for each in waiting:
            each.by_stream = streams
            self._promise(each, self.history.offset)
            if streams:
                each.session.refill = self._diskless.pump
        if streams:
            self._diskless.pump()

    def _may_stream(self, waiting: list[AttachedReplica]) -> bool:
        """Return whether these replicas get a diskless snapshot.

        A filtered snapshot is always diskless, because it must not replace the RDB file.
        """
        wanted = self.engine.config.repl_diskless_sync or waiting[0].wants != ALL
        return wanted and all("eof" in each.capabilities for each in waiting)

    def _snapshot_ended(self, made: RdbFile | None) -> None:
        """Send the finished RDB file to the waiting replicas. ``made`` is None on failure."""
        engine = self.engine
        self._saves = False
        for each in list(self.replicas.values()):
            if each.phase is not Phase.WAIT_END or each.by_stream:
                continue
            if made is None:
                engine.log("warning", "SYNC failed. BGSAVE child returned an error")
                engine.kill(each.session)
                continue
            try:
                file = made.open()
            except OSError as error:
                engine.log(
                    "warning",
                    f"SYNC failed. Can't open/stat DB after BGSAVE: {error.strerror}",
                )
                engine.kill(each.session)
                continue
            self._enter(each, Phase.SEND)
            self._send_file(each, file)
        self.serve_waiting()

    def _send_file(self, downstream: AttachedReplica, file: Input) -> None:
        engine, session = self.engine, downstream.session
        pieces = self._pieces_of(downstream, file)

        def source() -> None:
            try:
                piece = next(pieces, None)
            except OSError as error:
                engine.log("warning", f"Read error sending DB to replica: {error.strerror}")
                engine.kill(session)
                return
            if piece is None:
                session.refill = None
                self._go_online(downstream)
            else:
                self.sent_bytes += len(piece)
                session.out.append(piece)
                engine.queue_output(session)

        session.refill = source
        source()

    def _pieces_of(self, downstream: AttachedReplica, file: Input) -> Iterator[bytes]:
        try:
            left = file.size
            yield b"$%d\r\n" % left
            while left and downstream.session in self.replicas:
                piece = file.read(min(left, CHUNK_BYTES))
                if not piece:
                    raise OSError(0, "premature EOF")
                left -= len(piece)
                yield piece
        finally:
            file.close()

    def await_ack(self, downstream: AttachedReplica) -> None:
        """Mark a replica's diskless transfer as complete. Its first ACK then starts the stream."""
        downstream.starts_on_ack = True
        downstream.acked_ms = self.engine.monotonic_ms
        self._enter(downstream, Phase.ONLINE)
        if downstream.heard or downstream.rdb_only:  # the ACK may precede the child's exit
            self._go_online(downstream)

    def _go_online(self, downstream: AttachedReplica) -> None:
        """Start the stream to a replica after its snapshot, beginning with the buffered writes."""
        session = downstream.session
        downstream.starts_on_ack = False
        if downstream.rdb_only:
            self.engine.log(
                "notice", f"RDB transfer completed, {downstream.name} wanted nothing else"
            )
            self.engine.close(session)
            return
        downstream.acked_ms = self.engine.monotonic_ms
        self._enter(downstream, Phase.ONLINE)
        session.out += downstream.held
        downstream.held, downstream.held_bytes = [], 0
        self.engine.queue_output(session)
        self.count_good()
        self.engine.log("notice", f"Synchronization with replica {downstream.name} succeeded")

    # Acknowledgements and disconnection

    def acknowledge(self, session: Session, offset: int, fsynced: int | None) -> None:
        """Handle REPLCONF ACK: record the offsets that a replica has applied and fsynced."""
        downstream = self.replicas.get(session)
        if downstream is None:
            return
        # Differs from Redis: an offset beyond our own would confirm writes that are yet to come.
        sent = self.history.offset
        downstream.acked_offset = max(downstream.acked_offset, min(offset, sent))
        downstream.has_aof = fsynced is not None
        if fsynced is not None:
            downstream.fsynced_offset = max(downstream.fsynced_offset, min(fsynced, sent))
        downstream.acked_ms = self.engine.monotonic_ms
        downstream.heard = True
        if downstream.starts_on_ack and downstream.phase is Phase.ONLINE:
            self._go_online(downstream)
        self.count_good()
        self.engine.serving.confirmed = True

    def forget(self, session: Session) -> None:
        """Remove a disconnected replica, and stop a snapshot that is no longer needed."""
        downstream = self.replicas.pop(session, None)
        if downstream is None:
            return
        session.refill = None
        downstream.starts_on_ack = False
        downstream.held, downstream.held_bytes = [], 0
        self._enter(downstream, Phase.NONE)
        self.engine.log("notice", f"Connection with replica {downstream.name} lost.")
        if not self.replicas:
            self._alone_since_ms = self.engine.monotonic_ms
        if self._saves and not any(each.phase is Phase.WAIT_END for each in self.replicas.values()):
            self._saves = False
            if not self.engine.config.save:
                self.engine.log("notice", "No replica waits for the snapshot any more: killing it.")
                self._saver.kill_child()
        if downstream.by_stream:
            self._diskless.lost_one()
        self.count_good()
        self.engine.serving.confirmed = True

    def log_lagging_replicas(self) -> None:
        """Log, at shutdown, which replicas have not acknowledged the whole stream."""
        log, offset = self.engine.log, self.history.offset
        in_sync = 0
        for each in self.replicas.values():
            if each.acked_offset == offset:
                in_sync += 1
                continue
            log(
                "notice",
                f"Lagging replica {each.name} reported offset {offset - each.acked_offset} behind "
                f"master, lag={each.lag_s(self.engine.monotonic_ms)}, state={each.phase.shown}.",
            )
        if self.replicas:
            log(
                "notice",
                f"{in_sync} of {len(self.replicas)} replicas are in sync when shutting down.",
            )

    def disconnect_all(self) -> None:
        """Disconnect all replicas, so that they resynchronize after a change of replication ID."""
        for session in list(self.replicas):
            self.engine.kill(session)

    # Counting replicas

    def count_acked(self, offset: int) -> int:
        """Return the number of online replicas that have acknowledged ``offset``, for WAIT.

        Differs from Redis: a replica that has sent no ACK yet does not count even if ``offset`` is
        0, because it may still be loading its snapshot.
        """
        return sum(
            each.phase is Phase.ONLINE and each.heard and each.acked_offset >= offset
            for each in self.replicas.values()
        )

    def count_fsynced(self, offset: int) -> int:
        """Return the number of online replicas that have fsynced ``offset`` to their AOF."""
        return sum(
            each.phase is Phase.ONLINE and each.fsynced_offset >= offset
            for each in self.replicas.values()
        )

    @property
    def good(self) -> int:
        """The number of online replicas that have sent an ACK within ``min-replicas-max-lag``."""
        monotonic_ms, limit_s = self.engine.monotonic_ms, self.engine.config.min_replicas_max_lag
        return sum(
            each.phase is Phase.ONLINE and each.lag_s(monotonic_ms) <= limit_s
            for each in self.replicas.values()
        )

    def count_good(self) -> None:
        """Refuse writes while there are too few good replicas (min-replicas-to-write)."""
        engine, config = self.engine, self.engine.config
        wanted = config.min_replicas_to_write if config.min_replicas_max_lag else 0
        lacking = bool(wanted) and engine.role == "master" and self.good < wanted
        engine.set_gate(Place.REPLICAS, few_replicas, lacking)

    # Periodic tasks

    def cron(self) -> None:
        """Run periodic tasks: output limits, pings, timeouts, delayed snapshots, backlog expiry.

        Output limits are checked on every call, the rest once a second.
        """
        engine = self.engine
        for session in list(self.replicas):
            check_output(engine, session)  # includes writes buffered during a full sync
        monotonic_ms = engine.monotonic_ms
        if monotonic_ms - self._period_ms < PERIOD_MS:
            return
        self._period_ms = monotonic_ms
        self._ping(monotonic_ms)
        if self.replicas:
            self._drop_silent(monotonic_ms)
            self.count_good()
        elif self.backlog is not None and engine.role == "master":
            ttl_s = engine.config.repl_backlog_ttl
            if ttl_s and monotonic_ms - self._alone_since_ms > ttl_s * 1000:
                # Without a backlog the offset no longer counts bytes, so the ID must change.
                self.history.begin()
                self.drop_backlog()
                engine.log(
                    "notice",
                    f"Replication backlog freed after {ttl_s} seconds without connected replicas.",
                )
        self.serve_waiting()
        if self._made_file is not None and not any(
            each.phase in (Phase.WAIT_START, Phase.WAIT_END, Phase.SEND)
            for each in self.replicas.values()
        ):
            self._saver.remove_sync_file("used to feed replicas", self._made_file)
            self._made_file = None

    def _ping(self, monotonic_ms: int) -> None:
        engine = self.engine
        period_ms = engine.config.repl_ping_replica_period * 1000
        if engine.role == "master" and monotonic_ms - self._pinged_ms >= period_ms:
            self._pinged_ms = monotonic_ms  # the timer also runs without replicas, as in Redis
            if self.replicas and not self.hands_over():
                self.pass_on(PING)
        for each in self.replicas.values():
            if each.phase is Phase.WAIT_START or (
                each.phase is Phase.WAIT_END and not each.by_stream
            ):
                each.session.out.append(_NEWLINE)  # a keep-alive; not counted in the offset
                engine.queue_output(each.session)

    def _drop_silent(self, monotonic_ms: int) -> None:
        limit_ms = self.engine.config.repl_timeout * 1000
        for each in list(self.replicas.values()):
            if each.old or monotonic_ms - each.acked_ms <= limit_ms:
                continue
            if each.phase is Phase.ONLINE:
                kind = "streaming sync"
            elif each.phase is Phase.WAIT_END and each.by_stream and each.session.unsent_bytes:
                kind = "full sync"  # the replica is not reading the snapshot
            else:
                continue
            self.engine.log("warning", f"Disconnecting timedout replica ({kind}): {each.name}")
            self.engine.kill(each.session)

    def serve_waiting(self) -> None:
        """Start a snapshot for waiting replicas, unless a child process runs or a delay applies."""
        engine, config = self.engine, self.engine.config
        waiting = [each for each in self.replicas.values() if each.phase is Phase.WAIT_START]
        if not waiting or self._child.purpose or self._diskless.running:
            return
        waiting = [each for each in waiting if each.wants == waiting[0].wants]
        if self._may_stream(waiting):
            most = config.repl_diskless_sync_max_replicas
            oldest_ms = min(each.since_ms for each in waiting)
            waited_ms = engine.monotonic_ms - oldest_ms
            enough = bool(most) and len(waiting) >= most
            if not enough and waited_ms < config.repl_diskless_sync_delay * 1000:
                return
            if self._diskless.was_lately():
                return
        self._start_snapshot(waiting)

    def _resize(self) -> None:
        if self.backlog is not None:
            self.backlog.resize(self.engine.config.repl_backlog_size)

    @property
    def backlog_bytes(self) -> int:
        """The number of bytes in the backlog."""
        return self.backlog.length if self.backlog is not None else 0

    @property
    def buffer_bytes(self) -> int:
        """The total size of the replicas' output buffers, in bytes, not counting the backlog."""
        return sum(
            each.session.output_bytes() + each.session.unsent_bytes
            for each in self.replicas.values()
        )

    def not_counted_bytes(self) -> int:
        """Return the bytes exempt from ``maxmemory``: replica buffers and the backlog's excess."""
        excess = self.backlog_bytes - self.engine.config.repl_backlog_size
        return self.buffer_bytes + max(0, excess)
