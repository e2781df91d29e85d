"""The files that a running journal writes beside one snapshot: creating and deleting them.

A chain deletes only the files that it *owns*. These are the files that it has written, and those
that it was given because their writes are loaded or kept. Any other file is *foreign*, and stays.
"""

import contextlib
from collections.abc import Callable, Container, Iterable, Mapping
from typing import TYPE_CHECKING

from pyredis.persistence.journal import files
from pyredis.persistence.kept import remove_all
from pyredis.persistence.metadata import as_annotations, metadata_of, position_of
from pyredis.persistence.position import UNWRITTEN

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Disk, Output
    from pyredis.persistence.aof.feed import AofFeed
    from pyredis.persistence.saver import RdbFile


class Chain:
    """The base and the segments of one journal. Methods that write or measure can raise OSError."""

    def __init__(self, snapshot: RdbFile, feed: AofFeed) -> None:
        self.snapshot = snapshot
        self._feed = feed
        self._owned: set[str] = set()
        # This maps the ID of a state of the data to the segment with the writes after that state.
        self.segments: dict[str, str] = {}
        self.base_bytes = 0  # the size of the base, or of the snapshot if there is no base
        self._closed_bytes = 0  # ``base_bytes`` plus the sizes of all segments but the last

    @property
    def size(self) -> int:
        """The number of bytes that a start would load."""
        return self._closed_bytes + self._feed.progress.written_size

    def measure(self) -> None:
        """Note the sizes that decide on a rewrite."""
        disk, name = self.snapshot
        bases = [base for base in self._owned if files.is_base(base) and disk.exists(base)]
        self.base_bytes = max(map(disk.size, bases or filter(disk.exists, [name])), default=0)
        self._closed_bytes = self.base_bytes + sum(
            map(disk.size, list(self.segments.values())[:-1])
        )

    def postpone_rewrite(self) -> None:
        """Let the journal grow as much again before the next rewrite."""
        self.base_bytes = self.size

    # Ownership

    def own(self, names: Iterable[str]) -> None:
        """Allow these files to be deleted."""
        self._owned.update(names)

    def owned_files(self) -> list[str]:
        """Return the names of the existing files that may be deleted."""
        return [name for name in files.all_files(self.snapshot) if name in self._owned]

    def foreign_files(self) -> list[str]:
        """Return the names of the existing files that must stay."""
        return [name for name in files.all_files(self.snapshot) if name not in self._owned]

    def expendable(self) -> list[tuple[Disk, list[str]]]:
        """Return the files that may be deleted on a full disk.

        The open segment is not among them, because deleting an open file frees no space.
        """
        open_segment = next(reversed(self.segments.values()), "")
        return [(self.snapshot.disk, [name for name in self.owned_files() if name != open_segment])]

    def follow(self, snapshot: RdbFile) -> bool:
        """Go on at the new path of a renamed folder; return False if the files are not there."""
        is_renamed = bool(self._owned) and all(map(snapshot.disk.exists, self._owned))
        if is_renamed:
            self.snapshot = snapshot
        return is_renamed

    def is_in_place(self) -> bool:
        """Return whether nobody has deleted or replaced a file of the open chain."""
        disk, last = self.snapshot.disk, next(reversed(self.segments.values()))
        names = (self.snapshot.name, *self._owned)
        return all(map(disk.exists, names)) and disk.size(last) == self._feed.progress.written_size

    # Appending

    def reopen(self, heads: files.Heads) -> None:
        """Append to the files that a start has loaded."""
        segments = [name for name in heads if not files.is_base(name)]
        self.segments = {heads[name][files.AFTER]: name for name in segments}
        file = self.snapshot.disk.append(segments[-1])
        self._feed.switch(file)
        file.sync()  # The last process may have ended before its last fsync.

    def add_segment(
        self,
        state_id: str,
        extra_fields: Mapping[str, str],
        write: Callable[[Output, bytes], None] = lambda file, data: file.write(data),
    ) -> None:
        """Append the writes after ``state_id`` to a new segment with these ``extra_fields``."""
        disk, name = self.snapshot.disk, files.next_segment_name(self.snapshot)
        fields = {files.AFTER: state_id, **extra_fields}
        if self.segments:
            fields[files.PREVIOUS] = next(reversed(self.segments))
        file = disk.create(name)
        try:
            disk.copy_access(self.snapshot.name, name)
            write(file, as_annotations(fields))
            if not disk.exists(stamp := files.stamp_name(self.snapshot)):
                disk.create(stamp).close()  # The next sync makes the stamp's name durable too.
            disk.sync_directory()
        except OSError:
            remove_all(disk, [name])
            file.close()
            raise
        self._owned.add(name)
        self.segments[state_id] = name
        self._feed.switch(file)
        self._feed.progress.synced_size = 0  # The next fsync covers the first lines.

    def sync(self) -> None:
        """Make the last segment durable."""
        self._feed.flush_and_sync()

    def drop_segment_if_unused(self, state_id: str) -> None:
        """Undo ``add_segment`` after a failed save, since such a save is repeated indefinitely."""
        disk, names = self.snapshot.disk, list(self.segments.values())
        if len(names) < 2 or self.segments.get(state_id) != names[-1]:
            return
        has_writes = self._feed.buffer or position_of(disk, names[-1:]) != UNWRITTEN
        if not (has_writes or metadata_of(*self.snapshot).name == state_id):
            del self.segments[state_id]
            self._feed.switch(disk.append(names[-2]))
            self.delete_all_but(self._owned - {names[-1]})
            self.measure()

    def close(self) -> None:
        """Stop appending. The files stay, as an earlier state of the data."""
        self.segments = {}
        self._feed.drop()

    # Deleting

    def cut_before(self, state_id: str, base: str = "") -> None:
        """Delete the segments before ``state_id``, which is now in the snapshot or in ``base``."""
        state_ids, disk = list(self.segments), self.snapshot.disk
        self.segments = {
            later: self.segments[later] for later in state_ids[state_ids.index(state_id) :]
        }
        self.delete_all_but({*self.segments.values(), base})
        if not disk.exists(first := files.segment_name(self.snapshot)):
            disk.rename(self.segments[state_id], first)
            self._owned ^= {self.segments[state_id], first}
            self.segments[state_id] = first

    def delete_all_but(self, needed: Container[str]) -> None:
        """Delete the owned files that are not ``needed``. This never raises.

        The deletion is made durable, since a file that came back after a power cut would be
        replayed.
        """
        disk = self.snapshot.disk
        if names := [name for name in self.owned_files() if name not in needed]:
            remove_all(disk, names)
            with contextlib.suppress(OSError):
                disk.sync_directory()
        self._owned = set(filter(disk.exists, self._owned))

    def delete(self) -> None:
        """Delete all owned files of a closed chain, and then their stamp."""
        had_files = bool(self._owned)
        self.delete_all_but(())
        if had_files and not files.all_files(self.snapshot):
            remove_all(self.snapshot.disk, [files.stamp_name(self.snapshot)])
