"""Conditional string commands (DELEX, DELIFEQ, MSETEX), and DIGEST.

Comparing and writing in one command is enough for a lock or an optimistic update: ``SET key new
IFEQ old`` (in ``strings.py``) or ``DELEX key IFEQ token``. For large values, IFDEQ and IFDNE
compare a digest instead: the 64-bit XXH3 hash in hexadecimal, which clients can also compute
themselves.

These commands are propagated without their condition, since it has already been checked here and a
replica has the same data.
"""

from typing import Final

from pyredis.commands.args import integer_in
from pyredis.commands.data.strings import (
    COMPARISONS,
    SET_LIFETIMES,
    as_reply,
    compare,
    digest_of,
    expiry_ms,
    lifetime_options,
    parse_options,
)
from pyredis.data.structures.strings import STRING_TYPES
from pyredis.engine.context import Context
from pyredis.protocol.resp import Error, Reply
from pyredis.protocol.specs.keys import AtIndex, KeyCount
from pyredis.protocol.specs.registry import CommandGroup, KeySpec, first

command = CommandGroup("string", acl="string")

_NUMKEYS_MAX: Final = (1 << 31) - 1


@command(
    "DIGEST",
    arity=2,
    flags="readonly fast",
    keys=first("RO access"),
    since="8.4.0",
    complexity="O(N) to hash a string of N bytes.",
    usage="key",
)
def digest(ctx: Context, key: bytes) -> Reply:
    """Returns the XXH3 hash of a string, 16 hexadecimal digits."""
    value = as_reply(ctx.db.read(key))
    return None if value is None else digest_of(ctx, value)


@command(
    "DELEX",
    arity=-2,
    flags="write fast",
    keys=first("RW delete variable_flags"),
    since="8.4.0",
    valkey="9.2.0",
    complexity="O(1), plus O(N) to compare or hash a string of N bytes.",
    usage="key [IFEQ ifeq-value|IFNE ifne-value|IFDEQ ifdeq-digest|IFDNE ifdne-digest]",
)
def delex(ctx: Context, key: bytes, *args: bytes) -> Reply:
    """Deletes a key, optionally only if its value meets a condition; returns 1 if deleted."""
    if args and len(args) != 2:
        raise Error("ERR wrong number of arguments for 'delex' command")
    db = ctx.db
    value = db.read(key) if args else db.peek(key)
    if value is None:
        return 0
    if args:
        condition = args[0].upper()
        operand = args[1]
        if type(value) not in STRING_TYPES:
            raise Error("ERR Key should be of string type if conditions are specified")
        if condition not in COMPARISONS:
            raise Error("ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE")
        if not compare(ctx, as_reply(value) or b"", condition, operand):
            return 0
    return _delete(ctx, key)


@command(
    "DELIFEQ",
    arity=3,
    flags="write fast",
    keys=first("RM delete"),
    valkey="9.0.0",
    complexity="O(1)",
    usage="key value",
)
def delifeq(ctx: Context, key: bytes, value: bytes) -> Reply:
    """Deletes a string if it has the given value; returns 1 if deleted. From Valkey."""
    return _delete(ctx, key) if ctx.db.write_string(key) == value else 0


def _delete(ctx: Context, key: bytes) -> int:
    value = ctx.db.remove(key)
    if ctx.config.lazyfree_lazy_user_del:
        ctx.ks.free(value)
    ctx.db.changed(key, "del")
    ctx.propagate(b"DEL", key)
    return 1


@command(
    "MSETEX",
    arity=-4,
    flags="write denyoom movablekeys",
    keys=(KeySpec(("OW", "update"), AtIndex(1), KeyCount(step=2)),),
    tips="request_policy:multi_shard response_policy:all_succeeded",
    since="8.4.0",
    valkey="9.1.0",
    complexity="O(N) for N keys in the request.",
    usage="numkeys key value [key value ...] [NX|XX] [EX seconds|PX milliseconds|"
    "EXAT unix-time-seconds|PXAT unix-time-milliseconds|KEEPTTL]",
)
def msetex(ctx: Context, numkeys: bytes, *args: bytes) -> Reply:
    """Atomically sets several strings with a shared expiration time; returns 1 if they were set.

    NX requires that none of the keys exists, XX that all of them do.
    """
    count = integer_in(numkeys, 1, _NUMKEYS_MAX, "ERR invalid numkeys value")
    if 2 * count > len(args):
        raise Error("ERR wrong number of key-value pairs")
    pairs = args[: 2 * count]
    options = parse_options(args[2 * count :], SET_LIFETIMES, compares=False)
    condition = options.condition
    lifetime = options.lifetime
    amount = options.amount
    when_ms = 0 if amount is None else expiry_ms(ctx, lifetime, amount, "msetex")
    db = ctx.db
    keys = pairs[::2]
    if condition:
        wanted = condition == b"XX"
        if any((db.write(key) is not None) is not wanted for key in keys):
            return 0
    for key, value in zip(keys, pairs[1::2], strict=True):
        db.replace(key, value, keeps_ttl=lifetime == b"KEEPTTL")
        if when_ms:
            db.set_expiry(key, when_ms)
            db.changed(key, "expire", 0)
        db.changed(key, "set")
    ctx.propagate(b"MSETEX", numkeys, *pairs, *lifetime_options(lifetime, when_ms))
    return 1
