"""Formats replies in the two output modes of redis-cli.

*Pretty* output is for a terminal. Strings are quoted, types are named, list elements are numbered,
and nested lists are indented.

    1) (integer) 1
    2) 1) "a"
       2) (nil)

*Raw* output is for pipes: only the values, one per line.
"""

from __future__ import annotations

from typing import Final

from pyredis.protocol.client.replies import Boolean, Double, Failure, Map, Push, Reply, Set
from pyredis.protocol.quoting import quote

_AGGREGATES: Final[dict[type, tuple[bytes, bytes]]] = {
    list: (b")", b"array"),
    Map: (b"#", b"hash"),
    Set: (b"~", b"set"),
    Push: (b")", b"push"),
}
"""For each aggregate type: the mark after the number of an element, and its name when empty."""

_LABELS: Final[dict[type, bytes]] = {
    Failure: b"(error) ",
    int: b"(integer) ",
    Double: b"(double) ",
    type(None): b"(nil)",
}


def pretty(reply: Reply, indent: int = 0) -> bytes:
    """Format a reply for a terminal, without a final newline.

    ``indent`` is the number of spaces before every line but the first.
    """
    if type(reply) is bytes:
        return quote(reply)
    if type(reply) not in _AGGREGATES:
        return _LABELS.get(type(reply), b"") + _scalar(reply)
    mark, name = _AGGREGATES[type(reply)]
    rows = _rows(reply)
    width = len(str(len(rows)))
    lines = []
    for number, row in enumerate(rows, 1):
        parts = [pretty(item, indent + width + 2) for item in row]
        lines.append(b"%*d%b %b" % (width, number, mark, b" => ".join(parts)))
    return (b"\n" + b" " * indent).join(lines) or b"(empty %b)" % name


def raw(reply: Reply) -> bytes:
    """Format a reply for a pipe, as ``redis-cli --raw`` does, without a final newline."""
    if type(reply) in _AGGREGATES:
        return b"\n".join([b" ".join(map(raw, row)) for row in _rows(reply)])
    return _scalar(reply) + b"\n" if isinstance(reply, Failure) else _scalar(reply)


def _rows(aggregate: Reply) -> list[tuple[Reply, ...]]:
    return list(aggregate.pairs) if isinstance(aggregate, Map) else [(each,) for each in aggregate]


def _scalar(reply: Reply) -> bytes:
    if isinstance(reply, Boolean):
        return b"(true)" if reply else b"(false)"
    if isinstance(reply, Double):
        return reply.digits
    if isinstance(reply, bytes):
        return reply
    return b"" if reply is None else str(reply).encode("utf-8", "surrogateescape")
