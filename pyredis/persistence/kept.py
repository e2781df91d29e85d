"""The folder ``kept``: data that is about to be replaced by data that does not contain it.

A *copy* is one file or several, whose names begin with a serial number and a checksum of what the
copy holds, as in ``3-9f3c11aa-dump.rdb``. So nothing is kept twice, and the oldest copy is known.
A file is kept by a hard link where possible, which needs neither time nor space.
"""

import contextlib
import re
import zlib
from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING, Final

from pyredis.persistence.labels import chunks_of
from pyredis.persistence.store import StoreError, store

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Disk
    from pyredis.engine.engine import Engine

FOLDER: Final = "kept"
COPIES_MAX: Final = 3
PREVIOUS: Final = "previous-"  # before the name of a snapshot that is only an earlier state
_PREFIX: Final = re.compile(r"(\d{1,9})-([0-9a-f]{8})-")

type Content = Disk | Callable[[str], Iterable[bytes]]
"""The folder that has a file, or a function that returns its bytes, given the copy's prefix."""


class Kept:
    """The copies of one server. No failure to keep one stops the server."""

    def __init__(self, engine: Engine, disk: Callable[[], Disk | None]) -> None:
        self._engine = engine
        self._disk = disk
        self.on_kept: list[Callable[[str], None]] = []  # called with the path of a new copy

    @property
    def _folder(self) -> Disk | None:
        """The folder, or None if this server keeps nothing."""
        config, disk = self._engine.config, self._disk()
        is_wanted = config.protect_files and (config.save or config.appendonly)
        return disk.sub(FOLDER) if disk is not None and is_wanted else None

    def copies(self) -> list[list[str]]:
        """Return the file names of each copy, the oldest first."""
        by_number: dict[int, list[str]] = {}
        with contextlib.suppress(OSError):
            for name in [] if (folder := self._folder) is None else folder.names():
                if found := _PREFIX.match(name):
                    by_number.setdefault(int(found[1]), []).append(name)
        return [by_number[number] for number in sorted(by_number)]

    def expendable(self) -> list[tuple[Disk, list[str]]]:
        """Return the copies in the order in which they give way on a full disk."""
        if (folder := self._folder) is None:
            return []
        previous = PREVIOUS + self._engine.config.dbfilename
        return [(folder, names) for names in [[previous], *self.copies()]]

    def keep(self, what: str, identity: str, files: Mapping[str, Content]) -> None:
        """Keep files as one copy, unless there is one of this ``identity``.

        ``what`` describes them in the log. The caller then replaces or deletes the originals.
        """
        folder, copies = self._folder, self.copies()
        prefixes = [found for names in copies if (found := _PREFIX.match(names[0]))]
        checksum = f"{zlib.crc32(identity.encode()):08x}"
        if folder is None or any(each[2] == checksum for each in prefixes):
            return
        prefix = f"{int(prefixes[-1][1]) + 1 if prefixes else 1}-{checksum}-"
        if not self._put(folder, what, prefix, files):
            return
        path = f"{FOLDER}/{prefix}{next(iter(files))}"
        self._engine.log("warning", f"{what} is about to be replaced, and is kept as {path}.")
        for names in copies[: 1 - COPIES_MAX]:
            remove_all(folder, names)
        for job in self.on_kept:
            job(path)

    def keep_previous(self, disk: Disk, name: str) -> None:
        """Keep a snapshot that the data has gone beyond, in place of the last such one."""
        if (folder := self._folder) is not None:
            remove_all(folder, [PREVIOUS + name])
            if self._put(folder, name, PREVIOUS, {name: disk}):
                self._engine.log("notice", f"The last snapshot stays as {FOLDER}/{PREVIOUS}{name}.")

    def _put(self, folder: Disk, what: str, prefix: str, files: Mapping[str, Content]) -> bool:
        """Add files to the folder durably, or log why not and return False."""
        try:
            folder.make()
            for name, content in files.items():
                if callable(content):
                    store(folder, prefix + name, f"temp-{name}", content(prefix))
                else:
                    _link_or_copy(content, name, folder, prefix + name)
            folder.sync_directory()
        except (OSError, StoreError) as error:
            remove_all(folder, [prefix + name for name in files])
            self._engine.log("warning", f"{what} cannot be kept: {error}")
            return False
        return True


def _link_or_copy(source: Disk, name: str, folder: Disk, new: str) -> None:
    try:
        source.link(name, f"{folder.folder}/{new}")
    except OSError:  # The file system has no hard links, or the file is on another one.
        store(folder, new, f"temp-{name}", chunks_of(source, name))


def remove_all(disk: Disk, names: Iterable[str]) -> None:
    """Delete files as far as that is possible."""
    for name in names:
        with contextlib.suppress(OSError):
            disk.remove(name)
