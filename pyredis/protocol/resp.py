"""The Redis serialization protocol (RESP2 and RESP3): encoding replies and parsing requests.

Handlers return plain Python values. This module encodes them in the protocol version that the
client selected with HELLO:

    value                RESP2                       RESP3
    None                 $-1                         _
    bytes, bytearray     $5 hello                    $5 hello
    int                  :5                          :5
    float                bulk string                 ,1.5
    bool                 :1 or :0                    #t or #f
    list, tuple          *n                          *n
    dict                 *2n, flattened              %n
    Simple               +OK                         +OK
    Error                -ERR ...                    -ERR ...
    NULL_ARRAY           *-1                         _
    SetReply             *n                          ~n
    PushReply            *n                          >n
    Scored               *2n, flattened              *n of *2, each with a double
    Records              *n of [ID, [field, ...]]    the same
    Verbatim             bulk string                 =n txt:...
    BigNumber            bulk string                 (123
    Double               bulk string                 ,1.5000
    Attributed           the reply alone             |n, then the reply

The encoding depends on the type of a value, never on its content: a stored ``b"OK"`` is a bulk
string. ``NO_REPLY`` sends nothing, and ``Replies`` sends several top-level replies.

:class:`RequestReader` is the complete, incremental request parser. The engine has a faster parser
for the common case (see ``hotpath.py``) and falls back to this one, so only this one detects
protocol errors.

Source: redis.io, "Redis serialization protocol specification".
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from itertools import chain
from typing import Any, Final, TypeAlias

from pyredis.base.sizes import size_of
from pyredis.protocol.doubles import format_double
from pyredis.protocol.quoting import split_args

CRLF: Final = b"\r\n"


class Simple:
    """A simple string (status) reply, encoded once at construction."""

    __slots__ = ("text", "wire")

    def __init__(self, text: bytes) -> None:
        self.text = text
        self.wire = b"+%b\r\n" % text

    def __repr__(self) -> str:
        return f"Simple({self.text!r})"

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Simple) and other.text == self.text

    def __hash__(self) -> int:
        return hash(self.text)


class Error(Exception):
    """An error reply. Handlers raise it; it can also be inside an array (EXEC).

    ``text`` starts with the error code (``ERR``, ``WRONGTYPE`` ...).
    """

    def __init__(self, text: str | bytes) -> None:
        raw = text if isinstance(text, bytes) else text.encode("utf-8", "surrogateescape")
        # A line break inside an error would end the reply early; at the end it is dropped.
        self.text: bytes = raw.rstrip(b"\r\n").replace(b"\r", b" ").replace(b"\n", b" ")
        super().__init__(self.text)

    def caught(self) -> Error:
        """Clear the traceback and the chained exceptions, and return the error for use as a reply.

        The traceback's frames reference the command's arguments and the error itself. Only the
        garbage collector would free that reference cycle.
        """
        self.__traceback__ = self.__context__ = self.__cause__ = None
        return self

    @property
    def code(self) -> str:
        """The first word, under which INFO errorstats counts the error."""
        return self.text.split(b" ", 1)[0].decode("latin-1")


class SetReply(list[Any]):
    """An unordered collection: a RESP3 set, a RESP2 array."""

    __slots__ = ()


class PushReply(list[Any]):
    """Out-of-band data: a RESP3 push, a RESP2 array."""

    __slots__ = ()


class Replies(list[Any]):
    """Several top-level replies to one command."""

    __slots__ = ()


class Wire(list[bytes]):
    """An already encoded reply, as a list of chunks. EXEC encodes each result as it goes."""

    __slots__ = ()


class Pushes(list[bytes]):
    """Already encoded push messages, such as the confirmations of SUBSCRIBE."""

    __slots__ = ()


class Scored:
    """Entries of a sorted set, each a (score, member) tuple, to be sent with their scores."""

    __slots__ = ("entries",)

    def __init__(self, entries: Sequence[tuple[float, bytes]]) -> None:
        self.entries = entries

    def flattened(self, text: Callable[[float], bytes] = format_double) -> list[bytes]:
        """Return members and scores as RESP2 has them: alternating, and all as strings."""
        flat = []
        for score, member in self.entries:
            flat.append(member)
            flat.append(text(score))
        return flat


class Records(list[tuple[bytes, tuple[bytes, ...]]]):
    """Stream entries as (ID, fields and values). Their known shape makes encoding them faster."""

    __slots__ = ()


class Verbatim:
    """A RESP3 verbatim string: human-readable text with a three-letter format such as ``txt``."""

    __slots__ = ("format", "text")

    def __init__(self, text: bytes, format: bytes = b"txt") -> None:
        self.text = text
        self.format = format


class Attributed:
    """A reply with attributes before it; RESP2 leaves them out."""

    __slots__ = ("attributes", "reply")

    def __init__(self, attributes: dict[Any, Any], reply: Any) -> None:
        self.attributes = attributes
        self.reply = reply


class BigNumber:
    """An integer outside the 64-bit range."""

    __slots__ = ("value",)

    def __init__(self, value: int) -> None:
        self.value = value


class Double:
    """A preformatted double reply. A plain ``float`` is formatted like a sorted set score."""

    __slots__ = ("text",)

    def __init__(self, text: bytes) -> None:
        self.text = text


class _Mark:
    __slots__ = ("name",)

    def __init__(self, name: str) -> None:
        self.name = name

    def __repr__(self) -> str:
        return self.name


OK: Final = Simple(b"OK")
QUEUED: Final = Simple(b"QUEUED")
PONG: Final = Simple(b"PONG")
NULL_ARRAY: Final = _Mark("NULL_ARRAY")
NO_REPLY: Final = _Mark("NO_REPLY")

Reply: TypeAlias = (
    bytes | int | Simple | list[Any] | tuple[Any, ...] | dict[Any, Any] | float | bytearray
    | Error | Scored | Verbatim | BigNumber | Double | Attributed | _Mark | None
)  # fmt: skip
"""What a handler may return: one of the values in the table above.

