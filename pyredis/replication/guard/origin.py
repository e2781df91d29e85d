"""The guard on a replica: where its data is from, and whether it is worth giving back."""

from typing import TYPE_CHECKING

from pyredis.replication.guard.give_back import GIVES_BACK, GIVES_NOTHING, HAS_YOUR_KEYS
from pyredis.replication.guard.record import Record
from pyredis.replication.guard.set_aside import has_data, set_aside

if TYPE_CHECKING:
    from pyredis.replication.guard.record import RecordFile
    from pyredis.replication.role import Replication


class Origin:
    """Keeps a replica's part of the record, and tells its primary what it has."""

    def __init__(self, replication: Replication, file: RecordFile) -> None:
        self._replication = replication
        self._config = replication.engine.config
        self._file = file
        self._is_dispensable = False  # until the next synchronization
        self._sync_stamp = 0

    def start(self) -> None:
        """Judge the data that has been loaded. Call it once the record has been read."""
        config = self._config
        self._sync_stamp = self._file.record.sync_stamp
        # Nothing updates the file of a cache's last full sync. It would revive deleted keys.
        is_leftover = self._sync_stamp != 0 and self._sync_stamp == self._file.snapshot_stamp()
        self._is_dispensable = is_leftover and not (config.save or config.appendonly)

    def capabilities(self) -> list[str]:
        """Return the guard's words for REPLCONF capa."""
        if not self._config.startup_guard:
            return []
        if self._is_dispensable:
            return [GIVES_NOTHING]
        is_claimed = self.is_from_primary() and has_data(self._replication.saver)
        return [GIVES_BACK, HAS_YOUR_KEYS] if is_claimed else [GIVES_BACK]

    def is_from_primary(self) -> bool:
        """Return whether this replica's data has come from the address that it follows."""
        return self._file.record.primary == self._primary_name()

    def _primary_name(self) -> str:
        host, port = self._replication.address or ("", 0)
        return f"{host}:{port}"

    def on_set_aside_wanted(self, replid: str) -> None:
        """Save the data, which a primary with this replication ID has lost and will replace."""
        # After a start from an AOF, our PSYNC has no ID, and the primary may have lost nothing.
        if replid != self._file.record.primary_replid:
            set_aside(self._replication.saver, "The data from before the primary's restart")
        self._is_dispensable = True

    def on_snapshot_kept(self) -> None:
        """Note that the RDB file is the one of a full sync."""
        self._sync_stamp = self._file.snapshot_stamp()

    def record(self) -> None:
        """Record where the data has come from, while the link is up."""
        self._is_dispensable = False
        if self._config.startup_guard:
            record = Record(
                primary=self._primary_name(),
                primary_replid=self._replication.history.replid,
                sync_stamp=self._sync_stamp,
            )
            self._file.save(record)
