"""The source's two connections to the target, for the duration of one attempt.

The snapshot goes the way of a diskless full sync: a child process writes it to a pipe, and the
server forwards it as fast as the target reads. The stream comes from a feed, which gets all that
the replicas get, and passes on the commands whose keys are in the task's slots.

The feed begins in the same step as the child process. So each write is either in the snapshot or
in the stream, and never in both.
"""

import sys
from typing import TYPE_CHECKING, Final

from pyredis.cluster.migration import snapshot
from pyredis.cluster.migration.offsets import Offsets
from pyredis.cluster.migration.outcomes import Channel
from pyredis.cluster.migration.source import SNAPSHOT_FAILED
from pyredis.cluster.migration.task import State
from pyredis.cluster.model.slots import contains, slot_of
from pyredis.persistence.delays import key_delay_us
from pyredis.protocol.requests import RequestReader
from pyredis.protocol.resp import encode_command
from pyredis.replication.attached_replica import AttachedReplica, Phase
from pyredis.replication.downstream.diskless import CHUNK_BYTES, STREAM_TITLE

if TYPE_CHECKING:
    from collections.abc import Callable

    from pyredis.base.interfaces.system import ChildEnd, Report, Write
    from pyredis.cluster.migration.outcomes import Outcome
    from pyredis.cluster.migration.source import Source
    from pyredis.data.keyspace.unit import FeedKind
    from pyredis.engine.sessions.session import Session
    from pyredis.node.node import DataNode

_WRITE_BYTES: Final = 64 << 10  # The child writes its commands to the pipe in pieces of this size.
_STREAM_EOF: Final = encode_command((b"CLUSTER", b"SYNCSLOTS", b"STREAM-EOF"))


