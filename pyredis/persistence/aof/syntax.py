"""The AOF parser: splits bytes into items and tracks how much of the file is valid. No I/O.

A file is a sequence of *items*: commands, encoded as RESP arrays, and annotations, which are lines
that begin with ``#`` (``#TS:1700000000`` gives the Unix time of the next command). A base file may
begin with RDB data, which ``rdb/reader.py`` parses; this module parses what follows it.

The parser distinguishes three kinds of damage:

* *cut*: the last item is truncated. This is typical after a crash; the preceding items are valid.
* *open*: the last MULTI has no EXEC. Nothing from that MULTI on may take effect.
* *malformed*: a byte violates the syntax. Parsing stops there.

Differs from Redis, which checks less: the CRLF after an argument is verified, so a zero-filled tail
is never mistaken for the end of a value. An annotation without a line ending counts as truncated;
Redis accepts it, and would then append the next command to that line.

Parsing costs one or two microseconds per item. The server loads through the hot path where it can
and uses this parser for the rest (``loading.py``).
"""

import re
from typing import Final, Literal, NamedTuple

from pyredis.protocol import pipelines
from pyredis.protocol.resp import encode_command

_HEADER: Final = re.compile(rb"\*([1-9][0-9]{0,9})\r\n")
_SIZE: Final = re.compile(rb"\$(0|[1-9][0-9]{0,9})\r\n")
_SIZE_START: Final = re.compile(rb"(?:\$(?:(?:0|[1-9][0-9]{0,9})\r?)?)?\Z")
_HEADER_START: Final = re.compile(rb"(?:\*(?:[1-9][0-9]{0,9}\r?)?)?\Z")
_TIMESTAMP: Final = re.compile(rb"#TS:([0-9]+)\Z")
_ANNOTATION_MAX_BYTES: Final = 1024
_ARGUMENT_MIN_BYTES: Final = len(b"$0\r\n\r\n")
_OUTSIDE: Final = -1
_WINDOW_BYTES: Final = 1 << 14


class Truncated(Exception):
    """Raised when the data ends inside an item. ``wanted`` is its earliest possible end offset."""

    def __init__(self, wanted: int) -> None:
        super().__init__(wanted)
        self.wanted = wanted


class Malformed(Exception):
    """A syntax error in an AOF, at byte ``offset``."""

    def __init__(self, reason: str, offset: int) -> None:
        super().__init__(f"{reason} at offset {offset}")
        self.reason = reason
        self.offset = offset


class Annotation(NamedTuple):
    """An AOF line that begins with ``#``. ``time_s`` is its Unix time if it is a ``#TS:`` line."""

    text: bytes
    time_s: int | None


class Item(NamedTuple):
    """Consecutive commands or an annotation, with the start and end offsets in the file.

    A MULTI or EXEC is always the only command of its item.
    """

    start: int
    end: int
    commands: list[list[bytes]]
    annotation: Annotation | None = None


def parse_item(data: bytes, at: int) -> tuple[list[bytes], int]:
    """Parse the item at offset ``at``. Return (argv, end offset); argv is [] for an annotation.

    Raises Truncated if the item is incomplete, or Malformed (with an offset into ``data``) if it is
    invalid.
    """
    if data.startswith(b"#", at):
        end = data.find(b"\n", at, at + _ANNOTATION_MAX_BYTES)
        if end < 0:
            if len(data) - at < _ANNOTATION_MAX_BYTES and b"\0" not in data[at:]:
                raise Truncated(len(data) + 1)
            raise Malformed("an unterminated annotation", at)
        return [], end + 1
    head = _HEADER.match(data, at)
    if head is None:
        if _HEADER_START.match(data, at):
            raise Truncated(len(data) + 1)
        raise Malformed("data that is neither a command nor an annotation", at)
    argv: list[bytes] = []
    pos = head.end()
    left = int(head[1])
    size = len(data)
    while left:
        found = _SIZE.match(data, pos)
        if found is None:
            if _SIZE_START.match(data, pos):
                raise Truncated(max(size + 1, pos + _ARGUMENT_MIN_BYTES * left))
            raise Malformed("an invalid argument length", pos)
        start = found.end()
        end = start + int(found[1])
        if data[end : end + 2] != b"\r\n":
            if data[end : end + 2] in (b"", b"\r"):
                raise Truncated(end + 2 + _ARGUMENT_MIN_BYTES * (left - 1))
            raise Malformed("an argument that does not match its length", end)
        argv.append(data[start:end])
        pos = end + 2
        left -= 1
    return argv, pos


