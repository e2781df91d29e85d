"""Expiration of hash fields: HEXPIRE, HTTL, HPERSIST and related commands.

The commands mirror those for keys (``ttl.py``), but take several fields, as
``FIELDS numfields field ...``. They reply with an array of one result code per field, which is
-2 if the field or the key does not exist.

As for keys, an expiration time (a *deadline* in the code) is stored as Unix time in ms and is
propagated that way, as an HPEXPIREAT of the affected fields. A time in the past deletes the field
immediately, which is propagated as HDEL. The latest time is 2**46 - 1 ms, in the year 4199, because
Redis stores it in fewer bits than a key's.

HGETEX, HSETEX and HGETDEL get or set fields and also change their TTL or delete them. Setting a
field clears its TTL unless KEEPTTL is given.

Differs from Redis: HEXPIRE and HPERSIST always treat an expired field as missing. In Redis the
result depends on whether the field happens to have been deleted yet.
"""

from typing import Final

from pyredis.commands.data.hash_ttl_args import Request, parse_expire, parse_fields, time_ms
from pyredis.data.keyspace.field_expiry import remove_expired
from pyredis.data.structures.hashes import Hash
from pyredis.engine.context import Context
from pyredis.protocol.resp import Reply
from pyredis.protocol.specs.registry import CommandGroup, first

command = CommandGroup("hash", acl="hash")


NO_FIELD: Final = -2
NO_TTL: Final = -1
UNMET: Final = 0
DONE: Final = 1
DELETED: Final = 2

_COMPLEXITY: Final = "O(N) for N fields in the request."
_FIELDS_USAGE: Final = "FIELDS numfields field [field ...]"
_SETTING_COST: Final = (
    "O(N) for N fields in the request. Each new TTL also enters a heap, in logarithmic time."
)


# Helpers


class _Outcome:
    """The TTL changes that one command makes to a hash's fields, collected for notification."""

    __slots__ = ("ctx", "deleted", "key", "updated", "value")

    def __init__(self, ctx: Context, key: bytes, value: Hash) -> None:
        self.ctx = ctx
        self.key = key
        self.value = value
        self.updated: list[bytes] = []
        self.deleted: list[bytes] = []

    def set(self, field: bytes, when_ms: int) -> int:
        """Set an existing field's expiration time and return DONE; if it is past, return DELETED.

        A time in the past deletes the field and propagates an HDEL.
        """
        ks = self.ctx.ks
        if when_ms <= ks.now_ms and ks.may_expire and not ks.ignore_expiry:
            self.value.remove(field)
            self.deleted.append(field)
            self.ctx.propagate(b"HDEL", self.key, field)
            ks.expired_fields += 1
            return DELETED
        self.value.set_deadline(field, when_ms)
        self.updated.append(field)
        return DONE

    def notify(self, event: str, *, counts: bool = True) -> None:
        """Send the keyspace events: "hdel" for deleted fields, ``event`` for updated ones.

        Deletes the hash if it is now empty. Pass ``counts=False`` if the caller has already counted
        these fields as changes.
        """
        db = self.ctx.db
        key = self.key
        if self.deleted:
            db.changed(key, "hdel", len(self.deleted) if counts else 0, self.deleted)
            if not self.value.fields:
                db.remove(key)
                db.changed(key, "del", 0)
        elif self.updated:
            db.track_field_expiry(key, self.value)
            db.changed(key, event, len(self.updated) if counts else 0, self.updated)


# Setting


@command(
    "HEXPIRE",
    arity=-6,
    flags="write fast",
    keys=first("RW update"),
    since="7.4.0",
    complexity=_SETTING_COST,
    usage=f"key seconds [NX|XX|GT|LT] {_FIELDS_USAGE}",
)
def hexpire(ctx: Context, key: bytes, seconds: bytes, *args: bytes) -> Reply:
    """Sets the time to live of hash fields in seconds."""
    return _expire(ctx, "hexpire", key, seconds, args, ctx.ks.now_ms, 1000)


@command(
    "HPEXPIRE",
    arity=-6,
    flags="write fast",
    keys=first("RW update"),
    since="7.4.0",
    complexity=_SETTING_COST,
    usage=f"key milliseconds [NX|XX|GT|LT] {_FIELDS_USAGE}",
)
def hpexpire(ctx: Context, key: bytes, milliseconds: bytes, *args: bytes) -> Reply:
    """Sets the time to live of hash fields in milliseconds."""
    return _expire(ctx, "hpexpire", key, milliseconds, args, ctx.ks.now_ms, 1)


@command(
    "HEXPIREAT",
    arity=-6,
    flags="write fast",
    keys=first("RW update"),
    since="7.4.0",
    complexity=_SETTING_COST,
    usage=f"key unix-time-seconds [NX|XX|GT|LT] {_FIELDS_USAGE}",
)
def hexpireat(ctx: Context, key: bytes, when: bytes, *args: bytes) -> Reply:
    """Sets the Unix time in seconds at which hash fields expire."""
    return _expire(ctx, "hexpireat", key, when, args, 0, 1000)


