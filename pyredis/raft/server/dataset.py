"""The Redis dataset as Raft's state machine: entries go in, and snapshots come out.

An entry holds the *effects* of one batch of the leader, as commands that the AOF or a replica would
get. So a follower applies it as a replica would, and time and chance play no part: the leader has
turned SPOP into SREM, and an expiry into DEL. The entry that opens a term holds only an ID.

A follower's data is the result of committed entries. A leader's is ahead of them, since it runs a
command before it logs it. If it is deposed in that state, it builds its data anew.
"""

from typing import TYPE_CHECKING, Final

from pyredis.base.interfaces.machine import Address
from pyredis.data.keyspace.field_expiry import delete_all_expired
from pyredis.data.keyspace.unit import FeedKind
from pyredis.engine.sessions.pubsub import PubSub
from pyredis.persistence.functions import Policy
from pyredis.persistence.loading import LoadError, Loading
from pyredis.persistence.saver import RETRY_DELAY_S
from pyredis.persistence.store import StoreError, store
from pyredis.protocol.resp import encode_command
from pyredis.raft.server.clients import close_listeners
from pyredis.raft.server.storage import snapshot_name
from pyredis.replication.incoming_stream import BrokenStreamError, IncomingStream

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import ChildEnd, Report
    from pyredis.engine.engine import Engine
    from pyredis.engine.sessions.session import Session
    from pyredis.persistence.loader import DataLoader
    from pyredis.persistence.saver import Saver
    from pyredis.persistence.snapshot import Snapshot
    from pyredis.protocol.resp import Error
    from pyredis.raft.server.storage import Storage

ID_LENGTH: Final = 12
"""The number of hexadecimal digits in the entry that opens a term. Any effects are longer."""
_COPY_ADVICE: Final = "If the others are healthy, give it an empty dir, and it copies their data."
_CHILD_TITLE: Final = "redis-raft-snapshot"


class Effects:
    """The feed of a leader: what its commands have changed since the last entry."""

    kind: FeedKind = "replicas"  # A feed of this kind also gets PUBLISH.

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self.pieces: list[bytes] = []
        self._db_index = -1

    def set_role(self, *, is_primary: bool) -> None:
        """Begin or end the engine's role as a primary, which changes the data by itself."""
        engine = self._engine
        engine.feeds[:] = [self] if is_primary else []
        engine.ks.is_raft_leader = is_primary
        engine.ks.seen_expired.clear()
        engine.role = "master" if is_primary else "replica"
        engine.update_observers()
        engine.refresh_all()

    def take(self, db_index: int, wire: bytes, head: bytes = b"") -> None:
        """Add encoded commands for a database; see ``Feed`` in ``data/keyspace/unit.py``."""
        self.pieces.append(head)
        if db_index != self._db_index:
            self._db_index = db_index
            self.pieces.append(encode_command((b"SELECT", b"%d" % db_index)))
        self.pieces.append(wire)

    def delete_seen_expired(self) -> None:
        """Delete what a command has seen as expired. The next leader's clock may be slower."""
        ks = self._engine.ks
        if not self._engine.expire.enabled:  # DEBUG SET-ACTIVE-EXPIRE 0
            ks.seen_expired.clear()
        while ks.seen_expired:
            db, key = next(iter(ks.seen_expired))
            if db.is_expired(key):
                db.delete_expired(key)
            else:
                delete_all_expired(db, key)
            del ks.seen_expired[db, key]
            self._engine.close_unit()

    def seal(self) -> bytes | None:
        """Return and clear the effects, as the command of an entry; None if there are none."""
        pieces = self.pieces
        self.pieces = []
        self._db_index = -1
        return b"".join(pieces) if pieces else None


