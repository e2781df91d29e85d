"""``pyredis rdb --commands``: converts an RDB file to commands for ``redis-cli --pipe``.

    pyredis rdb --commands damaged.rdb | redis-cli --pipe

From a damaged file it recovers the keys both before and after the damage. An RDB file has no
markers between keys, so after a corrupt length the start of the next key is unknown. Each offset is
therefore tried, and reading resumes at the first one from which several distinct keys, or the end
of the file, can be parsed. If the lost part selected a database, the following keys go to the
previously selected one.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Callable, Iterator
from itertools import chain, pairwise
from typing import Final

from pyredis.config.config import Config
from pyredis.data.datatypes.registry import type_of
from pyredis.persistence.rdb.format import (
    HEADER_BYTES,
    End,
    Event,
    FunctionCode,
    Key,
    RdbError,
    ResizeDb,
    SelectDb,
)
from pyredis.persistence.rdb.reader import Reader
from pyredis.protocol.resp import encode_command
from pyredis.tools.console import CHUNK_BYTES, Progress, ToolError, open_file, printable, read

_KEYS_NEEDED: Final = 5  # keys that must parse before an offset counts as the start of a key
_TRIED_BYTES: Final = 1 << 16
_SMALL_BYTES: Final = 64  # a key up to this size hides no others
_FIRST_BYTE: Final = re.compile(rb"[\x00-\x20\xf2-\xff]")  # a type of value, or an opcode

KeyFilter = Callable[[int, Key], bool]


class Salvage:
    """An RDB reader that skips damaged parts, and records their byte ranges in ``gaps``."""

    def __init__(self, path: str) -> None:
        """Open the file. Raises ToolError if it cannot be read or has no valid RDB header."""
        self._file, self._size = open_file(path)
        self._header = read(self._file, HEADER_BYTES)
        self._config = Config()
        self.gaps: list[tuple[int, int, str]] = []  # (start, end, reason)
        self.skipped: list[bytes] = []  # keys whose values cannot be written as commands
        try:
            self._reader(HEADER_BYTES).feed(b"")
        except RdbError as error:
            raise ToolError(f"{path}: {error}") from error

    def events(self) -> Iterator[Event]:
        """Yield the events of all readable records. Raises ToolError on an I/O error."""
        progress = Progress(self._size)
        keys = 0
        at: int | None = HEADER_BYTES
        while at is not None:
            start = at - HEADER_BYTES  # the file position of this reader's offset 0
            latest: list[Event] = []  # held back until later records confirm them
            try:
                for event in self._read_from(at):
                    keys += isinstance(event, Key)
                    progress.show(start, keys)
                    latest.append(event)
                    if len(latest) > _KEYS_NEEDED:
                        yield latest.pop(0)
                at = None
            except RdbError as error:
                at = self._skip_damage(start, latest, error)
            yield from latest
        progress.clear()

    def _read_from(self, at: int) -> Iterator[Event]:
        """Yield events from offset ``at`` to the end of the file. Raises RdbError at damage."""
        start = at
        reader = self._reader(at)
        while not reader.done:
            self._file.seek(at)
            chunk = read(self._file, CHUNK_BYTES)
            at += len(chunk)
            yield from reader.feed(chunk) if chunk else reader.finish()
        if start > HEADER_BYTES and not self._is_end(start, reader):
            raise RdbError("end-of-file marker before the end of the file", reader.offset - 1)

    def _is_end(self, start: int, reader: Reader) -> bool:
        """Return whether a reader that began at offset ``start`` is at the end of the file."""
        return start - HEADER_BYTES + reader.offset == self._size

    def _skip_damage(self, start: int, latest: list[Event], error: RdbError) -> int | None:
        """Record a gap after an error, and return the offset at which to resume, or None.

        A corrupt length makes one key swallow several others, and the error appears only after
        them. The next key is therefore also searched for inside each of the ``latest`` keys, and
        events that turn out to be wrong are removed from ``latest``.
        """
        lost, found = start + error.offset, None
        if "checksum" not in error.reason:  # else all keys have been read
            found = self._next(lost + 1)
            for number, event in enumerate(latest):
                if isinstance(event, Key) and event.size_bytes > _SMALL_BYTES:
                    begin = start + event.offset
                    within = self._next(begin + 1, begin + event.size_bytes)
                    if within is not None:
                        lost, found = begin, within
                        del latest[number:]
                        break
        self.gaps.append((lost, self._size if found is None else found, error.reason))
        return found

    def _reader(self, at: int) -> Reader:
        """Return a reader that parses the data from offset ``at`` as if it followed the header."""
        left = self._size - at + HEADER_BYTES
        reader = Reader(self._config, checks=at == HEADER_BYTES, details=True, total_bytes=left)
        reader.feed(self._header)
        return reader

    def _next(self, at: int, end: int | None = None) -> int | None:
        """Return the first offset from ``at`` to ``end`` at which keys can be parsed, or None.

        A large key may be a false match that hides real keys, so an offset inside it is preferred.
        """
        end = self._size if end is None else end
        large: int | None = None
        while at < end:
            self._file.seek(at)
            data = read(self._file, 2 * _TRIED_BYTES)
            for found in _FIRST_BYTE.finditer(data, 0, min(_TRIED_BYTES, end - at)):
                place = at + found.start()
                if place >= end:
                    break
                size = self._first_bytes(place, data[found.start() :])
                if 0 < size <= _SMALL_BYTES:
                    return place
                if size and large is None:
                    large, end = place, min(end, place + size)
            at += _TRIED_BYTES
        return large

    def _first_bytes(self, at: int, data: bytes) -> int:
        """Return the size of the first key if valid keys or EOF follow at ``at``, otherwise 0."""
        reader = self._reader(at)
        names: set[bytes] = set()
        size = 0
        before: Event | None = None
        # ``data`` may end inside a key or at more damage. The keys before that are evidence enough.
        with contextlib.suppress(RdbError):
            for event in reader.feed(data):
                if isinstance(before, SelectDb) and not isinstance(event, ResizeDb):
                    return 0  # each database begins with its size
                before = event
                if isinstance(event, Key):
                    if event.name in names or not event.name:
                        return 0
                    names.add(event.name)
                    size = size or event.size_bytes
                    if len(names) == _KEYS_NEEDED:
                        return size
                elif isinstance(event, End):
                    return (size or 1) if self._is_end(at, reader) else 0
        return 0

    def commands(self, wanted: KeyFilter) -> Iterator[bytes]:
        """Yield RESP commands that recreate the ``wanted`` keys and all function libraries."""
        db, selected = 0, -1
        has_sizes = False
        for previous, event in pairwise(chain([None], self.events())):
            # In a file that gives the sizes of its databases, a selection without one is damage.
            if isinstance(event, SelectDb) and not has_sizes:
                db = event.number
            elif isinstance(event, ResizeDb) and isinstance(previous, SelectDb):
                db, has_sizes = previous.number, True
            elif isinstance(event, FunctionCode):
                yield encode_command((b"FUNCTION", b"LOAD", b"REPLACE", event.code))
            elif isinstance(event, Key) and wanted(db, event):
                if event.value is None:
                    self.skipped.append(event.name)
                    continue
                if db != selected:
                    selected = db
                    yield encode_command((b"SELECT", b"%d" % db))
                yield encode_command((b"DEL", event.name))  # makes the output idempotent
                yield from type_of(event.value).commands(event.name, event.value)
                if event.expiry_ms is not None:
                    yield encode_command((b"PEXPIREAT", event.name, b"%d" % event.expiry_ms))

    def report(self) -> list[str]:
        """Return one message for each gap and for each key that was skipped."""
        lines = [f"Bytes {start} to {end} are lost: {why}" for start, end, why in self.gaps]
        lines += [f"{printable(name)} has a module type, and is skipped" for name in self.skipped]
        return lines
