"""A client-side parser for RESP2 and RESP3 replies.

    simple string   Status("OK")       integer   int            null      None
    error           Failure("ERR ..")  bulk      bytes          array     list
    map             dict               set       list           double    float
    push            Push([...])

Input may be split at any byte. ``show`` formats a reply on one line for display, and ``text``
converts it to plain text for comparisons.
"""

from __future__ import annotations

from collections.abc import Iterator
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


_FREQUENT: Final[dict[bytes, Reply]] = {
    b"+PONG\r\n": Status("PONG"),
    b"+OK\r\n": Status("OK"),
    **{b":%d\r\n" % number: number for number in range(10)},
}
_FREQUENT_MAX_BYTES: Final = max(map(len, _FREQUENT))


class _Short(Exception):
    """Raised when a reply is incomplete and more bytes are needed."""


class ReplyReader:
    """An incremental reply parser. O(bytes), but an incomplete reply is reparsed each time."""

    __slots__ = ("_buffer",)

    def __init__(self) -> None:
        self._buffer = b""

    def receive(self, data: bytes) -> None:
        """Add bytes from the connection."""
        self._buffer = self._buffer + data if self._buffer else data

    def replies(self) -> Iterator[Reply]:
        """Yield and consume all complete replies. Raises ValueError for malformed input."""
        while data := self._buffer:
            end = len(data)
            reply = _FREQUENT.get(data) if end <= _FREQUENT_MAX_BYTES else None
            if reply is None:
                try:
                    reply, end = _parse(data, 0)
                except _Short:
                    return
            self._buffer = data[end:]
            yield reply


def _parse(data: bytes, at: int) -> tuple[Reply, int]:
    end = data.find(_CRLF, at)
    if end < 0:
        raise _Short
    kind, line, after = data[at : at + 1], data[at + 1 : end], end + 2
    if kind == b"+":
        return Status(line.decode("utf-8", "surrogateescape")), after
    if kind == b":":
        return int(line), after
    if kind == b"-":
        return Failure(line.decode("utf-8", "surrogateescape")), after
    if kind in (b"$", b"="):
        size = int(line)
        if size < 0:
            return None, after
        if len(data) < after + size + 2:
            raise _Short
        skip = 4 if kind == b"=" else 0
        return data[after + skip : after + size], after + size + 2
    if kind in (b"*", b"~", b">"):
        size = int(line)
        if size < 0:
            return None, after
        items: list[Any] = Push() if kind == b">" else []
        for _ in range(size):
            item, after = _parse(data, after)
            items.append(item)
        return items, after
    if kind == b"%":
        pairs: list[Any] = []
        for _ in range(2 * int(line)):
            item, after = _parse(data, after)
            pairs.append(item)
        return dict(zip(map(text, pairs[::2]), pairs[1::2], strict=True)), after
    if kind == b"_":
        return None, after
    if kind == b"#":
        return int(line == b"t"), after
    if kind == b",":
        return float(line), after
    if kind == b"(":
        return int(line), after
    raise ValueError(f"not a reply: {data[at : at + 40]!r}")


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
