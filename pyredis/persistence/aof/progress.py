"""How much of the AOF has been written, and how much of that is safely on disk.

    |------ fsynced ------|------ only written ------|------ in the feed's buffer ------|
                       synced_*                  written_*

Both boundaries are measured in two ways. Sizes of the incremental file, in bytes, show whether an
fsync is needed. Replication offsets tell WAITAOF whether a client's last write is on disk.
"""

from collections.abc import Callable


class Progress:
    """The ends of the written part and of the fsynced part of the current incremental file."""

    def __init__(self) -> None:
        self.offset_source: Callable[[], int] = lambda: 0  # returns the server's current offset
        self.written_size = 0
        self.written_offset = 0
        self.synced_size = 0
        self.synced_offset = 0

    def start_at(self, size: int) -> None:
        """Start in a file that has ``size`` bytes. All commands so far count as fsynced."""
        self.written_size = self.synced_size = size
        self.written_offset = self.synced_offset = self.offset_source()

    def record_synced(self, size: int, offset: int) -> None:
        """Record a successful fsync up to file size ``size`` and replication offset ``offset``."""
        self.synced_size = size
        self.synced_offset = max(self.synced_offset, offset)
