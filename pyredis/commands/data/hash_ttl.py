"""Expiration of hash fields: HEXPIRE, HTTL, HPERSIST and related commands.

What they share with the commands of sets is in ``field_ttls.py``.

HGETEX, HSETEX and HGETDEL get or set fields and also change their TTL or delete them. Setting a
field clears its TTL unless KEEPTTL is given.
"""

from typing import Final

from pyredis.commands.data.field_ttl_args import Request, parse_fields
from pyredis.commands.data.field_ttls import Outcome, expire, persist, report_ttls
from pyredis.data.keyspace.field_expiry import KINDS, find_expired, remove_expired
from pyredis.data.structures.hashes import Hash
from pyredis.engine.context import Context
from pyredis.protocol.resp import Reply
from pyredis.protocol.specs.registry import CommandGroup, first

command = CommandGroup("hash", acl="hash")

_KIND: Final = KINDS[Hash]
_COMPLEXITY: Final = "O(N) for N fields in the request."
_FIELDS_USAGE: Final = "FIELDS numfields field [field ...]"
_SETTING_COST: Final = (
    "O(N) for N fields in the request. Each new TTL also enters a heap, in logarithmic time."
)


# Setting


@command(
    "HEXPIRE",
    arity=-6,
    flags="write fast",
    keys=first("RW update"),
    since="7.4.0",
    valkey="9.0.0",
    complexity=_SETTING_COST,
    usage=f"key seconds [NX|XX|GT|LT] {_FIELDS_USAGE}",
)
def hexpire(ctx: Context, *args: bytes) -> Reply:
    """Sets the time to live of hash fields in seconds."""
    return expire(ctx, Hash, "hexpire", args, ctx.ks.now_ms, 1000)


@command(
    "HPEXPIRE",
    arity=-6,
    flags="write fast",
    keys=first("RW update"),
    since="7.4.0",
    valkey="9.0.0",
    complexity=_SETTING_COST,
    usage=f"key milliseconds [NX|XX|GT|LT] {_FIELDS_USAGE}",
)
def hpexpire(ctx: Context, *args: bytes) -> Reply:
    """Sets the time to live of hash fields in milliseconds."""
    return expire(ctx, Hash, "hpexpire", args, ctx.ks.now_ms, 1)


@command(
    "HEXPIREAT",
    arity=-6,
    flags="write fast",
    keys=first("RW update"),
    since="7.4.0",
    valkey="9.0.0",
    complexity=_SETTING_COST,
    usage=f"key unix-time-seconds [NX|XX|GT|LT] {_FIELDS_USAGE}",
)
def hexpireat(ctx: Context, *args: bytes) -> Reply:
    """Sets the Unix time in seconds at which hash fields expire."""
    return expire(ctx, Hash, "hexpireat", args, 0, 1000)


@command(
    "HPEXPIREAT",
    arity=-6,
    flags="write fast",
    keys=first("RW update"),
    since="7.4.0",
    valkey="9.0.0",
    complexity=_SETTING_COST,
    usage=f"key unix-time-milliseconds [NX|XX|GT|LT] {_FIELDS_USAGE}",
)
def hpexpireat(ctx: Context, *args: bytes) -> Reply:
    """Sets the Unix time in milliseconds at which hash fields expire."""
    return expire(ctx, Hash, "hpexpireat", args, 0, 1)


@command(
    "HPERSIST",
    arity=-5,
    flags="write fast",
    keys=first("RW update"),
    since="7.4.0",
    valkey="9.0.0",
    complexity=_COMPLEXITY,
    usage=f"key {_FIELDS_USAGE}",
)
def hpersist(ctx: Context, key: bytes, *args: bytes) -> Reply:
    """Removes the time to live of hash fields."""
    return persist(ctx, Hash, key, args)


# Reading TTLs


@command(
    "HTTL",
    arity=-5,
    flags="readonly fast",
    keys=first("RO access"),
    tips="nondeterministic_output",
    since="7.4.0",
    valkey="9.0.0",
    complexity=_COMPLEXITY,
    usage=f"key {_FIELDS_USAGE}",
)
def httl(ctx: Context, key: bytes, *args: bytes) -> Reply:
    """Returns the time to live of hash fields in seconds, rounded up."""
    return report_ttls(ctx, Hash, key, args, ctx.ks.now_ms, 1000)


@command(
    "HPTTL",
    arity=-5,
    flags="readonly fast",
    keys=first("RO access"),
    tips="nondeterministic_output",
    since="7.4.0",
    valkey="9.0.0",
    complexity=_COMPLEXITY,
    usage=f"key {_FIELDS_USAGE}",
)
def hpttl(ctx: Context, key: bytes, *args: bytes) -> Reply:
    """Returns the time to live of hash fields in milliseconds."""
    return report_ttls(ctx, Hash, key, args, ctx.ks.now_ms, 1)


@command(
    "HEXPIRETIME",
    arity=-5,
    flags="readonly fast",
    keys=first("RO access"),
    since="7.4.0",
    valkey="9.0.0",
    complexity=_COMPLEXITY,
    usage=f"key {_FIELDS_USAGE}",
)
def hexpiretime(ctx: Context, key: bytes, *args: bytes) -> Reply:
    """Returns the Unix time in seconds at which hash fields expire, rounded up."""
    return report_ttls(ctx, Hash, key, args, 0, 1000)


@command(
    "HPEXPIRETIME",
    arity=-5,
    flags="readonly fast",
    keys=first("RO access"),
    since="7.4.0",
    valkey="9.0.0",
    complexity=_COMPLEXITY,
    usage=f"key {_FIELDS_USAGE}",
)
def hpexpiretime(ctx: Context, key: bytes, *args: bytes) -> Reply:
    """Returns the Unix time in milliseconds at which hash fields expire."""
    return report_ttls(ctx, Hash, key, args, 0, 1)


