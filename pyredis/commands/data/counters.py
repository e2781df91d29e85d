"""Counters: INCR, DECR and the other commands that treat a string as a number.

After an integer command the value is stored as an ``int``, so further increments need no parsing or
formatting. Integers are signed 64-bit, as in Redis: an overflow is an error and leaves the value
unchanged.

INCRBYFLOAT stores its result as decimal text. It is propagated as a SET of the result, so replicas
and the AOF do not depend on how another platform rounds.
"""

from __future__ import annotations

from typing import Final

from pyredis.commands.args import INT64_MAX, INT64_MIN, NOT_FLOAT, canonical_integer, integer
from pyredis.engine.context import Context
from pyredis.keyspace.database import WRONGTYPE
from pyredis.protocol.doubles import add_long_doubles, format_long_double, parse_long_double
from pyredis.protocol.resp import Error, Reply
from pyredis.specs.registry import CommandGroup, first
from pyredis.types.strings import STRING_TYPES, RawInteger

command = CommandGroup("string", acl="string")

_OVERFLOW: Final = "ERR increment or decrement would overflow"


@command(
    "INCR",
    arity=2,
    flags="write denyoom fast",
    keys=first("RW access update"),
    since="1.0.0",
    complexity="O(1)",
    usage="key",
)
def incr(ctx: Context, key: bytes) -> Reply:
    """Adds one to the number at a key, starting from 0."""
    db = ctx.db
    value = db.write(key)
    if type(value) is int and value < INT64_MAX:
        value += 1
        db.data[key] = value  # fast path: the lookup has already recorded the access
        db.changed(key, "incrby")
        return value
    return _add(ctx, key, 1)


@command(
    "DECR",
    arity=2,
    flags="write denyoom fast",
    keys=first("RW access update"),
    since="1.0.0",
    complexity="O(1)",
    usage="key",
)
def decr(ctx: Context, key: bytes) -> Reply:
    """Subtracts one from the number at a key, starting from 0."""
    return _add(ctx, key, -1)


@command(
    "INCRBY",
    arity=3,
    flags="write denyoom fast",
    keys=first("RW access update"),
    since="1.0.0",
    complexity="O(1)",
    usage="key increment",
)
def incrby(ctx: Context, key: bytes, increment: bytes) -> Reply:
    """Adds to the number at a key, starting from 0."""
    return _add(ctx, key, integer(increment))


@command(
    "DECRBY",
    arity=3,
    flags="write denyoom fast",
    keys=first("RW access update"),
    since="1.0.0",
    complexity="O(1)",
    usage="key decrement:integer",
)
def decrby(ctx: Context, key: bytes, decrement: bytes) -> Reply:
    """Subtracts from the number at a key, starting from 0."""
    by = integer(decrement)
    if by == INT64_MIN:
        raise Error("ERR decrement would overflow")
    return _add(ctx, key, -by)


def _add(ctx: Context, key: bytes, by: int) -> int:
    db = ctx.db
    value = db.write(key)
    if type(value) is not int:
        if value is None:
            value = 0
        elif type(value) in STRING_TYPES:
            value = integer(value)
        else:
            raise Error(WRONGTYPE)
    value += by
    if not INT64_MIN <= value <= INT64_MAX:
        raise Error(_OVERFLOW)
    db.put(key, value)
    db.changed(key, "incrby")
    return value


@command(
    "INCRBYFLOAT",
    arity=3,
    flags="write denyoom fast",
    keys=first("RW access update"),
    since="2.6.0",
    complexity="O(1)",
    usage="key increment:double",
)
def incrbyfloat(ctx: Context, key: bytes, increment: bytes) -> Reply:
    """Adds a floating-point increment to the number at a key, starting from 0."""
    db = ctx.db
    old = db.write_string(key)
    try:
        number = parse_long_double(bytes(old) if old is not None else b"0")
        by = parse_long_double(increment)
    except ValueError:
        raise Error(NOT_FLOAT) from None
    try:
        text = format_long_double(add_long_doubles(number, by))
    except OverflowError:
        raise Error("ERR increment would produce NaN or Infinity") from None
    db.put(key, text if canonical_integer(text) is None else RawInteger(text))
    db.changed(key, "incrbyfloat")
    ctx.propagate(b"SET", key, text, b"KEEPTTL")
    return text
