"""Atomic file replacement: after a crash, either the old or the new file exists in full.

The data is written to a temporary file, which is fsynced and renamed. The directory is then fsynced
so that the rename survives a power failure. If a step up to the rename fails, the old file is
unchanged and the temporary file is removed.
"""

import contextlib
from collections.abc import Iterable
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Disk
    from pyredis.persistence.space import DiskSpace

SYNC_INTERVAL_BYTES: Final = 4 << 20
"""The number of bytes between incremental fsyncs. A single fsync of several gigabytes at the end
would stall every other user of the disk."""


class StoreError(Exception):
    """A failure to write or replace a file. The message is suitable for the log."""


def store(
    disk: Disk,
    name: str,
    temporary: str,
    chunks: Iterable[bytes],
    *,
    gradual: bool = True,
    space: DiskSpace | None = None,
) -> None:
    """Atomically replace the file ``name`` with ``chunks``, using the file ``temporary``.

    With ``gradual``, fsync after every ``SYNC_INTERVAL_BYTES``. ``space`` frees space on a full
    disk. Raises StoreError. The old file is then unchanged, unless only the final directory fsync
    failed: in that case the new file is already in place.
    """
    write_temporary(disk, temporary, chunks, gradual=gradual, space=space)
    try:
        disk.rename(temporary, name)
    except OSError as error:
        with contextlib.suppress(OSError):
            disk.remove(temporary)
        raise StoreError(
            f"Cannot rename the new snapshot {temporary} to {name} in the directory "
            f"{_folder(disk)}: {error.strerror}"
        ) from error
    try:
        disk.sync_directory()
    except OSError as error:
        raise StoreError(f"Failed to fsync directory while saving DB: {error.strerror}") from error


def write_temporary(
    disk: Disk,
    temporary: str,
    chunks: Iterable[bytes],
    *,
    gradual: bool = True,
    space: DiskSpace | None = None,
) -> None:
    """Write and fsync a file, as the first step of ``store``. Raises StoreError."""
    chunks = iter(chunks)
    try:
        file = disk.create(temporary)
    except OSError as error:
        raise StoreError(
            f"Failed opening the temp RDB file {temporary} in the directory {_folder(disk)}: "
            f"{error.strerror}"
        ) from error
    step = "write"
    unsynced_bytes = 0
    try:
        try:
            for chunk in chunks:
                if space is None:
                    file.write(chunk)
                else:
                    space.write(file, chunk, chunks)
                unsynced_bytes += len(chunk)
                if gradual and unsynced_bytes >= SYNC_INTERVAL_BYTES:
                    step = "fsync"
                    unsynced_bytes = 0
                    file.sync()
                    step = "write"
            step = "fsync"
            file.sync()
        except BaseException:
            with contextlib.suppress(OSError):
                file.close()
            raise
        step = "close"
        file.close()
    except BaseException as error:
        with contextlib.suppress(OSError):
            disk.remove(temporary)
        if isinstance(error, OSError):
            raise StoreError(
                f"Write error while saving DB to the disk({step}): {error.strerror}"
            ) from error
        raise


def _folder(disk: Disk) -> str:
    try:
        return disk.folder
    except OSError:
        return "unknown"
