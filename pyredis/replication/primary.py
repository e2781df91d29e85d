"""The primary's side of replication: the stream of writes, and the answer to PSYNC.

The stream consists of the propagated commands in RESP, a SELECT wherever the database changes, and
a periodic PING. Every byte counts in the replication offset, and goes to three places:

    take --> append_to_stream --+--> the backlog, for replicas that will reconnect
                                +--> the connection of each replica that is online
                                +--> a buffer for each replica that is still getting its snapshot

The primary waits for no replica: replication is asynchronous. Every server has a ``Primary``,
because a replica can have replicas of its own. It forwards the stream to them unchanged.

A replica is an ordinary client session until it sends ``PSYNC replid offset``. The rule in
``history.py`` then chooses one of two answers:

    +CONTINUE     a partial resync: the bytes that the replica lacks come from the backlog
    +FULLRESYNC   a full sync: a snapshot comes first, then the writes buffered since it began

Snapshots, acknowledgements and timers have their own modules in ``downstream/``. The phases that a
replica goes through are listed in ``attached_replica.py``.

Model: Redis' ``replicationFeedSlaves`` and ``syncCommand``.
"""

from typing import TYPE_CHECKING, Protocol

from pyredis.data.keyspace.unit import FeedKind
from pyredis.persistence.saver import ALL
from pyredis.protocol.resp import NO_REPLY, Error, Reply, encode_command
from pyredis.replication.attached_replica import AttachedReplica, Phase
from pyredis.replication.backlog import Backlog
from pyredis.replication.downstream.acks import Acks
from pyredis.replication.downstream.refusals import log_refusal
from pyredis.replication.downstream.snapshots import OutgoingSnapshots
from pyredis.replication.downstream.timers import Timers
from pyredis.replication.history import Refusal
from pyredis.replication.positions import PositionTracker

if TYPE_CHECKING:
    from collections.abc import Callable

    from pyredis.engine.engine import Engine
    from pyredis.engine.sessions.session import Session
    from pyredis.persistence.saver import Saver
    from pyredis.replication.history import ReplicationHistory


class Guard(Protocol):
    """What a primary needs of the startup guard (``guard/``)."""

    def answer(self, replica: AttachedReplica, replid: str, offset: int) -> Reply:
        """Return another answer to PSYNC than the usual one, or None. Raises Error."""

    def on_replica_attached(self) -> None:
        """Note that a replica is about to receive the stream."""


