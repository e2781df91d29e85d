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

lupa's table_from accepts bytes, numbers, booleans, None, lists and dicts. `nested` converts every
reply to these types.
"""

from __future__ import annotations

from itertools import chain
from math import copysign
from typing import Any, Final

from pyredis.protocol.doubles import format_double
from pyredis.protocol.resp import (
    NULL_ARRAY,
    Attributed,
    BigNumber,
    Double,
    Error,
    PushReply,
    Records,
    Replies,
    Reply,
    Scored,
    SetReply,
    Simple,
    Verbatim,
    Wire,
)

_WHOLE_MAX: Final = 1 << 62
_LISTS: Final = frozenset((list, tuple, PushReply, Records, Replies))


def arguments(values: tuple[Any, ...]) -> tuple[bytes, ...] | None:
    """Convert Lua values to command arguments; return None if any is not a string or number."""
    texts = []
    for value in values:
        if type(value) is bytes:
            texts.append(value)
        elif type(value) is int and abs(value) <= _WHOLE_MAX:
            texts.append(b"%d" % value)
        elif type(value) is not int and type(value) is not float:
            return None
        elif value != value:
            texts.append(b"-nan" if copysign(1, value) < 0 else b"nan")  # C shows a NaN's sign
        else:
            texts.append(format_double(float(value)))
    return tuple(texts)


def _map_key(key: Reply) -> Any:
    """Convert a key. A simple string, as in BF.INFO, would otherwise become an unusable table."""
    return key.text if type(key) is Simple else nested(key, True)


def nested(reply: Any, resp3: bool) -> Any:
    """Convert a reply to nested Python values that lupa can pass to Lua. O(size).

    Raises TypeError for a reply that is already encoded (``Wire``).
    """
    kind = type(reply)
    if kind is bytes or kind is int:
        return reply
    if kind is bytearray:
        return bytes(reply)
    if reply is None or reply is NULL_ARRAY:
        return None if resp3 else False
    if kind in _LISTS:
        return [nested(item, resp3) for item in reply]
    if kind is Scored:
        if not resp3:
            return reply.flattened()
        return [[member, {b"double": score}] for score, member in reply.entries]
    if kind is Simple:
        return {b"ok": reply.text}
    if isinstance(reply, Error):
        return {b"err": reply.text}
    if kind is dict:
        if not resp3:
            return [nested(item, False) for item in chain.from_iterable(reply.items())]
        return {b"map": {_map_key(key): nested(value, True) for key, value in reply.items()}}
    if kind is SetReply:
        if not resp3:
            return [nested(item, False) for item in reply]
        return {b"set": {nested(item, True): True for item in reply}}
    if kind is float:
        return {b"double": reply} if resp3 else format_double(reply)
    if kind is Double:
        return {b"double": float(reply.text)} if resp3 else reply.text
    if kind is bool:
        return reply if resp3 else int(reply)
    if kind is Verbatim:
        if not resp3:
            return reply.text
        return {b"verbatim_string": {b"format": reply.format, b"string": reply.text}}
    if kind is BigNumber:
        text = b"%d" % reply.value
        return {b"big_number": text} if resp3 else text
    if kind is Attributed:
        return nested(reply.reply, resp3)
    if kind is Wire:
        raise TypeError("an encoded reply cannot be converted to a Lua value")
    return None if resp3 else False  # no reply at all


def size_bytes(value: Any) -> int:
    """Estimate the Lua memory, in bytes, for a reply that ``nested`` has converted. O(size)."""
    kind = type(value)
    if kind is bytes:
        return 40 + len(value)
    if kind is list:
        return 100 + sum(map(size_bytes, value))
    if kind is dict:
        return 100 + sum(map(size_bytes, chain.from_iterable(value.items())))
    return 40
