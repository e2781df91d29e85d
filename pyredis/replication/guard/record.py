"""The record: what a server remembers about replication across a restart, even without persistence.

It is a small file in ``dir``. Its name has the port, since servers may share a directory. Each line
is a version in JSON, and the last whole one counts. Appending needs no blocking fsync, as replacing
the file does, so a slow disk cannot delay a failover.
"""

from contextlib import closing, suppress
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.base.starting import load
from pyredis.persistence.store import StoreError, store
from pyredis.replication.history import NO_OFFSET

if TYPE_CHECKING:
    from pyredis.persistence.saver import Saver

_MAX_BYTES: Final = 1 << 20
_REPLACE_AT_BYTES: Final = 16_000


class Record(NamedTuple):
    """The facts in the file. The empty record stands for no file."""

    # Of a replica
    primary: str = ""  # the address from which its data has come
    primary_replid: str = ""  # and the stream
    sync_stamp: int = 0  # the ``Disk.stamp`` of the snapshot that its last full sync has left

    # Of a primary
    replicas: str = ""  # the addresses of those that it has had lately, with spaces between
    replid: str = ""  # of its stream
    replid2: str = ""  # of the stream from which that has forked
    fork_offset: int = 0  # the last byte that the two streams share
    saved_stamp: int = 0  # the ``Disk.stamp`` of the snapshot that it has last loaded or saved
    exit_offset: int = NO_OFFSET  # the end of the stream, if the process has exited in order
    exit_stamp: int = 0  # the ``Disk.stamp`` of the snapshot at that exit
    aof_end: str = ""  # of an AOF that has stopped, and so lacks the rest of the stream

    def progress(self, replid: str, offset: int) -> int:
        """Return how much of the primary's stream this history has; NO_OFFSET for another one."""
        if replid == self.replid:
            return offset
        return min(offset, self.fork_offset) if replid == self.replid2 else NO_OFFSET


def _parse(text: bytes) -> Record:
    """Return the last whole version. Raises ValueError, TypeError or RecursionError."""
    # A power cut or a full disk can tear a line, which then has no end.
    lines = [line for line in text.splitlines() if line.endswith(b"}")] or [text]
    record = Record(**load("json").loads(lines[-1]))
    if list(map(type, record)) != list(map(type, Record())):
        raise TypeError("a field has the wrong type")
    return record


class RecordFile:
    """The file of the record. If the disk fails, the record is kept only in memory."""

    def __init__(self, saver: Saver) -> None:
        self._saver = saver
        self._name = ""
        self._has_warned = False
        self.record = Record()

    def load(self) -> None:
        """Read the file, if there is one."""
        disk, engine = self._saver.disk, self._saver.engine
        self._name = f"replication-{engine.config.port or engine.config.tls_port}.json"
        if disk is None or not disk.exists(self._name):
            return
        try:
            with closing(disk.open(self._name)) as file:
                self.record = _parse(file.read(_MAX_BYTES))
        except (OSError, ValueError, TypeError, RecursionError) as error:
            engine.log("warning", f"startup-guard: ignoring {self._name}: {error}")

    def snapshot_stamp(self) -> int:
        """Return the stamp of the snapshot file; 0 if there is none."""
        if (disk := self._saver.disk) is not None:
            with suppress(OSError):
                return disk.stamp(self._saver.engine.config.dbfilename)
        return 0

    def save(self, record: Record, *, wait: bool = False) -> None:
        """Write ``record``, if it has changed. With ``wait``, block until it is durable."""
        if record == self.record:
            return
        self.record = record
        disk, name = self._saver.disk, self._name
        if disk is None:
            return
        try:
            line = load("json").dumps(record._asdict()).encode()  # The import opens files, too.
            if record == Record():
                if disk.exists(name):
                    disk.remove(name)
                    disk.sync_directory()
            elif wait or not disk.exists(name) or disk.size(name) > _REPLACE_AT_BYTES:
                store(disk, name, f"temp-{name}", [line])
            else:
                with closing(disk.append(name)) as output:
                    output.write(b"\n" + line)
                    output.sync_in_background()
        except (OSError, StoreError) as error:
            if not self._has_warned:
                self._has_warned = True
                cause = error.__cause__ or error
                self._saver.engine.log("warning", f"startup-guard: cannot write {name}: {cause}")
