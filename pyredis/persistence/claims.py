"""The right to write the data files. Two servers that write one file erase each other's data."""


class Claims:
    """The claims of a server that has its disk to itself, as in the lab and in tests.

    A process uses locks instead (``server/process/locks.py``).
    """

    def take_snapshot(self) -> str:
        """Claim the RDB file for good. Return why this server must not write it, or ""."""
        return ""

    def take_aof(self) -> str:
        """Claim the AOF for good. Return why this server must not write it, or ""."""
        return ""

    def is_snapshot_foreign(self) -> bool:
        """Return whether another server uses the RDB file."""
        return False