class Outgoing:
    """The sessions, the child process and the feed of one attempt of a ``Source``."""

    kind: FeedKind = "replicas"  # The protocol ``Feed`` requires this attribute.

    def __init__(
        self, node: DataNode, task: Source, main: Session, perform: Callable[[list[Outcome]], None]
    ) -> None:
        """Accept ``main`` as the main channel. ``perform`` gets the outcomes of ``task``."""
        self._node = node
        self._engine = node.engine
        self._task = task
        self._perform = perform
        self._reader = RequestReader()
        self._offsets = Offsets()
        self._has_child = False  # Our child process has not been seen to exit.
        self._has_pipe = False
        self._tail = b""  # the last bytes of the snapshot so far
        self.main = main
        self._snapshot: Session | None = None
        self._adopt(main, Phase.ONLINE)
        self._engine.push(main, b"+RDBCHANNELSYNCSLOTS\r\n")

    def _adopt(self, session: Session, phase: Phase) -> None:
        """Make a session a client of the class "replica", with the limits of that class."""
        session.replica = replica = AttachedReplica(session, self._engine.monotonic_ms)
        replica.phase = phase
        self._engine.refresh(session)

    @property
    def unsent_bytes(self) -> int:
        """The size of the writes that have yet to be sent."""
        return self.main.output_bytes() + self.main.unsent_bytes

    def close(self) -> None:
        """Stop the stream and the snapshot, and close both connections."""
        self._stop_feed()
        self._stop_child()
        for session in (self.main, self._snapshot):
            if session is not None:
                session.refill = None
                self._engine.kill(session)

    def on_disconnect(self, session: Session) -> None:
        """Handle a closed session, which may be one of the two."""
        now_ms = self._engine.monotonic_ms
        if session is self.main:
            self._perform(self._task.on_connection_lost(now_ms, Channel.MAIN))
        elif session is self._snapshot and self._task.state is State.WAIT_BGSAVE_START:
            self._perform(self._task.on_connection_lost(now_ms, Channel.SNAPSHOT))
        elif session is self._snapshot:
            # The target closes this connection when it has the snapshot. If it has failed
            # instead, it closes the other one too.
            self._stop_child()
            self._task.on_snapshot_progress(now_ms, is_end=True)

    # The snapshot

    def accept_snapshot_channel(self, session: Session) -> None:
        """Accept the connection that has sent RDBCHANNEL. The reply waits for the snapshot."""
        self._snapshot = session
        self._adopt(session, Phase.WAIT_END)
        self._task.on_snapshot_requested(self._engine.monotonic_ms)

    def start_snapshot(self) -> None:
        """Start the child process and the feed, unless another child process is running."""
        engine, child = self._engine, self._node.child
        session = self._snapshot
        assert session is not None
        if child.purpose or child.has_stream:
            engine.push(session, b"\n")  # This keeps the target from timing out.
            return
        engine.close_unit()  # A write that is in the snapshot must not reach the feed.
        functions = self._node.scripting.libraries.dump()

        def job(process_id: int, report: Report, write: Write) -> bool:
            self._write_snapshot(functions, report, write)
            return True

        try:
            child.start_stream("sync", STREAM_TITLE, job, self._on_child_exit)
        except OSError as error:
            reason = f"{Channel.SNAPSHOT.value} - Cannot start a child process: {error.strerror}"
            self._perform(self._task.fail(engine.monotonic_ms, reason))
            return
        self._has_child = self._has_pipe = True
        engine.feeds.append(self)
        engine.update_observers()
        self._task.on_snapshot_started(engine.monotonic_ms)
        session.refill = self._forward_snapshot
        engine.push(session, b"+SLOTSSNAPSHOT\r\n")

    def _write_snapshot(self, functions: bytes, report: Report, write: Write) -> None:
        """Write the snapshot to the pipe. This runs in the child process."""
        engine, copy = self._engine, self._node.child.copy
        db = (engine.ks if copy is None else copy.keyspace).dbs[0]
        delay_s = key_delay_us(engine.config.rdb_key_save_delay) / 1e6
        pending = bytearray()
        keys = 0

        def flush() -> None:
            write(bytes(pending))
            pending.clear()
            report(keys)

        def on_keys(count: int) -> None:
            nonlocal keys
            keys += count
            if delay_s:
                flush()
                engine.host.sleep(count * delay_s)

        for command in snapshot.commands(db, self._task.slots, functions, on_keys):
            pending += command
            if len(pending) >= _WRITE_BYTES:
                flush()
        flush()

    def _forward_snapshot(self) -> None:
        """Move the next piece from the pipe to the connection, if that has sent the last one."""
        engine, child = self._engine, self._node.child
        session = self._snapshot
        assert session is not None
        if not self._has_pipe:
            return
        child.watch_stream(None)
        if session.out or session.unsent_bytes:
            return  # ``refill`` calls this method again.
        data = child.read_stream(CHUNK_BYTES)
        if data is None:
            child.watch_stream(self._forward_snapshot)
            return
        if not data and self._tail != snapshot.END:
            reason = f"{SNAPSHOT_FAILED}: the child process has ended early"
            self._perform(self._task.fail(engine.monotonic_ms, reason))
            return
        self._task.on_snapshot_progress(engine.monotonic_ms, is_end=not data)
        if data:
            self._tail = (self._tail + data)[-len(snapshot.END) :]
            engine.push(session, data)
        else:
            self._close_pipe()
            engine.close(session)

    def _on_child_exit(self, end: ChildEnd) -> None:
        self._has_child = False
        self._node.saver.on_child_exit()

    def _stop_child(self) -> None:
        if self._has_child and self._has_pipe:
            self._node.child.kill()
        self._close_pipe()

    def _close_pipe(self) -> None:
        if self._has_pipe:
            self._has_pipe = False
            self._node.child.close_stream()

    # The stream

    def take(self, db_index: int, wire: bytes, head: bytes = b"") -> None:
        """Add those of the propagated commands to the stream that concern the task's slots.

        Commands without keys are left out, also MULTI and EXEC. No client of the target can see a
        part of a transaction, and the stream never ends inside one.
        """
        task = self._task
        self._reader.receive(wire)
        while (argv := self._reader.next(sys.maxsize)) is not None:
            entry = self._engine.table.find_propagated(argv)
            keys = [] if entry is None else entry.keys(argv)
            if keys and contains(task.slots, slot_of(keys[0])):  # All are in the same slot.
                command = encode_command(argv)
                task.stream_bytes += len(command)
                self._offsets.add_boundary(task.stream_bytes)
                self._engine.push(self.main, command)

    def on_ack(self, target_state: State, offset: int) -> None:
        """Pass an ACK of the target on to the task."""
        applied_bytes = self._offsets.applied_bytes(target_state, offset, self._task.stream_bytes)
        # After a slow script, the time of the batch is so old that a pause could end at once.
        now_ms = self._engine.clock_ns() // 1_000_000
        self._perform(self._task.on_ack(now_ms, target_state, applied_bytes))

    def end_stream(self) -> None:
        """Stop the stream, and send STREAM-EOF."""
        self._stop_feed()
        self._engine.push(self.main, _STREAM_EOF)

    def _stop_feed(self) -> None:
        engine = self._engine
        # The engine may be iterating over the old list.
        engine.feeds = [feed for feed in engine.feeds if feed is not self]
        engine.ks.has_feeds = bool(engine.feeds)