# Getting and setting


@command(
    "HGETEX",
    arity=-5,
    flags="write fast",
    keys=first("RW access update"),
    since="8.0.0",
    valkey="9.0.0",
    complexity=_SETTING_COST,
    usage="key [EX seconds|PX milliseconds|EXAT unix-time-seconds|PXAT unix-time-milliseconds|"
    f"PERSIST] {_FIELDS_USAGE}",
)
def hgetex(ctx: Context, key: bytes, *args: bytes) -> Reply:
    """Returns the values of fields and sets or removes their TTLs."""
    db = ctx.db
    value = db.write_as(key, Hash)
    request = Request(ctx, _KIND, "hgetex", args)
    option = request.lifetime
    when_ms = request.when_ms
    fields = request.items
    if value is None:
        return [None] * len(fields)
    past = remove_expired(db, key, value, fields)
    if option:
        value.expect_deadlines()
    outcome = Outcome(ctx, key, value)
    replies: list[Reply] = []
    for field in fields:
        content = None if field in past else value.fields.get(field)
        replies.append(content)
        if content is not None:
            if when_ms is not None:
                outcome.set(field, when_ms)
            elif option == b"PERSIST" and value.persist(field):
                outcome.updated.append(field)
    if outcome.updated:
        named = (b"FIELDS", b"%d" % len(outcome.updated), *outcome.updated)
        if when_ms is None:
            ctx.propagate(b"HPERSIST", key, *named)
        else:
            ctx.propagate(b"HPEXPIREAT", key, b"%d" % when_ms, *named)
    outcome.notify("hpersist" if when_ms is None else "hexpire")
    return replies


@command(
    "HGETDEL",
    arity=-5,
    flags="write fast",
    keys=first("RW access delete"),
    since="8.0.0",
    valkey="9.1.0",
    complexity=_COMPLEXITY,
    usage=f"key {_FIELDS_USAGE}",
)
def hgetdel(ctx: Context, key: bytes, *args: bytes) -> Reply:
    """Returns the values of fields and deletes them; an emptied hash is deleted."""
    db = ctx.db
    value = db.write_as(key, Hash)
    fields = parse_fields(_KIND, args)
    if value is None:
        return [None] * len(fields)
    past = remove_expired(db, key, value, fields)
    replies: list[Reply] = []
    deleted: list[bytes] = []
    for field in fields:
        content = None if field in past else value.fields.get(field)
        replies.append(content)
        if content is not None:
            value.remove(field)
            deleted.append(field)
    if deleted:
        db.changed(key, "hdel", len(deleted), deleted)
        ctx.propagate(b"HDEL", key, *fields)
        if not value.fields:
            db.remove(key)
            db.changed(key, "del", 0)
    return replies


@command(
    "HSETEX",
    arity=-6,
    flags="write denyoom fast",
    keys=first("RW update"),
    since="8.0.0",
    valkey="9.0.0",
    complexity=_SETTING_COST,
    usage="key [FNX|FXX] [EX seconds|PX milliseconds|EXAT unix-time-seconds|"
    "PXAT unix-time-milliseconds|KEEPTTL] FIELDS numfields field value [field value ...]",
)
def hsetex(ctx: Context, key: bytes, *args: bytes) -> Reply:
    """Sets hash fields, optionally with a TTL. Returns 1 if they were set, otherwise 0.

    FNX requires that none of the fields exists, FXX that all of them do.
    """
    request = Request(ctx, _KIND, "hsetex", args)
    db = ctx.db
    value = db.write_as(key, Hash)
    if request.key_condition == (b"XX" if value is None else b"NX"):
        return 0
    fields, contents = request.items[::2], request.items[1::2]
    keeps = request.lifetime != b""  # KEEPTTL, or a new TTL will overwrite the old one anyway
    past: frozenset[bytes] = frozenset()
    if value is not None and (request.condition or request.lifetime == b"KEEPTTL"):
        expired = find_expired(db, key, value, fields)
        if len(expired) == len(value) and request.condition != b"FXX":
            # All fields are overwritten. Deleting them first would delete the key with its TTL.
            ctx.ks.expired_fields += len(expired)
            db.changed(key, "hexpired", 0, expired)
            past, keeps = frozenset(expired), False
        else:
            past = remove_expired(db, key, value, fields)
    if request.condition:
        found = 0
        if value is not None:
            found = sum(field in value.fields and field not in past for field in fields)
        if found != (len(fields) if request.condition == b"FXX" else 0):
            return 0
    value = db.write_or_create(key, Hash, value)
    for field, content in zip(fields, contents, strict=True):
        value.set(field, content, ctx.config, keep_deadline=keeps)
    db.changed(key, "hset", len(fields), fields)
    if request.when_ms is None:
        # The fixed order of the arguments is the only one that Redis 8.0 and 8.2 accept.
        keeping = [b"KEEPTTL"] if keeps else []
        ctx.propagate(b"HSETEX", key, *keeping, b"FIELDS", b"%d" % len(fields), *request.items)
        return 1
    value.expect_deadlines()
    outcome = Outcome(ctx, key, value)
    for field in fields:
        outcome.set(field, request.when_ms)
    if outcome.updated:
        at_ms = b"%d" % request.when_ms
        named = (b"FIELDS", b"%d" % len(fields), *request.items)
        ctx.propagate(b"HSETEX", key, b"PXAT", at_ms, *named)
    outcome.notify("hexpire", counts=False)
    return 1
