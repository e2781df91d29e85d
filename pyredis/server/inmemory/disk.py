"""An in-memory disk that, in a power cut, loses whatever a real disk may lose.

The guarantees to a program:

* A file's data is durable up to its last sync. Of the bytes written since then, a power cut keeps
  the first n, for any n. Zeros may follow, up to the length that the file had, because a file
  system can record the length before the data.
* A file that was truncated and not synced since then has either its old or its new content. The
  durable bytes before the cut stay in any case.
* Directory changes (create, rename, remove) are recorded in order in a journal. Syncing a directory
  makes its changes durable, and all earlier ones. Of the rest, a power cut keeps the first n. If a
  file's removal is lost, its data is still there.

``power_cut`` makes these choices with the given random generator, so the seed determines them. To
cut the power in the middle of an operation, set ``cut_in``: after that many further changes, the
next one raises ``PowerCut``, and so does every call until ``power_cut``. ``faults`` maps actions to
the errno with which they fail. ``free_bytes`` is the free space: a longer write is partial, as on a
full disk.

A sync started by ``sync_in_background`` completes when the simulation calls ``finish_syncs``.

Files have a modification time and a change time, as on Unix. The disk's clock advances by a second
whenever it sets one, so no two events have the same time.
"""

import errno
import os
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Rng

_TICK_NS: Final = 10**9


class PowerCut(BaseException):
    """A loss of power. It is not an ``Exception``, so the server's handlers do not catch it."""


class Content(bytes):
    """The bytes of a file. They remember its modification time, as a copy by ``cp -a`` does."""

    modified_ns = 0


class _File:
    """A file's content: ``data`` as programs see it, and ``durable`` as of the last sync."""

    __slots__ = ("changed_ns", "data", "durable", "intact", "modified_ns")

    def __init__(self, data: bytes = b"") -> None:
        self.data = bytearray(data)
        self.durable = data
        self.intact = len(data)  # the bytes of ``durable`` that no truncation has reached
        self.modified_ns = self.changed_ns = 0

    def content(self) -> Content:
        """Return a copy of the present bytes."""
        content = Content(self.data)
        content.modified_ns = self.modified_ns
        return content

    @property
    def is_truncated(self) -> bool:
        """Whether durable bytes have been cut off since the last sync."""
        return self.intact < len(self.durable)

    def truncate(self, size: int) -> None:
        """Cut the file to ``size`` bytes."""
        del self.data[size:]
        self.intact = min(self.intact, size)

    def sync(self) -> None:
        """Make the current content durable."""
        self.synced(bytes(self.data))

    def synced(self, data: bytes) -> None:
        """Complete a sync that started when the file contained ``data``."""
        if not self.is_truncated and len(data) < len(self.durable):
            return  # A sync that began later has already ended.
        self.durable = data
        self.intact = len(data) if self.data.startswith(data) else min(self.intact, len(data))

    def after_power_cut(self, rng: Rng) -> bytes:
        """Return a random content that a power cut could leave."""
        data = bytes(self.data)
        durable = self.durable
        if self.is_truncated:
            if rng.random() < 0.5:
                return durable
            durable = durable[: self.intact]
        if len(data) <= len(durable):
            return durable
        kept = rng.randint(len(durable), len(data))
        zeros = rng.randint(0, len(data) - kept) if rng.random() < 0.3 else 0
        return data[:kept] + bytes(zeros)


_Names = dict[str, _File]