The elements of aggregates are not checked, since a ``list[bytes]`` would not be a ``list[Reply]``.
Functions that dispatch on the exact type of a reply take ``Any``, which mypy need not narrow.
"""

NULL_RESP2: Final = b"$-1\r\n"
NULL_RESP3: Final = b"_\r\n"

# Precomputed encodings of small integers and lengths: a lookup is faster than formatting.
SMALL: Final = 1024
INTEGERS: Final = tuple(b":%d\r\n" % n for n in range(SMALL))
BULK_HEADS: Final = tuple(b"$%d\r\n" % n for n in range(SMALL))
BULK_FRAMES: Final[tuple[tuple[bytes, ...], ...]] = tuple((head, CRLF) for head in BULK_HEADS)
"""``text.join(BULK_FRAMES[len(text)])`` encodes a short string with a single allocation."""
ARRAY_HEADS: Final = tuple(b"*%d\r\n" % n for n in range(SMALL))
# These begin with the CRLF that ends the previous value, which saves a piece for each string.
_NEXT_HEADS: Final = tuple(b"\r\n$%d\r\n" % n for n in range(SMALL))
_NEXT_ARRAYS: Final = tuple(b"\r\n*%d" % n for n in range(SMALL))
_SCORE_PIECES: Final[tuple[dict[float, bytes], dict[float, bytes]]] = {}, {}  # RESP2, RESP3
_SCORES_MAX: Final = 2048
_PAGE_MAX: Final = 128
_MAP_HEADS: Final = tuple(b"%%%d\r\n" % n for n in range(_PAGE_MAX + 1))
_LARGE_BYTES: Final = 4096  # a reply refers to a string of this size, instead of copying it
_RUN_MIN: Final = 8  # from this many strings on, joining them is faster than encoding each
_CHUNK_ITEMS: Final = 1024  # items of an aggregate that are encoded at once


def encode(value: Reply, resp3: bool = False) -> bytes:
    """Return the RESP encoding of a reply. Raises TypeError for an unsupported value."""
    out: list[bytes] = []
    encode_into(out, value, resp3)
    return b"".join(out)


def encode_into(out: list[bytes], value: Any, resp3: bool) -> None:
    """Append the RESP encoding of ``value`` to ``out``, as one or more chunks.

    There is one branch for each row of the table in the module docstring, the common ones first.
    """
    kind = type(value)
    if kind is list or kind is tuple:
        size = len(value)
        out.append(ARRAY_HEADS[size] if size < SMALL else b"*%d\r\n" % size)
        encode_items(out, value, resp3)
    elif kind is Simple:
        out.append(value.wire)
    elif kind is bytes or kind is bytearray:
        size = len(value)
        if size < SMALL and kind is bytes:
            out.append(value.join(BULK_FRAMES[size]))
        elif size < _LARGE_BYTES:
            out.append(b"$%d\r\n%b\r\n" % (size, value))
        else:
            # Large values are not copied into one piece. A bytearray may change later.
            out.append(b"$%d\r\n" % size)
            out.append(bytes(value))
            out.append(CRLF)
    elif kind is int:
        out.append(b":%d\r\n" % value)
    elif value is None:
        out.append(NULL_RESP3 if resp3 else NULL_RESP2)
    elif kind is float:
        text = format_double(value)
        out.append(b",%b\r\n" % text if resp3 else BULK_HEADS[len(text)] + text + CRLF)
    elif kind is Scored:
        _encode_scored(out, value.entries, resp3)
    elif kind is Wire or kind is Pushes:
        out.extend(value)
    elif kind is dict:
        _encode_map(out, value, resp3)
    elif kind is SetReply or kind is PushReply:
        size = len(value)
        if resp3:
            out.append((b"~%d\r\n" if kind is SetReply else b">%d\r\n") % size)
        else:
            out.append(ARRAY_HEADS[size] if size < SMALL else b"*%d\r\n" % size)
        encode_items(out, value, resp3)
    elif kind is Records:
        _encode_records(out, value)
    elif kind is bool:
        if resp3:
            out.append(b"#t\r\n" if value else b"#f\r\n")
        else:
            out.append(b":1\r\n" if value else b":0\r\n")
    elif value is NULL_ARRAY:
        out.append(b"_\r\n" if resp3 else b"*-1\r\n")
    elif isinstance(value, Error):
        out.append(b"-%b\r\n" % value.text)
    elif kind is Verbatim:
        if resp3:
            out.append(b"=%d\r\n%b:%b\r\n" % (len(value.text) + 4, value.format, value.text))
        else:
            out.append(b"$%d\r\n%b\r\n" % (len(value.text), value.text))
    elif kind is Double:
        text = value.text
        out.append(b",%b\r\n" % text if resp3 else b"$%d\r\n%b\r\n" % (len(text), text))
    elif kind is BigNumber:
        text = b"%d" % value.value
        out.append(b"(%b\r\n" % text if resp3 else b"$%d\r\n%b\r\n" % (len(text), text))
    elif kind is Replies:
        for item in value:
            encode_into(out, item, resp3)
    elif kind is Attributed:
        if resp3:
            out.append(b"|%d\r\n" % len(value.attributes))
            for item in chain.from_iterable(value.attributes.items()):
                encode_into(out, item, resp3)
        encode_into(out, value.reply, resp3)
    elif value is not NO_REPLY:
        raise TypeError(f"not a reply: {value!r}")


def encode_items(out: list[bytes], items: list[Any] | tuple[Any, ...], resp3: bool) -> None:
    """Append the items of an aggregate. Many are encoded in chunks that fit the CPU cache."""
    if len(items) >= _RUN_MIN:
        if len(items) > _CHUNK_ITEMS:
            for start in range(0, len(items), _CHUNK_ITEMS):
                encode_items(out, items[start : start + _CHUNK_ITEMS], resp3)
            return
        if type(items[0]) is type(items[1]) is type(items[-1]) is bytes:
            try:
                out.append(_joined_strings(items))
                return
            except TypeError:
                pass  # not only short strings after all
    for item in items:
        kind = type(item)
        if kind is bytes and len(item) < SMALL:
            out.append(BULK_HEADS[len(item)] + item + CRLF)
        elif kind is int:
            out.append(INTEGERS[item] if 0 <= item < SMALL else b":%d\r\n" % item)
        elif kind is list and len(item) < SMALL:
            out.append(ARRAY_HEADS[len(item)])
            encode_items(out, item, resp3)
        elif item is None:
            out.append(NULL_RESP3 if resp3 else NULL_RESP2)
        elif kind is dict:
            _encode_map(out, item, resp3)
        elif kind is Simple:
            out.append(item.wire)
        elif kind is float and not resp3:
            text = format_double(item)
            out.append(BULK_HEADS[len(text)] + text + CRLF)
        else:
            encode_into(out, item, resp3)


def _encode_map(out: list[bytes], pairs: dict[Any, Any], resp3: bool) -> None:
    """Append a map. A small one, such as an object or a description, is encoded with one join."""
    size = len(pairs)
    if size > _PAGE_MAX:
        out.append(b"%%%d\r\n" % size if resp3 else b"*%d\r\n" % (2 * size))
        encode_items(out, list(chain.from_iterable(pairs.items())), resp3)
        return
    pieces = [_MAP_HEADS[size] if resp3 else ARRAY_HEADS[2 * size]]
    for key, item in pairs.items():
        if type(key) is not bytes or len(key) >= SMALL:
            encode_items(pieces, (key, item), resp3)
            continue
        pieces.append(BULK_HEADS[len(key)])
        pieces.append(key)
        kind = type(item)
        if kind is bytes and len(item) < SMALL:
            pieces.append(_NEXT_HEADS[len(item)])
            pieces.append(item)
            pieces.append(CRLF)
            continue
        pieces.append(CRLF)
        if kind is int:
            pieces.append(INTEGERS[item] if 0 <= item < SMALL else b":%d\r\n" % item)
        elif kind is list and len(item) < SMALL:
            pieces.append(ARRAY_HEADS[len(item)])
            encode_items(pieces, item, resp3)
        elif kind is dict:
            _encode_map(pieces, item, resp3)
        elif item is None:
            pieces.append(NULL_RESP3 if resp3 else NULL_RESP2)
        else:
            encode_into(pieces, item, resp3)
    out.append(b"".join(pieces))


def _joined_strings(items: list[Any] | tuple[Any, ...]) -> bytes:
    """Return one or more bulk strings, encoded. Raises TypeError for a large or other item."""
    size = len(items[0])
    if _LARGE_BYTES > size == len(items[-1]) and list(map(len, items)).count(size) == len(items):
        line = b"\r\n$%d\r\n" % size  # all have the same header
        return b"".join((line[2:], line.join(items), CRLF))
    pieces: list[Any] = []
    for item in items:
        size = len(item)
        if size >= _LARGE_BYTES:
            raise TypeError("a large string")
        pieces.append(_NEXT_HEADS[size] if size < SMALL else b"\r\n$%d\r\n" % size)
        pieces.append(item)
    pieces[0] = pieces[0][2:]
    pieces.append(CRLF)
    return b"".join(pieces)


def _encode_scored(out: list[bytes], entries: Sequence[tuple[float, bytes]], resp3: bool) -> None:
    """Append members with their scores.

    Formatting scores is most of the cost of reading a leaderboard, whose top is read again and
    again. So the encoded scores of short replies are remembered.
    """
    known = _SCORE_PIECES[resp3]
    if len(known) > _SCORES_MAX:
        known.clear()
    is_short = len(entries) <= _PAGE_MAX
    pieces = [b"*%d" % (len(entries) if resp3 else 2 * len(entries))]
    for score, member in entries:
        piece = known.get(score)
        if piece is None:
            text = format_double(score)
            piece = (b"\r\n," if resp3 else _NEXT_HEADS[len(text)]) + text
            if is_short and score:  # as a key, -0.0 equals 0.0
                known[score] = piece
        if resp3:
            pieces.append(b"\r\n*2")
        try:
            pieces.append(_NEXT_HEADS[len(member)])
        except IndexError:
            pieces.append(b"\r\n$%d\r\n" % len(member))
        pieces.append(member)
        pieces.append(piece)
    pieces.append(CRLF)
    out.append(b"".join(pieces))


def _encode_records(out: list[bytes], records: list[tuple[bytes, tuple[bytes, ...]]]) -> None:
    """Append stream entries, with one join for all of them."""
    pieces = [b"*%d" % len(records)]
    for entry_id, fields in records:
        size, count = len(entry_id), len(fields)
        pieces.append(b"\r\n*2")
        pieces.append(_NEXT_HEADS[size] if size < SMALL else b"\r\n$%d\r\n" % size)
        pieces.append(entry_id)
        pieces.append(_NEXT_ARRAYS[count] if count < SMALL else b"\r\n*%d" % count)
        for word in fields:
            size = len(word)
            pieces.append(_NEXT_HEADS[size] if size < SMALL else b"\r\n$%d\r\n" % size)
            pieces.append(word)
    pieces.append(CRLF)
    out.append(b"".join(pieces))


def encode_command(argv: list[bytes] | tuple[bytes, ...]) -> bytes:
    """Encode a command as a RESP array, the format of requests, the AOF and replication."""
    out = [b"*%d" % len(argv)]
    for arg in argv:
        try:
            out.append(_NEXT_HEADS[len(arg)])
        except IndexError:
            out.append(b"\r\n$%d\r\n" % len(arg))
        out.append(arg)
    out.append(CRLF)
    return b"".join(out)


class ProtocolError(Exception):
    """Malformed input. The client receives ``text`` as an error and is disconnected."""

    def __init__(self, text: str) -> None:
        super().__init__(text)
        self.text = text


INLINE_MAX_BYTES: Final = 64 * 1024
"""Longest inline request and longest count line."""
MULTIBULK_MAX: Final = 2**31 - 1
AUTH_MULTIBULK_MAX: Final = 10
AUTH_BULK_MAX_BYTES: Final = 16384
"""The maximum size of an argument from an unauthenticated client."""
_KEEP_BYTES: Final = 65536
_MANY: Final = 16  # with this many arguments remaining, splitting the input is faster
_SHORT_HEADS: Final = tuple(b"$%d" % n for n in range(SMALL))

_INTEGER: Final = re.compile(rb"(?:0|-?[1-9][0-9]{0,18})\Z")


def _parse_length(text: bytes) -> int | None:
    """Parse a canonical decimal (no "+", spaces or leading zeros) as Redis does; else None."""
    return int(text) if _INTEGER.match(text) else None


class RequestReader:
    """An incremental request parser, which accepts input split at any byte.

    ``receive`` adds bytes. ``next`` returns one argument list, or None if more bytes are needed,
    and raises :class:`ProtocolError` on malformed input. An empty request (an empty line, ``*0``)
    is skipped.

    The parser keeps its position between calls, so a request of a million arguments that arrives in
    small pieces is scanned once, and a 512 MB value is copied once. A run of short arguments is
    parsed with a single split, as in the hot path.
    """

    __slots__ = (
        "_argv",
        "_argv_bytes",
        "_buffer",
        "_bulk",
        "_dropped",
        "_left",
        "_pos",
        "_start",
        "accepts_inline",
    )

    def __init__(self) -> None:
        self.accepts_inline = True  # whether inline commands are accepted
        self._buffer = bytearray()
        self._pos = 0
        self._start = 0  # where the request being read begins, -1 once that was dropped
        self._dropped = 0  # how many of its bytes were dropped
        self._left = 0  # arguments still to come, 0 between requests
        self._bulk = -1  # length of the argument being read, -1 before its header
        self._argv: list[bytes] = []
        self._argv_bytes = 0

    @property
    def busy(self) -> bool:
        """Whether there is buffered input that has not been returned as a request yet."""
        return self._pos < len(self._buffer) or self._left > 0

    @property
    def held_bytes(self) -> int:
        """Size of the query buffer: bytes held, arguments already read included."""
        return len(self._buffer) - self._pos + self._argv_bytes

    @property
    def unfinished_bytes(self) -> int:
        """The number of bytes received after the last request that ``next`` returned."""
        return len(self._buffer) - max(self._start, 0) + self._dropped

    @property
    def free_bytes(self) -> int:
        """The allocated but unused space in the query buffer, in bytes."""
        buffer = self._buffer
        if not buffer:
            return 0  # emptying a bytearray frees its memory
        room = size_of(buffer) - size_of(bytearray())
        return max(0, room - 1 - len(buffer) + self._pos)  # one byte is the terminating NUL

    def memory_bytes(self, argument_bytes: int) -> int:
        """Return the memory used by buffered input, given the overhead of a parsed argument."""
        if not self._buffer and not self._argv:
            return 0
        return self.held_bytes + self.free_bytes + argument_bytes * len(self._argv)

    @property
    def wanted_bytes(self) -> int:
        """The number of bytes still missing from the current argument, or 0 if unknown."""
        if self._bulk < 0:
            return 0
        return max(0, self._bulk + 2 - (len(self._buffer) - self._pos))

    def receive(self, data: bytes) -> None:
        """Add bytes from the connection."""
        if self._pos > _KEEP_BYTES:
            # A long request: what was read of it is in _argv, so let go of the raw bytes.
            if self._start == self._pos:
                self._start = 0
            else:
                self._dropped += self._pos - max(self._start, 0)
                self._start = -1
            del self._buffer[: self._pos]
            self._pos = 0
        self._buffer += data

    def take_unparsed(self, limit_bytes: int) -> bytes | None:
        """Remove and return all bytes received after the last request, leaving the parser empty.

        Returns None and changes nothing if they exceed ``limit_bytes`` or were partly discarded.
        """
        if self._start < 0 or len(self._buffer) - self._start > limit_bytes:
            return None
        raw = bytes(self._buffer[self._start :])
        self._buffer.clear()
        self._pos = self._start = self._left = self._argv_bytes = 0
        self._bulk = -1
        self._argv = []
        return raw

    def next(
        self,
        bulk_max_bytes: int = 512 * 1024 * 1024,
        authenticated: bool = True,
    ) -> list[bytes] | None:
        """Return the next request, or None if it is incomplete. Raises ProtocolError."""
        while True:
            if self._left == 0:
                if self._pos >= len(self._buffer):
                    self._forget()
                    return None
                if self._buffer[self._pos] != 0x2A:  # "*"
                    line = self._inline()
                    if line is None:
                        return None
                    if line:
                        return line
                    continue
                count = self._count(authenticated)
                if count is None:
                    return None
                if count <= 0:
                    self._forget()
                    continue
                self._left = count
            if not self._arguments(bulk_max_bytes, authenticated):
                return None
            argv, self._argv = self._argv, []
            self._argv_bytes = 0
            self._forget()
            return argv

    def _forget(self) -> None:
        """Mark everything before the current position as consumed."""
        if self._pos >= len(self._buffer):
            self._buffer.clear()
            self._pos = 0
        elif self._pos > _KEEP_BYTES:
            del self._buffer[: self._pos]
            self._pos = 0
        self._start = self._pos
        self._dropped = 0

    def _line_end(self, mark: bytes, what: str) -> int:
        """Return the index of the line's end, or -1 if incomplete. Raises ProtocolError if too
        long.
        """
        end = self._buffer.find(mark, self._pos)
        if mark == b"\n" and end >= 0 and self._buffer.find(0, self._pos, end) >= 0:
            end = -1  # as in Redis, a NUL byte hides the end of an inline request
        if (end if end >= 0 else len(self._buffer)) - self._pos > INLINE_MAX_BYTES:
            raise ProtocolError(f"too big {what}")
        return end

    def _inline(self) -> list[bytes] | None:
        end = self._line_end(b"\n", "inline request")
        if end < 0:
            return None
        line = bytes(self._buffer[self._pos : end])
        self._pos = end + 1
        if line.endswith(b"\r"):
            line = line[:-1]
        self._forget()
        if line and not self.accepts_inline:
            raise ProtocolError("Master using the inline protocol. Desync?")
        try:
            return split_args(line)
        except ValueError:
            raise ProtocolError("unbalanced quotes in request") from None

    def _count(self, authenticated: bool) -> int | None:
        end = self._line_end(b"\r", "mbulk count string")
        if end < 0 or end + 1 >= len(self._buffer):
            return None
        count = _parse_length(bytes(self._buffer[self._pos + 1 : end]))
        if count is None or count > MULTIBULK_MAX:
            raise ProtocolError("invalid multibulk length")
        if count > AUTH_MULTIBULK_MAX and not authenticated:
            raise ProtocolError("unauthenticated multibulk length")
        self._pos = end + 2
        return count

    def _arguments(self, bulk_max_bytes: int, authenticated: bool) -> bool:
        """Read arguments until the request is complete; return False if more input is needed."""
        buffer = self._buffer
        may_split = authenticated and bulk_max_bytes >= SMALL  # once, so that it stays one pass
        while self._left:
            if self._bulk < 0:
                if may_split and self._left >= _MANY:
                    may_split = False
                    self._short_arguments()
                    continue
                end = self._line_end(b"\r", "bulk count string")
                if end < 0 or end + 1 >= len(buffer):
                    return False
                if buffer[self._pos] != 0x24:  # "$"
                    raise ProtocolError(f"expected '$', got '{buffer[self._pos]:c}'")
                size = _parse_length(bytes(buffer[self._pos + 1 : end]))
                if size is None or size < 0 or size > bulk_max_bytes:
                    raise ProtocolError("invalid bulk length")
                if size > AUTH_BULK_MAX_BYTES and not authenticated:
                    raise ProtocolError("unauthenticated bulk length")
                self._pos = end + 2
                self._bulk = size
            start = self._pos
            end = start + self._bulk
            if len(buffer) < end + 2:
                return False
            with memoryview(buffer) as view:
                self._argv.append(bytes(view[start:end]))
            # Redis skips the two bytes after a value without looking at them.
            self._argv_bytes += self._bulk
            self._pos = end + 2
            self._bulk = -1
            self._left -= 1
        return True

    def _short_arguments(self) -> None:
        """Parse the next arguments in bulk, up to the first long, unusual or incomplete one.

        After a split at CRLF, headers and arguments alternate. An argument is unambiguous if its
        header matches its actual length; the rest is left to the general loop.
        """
        with memoryview(self._buffer) as view:
            parts = bytes(view[self._pos :]).split(b"\r\n", 2 * self._left)
        end = len(parts) - 1  # the index of the data after the last CRLF
        args = parts[1:end:2]
        sizes = [len(arg) for arg in args]
        taken = len(args)
        heads = _SHORT_HEADS
        if taken and (max(sizes) >= SMALL or parts[0 : end - 1 : 2] != [heads[n] for n in sizes]):
            taken = 0
            for head, size in zip(parts[::2], sizes, strict=False):
                if size >= SMALL or head != heads[size]:
                    break
                taken += 1
        argv_bytes = sum(sizes[:taken])
        self._argv += args[:taken]
        self._argv_bytes += argv_bytes
        self._pos += argv_bytes + sum(map(len, parts[0 : 2 * taken : 2])) + 4 * taken
        self._left -= taken
