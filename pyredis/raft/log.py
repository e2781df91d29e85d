"""The log in memory: entries numbered from 1, of which a snapshot may have replaced the first."""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable
from typing import Final

from pyredis.raft.messages import Entry

MESSAGE_MAX_BYTES: Final = 256 << 10
# Each entry counts so many bytes besides its command, so that tiny entries count too.
_ENTRY_BYTES: Final = 64


class Log:
    """A list of entries. All methods take O(1) time for each entry that they add or return.

    The entries up to ``snapshot_index`` are committed, and the snapshot includes them. The last
    of them, those after ``base_index``, are the *tail*: they are kept for followers that lag.
    """

    def __init__(self, snapshot_index: int = 0, snapshot_term: int = 0) -> None:
        self.snapshot_index = snapshot_index
        self.snapshot_term = snapshot_term
        # This is the index of the entry that precedes the first entry in this log.
        self.base_index = snapshot_index
        self._base_term = snapshot_term
        self.last_index = snapshot_index  # 0 if there has never been an entry
        self._entries: list[Entry] = []
        self._total_bytes = [0]  # the running total before the first entry, and after each
        self._changed_index = snapshot_index + 1  # the index of the first unsaved change

    def __getitem__(self, index: int) -> Entry:
        """Return the entry at an index. Raises IndexError if the log does not hold it."""
        if not self.base_index < index <= self.last_index:
            raise IndexError(f"the log has no entry {index}")
        return self._entries[index - self.base_index - 1]

    @property
    def last_term(self) -> int:
        """The term of the last entry, or 0 if there has never been one."""
        return self.term_at(self.last_index)

    def term_at(self, index: int) -> int:
        """Return the term of the entry at an index, or 0 if the log has no such entry."""
        if self.base_index < index <= self.last_index:
            return self._entries[index - self.base_index - 1].term
        return self._base_term if index == self.base_index else 0

    def entries_from(self, index: int, max_bytes: int = MESSAGE_MAX_BYTES) -> tuple[Entry, ...]:
        """Return the entries from an index on: as many as fit into one message, but at least one.

        The result is empty if the log does not hold the entry at ``index``.
        """
        if not self.base_index < index <= self.last_index:
            return ()
        start = index - self.base_index - 1
        end = bisect_right(self._total_bytes, self._total_bytes[start] + max_bytes, start) - 1
        return tuple(self._entries[start : max(end, start + 1)])

    def append(self, entry: Entry) -> None:
        """Add an entry at the end."""
        self._entries.append(entry)
        self._total_bytes.append(self._total_bytes[-1] + len(entry.command) + _ENTRY_BYTES)
        self.last_index += 1

    def delete_from(self, index: int) -> None:
        """Delete the entry at an index, if there is one, and all that follow it.

        Raises IndexError for an entry of the snapshot.
        """
        if index <= self.snapshot_index:
            raise IndexError(f"entry {index} is committed, and cannot be deleted")
        kept = index - self.base_index - 1
        del self._entries[kept:]
        del self._total_bytes[kept + 1 :]
        self.last_index = self.base_index + len(self._entries)
        self._changed_index = min(self._changed_index, index)

    # For storage and snapshots. The rules need none of the following but ``take_changes``.

    def take_changes(self) -> tuple[int, tuple[Entry, ...]]:
        """Return the first index that has changed since the last call, and the entries from it."""
        index, self._changed_index = self._changed_index, self.last_index + 1
        return index, tuple(self._entries[index - self.base_index - 1 :])

    def repeat_changes(self, index: int, entries: Iterable[Entry]) -> None:
        """Repeat the changes that ``take_changes`` has returned."""
        self.delete_from(index)
        for entry in entries:
            self.append(entry)
        self._changed_index = self.last_index + 1

    def bytes_after(self, index: int) -> int:
        """Return the size of the entries after an index, which must not precede the base."""
        return self._total_bytes[-1] - self._total_bytes[index - self.base_index]

    def index_before_last(self, size_bytes: int) -> int:
        """Return the first index after which at most this size of entries follows. O(log n)."""
        return self.base_index + bisect_left(self._total_bytes, self._total_bytes[-1] - size_bytes)

    def compact(self, index: int, term: int) -> None:
        """Note a new snapshot, whose last entry has this index and term.

        The entries up to it become the tail. If the log has no such entry, it belongs to another
        history, and all of it is dropped.
        """
        if self.term_at(index) != term:
            self._entries.clear()
            self._total_bytes = [0]
            self.base_index = self.last_index = index
            self._base_term = term
        self.snapshot_index = index
        self.snapshot_term = term
        self._changed_index = min(max(self._changed_index, index + 1), self.last_index + 1)

    def trim(self, index: int) -> None:
        """Drop the entries of the tail up to an index."""
        index = min(index, self.snapshot_index)
        dropped = index - self.base_index
        if dropped > 0:
            self._base_term = self.term_at(index)
            self.base_index = index
            del self._entries[:dropped]
            del self._total_bytes[:dropped]
