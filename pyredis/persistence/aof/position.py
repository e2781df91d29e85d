"""The position of an AOF in the replication stream, by which restarted nodes can be compared.

Redis' AOF does not say how much of the stream it holds, so after a full stop the oldest copy looks
as good as the newest. With ``aof-position-enabled``, an annotation follows each batch of writes:

    #POS:5120:9f3c11aa:07be42d0

It has the replication offset, and the first digits of the current and the previous replication ID.
Redis skips annotations. A node that restarts continues at this offset, under a new ID. So offsets
stay comparable across restarts, but allow no partial resync: the file may end after a write and
before its annotation.
"""

import re
from collections.abc import Callable
from pathlib import Path
from typing import Final, NamedTuple

from pyredis.persistence.aof import manifest

PREFIX: Final = b"#POS:"
ID_CHARS: Final = 8
_LINE: Final = re.compile(rb"#POS:([0-9]{1,18}):([0-9a-f]{8}):([0-9a-f]{8})\r\n")
_LINE_MAX_BYTES: Final = 64


class Position(NamedTuple):
    """How much of the replication stream a copy of the data holds."""

    offset: int
    replid: str
    previous: str  # the history from which a promotion has forked; zeros if there was none

    def __str__(self) -> str:
        return f"{self.offset}:{self.replid}:{self.previous}"

    def is_ahead_of(self, other: Position) -> bool:
        """Return whether this copy has writes that ``other`` lacks.

        What a replaced primary accepted after the fork does not count: the group has discarded it.
        """
        is_replaced = self.replid == other.previous
        return self.offset > other.offset and not is_replaced


class PositionNotes:
    """Adds the annotations to the AOF that is being written."""

    def __init__(self) -> None:
        self.source: Callable[[], Position | None] = lambda: None  # returns the current position
        self.last: Position | None = None  # in the last annotation that was loaded or written
        self.is_due = False  # the file lacks the annotation for its last commands

    def append_if_due(self, buffer: list[bytes]) -> None:
        """Append the current position to the AOF's write buffer, if an annotation is due."""
        if self.is_due:
            self.is_due = False
            self.last = self.source()
            if self.last is not None:
                buffer.append(annotation(self.last))

    def note_exit(self) -> None:
        """Have the next flush annotate the position, although no command may have been written.

        PINGs to replicas advance the offset too, but are not in the AOF. Without its final offset,
        a primary could seem to be behind its own replicas after a restart.
        """
        self.is_due = True


def annotation(text: Position | str) -> bytes:
    """Return the line of the AOF for a position, or for its text."""
    return PREFIX + str(text).encode() + b"\r\n"


def parse(line: bytes) -> Position | None:
    """Return the position in an annotation, or None if it has none."""
    found = _LINE.match(line)
    if found is None:
        return None
    return Position(int(found[1]), found[2].decode(), found[3].decode())


def read(manifest_path: Path) -> Position | None:
    """Return the last position in an AOF without loading it. Raises OSError or ManifestError."""
    import mmap  # only tools need it, and the browser's Python may lack it

    for part in reversed(manifest.decode(manifest_path.read_bytes()).increments):
        path = manifest_path.with_name(part.name)
        if not path.stat().st_size:
            continue  # an empty file cannot be mapped
        with path.open("rb") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as data:
            at = len(data)
            while (at := data.rfind(PREFIX, 0, at)) >= 0:
                if found := parse(data[at : at + _LINE_MAX_BYTES]):  # else it was cut off
                    return found
    return None