class Dataset:
    """The link between the log and the engine's data."""

    def __init__(self, saver: Saver, loader: DataLoader, storage: Storage) -> None:
        self._engine = saver.engine
        self._saver = saver
        self._loader = loader
        self._storage = storage
        self._log = storage.log
        self._stream = IncomingStream(self._engine)
        self._engine.on_primary_error = self._on_error
        self._loading: Loading | None = None
        self._rebuilt_term = 0  # the term of the log's last entry at the last ``rebuild``
        self._rebuilt_index = 0  # the index of that entry
        self.rebuilt_ms = 0  # the wall time of the last ``rebuild``
        self._snapshot_retry_ms = 0
        self.is_rebuilding = False  # the data lacks committed entries from before the ``rebuild``
        self.failure = ""  # why this member has stopped, if it has
        self.applied_index = 0  # the last entry whose effects the data has
        # A client has asked for a snapshot, whatever the log's size.
        self.is_snapshot_wanted = False

    @property
    def is_loading(self) -> bool:
        """Whether the data is not usable, because a snapshot is being read."""
        return self._loading is not None

    def is_current(self) -> bool:
        """Return whether the whole log is applied. The size of an entry does not show its cost."""
        return not self.is_loading and self.applied_index == self._log.last_index

    def rebuild(self) -> None:
        """Discard the data, and begin to load the snapshot. ``advance`` does the rest."""
        engine, log = self._engine, self._log
        self.applied_index = log.snapshot_index
        self.is_rebuilding = True
        self._rebuilt_term = log.last_term
        self._rebuilt_index = log.last_index
        self.rebuilt_ms = engine.ks.now_ms
        if log.snapshot_index:
            try:
                self._loading = Loading(
                    self._loader, self._storage.open_snapshot(), keeps_expired=True
                )
            except OSError as error:
                self.stop(f"cannot open its snapshot: {error.strerror}")
            self._loader.set_loading(self._loading)
        # ``dirty`` counts every change, including a change to a function library.
        elif engine.ks.dirty:
            with engine.replacing_data():
                for db in engine.ks.dbs:
                    db.clear()
            self._loader.functions.put_all([], Policy.FLUSH)

    def advance(self, commit_index: int) -> None:
        """Load the snapshot, and apply the entries up to an index, for a share of the batch."""
        engine = self._engine
        if self.applied_index < self._log.snapshot_index:
            # The leader has sent a snapshot, which lacks the messages of the entries in it.
            close_listeners(engine)
            self.rebuild()
        if self._loading is not None and not self._load(self._loading):
            return
        if self.applied_index < commit_index:
            engine.budget.catch_up(lambda: self._apply_next(commit_index))
        if self.applied_index >= min(commit_index, self._rebuilt_index):
            self.is_rebuilding = False

    def _apply_next(self, commit_index: int) -> bool:
        """Apply the next entry, and return whether more committed ones are left."""
        self.applied_index += 1
        command = self._log[self.applied_index].command
        if len(command) > ID_LENGTH and self._engine.exit_status is None:
            self._apply(command)
        return self.applied_index < commit_index

    def _load(self, loading: Loading) -> bool:
        """Read a part of the snapshot. Return whether it is complete and installed."""
        try:
            pause_s = loading.step()
            if pause_s:
                self._engine.host.sleep(pause_s)  # for key-load-delay
            if pause_s is not None:
                return False
            loaded = self._loader.install_dataset(loading)
        except LoadError as error:
            self.stop(f"cannot load its snapshot: {' '.join(str(error).splitlines())}")
            return False
        if loaded.lost or loaded.skipped_keys:
            # A single server may go on without the skipped data, but here later entries can depend
            # on any part of the snapshot.
            skipped = "; ".join(sorted(loaded.lost)) or "keys that are empty collections"
            self.stop(f"cannot load a part of its snapshot: {skipped}")
            return False
        self._loading = None
        self._loader.set_loading(None)
        return True

    def _apply(self, command: bytes) -> None:
        engine, stream = self._engine, self._stream
        if stream.session is None or stream.session.closing:  # CLIENT KILL may have closed it.
            stream.close()
            stream.open(Address("raft:0", "raft:0"))
        subscriptions = engine.pubsub
        index = self.applied_index
        if index <= self._rebuilt_index and self._log.term_at(index) <= self._rebuilt_term:
            # Subscribers may have got this entry's messages before the data was built anew.
            engine.pubsub = PubSub(engine.push)
        try:
            stream.apply(command)
        except BrokenStreamError:
            if engine.exit_status is None:  # Otherwise ``stop`` has closed the stream's session.
                self.stop(f"finds no commands in entry {self.applied_index}")
        finally:
            engine.pubsub = subscriptions

    def stop_applying(self) -> None:
        """Close the session that applies entries, which a leader does not need."""
        self._stream.close()

    def _on_error(self, session: Session, command: str, reply: Error) -> None:
        error = reply.text.decode("utf-8", "backslashreplace")
        index = self.applied_index
        if command == "select":
            # Skipping the SELECT would put the writes that follow into another database.
            count = self._engine.config.databases
            reason = f"has only {count} databases, but entry {index} needs more: raise 'databases'"
            self.stop(reason, advice="All members need the same number.")
            return
        if index <= self._engine.config.raft_ignore_errors_until:
            self._engine.log("warning", f"Raft: skipped '{command}' of entry {index}: {error}")
            return
        way_out = f"If all members fail there, start them with raft-ignore-errors-until {index}"
        self.stop(f"cannot apply '{command}' of entry {index}: {error}. {way_out}")

    def stop(self, reason: str, advice: str = _COPY_ADVICE) -> None:
        """Exit, because this member cannot have the same data as the others."""
        self.failure = reason
        self._engine.log("warning", f"Raft: this member stops, as it {reason}. {advice}")
        self._engine.jobs.end(1, send_replies=False)

    # Snapshots

    @property
    def snapshot_threshold_bytes(self) -> int:
        """The size of the log at which a snapshot is taken.

        It is at least the size of the last snapshot (dissertation, 5.1.2). So the work of writing
        snapshots grows with the writes, and not with the writes times the size of the data.
        """
        return max(self._engine.config.raft_log_max_size, self._storage.snapshot_bytes)

    def is_snapshot_due(self, commit_index: int) -> bool:
        """Return whether a snapshot should be started now."""
        engine, log = self._engine, self._log
        is_long = log.bytes_after(log.snapshot_index) > self.snapshot_threshold_bytes
        is_damaged = self._needs_repair()
        if (
            not (is_long or is_damaged or self.is_snapshot_wanted)
            or self._saver.child.purpose
            or self.is_loading
        ):
            return False
        # A member that is catching up would take one snapshot after another.
        is_worthwhile = self.applied_index >= commit_index > log.snapshot_index
        if is_worthwhile and not self.is_snapshot_wanted:
            # The entries that stay in the log are written again, so a huge entry should be
            # committed first.
            kept_bytes = log.bytes_after(self.applied_index)
            is_worthwhile = 2 * kept_bytes <= log.bytes_after(log.snapshot_index)
        return (is_worthwhile or is_damaged) and engine.monotonic_ms >= self._snapshot_retry_ms

    def _needs_repair(self) -> bool:
        return bool(self._storage.snapshot_damage)

    def scrub(self) -> None:
        """Verify a little more of the snapshot."""
        if self._log.snapshot_index:
            self._storage.scrubber.step(self._engine.monotonic_ms)

    def repair_before_exit(self) -> None:
        """Verify the snapshot, and write it anew if need be. The data must all be committed."""
        if self.is_loading or not self._log.snapshot_index:
            return
        self._storage.scrubber.read_all()
        index = self.applied_index
        if self._needs_repair() and self._write_snapshot(index, report=lambda keys: None):
            self._adopt_snapshot(index, self._log.term_at(index))

    def start_snapshot(self) -> None:
        """Have a child process write the data, which must be the result of committed entries."""
        child = self._saver.child
        index, term = self.applied_index, self._log.term_at(self.applied_index)

        def write(process_id: int, report: Report) -> bool:
            return self._write_snapshot(index, report, child.copy)

        def on_end(end: ChildEnd) -> None:
            if not end.succeeded:
                self._storage.remove(self._temporary_name)
                self._postpone_snapshot("its child process has failed")
            elif index >= self._log.snapshot_index:  # The leader may have sent a later snapshot.
                self._adopt_snapshot(index, term)

        self.is_snapshot_wanted = False
        try:
            child.start("raft", _CHILD_TITLE, write, on_end)
        except OSError as error:
            self._postpone_snapshot(f"fork: {error.strerror}")

    @property
    def _temporary_name(self) -> str:
        return f"temp-{self._engine.host.process_id}.rdb"

    def _write_snapshot(self, index: int, report: Report, copy: Snapshot | None = None) -> bool:
        """Write the data, or a copy of it, to the file for an index. Return whether that worked."""
        try:
            chunks = self._saver.chunks(report, copy=copy)
            store(self._storage.folder, snapshot_name(index), self._temporary_name, chunks)
        except StoreError as error:
            self._engine.log("warning", str(error))
            return False
        return True

    def _adopt_snapshot(self, index: int, term: int) -> None:
        if damage := self._storage.snapshot_damage:
            repair = "It has been written anew from memory. Check this member's disk."
            self._engine.log("warning", f"Raft: the snapshot was damaged: {damage}. {repair}")
        self._storage.adopt(index, term)
        self._engine.log("notice", f"Raft: a snapshot replaces the entries up to {index}.")

    def _postpone_snapshot(self, reason: str) -> None:
        self._engine.log("warning", f"Raft: cannot take a snapshot: {reason}")
        self._snapshot_retry_ms = self._engine.monotonic_ms + RETRY_DELAY_S * 1000