class Primary:
    """The replicas of this server, and the producer of the replication stream that they receive."""

    kind: FeedKind = "replicas"  # The engine passes every write to ``take``, as to any ``Feed``.

    def __init__(
        self,
        engine: Engine,
        saver: Saver,
        history: ReplicationHistory,
        guard: Guard,
        why_no_full_sync: Callable[[], str | None],
    ) -> None:
        """``why_no_full_sync`` returns an error that refuses every full sync for now, or None."""
        self.engine = engine
        self._guard = guard
        self._why_no_full_sync = why_no_full_sync

        self.history = history
        self.positions = PositionTracker(engine, history)
        self.backlog: Backlog | None = None
        self.selected = -1  # the database of the stream's last SELECT; -1 forces a new SELECT

        self.replicas: dict[Session, AttachedReplica] = {}
        self._online: list[Session] = []  # the replicas that are sent the stream at once
        # These replicas must load their snapshot before they are sent the stream.
        self._buffering: list[AttachedReplica] = []

        self.reset_stats()
        engine.config.subscribe(("repl-backlog-size",), self._resize_backlog)
        engine.config.subscribe(("appendonly",), self.update_subscription)
        self.snapshots = OutgoingSnapshots(self, saver)
        self.acks = Acks(self)
        self.timers = Timers(self)

    def reset_stats(self) -> None:
        """Set the counters that INFO shows to zero, at startup and for CONFIG RESETSTAT."""
        self.full_syncs = self.partial_syncs = self.partial_refusals = 0
        self.sent_bytes = 0

    # The stream

    def take(self, db_index: int, wire: bytes, head: bytes = b"") -> None:
        """Append propagated commands (``wire``, in RESP) to the stream, after a SELECT if needed.

        ``head`` is the MULTI of a transaction, or empty. It is written before that SELECT.
        """
        if self.backlog is None:
            # Without a backlog there is no stream, but WAITAOF still needs a number for each write.
            self.history.offset += 1
        else:
            if db_index != self.selected:
                self.selected = db_index
                head += encode_command((b"SELECT", b"%d" % db_index))
            self.append_to_stream(head + wire)
        client = self.engine.running
        if client is not None:  # A later WAIT of this client waits for this offset.
            client.write_offset = self.history.offset

    def append_to_stream(self, wire: bytes) -> None:
        """Append bytes to the stream: advance the offset, and feed the backlog and the replicas."""
        self.history.offset += len(wire)
        self.positions.note_stream(wire)
        if self.backlog is not None:
            self.backlog.append(wire)
        self.sent_bytes += len(wire) * len(self._online)
        for session in self._online:
            session.out.append(wire)
            self.engine.queue_output(session)
        for replica in self._buffering:  # These replicas get the bytes after their snapshot.
            replica.buffered.append(wire)
            replica.buffered_bytes += len(wire)

    def force_select(self) -> None:
        """Force a SELECT before the next command, because a new replica has not seen the last."""
        self.selected = -1

    def update_subscription(self) -> None:
        """Be one of the engine's feeds while this server is a primary with a backlog or AOF."""
        engine = self.engine
        needs_offsets = self.backlog is not None or engine.config.appendonly
        engine.set_feed(self, wanted=engine.role == "master" and needs_offsets)
        self.positions.set_stream(has_stream=self.backlog is not None or engine.role != "master")

    # The answer to PSYNC

    def psync(
        self, session: Session, replid: str, offset: int, *, uses_sync: bool = False
    ) -> Reply:
        """Handle PSYNC: start a partial resync from the backlog, or else a full synchronization.

        Replies are written directly to the session, so this returns ``NO_REPLY``. ``uses_sync`` is
        true for SYNC, which always gets a full synchronization. Raises Error if the request is
        refused.
        """
        replica = self.replica_state(session)
        if session in self.replicas:  # A second PSYNC on the same connection is ignored.
            return NO_REPLY
        if session.out or session.unsent_bytes:
            raise Error("ERR SYNC and PSYNC are invalid with pending output")
        if replica.snapshot_parts != ALL and not replica.supports_diskless:
            raise Error("ERR Filtered replica requires EOF capability")
        self.engine.log("notice", f"Replica {replica.name} asks for synchronization")
        if (answer := self._guard.answer(replica, replid.lower(), offset - 1)) is not None:
            return answer  # This server may have lost data in a restart.
        if not uses_sync:
            refusal = self.history.why_no_partial_resync(self.backlog, replid, offset)
            if refusal is None:
                self._accept_partial_resync(replica, offset)
                return NO_REPLY
            if refusal is not Refusal.FULL_SYNC_REQUESTED:
                self.partial_refusals += 1
            log_refusal(self.engine.log, self.history, refusal, replica.name, replid, offset)
        if error := self._why_no_full_sync():
            raise Error(error)
        replica.uses_sync = uses_sync
        self._accept_full_sync(replica)
        return NO_REPLY

    def _accept_partial_resync(self, replica: AttachedReplica, offset: int) -> None:
        """Send +CONTINUE and the backlog from ``offset`` on. The replica is online at once."""
        assert self.backlog is not None
        data = self.backlog.since(offset)
        self.partial_syncs += 1
        self.sent_bytes += len(data)
        line = "+CONTINUE"
        if "psync2" in replica.capabilities:  # The replica can follow a change of replication ID.
            line += f" {self.history.replid}"
        replica.session.out += [f"{line}\r\n".encode(), data]
        self._attach(replica, Phase.ONLINE)
        self._guard.on_replica_attached()
        self.engine.log(
            "notice",
            f"Partial resynchronization request from {replica.name} accepted. It resumes at "
            f"offset {offset}, and is {len(data)} bytes behind.",
        )

    def _accept_full_sync(self, replica: AttachedReplica) -> None:
        """Have the replica wait for a snapshot. The first replica also starts the stream."""
        self.full_syncs += 1
        self._attach(replica, Phase.WAIT_START)
        if self.backlog is None:  # The offset has not counted bytes so far, so a new stream begins.
            self.history.start_new()
            self.ensure_backlog()
            self.engine.log(
                "notice",
                f"Replication backlog created. The replication ID is '{self.history.replid}', and "
                f"the previous one '{self.history.replid2}'.",
            )
        self._guard.on_replica_attached()
        self.snapshots.request(replica)  # +FULLRESYNC is sent when the snapshot begins.
        self.engine.refresh(replica.session)

    # Where the stream goes: the replicas

    def replica_state(self, session: Session) -> AttachedReplica:
        """Return the replica state of a session, creating it on first use."""
        if not isinstance(session.replica, AttachedReplica):
            session.replica = AttachedReplica(session, self.engine.monotonic_ms)
        return session.replica

    def _attach(self, replica: AttachedReplica, phase: Phase) -> None:
        """Add a replica whose PSYNC has been accepted to ``replicas``."""
        replica.acked_ms = replica.since_ms = self.engine.monotonic_ms
        for other in self.replicas.values():
            if other.port and (other.host, other.port) == (replica.host, replica.port):
                # This is probably the same replica, whose old connection stayed open when its host
                # failed. We ignore that connection until its next ACK, or WAIT would count both.
                other.has_acked = False
        self.replicas[replica.session] = replica
        self.set_phase(replica, phase)
        self.engine.refresh(replica.session)  # The engine treats it as a replica from now on.
        if self.engine.config.repl_disable_tcp_nodelay:
            self.engine.enable_nagle(replica.session)
        self.acks.check_min_replicas()

    def set_phase(self, replica: AttachedReplica, phase: Phase) -> None:
        """Change a replica's phase, and update the two lists that ``append_to_stream`` uses."""
        replica.phase = phase
        replicas = self.replicas.values()
        self._buffering = [replica for replica in replicas if replica.is_buffering]
        self._online = [
            replica.session for replica in replicas if replica.online and not replica.is_buffering
        ]
        self._pin_buffered_bytes()

    def in_phase(self, *phases: Phase) -> list[AttachedReplica]:
        """Return the replicas that are in one of ``phases``, in the order of their arrival."""
        return [replica for replica in self.replicas.values() if replica.phase in phases]

    def remove_replica(self, session: Session) -> None:
        """Remove a disconnected replica, and stop a snapshot that is no longer needed."""
        replica = self.replicas.pop(session, None)
        if replica is None:
            return
        session.refill = None
        replica.starts_on_ack = False
        replica.buffered = []
        replica.buffered_bytes = 0
        self.set_phase(replica, Phase.NONE)
        self.engine.log("notice", f"Connection with replica {replica.name} lost.")
        if not self.replicas:
            self.timers.restart_backlog_ttl()
        self.snapshots.on_replica_lost(replica)
        self.acks.check_min_replicas()
        self.engine.unblocker.ack_received = True  # Clients blocked in WAIT are checked again.

    def disconnect_all(self) -> None:
        """Disconnect all replicas, so that they resynchronize after a change of replication ID."""
        for session in list(self.replicas):
            self.engine.kill(session)

    # Where the stream goes: the backlog

    def ensure_backlog(self) -> None:
        """Create the backlog if there is none. On a primary this also starts the stream."""
        if self.backlog is None:
            self.positions.set_stream(has_stream=True)  # This may advance the offset.
            size = self.engine.config.repl_backlog_size
            self.backlog = Backlog(size, self.history.offset)
            self.timers.restart_backlog_ttl()
        self.update_subscription()

    def drop_backlog(self) -> None:
        """Free the backlog, because further writes belong to another replication history."""
        self.backlog = None
        self.update_subscription()

    def _resize_backlog(self) -> None:
        if self.backlog is not None:
            self.backlog.resize(self.engine.config.repl_backlog_size)

    def _pin_buffered_bytes(self) -> None:
        """Keep the bytes that are buffered for synchronizing replicas in the backlog, too.

        They are in memory anyway, and in the backlog they can also serve partial resyncs.
        """
        if self.backlog is not None:
            starts = [
                self.history.offset + 1 - replica.buffered_bytes for replica in self._buffering
            ]
            self.backlog.pin(min(starts, default=None))
