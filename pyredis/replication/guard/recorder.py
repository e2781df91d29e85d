"""Keeps the record (``record.py``) up to date, and tells from it whether the files lack writes."""

from typing import TYPE_CHECKING, Final

from pyredis.persistence.position import UNWRITTEN
from pyredis.replication.guard.offers import POSITION
from pyredis.replication.guard.record import ENDLESS, STOPPED, Record, RecordFile

if TYPE_CHECKING:
    from pyredis.persistence.loader import DataLoader
    from pyredis.replication.role import Replication

RECENT_MS: Final = 60_000  # how long a replica that has left stays in the record


class Recorder:
    """The record of one server. A server gets a record when it first has a replica or a primary."""

    def __init__(self, replication: Replication, loader: DataLoader) -> None:
        self._replication = replication
        self._engine = replication.engine
        self._loader = loader
        self._file = RecordFile(replication.saver)
        self._is_running = False
        self._seen_ms: dict[str, int] = {}  # when each replica was last attached
        self._source = ""  # the address from which this replica's data has come
        self.before: Record | None = None  # what the last process has recorded
        # The files may lack writes, and a replica may still bring them back.
        self._lacks_data = False
        self._unserved: set[str] = set()  # the replicas of ``before`` that may have more data
        self._awaited = ""  # the replicas for which a further start has to wait, too

    def start(self) -> None:
        """Read the record. Call it after loading."""
        config = self._engine.config
        self._file.load()
        self.before, self._is_running = self._file.record, True
        self._unserved = set((self.before or Record()).replicas.split())
        # Without persistence, nothing updates the RDB file of the last full sync. Offering its data
        # to a primary would revive deleted keys.
        if self.before is not None and (config.save or config.appendonly):
            self._source = self.before.primary
        self._loader.files.on_change.append(self.update)

    @property
    def is_member(self) -> bool:
        """Whether this server has a record."""
        return self._file.record is not None

    def are_files_incomplete(self) -> bool:
        """Return whether the loaded files may lack writes, and nobody has replaced the snapshot."""
        before, loader = self.before, self._loader
        if before is None or before.complete == STOPPED:
            return False
        if before.complete == self._engine.host.boot_id and not loader.is_damaged:
            return False
        if before.complete and not loader.has_found_log:
            # A power cut removes no entire journal or AOF, so somebody has deleted it.
            return False
        if before.modified not in ("", loader.files.modified):
            return False  # Somebody has restored a snapshot, perhaps one with the same content.
        return not before.snapshots or loader.files.snapshots[0] in before.snapshots.split()

    def capabilities(self) -> list[str]:
        """Return this replica's words for REPLCONF capa (``offers.py``)."""
        replication = self._replication
        if not self._engine.config.startup_guard:
            return []
        if not self._source or replication.local_writes.exist():
            return [f"{POSITION}={UNWRITTEN}"]
        return [f"{POSITION}={replication.saver.position()}"]

    def on_stream_opened(self) -> None:
        """Record where this replica's data has come from."""
        host, port = self._replication.address or ("", 0)
        self._source = f"{host}:{port}"
        self.update()

    def on_loss(self, former_primary: str) -> set[str]:
        """Note that the files may lack writes, and return the replicas to wait for."""
        self._lacks_data = True
        self._awaited = (self.before or Record()).replicas or former_primary
        return set(self._awaited.split())

    def on_wait_ended(self) -> None:
        """Note that a further start need not wait for the replicas that have not answered."""
        self._awaited = ""

    def on_loss_settled(self) -> None:
        """Note that the lost writes are back, or can no longer come back."""
        self._lacks_data = False

    def on_served(self, replica: str) -> None:
        """Note that a replica follows this primary. When all do, no lost write can come back."""
        self._unserved.discard(replica)
        self._lacks_data = self._lacks_data and bool(self._unserved)

    def on_exit(self, *, is_complete: bool) -> None:
        """Record an orderly stop, after which the files have what the operator has asked for."""
        if is_complete:
            self.update(complete=STOPPED)
        self._is_running = False

    def update(self, complete: str = "") -> None:
        """Write the record if it has changed. Call this before any write that it must cover."""
        replication, files = self._replication, self._loader.files
        if not self._is_running:
            return
        if not self._engine.config.startup_guard:
            self._file.remove()
            return
        if replication.address is None:
            record = self._of_primary()
        else:
            self._seen_ms.clear()
            record = Record(primary=self._source)
        if files.are_complete and not self._lacks_data:
            complete = complete or self._engine.host.boot_id
        if self.is_member or record.primary or record.replicas:
            record = record._replace(snapshots=" ".join(files.snapshots), modified=files.modified)
            self._file.save(record._replace(complete=complete))

    def _of_primary(self) -> Record:
        replication, now_ms = self._replication, self._engine.monotonic_ms
        self._source = ""
        attached = {
            replica.name: now_ms
            for replica in replication.primary.replicas.values()
            if replica.port
        }
        lately = {name: ms for name, ms in self._seen_ms.items() if now_ms - ms <= RECENT_MS}
        self._seen_ms = lately | attached
        replicas = " ".join(sorted({*self._seen_ms, *self._awaited.split()}))
        if self._lacks_data and self.before is not None and self.before.history:
            return Record(replicas=replicas, history=self.before.history)
        if not (replicas or self.is_member):
            return Record()
        position = replication.saver.position() or UNWRITTEN
        history = position.after_write(replication.history.replid, ENDLESS)
        return Record(replicas=replicas, history=str(history))
