"""The folder ``kept``: data that is about to be replaced by data that does not contain it.

A *copy* is one file or several, whose names begin with a serial number and a checksum of what the
copy holds, as in ``3-9f3c11aa-dump.rdb``. So nothing is kept twice, and the oldest copy is known.
A file is kept by a hard link where possible, which needs neither time nor space.

Servers that share a folder share ``kept`` too, so each deletes only the copies of its own files.
"""

import contextlib
import re
import zlib
from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING, Final

from pyredis.persistence.metadata import chunks_of
from pyredis.persistence.store import StoreError, store

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Disk
    from pyredis.engine.engine import Engine

FOLDER: Final = "kept"
COPIES_MAX: Final = 3
_PREVIOUS: Final = "previous-"  # Release 2.0.0 has left an earlier snapshot under this prefix.
_GITIGNORE: Final = ".gitignore"
_IGNORED: Final = b".gitignore\n[0-9]*-*\n"
_DEFAULT_AOF_FOLDER: Final = "appendonlydir"
_PREFIX: Final = re.compile(r"(\d{1,9})-([0-9a-f]{8})-")

type Content = Disk | Callable[[str], Iterable[bytes]]
"""The folder that has a file, or a function that returns its bytes, given the copy's prefix."""


class Kept:
    """The copies of one server. The server goes on even if a copy cannot be made."""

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

    @property
    def _aof_tag(self) -> str:
        """The prefix that tells this AOF's files from equally named files of other servers."""
        name = self._engine.config.appenddirname
        return "" if name == _DEFAULT_AOF_FOLDER else f"{name}-"

    def _own_copies(self) -> list[list[str]]:
        """Return the copies of this server's files, the oldest first."""
        config, disk = self._engine.config, self._disk()
        target = disk.resolve(config.dbfilename)[1] if disk is not None else config.dbfilename
        stems = (config.dbfilename, target, self._aof_tag + config.appendfilename)
        copies = self.copies()
        return [names for names in copies if _PREFIX.sub("", names[0], count=1).startswith(stems)]

    def expendable(self) -> list[tuple[Disk, list[str]]]:
        """Return the copies in the order in which they are deleted on a full disk."""
        if (folder := self._folder) is None:
            return []
        previous = _PREVIOUS + self._engine.config.dbfilename
        return [(folder, names) for names in [[previous], *self._own_copies()]]

    def clear(self) -> None:
        """Delete this server's copies for good, since FLUSHALL must leave no data on the disk."""
        for folder, names in self.expendable():
            if any(map(folder.exists, names)):
                remove_all(folder, names)
                with contextlib.suppress(OSError):
                    folder.sync_directory()

    def keep(self, what: str, identity: str, files: Mapping[str, Content]) -> bool:
        """Keep files as one copy, unless a complete copy with this ``identity`` exists already.

        ``what`` describes them in the log. Return False if a copy is wanted, but cannot be made.
        """
        folder, first_name = self._folder, next(iter(files))
        if folder is None:
            return True
        own_copies = self._own_copies()
        checksum = f"{zlib.crc32(identity.encode()):08x}"
        is_aof = first_name.startswith(self._engine.config.appendfilename)
        tag = f"{checksum}-{self._aof_tag if is_aof else ''}"
        for names in own_copies:
            found = {name.partition("-")[2] for name in names}
            # The files are added one by one, so a crash can leave a copy that lacks some of them.
            if found >= {tag + name for name in files}:
                return True
            if is_aof and f"{checksum}-{self._engine.config.dbfilename}" in found:
                return True  # The same data has been kept as a snapshot.
        last_number = max((int(names[0].split("-")[0]) for names in self.copies()), default=0)
        prefix = f"{last_number + 1}-{tag}"
        if not self._put(folder, what, prefix, files):
            return False
        path = f"{FOLDER}/{prefix}{first_name}"
        self._engine.log("warning", f"{what} is about to be replaced, and is kept as {path}.")
        for names in own_copies[: 1 - COPIES_MAX]:
            remove_all(folder, names)
        for job in self.on_kept:
            job(path)
        return True

    def _put(self, folder: Disk, what: str, prefix: str, files: Mapping[str, Content]) -> bool:
        """Add files to the folder durably, or log why not and return False."""
        try:
            folder.make()
            if not folder.exists(_GITIGNORE):
                with contextlib.suppress(OSError):  # A hard link fits even on a full disk.
                    _write_gitignore(folder)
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


def _write_gitignore(folder: Disk) -> None:
    """Keep git from committing the copies, since the folder may be inside a project."""
    with contextlib.closing(folder.create(_GITIGNORE)) as file:
        file.write(_IGNORED)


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
