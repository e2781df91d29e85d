"""Collects statistics on an append-only file, and finds the offset up to which it is valid.

This module does no I/O. Lines are counted as in redis-check-aof: only protocol lines count, not
line breaks inside values, and the first line of each file is 1.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Final

from pyredis.persistence.aof.syntax import AofReader, Item, Malformed
from pyredis.protocol.specs.keys import find_keys

if TYPE_CHECKING:
    from pyredis.protocol.specs.registry import Table

_NAMES_MAX: Final = 1_000_000  # the maximum number of distinct keys counted


class AofSurvey:
    """An incremental check of one append-only file, whose commands begin at offset ``start``.

    ``good`` is the offset up to which the file is valid. With ``until_s``, reading stops at the
    first later timestamp, and ``stop`` is that timestamp's offset.
    """

    def __init__(self, table: Table, start: int = 0, until_s: int | None = None) -> None:
        self._table = table
        self._reader = AofReader(start)
        self._until_s = until_s
        self._names: set[tuple[int, bytes]] = set()
        self._db = 0
        self.stop: int | None = None
        self.good = start
        self.good_line = 1
        self.multi_line = 0  # of an open MULTI, else 0
        self.problem = ""
        self.malformed = False  # False if only the end is missing
        self.problem_offset = 0
        self.size = start
        self.tail = b""  # the first bytes after the valid part
        self.zeros = True  # all bytes after the valid part are zeros
        self.commands: Counter[str] = Counter()
        self.first_s: int | None = None
        self.last_s: int | None = None
        self._line = 1

    @property
    def keys(self) -> int:
        """The number of distinct keys in the commands read so far."""
        return len(self._names)

    @property
    def more_keys(self) -> bool:
        """Whether the limit for counting keys was reached, so that ``keys`` is a lower bound."""
        return len(self._names) >= _NAMES_MAX

    def feed(self, chunk: bytes) -> None:
        """Read the next bytes of the file."""
        self.size += len(chunk)
        if self.problem:
            self._tail(chunk)
            return
        if self.stop is not None:
            return
        try:
            items = self._reader.feed(chunk)
            for item in items:
                self._take(item)
                if self.stop is not None:
                    return
            if not items:
                return
            self._reader.feed(b"")  # raises now if there is damage after the items
        except Malformed as error:
            self._damaged(error, chunk)

    def finish(self) -> bool:
        """Signal the end of the file, and return whether it is valid."""
        if self.stop is None and not self.problem:
            try:
                state = self._reader.finish()
            except Malformed as error:
                self._damaged(error, b"")
                state = ""
            if state == "cut":
                self.problem = "the last command is truncated"
                self.problem_offset = self._reader.offset
            elif state == "open":
                self.problem = "Reached EOF before reading EXEC for MULTI"
                self.problem_offset = self._reader.offset
        return not self.problem

    @property
    def zero_bytes(self) -> int:
        """The length of the invalid end of the file if it consists only of zeros, otherwise 0."""
        start = self.problem_offset
        return self.size - start if self.problem and self.zeros and self.tail else 0

    def _damaged(self, error: Malformed, chunk: bytes) -> None:
        self.problem = error.reason
        self.malformed = True
        self.problem_offset = error.offset
        held = self.size - error.offset
        self._tail(chunk[-held:] if held <= len(chunk) else chunk)

    def _tail(self, chunk: bytes) -> None:
        self.zeros = self.zeros and not chunk.strip(b"\0")
        if len(self.tail) < 64:
            self.tail += chunk[: 64 - len(self.tail)]

    def _take(self, item: Item) -> None:
        if item.annotation is not None:
            time_s = item.annotation.time_s
            if time_s is not None:
                if self._until_s is not None and time_s > self._until_s:
                    self.stop = item.start
                    return
                self.first_s = time_s if self.first_s is None else self.first_s
                self.last_s = time_s
            if not self.multi_line:
                self.good = item.end
            return
        argv = item.argv
        self._line += 1 + 2 * len(argv)
        name = argv[0].lower()
        if name == b"multi" and not self.multi_line:
            self.multi_line = self._line
        elif name == b"exec":
            self.multi_line = 0
        if not self.multi_line:
            self.good = item.end
            self.good_line = self._line
        entry = self._table.find(argv)
        self.commands[entry.spec.name if entry else name.decode("latin-1")] += 1
        if name == b"select" and len(argv) == 2 and argv[1].isdigit():
            self._db = int(argv[1])
        elif entry is not None and not self.more_keys:
            for key in find_keys(entry.spec, argv):
                self._names.add((self._db, argv[key.at]))
