"""The primary's side: replicas come, get a copy or the missing bytes, and then the stream.

A replica is an ordinary session until it says PSYNC. Then it goes through the phases of
``downstream.py``, until it gets the stream.

Replicas that ask together share one snapshot: one whose snapshot has begun with the same needs
is joined, and a snapshot that goes straight to the replicas (*diskless*) is put off for
``repl-diskless-sync-delay`` seconds to let others come: see ``diskless.py``.

The stream is what the feeds get: commands in RESP, SELECT where the database changes, PING now
and then. Every byte counts in the offset. Sub-replicas of a replica get what it got itself,
unchanged; see ``pass_on``.

Model: Redis' ``replication.c``, ``syncCommand`` to ``replicationCron``; log lines are Redis' own.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from pyredis.engine.gates import Place, few_replicas
from pyredis.engine.limits import check_output
from pyredis.persistence.saver import ALL
from pyredis.protocol.resp import NO_REPLY, Error, encode_command
from pyredis.replication.backlog import Backlog
from pyredis.replication.diskless import CHUNK_BYTES, Diskless
from pyredis.replication.downstream import AttachedReplica, Phase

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
    """All replicas of this server. It is the feed that makes the stream."""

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
        self.hands_over: Callable[[], bool] = lambda: False  # the stream must come to its end
        self.on_replica: Callable[[], None] = lambda: None
        self._selected = -1
        self._online: list[Session] = []
        self._holding: list[AttachedReplica] = []
        self._saves = False  # the saver's child works for replicas only
        self._alone_since_ms = engine.steady_ms
        self._pinged_ms = engine.steady_ms
        self._period_ms = -PERIOD_MS
        self._diskless = Diskless(self, saver)
        self._made_file: RdbFile | None = None  # it is there for replicas alone, perhaps
        saver.ended.append(self._snapshot_ended)
        engine.cron_jobs.append(self.cron)
        engine.config.subscribe(("repl-backlog-size",), self._resize)
        engine.config.subscribe(("appendonly",), self.subscribe)
        engine.config.subscribe(("min-replicas-to-write", "min-replicas-max-lag"), self.count_good)

    def reset_stats(self) -> None:
        """CONFIG RESETSTAT."""
        self.full_syncs = self.partial_syncs = self.partial_refusals = 0
        self.sent_bytes = 0

    # The stream

    def take(self, db_index: int, wire: bytes, head: bytes = b"") -> None:
        """Commands of ours, for all replicas.

        Without a backlog there is no stream; the offset only counts, so that WAITAOF can say
        what is on the medium.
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
        """The stream has grown by these bytes."""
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
        """Whoever joins knows no selected database, so the next command says it again."""
        self._selected = -1

    @property
    def selected(self) -> int:
        """The database that the stream has selected, -1 if none."""
        return self._selected

    def ensure_backlog(self) -> None:
        """Begin to keep the stream, and to make one where that is up to us."""
        if self.backlog is None:
            size = self.engine.config.repl_backlog_size
            self.backlog = Backlog(size, self.history.offset)
            self._alone_since_ms = self.engine.steady_ms
        self.subscribe()

    def drop_backlog(self) -> None:
        """Keep nothing: what is to come belongs to another history."""
        self.backlog = None
        self.subscribe()

    def subscribe(self) -> None:
        """Listen to the effects of commands, if they are to make a stream: not on a replica."""
        engine = self.engine
        wanted = engine.role == "master" and (self.backlog is not None or engine.config.appendonly)
        if wanted != (self in engine.feeds):
            if wanted:
                engine.feeds.append(self)
            else:
                engine.feeds.remove(self)
            engine.observe()

    # A replica comes

    def downstream(self, session: Session) -> AttachedReplica:
        """What is known of a session that talks like a replica."""
        known = session.replica
        if not isinstance(known, AttachedReplica):
            known = session.replica = AttachedReplica(session, self.engine.steady_ms)
        return known

    def psync(self, session: Session, replid: str, offset: int, old: bool = False) -> Any:
        """PSYNC: go on from the backlog, or with a full copy. Replies are written by this.

        ``old`` is for SYNC, which only ever asks for a copy. Raises Error.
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
        downstream.acked_ms = downstream.since_ms = self.engine.steady_ms
        for each in self.replicas.values():
            if each.port and (each.host, each.port) == (downstream.host, downstream.port):
                # Probably the same one, back after its machine failed without a farewell: the
                # old connection does not count until it speaks again. WAIT would count it twice.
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
        """What is held for replicas that wait stays in the backlog: it costs nothing more."""
        if self.backlog is not None:
            most = max((each.held_bytes for each in self._holding), default=None)
            self.backlog.pin(None if most is None else self.history.offset + 1 - most)

    def _find_snapshot(self, downstream: AttachedReplica) -> None:
        """Join a snapshot that has begun, or begin one, or leave that to the cron."""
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
        """Announce to a replica which history the snapshot it will get belongs to."""
        if not downstream.old:
            line = f"+FULLRESYNC {self.history.replid} {offset}\r\n"
            downstream.session.out.append(line.encode())
            self.engine.queue_output(downstream.session)
        self._enter(downstream, Phase.WAIT_END)

    # Snapshots

    def _start_snapshot(self, waiting: list[AttachedReplica]) -> None:
        """Begin the snapshot for all of these, who want the same."""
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
        """Whether their snapshot goes through the pipe. A part of the data must not be the file."""
        wanted = self.engine.config.repl_diskless_sync or waiting[0].wants != ALL
        return wanted and all("eof" in each.capabilities for each in waiting)

    def _snapshot_ended(self, made: RdbFile | None) -> None:
        """The saver's child has ended: send the file to all who wait for it."""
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
        """It was sent all of a streamed snapshot; its first acknowledgement starts the stream."""
        downstream.starts_on_ack = True
        downstream.acked_ms = self.engine.steady_ms
        self._enter(downstream, Phase.ONLINE)
        if downstream.heard or downstream.rdb_only:  # before we knew that the child ended well
            self._go_online(downstream)

    def _go_online(self, downstream: AttachedReplica) -> None:
        """The copy is there: the stream follows, beginning with what was held."""
        session = downstream.session
        downstream.starts_on_ack = False
        if downstream.rdb_only:
            self.engine.log(
                "notice", f"RDB transfer completed, {downstream.name} wanted nothing else"
            )
            self.engine.close(session)
            return
        downstream.acked_ms = self.engine.steady_ms
        self._enter(downstream, Phase.ONLINE)
        session.out += downstream.held
        downstream.held, downstream.held_bytes = [], 0
        self.engine.queue_output(session)
        self.count_good()
        self.engine.log("notice", f"Synchronization with replica {downstream.name} succeeded")

    # A replica speaks, or is gone

    def acknowledge(self, session: Session, offset: int, fsynced: int | None) -> None:
        """REPLCONF ACK: it has applied so much of the stream, and synced so much to its AOF."""
        downstream = self.replicas.get(session)
        if downstream is None:
            return
        # Differs from Redis: an offset beyond our own would confirm writes that are yet to come.
        sent = self.history.offset
        downstream.acked_offset = max(downstream.acked_offset, min(offset, sent))
        downstream.has_aof = fsynced is not None
        if fsynced is not None:
            downstream.fsynced_offset = max(downstream.fsynced_offset, min(fsynced, sent))
        downstream.acked_ms = self.engine.steady_ms
        downstream.heard = True
        if downstream.starts_on_ack and downstream.phase is Phase.ONLINE:
            self._go_online(downstream)
        self.count_good()
        self.engine.serving.confirmed = True

    def forget(self, session: Session) -> None:
        """The session is gone, and with it the replica."""
        downstream = self.replicas.pop(session, None)
        if downstream is None:
            return
        session.refill = None
        downstream.starts_on_ack = False
        downstream.held, downstream.held_bytes = [], 0
        self._enter(downstream, Phase.NONE)
        self.engine.log("notice", f"Connection with replica {downstream.name} lost.")
        if not self.replicas:
            self._alone_since_ms = self.engine.steady_ms
        if self._saves and not any(each.phase is Phase.WAIT_END for each in self.replicas.values()):
            self._saves = False
            if not self.engine.config.save:
                self.engine.log("notice", "No replica waits for the snapshot any more: killing it.")
                self._saver.kill_child()
        if downstream.by_stream:
            self._diskless.lost_one()
        self.count_good()
        self.engine.serving.confirmed = True

    def tell_who_lags(self) -> None:
        """Log, before the end, which replicas do not have all."""
        log, offset = self.engine.log, self.history.offset
        in_sync = 0
        for each in self.replicas.values():
            if each.acked_offset == offset:
                in_sync += 1
                continue
            log(
                "notice",
                f"Lagging replica {each.name} reported offset {offset - each.acked_offset} behind "
                f"master, lag={each.lag_s(self.engine.steady_ms)}, state={each.phase.shown}.",
            )
        if self.replicas:
            log(
                "notice",
                f"{in_sync} of {len(self.replicas)} replicas are in sync when shutting down.",
            )

    def disconnect_all(self) -> None:
        """End all replicas' connections: they are to ask again, our history is another one now."""
        for session in list(self.replicas):
            self.engine.kill(session)

    # What is known of them

    def count_acked(self, offset: int) -> int:
        """How many have applied the stream up to that offset.

        Who has not been heard of may still be loading its snapshot, also where the stream is
        so young that the offset is 0 (Redis counts it then).
        """
        return sum(
            each.phase is Phase.ONLINE and each.heard and each.acked_offset >= offset
            for each in self.replicas.values()
        )

    def count_fsynced(self, offset: int) -> int:
        """How many have it on their disks."""
        return sum(
            each.phase is Phase.ONLINE and each.fsynced_offset >= offset
            for each in self.replicas.values()
        )

    @property
    def good(self) -> int:
        """How many are online and have acknowledged within min-replicas-max-lag."""
        steady_ms, limit_s = self.engine.steady_ms, self.engine.config.min_replicas_max_lag
        return sum(
            each.phase is Phase.ONLINE and each.lag_s(steady_ms) <= limit_s
            for each in self.replicas.values()
        )

    def count_good(self) -> None:
        """Refuse writes while there are too few good replicas (min-replicas-to-write)."""
        engine, config = self.engine, self.engine.config
        wanted = config.min_replicas_to_write if config.min_replicas_max_lag else 0
        lacking = bool(wanted) and engine.role == "master" and self.good < wanted
        engine.set_gate(Place.REPLICAS, few_replicas, lacking)

    # Time

    def cron(self) -> None:
        """The chores of each second: pings, timeouts, snapshots that are due, the backlog's end."""
        engine = self.engine
        for session in list(self.replicas):
            check_output(engine, session)  # what is held for them included
        steady_ms = engine.steady_ms
        if steady_ms - self._period_ms < PERIOD_MS:
            return
        self._period_ms = steady_ms
        self._ping(steady_ms)
        if self.replicas:
            self._drop_silent(steady_ms)
            self.count_good()
        elif self.backlog is not None and engine.role == "master":
            ttl_s = engine.config.repl_backlog_ttl
            if ttl_s and steady_ms - self._alone_since_ms > ttl_s * 1000:
                # Whatever comes after bytes that nobody keeps is another history.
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

    def _ping(self, steady_ms: int) -> None:
        engine = self.engine
        period_ms = engine.config.repl_ping_replica_period * 1000
        if engine.role == "master" and steady_ms - self._pinged_ms >= period_ms:
            self._pinged_ms = steady_ms  # the beat goes on without replicas, as Redis' does
            if self.replicas and not self.hands_over():
                self.pass_on(PING)
        for each in self.replicas.values():
            if each.phase is Phase.WAIT_START or (
                each.phase is Phase.WAIT_END and not each.by_stream
            ):
                each.session.out.append(_NEWLINE)  # counts as life, not in the offset
                engine.queue_output(each.session)

    def _drop_silent(self, steady_ms: int) -> None:
        limit_ms = self.engine.config.repl_timeout * 1000
        for each in list(self.replicas.values()):
            if each.old or steady_ms - each.acked_ms <= limit_ms:
                continue
            if each.phase is Phase.ONLINE:
                kind = "streaming sync"
            elif each.phase is Phase.WAIT_END and each.by_stream and each.session.unsent_bytes:
                kind = "full sync"  # it does not take what it is sent
            else:
                continue
            self.engine.log("warning", f"Disconnecting timedout replica ({kind}): {each.name}")
            self.engine.kill(each.session)

    def serve_waiting(self) -> None:
        """Begin the snapshot that replicas wait for, if no child is at work."""
        engine, config = self.engine, self.engine.config
        waiting = [each for each in self.replicas.values() if each.phase is Phase.WAIT_START]
        if not waiting or self._child.purpose or self._diskless.running:
            return
        waiting = [each for each in waiting if each.wants == waiting[0].wants]
        if self._may_stream(waiting):
            most = config.repl_diskless_sync_max_replicas
            oldest_ms = min(each.since_ms for each in waiting)
            waited_ms = engine.steady_ms - oldest_ms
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
        """Size of the backlog."""
        return self.backlog.length if self.backlog is not None else 0

    @property
    def buffer_bytes(self) -> int:
        """What waits to be sent to replicas beyond what is held for them in the backlog."""
        return sum(
            each.session.output_bytes() + each.session.unsent_bytes
            for each in self.replicas.values()
        )

    def not_counted_bytes(self) -> int:
        """What waits to be sent, also what makes the backlog longer than it is set to."""
        excess = self.backlog_bytes - self.engine.config.repl_backlog_size
        return self.buffer_bytes + max(0, excess)
