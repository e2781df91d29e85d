"""Collects statistics on an append-only file, and finds the offset up to which it is valid.

This module does no I/O. Lines are counted as in redis-check-aof: only protocol lines count, not
line breaks inside values, and the first line of each file is 1.
"""

from collections import Counter
from typing import TYPE_CHECKING, Final

from pyredis.persistence.aof.syntax import AofReader, Item, Malformed
from pyredis.protocol.specs.keys import FIRST, find_keys, has_keys

if TYPE_CHECKING:
    from pyredis.protocol.specs.registry import Table

_NAMES_MAX: Final = 1_000_000  # the maximum number of distinct keys counted
_TAIL_BYTES: Final = 64  # of a damaged part that are kept for the report


class AofSurvey:
    """An incremental check of one append-only file, whose commands begin at offset ``start``.

    With ``until_s``, reading stops at the first later timestamp.
    """

    def __init__(self, table: Table, start: int = 0, until_s: int | None = None) -> None:
        self._table = table
        self._reader = AofReader(start)
        self._until_s = until_s
        self._names: set[bytes] = set()  # Tuples would keep the garbage collector busy.
        self._prefix = b"0:"  # of the names in the selected database
        self._line = 1
        self.size = start  # of the file, as far as it has been fed
        self.stop_offset: int | None = None  # of the first timestamp after ``until_s``

        # The valid part, which never ends inside a transaction
        self.valid_offset = start
        self.valid_line = 1
        self.is_in_transaction = False

        # The damage
        self.problem = ""
        self.problem_offset = 0
        self.is_malformed = False  # False if only the end is missing
        self.tail = b""  # the first bytes after the valid part
        self._is_all_zeros = True  # all bytes after the valid part are zeros

        # Statistics
        self.commands: Counter[str] = Counter()
        self.first_s: int | None = None  # of the timestamps
        self.last_s: int | None = None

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
            self._add_to_tail(chunk)
            return
        if self.stop_offset is not None:
            return
        try:
            items = self._reader.feed(chunk)
            for item in items:
                if item.annotation is None:
                    self._take_commands(item)
                else:
                    self._take_annotation(item, item.annotation.time_s)
                if self.stop_offset is not None:
                    return
            if not items:
                return
            self._reader.feed(b"")  # raises now if there is damage after the items
        except Malformed as error:
            self._damaged(error, chunk)

    def finish(self) -> bool:
        """Signal the end of the file, and return whether it is valid."""
        if self.stop_offset is None and not self.problem:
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
        return self.size - start if self.problem and self._is_all_zeros and self.tail else 0

    def _damaged(self, error: Malformed, chunk: bytes) -> None:
        self.problem = error.reason
        self.is_malformed = True
        self.problem_offset = error.offset
        held = self.size - error.offset
        self._add_to_tail(chunk[-held:] if held <= len(chunk) else chunk)

    def _add_to_tail(self, chunk: bytes) -> None:
        self._is_all_zeros = self._is_all_zeros and not chunk.strip(b"\0")
        self.tail += chunk[: _TAIL_BYTES - len(self.tail)]

    def _take_annotation(self, item: Item, time_s: int | None) -> None:
        if time_s is not None:
            if self._until_s is not None and time_s > self._until_s:
                self.stop_offset = item.start
                return
            if self.first_s is None:
                self.first_s = time_s
            self.last_s = time_s
        if not self.is_in_transaction:
            self.valid_offset = item.end

    def _take_commands(self, item: Item) -> None:
        commands = item.commands
        # Each command has a line for its count, and then two for each length and argument.
        self._line += len(commands) + 2 * sum(map(len, commands))
        if (name := commands[0][0].lower()) in (b"multi", b"exec"):
            self.is_in_transaction = name == b"multi"
        if not self.is_in_transaction:
            self.valid_offset = item.end
            self.valid_line = self._line
        names = []
        for argv in commands:
            entry = self._table.find(argv)
            names.append(entry.spec.name if entry else argv[0].lower().decode("latin-1"))
            if len(argv) == 2 and argv[0].lower() == b"select" and argv[1].isdigit():
                self._prefix = b"%d:" % int(argv[1])
            elif entry is not None and len(self._names) < _NAMES_MAX:
                if entry.key_position is FIRST and len(argv) > 1 and has_keys(entry.spec):
                    self._names.add(self._prefix + argv[1])
                else:
                    keys = find_keys(entry.spec, argv)
                    self._names.update(self._prefix + argv[key.at] for key in keys)
        self.commands.update(names)
