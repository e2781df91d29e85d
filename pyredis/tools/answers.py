"""Parses RESP replies, and formats them in the two output modes of redis-cli.

*Pretty* output is for a terminal. Strings are quoted, types are named, list elements are numbered,
and nested lists are indented.

    1) (integer) 1
    2) 1) "a"
       2) (nil)

*Raw* output is for pipes: only the values, one per line.
"""

from __future__ import annotations

from typing import BinaryIO, Final, NamedTuple

from pyredis.protocol.quoting import quote

LINE_MAX_BYTES: Final = 1 << 16
_COUNTED: Final = (b":", b"$", b"=", b"*", b"%", b"~", b">", b"|")
_LISTS: Final = {b"*": (b")", b"array"), b"%": (b"#", b"hash"), b"~": (b"~", b"set")}
_LISTS[b">"] = (b")", b"push")
"""The kinds of lists: the mark after the number of an element, and the name for an empty list."""


class Answer(NamedTuple):
    """A reply in RESP2 or RESP3.

    ``kind`` is its first byte on the wire, and ``_`` for all kinds of null. ``items`` are the
    elements of a list. For a map they are key, value, key, value ...
    """

    kind: bytes
    text: bytes = b""
    items: tuple[Answer, ...] = ()


def read_answer(file: BinaryIO) -> Answer:
    """Read one reply. Raises EOFError at EOF, ValueError for invalid RESP, or OSError."""
    line = file.readline(LINE_MAX_BYTES)
    if not line.endswith(b"\n"):
        raise EOFError
    kind, text = line[:1], line[1:].rstrip(b"\r\n")
    if kind in _COUNTED and not text.removeprefix(b"-").isdigit():
        raise ValueError(line.decode("latin-1").rstrip())
    if kind in _LISTS or kind == b"|":
        count = int(text) * (2 if kind in b"%|" else 1)
        items = tuple(read_answer(file) for _ in range(count))
        if kind == b"|":
            return read_answer(file)  # skip the attributes before the reply
        return Answer(kind, b"", items) if count >= 0 else Answer(b"_")
    if kind in (b"$", b"="):
        size = int(text)
        if size < 0:
            return Answer(b"_")
        data = file.read(size + 2)
        if len(data) < size + 2:
            raise EOFError
        return Answer(kind, data[4 if kind == b"=" else 0 : -2])  # skip a format such as "txt:"
    if kind not in (b"+", b"-", b":", b",", b"#", b"(", b"_"):
        raise ValueError(line.decode("latin-1").rstrip())
    return Answer(kind, text)


def pretty(answer: Answer, indent: int = 0) -> bytes:
    """Format a reply for a terminal, without a final newline.

    ``indent`` is the number of spaces before every line but the first.
    """
    kind, text, items = answer
    if kind in _LISTS:
        mark, name = _LISTS[kind]
        if not items:
            return b"(empty %b)" % name
        step = 2 if kind == b"%" else 1
        width = len(str(len(items) // step))
        inner = indent + width + 2
        lines = []
        for at in range(0, len(items), step):
            parts = [pretty(item, inner) for item in items[at : at + step]]
            lines.append(b"%*d%b %b" % (width, at // step + 1, mark, b" => ".join(parts)))
        return (b"\n" + b" " * indent).join(lines)
    if kind == b"$":
        return quote(text)
    if kind == b"#":
        return b"(true)" if text == b"t" else b"(false)"
    names = {b"-": b"(error) ", b":": b"(integer) ", b",": b"(double) ", b"_": b"(nil)"}
    return names.get(kind, b"") + text


def raw(answer: Answer) -> bytes:
    """Format a reply for a pipe, as ``redis-cli --raw`` does, without a final newline."""
    kind, text, items = answer
    if kind == b"%":
        pairs = zip(items[::2], items[1::2], strict=True)
        return b"\n".join(raw(key) + b" " + raw(value) for key, value in pairs)
    if kind in _LISTS:
        return b"\n".join(map(raw, items))
    if kind == b"#":
        return b"(true)" if text == b"t" else b"(false)"
    return text + b"\n" if kind == b"-" else text
