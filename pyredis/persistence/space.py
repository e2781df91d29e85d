"""A full disk: the journal and the kept copies are deleted so that a snapshot or an AOF fits.

Redis would not have these files, so they must not make a write fail that would succeed in Redis.
"""

import contextlib
import errno
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Final

from pyredis.persistence.kept import remove_all

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Disk, Output
    from pyredis.engine.engine import LogFn

FULL: Final = (errno.ENOSPC, errno.EDQUOT)

type Source = Callable[[], list[tuple[Disk, list[str]]]]
"""A function that returns groups of files that may be deleted, the least valuable first."""


class DiskSpace:
    """Writes to a snapshot or an AOF, and deletes expendable files rather than fail."""

    def __init__(self, log: LogFn, sources: Iterable[Source] = ()) -> None:
        self._log = log
        self.sources = list(sources)

    def write(self, file: Output, data: bytes, later: Iterable[bytes] = ()) -> None:
        """Append ``data``. Raises OSError. This may run in a child process.

        On a full disk it also writes ``later``, the rest of the file, because nothing should be
        deleted for a file that would not fit anyway.
        """
        start = file.size
        try:
            file.write(data)
        except OSError as error:
            if error.errno not in FULL or not self._free_and_write(file, start, data, later):
                raise

    def _free_and_write(
        self, file: Output, start: int, data: bytes, later: Iterable[bytes]
    ) -> bool:
        groups = [files for source in self.sources for files in source() if _size(*files)]
        size_max = file.size - start + sum(_size(*files) for files in groups)
        wanted, chunks = bytearray(data), iter(later)
        while len(wanted) <= size_max and (chunk := next(chunks, None)) is not None:
            wanted += chunk
        for disk, names in groups if len(wanted) <= size_max else ():
            self._log("warning", f"The disk is full. Deleting {names[0]} in {disk.folder}.")
            remove_all(disk, names)
            with contextlib.suppress(OSError):
                file.write(bytes(wanted[file.size - start :]))
                return True
        return False


def _size(disk: Disk, names: list[str]) -> int:
    return sum(disk.size(name) for name in names if disk.exists(name))
