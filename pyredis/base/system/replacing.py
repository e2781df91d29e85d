"""The one way to write a whole file: beside its target first, so that a failure leaves the old one.

The new file gets the owner and the permissions of the old one. A server's data files take the same
steps through the interface ``Disk`` (``persistence/store.py``), which the simulator has too.
"""

import errno
import os
import stat
import sys
from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from pyredis.base.system import files

PRIVATE: Final = 0o600
"""The mode of a new file that has data or passwords."""

_CANNOT_RENAME: Final = (errno.EBUSY, errno.EXDEV, errno.EROFS, errno.EACCES, errno.EPERM)
# Only this many characters of the target's name are used, so that the temporary name is never too
# long.
_STEM_CHARS: Final = 50


def replace_file(
    path: str | os.PathLike[str],
    chunks: Iterable[bytes],
    *,
    mode: int = 0o666,
    is_synced: bool = True,
    lock: files.FileLock | None = None,
) -> None:
    """Create or replace a file. Raises OSError, or what ``chunks`` raises; the old file then stays.

    A new file gets ``mode``, less the umask. With ``is_synced``, the content is durable on return;
    if only the last sync fails, the new file is in place. ``lock`` is the caller's lock on the
    file, which passes to the new one.
    """
    if _is_device_or_pipe(path):
        with open(path, "wb") as file:
            file.writelines(chunks)
        return
    path = os.path.realpath(path)  # a symbolic link stays one
    folder, name = os.path.split(path)
    # Only the holder of a lock writes, so it can reuse the name of a file that a crash has left.
    suffix = "tmp" if lock else f"{os.getpid()}.tmp"
    temporary = os.path.join(folder, f"{name[:_STEM_CHARS]}.{suffix}")
    try:
        if os.path.lexists(temporary):
            os.unlink(temporary)
        first_mode = PRIVATE if os.path.exists(path) else mode
        fd = files.open_descriptor(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, first_mode)
    except OSError as error:
        _check_overwritable(path, error)
        _overwrite(path, b"".join(chunks))
        return
    try:
        with open(fd, "wb") as file:
            copy_access(path, fd)
            file.writelines(chunks)
            file.flush()
            if is_synced:
                files.sync(fd)
        try:
            if lock:
                lock.replace_with(temporary)
            else:
                files.rename(temporary, path)
        except OSError as error:
            _check_overwritable(path, error)
            with open(temporary, "rb") as written:
                _overwrite(path, written.read())
    finally:
        with suppress(OSError):  # usually it has been renamed
            os.unlink(temporary)
    if is_synced:
        files.sync_directory(folder)


def copy_access(model: str, fd: int) -> None:
    """Give an open file the owner, group, mode and ACL of ``model``, as far as that is permitted.

    Never raises, and does nothing without ``model``. On Windows a file inherits from its directory.
    """
    if sys.platform == "win32":
        return
    with suppress(OSError):  # not every file system has modes
        wanted = os.stat(model)
        mode = stat.S_IMODE(wanted.st_mode)
        with suppress(OSError):  # only root may give a file away
            os.fchown(fd, wanted.st_uid, -1)
        try:
            os.fchown(fd, -1, wanted.st_gid)
        except OSError:
            # The file stays in another group, which must get no more than everybody had.
            mode &= ~stat.S_IRWXG | (mode & stat.S_IRWXO) << 3
        if sys.platform == "linux":
            with suppress(OSError):  # most files have none
                acl = "system.posix_acl_access"
                os.setxattr(fd, acl, os.getxattr(model, acl))
        os.fchmod(fd, mode)


def _is_device_or_pipe(path: str | os.PathLike[str]) -> bool:
    """Return whether a path exists but is no regular file, such as ``/dev/stdout``."""
    return os.path.exists(path) and not os.path.isfile(path)


def _check_overwritable(path: str, error: OSError) -> None:
    """Raise ``error``, unless it shows that a writable file cannot be replaced by a rename."""
    # Differs from Redis: it never saves a file that is a mount point (EBUSY), as the files of most
    # containers are, or one whose directory is not writable.
    if error.errno not in _CANNOT_RENAME or not os.access(path, os.W_OK):
        raise OSError(error.errno, error.strerror, path) from error


def _overwrite(path: str, content: bytes) -> None:
    """Write and sync a file in place. A power cut can damage it, but a full disk cannot."""
    with open(path, "r+b", buffering=0) as file:
        # Empty lines reserve the space first, and then cover the old tail. So a configuration file
        # is valid between any two system calls.
        size = file.seek(0, os.SEEK_END)
        try:
            _write_all(file.fileno(), b"\n" * (len(content) - size))
        except OSError:
            file.truncate(size)
            raise
        os.lseek(file.fileno(), 0, os.SEEK_SET)
        _write_all(file.fileno(), content.ljust(size, b"\n"))
        files.sync(file.fileno())
        file.truncate(len(content))


def _write_all(fd: int, data: bytes) -> None:
    left = memoryview(data)
    while left:
        left = left[os.write(fd, left) :]
