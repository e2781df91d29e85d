"""Recovers the readable commands of a damaged append-only file, including those after the damage.

The file is treated as a sequence of *stretches* (runs of consecutive valid commands) separated by
gaps. A gap ends at the next position that looks like the start of a known command. Transactions
stay atomic: if a gap cuts one, the rest of it is dropped too.

The effects of the commands in a gap are lost. If a gap contained a SELECT, the following commands
apply to the previously selected database.
"""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Iterator
from contextlib import suppress
from typing import TYPE_CHECKING, BinaryIO, Final

from pyredis.base.system import files
from pyredis.persistence.aof.syntax import AofReader, Malformed
from pyredis.tools.console import CHUNK_BYTES, free_path

if TYPE_CHECKING:
    from pyredis.protocol.specs.registry import Table

_HEAD: Final = re.compile(rb"\*([1-9][0-9]{0,6})\r\n\$[1-9][0-9]?\r\n([A-Za-z_-]+)\r\n")
_HEAD_MAX_BYTES: Final = 128


def readable_ranges(
    file: BinaryIO, size: int, start: int, table: Table
) -> Iterator[tuple[int, int]]:
    """Yield the (begin, end) offsets of the readable parts of the file, from ``start`` on."""
    at: int | None = start
    while at is not None and at < size:
        begin, end, stop = _read(file, at)
        if begin < end:
            yield begin, end
        at = _next_command(file, max(stop, at + 1), table) if stop < size else None


def _read(file: BinaryIO, at: int) -> tuple[int, int, int]:
    """Read from ``at``. Return the begin and end of the valid commands, and where reading ended."""
    file.seek(at)
    reader = AofReader(at)
    begin = good = at
    is_open = False  # within a transaction
    try:
        while chunk := file.read(CHUNK_BYTES):
            for item in reader.feed(chunk):
                name = item.argv[0].lower() if item.argv else b""
                if name == b"exec" and not is_open:
                    begin = item.end  # of a transaction whose beginning is lost
                is_open = name == b"multi" or (is_open and name != b"exec")
                if not is_open:
                    good = item.end
    except Malformed:
        pass
    return begin, good, reader.offset


def _next_command(file: BinaryIO, at: int, table: Table) -> int | None:
    """Return the offset of the next plausible command from ``at`` on, or None."""
    file.seek(at)
    held = b""
    while chunk := file.read(CHUNK_BYTES):
        held += chunk
        for found in _HEAD.finditer(held):
            entry = table.find([found[2]])
            if entry is not None and entry.arity_min <= int(found[1]) <= entry.arity_max:
                return at + found.start()
        left = held[-_HEAD_MAX_BYTES:]
        at += len(held) - len(left)
        held = left
    return None


def keep_only(path: str, start: int, kept: list[tuple[int, int]]) -> str:
    """Replace a file with its first ``start`` bytes followed by the ``kept`` byte ranges.

    Return the path under which the original is saved. Raises OSError, leaving the original in
    place.
    """
    old, temporary = free_path(f"{path}.damaged"), free_path(f"{path}.repaired")
    try:
        with open(path, "rb") as source, open(temporary, "xb") as target:
            for begin, end in [(0, start), *kept]:
                source.seek(begin)
                left = end - begin
                while left and (chunk := source.read(min(left, CHUNK_BYTES))):
                    target.write(chunk)
                    left -= len(chunk)
            target.flush()
            files.sync(target.fileno())
        shutil.copymode(path, temporary)
        try:
            os.link(path, old)
        except OSError:  # not every file system has hard links
            shutil.copyfile(path, old)
        files.rename(temporary, path)
    finally:
        with suppress(FileNotFoundError):  # it is gone after a successful rename
            os.remove(temporary)
    return old
