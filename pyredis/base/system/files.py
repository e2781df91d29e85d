"""Files with the semantics of Linux on every system. All functions may raise OSError.

The server relies on three properties: an open file can be renamed and deleted, a rename replaces
its target atomically, and synced data survives a power failure. Windows provides the first two only
on request, and macOS the third.
"""

import errno
import os
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import BinaryIO, Final

if sys.platform == "win32":
    from pyredis.base.system import win32

_LARGE_BYTES: Final = 1 << 26
_RENAME_PAUSES_S: Final = (0.001, 0.01, 0.05, 0.1, 0.2)
_NOT_SUPPORTED: Final = (errno.ENOTSUP, errno.ENOTTY, errno.EINVAL)


def join(base: str, path: str) -> str:
    """Return ``path`` appended to ``base``, unless it is absolute, with forward slashes."""
    return with_slashes(os.path.join(base, path))


def with_slashes(path: str) -> str:
    """Return a path with forward slashes, which every system accepts.

    Such a path needs no escaping in a configuration file, and is also valid on a simulated disk.
    """
    return path.replace(os.sep, "/")


def open_descriptor(path: str, flags: int, mode: int = 0o666) -> int:
    """Open a file like ``os.open``. It is binary, and can be renamed and deleted while open."""
    if sys.platform == "win32":
        return win32.open_shared(path, flags)
    return os.open(path, flags, mode)


def open_for_reading(path: str, buffering: int = -1) -> BinaryIO:
    """Open a file for binary reading, without keeping a server from renaming or deleting it."""
    return open(path, "rb", buffering, opener=open_descriptor)


def followed(path: str) -> str:
    """Return the target of a symbolic link, which need not exist, or else ``path``. Never raises.

    A link to what must not or cannot be replaced, such as a device, counts as a file of its own.
    """
    if not os.path.islink(path):
        return path
    target = os.path.realpath(path)
    is_replaceable = os.path.isfile(target) and os.access(os.path.dirname(target), os.W_OK)
    return target if is_replaceable or not os.path.exists(target) else path


def rename(old: str, new: str) -> None:
    """Rename a file or directory atomically, replacing any file named ``new``.

    Windows raises PermissionError if another program keeps one of the files open for more than a
    third of a second. On a file system other than NTFS, this program's own readers count too.
    """
    if sys.platform == "win32":
        for pause_s in _RENAME_PAUSES_S:
            with suppress(PermissionError):
                return win32.move(old, new)
            with suppress(OSError):
                return win32.move_over_open_file(old, new)
            time.sleep(pause_s)  # virus scanners and indexers open new files for a moment
        win32.move(old, new)
    else:
        os.rename(old, new)


def remove(path: str) -> None:
    """Delete a file. Freeing a large one is slow, so on Unix a thread does its last close."""
    # Windows may keep the name of a deleted file in use until its last close.
    if sys.platform == "win32" or os.stat(path).st_size < _LARGE_BYTES:
        os.unlink(path)
        return
    fd = os.open(path, os.O_RDONLY)
    try:
        os.unlink(path)
    except OSError:
        os.close(fd)
        raise
    try:
        threading.Thread(target=os.close, args=(fd,), name="close", daemon=True).start()
    except RuntimeError:  # no more threads
        os.close(fd)


def sync(fd: int) -> None:
    """Block until a file's data is on stable storage.

    On macOS, ``fsync`` leaves the data in the drive's cache, so ``F_FULLFSYNC`` is used instead.
    """
    if sys.platform == "darwin":
        import fcntl

        if hasattr(fcntl, "F_FULLFSYNC"):
            try:
                fcntl.fcntl(fd, fcntl.F_FULLFSYNC)
                return
            except OSError as error:
                # After an I/O error, a second attempt could succeed although data was lost.
                if error.errno not in _NOT_SUPPORTED:
                    raise
    os.fsync(fd)


def sync_directory(path: str) -> None:
    """Make the creations, renames and deletions in a directory durable, where that is possible.

    Some file systems, such as CIFS, cannot sync a directory, and one without read permission cannot
    be opened for it. That is no failure: nothing more can be done for its files.
    """
    try:
        if sys.platform == "win32":
            win32.flush_directory(path)
            return
        fd = os.open(path, os.O_RDONLY)
        try:
            sync(fd)
        finally:
            os.close(fd)
    except OSError as error:
        if error.errno not in (errno.EACCES, errno.EBADF, *_NOT_SUPPORTED):
            raise


class FileLock:
    """An exclusive, advisory lock on a file that its holder replaces from time to time.

    On Unix it is ``flock`` on the file itself, which Redis respects too. Locks on Windows keep
    others from reading, so there the lock is on a second file, whose name ends in ``.lock``.
    The lock ends with the process.
    """

    def __init__(self, path: str, access: int = os.O_RDWR) -> None:
        """Lock a file, creating it if necessary. Raises BlockingIOError if it is locked.

        With the ``access`` O_RDONLY, the file may be another user's, and its disk can be remounted.
        """
        self._path = path
        self._spare: int | None = None
        if sys.platform == "win32":
            os.close(open_descriptor(path, os.O_RDWR | os.O_CREAT))
            self._fd = _open_locked(f"{path}.lock")
            return
        while True:
            self._fd = _open_locked(path, access)
            with suppress(FileNotFoundError):
                if os.path.samestat(os.fstat(self._fd), os.stat(path)):
                    return
            os.close(self._fd)  # the file was replaced between open and flock: try again

    def replace_with(self, temporary: str) -> None:
        """Rename ``temporary`` over the locked file, without a moment in which it is unlocked.

        Raises OSError.
        """
        if sys.platform == "win32":
            rename(temporary, self._path)
            return
        fd = _open_locked(temporary)
        try:
            rename(temporary, self._path)
            fd, self._fd = self._fd, fd
        finally:
            os.close(fd)

    @contextmanager
    def with_spare_descriptor(self) -> Iterator[None]:
        """Keep a descriptor between the blocks, so that sockets cannot take the last one."""
        self._free_spare()
        try:
            yield
        finally:
            with suppress(OSError):
                self._spare = os.open(os.devnull, os.O_RDONLY)

    def _free_spare(self) -> None:
        if self._spare is not None:
            os.close(self._spare)
            self._spare = None

    def write(self, content: bytes) -> None:
        """Make ``content`` that of the locked file, without a sync. Raises OSError."""
        with open(self._path, "r+b") as file:
            if file.read() != content:
                file.seek(0)
                file.write(content)
                file.truncate()

    def close(self) -> None:
        """Give up this process's share of the lock; a forked child has its own."""
        self._free_spare()
        os.close(self._fd)


def _open_locked(path: str, access: int = os.O_RDWR) -> int:
    fd = open_descriptor(path, access | os.O_CREAT, 0o644)
    try:
        if sys.platform == "win32":
            try:
                win32.lock(fd)
            except PermissionError:
                raise BlockingIOError(errno.EAGAIN, "The file is locked") from None
        else:
            import fcntl

            fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BaseException as error:
        os.close(fd)
        if access == os.O_RDONLY and isinstance(error, OSError) and error.errno == errno.EBADF:
            return _open_locked(path)  # NFS locks only files that are open for writing.
        raise
    return fd