@command(
    "HPEXPIREAT",
    arity=-6,
    flags="write fast",
    keys=first("RW update"),
    since="7.4.0",
    complexity=_SETTING_COST,
    usage=f"key unix-time-milliseconds [NX|XX|GT|LT] {_FIELDS_USAGE}",
)
def hpexpireat(ctx: Context, key: bytes, when: bytes, *args: bytes) -> Reply:
    """Sets the Unix time in milliseconds at which hash fields expire."""
    return _expire(ctx, "hpexpireat", key, when, args, 0, 1)


def _expire(
    ctx: Context,
    name: str,
    key: bytes,
    arg: bytes,
    args: tuple[bytes, ...],
    base_ms: int,
    unit_ms: int,
) -> list[Reply]:
    """Run HEXPIRE or a variant. Return NO_FIELD, UNMET, DONE or DELETED for each field."""
    value = ctx.db.write_as(key, Hash)
    when_ms = time_ms(arg, base_ms, unit_ms, name)
    condition, fields = parse_expire(args)
    if value is None:
        return [NO_FIELD] * len(fields)
    past = remove_expired(ctx.db, key, value, fields)
    value.expect_deadlines()
    outcome = _Outcome(ctx, key, value)
    replies: list[Reply] = []
    for field in fields:
        if field not in value.fields or field in past:
            replies.append(NO_FIELD)
        elif condition and not _condition_holds(condition, value.deadline(field), when_ms):
            replies.append(UNMET)
        else:
            replies.append(outcome.set(field, when_ms))
    if outcome.updated and ctx.ks.has_feeds:
        count = b"%d" % len(outcome.updated)
        at_ms = b"%d" % when_ms
        conditions = [condition] if condition else []
        ctx.propagate(b"HPEXPIREAT", key, at_ms, *conditions, b"FIELDS", count, *outcome.updated)
    outcome.notify("hexpire")
    return replies


def _condition_holds(condition: bytes, old_ms: int | None, new_ms: int) -> bool:
    """Return whether NX, XX, GT or LT allows the new expiration time. No TTL counts as infinite."""
    if condition == b"NX":
        return old_ms is None
    if condition == b"XX":
        return old_ms is not None
    if condition == b"GT":
        return old_ms is not None and new_ms > old_ms
    return old_ms is None or new_ms < old_ms


@command(
    "HPERSIST",
    arity=-5,
    flags="write fast",
    keys=first("RW update"),
    since="7.4.0",
    complexity=_COMPLEXITY,
    usage=f"key {_FIELDS_USAGE}",
)
def hpersist(ctx: Context, key: bytes, *args: bytes) -> Reply:
    """Removes the time to live of hash fields."""
    value = ctx.db.write_as(key, Hash)
    fields = parse_fields(args)
    if value is None:
        return [NO_FIELD] * len(fields)
    past = remove_expired(ctx.db, key, value, fields)
    replies: list[Reply] = []
    persisted: list[bytes] = []
    for field in fields:
        if field not in value.fields or field in past:
            replies.append(NO_FIELD)
        elif value.persist(field):
            persisted.append(field)
            replies.append(DONE)
        else:
            replies.append(NO_TTL)
    if persisted:
        ctx.db.changed(key, "hpersist", len(persisted), persisted)
    return replies


# Reading TTLs


@command(
    "HTTL",
    arity=-5,
    flags="readonly fast",
    keys=first("RO access"),
    tips="nondeterministic_output",
    since="7.4.0",
    complexity=_COMPLEXITY,
    usage=f"key {_FIELDS_USAGE}",
)
def httl(ctx: Context, key: bytes, *args: bytes) -> Reply:
    """Returns the time to live of hash fields in seconds, rounded up."""
    return _report_ttls(ctx, key, args, ctx.ks.now_ms, 1000)


@command(
    "HPTTL",
    arity=-5,
    flags="readonly fast",
    keys=first("RO access"),
    tips="nondeterministic_output",
    since="7.4.0",
    complexity=_COMPLEXITY,
    usage=f"key {_FIELDS_USAGE}",
)
def hpttl(ctx: Context, key: bytes, *args: bytes) -> Reply:
    """Returns the time to live of hash fields in milliseconds."""
    return _report_ttls(ctx, key, args, ctx.ks.now_ms, 1)


@command(
    "HEXPIRETIME",
    arity=-5,
    flags="readonly fast",
    keys=first("RO access"),
    since="7.4.0",
    complexity=_COMPLEXITY,
    usage=f"key {_FIELDS_USAGE}",
)
def hexpiretime(ctx: Context, key: bytes, *args: bytes) -> Reply:
    """Returns the Unix time in seconds at which hash fields expire, rounded up."""
    return _report_ttls(ctx, key, args, 0, 1000)