class SimOutput:
    """A simulated file that is open for writing."""

    def __init__(self, disk: SimDisk, file: _File) -> None:
        self._disk = disk
        self._file = file
        self._life = disk.lives
        self.syncing = False
        self.sync_error: OSError | None = None

    @property
    def size(self) -> int:
        """The file size in bytes."""
        return len(self._file.data)

    def _act(self, action: str) -> None:
        if self._life != self._disk.lives:
            raise PowerCut
        self._disk.act(action)

    def write(self, data: bytes) -> None:
        """Append data. On a full disk, write the part that fits and raise OSError (ENOSPC).

        Raises PowerCut if the power fails.
        """
        self._act("write")
        self._disk.note_modified(self._file)
        free_bytes = self._disk.free_bytes
        if free_bytes is None or free_bytes >= len(data):
            self._file.data += data
            if free_bytes is not None:
                self._disk.free_bytes = free_bytes - len(data)
            return
        self._file.data += data[:free_bytes]
        self._disk.free_bytes = 0
        raise _failure(errno.ENOSPC)

    def sync(self) -> None:
        """Make the file's content durable (fsync). Raises OSError or PowerCut."""
        self._act("sync")
        self._file.sync()

    def sync_in_background(self) -> None:
        """Start a background sync of the current content; ``finish_syncs`` completes it."""
        assert not self.syncing
        self.syncing = True
        data = bytes(self._file.data)

        def finish() -> None:
            self.syncing = False
            try:
                self._act("sync")
            except OSError as error:
                self.sync_error = error
            else:
                self.sync_error = None
                self._file.synced(data)

        self._disk.pending.append(finish)

    def truncate(self, size: int) -> None:
        """Truncate the file to ``size`` bytes. Raises OSError or PowerCut."""
        self._act("truncate")
        file = self._file
        if self._disk.free_bytes is not None:
            self._disk.free_bytes += len(file.data) - size
        file.truncate(size)
        self._disk.note_modified(file)

    def close(self) -> None:
        """Close the file without syncing it. Raises OSError or PowerCut."""
        self._act("close")


class SimInput:
    """A simulated file that is open for reading."""

    def __init__(self, data: bytes) -> None:
        self.size = len(data)
        self._data = data
        self._at = 0

    def read(self, size: int) -> bytes:
        """Read up to ``size`` bytes; return b"" at the end of the file."""
        data = self._data[self._at : self._at + size]
        self._at += len(data)
        return data

    def close(self) -> None:
        """Do nothing: an input file holds no resources."""


