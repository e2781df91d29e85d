"""The record: what a member of a group remembers across a restart, even without persistence.

It is a small file in ``dir``, such as ``replication-6379.json.rdb``. The name has the port, since
servers may share a directory, and the ending by which people ignore and delete Redis' data. A
primary without a record is a new server. Each line is a version of the record in JSON, and the last
complete line counts. Unlike replacing the file, appending needs no blocking fsync, so a slow disk
cannot delay a failover.

A last line such as ``complete 6f1c...`` says that the data files have every write, unless the
machine has booted since then, which the boot ID in the line shows. After an orderly stop, the line
is ``complete stopped``.
Removing that line needs no space, so it works when a full disk makes the files incomplete. If a
primary's stop cannot be recorded, the file is emptied, and an empty file stands for
``complete stopped``.
"""

from contextlib import closing, suppress
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from pyredis.base.starting import load
from pyredis.persistence.position import UNWRITTEN, Position, parse
from pyredis.persistence.store import StoreError, store

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Disk
    from pyredis.persistence.saver import Saver

STOPPED: Final = "stopped"
ENDLESS: Final = 1 << 62  # the offset of a history that is still being written
_COMPLETE: Final = b"\ncomplete "
_MAX_BYTES: Final = 1 << 20
_REPLACE_AT_BYTES: Final = 16_000


class Record(NamedTuple):
    """The facts in the file. Lists have spaces between their items."""

    primary: str = ""  # A replica records the address from which its data has come.
    replicas: str = ""  # A primary records the addresses of the replicas that it has had lately.
    history: str = ""  # A primary records a position that contains all that its replicas can have.
    # These are the IDs of the snapshot on disk and of a snapshot being saved, or "" if they are
    # unknown.
    snapshots: str = ""
    modified: str = ""  # the modification time of the snapshot; "" if a save may replace that file
    complete: str = ""  # a boot ID or ``STOPPED``; "" if the files may lack writes

    @property
    def position(self) -> Position:
        """The field ``history`` as a position."""
        return parse(self.history) or UNWRITTEN


def _parse(text: bytes) -> Record:
    """Return the last complete version. Raises ValueError, TypeError or RecursionError."""
    if not text:
        return Record(complete=STOPPED)
    # A power cut can leave zeros in place of the last bytes. It can also tear a line, as can a full
    # disk, and the line then has no end.
    text = text.rstrip(b"\0")
    lines = [line for line in text.splitlines() if line.endswith(b"}")] or [text]
    fields = dict(load("json").loads(lines[-1]))
    complete = text.rpartition(b"}" + _COMPLETE)[2] if b"}" + _COMPLETE in text else b""
    if "replid" in fields:
        record = _migrated(fields)
    else:
        record = Record(**fields, complete="" if b"\n" in complete else complete.decode())
    if not all(isinstance(field, str) for field in record):
        raise TypeError("a field has the wrong type")
    return record


def _migrated(old: dict[str, Any]) -> Record:
    """Convert the record of a release that had no journal. It has an offset after a stop."""
    history = UNWRITTEN
    for replid, offset in ((old["replid2"], old["fork_offset"]), (old["replid"], ENDLESS)):
        if replid and offset >= 0:
            history = history.after_write(replid, offset)
    complete = STOPPED if old["exit_offset"] >= 0 else ""
    return Record(old["primary"], old["replicas"], str(history), complete=complete)


def _is_urgent(before: Record | None, record: Record) -> bool:
    """Return whether a start could trust the wrong files if a power cut undid this change."""
    if before is None or STOPPED in (before.complete, record.complete):
        return True
    is_known = set(before.snapshots.split()).issuperset(record.snapshots.split())
    is_known = is_known and before.modified in ("", record.modified)
    return not (is_known or record.primary)  # A replica takes nothing back.


class RecordFile:
    """The file of the record. If the disk fails, the record is kept only in memory."""

    def __init__(self, saver: Saver) -> None:
        self._saver = saver
        self._name = ""
        self._has_warned = False
        self.record: Record | None = None

    def load(self) -> None:
        """Read the file, if there is one."""
        disk, engine = self._saver.disk, self._saver.engine
        old_name = f"replication-{engine.config.port or engine.config.tls_port}.json"
        self._name = f"{old_name}.rdb"
        if disk is None:
            return
        if disk.exists(old_name):  # Releases up to 2.0.0 wrote it.
            try:
                disk.rename(old_name, self._name)
            except OSError:
                self._name = old_name
        if not disk.exists(self._name):
            return
        try:
            with closing(disk.open(self._name)) as file:
                self.record = _parse(file.read(_MAX_BYTES))
        except (OSError, ValueError, TypeError, LookupError, RecursionError) as error:
            engine.log("warning", f"startup-guard: ignoring {self._name}: {error}")

    def remove(self) -> None:
        """Delete the file."""
        if self.record is not None and (disk := self._saver.disk) is not None:
            self.record = None
            with suppress(OSError):
                disk.remove(self._name)
                disk.sync_directory()

    def save(self, record: Record) -> None:
        """Write ``record``, if it has changed."""
        before, disk = self.record, self._saver.disk
        self.record = record
        if record == before or disk is None:
            return
        try:
            if not record.complete:
                self._cut_last_line(disk)
            self._write(disk, record, waits=_is_urgent(before, record))
        except (OSError, StoreError) as error:
            if record.complete == STOPPED and not record.primary:
                with suppress(OSError), closing(disk.create(self._name)) as output:
                    output.sync()
            if not self._has_warned:
                self._has_warned = True
                cause = error.__cause__ or error
                text = f"startup-guard: cannot write {self._name}: {cause}"
                self._saver.engine.log("warning", text)

    def _cut_last_line(self, disk: Disk) -> None:
        """Remove the line that calls the files complete, if there is one. Raises OSError."""
        if disk.exists(self._name):
            with closing(disk.open(self._name)) as file:
                start, found, rest = file.read(_MAX_BYTES).rpartition(_COMPLETE)
            if found and b"\n" not in rest:
                with closing(disk.append(self._name)) as output:
                    output.truncate(len(start))

    def _write(self, disk: Disk, record: Record, *, waits: bool) -> None:
        fields, name = record._asdict(), self._name
        complete = fields.pop("complete").encode()
        text = load("json").dumps(fields).encode() + (_COMPLETE + complete if complete else b"")
        if not disk.exists(name) or disk.size(name) > _REPLACE_AT_BYTES:
            store(disk, name, f"temp-{name}", [text], space=self._saver.space)
        else:
            with closing(disk.append(name)) as output:
                output.write(b"\n" + text)
                if waits:
                    output.sync()
                else:
                    output.sync_in_background()