def _next_items(data: bytes, at: int) -> list[tuple[list[list[bytes]], int]]:
    """Return the commands and the end offset of one item or more. The fast parser goes first."""
    # The fast parser reads all of its input, but accepts nothing after an annotation or a huge
    # command.
    annotation = data.find(b"\n#", at, at + _WINDOW_BYTES)
    window = data[at : at + _WINDOW_BYTES if annotation < 0 else annotation + 1]
    commands, rest = pipelines.parse(window)
    if not commands:
        argv, end = parse_item(data, at)
        return [([argv] if argv else [], end)]
    # Finding the offset of each command costs as much as parsing it, and only transactions need it.
    if {b"multi", b"exec"}.isdisjoint([argv[0].lower() for argv in commands]):
        return [(commands, at + len(window) - len(rest))]
    return [([argv], at := at + len(encode_command(argv))) for argv in commands]


class AofReader:
    """An incremental AOF parser. ``start`` is the file offset of the first byte it is fed.

    ``good`` is the end offset of the last complete item outside an unfinished transaction.
    ``multi`` is the offset of the unfinished transaction's MULTI, or -1 if there is none.
    """

    def __init__(self, start: int = 0) -> None:
        self.good = start
        self.multi = _OUTSIDE
        self.offset = start  # file offset of the first unparsed byte
        self._held: list[bytes] = []  # unparsed chunks, joined once an item may be complete
        self._held_bytes = 0
        self._wanted = 1
        self._failure: Malformed | None = None

    def feed(self, chunk: bytes) -> list[Item]:
        """Parse another chunk and return the items that it completes.

        Raises Malformed, but only after all items before the error have been returned.
        """
        if self._failure is not None:
            raise self._failure
        self._held.append(chunk)
        self._held_bytes += len(chunk)
        if self._held_bytes < self._wanted:
            return []
        data = b"".join(self._held) if len(self._held) > 1 else chunk
        items: list[Item] = []
        at = 0
        try:
            while at < len(data):
                for commands, end in _next_items(data, at):
                    items.append(self._item(data, at, end, commands))
                    at = end
            self._wanted = 1
        except Truncated as cut:
            self._wanted = cut.wanted - at
        except Malformed as error:
            self._failure = Malformed(error.reason, self.offset + error.offset)
            if not items:
                raise self._failure from None
        self._held_bytes = len(data) - at
        self._held = [data[at:]] if self._held_bytes else []
        self.offset += at
        return items

    def _item(self, data: bytes, at: int, end: int, commands: list[list[bytes]]) -> Item:
        start = self.offset + at
        if not commands:
            text = data[at:end].rstrip(b"\r\n")
            stamp = _TIMESTAMP.match(text)
            annotation = Annotation(text, int(stamp[1]) if stamp else None)
            if self.multi == _OUTSIDE:
                self.good = self.offset + end
            return Item(start, self.offset + end, commands, annotation)
        if len(commands[0]) == 1:
            name = commands[0][0].lower()
            if name == b"multi" and self.multi == _OUTSIDE:
                self.multi = start
            elif name == b"exec":
                self.multi = _OUTSIDE
        if self.multi == _OUTSIDE:
            self.good = self.offset + end
        return Item(start, self.offset + end, commands)

    def finish(self) -> Literal["", "cut", "open"]:
        """Signal end of file. Return "" if it is complete, "cut" if truncated, "open" if in MULTI.

        Raises Malformed if a syntax error was found.
        """
        if self._failure is not None:
            raise self._failure
        if self._held_bytes:
            return "cut"
        return "" if self.multi == _OUTSIDE else "open"
