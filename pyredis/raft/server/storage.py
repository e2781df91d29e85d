"""A member's files, in the folder ``raft`` of its ``dir``: the log, and one snapshot.

    log                 a header, then one record for each sync
    snapshot-1234.rdb   an ordinary RDB file, with the data after entry 1234

A record is its length, a CRC32 and a MessagePack array. It holds the term, the vote and all changes
of the log since the last record. So a power cut can damage only the last record, on which nothing
has depended yet. Damage before a valid record is not a power cut, and the member does not start.

The header names the snapshot with which the log begins. To drop entries, a new log is written
under another name and renamed. That rename is the only step at which the member changes from one
snapshot to the next, so a crash cannot leave a log and a snapshot that disagree. The header
also has the lineage of the snapshot (``extensions/forks.py``).
"""

import contextlib
import errno
import re
import zlib
from dataclasses import dataclass
from struct import Struct
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import msgpack

from pyredis.data.codec.crc import crc64
from pyredis.persistence.store import SYNC_INTERVAL_BYTES, StoreError, store
from pyredis.raft.actions import Save
from pyredis.raft.extensions.forks import Lineages, Opening
from pyredis.raft.log import Log
from pyredis.raft.messages import Entry, InstallSnapshot
from pyredis.raft.server.scrubbing import Scrubber, VerifiedInput

if TYPE_CHECKING:
    from collections.abc import Iterator

    from pyredis.base.interfaces.system import Disk, Output

LOG: Final = "log"
LOCK: Final = "lock"
_INCOMING: Final = "temp-incoming.rdb"
_FORMAT: Final = 1
_MARK: Final = b"RAFT"
_FRAME: Final = Struct("<4sQI")  # the mark, the length of the array, and its checksum
_LARGE_BYTES: Final = 16 << 20
_BIN_32: Final = b"\xc6"  # in MessagePack, bytes with a length of 32 bits
_SNAPSHOT: Final = re.compile(r"snapshot-(\d+)\.rdb")


class FolderError(Exception):
    """The folder cannot be used for this member. The message is for the log."""


class Metadata(NamedTuple):
    """What each record holds besides the rules' state."""

    group_id: str = ""  # tells this group from an earlier one with the same addresses
    is_recovered: bool = False  # see ``extensions/recovery.py``
    # This may lag behind the true commit index. It lets a restarted member rebuild its data at
    # once.
    commit_index: int = 0


@dataclass
class _Incoming:
    """A snapshot that is arriving from the leader of ``term``."""

    term: int
    last_index: int
    file: Output
    crc: int = 0  # the checksum of the file so far


def snapshot_name(index: int) -> str:
    """Return the name of the snapshot whose last entry has this index."""
    return f"snapshot-{index}.rdb"


def _pieces(value: object) -> Iterator[bytes]:
    """Yield what ``msgpack.packb`` returns, without copying large strings.

    That function holds the interpreter's lock while it copies, which stops the threads that give
    signs of life (``keepalive.py``). Joining bytes does not.
    """
    if isinstance(value, tuple | list):
        yield msgpack.Packer().pack_array_header(len(value))
        for item in value:
            yield from _pieces(item)
    elif isinstance(value, bytes) and len(value) >= _LARGE_BYTES:
        yield _BIN_32 + len(value).to_bytes(4, "big")
        yield value
    else:
        yield msgpack.packb(value)


def _frame(value: object, offset: int, largest_bytes: int = 0) -> bytes:
    """Encode a record. The checksum includes its position, so that no value can imitate one.

    ``largest_bytes`` is the size of the largest command in it.
    """
    data = msgpack.packb(value) if largest_bytes < _LARGE_BYTES else b"".join(_pieces(value))
    head = _FRAME.pack(_MARK, len(data), zlib.crc32(data, offset & 0xFFFFFFFF))
    return b"".join((head, data))


def _largest_bytes(saves: list[Save]) -> int:
    return max([len(entry.command) for save in saves for entry in save.entries], default=0)


def _payload(data: bytes, offset: int) -> bytes | None:
    """Return the encoded array of the record at an offset, or None if there is no valid one."""
    start = offset + _FRAME.size
    if start > len(data):
        return None
    mark, length, checksum = _FRAME.unpack_from(data, offset)
    payload = data[start : start + length] if mark == _MARK else b""
    is_complete = len(payload) == length > 0
    return payload if is_complete and zlib.crc32(payload, offset & 0xFFFFFFFF) == checksum else None


