"""Marker files: facts about replication that must survive a restart, with or without persistence.

A marker is a file in the server's directory. Its text is for the operator who finds it.
"""

from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Disk


class Marker(NamedTuple):
    """The name and content of a marker file."""

    name: str
    text: bytes

    def exists(self, disk: Disk | None) -> bool:
        """Return whether the file exists. A server without a disk has none."""
        return disk is not None and disk.exists(self.name)

    def create(self, disk: Disk) -> None:
        """Create the file durably. Raises OSError."""
        file = disk.create(self.name)
        try:
            file.write(self.text)
            file.sync()
        finally:
            file.close()
        disk.sync_directory()

    def remove(self, disk: Disk) -> None:
        """Delete the file durably, if it exists. Raises OSError."""
        if disk.exists(self.name):
            disk.remove(self.name)
            disk.sync_directory()
