r"""The full parser of requests: it accepts input split at any byte, and detects protocol errors.

A request is an array of bulk strings, or an *inline* request: one line of words, as a person types
it. These two are the same request:

    *2\r\n$3\r\nGET\r\n$1\r\nk\r\n
    GET k\r\n

The fast parser (``pipelines.py``) reads the common case, and leaves all other input to this one.

Source: redis.io, "Redis serialization protocol specification". The limits and the error texts are
those of Redis.

Redis: ``processMultibulkBuffer``, ``processInlineBuffer``.
"""

import re
from typing import Final

from pyredis.base.copying import STEP_BYTES, to_bytes
from pyredis.base.sizes import size_of
from pyredis.protocol import short_arguments
from pyredis.protocol.quoting import split_args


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
_KEEP_BYTES: Final = 65536  # parsed bytes that may stay in the buffer, to make deletions rare

_INTEGER: Final = re.compile(rb"(?:0|-?[1-9][0-9]{0,18})\Z")


class RequestReader:
    """An incremental request parser, which accepts input split at any byte.

    ``receive`` adds bytes. ``next`` returns one argument list, or None if more bytes are needed,
    and raises :class:`ProtocolError` on malformed input. An empty request (an empty line, ``*0``)
    is skipped.

    The parser keeps its position between calls, so a request of a million arguments that arrives in
    small pieces is scanned once, and a 512 MB value is copied once. The buffer has three parts:

        earlier requests | the parsed part of this request | not parsed yet
                         ^ _start                          ^ _pos

    The bytes before ``_pos`` are deleted once there are many: by ``_forget`` after a request, and
    by ``receive`` in the middle of a request. ``_dropped`` counts the deleted bytes of the second
    part.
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
        self._start = 0  # where the buffered part of the request being read begins
        self._dropped = 0  # the bytes of that request that are no longer in the buffer
        self._left = 0  # arguments still to come, 0 between requests
        self._bulk: int | None = None  # length of the argument being read, None before its header
        self._argv: list[bytes] = []
        self._argv_bytes = 0

    # Parsing

    def receive(self, data: bytes) -> None:
        """Add bytes from the connection."""
        if self._pos > _KEEP_BYTES:
            # The parsed arguments of a long request are in ``_argv``, so their raw bytes can go.
            self._dropped += self._pos - self._start
            self._start = 0
            del self._buffer[: self._pos]
            self._pos = 0
        self._buffer += data

    def next(
        self,
        bulk_max_bytes: int = 512 * 1024 * 1024,
        *,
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

    def _count(self, authenticated: bool) -> int | None:
        """Read the line ``*count`` that begins a request; return None if it is incomplete."""
        end = self._line_end(b"\r", "mbulk count string")
        if end is None or end + 1 >= len(self._buffer):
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
        # ``_short_arguments`` checks no limits, so no limit may be low enough to matter.
        may_split = authenticated and bulk_max_bytes >= short_arguments.LIMIT_BYTES
        while self._left:
            if self._bulk is None:
                if may_split and self._left >= short_arguments.COUNT_MIN:
                    may_split = False  # A second try would scan the same input again.
                    self._short_arguments()
                    continue
                end = self._line_end(b"\r", "bulk count string")
                if end is None or end + 1 >= len(buffer):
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
                # ``to_bytes`` copies a huge value in steps, so that other threads can run.
                copy = bytes if self._bulk <= STEP_BYTES else to_bytes
                self._argv.append(copy(view[start:end]))
            # Redis skips the two bytes after a value without looking at them.
            self._argv_bytes += self._bulk
            self._pos = end + 2
            self._bulk = None
            self._left -= 1
        return True

    def _short_arguments(self) -> None:
        """Read many short arguments at once. This only saves time: the loop above would do."""
        with memoryview(self._buffer) as view:
            unread = bytes(view[self._pos :])
        args, args_bytes, consumed_bytes = short_arguments.split(unread, self._left)
        self._argv += args
        self._argv_bytes += args_bytes
        self._pos += consumed_bytes
        self._left -= len(args)

    def _inline(self) -> list[bytes] | None:
        """Read an inline request, and return its words, or None if it is incomplete."""
        end = self._line_end(b"\n", "inline request")
        if end is None:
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

    def _line_end(self, mark: bytes, what: str) -> int | None:
        """Return where the line ends, or None if incomplete. Raises ProtocolError if too long."""
        end = self._buffer.find(mark, self._pos)
        is_complete = end >= 0
        if is_complete and mark == b"\n" and self._buffer.find(0, self._pos, end) >= 0:
            is_complete = False  # as in Redis, a NUL byte hides the end of an inline request
        line_bytes = (end if is_complete else len(self._buffer)) - self._pos
        if line_bytes > INLINE_MAX_BYTES:
            raise ProtocolError(f"too big {what}")
        return end if is_complete else None

    # The buffer and its size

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

    def take_unparsed(self, limit_bytes: int) -> bytes | None:
        """Remove and return all bytes received after the last request, leaving the parser empty.

        Returns None and changes nothing if they exceed ``limit_bytes`` or were partly discarded.
        """
        if self._dropped or len(self._buffer) - self._start > limit_bytes:
            return None
        raw = bytes(self._buffer[self._start :])
        self._buffer.clear()
        self._pos = self._start = self._left = self._argv_bytes = 0
        self._bulk = None
        self._argv = []
        return raw

    @property
    def has_input(self) -> bool:
        """Whether there is buffered input that has not been returned as a request yet."""
        return self._pos < len(self._buffer) or self._left > 0

    @property
    def wanted_bytes(self) -> int:
        """The number of bytes still missing from the current argument, or 0 if unknown."""
        if self._bulk is None:
            return 0
        return max(0, self._bulk + 2 - (len(self._buffer) - self._pos))

    @property
    def unfinished_bytes(self) -> int:
        """The number of bytes received after the last request that ``next`` returned."""
        return len(self._buffer) - self._start + self._dropped

    @property
    def held_bytes(self) -> int:
        """Size of the query buffer: bytes held, arguments already read included."""
        return len(self._buffer) - self._pos + self._argv_bytes

    @property
    def free_bytes(self) -> int:
        """The allocated but unused space in the query buffer, in bytes."""
        buffer = self._buffer
        if not buffer:
            return 0  # emptying a bytearray frees its memory
        capacity = size_of(buffer) - size_of(bytearray())
        return max(0, capacity - 1 - len(buffer) + self._pos)  # one byte is the terminating NUL

    def memory_bytes(self, argument_bytes: int) -> int:
        """Return the memory used by buffered input, given the overhead of a parsed argument.

        Spare capacity does not count, since it depends on the pieces in which the input arrived.
        """
        return len(self._buffer) + self._argv_bytes + argument_bytes * len(self._argv)


def _parse_length(text: bytes) -> int | None:
    """Parse a signed 64-bit integer without "+", spaces or leading zeros; else return None."""
    if not _INTEGER.match(text):
        return None
    length = int(text)
    return length if -(2**63) <= length < 2**63 else None