@command(
    "HPEXPIRETIME",
    arity=-5,
    flags="readonly fast",
    keys=first("RO access"),
    since="7.4.0",
    complexity=_COMPLEXITY,
    usage=f"key {_FIELDS_USAGE}",
)
def hpexpiretime(ctx: Context, key: bytes, *args: bytes) -> Reply:
    """Returns the Unix time in milliseconds at which hash fields expire."""
    return _report_ttls(ctx, key, args, 0, 1)


def _report_ttls(
    ctx: Context, key: bytes, args: tuple[bytes, ...], base_ms: int, unit_ms: int
) -> list[Reply]:
    """Return each field's expiration time in units since ``base_ms``, or NO_FIELD or NO_TTL."""
    value = ctx.db.read_as(key, Hash)
    fields = parse_fields(args)
    if value is None:
        return [NO_FIELD] * len(fields)
    replies: list[Reply] = []
    for field in fields:
        when_ms = value.deadline(field)
        if when_ms is None:
            replies.append(NO_TTL if field in value.fields else NO_FIELD)
        elif when_ms <= ctx.ks.now_ms and not ctx.ks.ignore_expiry:
            # As in Redis, the TTL commands miss a field one millisecond before HGET does.
            replies.append(NO_FIELD)
        else:
            replies.append(-((base_ms - when_ms) // unit_ms))  # rounded up
    return replies


# Getting and setting


@command(
    "HGETEX",
    arity=-5,
    flags="write fast",
    keys=first("RW access update"),
    since="8.0.0",
    complexity=_SETTING_COST,
    usage="key [EX seconds|PX milliseconds|EXAT unix-time-seconds|PXAT unix-time-milliseconds|"
    f"PERSIST] {_FIELDS_USAGE}",
)
def hgetex(ctx: Context, key: bytes, *args: bytes) -> Reply:
    """Returns the values of fields and sets or removes their TTLs."""
    db = ctx.db
    value = db.write_as(key, Hash)
    request = Request(ctx, "hgetex", args)
    option = request.lifetime
    when_ms = request.when_ms
    fields = request.items
    if value is None:
        return [None] * len(fields)
    past = remove_expired(db, key, value, fields)
    if option:
        value.expect_deadlines()
    outcome = _Outcome(ctx, key, value)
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
        named = (b"FIELDS", b"%d" % len(fields), *fields)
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
    complexity=_COMPLEXITY,
    usage=f"key {_FIELDS_USAGE}",
)
def hgetdel(ctx: Context, key: bytes, *args: bytes) -> Reply:
    """Returns the values of fields and deletes them; an emptied hash is deleted."""
    db = ctx.db
    value = db.write_as(key, Hash)
    fields = parse_fields(args)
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
    complexity=_SETTING_COST,
    usage="key [FNX|FXX] [EX seconds|PX milliseconds|EXAT unix-time-seconds|"
    "PXAT unix-time-milliseconds|KEEPTTL] FIELDS numfields field value [field value ...]",
)
def hsetex(ctx: Context, key: bytes, *args: bytes) -> Reply:
    """Sets hash fields, optionally with a TTL. Returns 1 if they were set, otherwise 0.

    FNX requires that none of the fields exists, FXX that all of them do.
    """
    request = Request(ctx, "hsetex", args)
    db = ctx.db
    value = db.write_as(key, Hash)
    if request.key_condition == (b"XX" if value is None else b"NX"):
        return 0
    fields, contents = request.items[::2], request.items[1::2]
    past: frozenset[bytes] = frozenset()
    if value is not None and (request.condition or request.lifetime == b"KEEPTTL"):
        past = remove_expired(db, key, value, fields)
    if request.condition:
        found = 0
        if value is not None:
            found = sum(field in value.fields and field not in past for field in fields)
        if found != (len(fields) if request.condition == b"FXX" else 0):
            return 0
    value = db.write_or_create(key, Hash, value)
    keeps = request.lifetime != b""  # KEEPTTL, or a new TTL will overwrite the old one anyway
    for field, content in zip(fields, contents, strict=True):
        value.set(field, content, ctx.config, keep_deadline=keeps)
    db.changed(key, "hset", len(fields), fields)
    if request.when_ms is None:
        # The fixed order of the arguments is the only one that Redis 8.0 and 8.2 accept.
        keeping = [b"KEEPTTL"] if keeps else []
        ctx.propagate(b"HSETEX", key, *keeping, b"FIELDS", b"%d" % len(fields), *request.items)
        return 1
    value.expect_deadlines()
    outcome = _Outcome(ctx, key, value)
    for field in fields:
        outcome.set(field, request.when_ms)
    if outcome.updated:
        at_ms = b"%d" % request.when_ms
        named = (b"FIELDS", b"%d" % len(fields), *request.items)
        ctx.propagate(b"HSETEX", key, b"PXAT", at_ms, *named)
    outcome.notify("hexpire", counts=False)
    return 1
