"""Configuration files on an in-memory disk: redis.conf, the ACL file and ``nodes.conf``.

A file is replaced with the same steps as on a real disk: write and sync a temporary file, rename it
over the old file, and sync the directory. If a step were missing, a power cut could bring back the
old configuration or leave half of the new one, and a Sentinel would forget its votes.
"""

from pyredis.server.inmemory.disk import SimDisk


class MemoryFiles:
    """The ``Files`` interface in memory. Only ``install`` creates directories."""

    def __init__(self, disk: SimDisk | None = None) -> None:
        self.disk = disk or SimDisk()

    def install(self, path: str, content: bytes) -> None:
        """Create a file, and its directory, so that no power cut can remove them."""
        folder, _, _ = _name(path).rpartition("/")
        if folder:
            self.disk.make_folder(folder)
            self.disk.sync_directory()
        self.replace(path, content)

    def read(self, path: str) -> bytes:
        """Return a file's content. Raises FileNotFoundError."""
        file = self.disk.open(_name(path))
        return file.read(file.size)

    def find(self, pattern: str) -> list[str]:
        """Return ``[pattern]`` if a file has exactly that path, else []. Globs do not work."""
        return [pattern] if self.disk.exists(_name(pattern)) else []

    def open_log(self, path: str) -> None:
        """Do nothing: a node without a process logs through a callback."""

    def replace(self, path: str, content: bytes, *, is_durable: bool = True) -> None:
        """Replace a file's content atomically. Raises OSError.

        Without ``is_durable``, a power cut may bring back the old content.
        """
        name = _name(path)
        temporary = f"{name}.tmp"
        output = self.disk.create(temporary)
        try:
            output.write(content)
            output.sync()
            output.close()
            self.disk.rename(temporary, name)
        except OSError:
            self.disk.remove(temporary)
            raise
        if is_durable:
            self.disk.sync_directory(name.rpartition("/")[0])


def _name(path: str) -> str:
    return path.lstrip("/")
