"""Formats replies in the output modes of redis-cli.

*Pretty* output is for a terminal. Strings are quoted, types are named, list elements are numbered,
and nested lists are indented.

    1) (integer) 1
    2) 1) "a"
       2) (nil)

*Raw* output is for pipes: only the values, one per line. CSV and JSON have a line for each reply.
"""

import json
from typing import Final

from pyredis.protocol.client.replies import Boolean, Double, Failure, Map, Push, Reply, Set, Status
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


def as_csv(reply: Reply) -> bytes:
    """Format a reply as ``redis-cli --csv`` does: nested lists are flattened."""
    if type(reply) in _AGGREGATES:
        return b",".join(as_csv(item) for row in _rows(reply) for item in row)
    if isinstance(reply, Failure):
        return b"ERROR," + quote(_scalar(reply))
    if isinstance(reply, bytes | Status):
        return quote(_scalar(reply))
    return b"NULL" if reply is None else as_json(reply)


def as_json(reply: Reply) -> bytes:
    """Format a reply as ``redis-cli --json`` does. As there, an error is not valid JSON."""
    if isinstance(reply, Map):
        members = [
            b"%b:%b" % (_json_string(raw(key)), as_json(value)) for key, value in reply.pairs
        ]
        return b"{%b}" % b",".join(members)
    if isinstance(reply, list):
        return b"[%b]" % b",".join(map(as_json, reply))
    if isinstance(reply, Failure):
        return b"error:" + _json_string(_scalar(reply))
    if isinstance(reply, bytes | Status):
        return _json_string(_scalar(reply))
    if isinstance(reply, Boolean):
        return b"true" if reply else b"false"
    return b"null" if reply is None else _scalar(reply)


def _json_string(data: bytes) -> bytes:
    # Latin-1 lets each byte beyond ASCII pass unchanged.
    return json.dumps(data.decode("latin-1"), ensure_ascii=False).encode("latin-1")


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
