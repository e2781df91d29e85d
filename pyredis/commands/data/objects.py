"""The OBJECT command: a value's encoding, reference count and access statistics.

Encodings are reported for compatibility: they name what Redis would use for the value. Collections
track their own. A string's encoding is derived from its content, because Redis chooses it when the
value is set: `int` for a 64-bit integer, `embstr` for up to 44 bytes, and `raw` for longer strings
and for any string that was modified in place.

The reference count is always 1, as in Redis, where keys share no values.
"""

from typing import Final

from pyredis.commands.help import help_reply
from pyredis.data.datatypes.registry import type_of
from pyredis.data.keyspace.database import Value
from pyredis.engine.context import Context
from pyredis.protocol.resp import Error, Reply
from pyredis.protocol.specs.registry import CommandGroup, first

command = CommandGroup("generic", acl="keyspace")


_SWITCHING: Final = (
    "Please note that when switching between policies at runtime LRU and LFU data will take "
    "some time to adjust."
)


@command(
    "OBJECT",
    arity=-2,
    acl="",
    since="2.2.3",
    complexity="Depends on subcommand.",
)
def object_(ctx: Context) -> Reply:
    """Shows how values are stored and used."""
    raise Error("ERR wrong number of arguments for 'object' command")


@command(
    "OBJECT ENCODING",
    arity=3,
    flags="readonly",
    keys=first("RO", at=2),
    tips="nondeterministic_output",
    since="2.2.3",
    complexity="O(1)",
    usage="key",
)
def object_encoding(ctx: Context, key: bytes) -> Reply:
    """Returns the internal encoding of the value at a key."""
    value = _lookup(ctx, key)
    return None if value is None else announced_encoding(ctx, value)


def announced_encoding(ctx: Context, value: Value) -> bytes:
    """Return the name of a value's encoding in the announced release."""
    encoding = type_of(value).encoding(value, ctx.config)
    release = ctx.engine.release
    has_btree = release.has("8.12") or release.is_valkey("9.2")
    return b"skiplist" if encoding == b"btree" and not has_btree else encoding


@command(
    "OBJECT REFCOUNT",
    arity=3,
    flags="readonly",
    keys=first("RO", at=2),
    tips="nondeterministic_output",
    since="2.2.3",
    complexity="O(1)",
    usage="key",
)
def object_refcount(ctx: Context, key: bytes) -> Reply:
    """Counts the references to the value at a key."""
    return None if _lookup(ctx, key) is None else 1


@command(
    "OBJECT IDLETIME",
    arity=3,
    flags="readonly",
    keys=first("RO", at=2),
    tips="nondeterministic_output",
    since="2.2.3",
    complexity="O(1)",
    usage="key",
)
def object_idletime(ctx: Context, key: bytes) -> Reply:
    """Returns the number of seconds since a key was last accessed."""
    if _lookup(ctx, key) is None:
        return None
    if ctx.ks.access_policy == "lfu":
        raise Error(f"ERR An LFU maxmemory policy is selected, idle time not tracked. {_SWITCHING}")
    return ctx.db.access.idle_seconds(key)


@command(
    "OBJECT FREQ",
    arity=3,
    flags="readonly",
    keys=first("RO", at=2),
    tips="nondeterministic_output",
    since="4.0.0",
    complexity="O(1)",
    usage="key",
)
def object_freq(ctx: Context, key: bytes) -> Reply:
    """Returns how often a key is used, on a logarithmic scale from 0 to 255."""
    if _lookup(ctx, key) is None:
        return None
    if ctx.ks.access_policy != "lfu":
        raise Error(
            "ERR An LFU maxmemory policy is not selected, access frequency not tracked. "
            f"{_SWITCHING}"
        )
    return ctx.db.access.frequency(key)


@command(
    "OBJECT HELP",
    arity=2,
    flags="loading stale",
    since="6.2.0",
    complexity="O(1)",
)
def object_help(ctx: Context) -> Reply:
    """Explains the subcommands."""
    return help_reply(ctx, "OBJECT")


def _lookup(ctx: Context, key: bytes) -> Value | None:
    """Look up a value and count a hit or miss, without recording an access or a miss event."""
    value = ctx.db.peek(key)
    if value is None:
        ctx.ks.misses += 1
    else:
        ctx.ks.hits += 1
    return value
