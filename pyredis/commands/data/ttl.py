"""Key expiration commands: EXPIRE, TTL, PERSIST and their variants.

An expiration time is always stored as an absolute Unix time in milliseconds. It is propagated that
way too (PEXPIREAT), so it means the same on a replica and when the AOF is replayed. A time in the
past deletes the key immediately, which is propagated as a deletion.
"""

from typing import Final

from pyredis.commands.args import INT64_MAX, INT64_MIN, c_string, integer
from pyredis.engine.context import Context
from pyredis.protocol.resp import Error, Reply
from pyredis.protocol.specs.registry import CommandGroup, first

command = CommandGroup("generic", acl="keyspace")

_HISTORY = [("7.0.0", "Added the `NX`, `XX`, `GT` and `LT` options.")]
_MISSING_HISTORY = [("2.8.0", "Returns -2 for a missing key.")]
_CONDITIONS: Final = frozenset((b"NX", b"XX", b"GT", b"LT"))


@command(
    "EXPIRE",
    arity=-3,
    flags="write fast",
    keys=first("RW update"),
    since="1.0.0",
    complexity="O(1)",
    usage="key seconds [NX|XX|GT|LT]",
    history=_HISTORY,
)
def expire(ctx: Context, key: bytes, seconds: bytes, *conditions: bytes) -> Reply:
    """Sets a key's time to live in seconds."""
    return _expire(ctx, "expire", key, seconds, conditions, ctx.now_ms, 1000)


@command(
    "PEXPIRE",
    arity=-3,
    flags="write fast",
    keys=first("RW update"),
    since="2.6.0",
    complexity="O(1)",
    usage="key milliseconds [NX|XX|GT|LT]",
    history=_HISTORY,
)
def pexpire(ctx: Context, key: bytes, milliseconds: bytes, *conditions: bytes) -> Reply:
    """Sets a key's time to live in milliseconds."""
    return _expire(ctx, "pexpire", key, milliseconds, conditions, ctx.now_ms, 1)


@command(
    "EXPIREAT",
    arity=-3,
    flags="write fast",
    keys=first("RW update"),
    since="1.2.0",
    complexity="O(1)",
    usage="key unix-time-seconds [NX|XX|GT|LT]",
    history=_HISTORY,
)
def expireat(ctx: Context, key: bytes, when: bytes, *conditions: bytes) -> Reply:
    """Sets the Unix time in seconds at which a key expires."""
    return _expire(ctx, "expireat", key, when, conditions, 0, 1000)


@command(
    "PEXPIREAT",
    arity=-3,
    flags="write fast",
    keys=first("RW update"),
    since="2.6.0",
    complexity="O(1)",
    usage="key unix-time-milliseconds [NX|XX|GT|LT]",
    history=_HISTORY,
)
def pexpireat(ctx: Context, key: bytes, when: bytes, *conditions: bytes) -> Reply:
    """Sets the Unix time in milliseconds at which a key expires."""
    return _expire(ctx, "pexpireat", key, when, conditions, 0, 1)


def _expire(
    ctx: Context,
    name: str,
    key: bytes,
    arg: bytes,
    conditions: tuple[bytes, ...],
    base_ms: int,
    unit_ms: int,
) -> int:
    """Run EXPIRE or a variant: the key expires at ``base_ms + arg * unit_ms``.

    Returns 1 if the time was set, or was in the past and the key deleted; otherwise 0.
    """
    wanted = _conditions(conditions) if conditions else None
    when_ms = integer(arg) * unit_ms
    if not INT64_MIN <= when_ms <= INT64_MAX - base_ms:
        raise Error(f"ERR invalid expire time in '{name}' command")
    when_ms += base_ms
    db = ctx.db
    if db.write(key) is None:
        return 0
    if wanted and not _condition_holds(wanted, db.expiry(key), when_ms):
        return 0
    ks = ctx.ks
    if when_ms <= ks.now_ms and ks.may_expire and not ks.ignore_expiry:
        value = db.remove(key)
        if ks.lazy_expire_unlink:
            ks.free(value)
        db.changed(key, "del")
        ctx.propagate(*ks.expire_argv(key))
        return 1
    db.set_expiry(key, when_ms)
    db.changed(key, "expire")
    if ks.has_feeds:
        ctx.propagate(b"PEXPIREAT", key, b"%d" % when_ms, *conditions)
    return 1


