"""The right to write the data files. Two servers that write one file erase each other's data."""


class Locks:
    """Locks that are always granted, for a server with its own disk, as in the lab and in tests.

    A process uses lock files instead (``server/process/locks.py``).
    """

    def lock_snapshot(self) -> str:
        """Lock the RDB file for good. Return why this server must not write it, or ""."""
        return ""

    def lock_aof(self) -> str:
        """Lock the AOF for good. Return why this server must not write it, or ""."""
        return ""

    def is_snapshot_foreign(self) -> bool:
        """Return whether another server uses the RDB file."""
        return False
