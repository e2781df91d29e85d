"""The configuration files of a simulated host, on a disk that can lose unsynced data.

``SimFiles`` implements the ``Files`` interface. It replaces a file with the same steps as the real
implementation: write and sync a temporary file, rename it over the old file, and sync the
directory. If a step were missing, a power cut could bring back the old configuration or leave half
of the new one, and a Sentinel would forget the votes that it has saved.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from pyredis.lab.world.storage import NodeDisk

if TYPE_CHECKING:
    from pyredis.ports.system import Rng


class SimFiles:
    """Simulated configuration files, addressed by full path. Directories cannot be nested."""

    def __init__(self) -> None:
        self.on_action: Callable[[str], None] = lambda action: None  # called before each change
        self.disk = NodeDisk(lambda action: self.on_action(action))

    def install(self, path: str, content: bytes) -> None:
        """Create a file that no power cut can remove, before the simulation starts."""
        folder, _, _ = _name(path).rpartition("/")
        if folder:
            self.disk.make_folder(folder)
            self.disk.sync_folder()
        self.replace(path, content)

    def read(self, path: str) -> bytes:
        """Return a file's content. Raises FileNotFoundError."""
        file = self.disk.open(_name(path))
        return file.read(file.size)

    def find(self, pattern: str) -> list[str]:
        """Return ``[pattern]`` if a file has exactly that path, else []. Globs do not work."""
        return [pattern] if self.disk.exists(_name(pattern)) else []

    def open_log(self, path: str) -> None:
        """Do nothing: a simulated server logs to the trace."""

    def replace(self, path: str, content: bytes, is_safe: bool = True) -> None:
        """Replace a file's content atomically. Raises OSError.

        With ``is_safe`` the change is durable on return; without it, a power cut may bring back the
        old content.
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
        if is_safe:
            self.disk.sync_folder(name.rpartition("/")[0])

    def power_cut(self, rng: Rng) -> None:
        """Lose a random part of the unsynced changes."""
        self.disk.power_cut(rng)


def _name(path: str) -> str:
    return path.lstrip("/")
