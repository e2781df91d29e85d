"""A RESP parser whose values preserve the reply type, so that equal values mean equal replies.

    bulk string    bytes          integer   int         array       list
    null (either)  None           *-1       NULL_ARRAY
    all others     (sign, value): ("+", b"OK"), ("-", b"ERR ..."), (",", b"1.5"), ("%", [...])

Maps, sets and pushes hold a flat list. The parser works on whole buffers and raises ``Incomplete``
if the buffer ends early; the caller then reads more bytes and retries.
"""

from typing import Any, Final

NULL_ARRAY: Final = ("*", None)
_LISTS: Final = {0x2A: "*", 0x7E: "~", 0x3E: ">", 0x25: "%"}
_TEXTS: Final = {0x2B: "+", 0x2D: "-", 0x2C: ",", 0x23: "#", 0x28: "("}
_MESSAGES: Final = ([b"message"], [b"pmessage"], [b"smessage"])


class Incomplete(Exception):
    """Raised when the buffer ends in the middle of a reply."""


def parse(data: bytes, at: int = 0) -> tuple[Any, int]:
    """Parse the reply at offset ``at``; return it and the offset of the next one.

    Raises Incomplete.
    """
    end = data.find(b"\r\n", at)
    if end < 0:
        raise Incomplete
    sign = data[at]
    after = end + 2
    if sign == 0x24 or sign == 0x3D:  # $ and =
        size = int(data[at + 1 : end])
        if size < 0:
            return None, after
        end = after + size
        if len(data) < end + 2:
            raise Incomplete
        if data[end : end + 2] != b"\r\n":
            raise ValueError(f"a bulk string of the wrong length: {data[at : at + 60]!r}")
        text = data[after:end]
        return (text if sign == 0x24 else ("=", text)), end + 2
    if sign == 0x3A:  # :
        return int(data[at + 1 : end]), after
    kind = _TEXTS.get(sign)
    if kind is not None:
        return (kind, data[at + 1 : end]), after
    kind = _LISTS.get(sign)
    if kind is not None:
        count = int(data[at + 1 : end])
        if count < 0:
            return NULL_ARRAY, after
        items = []
        for _ in range(count * 2 if kind == "%" else count):
            item, after = parse(data, after)
            items.append(item)
        return (items if kind == "*" else (kind, items)), after
    if sign == 0x5F:  # _
        return None, after
    raise ValueError(f"not a reply: {data[at : at + 60]!r}")


def parse_all(data: bytes) -> list[Any]:
    """Parse and return all replies in ``data``, which must end at a reply boundary."""
    found = []
    at = 0
    while at < len(data):
        reply, at = parse(data, at)
        found.append(reply)
    return found


def is_error(reply: Any) -> bool:
    """Return whether a parsed reply is an error."""
    return type(reply) is tuple and reply[0] == "-"


def is_message(reply: Any) -> bool:
    """Return whether a parsed reply is a Pub/Sub message, in RESP2 or RESP3."""
    elements = reply[1] if type(reply) is tuple else reply
    return type(elements) is list and elements[:1] in _MESSAGES


def items(reply: Any) -> list[Any] | None:
    """Return the elements of an array, set, map or push, or None for any other reply."""
    if type(reply) is list:
        return reply
    if type(reply) is tuple and type(reply[1]) is list:
        return reply[1]
    return None


def show(reply: Any) -> str:
    """Format a parsed reply as one human-readable line."""
    if type(reply) is tuple:
        sign, value = reply
        if type(value) is list:
            return str(sign) + show(value)
        return "(null array)" if value is None else str(sign) + str(value, "latin-1")
    if type(reply) is list:
        return "[" + ", ".join(map(show, reply)) + "]"
    return "(null)" if reply is None else repr(reply)[1:] if type(reply) is bytes else str(reply)
