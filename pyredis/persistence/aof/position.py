"""How an AOF or a journal notes its position (``persistence/position.py``).

Redis skips these annotations. The first annotation in a file, and the first after the history has
forked, has the complete position. The others have only the offset:

    #POS:5120:9f3c11aa:07be42d0@4800
    #AT:5187

A server with a replication stream notes each batch of writes, since its replicas may have any of
them. A server without one notes its position only when a copy of the data is made. Commands after
the last annotation count as one further write, which is enough to rank the file above that copy.

A replica's journal also notes the database, the ID and the offset of its primary's stream:

    #REPL:0:9f3c11aa...:5201
"""

import contextlib
import re
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Final

from pyredis.persistence.position import UNWRITTEN, Position, parse

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Disk

CHUNK_BYTES: Final = 1 << 18
_POSITION: Final = b"#POS:"
_OFFSET: Final = b"#AT:"
_LINE: Final = re.compile(rb"#POS:([\w:@]+)\r\n|#AT:(\d{1,19})\r\n")
_LINE_MAX_BYTES: Final = 1024
_STREAM_FIELDS: Final = ("repl-stream-db", "repl-id", "repl-offset")  # as in a snapshot
STREAM: Final = b"#REPL:"


class PositionAnnotations:
    """Adds the annotations to the file that is being written."""

    def __init__(self) -> None:
        self.source: Callable[[], Position | None] = lambda: None  # None if positions are off
        self.has_stream: Callable[[], bool] = lambda: False
        self.is_behind = False  # The file has commands after its last annotation.
        self._history = ""  # the ID in the last annotation of this file
        self._before = UNWRITTEN  # the position at which this file began
        # The last annotation was written without a stream, so no replica has had the writes since
        # then.
        self._is_private = False

    def begin_file(self) -> None:
        """Let the next annotation have the complete position, and not only the offset."""
        self._history = ""
        self._before = self.source() or UNWRITTEN
        self._is_private = self.is_behind = False

    def append(self, buffer: list[bytes], *, is_fresh: bool, is_copied: bool = False) -> None:
        """Add annotations to the write buffer, if one is due or the data is being copied.

        ``is_fresh`` says that no part of the buffer is in the file, as after a failed write.
        """
        has_stream = self.has_stream()
        is_due = has_stream or is_copied or not self._is_private
        if not (is_due and self.is_behind) or (position := self.source()) is None:
            return
        if position.history != self._history:
            if is_fresh and position.history != self._before.history:
                # If a power cut tears this batch, what is left must count in the new history. That
                # holds without a stream too, since a replica may copy the data before the fsync.
                start = position.forks[0][1] if position.forks else 0
                # A timestamp stays first, since a file of Redis begins with it.
                at = 1 if buffer[0].startswith(b"#TS:") else 0
                buffer.insert(at, annotation(position._replace(offset=start)))
            buffer.append(annotation(position))
        else:
            buffer.append(b"#AT:%d\r\n" % position.offset)
        self._history = position.history
        self._is_private = not has_stream
        self.is_behind = False


def annotation(position: Position) -> bytes:
    """Return the annotation that has a complete position."""
    return b"%b%b\r\n" % (_POSITION, str(position).encode())


def stream_annotation(fields: Mapping[str, object]) -> bytes:
    """Return the line for a place in a replication stream, or nothing if a field is missing."""
    if len(fields) < len(_STREAM_FIELDS):
        return b""
    return STREAM + ":".join(str(fields[name]) for name in _STREAM_FIELDS).encode() + b"\r\n"


def stream_fields(line: bytes) -> dict[bytes, bytes]:
    """Return the fields of a line from ``stream_annotation``, as a snapshot would have them."""
    values = line.removeprefix(STREAM).rstrip().split(b":")
    return dict(zip(map(str.encode, _STREAM_FIELDS), values, strict=False))


def noted(before: Position | None, data: bytes, at: int) -> Position | None:
    """Return the position in the annotation at ``at``, which follows ``before``; or None."""
    if (found := _LINE.match(data, at)) is None:
        return None
    if found[1]:
        return parse(found[1].decode())
    return before and Position(before.history, int(found[2]), before.forks)


def with_further_writes(position: Position | None) -> Position | None:
    """Return the position of a file that has commands after the annotation ``position``."""
    return position and position._replace(offset=position.offset + 1)


def scan(disk: Disk, name: str) -> tuple[Position | None, bool]:
    """Return a file's last annotation, and whether commands follow it. Raises OSError."""
    position = None
    has_more = False
    data = b"\n"
    with contextlib.closing(disk.open(name)) as file:
        while chunk := file.read(CHUNK_BYTES):
            data = data[-_LINE_MAX_BYTES:] + chunk
            end = len(data) - len(chunk) - 1
            for start in sorted(_last_line(data, prefix) for prefix in (_POSITION, _OFFSET)):
                if start and (found := noted(position, data, start)):
                    position, end = found, start
                    has_more = False
            has_more = has_more or data.find(b"\n*", end) >= 0
    return position, has_more


def _last_line(data: bytes, prefix: bytes) -> int:
    """Return where the last intact annotation with this prefix begins, or 0.

    An annotation that a crash has torn is skipped.
    """
    at = len(data)
    while (at := data.rfind(b"\n" + prefix, 0, at)) >= 0 and not _LINE.match(data, at + 1):
        pass
    return at + 1
