"""A client-side parser for RESP2 and RESP3 replies.

    simple string   Status (a str)     integer   int                 null         None
    error           Failure (a str)    bulk      bytes               array        list
    map             Map (a dict)       set       Set (a list)        push         Push (a list)
    double          Double (a float)   boolean   Boolean (0 or 1)    big number   BigNumber (an int)
    verbatim        Verbatim (bytes)   attributes are skipped

Input may be split at any byte. ``show`` formats a reply on one line for display, and ``text``
converts it to plain text for comparisons.
"""

from collections.abc import Callable, Iterator
from typing import Any, Final

Reply = Any

_CRLF = b"\r\n"


class Status(str):
    """A simple string."""

    __slots__ = ()


class Failure(str):
    """An error reply."""

    __slots__ = ()


NO_ANSWER = Failure("NOANSWER the server does not answer")
"""The stand-in reply for a server that is down or too busy to answer."""


class Push(list[Any]):
    """A RESP3 push message."""


class Set(list[Any]):
    """A RESP3 set, in the order in which it was sent."""


class Map(dict[str, Any]):
    """A RESP3 map. The keys are converted to text; ``pairs`` has them as they were sent."""

    def __init__(self, items: list[Any]) -> None:
        self.pairs = list(zip(items[::2], items[1::2], strict=True))
        super().__init__((text(key), value) for key, value in self.pairs)


class Double(float):
    """A RESP3 double. ``digits`` is the number as the server has written it."""

    def __init__(self, digits: bytes) -> None:
        self.digits = digits


class Boolean(int):
    """A RESP3 boolean: 0 or 1, as RESP2 would send it."""


class BigNumber(int):
    """A RESP3 big number."""


class Verbatim(bytes):
    """A RESP3 verbatim string, without its format prefix."""


_DEPTH_MAX: Final = 256  # deeper replies would exhaust the stack of the code that walks them
_ATTRIBUTES: Final = b"|"  # Attributes describe the next value, and are not an element.
_AGGREGATES: Final[dict[bytes, Callable[[list[Any]], Reply]]] = {
    b"*": list,
    b"~": Set,
    b">": Push,
    b"%": Map,
    _ATTRIBUTES: Map,
}
_SCALARS: Final[dict[bytes, Callable[[bytes], Reply]]] = {
    b"+": lambda line: Status(line.decode("utf-8", "surrogateescape")),
    b"-": lambda line: Failure(line.decode("utf-8", "surrogateescape")),
    b":": int,
    b"_": lambda line: None,
    b"#": lambda line: Boolean(line == b"t"),
    b",": Double,
    b"(": BigNumber,
}
_KINDS: Final = {b"$", b"=", *_AGGREGATES, *_SCALARS}
_INCOMPLETE: Final = object()
_FREQUENT: Final[dict[bytes, Reply]] = {
    b"+PONG\r\n": Status("PONG"),
    b"+OK\r\n": Status("OK"),
    **{b":%d\r\n" % number: number for number in range(10)},
}
_FREQUENT_MAX_BYTES: Final = max(map(len, _FREQUENT))


class ReplyReader:
    """An incremental reply parser. It takes O(bytes) time, however a reply is split."""

    __slots__ = ("_at", "_buffer", "_chunks", "_missing_bytes", "_open")

    def __init__(self) -> None:
        self._buffer = b""
        self._at = 0  # the first byte of the buffer that has not been parsed
        self._chunks: list[bytes] = []  # received, but not joined to the buffer yet
        self._missing_bytes = 0  # the bytes that the current bulk string still lacks
        self._open: list[tuple[bytes, int, list[Reply]]] = []  # aggregates: kind, size, elements

    def receive(self, data: bytes) -> None:
        """Add bytes from the connection."""
        if self._buffer:
            self._chunks.append(data)
            self._missing_bytes -= len(data)
        else:
            self._buffer = data

    def replies(self) -> Iterator[Reply]:
        """Yield and consume all complete replies. Raises ValueError for malformed input."""
        while (data := self._buffer) and self._missing_bytes <= 0:
            if self._chunks:
                data = self._buffer = data[self._at :] + b"".join(self._chunks)
                self._at = self._missing_bytes = 0
                self._chunks.clear()
            at = self._at
            line = data[at : data.find(b"\n", at, at + _FREQUENT_MAX_BYTES) + 1]
            if line in _FREQUENT and not self._open:
                self._at = at + len(line)
                reply = _FREQUENT[line]
            else:
                reply = self._parse()
            if self._at == len(data):
                self._buffer = b""
                self._at = 0
            if reply is _INCOMPLETE:
                return
            yield reply

    def _parse(self) -> Reply:
        """Parse elements until a reply is complete, or return _INCOMPLETE."""
        data = self._buffer
        stack = self._open
        while kind := data[self._at : self._at + 1]:
            at = self._at
            if kind not in _KINDS:
                raise _malformed(data, at)
            end = data.find(_CRLF, at)
            if end < 0:
                break
            line = data[at + 1 : end]
            after = end + 2
            try:
                header = _SCALARS.get(kind, int)(line)  # the value itself, or its size
            except ValueError:
                raise _malformed(data, at) from None
            if kind in _SCALARS:
                value = header
            elif (size := header) < 0:
                value = None
            elif kind not in _AGGREGATES:
                start, after = after, after + size + 2
                if len(data) < after:
                    self._missing_bytes = after - len(data)
                    break
                content = data[start : after - 2]
                value = Verbatim(content[4:]) if kind == b"=" else content
            elif size:
                self._open_aggregate(kind, size)
                self._at = after
                continue
            else:
                value = _AGGREGATES[kind]([])
            self._at = after
            if kind != _ATTRIBUTES:
                reply = self._add_element(value) if stack else value
                if reply is not _INCOMPLETE:
                    return reply
        return _INCOMPLETE

    def _open_aggregate(self, kind: bytes, size: int) -> None:
        """Begin an aggregate of ``size`` elements, or of that many pairs if it is a map."""
        if len(self._open) == _DEPTH_MAX:
            raise ValueError("reply is nested too deeply")
        self._open.append((kind, 2 * size if _AGGREGATES[kind] is Map else size, []))

    def _add_element(self, value: Reply) -> Reply:
        """Add a value to its aggregate; return the reply that this completes, or _INCOMPLETE."""
        stack = self._open
        while stack:
            kind, size, items = stack[-1]
            items.append(value)
            if len(items) < size:
                return _INCOMPLETE
            stack.pop()
            if kind == _ATTRIBUTES:
                return _INCOMPLETE
            value = _AGGREGATES[kind](items)
        return value


def _malformed(data: bytes, at: int) -> ValueError:
    return ValueError(f"not a reply: {data[at : at + 40]!r}")


def text(reply: Reply) -> str:
    """Return a reply as plain text, like ``redis-cli --raw`` but with elements joined by spaces."""
    if reply is None:
        return "(nil)"
    if isinstance(reply, bytes):
        return reply.decode("utf-8", "surrogateescape")
    if isinstance(reply, list):
        return " ".join(map(text, reply))
    if isinstance(reply, dict):
        return " ".join(f"{key} {text(value)}" for key, value in reply.items())
    return str(reply)


def show(reply: Reply, size_max: int = 120) -> str:
    """Format a reply on one line, marking errors and truncating after ``size_max`` characters."""
    shown = text(reply).replace("\r\n", " ").replace("\n", " ")
    if isinstance(reply, Failure):
        shown = f"(error) {shown}"
    elif isinstance(reply, list):
        shown = f"[{shown}]"
    return shown if len(shown) <= size_max else f"{shown[:size_max]}..."