class SimDisk:
    """An in-memory ``Disk``. A file in a subdirectory is stored under the name "dir/file"."""

    def __init__(self, folder: str = "/data") -> None:
        self.folder = folder
        self.lives = 0  # power cuts and kills so far; each invalidates the open files
        self.faults: dict[str, int] = {}
        self.free_bytes: int | None = None
        self.cut_in: int | None = None
        self.actions = 0  # the number of modifying operations so far
        self.pending: list[Callable[[], None]] = []
        self._is_off = False
        self._now_ns = 0
        self._names: _Names = {}
        self._durable_names: _Names = {}
        self._folders: set[str] = set()
        self._durable_folders: set[str] = set()
        # The changes that are not durable yet, each with the directories that it affects.
        self._journal: list[tuple[tuple[str, ...], Callable[[_Names, set[str]], None]]] = []

    # Faults

    def act(self, action: str) -> None:
        """Apply the injected faults before a change to the disk. Raises OSError or PowerCut."""
        if self._is_off:
            raise PowerCut
        if self.cut_in is not None:
            if self.cut_in <= 0:
                self._is_off = True
                raise PowerCut
            self.cut_in -= 1
        self.actions += 1
        if action in self.faults:
            raise _failure(self.faults[action])

    def power_cut(self, rng: Rng) -> None:
        """Lose a random part of the unsynced changes, invalidate open files, restore power."""
        kept = rng.randint(0, len(self._journal))
        for _, change in self._journal[:kept]:
            change(self._durable_names, self._durable_folders)
        self._journal.clear()
        remains: dict[_File, _File] = {}
        for name, file in self._durable_names.items():
            if file not in remains:
                left = remains[file] = _File(file.after_power_cut(rng))
                left.modified_ns, left.changed_ns = file.modified_ns, file.changed_ns
            self._durable_names[name] = remains[file]
        self._names = dict(self._durable_names)
        self._folders = set(self._durable_folders)
        self.kill()

    def kill(self) -> None:
        """Invalidate the open files of a killed process. No written data is lost."""
        self.pending.clear()
        self.lives += 1
        self.cut_in = None
        self._is_off = False

    def finish_syncs(self) -> None:
        """Complete all syncs that ``sync_in_background`` has started."""
        pending, self.pending = self.pending, []
        for finish in pending:
            finish()

    def files(self) -> dict[str, bytes]:
        """Return the current content of all files, by name."""
        return {name: file.content() for name, file in self._names.items()}

    def overwrite(self, name: str, data: bytes) -> None:
        """Change the content of a file behind the back of its program, as a bad disk does.

        The file's times stay. Raises OSError if there is no such file.
        """
        file = self._find(name)
        file.data[:] = data
        file.durable = data[: len(file.durable)]
        file.intact = min(file.intact, len(file.durable))

    # What an operator does

    def put(self, name: str, data: bytes, modified_ns: int | None = None) -> None:
        """Copy a file in, durably. Given its modification time, this is ``cp -a``, else ``cp``."""
        self._names[name] = self._copied(data, modified_ns)
        self.restore(self.files())

    def change_access(self, name: str) -> None:
        """Set a file's change time, as ``chown`` and ``chmod`` do. Raises OSError."""
        self._find(name).changed_ns = self._tick()

    def restore(self, files: dict[str, bytes]) -> None:
        """Replace all files, durably. Those from ``files`` keep their modification times.

        A file that is there already, with the same content and modification time, is not touched.
        """
        before, self._names = self._names, {}
        for name, data in files.items():
            modified_ns = data.modified_ns if isinstance(data, Content) else None
            file = self._names[name] = self._copied(data, modified_ns)
            old = before.get(name)
            if old is not None and old.modified_ns == modified_ns and old.data == file.data:
                file.changed_ns = old.changed_ns
        self._folders = {_parent(name) for name in files if _parent(name)}
        self._durable_names = dict(self._names)
        self._durable_folders = set(self._folders)
        self._journal.clear()

    def _copied(self, data: bytes, modified_ns: int | None) -> _File:
        file = _File(bytes(data))
        self._now_ns = max(self._now_ns, modified_ns or 0)
        self.note_modified(file)
        if modified_ns is not None:
            file.modified_ns = modified_ns
        return file

    def note_modified(self, file: _File) -> None:
        """Set both times of a file whose content changes."""
        file.modified_ns = file.changed_ns = self._tick()

    def _tick(self) -> int:
        self._now_ns += _TICK_NS
        return self._now_ns

    # The ``Disk`` interface

    def sub(self, name: str) -> SimFolder:
        """Return a ``Disk`` for the subdirectory ``name``."""
        return SimFolder(self, name)

    def resolve(self, name: str) -> tuple[SimDisk, str]:
        """Return this directory and the name, since there are no links."""
        return self, name

    def fixed(self) -> SimDisk:
        """Return this disk: it does not follow changes of the working directory anyway."""
        return self

    def make(self) -> None:
        """Do nothing: the root directory always exists."""

    def make_folder(self, name: str) -> None:
        """Create the subdirectory ``name`` unless it exists. Raises OSError."""
        if name in self._names:
            raise _failure(errno.ENOTDIR)
        if name not in self._folders:
            self.act("make")
            self._change(("",), lambda names, folders: folders.add(name))

    def names(self, inside: str = "") -> list[str]:
        """Return the sorted entries of the root directory, or of the subdirectory ``inside``."""
        if inside:
            prefix = f"{inside}/"
            return sorted(n.removeprefix(prefix) for n in self._names if n.startswith(prefix))
        return sorted([*(name for name in self._names if "/" not in name), *self._folders])

    def exists(self, name: str) -> bool:
        """Return whether a file or directory has this name."""
        return name in self._names or name in self._folders

    def size(self, name: str) -> int:
        """Return the size of a file in bytes. Raises OSError if it does not exist."""
        return len(self._find(name).data)

    def times(self, name: str) -> tuple[int, int]:
        """Return a file's modification time and change time. Raises OSError."""
        file = self._find(name)
        return file.modified_ns, file.changed_ns

    def copy_access(self, model: str, name: str) -> None:
        """Do nothing: simulated files have no owners."""

    def create(self, name: str) -> SimOutput:
        """Open a file for writing, creating or truncating it. Raises OSError or PowerCut."""
        self._check_folder(name)
        self.act("create")
        file = self._names.get(name)
        if file is None:
            file = self._new(name)
        else:
            file.truncate(0)
            self.note_modified(file)
        return SimOutput(self, file)

    def append(self, name: str) -> SimOutput:
        """Open a file for appending, creating it if necessary. Raises OSError or PowerCut."""
        self._check_folder(name)
        self.act("append")
        return SimOutput(self, self._names.get(name) or self._new(name))

    def open(self, name: str) -> SimInput:
        """Open a file for reading. Later writes are not visible to the reader.

        Raises OSError or PowerCut.
        """
        if self._is_off:
            raise PowerCut
        if "open" in self.faults:
            raise _failure(self.faults["open"])
        return SimInput(bytes(self._find(name).data))

    def rename(self, old: str, new: str) -> None:
        """Rename a file, replacing any file named ``new``. Raises OSError or PowerCut."""
        self._find(old)
        self._check_folder(new)
        self.act("rename")
        self.change_access(old)

        def change(names: _Names, folders: set[str]) -> None:
            names[new] = names.pop(old)

        self._change((_parent(old), _parent(new)), change)

    def link(self, name: str, path: str) -> None:
        """Give a file a further name, by its full path. Raises OSError or PowerCut."""
        file, new = self._find(name), path.removeprefix(f"{self.folder}/")
        self._check_folder(new)
        self.act("link")
        self.change_access(name)

        def change(names: _Names, folders: set[str]) -> None:
            names[new] = file

        self._change((_parent(new),), change)

    def remove(self, name: str) -> None:
        """Delete a file. Raises OSError if it does not exist."""
        self._find(name)
        self.act("remove")
        self.change_access(name)  # This shows under the file's other names.

        def change(names: _Names, folders: set[str]) -> None:
            del names[name]

        self._change((_parent(name),), change)

    def sync_directory(self, name: str = "") -> None:
        """Make a directory's entries durable, together with all earlier changes in the journal."""
        self.act("sync_directory")
        last = max((at for at, (where, _) in enumerate(self._journal) if name in where), default=-1)
        for _, change in self._journal[: last + 1]:
            change(self._durable_names, self._durable_folders)
        del self._journal[: last + 1]

    def _change(self, where: tuple[str, ...], change: Callable[[_Names, set[str]], None]) -> None:
        change(self._names, self._folders)
        self._journal.append((where, change))

    def _new(self, name: str) -> _File:
        file = _File()
        self.note_modified(file)

        def change(names: _Names, folders: set[str]) -> None:
            names[name] = file

        self._change((_parent(name),), change)
        return file

    def _find(self, name: str) -> _File:
        if name not in self._names:
            raise _failure(errno.ENOENT)
        return self._names[name]

    def _check_folder(self, name: str) -> None:
        parent = _parent(name)
        if parent and parent not in self._folders:
            raise _failure(errno.ENOENT)


