"""The ``Disk`` implementation for a real file system: a directory, given by its path.

The server process uses its working directory, which follows ``dir`` as in Redis. Nodes that share a
process each get an absolute path.

Each background fsync runs in its own short-lived thread, typically one per second. The thread holds
a duplicate of the descriptor, so the file may be closed meanwhile.
"""

import contextlib
import errno
import os
import stat
import threading

from pyredis.base.system import files
from pyredis.base.system.replacing import PRIVATE, copy_access


class FileOutput:
    """A file open for writing. It is unbuffered, because callers write large chunks."""

    def __init__(self, name: str, *, append: bool = False) -> None:
        flags = os.O_WRONLY | os.O_CREAT | os.O_APPEND
        self._fd = files.open_descriptor(name, flags if append else flags | os.O_TRUNC, PRIVATE)
        self.size = os.fstat(self._fd).st_size
        self.syncing = False
        self.sync_error: OSError | None = None

    def write(self, data: bytes) -> None:
        """Append all of ``data``. Raises OSError; ``size`` then includes any partial write."""
        written = os.write(self._fd, data)
        self.size += written
        if written == len(data):
            return
        left = memoryview(data)[written:]
        while left:
            written = os.write(self._fd, left)
            self.size += written
            left = left[written:]

    def sync(self) -> None:
        """Flush the file to disk with a blocking fsync. Raises OSError."""
        files.sync(self._fd)

    def sync_in_background(self) -> None:
        """Start an fsync in a background thread. Raises OSError if the thread cannot start.

        ``syncing`` is true until it ends, and ``sync_error`` then holds its error or None.
        """
        assert not self.syncing
        fd = os.dup(self._fd)
        self.syncing = True
        try:
            threading.Thread(target=self._sync, args=(fd,), name="fsync", daemon=True).start()
        except RuntimeError as error:  # no more threads
            self.syncing = False
            os.close(fd)
            raise OSError(0, str(error)) from error

    def _sync(self, fd: int) -> None:
        try:
            files.sync(fd)
            self.sync_error = None
        except OSError as error:
            self.sync_error = error
        finally:
            os.close(fd)
            self.syncing = False

    def truncate(self, size: int) -> None:
        """Truncate the file to ``size`` bytes. Raises OSError."""
        os.ftruncate(self._fd, size)
        self.size = size

    def close(self) -> None:
        """Close the file. Raises OSError if the file system reports a delayed write error."""
        os.close(self._fd)


class FileInput:
    """A file open for reading."""

    def __init__(self, name: str) -> None:
        self._file = files.open_for_reading(name, buffering=0)
        self.size = os.fstat(self._file.fileno()).st_size

    def read(self, size: int) -> bytes:
        """Return up to ``size`` bytes, or b"" at the end of the file. Raises OSError."""
        return self._file.read(size) or b""

    def close(self) -> None:
        """Close the file, ignoring errors."""
        with contextlib.suppress(OSError):
            self._file.close()


class Directory:
    """A real directory as a ``Disk``. Methods may raise OSError."""

    def __init__(self, path: str = "") -> None:
        """Store the path. A relative one is resolved at each use; "" is the working directory."""
        self._root = path

    def _path(self, name: str) -> str:
        return f"{self._root}/{name}" if self._root else name

    @property
    def folder(self) -> str:
        """The absolute path of the directory."""
        if os.path.isabs(self._root):
            return self._root
        return os.path.join(os.getcwd(), self._root) if self._root else os.getcwd()

    def sub(self, name: str) -> Directory:
        """Return the subdirectory ``name``, without creating it."""
        return Directory(self._path(name))

    def resolve(self, name: str) -> tuple[Directory, str]:
        """Return where a file is to be replaced: here, or at the target of a link. Never raises."""
        path = self._path(name)
        if (target := files.followed(path)) == path:
            return self, name
        folder, name = os.path.split(target)
        return Directory(folder), name

    def fixed(self) -> Directory:
        """Return this directory by absolute path, unaffected by CONFIG SET dir. Never raises."""
        try:
            return Directory(self.folder)
        except OSError:  # the directory was deleted: later operations will fail
            return self

    def make(self) -> None:
        """Create the directory if it does not exist. Raises OSError."""
        if self._root and not os.path.isdir(self._root):
            try:
                os.mkdir(self._root, 0o755)
            except FileExistsError as error:
                raise NotADirectoryError(errno.ENOTDIR, os.strerror(errno.ENOTDIR)) from error

    def names(self) -> list[str]:
        """Return the sorted names of the directory's entries; empty if it does not exist."""
        try:
            return sorted(os.listdir(self._root or "."))
        except FileNotFoundError:
            return []

    def exists(self, name: str) -> bool:
        """Return whether a file or directory of that name exists."""
        return os.path.exists(self._path(name))

    def size(self, name: str) -> int:
        """Return the size of a file in bytes."""
        return os.stat(self._path(name)).st_size

    def times(self, name: str) -> tuple[int, int]:
        """Return a file's modification time and change time, in nanoseconds."""
        status = os.stat(self._path(name))
        return status.st_mtime_ns, status.st_ctime_ns

    def copy_access(self, model: str, name: str) -> None:
        """Give a file the owner and permissions of ``model``, if that exists. Never raises.

        Its owner may still write it, since a journal must grow even beside a read-only snapshot.
        """
        self._copy_exact_access(model, name)
        with contextlib.suppress(OSError):
            if not (mode := os.stat(self._path(name)).st_mode) & stat.S_IWUSR:
                os.chmod(self._path(name), stat.S_IMODE(mode) | stat.S_IWUSR)

    def _copy_exact_access(self, model: str, name: str) -> None:
        if self.exists(model):
            with contextlib.suppress(OSError), files.open_for_reading(self._path(name)) as file:
                copy_access(self._path(model), file.fileno())

    def create(self, name: str) -> FileOutput:
        """Open a file for writing, creating or truncating it."""
        return FileOutput(self._path(name))

    def append(self, name: str) -> FileOutput:
        """Open a file for appending, creating it if necessary."""
        return FileOutput(self._path(name), append=True)

    def open(self, name: str) -> FileInput:
        """Open a file for reading."""
        return FileInput(self._path(name))

    def rename(self, old: str, new: str) -> None:
        """Rename a file, atomically replacing any file named ``new``, whose access it gets."""
        self._copy_exact_access(new, old)
        files.rename(self._path(old), self._path(new))

    def link(self, name: str, path: str) -> None:
        """Create a hard link to a file."""
        os.link(self._path(name), path)

    def remove(self, name: str) -> None:
        """Delete a file."""
        files.remove(self._path(name))

    def sync_directory(self) -> None:
        """Fsync the directory, so that file creations, renames and deletions are durable."""
        files.sync_directory(self._root or ".")
