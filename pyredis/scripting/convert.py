"""Converts values between Python and Lua, following Redis' conversion rules.

A script receives replies in the protocol it selected with redis.setresp, regardless of the client's
protocol:

    reply             RESP2 script            RESP3 script
    bytes, int        string, number          the same
    null              false                   nil
    list              table                   table
    status, error     {ok=...}, {err=...}     the same
    dict              flat table              {map={...}}
    set               table                   {set={element=true}}
    float             string                  {double=...}
    bool              1, 0                    true, false
    big number        string                  {big_number=...}
    verbatim          string                  {verbatim_string={format=..., string=...}}

lupa's table_from accepts bytes, numbers, booleans, None, lists and dicts. ``for_resp2`` and
``for_resp3`` convert every reply to these types, in O(size). They raise TypeError for a reply that
is already encoded (``EncodedReply``).
"""

from itertools import chain
from math import copysign, isnan, nan
from typing import Any, Final

from pyredis.protocol.doubles import format_double
from pyredis.protocol.resp import (
    NO_REPLY,
    NULL_ARRAY,
    Attributed,
    BigNumber,
    Double,
    Error,
    Pushes,
    PushReply,
    Records,
    Replies,
    Reply,
    Scored,
    SetReply,
    Simple,
    Verbatim,
)

_WHOLE_MAX: Final = 1 << 62
_LISTS: Final = frozenset((list, tuple, PushReply, Records, Replies))


def arguments(values: tuple[Any, ...]) -> tuple[bytes, ...] | None:
    """Convert Lua values to command arguments; return None if any is not a string or number."""
    texts = []
    # Formatting a float is slow, and a script often repeats one, such as the current time.
    last_number, last_text = nan, b""
    for value in values:
        if type(value) is bytes:
            texts.append(value)
        elif type(value) is int and abs(value) <= _WHOLE_MAX:
            texts.append(b"%d" % value)
        elif type(value) is float and value == last_number != 0:  # -0 has another text than 0
            texts.append(last_text)
        elif type(value) is not int and type(value) is not float:
            return None
        elif isnan(value):
            texts.append(b"-nan" if copysign(1, value) < 0 else b"nan")  # C shows a NaN's sign
        else:
            last_number, last_text = value, format_double(float(value))
            texts.append(last_text)
    return tuple(texts)


def for_resp2(reply: Any) -> Any:
    """Convert a reply for a script that uses RESP2.

    Raises TypeError for a value that is no reply.
    """
    kind = type(reply)
    if kind is bytes or kind is int:
        return reply
    if kind in _LISTS or kind is SetReply:
        return [for_resp2(item) for item in reply]
    if reply is None or reply is NULL_ARRAY or reply is NO_REPLY or kind is Pushes:
        return False
    if kind is dict:
        return [for_resp2(item) for item in chain.from_iterable(reply.items())]
    if kind is Scored:
        return reply.flattened()
    if kind is float:
        return format_double(reply)
    if kind is Double or kind is Verbatim:
        return reply.text
    if kind is bool:
        return int(reply)
    if kind is BigNumber:
        return b"%d" % reply.value
    if kind is Attributed:
        return for_resp2(reply.reply)
    return _for_either(reply)


def for_resp3(reply: Any) -> Any:
    """Convert a reply for a script that uses RESP3.

    Raises TypeError for a value that is no reply.
    """
    kind = type(reply)
    if kind is bytes or kind is int or kind is bool:
        return reply
    if kind in _LISTS:
        return [for_resp3(item) for item in reply]
    if reply is None or reply is NULL_ARRAY or reply is NO_REPLY or kind is Pushes:
        return None
    if kind is dict:
        return {b"map": {_map_key(key): for_resp3(value) for key, value in reply.items()}}
    if kind is SetReply:
        return {b"set": {_as_key(for_resp3(item)): True for item in reply}}
    if kind is Scored:
        return [[member, {b"double": score}] for score, member in reply.entries]
    if kind is float:
        return {b"double": reply}
    if kind is Double:
        return {b"double": float(reply.text)}
    if kind is Verbatim:
        return {b"verbatim_string": {b"format": reply.format, b"string": reply.text}}
    if kind is BigNumber:
        return {b"big_number": b"%d" % reply.value}
    if kind is Attributed:
        return for_resp3(reply.reply)
    return _for_either(reply)


def _for_either(reply: object) -> bytes | dict[bytes, bytes]:
    """Convert one of the remaining replies, which are the same in both protocols."""
    if isinstance(reply, bytearray):
        return bytes(reply)
    if isinstance(reply, Simple):
        return {b"ok": reply.text}
    if isinstance(reply, Error):
        return {b"err": reply.text}
    raise TypeError("an encoded reply cannot be converted to a Lua value")


class _KeyTable(dict[Any, Any]):
    """A table that is a key in another table. As in Lua, its identity is what counts."""

    __hash__ = object.__hash__  # type: ignore[assignment]


def _as_key(value: Any) -> Any:
    """Make a converted member of a set hashable. Those of COMMAND INFO are tables."""
    if type(value) is list:
        return _KeyTable(enumerate(value, 1))
    return _KeyTable(value) if type(value) is dict else value


def _map_key(key: Reply) -> Any:
    """Convert a key. A simple string, as in BF.INFO, would otherwise become an unusable table."""
    return key.text if type(key) is Simple else for_resp3(key)


def size_bytes(value: Any) -> int:
    """Estimate the Lua memory, in bytes, for a converted reply. O(size)."""
    kind = type(value)
    if kind is bytes:
        return 40 + len(value)
    if kind is list:
        return 100 + sum(map(size_bytes, value))
    if kind is dict:
        return 100 + sum(map(size_bytes, chain.from_iterable(value.items())))
    return 40