class SimFolder:
    """A subdirectory of a ``SimDisk``, which itself implements ``Disk``."""

    def __init__(self, disk: SimDisk, name: str) -> None:
        self._disk = disk
        self._name = name

    @property
    def folder(self) -> str:
        """The full path of this directory."""
        return f"{self._disk.folder}/{self._name}"

    def _path(self, name: str) -> str:
        return f"{self._name}/{name}"

    def sub(self, name: str) -> SimFolder:
        """Raise OSError: simulated directories cannot be nested."""
        raise _failure(errno.EINVAL)

    def resolve(self, name: str) -> tuple[SimFolder, str]:
        """Return this directory and the name, since there are no links."""
        return self, name

    def fixed(self) -> SimFolder:
        """Return this directory: it does not follow changes of the working directory anyway."""
        return self

    def make(self) -> None:
        """Create this directory unless it exists."""
        self._disk.make_folder(self._name)

    def names(self) -> list[str]:
        """Return the sorted names of the files in this directory."""
        return self._disk.names(self._name)

    def exists(self, name: str) -> bool:
        """Return whether this directory has a file with this name."""
        return self._disk.exists(self._path(name))

    def size(self, name: str) -> int:
        """Return the size of a file in bytes."""
        return self._disk.size(self._path(name))

    def times(self, name: str) -> tuple[int, int]:
        """Return a file's modification time and change time."""
        return self._disk.times(self._path(name))

    def copy_access(self, model: str, name: str) -> None:
        """Do nothing: simulated files have no owners."""

    def create(self, name: str) -> SimOutput:
        """Open a file for writing, creating or truncating it."""
        return self._disk.create(self._path(name))

    def append(self, name: str) -> SimOutput:
        """Open a file for appending, creating it if necessary."""
        return self._disk.append(self._path(name))

    def open(self, name: str) -> SimInput:
        """Open a file for reading."""
        return self._disk.open(self._path(name))

    def rename(self, old: str, new: str) -> None:
        """Rename a file within this directory."""
        self._disk.rename(self._path(old), self._path(new))

    def link(self, name: str, path: str) -> None:
        """Give a file of this directory a further name, by its full path."""
        self._disk.link(self._path(name), path)

    def remove(self, name: str) -> None:
        """Delete a file from this directory."""
        self._disk.remove(self._path(name))

    def sync_directory(self) -> None:
        """Make this directory's entries durable."""
        self._disk.sync_directory(self._name)


def _parent(name: str) -> str:
    return name.rpartition("/")[0]


def _failure(code: int) -> OSError:
    return OSError(code, os.strerror(code))