def _conditions(args: tuple[bytes, ...]) -> frozenset[bytes]:
    """Parse the NX, XX, GT and LT options. Raises Error for unknown or conflicting ones."""
    for arg in args:
        if arg.upper() not in _CONDITIONS:
            raise Error(b"ERR Unsupported option " + c_string(arg))
    wanted = frozenset(arg.upper() for arg in args)
    if b"NX" in wanted and len(wanted) > 1:
        raise Error("ERR NX and XX, GT or LT options at the same time are not compatible")
    if {b"GT", b"LT"} <= wanted:
        raise Error("ERR GT and LT options at the same time are not compatible")
    return wanted


def _condition_holds(wanted: frozenset[bytes], old_ms: int | None, new_ms: int) -> bool:
    """Return whether NX, XX, GT and LT allow replacing the expiration time ``old_ms``.

    ``old_ms`` is None for a key without a TTL, which counts as an infinite one.
    """
    if b"NX" in wanted and old_ms is not None:
        return False
    if b"XX" in wanted and old_ms is None:
        return False
    if b"GT" in wanted and (old_ms is None or new_ms <= old_ms):
        return False
    return not (b"LT" in wanted and old_ms is not None and new_ms >= old_ms)


@command(
    "TTL",
    arity=2,
    flags="readonly fast",
    keys=first("RO access"),
    tips="nondeterministic_output",
    since="1.0.0",
    complexity="O(1)",
    usage="key",
    history=_MISSING_HISTORY,
)
def ttl(ctx: Context, key: bytes) -> Reply:
    """Returns a key's time to live in seconds."""
    left_ms = _left_ms(ctx, key)
    return (left_ms + 500) // 1000 if left_ms >= 0 else left_ms


@command(
    "PTTL",
    arity=2,
    flags="readonly fast",
    keys=first("RO access"),
    tips="nondeterministic_output",
    since="2.6.0",
    complexity="O(1)",
    usage="key",
    history=_MISSING_HISTORY,
)
def pttl(ctx: Context, key: bytes) -> Reply:
    """Returns a key's time to live in milliseconds."""
    return _left_ms(ctx, key)


@command(
    "EXPIRETIME",
    arity=2,
    flags="readonly fast",
    keys=first("RO access"),
    since="7.0.0",
    complexity="O(1)",
    usage="key",
)
def expiretime(ctx: Context, key: bytes) -> Reply:
    """Returns the Unix time in seconds at which a key expires."""
    when_ms = _when_ms(ctx, key)
    return (when_ms + 500) // 1000 if when_ms >= 0 else when_ms


@command(
    "PEXPIRETIME",
    arity=2,
    flags="readonly fast",
    keys=first("RO access"),
    since="7.0.0",
    complexity="O(1)",
    usage="key",
)
def pexpiretime(ctx: Context, key: bytes) -> Reply:
    """Returns the Unix time in milliseconds at which a key expires."""
    return _when_ms(ctx, key)


def _when_ms(ctx: Context, key: bytes) -> int:
    """Return the key's expiration as Unix time in ms; -1 if it has none, -2 if it is missing."""
    db = ctx.db
    if db.read_no_touch(key) is None:
        return -2
    return db.expires.get(key, -1)


def _left_ms(ctx: Context, key: bytes) -> int:
    when_ms = _when_ms(ctx, key)
    if when_ms < 0:
        return when_ms
    left_ms = when_ms - ctx.ks.now_ms
    return left_ms if left_ms > 0 else 0


@command(
    "PERSIST",
    arity=2,
    flags="write fast",
    keys=first("RW update"),
    since="2.2.0",
    complexity="O(1)",
    usage="key",
)
def persist(ctx: Context, key: bytes) -> Reply:
    """Removes a key's time to live; returns whether it had one."""
    db = ctx.db
    if db.write(key) is None or not db.persist(key):
        return 0
    db.changed(key, "persist")
    return 1