def read_records(data: bytes) -> tuple[list[Any], int]:
    """Return the records of a log file, and the size of a torn last one. Raises FolderError."""
    records = []
    offset = 0
    while (payload := _payload(data, offset)) is not None:
        records.append(msgpack.unpackb(payload, use_list=False))
        offset += _FRAME.size + len(payload)
    later = (found.start() for found in re.compile(_MARK).finditer(data, offset + 1))
    # The header and the first record are written together, and replace the file in one step.
    if len(records) < 2 or any(_payload(data, offset) is not None for offset in later):
        raise FolderError(f"the log is damaged at byte {offset}")
    return records, len(data) - offset


def _read_log(folder: Disk) -> bytes:
    with contextlib.closing(folder.open(LOG)) as file:
        return b"".join(iter(lambda: file.read(1 << 24), b""))


class Storage:
    """The persistent state of one member. Creating it only reads; the first ``flush`` writes."""

    def __init__(self, folder: Disk, me: str, members: tuple[str, ...]) -> None:
        """Read the files, if there are any. Raises FolderError or OSError."""
        self.folder = folder
        self.me = me
        self.members = members
        self.current_term = 0
        self.voted_for: str | None = None
        self.log = Log()
        self.lineages = Lineages(self.log)
        self.scrubber = Scrubber(self.open_snapshot)
        self.snapshot_damage = ""  # why the snapshot cannot be read, if that has been noticed
        self.metadata = Metadata()
        self.error = ""  # why the last ``flush`` has failed; "" if it has succeeded
        self.snapshot_bytes = 0  # the size of the snapshot with which the log begins
        self.largest_bytes = 0  # the largest command in the latest record
        self.torn_bytes = 0  # the size of a torn record at the end of the log that was read
        self._unsaved: list[Save] = []
        self._file: Output | None = None  # None if the whole log has to be written anew
        self._synced_bytes = 0
        self._incoming: _Incoming | None = None
        if folder.exists(LOG):
            self._read()
        elif any(map(_SNAPSHOT.fullmatch, folder.names())):
            raise FolderError("there is a snapshot, but no log")

    @classmethod
    def of_any_member(cls, folder: Disk) -> Storage:
        """Read the files of whichever member has written them. Raises FolderError or OSError."""
        records, _ = read_records(_read_log(folder))
        _, me, members, *_ = records[0]
        return cls(folder, me, members)

    def _read(self) -> None:
        records, self.torn_bytes = read_records(_read_log(self.folder))
        version, *header = records.pop(0)
        if version != _FORMAT:
            raise FolderError(f"the log has the unknown format {version}")
        me, members, snapshot_index, snapshot_term, *openings = header
        if members != self.members:
            terms = (Save(*save).current_term for _, saves in records for save in saves)
            last_metadata, _ = records[-1]
            if not any(terms) and not Metadata(*last_metadata).is_recovered:
                return  # The member has never joined a group, perhaps because of a typing error.
            raise FolderError(f"it belongs to a group with the raft-nodes {' '.join(members)}")
        if me != self.me:
            raise FolderError(f"it belongs to the member {me}")
        if snapshot_index and not self.folder.exists(snapshot_name(snapshot_index)):
            raise FolderError(f"the log needs {snapshot_name(snapshot_index)}, which is missing")
        self.log = Log(snapshot_index, snapshot_term)
        self.lineages = Lineages(self.log, tuple(map(Opening._make, openings)))
        self._measure_snapshot()
        for metadata, saves in records:
            self.metadata = Metadata(*metadata)
            for current_term, voted_for, first_index, entries in saves:
                self.current_term = current_term
                self.voted_for = voted_for
                self.log.repeat_changes(first_index, map(Entry._make, entries))

    def prepare(self) -> None:
        """Create the folder, and delete what a crash has left in it. ``flush`` reports errors."""
        with contextlib.suppress(OSError):
            self.folder.make()
            for name in self.folder.names():
                if name.startswith("temp-"):
                    self.remove(name)

    # The log

    def add(self, save: Save) -> None:
        """Note a change of the rules' state, for the next ``flush``."""
        self.current_term = save.current_term
        self.voted_for = save.voted_for
        self._unsaved.append(save)

    def flush(self, metadata: Metadata) -> bool:
        """Make all changes durable, with one sync. On failure, set ``error`` and return False.

        The changes are kept then, and the next call tries again.
        """
        is_metadata_saved = (
            metadata.group_id == self.metadata.group_id
            and metadata.is_recovered == self.metadata.is_recovered
        )
        try:
            if self._file is None:
                self._write_anew(metadata)
            elif self._unsaved or not is_metadata_saved or self.error:
                self._append(self._file, metadata)
            else:
                return True
        except (OSError, StoreError) as error:
            cause = error.__cause__ or error
            self.error = getattr(cause, "strerror", None) or str(cause)
            return False
        self._unsaved.clear()
        self.metadata = metadata
        self.error = ""
        return True

    def save_commit_index(self, commit_index: int) -> None:
        """Make the commit index durable too, which is not worth a sync in each ``flush``."""
        if self._file is not None and commit_index > self.metadata.commit_index:
            # A failure does no harm, since a leader can tell this member the commit index again.
            with contextlib.suppress(OSError):
                self._append(self._file, self.metadata._replace(commit_index=commit_index))

    def _append(self, file: Output, metadata: Metadata) -> None:
        if file.size > self._synced_bytes:
            # After a failed write or sync, nobody knows what the disk has of the last record.
            file.truncate(self._synced_bytes)
        self.largest_bytes = _largest_bytes(self._unsaved)
        file.write(_frame((metadata, self._unsaved), self._synced_bytes, self.largest_bytes))
        file.sync()
        self._synced_bytes = file.size

    def _write_anew(self, metadata: Metadata) -> None:
        """Replace the log file. At a start, this also syncs what a killed process has not."""
        log = self.log
        snapshot = log.snapshot_index, log.snapshot_term, *self.lineages.of_snapshot
        header = _frame((_FORMAT, self.me, self.members, *snapshot), 0)
        first_index = log.snapshot_index + 1
        entries = log.entries_from(first_index, max_bytes=log.bytes_after(log.snapshot_index))
        state = Save(self.current_term, self.voted_for, first_index, entries)
        self.largest_bytes = _largest_bytes([state])
        record = _frame((metadata, [state]), len(header), self.largest_bytes)
        store(self.folder, LOG, "temp-log", [header, record])
        self._file = self.folder.append(LOG)
        self._synced_bytes = self._file.size
        for name in self.folder.names():
            found = _SNAPSHOT.fullmatch(name)
            if found and int(found[1]) < log.snapshot_index:
                self.remove(name)

    def remove(self, name: str) -> None:
        """Delete a file that is not needed any more, if that is possible."""
        with contextlib.suppress(OSError):
            self.folder.remove(name)

    def close(self) -> None:
        """Close the files. A later ``flush`` would write the log anew."""
        self.scrubber.close()
        if self._file is not None:
            with contextlib.suppress(OSError):
                self._file.close()
            self._file = None

    # Snapshots: see ``SnapshotFiles`` in ``extensions/snapshots.py``

    def _measure_snapshot(self) -> None:
        with contextlib.suppress(OSError):  # The size only decides when the next one is due.
            self.snapshot_bytes = self.folder.size(snapshot_name(self.log.snapshot_index))

    def open_snapshot(self) -> VerifiedInput:
        """Open the snapshot with which the log begins. Raises OSError.

        If opening or reading fails, ``snapshot_damage`` is set until the next ``adopt``.
        """
        if self.snapshot_damage:
            raise OSError(errno.EIO, self.snapshot_damage)
        index = self.log.snapshot_index

        def on_damage(error: OSError) -> None:
            # A transfer may still be reading an earlier snapshot.
            if index == self.log.snapshot_index:
                self.snapshot_damage = error.strerror or str(error)

        try:
            return VerifiedInput(self.folder.open(snapshot_name(index)), on_damage)
        except OSError as error:
            on_damage(error)
            raise

    def receive(self, chunk: InstallSnapshot) -> int:
        """Store a chunk of the leader's snapshot; return the next offset. Raises OSError."""
        index = chunk.last_included_index
        if chunk.offset == 0:
            self._stop_receiving()
            self._incoming = _Incoming(chunk.term, index, self.folder.create(_INCOMING))
        incoming = self._incoming
        # Two members write different bytes for the same data, so chunks must have one sender.
        if incoming is None or incoming.term != chunk.term or incoming.last_index != index:
            return 0
        file = incoming.file
        if chunk.offset != file.size:
            return file.size
        incoming.crc = crc64(chunk.data, incoming.crc)
        try:
            # A file that ends with its own checksum has the checksum 0.
            if chunk.done and incoming.crc:
                raise OSError(errno.EIO, "it was damaged on its way")
            file.write(chunk.data)
            # A single sync at the end could take so long that this member seems to hang.
            if chunk.done or file.size // SYNC_INTERVAL_BYTES > chunk.offset // SYNC_INTERVAL_BYTES:
                file.sync()
        except OSError:
            self._stop_receiving()
            self.remove(_INCOMING)
            raise
        if chunk.done:
            self._stop_receiving()
            self.folder.rename(_INCOMING, snapshot_name(index))
            self.folder.sync_directory()
        return chunk.offset + len(chunk.data)

    def _stop_receiving(self) -> None:
        incoming, self._incoming = self._incoming, None
        if incoming is not None:
            incoming.file.close()

    def adopt(self, index: int, term: int) -> None:
        """Drop the entries that a durable snapshot replaces. The next ``flush`` records that."""
        self.lineages.before_compaction(index, term)
        self.snapshot_damage = ""
        self.log.compact(index, term)
        self._measure_snapshot()
        self.close()
